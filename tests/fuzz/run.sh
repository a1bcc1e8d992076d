#!/bin/sh
# run.sh PROGRAM FOUND CORPUS [SECONDS]: runs a libFuzzer target, starting from CORPUS. New inputs
# and crashes go to FOUND.
set -eu
mkdir -p "$2"
exec "$1" -max_total_time="${4:-30}" -timeout=60 -rss_limit_mb=1024 -max_len=8192 -print_final_stats=1 \
    -verbosity=0 -artifact_prefix="$2/" "$2" "$3"
