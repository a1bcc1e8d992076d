"""What failures and slow work cost an application that polls, on Redis and with the default times. The scenes mostly
wait, so the selected ones all run at once. `pytest -s` prints their figures."""

import contextlib
import dataclasses
import functools
import itertools
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from e2e.members.test_asking import wait_leads, wait_member
from e2e.support.crew import PATIENCE_S, ctl_ok
from kit.builds import OLD, require
from kit.clock import wait_until
from kit.ports import free_port
from kit.sidecar import GAVEL, Sidecar
from kit.stores import STORES
from kit.violation import in_time

pytestmark = pytest.mark.long

TIMEOUT = ("--ask-timeout", "10s")
WATCH_S = 200


@dataclasses.dataclass
class Habits:
    query: str = ""
    pieces_s: Sequence[float] = (0,)  # the lengths of its pieces, in a cycle that starts again with each token
    pause_s: float = 1


class Application:
    """Listens on a port, and runs the loop `if leader: work()` between start() and close()."""

    def __init__(self, pod: Sidecar, port: int, habits: Habits) -> None:
        self.pod, self._port, self._habits = pod, port, habits
        self.starts: list[float] = []  # of its pieces
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        self._closed.clear()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        pieces: dict[int, Iterator[float]] = {}
        with socket.create_server(("127.0.0.1", self._port)):
            while not self._closed.is_set():
                token = self.pod.request("/v1/leader" + self._habits.query).json()["token"]
                if token:
                    self.starts.append(time.monotonic())
                    self._closed.wait(next(pieces.setdefault(token, itertools.cycle(self._habits.pieces_s))))
                self._closed.wait(self._habits.pause_s)

    def wait_work(self, since: float = 0) -> float:
        """Returns when its first piece after that time began."""
        return float(wait_until(lambda: next((at for at in self.starts if at > since), None), PATIENCE_S,
                                f"{self.pod.identity} works", poll=0.2))

    def close(self) -> None:
        self._closed.set()
        if self._thread:
            self._thread.join()


class Stage(contextlib.ExitStack):
    """Owns the sidecars and the applications of one scene."""

    def __init__(self, url: str, name: str) -> None:
        super().__init__()
        self._url, self._name = url, name

    def add(self, identity: str, habits: Habits, *options: str, binary: str = GAVEL,
            election: str = "a") -> Application:
        """PORT among the options stands for the application's port."""
        port = free_port()
        words = [option.replace("PORT", str(port)) for option in options]
        pod = Sidecar(self.enter_context(tempfile.TemporaryDirectory()), self._url, identity, [election],
                      ["--namespace", self._name, *words], binary=binary)
        self.callback(pod.close)
        return self.enter_context(contextlib.closing(Application(pod, port, habits)))

    def start(self, count: int, habits: Habits, *options: str, binary: str = GAVEL,
              election: str = "a") -> list[Application]:
        """The first one leads."""
        apps: list[Application] = []
        for i in range(count):
            apps.append(self.add(f"pod-{i}", habits, *options, binary=binary, election=election))
            wait_leads(apps[0].pod)
            wait_member(apps[0].pod, f"pod-{i}")
        for app in apps:
            app.start()
        return apps


def cost_of_failure(leader: Application, follower: Application) -> float:
    """The leader works for 11 s, and dies."""
    time.sleep(11)
    failed = time.monotonic()
    leader.close()
    return round(follower.wait_work(failed) - failed, 1)


def seventh_failure(habits: Habits, options: Sequence[str], stage: Stage) -> str:
    leader, follower = stage.start(2, habits, *options)
    costs = []
    for _ in range(7):
        costs.append(cost_of_failure(leader, follower))
        leader.start()
        leader, follower = follower, leader
    in_time(max(costs) <= costs[0] + 2, costs)
    return f"the failures cost {costs} s"


def wrong_port(stage: Stage) -> str:
    port = str(free_port())
    leader, follower = stage.start(2, Habits(), *TIMEOUT, "--follow-port", port)
    cost = cost_of_failure(leader, follower)
    assert f"--follow-port {port}," in ctl_ok(follower.pod, "status", "--json")
    in_time(cost <= 15, cost)
    return f"a failure costs {cost} s"


