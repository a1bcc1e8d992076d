#!/bin/sh
# sh tests/run.sh [--long] [all|unit|lint]
#
#   all    (default) builds with gcc, once with AddressSanitizer and UndefinedBehaviorSanitizer and
#          once as released. Runs every test, fuzzes the parsers (needs clang) and, where possible,
#          builds the container image. A failed end-to-end test is repeated once, alone, unless
#          it found two leaders, a falling token, a crash or a sanitizer error.
#   unit   builds, and runs only the unit tests
#   lint   compiles with clang and runs clang-tidy, if installed
#   --long adds slow tests: a million simulated schedules, valgrind, more repetitions, planted bugs,
#          ThreadSanitizer, test coverage, and the sanitizer build's tests again without sanitizers
#
# Installs missing packages first, which needs root or sudo.
set -eu
cd "$(dirname "$0")/.."
. deploy/packages.sh

what=all
for argument in "$@"; do
    case $argument in
    --long) export GAVEL_LONG=1 ;;
    all | unit | lint) what=$argument ;;
    *) sed -n '2,14s/^# \{0,1\}//p' "$0" >&2; exit 64 ;;
    esac
done

logs=build/logs
tools=$PWD/build/tools # programs for the tests that are not in the PATH otherwise
PATH=$PATH:$tools
mkdir -p $logs "$tools"
times=$logs/times
: >$times
jobs=$(nproc)

# Seconds that all processors together have been busy.
busy_seconds() {
    awk -v tick="$(getconf CLK_TCK)" '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / tick) }' /proc/stat
}

# record NAME STARTED BUSY: adds a line to the table of times.
record() {
    took=$(($(date +%s) - $2))
    printf '%-46s %3d min %02d s %6d s of CPU\n' "$1" $((took / 60)) $((took % 60)) $(($(busy_seconds) - $3)) >>$times
}

# stage NAME COMMAND...: runs a command and records how long it took. Exits if it fails.
stage() {
    name=$1
    shift
    echo "== $name"
    started=$(date +%s) busy=$(busy_seconds)
    "$@" || { echo "tests/run.sh: $name failed" >&2; exit 1; }
    record "$name" "$started" "$busy"
}

# Debian's python3 is tried first, because another one earlier in PATH may lack pytest.
has_pytest() {
    for python in /usr/bin/python3 python3; do
        command -v $python >/dev/null 2>&1 && $python -c 'import pytest' 2>/dev/null && return 0
    done
    return 1
}

# fetch_program PROGRAM PACKAGE: extracts a program from a Debian package whose installation would
# start a server.
fetch_program() {
    command -v "$1" >/dev/null 2>&1 && return 0
    echo "Downloading $1 (into build/tools)"
    mkdir -p "$tools/fetch"
    (
        cd "$tools/fetch" &&
            { apt-get -qq download "$2" 2>/dev/null ||
                { as_root apt-get -qq update && apt-get -qq download "$2"; }; } &&
            dpkg-deb --fsys-tarfile "$2"_*.deb | tar -xf - "./usr/bin/$1" &&
            mv "usr/bin/$1" "$tools/$1"
    ) || return 1
    rm -rf "$tools/fetch"
}

# fetch_conda PACKAGE PROGRAM...: programs that Debian does not have.
fetch_conda() {
    command -v "$2" >/dev/null 2>&1 && return 0
    prefix=$tools/conda/$2
    if command -v micromamba >/dev/null 2>&1 && micromamba create -qy -p "$prefix" -c conda-forge "$1"; then
        shift
        for program; do ln -sf "$prefix/bin/$program" "$tools"; done
    else
        echo "SKIPPED: some tests need $2 in PATH, or micromamba"
    fi
}

# libFuzzer has its own package, with clang's version in the name.
need_fuzzer() {
    [ -e "$(clang -print-runtime-dir)/libclang_rt.fuzzer-$(uname -m).a" ] ||
        missing="$missing libclang-rt-$(clang -dumpversion | cut -d. -f1)-dev"
}

# PostgreSQL and PgBouncer. install_without_services keeps them from starting.
need_postgres() {
    ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || missing="$missing postgresql"
    [ -x /usr/sbin/pgbouncer ] || missing="$missing pgbouncer"
    command -v ip >/dev/null 2>&1 || missing="$missing iproute2"
}

# Maven, and its plugins in Debian's offline repository.
need_maven() {
    need_command mvn maven
    plugins=/usr/share/maven-repo/org/apache/maven/plugins
    for plugin in compiler install jar resources; do
        [ -d $plugins/maven-$plugin-plugin ] || missing="$missing libmaven-$plugin-plugin-java"
    done
    [ -d $plugins/maven-surefire-plugin ] || missing="$missing libsurefire-java"
}

