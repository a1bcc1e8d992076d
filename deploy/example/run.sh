#!/bin/sh
# sh deploy/example/run.sh [test]
#
# Runs two replicas of the example on a temporary PostgreSQL until Ctrl-C, or runs the example's test.
# In a checkout, it first installs missing Debian packages, which start no service, and builds gavel, unless GAVEL_BIN
# names a folder that has it. SERVICE is a command to use in place of service.py.
set -eu
case $* in
'') script=demo.py ;;
test) script=test_service.py ;;
*) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 64 ;;
esac
example=$(dirname "$0")

prepare_checkout() (
    cd "$example/../.."
    . tests/setup/tools.sh
    [ -n "${GAVEL_BIN-}" ] || need_to_build
    need_postgres
    need_module psycopg2 python3-psycopg2
    install_without_services
    [ -n "${GAVEL_BIN-}" ] || build_programs
)

if [ -e "$example/../../tests/setup/tools.sh" ]; then
    prepare_checkout
else # the copy that is installed with the manual
    gavel=$(command -v "${GAVEL_BIN:+$GAVEL_BIN/}gavel") ||
        { echo "Cannot find gavel. Set GAVEL_BIN to its folder." >&2; exit 1; }
    export GAVEL_BIN="${gavel%/*}"
    { /usr/bin/python3 -c 'import psycopg2' && { command -v initdb || ls /usr/lib/postgresql/*/bin/initdb; }; } >/dev/null 2>&1 ||
        { echo "Install the packages postgresql and python3-psycopg2 first." >&2; exit 1; }
fi
exec /usr/bin/python3 -B "$example/$script"
