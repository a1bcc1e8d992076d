#!/bin/sh
# remember.sh FILE COMMAND...: runs COMMAND, and keeps its output in FILE if it succeeds. If FILE
# exists, prints that instead. This lets `run.sh --resume` go on where it was stopped.
file=$1
shift
[ ! -e "$file" ] || exec cat "$file"
rm -f "$file.status"
{ "$@" 2>&1; echo $? >"$file.status"; } | tee "$file.part"
read -r status <"$file.status" || exit 1
[ "$status" != 0 ] || mv "$file.part" "$file"
exit "$status"