# Compilers and interpreters for the client libraries, and a scheduler and a server that use one.
need_languages() {
    need_command go golang-go
    need_command node nodejs
    need_command javac default-jdk-headless
    need_command npm npm
    need_command tsc node-typescript
    need_command mypy mypy
    need_command git git
    /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || missing="$missing python3-venv"
    [ -z "${GAVEL_LONG:-}" ] || need_maven
    /usr/bin/python3 -c 'import apscheduler' 2>/dev/null || missing="$missing python3-apscheduler"
    /usr/bin/python3 -c 'import gunicorn' 2>/dev/null || missing="$missing gunicorn"
}

# Tools that build images and run pods without a daemon. They need root.
need_containers() {
    [ "$(id -u)" = 0 ] || return 0
    for program in buildah podman runc debootstrap catatonit; do
        need_command $program $program
    done
    [ -z "${GAVEL_LONG:-}" ] || need_command systemd-nspawn systemd-container
    # Not every release of Debian has gVisor.
    if apt-cache show runsc >/dev/null 2>&1; then need_command runsc runsc; fi
    [ -d /usr/lib/cni ] || missing="$missing containernetworking-plugins"
}

# Runs install_missing, but keeps the new packages from starting services.
install_without_services() {
    policy=/usr/sbin/policy-rc.d clusters=/etc/postgresql-common/createcluster.conf
    case $missing in
    *postgresql* | *pgbouncer* | *podman*) ;;
    *) install_missing; return ;;
    esac
    wanted=$missing had_policy=no
    [ ! -e $policy ] || had_policy=yes
    [ $had_policy = yes ] || as_root sh -c "printf '#!/bin/sh\nexit 101\n' >$policy && chmod 755 $policy"
    case $missing in *postgresql*)
        [ -e $clusters ] || as_root sh -c "mkdir -p ${clusters%/*} && echo 'create_main_cluster = false' >$clusters" ;;
    esac
    installed=yes
    install_missing || installed=no
    [ $had_policy = yes ] || as_root rm -f $policy
    for package in $wanted; do
        case $package in
        postgresql | pgbouncer) as_root systemctl disable "$package" >/dev/null 2>&1 || : ;;
        podman)
            for unit in podman.service podman.socket podman-restart.service \
                podman-auto-update.service podman-auto-update.timer; do
                as_root systemctl disable $unit >/dev/null 2>&1 || :
            done ;;
        esac
    done
    [ $installed = yes ]
}

# PostgreSQL and some tests run as other users, who need access to /.
make_root_readable() {
    if [ "$(id -u)" = 0 ] && [ -z "$(find / -maxdepth 0 -perm -0005)" ]; then
        echo "Other users cannot enter /, running chmod 755 /"
        chmod 755 /
    fi
}

install_all() {
    make_root_readable
    need_to_build
    need_library cmocka libcmocka-dev
    need_command openssl openssl
    need_command ninja ninja-build
    need_command /usr/bin/time time
    need_command flake8 flake8
    need_command shellcheck shellcheck
    has_pytest || missing="$missing python3-pytest"
    /usr/bin/python3 -c 'import yaml' 2>/dev/null || missing="$missing python3-yaml"
    command -v redis-server >/dev/null 2>&1 || need_command redis-check-rdb redis-tools
    [ "$what" = lint ] || need_postgres
    [ "$what" = lint ] || need_command spin spin
    [ "$what" != all ] || { need_command clang clang; need_languages; }
    [ -z "${GAVEL_LONG:-}" ] || need_command valgrind valgrind
    [ -z "${GAVEL_LONG:-}" ] || need_command zsh zsh
    install_without_services || return 1
    if [ "$what" = all ]; then
        need_fuzzer
        install_missing || return 1
    fi
    # redis-check-rdb, from redis-tools, is the server's program under another name.
    command -v redis-server >/dev/null 2>&1 ||
        ln -sf "$(command -v redis-check-rdb)" "$tools/redis-server"
    if [ "$what" = all ]; then
        fetch_program promtool prometheus && fetch_program etcd etcd-server &&
            fetch_program etcdctl etcd-client || return 1
        # kube-scheduler serves as a candidate that uses client-go.
        [ -z "${GAVEL_LONG:-}" ] || fetch_conda kubernetes-server=1.34 kube-apiserver kube-scheduler
        [ -z "${GAVEL_LONG:-}" ] || fetch_conda actionlint actionlint
        fetch_conda kubernetes-helm helm
        need_containers
        install_without_services || { missing=; echo "SKIPPED: image: cannot install its tools"; }
    fi
}

