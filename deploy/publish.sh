#!/bin/sh
# sh deploy/publish.sh REGISTRY/PATH
#
# Pushes the release that deploy/release.sh has built in build/dist to a container registry:
#
#   REGISTRY/PATH:VERSION                       the image, for amd64 and arm64
#   REGISTRY/PATH/charts/gavel:VERSION          the Helm chart, which uses that image by default
#   REGISTRY/PATH/charts/gavel-sidecar:VERSION  the library chart, likewise
#
# Log in first, with `buildah login` and `helm registry login`. If a push fails, run the script again.
set -eu

fail() {
    echo "$0: $*" >&2
    exit 1
}

# Without a host, buildah and helm would each choose a registry of their own.
check_repository() {
    host='(localhost|[a-z0-9-]+(\.[a-z0-9-]+)+|[a-z0-9.-]+:[0-9]+)'
    if ! printf '%s' "$repository" | grep -qzxE "$host(/[a-z0-9][a-z0-9._-]*)+"; then
        case $repository in *@*) repository=...@${repository##*@} ;; esac # hides a password
        echo "$0: \"$repository\" is not a repository; give a host and a path without a login or tag," \
            "such as registry.example/team/gavel" >&2
        exit 64
    fi
}

check_release() {
    for file in "gavel-$version-image-amd64.tar.gz" "gavel-$version-image-arm64.tar.gz" "gavel-$version.tgz" \
        "gavel-sidecar-$version.tgz"; do
        [ -f "$dist/$file" ] || fail "$dist/$file is missing; run sh deploy/release.sh, without --no-image"
    done
    (cd $dist && sha256sum --check --quiet SHA256SUMS) || fail "$dist is damaged; run sh deploy/release.sh again"
}

# Leaves the host's images alone.
private_buildah() {
    buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs "$@"
}

# An index lets each node pull the image of its own architecture under the same name.
make_index() {
    private_buildah manifest create index >/dev/null
    for architecture in amd64 arm64; do
        gunzip <"$dist/gavel-$version-image-$architecture.tar.gz" >"$work/$architecture.tar"
        # buildah 1.28 logs a harmless error for any archive. It still prints the real ones.
        private_buildah --log-level fatal manifest add index "docker-archive:$work/$architecture.tar" >/dev/null
    done
}

# make_chart NAME
make_chart() {
    tar -xzf "$dist/$1-$version.tgz" -C "$work"
    sed -i "s,^\( *repository:\) gavel\$,\1 $repository," "$work/$1/values.yaml"
    grep -qF " repository: $repository" "$work/$1/values.yaml" ||
        fail "cannot set the image's repository in the chart $1; adapt make_chart() to its values.yaml"
    helm package "$work/$1" --destination "$work" >/dev/null
}

case $* in
-h | --help) sed -n '2,10s/^# \{0,1\}//p' "$0"; exit 0 ;;
esac
# Registries accept only lower case, but the name of a git repository may have capitals.
repository=$(printf '%s' "$*" | tr '[:upper:]' '[:lower:]')
check_repository
cd "$(dirname "$0")/.."
. deploy/packages.sh
version=$(project_version)
dist=build/dist
check_release
for program in buildah helm; do
    command -v $program >/dev/null || fail "$program is not in PATH; install it"
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
make_index
make_chart gavel
make_chart gavel-sidecar
# The image goes first, so that no chart points to a missing one.
private_buildah manifest push --quiet --all --format v2s2 index "docker://$repository:$version"
echo "Pushed: $repository:$version"
helm push "$work/gavel-$version.tgz" "oci://$repository/charts"
helm push "$work/gavel-sidecar-$version.tgz" "oci://$repository/charts"
