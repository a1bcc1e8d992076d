#!/bin/sh
# sh deploy/example/run.sh [test]
#
# Runs two replicas of the example on a temporary PostgreSQL until Ctrl-C, or runs the example's test.
# First it installs missing Debian packages, which start no service. It builds gavel, unless GAVEL_BIN
# names a folder that has it. SERVICE is a command to use in place of service.py.
set -eu
case $* in
'') script=demo.py ;;
test) script=test_service.py ;;
*) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 64 ;;
esac
example=$(dirname "$0")

(
    cd "$example/../.."
    . tests/setup/tools.sh
    [ -n "${GAVEL_BIN-}" ] || need_to_build
    need_postgres
    need_module psycopg2 python3-psycopg2
    install_without_services
    [ -n "${GAVEL_BIN-}" ] || build_programs
)
exec /usr/bin/python3 -B "$example/$script"
