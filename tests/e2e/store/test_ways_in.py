"""Every way into a store works again after an ordinary fault, or fails and names the true cause.

Each case is one fault on one setup, with its own servers:

    refuses   the first address refuses connections
    silent    the first address accepts connections, and never answers
    late      the store is down at first
    password  the password's file is wrong at first
    empty     the store restarts without its data, while work runs and waits

The cases mostly wait, so those that are selected run side by side. `pytest -s` prints how many seconds each way took.
With GAVEL_LONG, the sidecars have their default ttl.
"""

import contextlib
import functools
import json
import re
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from e2e.support.replicas import Closing
from e2e.support.setups import SETUPS
from kit.clock import wait_until
from kit.gavel_exec import is_running
from kit.latency import Latency
from kit.postgres_server import template
from kit.private import Command
from kit.sidecar import GAVEL, LONG, Sidecar, run
from kit.violation import TooSlow, check_end, in_time, is_slowness

DOWN = (r"refused|reset|closed|CLUSTERDOWN|LOADING|starting up|login has been failing|not (answer|reply)|"
        r"no (answer|reply)|timed out|unreachable|still connecting|is missing")
# What an error must say during each fault. A dead first address excuses no error.
CAUSES = {"refuses": None, "silent": None, "late": DOWN, "empty": DOWN,
          "password": r"WRONGPASS|authentication failed|rejected the user or password"}
TTL_S = 10 if LONG else 4
FAULT_S = 12  # longer than a command waits for its store

# The limits are for the default ttl, and count from the end of the fault.
ANSWER_S = 20  # a ttl, and as much again for a busy host
GRANT_S = ANSWER_S + 10  # the first grant on a new or emptied store waits for a ttl
# Two delays are accepted. A slow or failed request makes the store count as busy, and the members then hold back.
LISTED_S = 50  # up to 40 s, and 10 s for a busy host
HISTORY_S = 90
# Two waits are on purpose. A Redlock node doesn't count until it has run for a ttl. If gavel's tables vanish from
# PostgreSQL, running sidecars wait for a restore.
EXTRA_S = {"postgres-empty": 30, "pgbouncer-empty": 30, **{f"redlock-{fault}": 10 for fault in CAUSES}}

READS = {"login": "status --json", "status": "status --json e", "members": "members --json e",
         "history": "history --json e", "jobs": "jobs --json e", "locks": "locks --json"}
ORDERS = {"pause": "pause ghost --force --election e", "transfer": "transfer ghost --election e"}
CASES_AT_ONCE = 14  # more would make the stores slow on two processors
STARTING = threading.Semaphore(2)  # or the servers would starve the sidecars that already run
POLL_S = 0.25

Results = dict[str, Future[float]]  # the seconds for each way, or its failure
now = time.monotonic


def has_no_doubt(verdict: str, latency: Latency) -> bool:
    """On a busy host, a replica's beat may really be late."""
    doubts = re.search("may have stopped|no sign of life|[Nn]obody", verdict)
    latency.expect(not doubts, 2 * TTL_S, f"all run, but it says: {verdict}")
    return True


class Work:
    """`gavel lock`, `job` or `exec`, with a command that records its process id, and then ends or `stays`."""

    def __init__(self, case: "Case", words: list[str], stays: bool = False) -> None:
        self.again = functools.partial(Work, case, words, stays)
        self.began, self.stays = now(), stays
        self.starts = Path(tempfile.mkdtemp(dir=case.folder), "starts")
        self.starts.touch()
        script = f"echo $$ >>{self.starts}" + "; exec sleep 900" * stays
        env = ["env", *(f"{name}={value}" for name, value in case.setup.env.items())]
        self.command = case.closing(Command(words, script, case.folder, env))

    def works(self) -> bool:
        return any(not self.stays or is_running(pid) for pid in self.starts.read_text().split())

    def has_ended(self) -> bool:
        return self.command.process.poll() is not None


