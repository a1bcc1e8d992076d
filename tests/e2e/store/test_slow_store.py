"""Three replicas keep their leader on a store that is slow but works. Round trips vary by half their mean.

The selected cases run side by side: `-k etcd` selects a store, `-k silent` a scenario. With GAVEL_LONG the sidecars
have their default ttl.
"""

import contextlib
import multiprocessing
import tempfile
import threading
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from multiprocessing.synchronize import Barrier
from pathlib import Path

import pytest

from kit.clock import MS, S, boottime_ns
from kit.gavel_exec import Exec, is_running
from kit.kubernetes import NO_REAL_SERVER, has_real_server
from kit.latency import Latency
from kit.sidecar import LONG, Sidecar
from kit.stores import STORES, PostgresStore, Store
from kit.violation import Violation, in_time

# Two of the slowest round trips in a row leave ttl/20 of the lease. That is the slack for a busy machine.
SHORT_TTL_S = 4
POLL_S = 0.25
Result = tuple[Exception | None, str]  # the failure and its logs


class Interrupted(AssertionError):
    """The leader or its command has stopped. The arguments are a message, the time, and the ttl in nanoseconds."""


class Election:
    """Three replicas with their own route to the store."""

    def __init__(self, store: Store, name: str, started: Barrier, ending: threading.Event) -> None:
        self.store, self.name, self._started, self._ending = store, name, started, ending
        self.ttl_s = store.default_ttl_s if LONG else SHORT_TTL_S
        self.route = store.route()
        self.pods: list[Sidecar] = []
        self.things = contextlib.ExitStack()
        self.folder = self.things.enter_context(tempfile.TemporaryDirectory(prefix="gv-"))

    def start(self, *options: str) -> None:
        for i in range(3):
            self.pods.append(Sidecar(self.folder, self.route.url, f"pod-{i}", [self.name],
                                     ["--ttl", f"{self.ttl_s}s", *options], self.route.env))
            self.things.callback(self.pods[-1].close)
        # Starting takes most of the CPU time. A case that fails to start must not fail the others.
        with contextlib.suppress(threading.BrokenBarrierError):
            self._started.wait(60)

    def during(self, ttls: float) -> Iterator[str]:
        """Yields the elapsed time again and again, for so many ttls."""
        began = boottime_ns()
        while (elapsed := (boottime_ns() - began) / S / self.ttl_s) < ttls:
            yield f"after {elapsed:.1f} ttl"
            assert not self._ending.wait(POLL_S), "interrupted"

    def wait(self, condition: Callable[[], object], ttls: float, what: str) -> None:
        in_time(any(condition() for _ in self.during(ttls)), f"not within {ttls} ttl: {what}")

    def expect_work(self, goes_on: object, message: str) -> None:
        if not goes_on:
            raise Interrupted(message, boottime_ns(), self.ttl_s * S)

    def grants(self) -> int:
        return sum(len(pod.event("state", to="leader")) for pod in self.pods)

    def keep_leader(self, ttls: float, grants: int = 1) -> None:
        for when in self.during(ttls):
            answers = [check for pod in self.pods if (check := pod.check()).leader]
            if len(answers) > 1 and answers[1].receive < answers[0].deadline:
                raise Violation(f"two leaders: {answers}")
            self.expect_work(answers and self.grants() == grants, f"the leader was lost {when}")

    def play(self, scenario: "Scenario") -> Result:
        try:
            with self.things:
                scenario(self)
        except Exception as error:
            logs = [f"{pod.identity} {line}" for pod in self.pods for line in pod.text[:40]
                    if '"listening"' not in line]
            return error, "\n".join([traceback.format_exc(), *logs])
        return None, ""


Scenario = Callable[[Election], None]


def leader_stays(election: Election) -> None:
    election.start()
    election.wait(election.grants, 5, "a leader")
    election.route.slow(election.ttl_s / 4)
    election.keep_leader(20)