def blocked_dependency(stage: Stage) -> str:
    apps = stage.start(3, Habits("?work=5m", [300]), *TIMEOUT)
    time.sleep(WATCH_S)
    assert [len(app.starts) for app in apps] == [1, 0, 0]
    return f"one of three is inside the work after {WATCH_S} s"


def never_started(stage: Stage) -> str:
    wait_leads(stage.add("dead", Habits(), "--ask-timeout", "1h").pod)
    poller = stage.add("poller", Habits(), "--ask-timeout", "1h")
    started = time.monotonic()
    poller.start()
    took = poller.wait_work() - started
    in_time(took < 30, took)
    return f"replaced after {took:.1f} s"


def plain_sidecar(stage: Stage) -> str:
    """It gets SIGTERM as soon as its hook has returned."""
    old, new = stage.start(2, Habits("?work=5m", [20]), *TIMEOUT)
    end = old.wait_work() + 20
    ctl_ok(old.pod, "resign", "--leaving", "--timeout", "30s")
    old.close()
    old.pod.stop()
    gap = new.wait_work() - end
    assert gap > 0 and len(old.starts) == 1
    in_time(gap < 5, gap)
    return f"{gap:.1f} s from the end of the work to the next"


def unannounced(habits: Habits, stage: Stage) -> str:
    require(OLD)
    groups = [stage.start(2, habits, *TIMEOUT, binary=OLD.gavel, election="old"), stage.start(2, habits, *TIMEOUT)]
    time.sleep(WATCH_S)
    old, new = (sum(len(app.pod.event("stepping-down")) for app in apps) for apps in groups)
    assert new <= old
    return f"{new} handovers, and {old} with the last release"


def mixed_versions(stage: Stage) -> str:
    require(OLD)
    (leader,) = stage.start(1, Habits("?work=5s"), *TIMEOUT)
    follower = stage.add("old", Habits("?work=5s"), *TIMEOUT, binary=OLD.gavel)
    costs = []
    for _ in range(2):
        follower.start()
        costs.append(cost_of_failure(leader, follower))
        leader, follower = follower, leader
    in_time(max(costs) < 18, costs)
    return f"a failure costs {costs[0]} s on the new leader, and {costs[1]} s on the old one"


SCENES: dict[str, Callable[[Stage], str]] = {
    "seventh-crash": functools.partial(seventh_failure, Habits(), ("--follow-port", "PORT")),
    "seventh-hang": functools.partial(seventh_failure, Habits("?work=5s"), TIMEOUT),
    "wrong-port": wrong_port,
    "blocked-dependency": blocked_dependency,
    "never-started": never_started,
    "plain-sidecar": plain_sidecar,
    "mixed-versions": mixed_versions,
    "slow-pieces": functools.partial(unannounced, Habits(pieces_s=[18])),
    "one-slow-in-six": functools.partial(unannounced, Habits(pieces_s=[0, 0, 0, 0, 0, 18])),
    "silent-warm-up": functools.partial(unannounced, Habits(pieces_s=[25] + [0] * 1000)),
    "rare-requests": functools.partial(unannounced, Habits(pause_s=30)),
}


def play(url: str, name: str) -> str:
    with Stage(url, name) as stage:
        return SCENES[name](stage)


@pytest.fixture(scope="module")
def outcomes(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[str]]]:
    selected = {item.name for item in request.session.items}
    with (tempfile.TemporaryDirectory() as folder, contextlib.closing(STORES["redis"](folder + "/store")) as store,
          ThreadPoolExecutor(len(SCENES)) as pool):
        url = store.route(direct=True).url
        yield {name: pool.submit(play, url, name) for name in SCENES if f"test_scene[{name}]" in selected}


@pytest.mark.parametrize("name", SCENES)
def test_scene(name: str, outcomes: dict[str, Future[str]]) -> None:
    print(f"{name}: {outcomes[name].result()}")
