#!/bin/sh
# sh tests/chaos/run.sh --store redis|sentinel|redlock|postgres|local|etcd|kubernetes|kube-apiserver
#                       [--seconds N | --hours H] [--seed S] [--out DIR]
#                       [--mode correctness|efficiency] [--renew SECONDS]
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
set -eu
cd "$(dirname "$0")/../.."
. deploy/packages.sh
case ${1-} in '' | -h | --help) sed -n '2,20s/^# \{0,1\}//p' "$0"; exit 64 ;; esac

tools=$PWD/build/tools
PATH=$PATH:$tools

# Runs install_missing, but keeps the new packages from starting services. Packages consult policy-rc.d.
install_without_services() {
    [ -n "$missing" ] || return 0
    policy=/usr/sbin/policy-rc.d clusters=/etc/postgresql-common/createcluster.conf made=no
    wanted=$missing installed=yes
    [ -e $policy ] || made=yes
    [ $made = no ] || as_root sh -c "printf '#!/bin/sh\nexit 101\n' >$policy && chmod 755 $policy"
    [ -e $clusters ] ||
        as_root sh -c "mkdir -p ${clusters%/*} && echo 'create_main_cluster = false' >$clusters"
    install_missing || installed=no
    [ $made = no ] || as_root rm -f $policy
    case $wanted in *postgresql*) as_root systemctl disable postgresql >/dev/null 2>&1 || : ;; esac
    case $wanted in *etcd-server*) as_root systemctl disable etcd >/dev/null 2>&1 || : ;; esac
    [ $installed = yes ]
}

[ -n "${GAVEL_BIN-}" ] || need_to_build
need_command cc gcc
need_command python3 python3
command -v redis-server >/dev/null 2>&1 || need_command redis-check-rdb redis-tools
case " $* " in *postgres*) ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 ||
    missing="$missing postgresql" ;; esac
case " $* " in *etcd* | *kube-apiserver*)
    need_command etcd etcd-server
    need_command etcdctl etcd-client ;;
esac
case " $* " in *kube*) need_command openssl openssl ;; esac
[ "$(id -u)" != 0 ] || need_command ip iproute2
if [ -z "${GAVEL_BIN-}" ]; then
    pkg-config --exists cmocka 2>/dev/null || missing="$missing libcmocka-dev"
    python3 -c 'import pytest' 2>/dev/null || /usr/bin/python3 -c 'import pytest' 2>/dev/null ||
        missing="$missing python3-pytest" # CMake needs it to configure the tests
fi
install_without_services
if ! command -v redis-server >/dev/null 2>&1; then
    mkdir -p "$tools"
    ln -sf "$(command -v redis-check-rdb)" "$tools/redis-server"
fi
# PostgreSQL runs as another user, who needs access to its folder.
if [ "$(id -u)" = 0 ] && [ -z "$(find / -maxdepth 0 -perm -0005)" ]; then
    chmod 755 /
fi

if [ -z "${GAVEL_BIN-}" ]; then
    configure_and_build release build/logs/chaos.log -DGAVEL_TESTS=ON -- gavel page_reader
    GAVEL_BIN=$PWD/build/release
fi
python=python3
[ ! -x /usr/bin/python3 ] || python=/usr/bin/python3
PYTHONDONTWRITEBYTECODE=1
export GAVEL_BIN PYTHONDONTWRITEBYTECODE
cd tests
exec $python -m chaos "$@"