class Case:
    """Three replicas compete in the election `e`. Two more sidecars have no election: one serves a lock, and the other
    is only probed, because a lock's requests would find the store for it."""

    def __init__(self, name: str, folder: str, closing: Closing, latency: Latency) -> None:
        kind, self.fault = name.split("-")
        self.latency = latency
        self.folder, self.closing, self.extra_s = folder, closing, EXTRA_S.get(name, 0)
        self.results: Results = {}
        self.mended = threading.Event()
        self.mending_at = self.mended_at = self.old_leases_end = 0.0
        self.setup = setup = SETUPS[kind](folder, closing)
        self.url = self.plain_url = setup.url(setup.ports)
        if self.fault in ("refuses", "silent"):
            self.url = setup.url_with_dead_address(self.fault == "silent")
            if kind == "redlock":  # other nodes would be another store
                self.plain_url = self.url
        elif self.fault == "late":
            setup.stop()
        elif self.fault == "empty":
            setup.save_empty_state()
        self.secret = Path(folder, "secret")
        self.secret.write_text("mistyped" if self.fault == "password" else setup.password)
        self.login = ["--store-user", setup.user, "--store-password-file", str(self.secret), *setup.options]
        self.options = [*self.login, "--ttl", f"{TTL_S}s"]
        self.pods = [self.sidecar(identity, "e") for identity in "abc"]
        self.locker = self.sidecar("locker")

    def sidecar(self, identity: str, *elections: str) -> Sidecar:
        options = self.options if elections else [*self.options, "--no-election"]
        return self.closing(Sidecar(self.folder, self.url, identity, elections, options, self.setup.env))

    def work(self, line: str, sidecar: Sidecar | None = None, stays: bool = False) -> Work:
        way = ["--socket", sidecar.socket_path] if sidecar else ["--store", self.url, *self.options]
        return Work(self, [*line.split(), *way], stays)

    def call(self, line: str, url: str = "") -> subprocess.CompletedProcess[str]:
        return run(GAVEL, *line.split(), "--store", url or self.url, *self.login, env=self.setup.env, timeout=60)

    def leader(self) -> Sidecar | None:
        return next((pod for pod in self.pods if pod.leads()), None)

    def try_ways(self, ways: dict[str, Callable[[], float]]) -> None:
        with ThreadPoolExecutor(len(ways)) as pool:
            self.results.update({way: pool.submit(function) for way, function in ways.items()})

    def passed(self, *ways: str) -> bool:
        return not any(self.results[way].exception() for way in ways)

    # The fault
    def empty_the_store(self, execs: Work) -> Work:
        """Returns a caller that has been waiting for a lock."""
        holder = self.work("lock private", self.locker, stays=True)
        job = self.work("job earlier --once-per 1h", self.pods[0])
        wait_until(lambda: holder.works() and job.works() and execs.works() and self.leader(), 60,
                   "work before the restart", POLL_S)
        waiter = self.work("lock private")
        time.sleep(3)
        self.setup.stop()
        self.old_leases_end = now() + TTL_S
        holder.command.process.terminate()
        return waiter

    def mend(self) -> float:
        try:
            time.sleep({"late": FAULT_S, "password": FAULT_S, "empty": 2}.get(self.fault, 0))
            self.mending_at = now()
            if self.fault == "late":
                self.setup.start()
            elif self.fault == "empty":
                self.setup.start_empty()
            elif self.fault == "password":
                self.secret.with_suffix(".new").write_text(self.setup.password)
                self.secret.with_suffix(".new").replace(self.secret)
        finally:
            self.mended_at = now()
            self.mended.set()
        return self.mended_at - self.mending_at

    # The ways during the fault, and right after it
    def recovers(self, condition: Callable[[], object], limit_s: float, what: str, poll_s: float = POLL_S) -> float:
        """A lease from before the restart proves nothing, so this first lets those expire."""
        self.mended.wait()
        time.sleep(max(0, self.old_leases_end - now()))
        limit_s += self.extra_s
        while True:
            asked_s = now() - self.mended_at
            if condition():
                return asked_s
            in_time(asked_s < limit_s, f"not within {limit_s} s: {what}")
            time.sleep(poll_s)

    def check_error(self, began: float, error: str) -> None:
        cause = CAUSES[self.fault]
        self.latency.expect(cause and began < self.mended_at, now() - began + TTL_S,
                            f"it failed although the store works: {error}")
        assert re.search(cause, error), f"it doesn't name the cause: {error}"

    def runs(self, work: Work) -> float:
        """If the call fails because of the fault, a second one must work."""
        seconds = self.recovers(lambda: work.has_ended() or work.works(), GRANT_S, "the command runs")
        if work.works():
            return seconds
        status, error = work.command.end()
        check_end("gavel", status, error)
        assert status != 0, f"status 0 without a run: {error}"
        self.check_error(work.began, error)
        return self.runs(work.again())

    def fails_truthfully(self, line: str) -> float:
        began, done, ended = now(), self.call(line), now()
        self.mended.wait()
        if done.returncode == (1 if line.startswith("transfer") else 0):  # it has found no such replica
            assert ended > self.mending_at, f"it can't have read the store: {done.stdout}{done.stderr}"
        else:
            self.check_error(began, done.stdout + done.stderr)
        return ended - began

    def all_are_listed(self) -> bool:
        """Doesn't ask a replica, which would then hurry."""
        done = self.call(READS["members"], self.plain_url)
        return done.returncode == 0 and {"a", "b", "c"} <= {m["identity"] for m in json.loads(done.stdout)["members"]}

    def try_the_work(self) -> None:
        execs = self.work("exec x", stays=True)
        waiter = self.empty_the_store(execs) if self.fault == "empty" else self.work("lock private")
        probed = self.sidecar("probed")
        works = {"lock": self.work("lock shared", self.locker, stays=True), "lock --store": waiter,
                 "job": self.work("job shared --once-per 1h", self.pods[0]),
                 "job --store": self.work("job private --election e --once-per 1h"), "exec --store": execs}
        early = {**READS, **ORDERS} if CAUSES[self.fault] else {}
        self.try_ways({
            "store": self.mend,
            "election": lambda: self.recovers(self.leader, GRANT_S, "a leader"),
            "joined": lambda: self.recovers(lambda: probed.probe("/readyz?joined").status == 200, ANSWER_S, "ready"),
            "listed": lambda: self.recovers(self.all_are_listed, LISTED_S, "three members", poll_s=2),
            **{way: functools.partial(self.runs, work) for way, work in works.items()},
            **{f"early {way}": functools.partial(self.fails_truthfully, line) for way, line in early.items()}})

    # The operator's commands, once the replicas are listed
    def succeeds(self, line: str, limit_s: float) -> tuple[str, float]:
        began, done, ended = now(), self.call(line), now()
        self.latency.expect(done.returncode == 0, ended - began + TTL_S,
                            f"it failed although the store works: {done.stdout}{done.stderr}")
        in_time(ended - began < limit_s, f"it took {ended - began:.0f} s")
        return done.stdout, ended - began

    def reads(self, way: str, is_true: Callable[[Any], object], leader: Sidecar, token: int) -> float:
        text, seconds = self.succeeds(READS[way], ANSWER_S)
        self.latency.expect(leader.check().token == token, now() - self.mended_at, "the leader has lost its lease")
        assert is_true(json.loads(text)), f"{leader.identity} leads, but it says {text}"
        return seconds

    def obeys(self, verb: str, pod: Sidecar, has_obeyed: Callable[[], bool]) -> float:
        seconds = self.succeeds(f"{verb} {pod.identity} --election e", GRANT_S)[1]
        wait_until(has_obeyed, 10, f"the {verb} takes effect", POLL_S)
        return seconds

    def try_the_operator(self) -> None:
        leader = wait_until(self.leader, GRANT_S, "a leader", POLL_S)
        token = leader.check().token
        first, second = (pod for pod in self.pods if pod is not leader)
        truths: dict[str, Callable[[Any], object]] = {
            "login": lambda reply: all(right["usable"] for right in reply["rights"].values()),
            "status": lambda reply: reply["holder"] == leader.identity and has_no_doubt(
                reply["verdict"]["text"], self.latency),
            "members": lambda reply: ["a", "b", "c"] == sorted(
                m["identity"] for m in reply["members"]
                if m["role"] in ("unknown", "leader" if m["identity"] == leader.identity else "follower")),
            "jobs": lambda reply: not self.passed("job") or "shared" in [job["name"] for job in reply["jobs"]],
            "locks": lambda reply: not self.passed("lock") or any(
                lock["name"] == "shared" and lock["holders"] for lock in reply["locks"])}
        ways = {way: functools.partial(self.reads, way, truth, leader, token) for way, truth in truths.items()}

        def status_stays_true() -> float:
            """Its verdict depends on the age of the leader's last beat."""
            end, seconds = now() + TTL_S, []
            while now() < end:
                seconds.append(ways["status"]())
                time.sleep(1.5)
            return max(seconds)

        def history_has_leader() -> bool:
            changes = json.loads(self.succeeds(READS["history"], ANSWER_S)[0])["history"]
            return (leader.identity, token) in [(change["holder"], change["token"]) for change in changes]

        self.try_ways({**ways, "status": status_stays_true,
                       "history": lambda: self.recovers(history_has_leader, HISTORY_S, "the leader's entry", poll_s=2)})
        self.try_ways({"pause": lambda: self.obeys("pause", first, lambda: first.status()["condition"] == "out")})
        self.try_ways({"transfer": lambda: self.obeys("transfer", second, second.leads)})