def exec_keeps_running(election: Election) -> None:
    # exec stops its command ttl/10 before the deadline, but ttl/5 with a short ttl. The margin makes up for that.
    election.start("--require-app", "true", *([] if LONG else ["--margin", f"{election.ttl_s * 100}ms"]))
    started = Path(election.folder, "started")
    started.touch()
    for pod in election.pods:
        command = Exec(pod.socket_path, "sh", "-c", 'echo $$ >>"$0"; exec sleep 3600', str(started))
        election.things.callback(command.close)
    election.wait(started.read_text, 5, "the command runs")
    election.route.slow(election.ttl_s / 5)
    for when in election.during(20):
        first, *others = started.read_text().split()
        election.expect_work(is_running(first), f"the command was stopped {when}")
        assert not others, f"a second command runs {when}"


def start_with_tls(election: Election) -> None:
    election.route.slow(election.ttl_s / 5)
    election.start()
    election.wait(election.grants, 15, "a leader")
    election.keep_leader(5)


def silent_connections(election: Election) -> None:
    """Only PostgreSQL loses its leader, once each time, because the lock belongs to the connection."""
    election.start()
    election.wait(election.grants, 5, "a leader")
    election.keep_leader(1)
    grants = 1
    for _ in range(3):
        assert sum(relay.freeze_connections() for relay in election.route.relays) >= len(election.pods)
        if isinstance(election.store, PostgresStore):
            grants += 1
            election.wait(lambda: election.grants() >= grants, 3.5, "the next leader")
        election.keep_leader(2.1, grants)  # the next silence begins at another point between two renewals


def play_all(name: str, scenarios: list[Scenario], started: Barrier, pipe: Connection) -> None:
    """Plays the scenarios of one store and sends their results, in order. Ends early if the pipe is closed."""
    ending = threading.Event()

    def wait_closed() -> None:
        pipe.poll(None)
        ending.set()

    threading.Thread(target=wait_closed, daemon=True).start()
    stores: dict[bool, Store] = {}
    elections = []
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.ExitStack() as things:
        for scenario in scenarios:
            tls = scenario is start_with_tls or name.startswith("kube")
            if tls not in stores:
                stores[tls] = things.enter_context(contextlib.closing(STORES[name](f"{folder}/{len(stores)}", tls)))
            elections.append(Election(stores[tls], scenario.__name__.replace("_", "-"), started, ending))
        with ThreadPoolExecutor(len(scenarios)) as pool:
            for result in pool.map(Election.play, elections, scenarios):
                pipe.send(result)


@pytest.fixture(scope="module")
def latency() -> Iterator[Latency]:
    with contextlib.closing(Latency()) as measured:
        yield measured


def require_timely_host(latency: Latency, error: Interrupted) -> None:
    """The host's delays add to the round trips. If they have used up the slack, the leader was right to stop."""
    message, at_ns, ttl_ns = error.args
    late_ns = sum(awake - due for due, awake in latency.late(at_ns - ttl_ns, at_ns, 0))
    in_time(late_ns < ttl_ns / 20, f"{message}, but the host was {late_ns // MS} ms late during that lease")


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest) -> Iterator[dict[str, Connection]]:
    """Starts all selected cases. Each store has a process, because so many relays in one would wait for each other."""
    selected: dict[str, list[Scenario]] = {}
    for item in request.session.items:
        if isinstance(item, pytest.Function) and item.module is request.module:
            selected.setdefault(item.callspec.params["store"], []).append(item.callspec.params["scenario"])
    if not has_real_server():
        selected.pop("kube-apiserver", None)
    context = multiprocessing.get_context("spawn")
    started = context.Barrier(sum(map(len, selected.values())))
    pipes = {}
    with contextlib.ExitStack() as things:
        for name, scenarios in selected.items():
            pipes[name], other_end = multiprocessing.Pipe()
            process = context.Process(target=play_all, args=(name, scenarios, started, other_end))
            with other_end:
                process.start()
            things.callback(process.join)
            things.callback(pipes[name].close)
        yield pipes


@pytest.mark.parametrize("store", [name for name in STORES if LONG or name not in ("cluster", "kube-apiserver")])
@pytest.mark.parametrize("scenario", [silent_connections, start_with_tls, leader_stays, exec_keeps_running])
def test_slow_store(latency: Latency, results: dict[str, Connection], store: str, scenario: Scenario) -> None:
    if store not in results:
        pytest.skip(NO_REAL_SERVER)
    error, logs = results[store].recv()
    if error:
        print(logs)
        if isinstance(error, Interrupted):
            require_timely_host(latency, error)
        raise error
