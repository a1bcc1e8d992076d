#!/bin/sh
# sh tests/chaos/run.sh --store redis|pair|sentinel|cluster|redlock|postgres|local|etcd|kubernetes|kube-apiserver
#                       [--seconds N | --hours H] [--seed S] [--out DIR]
#                       [--mode correctness|efficiency] [--renew SECONDS] [--locks | --lasting] [--old] [--no-standby]
#                       [--pgbouncer session|transaction] [--two-pods]
#
# Runs three sidecars with their applications on a real store, and injects random faults: partitions,
# packet loss, delays, half-open connections, frozen and throttled processes, kill -9, restarts,
# failovers, clock steps, full disks, resignations and drains. Checks all answers and all writes to a
# fenced resource: there are never two leaders, tokens only rise, no stale write is accepted, and a
# candidate leads again after each round of faults. `kubernetes` uses a fake API server, and
# `kube-apiserver` the real one, which must be in PATH.
#
# Writes report.txt, report.json, timeline.svg and history.jsonl to DIR (default: a new folder). Exits
# with 1 if a promise was broken, and prints the events around it and the command to repeat the run.
# Exits with 2 if the run proves nothing, for example because nobody led. --mode efficiency allows two
# leaders; use it to see that the checks find them.
#
# Every --renew seconds (default 300) the sidecars restart with new random settings. As root, each
# sidecar gets its own network and each server a small disk. Installs missing packages and builds
# gavel as released, unless GAVEL_BIN names a folder with a build.
#
# As root, on sentinel and cluster, it also cuts off or pauses a whole machine, and the other pods must go
# on working. A run of 120 s or more has pauses of over a minute.
#
# `pair` is a Redis with one replica behind one name. As root, it cuts off either server, with or without a
# pod. The pods also call jobs, and none may run twice. Work may stop only if the replica is cut off with one
# of --two-pods.
#
# Before the timed rounds it checks that there is a leader while the store is slow or throttled.
#
# --locks adds workers that take named locks, and leaves out the slow store. No lock may have too many
# holders or a falling token. After each round, all waiters must be served, and no lock may be left.
# Before a round's first fault, "busy" needs others that hold the lock or stand ahead.
#
# --lasting plays one fault after another instead: a node that refuses writes, a slow node, a cut link,
# and repeated resets of one replica. During each, a leader must stay, a free lock must be granted, and
# due jobs must run. It is for redlock, postgres, sentinel and etcd, and plays each fault at least once.
#
# With --old, one sidecar is of the previous version, from GAVEL_OLD_BIN or build/old.
# With --no-standby, PostgreSQL is a single server, which has other rules for an outage.
# With --pgbouncer, each PostgreSQL server is behind a PgBouncer in that pool mode.
set -eu
cd "$(dirname "$0")/../.."
. tests/setup/tools.sh
case ${1-} in '' | -h | --help) sed -n '2,42s/^# \{0,1\}//p' tests/chaos/run.sh; exit 64 ;; esac

[ -n "${GAVEL_BIN-}" ] || need_to_build_tests
[ -z "${GAVEL_BIN-}" ] || need_command cc gcc
need_command python3 python3
need_redis
case " $* " in *postgres*) need_postgres ;; esac
case " $* " in *pgbouncer*) need_command /usr/sbin/pgbouncer pgbouncer ;; esac
case " $* " in *kube*) need_command openssl openssl ;; esac
[ "$(id -u)" != 0 ] || need_command ip iproute2
[ "$(id -u)" != 0 ] || need_command nft nftables
install_without_services
case " $* " in *etcd* | *kube-apiserver*) fetch_etcd ;; esac

if [ -z "${GAVEL_BIN-}" ]; then
    configure_and_build release build/logs/chaos.log -DGAVEL_TESTS=ON -- gavel gavelctl page_reader
    GAVEL_BIN=$PWD/build/release
fi
python=python3
[ ! -x /usr/bin/python3 ] || python=/usr/bin/python3
PYTHONDONTWRITEBYTECODE=1
export GAVEL_BIN PYTHONDONTWRITEBYTECODE
cd tests
exec $python -m chaos "$@"
