#!/bin/bash
# remember.sh FILE COMMAND...: runs COMMAND, and keeps its output in FILE if it succeeds. If FILE
# exists, prints that instead. This lets `run.sh --resume` go on where it was stopped.
set -o pipefail
file=$1
shift
[ ! -e "$file" ] || exec cat "$file"
"$@" 2>&1 | tee "$file.part" && mv "$file.part" "$file"
