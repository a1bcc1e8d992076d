#!/bin/sh
# sh tests/deploy/oldest.sh FOLDER: fills FOLDER with the oldest compiler, CMake, pytest and libraries that gavel supports.
# `. FOLDER/activate` then makes CMake use them. Needs micromamba and amd64, and changes nothing outside FOLDER.
#
# As on RHEL 9, there are gcc 11, glibc 2.34, OpenSSL 3.0 and hiredis 1.0, and there is no static jansson.
set -eu
[ $# = 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 64; }
mkdir -p "$1"
root=$(cd "$1" && pwd)
prefix=$root/usr

# CMake and Python are apart, because they need other versions of libuv, libcurl and OpenSSL.
fetch_from_conda() {
    micromamba create -qy -p "$root/cmake" -c conda-forge cmake=3.21
    micromamba create -qy -p "$root/python" -c conda-forge python=3.10 pytest=6.2 # as on Ubuntu 22.04
    micromamba create -qy -p "$prefix" -c conda-forge gcc_impl_linux-64=11 sysroot_linux-64=2.34 openssl=3.0 \
        libuv=1.42.0 libpq=13 libhiredis=1.0 gnutls
    mkdir "$root/bin"
    ln -s "$root/cmake/bin/cmake" "$root/cmake/bin/ctest" "$root/bin"
    printf '#!/bin/sh\nexec "%s" "$@"\n' "$prefix/bin/x86_64-conda-linux-gnu-gcc" >"$root/bin/gcc"
    chmod 755 "$root/bin/gcc"
    cat >"$root/activate" <<END
export PATH="$root/bin:\$PATH" CC=gcc PKG_CONFIG_LIBDIR="$prefix/lib/pkgconfig"
export LDFLAGS="-Wl,-rpath,$prefix/lib,-rpath-link,$prefix/lib"
END
}

# apt with its own state, for Debian 11 from this machine's mirror.
fetch_from_debian() (
    mkdir -p "$root/apt/lists/partial" "$root/apt/empty"
    cd "$root/apt"
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$' || :)
    for type in deb deb-src; do
        echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]" \
            "${mirror:-http://deb.debian.org/debian} bullseye main"
    done >sources.list
    : >status
    apt-config dump --no-empty Acquire >config
    cat >>config <<END
APT::Sandbox::User "$(id -un)";
Dir { Cache "$PWD"; State "$PWD"; State::status "$PWD/status"; };
Dir::Etc { Main "/dev/null"; Parts "$PWD/empty"; SourceList "$PWD/sources.list"; SourceParts "$PWD/empty"; };
END
    export APT_CONFIG="$PWD/config"
    apt-get -qq update
    apt-get -qq download libmicrohttpd12 libmicrohttpd-dev libjansson4 libjansson-dev libcmocka0 libcmocka-dev
    apt-get -qq source --download-only curl
    for package in *.deb; do
        dpkg-deb --extract "$package" .
    done
    cp -a usr/include/. "$prefix/include"
    cp -a usr/lib/*/*.so* "$prefix/lib"
    for file in usr/lib/*/pkgconfig/*.pc; do
        sed -e 's,/x86_64-linux-gnu,,' -e "s,/usr,$prefix," -e '/^Requires.private/d' "$file" \
            >"$prefix/lib/pkgconfig/${file##*/}"
    done
)

# The packages of libcurl 7.74 to 7.76 use OpenSSL 1.1, but it must share gavel's OpenSSL.
build_curl() (
    # shellcheck disable=SC1091
    . "$root/activate"
    cd "$root/apt"
    tar -xf curl_*.orig.tar.gz
    cmake -S curl-*/ -B curl -DCMAKE_INSTALL_PREFIX="$prefix" -DCMAKE_INSTALL_LIBDIR=lib -DOPENSSL_ROOT_DIR="$prefix" \
        -DHTTP_ONLY=ON -DBUILD_CURL_EXE=OFF -DBUILD_TESTING=OFF -DCURL_ZLIB=OFF -DCMAKE_USE_LIBSSH2=OFF \
        -DPICKY_COMPILER=OFF
    cmake --build curl -j "$(nproc)" --target install
)

[ -z "$(ls -A "$root")" ] || { echo "$0: $1 has other files; name a new folder" >&2; exit 1; }
fetch_from_conda
fetch_from_debian
build_curl
rm -rf "$root/apt"
