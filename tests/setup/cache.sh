# shellcheck shell=sh
# All working copies of a user share one folder for downloads, images, the previous release, object files and
# clang-tidy's records.

# Creates that folder, and names it in `cache`. Fails if it belongs to another user.
open_cache() {
    cache=/var/tmp/gavel-test-cache
    [ "$(id -u)" = 0 ] || cache=$cache-$(id -u)
    cache=${GAVEL_CACHE:-$cache}
    (umask 077 && mkdir -p "$cache") && [ -O "$cache" ]
}

# Makes a new CMake build compile through ccache, if that is installed. Paths become relative, so that a fresh clone
# finds the objects of another working copy.
use_ccache() {
    command -v ccache >/dev/null 2>&1 && open_cache || return 0
    export CMAKE_C_COMPILER_LAUNCHER=ccache CCACHE_DIR="$cache/objects" CCACHE_MAXSIZE=1G CCACHE_BASEDIR="$PWD" \
        CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
}
