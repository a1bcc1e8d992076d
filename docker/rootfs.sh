#!/bin/sh
# sh docker/rootfs.sh BUILD FOLDER [SYSROOT]: installs the programs of a build into FOLDER, with everything that they
# need at run time: libraries and their licenses, CA certificates, and a few files for libc. BUILD is build/static, or
# CMake's folder of a dynamic build. The shared libraries of a cross build come from SYSROOT (deploy/sysroot.sh).
# Runs in the build stages of the image.
set -eu
export LC_ALL=C
build=$1 root=$2 system=${3-}

# Scanners read the packages from here, and their licenses from /usr/share/doc/PACKAGE/copyright.
status=$root/var/lib/dpkg/status.d
mkdir -p "$status" "$root/usr/lib/ssl"

install_static() {
    install -D -t "$root/usr/bin" "$build/gavel" "$build/gavelctl"
    mkdir -p "$root/usr/share/doc/gavel"
    cp -R "$build/LICENSE" "$build/licenses" "$build"/libraries.* "$root/usr/share/doc/gavel"
    while read -r package source version architecture; do
        printf 'Package: %s\nStatus: install ok installed\nArchitecture: %s\nSource: %s\nVersion: %s\n' \
            "$package" "$architecture" "$source" "$version" >"$status/$package"
        install -D -m 0644 "$build/licenses/$source" "$root/usr/share/doc/$package/copyright"
    done <"$build/libraries.txt"
}

query() {
    dpkg-query --admindir "$system/var/lib/dpkg" "$@"
}

# copy_library FILE: copies the target of a link under the name of the link, with its license.
copy_library() {
    target=$(readlink -f "$system$1")
    install -D "$target" "$root/$1"
    target=${target#"$system"}
    package=$(query -S "$target" 2>/dev/null || query -S "${target#/usr}")
    package=${package%%:*}
    [ -e "$root/usr/share/doc/$package/copyright" ] && return
    install -D -m 0644 "$system/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
    query -s "$package" >"$status/$package"
}

# copy_needed FILE: its libraries, and theirs. ldd cannot read the programs of another architecture.
copy_needed() {
    for name in $(readelf -d "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]$/\1/p'); do
        if [ "$name" != "${loader##*/}" ] && [ ! -e "$root$libraries/$name" ]; then
            copy_library "$libraries/$name"
            copy_needed "$root$libraries/$name"
        fi
    done
}

install_dynamic() {
    DESTDIR=$root cmake --install "$build" --component gavel --strip >/dev/null
    # The same links as in Debian, where /lib (and sometimes /lib64) points to /usr.
    for link in lib lib64; do
        [ ! -L "$system/$link" ] || cp -P "$system/$link" "$root/$link"
    done
    loader=/usr$(readelf -l "$root/usr/bin/gavel" | sed -n 's/.*program interpreter: \(.*\)\]$/\1/p')
    libraries=$(dirname "$(readlink -f "$system$loader")")
    libraries=${libraries#"$system"}
    copy_library "$loader"
    copy_needed "$root/usr/bin/gavel"

    # The static gavel reads neither of these files.
    install -D -m 0644 /etc/ssl/openssl.cnf "$root/etc/ssl/openssl.cnf"
    ln -s /etc/ssl/openssl.cnf "$root/usr/lib/ssl/openssl.cnf"
    printf 'hosts: files dns\n' >"$root/etc/nsswitch.conf"
}

if [ -e "$build/CMakeCache.txt" ]; then
    install_dynamic
else
    install_static
fi

# For users who have only the image. The Debian package has them in the same place.
install -D -m 0644 -t "$root/usr/share/gavel/clients/guards" "$(dirname "$0")"/../sidecar/clients/guards/*.*

# Scanners match the packages against the advisories of this release.
install -D -m 0644 /usr/lib/os-release "$root/usr/lib/os-release"
install -D -m 0644 /etc/debian_version "$root/etc/debian_version"
cp "$root/usr/lib/os-release" "$root/etc/os-release"

install -D -m 0644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"
install -D -m 0644 -t "$root/usr/share/doc/ca-certificates" /usr/share/doc/ca-certificates/copyright
ln -s /etc/ssl/certs "$root/usr/lib/ssl/certs"
ln -s /etc/ssl/certs/ca-certificates.crt "$root/usr/lib/ssl/cert.pem"

cat >"$root/etc/passwd" <<END
root:x:0:0:root:/:/sbin/nologin
gavel:x:65532:65532:gavel:/:/sbin/nologin
END
printf 'root:x:0:\ngavel:x:65532:\n' >"$root/etc/group"

# For the socket and the pages. Mount a tmpfs or a volume shared with the application here. A tmpfs belongs to
# root and gets the mode of its mount point, so this folder is writable for everyone.
install -d -m 1777 -o 65532 -g 65532 "$root/run/gavel"
install -d -m 1777 "$root/tmp"
# A new named volume takes the owner of its mount point, so the sidecar can keep a `local:` store in one.
install -d -o 65532 -g 65532 "$root/var/lib/gavel"
