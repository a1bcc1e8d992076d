#!/bin/sh
# scripts.sh flake8|mypy|shellcheck: checks all Python or all shell code, with the settings in .flake8 or
# .shellcheckrc. mypy leaves out the tests and what unchecked.txt lists.
set -eu
cd "$(dirname "$0")/../.."
command -v "$1" >/dev/null 2>&1 || { echo "$1 is not installed"; exit 77; }

files() {
    find .ci deploy docker health sidecar tests -name node_modules -prune -o -type f "$@" -print0
}

case $1 in
flake8) files -name '*.py' | xargs -0 flake8 --jobs 1 ;;
mypy)
    files -name '*.py' ! -path 'tests/*' ! -name 'test_*' | grep -zvxFf tests/lint/unchecked.txt |
        xargs -0 mypy --strict --follow-imports silent --cache-dir build/mypy ;;
shellcheck)
    files \( -name '*.sh' -o ! -path '*/corpus/*' ! -name '*.[ch]' ! -name '*.py' \
        -exec awk '{ shell = /^#!\/bin\/sh/; exit } END { exit !shell }' {} \; \) |
        xargs -0 shellcheck --shell sh ;;
*) exit 64 ;;
esac
