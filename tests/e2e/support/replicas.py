"""Sidecars of the election `a` on etcd or Kubernetes."""

from typing import Any, Protocol, TypeVar

from e2e.support.takeovers import wait_log, wait_status
from kit.clock import S, boottime_ns, wait_stopped, wait_until
from kit.etcd import Etcd
from kit.kubernetes import Kubernetes, lease_path, lease_rules
from kit.sampler import Sampler
from kit.sidecar import LONG, Sidecar

TTL_S = 2
KEY = "gavel/default/a"
API_SERVERS = ["fake_api", "real_api"] if LONG else ["fake_api"]  # fixtures
T = TypeVar("T")


class Closing(Protocol):
    def __call__(self, thing: T) -> T: ...


def seconds_since(moment_ns: int) -> float:
    return (boottime_ns() - moment_ns) / S


def wait_problem(pod: Sidecar, *parts: str) -> None:
    """Waits until the log names a problem in these words, and the status gives it as the reason not to lead."""
    for part in parts:
        wait_status(pod, leader=False, detail=part)
    wait_log(pod, *(part.replace('"', '\\"') for part in parts))


def wait_renewed(pod: Sidecar, times: int = 2) -> None:
    """The sidecar must still have its first grant, and renew it this often."""
    def renewals() -> float:
        assert not pod.event("state", **{"from": "leader"}), pod.log()
        return float(pod.metrics()['gavel_store_requests_total{op="renew",result="yes"}'])
    before = renewals()
    wait_until(lambda: renewals() >= before + times, 60, f"{pod.identity} renews", poll=0.1)


class Replicas:
    """On Kubernetes the sidecars share `account`, which has only the documented Role."""

    def __init__(self, server: Etcd | Kubernetes, folder: str, closing: Closing) -> None:
        self._server, self._folder, self._closing = server, folder, closing
        self._env = {}
        self.pods: list[Sidecar] = []
        if isinstance(server, Kubernetes):
            self.account = server.account("gavel", lease_rules("a"))
            self._env = self.account.env

    def add(self, *options: str, ttl_s: float = TTL_S, store: str = "", env: dict[str, str] | None = None) -> Sidecar:
        self.pods.append(self._closing(Sidecar(
            self._folder, store or self._server.url, f"pod-{len(self.pods)}", env={**self._env, **(env or {})},
            options=("--ttl", f"{round(ttl_s * 1000)}ms", "--valid-for", "200ms", *options))))
        return self.pods[-1]

    def create_released_record(self) -> None:
        """Saves the first leader its wait. An existing record stays."""
        nonce = "ab" * 16
        if isinstance(self._server, Kubernetes):
            notes = {"state": "released", "token": "1", "ttl-ms": "2000", "beat": "1", "nonce": nonce, "holder": "old",
                     "transitions": "0"}
            self._server.api("POST", lease_path(), {
                "metadata": {"name": "a", "annotations": {f"gavel/{name}": text for name, text in notes.items()}}})
        elif self._server.get(KEY) is None:
            self._server.put(KEY, f"gavel1 released 1 2000 1 1 {nonce} old")

    def leader(self, *options: str, **settings: Any) -> Sidecar:
        self.create_released_record()
        pod = self.add(*options, **settings)
        pod.wait_leader()
        return pod

    def follower(self, **settings: Any) -> Sidecar:
        pod = self.add(**settings)
        wait_until(lambda: pod.status()["reason"] == "held-by-other", 10, f"{pod.identity} follows")
        return pod

    def elect(self, count: int = 2, **settings: Any) -> list[Sidecar]:
        """Starts a leader and its followers. From now on, two leaders or a falling token fail the test."""
        pods = [self.leader(**settings), *(self.follower(**settings) for _ in range(count - 1))]
        self.sampler = self._closing(Sampler(pods, ways=("socket",), every_ms=2 if LONG else 20))
        self.token = self.sampler.wait_for_leader(0).token
        return pods

    def wait_takeover(self, since_ns: int = 0) -> float:
        """Waits for a leader with a higher token than the last one. Returns the seconds from `since_ns` to then."""
        change = wait_until(lambda: [c for c in self.sampler.leaders_since(0) if c.token > self.token], 60,
                            "a new leader", poll=0.02)[0]
        self.token = change.token
        return float(change.receive - since_ns) / S

    def wait_no_leader(self) -> None:
        wait_stopped(lambda: not any(pod.leads() for pod in self.pods if pod.process.poll() is None), 30,
                     "the leader stops", poll=0.02)

    def delete_record(self) -> None:
        if isinstance(self._server, Etcd):
            self._server.delete(KEY)
        else:
            self._server.call("DELETE", lease_path("a"))
