# shellcheck shell=sh
# Sourced by the scripts that run tests, chaos and benchmarks. Installs or downloads what they need.
. deploy/packages.sh
require_linux

tools=$PWD/build/tools # programs for the tests that are not in the PATH otherwise
PATH=$PATH:$tools
mkdir -p "$tools" build/logs
optional=

# need_module MODULE PACKAGE: for Debian's python3.
need_module() {
    /usr/bin/python3 -c "import $1" 2>/dev/null || missing="$missing $2"
}

# need_if_packaged PROGRAM: its package has the same name, but not every release of Debian has it.
need_if_packaged() {
    command -v "$1" >/dev/null 2>&1 || optional="$optional $1"
}

# Moves the packages that apt knows from `optional` to `missing`.
resolve_optional() {
    unknown=
    for package in $optional; do
        if apt-cache show "$package" 2>/dev/null | grep -q '^Filename:'; then
            missing="$missing $package"
        else
            unknown="$unknown $package"
        fi
    done
    optional=$unknown
}

# Asks only on a terminal.
confirm_installation() {
    [ -t 0 ] || return 0
    printf 'These Debian packages are missing:%s\nInstall them? No service is started. [Y/n] ' "$missing$optional" >&2
    read -r answer || answer=no
    case $answer in
    '' | [Yy] | [Yy]es) ;;
    *) echo "Nothing was installed." >&2; return 1 ;;
    esac
}

# require_apt PACKAGE...: the tests look for servers in Debian's folders, so another system's packages may not help.
require_apt() {
    command -v apt-get >/dev/null 2>&1 && return 0
    echo "The tests are made for Debian 12 and 13. There is no apt-get here to install: $*" >&2
    suggest_container
    return 1
}

# shellcheck disable=SC2086
install_packages() {
    require_apt $missing && can_install && confirm_installation && as_root apt-get -qq update || return 1
    resolve_optional
    describe_missing
    as_root apt-get -qq -y --no-remove --no-install-recommends --download-only install $missing </dev/null ||
        explain_conflict || return 1
    echo "Unpacking. Ctrl-C takes effect after this step."
    as_root sh tests/setup/without_services.sh $missing </dev/null >build/logs/install.log 2>&1 ||
        { tail -n 20 build/logs/install.log >&2; return 1; }
}

# Installs what the need_* functions have found missing.
install_without_services() {
    resolve_optional
    [ -n "$missing" ] || return 0
    trap 'exit 130' INT TERM # with a trap, the shell waits for the installer to clean up
    installed=yes
    install_packages || installed=no
    missing='' optional=''
    [ $installed = yes ]
}

# fetch_program PROGRAM PACKAGE [sbin]: extracts a program from a Debian package whose installation
# would start a server.
fetch_program() {
    command -v "$1" >/dev/null 2>&1 && return 0
    require_apt "$2" || return 1
    echo "Downloading $1 (into build/tools)"
    mkdir -p "$tools/fetch"
    (
        cd "$tools/fetch" &&
            { apt-get -qq download "$2" 2>/dev/null ||
                { as_root apt-get -qq update && apt-get -qq download "$2"; }; } &&
            dpkg-deb --fsys-tarfile "$2"_*.deb | tar -xf - "./usr/${3:-bin}/$1" &&
            mv "usr/${3:-bin}/$1" "$tools/$1"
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
        echo "Some tests need $2 in PATH, or micromamba"
    fi
}

# Debian's Node is too old, so the user has to install a newer one.
require_node() {
    [ "$(node -p 'parseInt(process.versions.node) >= 26' 2>/dev/null)" = true ] && return 0
    echo "This needs Node 26 or later in PATH, with npm. Get it from https://nodejs.org." >&2
    return 1
}

# fetch_npm PACKAGE VERSION [PROGRAM]: the program has the package's name by default.
fetch_npm() {
    program=${3:-$1}
    grep -qs "\"version\": \"$2\"" "$tools/npm/node_modules/$1/package.json" && return 0
    if npm install --prefix "$tools/npm" --ignore-scripts --no-audit --no-fund --loglevel=error "$1@$2"; then
        ln -sf "$tools/npm/node_modules/.bin/$program" "$tools"
    else
        echo "Some tests need $program in PATH"
    fi
}

# fetch_newest PACKAGE: a server or library in conda-forge's newest version, beside Debian's. It is not put in PATH.
# PostgreSQL's user needs access, so it cannot be in the working copy.
fetch_newest() {
    prefix=/var/tmp/gavel-test-servers-$(id -u)
    command -v micromamba >/dev/null 2>&1 || { echo "Some tests need micromamba for the newest $1"; return 0; }
    mkdir -p "$prefix"
    [ ! -L "$prefix" ] && [ -O "$prefix" ] || { echo "$prefix belongs to another user" >&2; return 1; }
    chmod 755 "$prefix"
    action=update
    [ -d "$prefix/$1/conda-meta" ] || action=create
    if (umask 022 && flock "$prefix" micromamba $action -qy -p "$prefix/$1" -c conda-forge "$1"); then
        ln -sfn "$prefix/$1/bin" "$tools/newest-$1"
    else
        echo "Some tests need the newest $1"
    fi
}

fetch_etcd() {
    fetch_program etcd etcd-server && fetch_program etcdctl etcd-client
}

# redis-check-rdb is the server's program under another name, in a package without a service.
need_redis() {
    command -v redis-server >/dev/null 2>&1 && return 0
    need_command redis-check-rdb redis-tools
    ln -sf "$(command -v redis-check-rdb || echo /usr/bin/redis-check-rdb)" "$tools/redis-server"
}

need_postgres() {
    if [ "$(id -u)" = 0 ] && [ -z "$(find / -maxdepth 0 -perm -0001)" ]; then
        echo "PostgreSQL runs as another user, who cannot enter / (mode $(stat -c %a /)). Give it mode 755." >&2
        exit 1
    fi
    ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || missing="$missing postgresql"
}

need_patroni() {
    need_command patroni patroni
    need_module etcd python3-etcd
    need_command /usr/sbin/haproxy haproxy
}

need_to_build_tests() {
    need_to_build
    need_library cmocka libcmocka-dev
    need_library lua5.1 liblua5.1-0-dev
    need_command ninja ninja-build
    python3 -c 'import pytest' 2>/dev/null || need_module pytest python3-pytest
}
