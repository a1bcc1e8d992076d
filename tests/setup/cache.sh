# shellcheck shell=sh
# All working copies of a user share one folder for downloads, images, the released versions and clang-tidy's records.

# Creates that folder, and names it in `cache`. Fails if it belongs to another user.
open_cache() {
    cache=/var/tmp/gavel-test-cache
    [ "$(id -u)" = 0 ] || cache=$cache-$(id -u)
    cache=${GAVEL_CACHE:-$cache}
    (umask 077 && mkdir -p "$cache") && [ -O "$cache" ]
}
