#!/bin/sh
# sh deploy/release.sh [--no-image]
#
# Builds all files of a release from the current commit, for amd64 and arm64, checks them, and puts them into
# build/dist with their checksums. Run it on Debian 12. Installs what it needs, and publishes nothing.
#
#   --no-image  leaves out the container images, for hosts where buildah cannot run
set -eu
umask 022

with_image=yes
case $* in
'') ;;
--no-image) with_image=no ;;
-h | --help) sed -n '2,7s/^# \{0,1\}//p' "$0"; exit 0 ;;
*) echo "$0: unknown argument \"$*\"; the only option is --no-image" >&2; exit 64 ;;
esac
cd "$(dirname "$0")/.."
. deploy/packages.sh

fail() {
    echo "$0: $*" >&2
    exit 1
}

[ "$(uname -s)" = Linux ] || fail "this is $(uname -s); run it in a git clone on Debian 12"

# expect WHAT FOUND WANTED
expect() {
    [ "$2" = "$3" ] || fail "$1 is \"$2\", but must be \"$3\""
}

# expect_version NAME COMMAND...: the program runs, and was built from this commit.
expect_version() {
    program=$1
    shift
    expect "the version of $*" "$("$@" --version | sed -n 1p)" "$program $version ($revision)"
}

# expect_new_gcc FILE...: Debian's own objects in a program name an older one too.
expect_new_gcc() {
    for file; do
        readelf --string-dump .comment "$file" | grep -qE 'GCC: .*\) (1[6-9]|[2-9][0-9])\.' ||
            fail "$file was not built by GCC 16 or later; remove build and try again"
    done
}

check_source() {
    [ -z "$(git status --porcelain)" ] || fail "there are uncommitted changes; commit or stash them"
    for tag in $(git tag --points-at HEAD --list 'v[0-9]*'); do
        expect "the tag of this commit" "$tag" "v$version"
    done
    stale=$(git grep -nE '(gavel(-demo)?:|^ARG VERSION=|^(version|appVersion): "?)[0-9]+\.[0-9]+\.' -- deploy docker |
        grep -vwF "$version" || :)
    [ -z "$stale" ] || fail "change the version to $version in $stale"
}

install_tools() {
    need_command lintian lintian
    need_command man man-db
    need_command python3 python3
    need_command npm npm
    need_command javac default-jdk-headless
    [ $with_image = no ] || need_command buildah buildah
    install_missing
}

# run PROGRAM ARGUMENT...: runs a program of the current architecture, under qemu if need be.
run() {
    if [ "$architecture" = "$native" ]; then
        "$@"
    else
        "build/sysroot-$architecture/run" "$@"
    fi
}

build_package() {
    package=$(sh deploy/debian/package.sh "$architecture")
    lintian --allow-root --fail-on error "$package"
    rm -rf "$work/root"
    dpkg-deb --extract "$package" "$work/root"
    expect_version gavel run "$work/root/usr/bin/gavel"
    expect_new_gcc "$work/root/usr/bin/gavel" "$work/root/usr/bin/gavelctl"
    sh tests/lint/hardening.sh "$work/root/usr/bin/gavel" "$work/root/usr/bin/gavelctl"
    for page in "$work"/root/usr/share/man/man1/*; do
        warnings=$(LC_ALL=C.UTF-8 man --warnings -l "$page" 2>&1 >/dev/null)
        [ -z "$warnings" ] || fail "$page: $warnings"
    done
    cp "$package" "$out"
}

# pack FILE FOLDER: the same contents always give the same archive.
pack() {
    tar --create --file "$out/$1" --use-compress-program 'gzip -9n' --sort=name --mtime "@$SOURCE_DATE_EPOCH" \
        --owner 0 --group 0 --numeric-owner --mode u=rwX,go=rX --directory "${2%/*}" "${2##*/}"
}

build_gavelctl() {
    name=gavelctl-$version-linux-$architecture usr=$work/root/usr
    mkdir "$work/$name"
    cp LICENSE "$usr/bin/gavelctl" "$usr/share/man/man1/gavelctl.1.gz" "$usr/share/doc/gavel/copyright.libc6" \
        "$usr/share/doc/gavel/copyright.libjansson" /usr/share/common-licenses/LGPL-2.1 "$work/$name"
    expect_version gavelctl run "$work/$name/gavelctl"
    if readelf -d "$work/$name/gavelctl" | grep -q NEEDED; then
        fail "gavelctl is not static; remove build/debian* and try again"
    fi
    pack "$name.tar.gz" "$work/$name"
}