# build PRESET [CMAKE OPTION]. A build directory that already exists keeps its generator.
build() (
    export CMAKE_GENERATOR=Ninja
    configure_and_build "$1" $logs/"$1".log -DGAVEL_TESTS=ON ${2:+"$2"}
)

lint() {
    if ! command -v clang >/dev/null 2>&1; then
        echo "SKIPPED: clang is not installed (packages clang, clang-tidy and clang-format)"
        return 0
    fi
    build clang || return 1
    if ! command -v clang-tidy >/dev/null 2>&1; then
        echo "SKIPPED: clang-tidy is not installed"
        return 0
    fi
    # One file per call, because clang-tidy 14 reports va_lists in a second file as uninitialized.
    find sidecar health -name '*.c' -print0 |
        xargs -0 -P "$jobs" -n 1 clang-tidy --quiet -p build/clang >$logs/tidy.log 2>&1 ||
        { grep -E 'error|warning' $logs/tidy.log >&2; return 1; }
}

if [ "$what" = unit ]; then
    stage "install missing packages" install_all
    stage "build (asan)" build asan
    cat $times
    exec ctest --test-dir build/asan -L '^unit$' -j $((jobs * 2)) --output-on-failure
fi
if [ "$what" = lint ]; then
    stage "install missing packages" install_all
    stage "clang, clang-tidy" lint
    exit 0
fi

stage "install missing packages" install_all
all_started=$(date +%s) all_busy=$(busy_seconds)
# For what all tests share. PostgreSQL's user needs access, so it cannot be in the working copy.
GAVEL_SCRATCH=$(mktemp -d)
export GAVEL_SCRATCH
chmod 755 "$GAVEL_SCRATCH"
preparing=
trap 'rm -rf "$GAVEL_SCRATCH"; [ -z "$preparing" ] || kill "$preparing" 2>/dev/null' EXIT
trap 'exit 130' INT TERM

# This often waits for downloads and the disk, so it runs beside the builds.
sh tests/deploy/prepare.sh &
preparing=$!
repeat=OFF
[ -z "${GAVEL_LONG:-}" ] || repeat=ON
stage "build (asan)" build asan
stage "build (release)" build release -DGAVEL_REPEAT_TESTS=$repeat
stage "build (fuzz, with clang's warnings)" build fuzz
stage "wait for image and Kubernetes API types" wait $preparing
preparing=

# One ctest run for all builds gives one summary. ctest would reorder the tests by its last run.
rm -rf build/all
slots=$(tests/plan.py build/all $logs/test-times build/asan build/release build/fuzz)
# The summary is printed at the end, after the times.
run_tests() {
    { tests/try_twice.py build/all "$slots" $logs/summary 2>&1 || echo failed >$logs/failed; } |
        tee $logs/ctest.log
}
rm -f $logs/failed $logs/summary
stage "tests: unit, simulation, contract, end-to-end" run_tests

# Only with --long. These stages unset GAVEL_LONG, because they would take too long with it.
planted_bugs() {
    tests/sim/score.py >$logs/score.log 2>&1 || { cat $logs/score.log >&2; return 1; }
    tail -n 1 $logs/score.log
}
thread_sanitizer() {
    env -u GAVEL_LONG ctest --preset tsan >$logs/tsan.log 2>&1 || { cat $logs/tsan.log >&2; return 1; }
}
coverage() {
    env -u GAVEL_LONG tests/coverage.py --all >$logs/coverage.log 2>&1 ||
        { tail -n 200 $logs/coverage.log >&2; return 1; }
    tail -n 1 $logs/coverage.log
}
# Like stage, but a failure does not end the run.
stage_or_continue() {
    (stage "$@") || echo failed >$logs/failed
}
if [ -n "${GAVEL_LONG:-}" ]; then
    stage_or_continue "planted bugs" planted_bugs
    stage_or_continue "build (tsan)" build tsan
    stage_or_continue "ThreadSanitizer" thread_sanitizer
    stage_or_continue "build (coverage)" build coverage
    stage_or_continue "coverage" coverage
fi
echo
echo "Measurements:"
grep -hE '^[a-z]+: RssAnon|taken over after|^(image|pod|systemd): ' build/all/Testing/Temporary/LastTest.log || :
echo
record "all but the installation" "$all_started" "$all_busy"
echo "Duration (of each test: $logs/test-times):"
cat $times
echo
cat $logs/summary
[ ! -e $logs/failed ]