def play(name: str, latency: Latency) -> tuple[Results, str]:
    """Also returns the sidecars' logs."""
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.ExitStack() as stack:
        with STARTING:
            case = Case(name, folder, lambda thing: stack.enter_context(contextlib.closing(thing)), latency)
        case.try_the_work()
        if case.passed("election", "listed"):
            case.try_the_operator()
        return case.results, "\n".join(f"{pod.identity} {line}" for pod in (*case.pods, case.locker)
                                       for line in pod.text if '"listening"' not in line)


@pytest.fixture(scope="module")
def table(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[tuple[Results, str]]]]:
    names = [item.callspec.params["name"] for item in request.session.items
             if isinstance(item, pytest.Function) and item.module is request.module]
    if any(name.startswith(("postgres", "pgbouncer")) for name in names):
        template()  # made once, before the threads need it
    with contextlib.closing(Latency()) as latency, ThreadPoolExecutor(CASES_AT_ONCE) as pool:
        yield {name: pool.submit(play, name, latency) for name in names}


@pytest.mark.parametrize("name", [
    name if name == "etcd-silent" else pytest.param(name, marks=pytest.mark.long)
    for name in (f"{setup}-{fault}" for fault in reversed(CAUSES) for setup in SETUPS)])
def test_ways(table: dict[str, Future[tuple[Results, str]]], name: str) -> None:
    results, logs = table[name].result()
    errors = {way: error for way, result in results.items() if (error := result.exception())}
    print(f"\n{name}: " + ", ".join(f"{way} WRONG" if way in errors else f"{way} {result.result():.0f}"
                                    for way, result in results.items()))
    if errors:
        print(logs)
        failure = TooSlow if all(map(is_slowness, errors.values())) else AssertionError
        raise failure("\n".join(f"{name}, {way}: {error!r}" for way, error in errors.items()))
