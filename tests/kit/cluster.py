"""A Kubernetes cluster of one node that really runs pods: a real API server, the controllers, containerd, a kubelet
and kube-proxy.

The caller must be in a new network namespace, and can then connect to pods and Services. The node has its own mounts,
processes and cgroups, and cannot change the machine's kernel settings. It has no DNS, cannot pull images, and does not
enforce network policies.
"""

import contextlib
import json
import os
import resource
import shutil
import socket
import subprocess
from pathlib import Path

from kit.daemon import find_program
from kit.image import image_archive
from kit.json_http import Json
from kit.kubernetes import RealKubernetes
from kit.node import Node, node_skip_reason

NODE = "10.1.0.1"
PODS = "10.2.0.0/24"
SERVICES, API_SERVICE = "10.0.0.0/24", "10.0.0.1"
PLUGINS = "/usr/lib/cni"
SANDBOX = "localhost/sandbox:1"
FROM_CONDA = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy")
FROM_DEBIAN = ("etcd", "containerd", "ctr", "runc", "catatonit", "nft", "ip")


def skip_reason() -> str | None:
    """Why no cluster can run here, or None."""
    if reason := node_skip_reason("a cluster"):
        return reason
    if not os.path.isdir(PLUGINS):
        return "a cluster needs the package containernetworking-plugins"
    return next((f"{name} is not in PATH" for name in FROM_CONDA + FROM_DEBIAN if not find_program(name)), None)


def _program(name: str) -> str:
    return os.path.abspath(str(find_program(name)))


def _id_of(status: Json) -> str:
    return str(status["containerID"]).removeprefix("containerd://")


class Cluster(RealKubernetes):
    """`logs` is the node's /var/log. stop() and freeze() affect only the API server."""

    names = f"{RealKubernetes.names},IP:{NODE},IP:{API_SERVICE}"

    def __init__(self, folder: str) -> None:
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "use a new network namespace"
        self._home = Path(folder, "node")
        self.logs = self._home / "log"
        self.kubeconfig = f"{folder}/kubeconfig"
        self._node: Node | None = None
        for command in ("link add node type bridge", f"address add {NODE}/32 dev node", "link set node up",
                        f"route add {SERVICES} dev node"):
            subprocess.run(["ip", *command.split()], check=True)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        super().__init__(folder)
        try:
            self._start_node()
        except BaseException:
            self.close()
            raise

    def flags(self, any_namespace: bool) -> list[str]:
        return ["--bind-address=0.0.0.0", "--advertise-address", NODE, "--service-cluster-ip-range", SERVICES,
                "--kubelet-preferred-address-types=InternalIP"]

    def load(self, name: str, root: Path, config: Json) -> None:
        """Makes an image of a folder. `name` includes the registry; a name without one means docker.io/library."""
        self.load_archive(image_archive(name, root, config))

    def load_archive(self, archive: bytes) -> None:
        """In the format of `docker save`."""
        self._ctr("images", "import", "-", data=archive)

    def kill_container(self, status: Json) -> None:
        """`status` is the container's entry in the status of its pod."""
        self._ctr("tasks", "kill", "--signal", "SIGKILL", _id_of(status))

    def freeze_container(self, status: Json) -> None:
        """Stops all its processes. Kubernetes still shows it as running."""
        self._ctr("tasks", "kill", "--all", "--signal", "SIGSTOP", _id_of(status))

    def _ctr(self, *arguments: str, data: bytes = b"") -> None:
        subprocess.run([_program("ctr"), "--address", self._home / "containerd.sock", "--namespace", "k8s.io",
                        *arguments], input=data, check=True, stdout=subprocess.DEVNULL)

    def close(self) -> None:
        if self._node:
            self._node.close()
        super().close()
        shutil.rmtree(self._home / "lib", ignore_errors=True)

    def _write(self, name: str, content: Json | str) -> str:
        (self._home / name).write_text(content if isinstance(content, str) else json.dumps(content))
        return str(self._home / name)

    def _containerd(self) -> list[str]:
        self._write("cni/pods.conflist", {"name": "pods", "cniVersion": "0.4.0", "plugins": [
            {"type": "ptp", "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": "0.0.0.0/0"}]}}]})
        return [_program("containerd"), "--address", f"{self._home}/containerd.sock", "--config",
                self._write("containerd.toml", f"""
                    version = 2
                    # They would create /opt/containerd, and load a kernel module.
                    disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
                    [plugins."io.containerd.grpc.v1.cri"]
                    sandbox_image = "{SANDBOX}"
                    disable_apparmor = true
                    restrict_oom_score_adj = true
                    cni = {{bin_dir = "{PLUGINS}", conf_dir = "{self._home}/cni"}}
                    """)]

    def _programs(self) -> list[list[str]]:
        """They keep our OOM score and limit of open files, since root in a container may be unable to change those."""
        oom_score = int(Path("/proc/self/oom_score_adj").read_text())
        kubelet = self._write("kubelet.json", {
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{self._home}/containerd.sock", "volumePluginDir": "/var/lib/plugins",
            # For `kubectl exec` and `logs`. Nothing outside this network namespace can connect.
            "authentication": {"anonymous": {"enabled": True}}, "authorization": {"mode": "AlwaysAllow"},
            "healthzPort": 0, "resolvConf": "", "makeIPTablesUtilChains": False,
            "cgroupDriver": "cgroupfs", "failCgroupV1": False, "failSwapOn": False, "protectKernelDefaults": True,
            "oomScoreAdj": oom_score, "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
            "evictionHard": {"memory.available": "50Mi"}, "imageGCHighThresholdPercent": 100})
        alone = ["--leader-elect=false", "--secure-port=0"]
        clients = {
            "kubelet": ["--config", kubelet, "--node-ip", NODE],
            "kube-controller-manager": [*alone, "--root-ca-file", self.authority.file,
                                        "--flex-volume-plugin-dir=/var/lib/plugins"],
            "kube-scheduler": alone,
            "kube-proxy": ["--proxy-mode=nftables", "--cluster-cidr", PODS, f"--oom-score-adj={oom_score}",
                           "--conntrack-max-per-core=0"]}
        return [self._containerd(),
                *([_program(name), "--kubeconfig", self.kubeconfig, *flags] for name, flags in clients.items())]

    def _start_node(self) -> None:
        for name in ("cni", "sandbox"):
            (self._home / name).mkdir(parents=True)
        self.write_kubeconfig(self.kubeconfig)
        self._node = Node(self._home, self._programs(), cpu_shares=4096)  # other tests must not starve the kubelet
        self._node.wait_ready((self._home / "containerd.sock").exists, 60)
        shutil.copy(_program("catatonit"), self._home / "sandbox")
        self.load(SANDBOX, self._home / "sandbox", {"Entrypoint": ["/catatonit", "-P"]})
        self._node.wait_ready(self._takes_pods, 180, poll=0.3)

    def _takes_pods(self) -> bool:
        status, node = self.api("GET", "/api/v1/nodes/node")
        if status != 200 or node["spec"].get("taints") or \
                self.api("GET", "/api/v1/namespaces/default/serviceaccounts/default")[0] != 200:
            return False
        with contextlib.suppress(OSError), socket.create_connection((API_SERVICE, 443), 1):
            return True
        return False
