#!/bin/sh
# docker_main.sh FOLDER ADDRESS OPTION...: runs dockerd on a node. Tests use it through kit.docker.
set -eu
[ "$PPID" = 1 ] && [ "$(uname -n)" = node ] || { echo "this would change the machine's own mounts" >&2; exit 1; }
PATH=$1/bin:$PATH
ip link set lo up
ip address add "$2/32" dev lo

# The engine writes to /etc, and must not read the machine's settings there.
mkdir /run/etc /run/etc-work
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work etc /etc
rm -rf /etc/docker /etc/hosts /etc/resolv.conf /etc/subuid /etc/subgid
echo '127.0.0.1 localhost node' >/etc/hosts
echo "nameserver $2" >/etc/resolv.conf # nothing listens, so other names than those of containers fail at once
echo daemon:500000:65536 | tee /etc/subuid >/etc/subgid
# With userns-remap, a container may mount /proc only if the node has one that is not partly covered.
mkdir /run/proc
mount -t proc proc /run/proc

cat >/run/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
END
containerd --config /run/containerd.toml &
shift 2
# The engine starts again after SIGTERM. A failure ends the node.
while dockerd --containerd /run/containerd/containerd.sock "$@"; do :; done
