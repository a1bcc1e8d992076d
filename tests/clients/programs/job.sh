# shellcheck shell=sh disable=SC2154
# The scheduled job that program.sh runs.
echo "working $GAVEL_TOKEN ${GAVEL_DUE-}"
: >"$finish.ran"
while [ -d "${finish%/*}" ] && [ ! -e "$finish" ]; do
    sleep 0.02
done
rm -f "$finish"
[ -z "$FAILS" ]
