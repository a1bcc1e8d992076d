"""Sidecars that are members of one group, on any store."""

import json
import subprocess
from collections.abc import Sequence
from typing import Any

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.kubernetes import lease_rules
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, run
from kit.stores import STORES, LeaseStore, Route, Store
from kit.violation import has_risen, in_time

PATIENCE_S = 60


class Crew:
    """On Kubernetes the sidecars have only the documented Role for their elections."""

    def __init__(self, store: str, folder: str, closing: Closing, elections: Sequence[str] = ("a",),
                 ttl_s: float = 2, server_options: Sequence[str] = ()) -> None:
        self._folder, self._closing = folder, closing
        self.elections, self.ttl_s = list(elections), ttl_s
        self.pods: dict[str, Sidecar] = {}
        self.store: Store | None = None
        self.route = Route(f"local:{folder}/locks")
        if store != "local":
            self.store = closing(STORES[store](folder + "/store", options=server_options))
            self.route = self.store.route(direct=True)
        if isinstance(self.store, LeaseStore):
            self.store.server.account("gavel", lease_rules(*elections))

    def add(self, identity: str, *options: str, binary: str = GAVEL, route: Route | None = None) -> Sidecar:
        route = route or self.route
        self.pods[identity] = self._closing(Sidecar(
            self._folder, route.url, identity, self.elections, env=route.env, binary=binary,
            options=("--ttl", f"{round(self.ttl_s * 1000)}ms", "--valid-for", "100ms", *options)))
        return self.pods[identity]

    def running(self) -> list[Sidecar]:
        return [pod for pod in self.pods.values() if pod.process.poll() is None]

    def leader(self, after_token: int = 0, election: str = "") -> Sidecar:
        """Waits for a leader with a later grant than this one."""
        found: Sidecar = wait_until(
            lambda: next((pod for pod in self.running() if has_risen(pod.check(election).token, after_token)), None),
            PATIENCE_S, "a leader")
        return found

    def wait_acquainted(self) -> None:
        """Waits until each sidecar knows of a holder, and counts all others as standbys."""
        pods = self.running()

        def knows_all(pod: Sidecar) -> bool:
            status = pod.status(self.elections[0])
            return bool(status["holder"]) and status["standbys"] == len(pods) - 1
        wait_until(lambda: all(map(knows_all, pods)), PATIENCE_S, "all know each other", poll=0.05)

    def wait_listed(self, leader: Sidecar) -> None:
        """A leader is no standby, and on a slow store it may write its record long after its grant."""
        other = next(pod for pod in self.running() if pod is not leader)
        wait_until(lambda: leader.identity in members_of(other), PATIENCE_S, "the leader is listed", poll=0.2)


def ctl(pod: Sidecar, *arguments: str) -> subprocess.CompletedProcess[str]:
    done: subprocess.CompletedProcess[str] = run(GAVELCTL, *arguments, "--socket", pod.socket_path,
                                                 timeout=PATIENCE_S)
    return done


def ctl_ok(pod: Sidecar, *arguments: str) -> str:
    done = ctl(pod, *arguments)
    assert done.returncode == 0, done
    return done.stdout


def read_listing(pod: Sidecar, request: str) -> dict[str, Any]:
    """For requests that make the sidecar read the store, which may time out on a busy host."""
    reply = pod.ask(request, PATIENCE_S)
    in_time(not reply.startswith("error store-unavailable"), f"{pod.identity}: {request}: {reply}")
    return dict(json.loads(reply))


def members_of(pod: Sidecar, verb: str = "read-members") -> dict[str, dict[str, Any]]:
    return {member["identity"]: member for member in read_listing(pod, verb)["members"]}


def wait_change(pod: Sidecar, token: int) -> dict[str, Any]:
    """The history's entry for this grant. After a release, the new leader adds `why`, which takes several ttls
    if one of its requests was slow."""
    def find() -> dict[str, Any] | None:
        history = read_listing(pod, "history")["history"]
        return next((change for change in history if change["token"] == token and (
            change["why"] or change["previous_lease"] != "released")), None)
    change: dict[str, Any] = wait_until(find, PATIENCE_S, f"the history has token {token} and its cause", poll=0.05)
    return change