# The static gavel is the image's, so that both are the same file. Without an image it is built with the latest libraries.
build_static() {
    name=gavel-$version-linux-$architecture usr=$work/root/usr
    folder=$work/$name
    if [ $with_image = yes ]; then
        cp -R "$work/image/usr/share/doc/gavel" "$folder"
        cp "$work/image/usr/bin/gavel" "$work/image/usr/bin/gavelctl" "$folder"
    else
        rm -rf "build/static-$architecture"
        sh deploy/static.sh "$architecture"
        cp -R build/static "$folder"
    fi
    cp -R "$usr/share/man/man1" "$usr/share/gavel/clients/guards" "$folder"
    cp deploy/systemd/gavel.sysusers.conf "$folder"
    sed 's,/usr/bin/gavel,/usr/local/bin/gavel,' deploy/systemd/gavel@.service >"$folder/gavel@.service"
    expect_version gavel run "$folder/gavel"
    expect_version gavelctl run "$folder/gavelctl"
    expect_new_gcc "$folder/gavel" "$folder/gavelctl"
    sh tests/lint/hardening.sh "$folder/gavel" "$folder/gavelctl"
    pack "$name.tar.gz" "$folder"
}

build_sources() {
    pack "gavel-$version.tgz" deploy/helm/gavel
    pack "gavel-sidecar-$version.tgz" deploy/helm/gavel/charts/gavel-sidecar
    git archive --prefix "gavel-$version/" --output "$out/gavel-$version-source.tar.gz" HEAD
}

build_clients() {
    sh sidecar/clients/package.sh "$work/clients"
    for file in "$work"/clients/*; do
        case ${file##*/} in
        *-"$version"[-.]*) cp "$file" "$out" ;;
        *) fail "${file##*/} does not have the version $version; change it in sidecar/clients" ;;
        esac
    done
}

build_native_image() {
    buildah build --isolation chroot --pull-never --file docker/Dockerfile --tag "$image" \
        --build-arg REVISION="$revision" .
    container=$(buildah from --pull-never "$image")
    expect_version gavel buildah run --isolation chroot "$container" -- /usr/bin/gavel
    buildah push --quiet "$image" "docker-archive:$work/image.tar:$image"
}

build_foreign_image() {
    buildah build --isolation chroot --pull-never --file docker/Dockerfile --iidfile "$work/image.id" \
        --build-arg REVISION="$revision" --build-arg CROSS="$architecture" .
    container=$(buildah from --pull-never "$(cat "$work/image.id")")
    buildah config --arch "$architecture" "$container"
    buildah commit --quiet --squash "$container" "docker-archive:$work/image.tar:$image"
}

# Without --layers, buildah caches nothing and makes one layer. So the libraries have Debian's latest fixes.
build_image() {
    image=localhost/gavel:$version
    base=$(sed -n 's/^FROM \(.*\) AS tools$/\1/p' docker/Dockerfile)
    buildah inspect --type image "$base" >/dev/null 2>&1 || buildah pull "$base"
    if [ "$architecture" = "$native" ]; then
        build_native_image
    else
        build_foreign_image
    fi
    rm -rf "$work/image"
    mkdir "$work/image"
    tar -xOf "$work/image.tar" --wildcards '*.tar' | tar -xC "$work/image" --ignore-zeros --no-same-owner
    buildah rm "$container" >/dev/null
    container=
    gzip -n <"$work/image.tar" >"$out/gavel-$version-image-$architecture.tar.gz"
    rm "$work/image.tar"
}

clean_up() {
    [ -z "$container" ] || buildah rm "$container" >/dev/null
    rm -rf "$work"
}

version=$(project_version)
revision=$(git rev-parse --short=12 HEAD)
check_source
install_tools
native=$(dpkg --print-architecture)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

# build/dist is only replaced by a complete release.
mkdir -p build
work=$(mktemp -d "$PWD/build/dist.XXXXXX")
out=$work/dist container=
trap clean_up EXIT
trap 'exit 1' HUP INT TERM
mkdir "$out"

for architecture in $(printf '%s\n' amd64 arm64 "$native" | sort -u); do
    build_package
    build_gavelctl
    [ $with_image = no ] || build_image
    build_static
done
build_sources
build_clients
(cd "$out" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)
rm -rf build/dist
mv "$out" build/dist
printf '%s\n' build/dist/*
