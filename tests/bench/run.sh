#!/bin/sh
# sh tests/bench/run.sh [--dynamic] [--quick] [GROUP...]
#
# Benchmarks the static gavel against theoretical limits and similar programs. Takes about 50 minutes on two
# processors; nothing else should be running. Needs Node 26. Installs missing packages and the programs to compare
# with. If one is unavailable, its rows are marked as skipped. Writes a table and a plot to
# build/bench/results/bench.md and bench.svg.
#
#   --dynamic  measures the build with shared libraries instead; must come first
#   --quick    few rounds, only to check that the benchmark works
#   GROUP      only groups whose name contains one of these words
#   scale      many elections, replicas and jobs on each store, 30 minutes more; or scale/STORE
#   map        each fault at each duration on Redis and PostgreSQL, 30 minutes more; README.md has its options
#   failovers  Patroni, Sentinel and Cluster, as root, 21 minutes more; or failovers/STORE[/EVENT]
#   tails      the slowest takeovers on Redis and PostgreSQL, 20 minutes more; or tails/STORE[/calm|/noisy]
set -eu
cd "$(dirname "$0")/../.."
. tests/setup/tools.sh
case ${1-} in -h | --help) sed -n '2,15s/^# \{0,1\}//p' tests/bench/run.sh; exit 0 ;; esac

build=build/bench peers=$PWD/build/bench-peers results=$PWD/build/bench/results
mkdir -p "$results" "$peers"

require_node
need_to_build
need_command ninja ninja-build
need_command python3 python3
need_module yaml python3-yaml
need_module pytest python3-pytest
need_command openssl openssl
need_redis
install_without_services
use_toolchain

# Programs to compare with. Each is installed separately, so that one failure does not affect the others.
need_postgres
install_without_services || echo "SKIPPED: cannot install PostgreSQL"
need_command /usr/sbin/pgbouncer pgbouncer
install_without_services || echo "SKIPPED: cannot install PgBouncer"
case $* in *failovers*)
    need_patroni
    need_command ip iproute2
    need_command /usr/sbin/nft nftables
    install_without_services || echo "SKIPPED: cannot install Patroni, HAProxy and nftables" ;;
esac
need_command strace strace
install_without_services || echo "SKIPPED: cannot install strace"
need_command valgrind valgrind
install_without_services || echo "SKIPPED: cannot install valgrind"
fetch_etcd || echo "SKIPPED: cannot install etcd"
cp tests/bench/peers/package.json "$peers/"
(cd "$peers" && timeout 120 npm install --no-audit --no-fund --loglevel=error >npm.log 2>&1) ||
    echo "SKIPPED: npm cannot install redlock and redis-semaphore; see $peers/npm.log"

build() {
    cmake --preset release -B $build -G Ninja -DGAVEL_TESTS=OFF -DGAVEL_BENCH=ON && cmake --build $build
}
build >"$results/build.log" 2>&1 || { tail -n 30 "$results/build.log" >&2; exit 1; }
if [ -z "${GAVEL_OLD_BIN-}" ]; then
    sh tests/setup/build_old.sh --optimized || echo "SKIPPED: cannot build the previous release"
    export GAVEL_OLD_BIN="$PWD/build/old-optimized"
fi
GAVEL_BIN=$PWD/build/static
if [ "${1-}" = --dynamic ]; then
    GAVEL_BIN=$PWD/$build
    shift
else
    sh deploy/static.sh >/dev/null
fi

python=python3
[ ! -x /usr/bin/python3 ] || python=/usr/bin/python3
export GAVEL_BIN GAVEL_BENCH_PROGRAMS="$PWD/$build/bench" GAVEL_BENCH_PEERS="$peers" PYTHONDONTWRITEBYTECODE=1
cd tests
exec $python -m bench --out "$results" "$@"
