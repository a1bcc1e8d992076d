#!/bin/sh
# sh package.sh OUTDIR [python] [node] [java]
#
# Builds the packages of these clients, by default of all three, into OUTDIR. Needs no network.
#
#   python  a wheel and a source archive; needs python3
#   node    a tarball; needs npm
#   java    a jar; needs a JDK
set -eu
clients=$(cd "$(dirname "$0")" && pwd)
name=gavel-sidecar-client

usage() {
    sed -n '2,8s/^# \{0,1\}//p' "$0"
}

need() {
    command -v "$1" >/dev/null || { echo "package.sh: $1 not found; install the package $2" >&2; exit 69; }
}

pack_python() {
    python3 -c 'import build_backend as backend; backend.build_wheel("../out"); backend.build_sdist("../out")'
}

pack_node() {
    npm pack --offline --ignore-scripts=false --loglevel=error --cache ../cache --pack-destination ../out >/dev/null
}

# The layout is Maven's, but Maven itself would download its plugins.
pack_java() {
    version=$(sed -n 's|^  <version>\(.*\)</version>|\1|p' pom.xml)
    javac --release 17 -g -encoding UTF-8 -d classes Gavel.java FakeGavel.java
    mkdir -p classes/META-INF/maven/gavel/$name
    cp pom.xml classes/META-INF/maven/gavel/$name
    [ ! -e LICENSE ] || cp LICENSE classes/META-INF
    echo 'Automatic-Module-Name: gavel' >manifest
    jar --create --file "../out/$name-$version.jar" --manifest manifest -C classes .
}

case ${1:-} in
-h | --help) usage; exit ;;
'' | -*) usage >&2; exit 64 ;;
esac
out=$1
shift
[ $# -gt 0 ] || set -- python node java
for language; do
    case $language in
    python) need python3 python3 ;;
    node) need npm npm ;;
    java) need javac default-jdk-headless ;;
    *) echo "package.sh: unknown language '$language'; use python, node or java" >&2; exit 64 ;;
    esac
done

# Build in a copy: the sources may be read-only, and a failed build must leave nothing in OUTDIR.
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "$stage/out" "$out"
for language; do
    cp -R --no-preserve=mode "$clients/$language" "$stage"
    # Its place in a checkout, and in an installation.
    for license in LICENSE doc/gavel/LICENSE doc/gavel/copyright; do
        [ ! -e "$clients/../../$license" ] || cp "$clients/../../$license" "$stage/$language/LICENSE"
    done
    (cd "$stage/$language"; "pack_$language")
done
mv "$stage"/out/* "$out"
