. ./gavel.sh
gavel_attach sh "$0" "$@"    # from here on, the script runs only while this replica leads

save() {
    echo "write with $GAVEL_TOKEN"
}

while sleep 1; do
    save || echo "saving failed; trying again" >&2
done
