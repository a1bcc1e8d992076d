"""At a handover, the command of `exec` has --drain to finish, however short the lease is."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from e2e.support.crew import PATIENCE_S, Crew, ctl_ok
from e2e.support.replicas import Closing
from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.daemon import Daemon
from kit.gavel_exec import CHILD, Exec, Writes, is_running
from kit.latency import Latency
from kit.redis_server import Redis
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, clean_env

# Needs argv[1] seconds after SIGTERM.
WORKER = """
import os, signal, sys, time
def log(word):
    with open("log", "a") as f:
        print(word, os.environ["REPLICA"], file=f)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
log("working")
signal.sigwait([signal.SIGTERM])
time.sleep(float(sys.argv[1]))
log("finished")
"""
SIDEKIQ_JOB = """
class Job
  include Sidekiq::Worker

  def perform
    File.write("log", "working #{ENV['REPLICA']}\\n", mode: "a")
    sleep Integer(ENV["JOB_S"])
    File.write("log", "finished #{ENV['REPLICA']}\\n", mode: "a")
  end
end
Sidekiq.configure_server do |config|
  config.on(:startup) { Job.perform_async if ENV["REPLICA"] == "a" }
  config.on(:startup) { File.write("log", "working b\\n", mode: "a") if ENV["REPLICA"] == "b" }
end
"""


class Pair:
    """The replicas a and b, each with a sidecar. The command of a works, and b stands by."""

    def __init__(self, store: str, folder: str, closing: Closing, command: Sequence[str], *options: str,
                 ttl_s: float = 2) -> None:
        self._closing, self._folder = closing, folder
        self.writes = Writes(folder + "/writes")
        Path(folder, "worker.py").write_text(WORKER)
        Path(folder, "log").touch()
        crew = Crew(store, folder, closing, ttl_s=ttl_s)
        self.route = crew.store.route() if crew.store else crew.route
        self.a = crew.add("a", *options, route=self.route)
        self.exec_a = self._run(self.a, command)
        wait_until(lambda: self.log() or self.writes.token(), PATIENCE_S, "a works")
        self.token = self.a.check().token
        self.b = crew.add("b", *options)
        self._run(self.b, command)
        if store != "redlock":  # it has no members
            crew.wait_acquainted()
            crew.wait_listed(self.a)

    def _run(self, pod: Sidecar, command: Sequence[str]) -> Exec:
        started: Exec = self._closing(Exec(pod.socket_path, "env", f"REPLICA={pod.identity}", *command,
                                           cwd=self._folder))
        wait_until(lambda: pod.event("application", what="attached"), PATIENCE_S)
        return started

    def log(self) -> list[str]:
        return Path(self._folder, "log").read_text().splitlines()

    def begin_handover(self, *options: str) -> Daemon:
        call: Daemon = self._closing(Daemon([GAVELCTL, "resign", *options, "--socket", self.a.socket_path],
                                            self._folder + "/resign.log", env=clean_env()))
        wait_until(lambda: self.a.event("revoked"), PATIENCE_S)
        return call

    def check_finished(self) -> None:
        wait_until(lambda: "working b" in self.log(), PATIENCE_S, "b works")
        assert self.log()[:3] == ["working a", "finished a", "working b"]

    def wait_killed(self) -> int:
        """For a command that writes. Returns the time of its last write, which must come before b's first."""
        wait_until(lambda: self.writes.token() > self.token, PATIENCE_S, "b works")
        wait_stopped(lambda: not self.writes.running(self.token))
        writes = self.writes.all()
        last_ns: int = max(at_ns for token, _, at_ns in writes if token == self.token)
        assert last_ns < min(at_ns for token, _, at_ns in writes if token > self.token)
        return last_ns


def delete_pod(pair: Pair) -> None:
    """The kubelet runs the hook and signals the application. The sidecar's turn comes when both have ended."""
    pair.exec_a.process.terminate()
    ctl_ok(pair.a, "resign", "--leaving")
    pair.exec_a.wait(PATIENCE_S)
    assert pair.a.stop() == 0


HANDOVERS: dict[str, Callable[[Pair], object]] = {
    "transfer": lambda pair: ctl_ok(pair.b, "transfer", "b"),
    "pause": lambda pair: ctl_ok(pair.b, "pause", "a"),
    "deletion": delete_pod,
    "sidecar-stops": lambda pair: pair.a.stop(),
}


@pytest.mark.parametrize("store, handover", [
    ("redis", "transfer"), ("postgres", "deletion"), ("etcd", "pause"),
    ("local", "sidecar-stops"), pytest.param("kubernetes", "deletion", marks=pytest.mark.long),
    pytest.param("redlock", "sidecar-stops", marks=pytest.mark.long)])
def test_a_shutdown_may_outlast_the_lease(store: str, handover: str, folder: str, closing: Closing) -> None:
    pair = Pair(store, folder, closing, [sys.executable, "-S", "worker.py", "3"], "--drain", "30s")
    HANDOVERS[handover](pair)
    pair.check_finished()


def start_stubborn(store: str, folder: str, closing: Closing, *options: str) -> Pair:
    return Pair(store, folder, closing, [sys.executable, CHILD, folder + "/writes", "stubborn"], *options)


def wait_writing(pair: Pair, until_ns: int) -> None:
    """Fails if b's command starts before that time."""
    wait_until(lambda: pair.writes.all()[-1][2] > until_ns, PATIENCE_S, poll=0.1)
    assert pair.writes.token() == pair.token


def test_a_command_that_ignores_sigterm_is_killed_after_the_first_drain(folder: str, closing: Closing) -> None:
    pair = start_stubborn("redis", folder, closing, "--drain", "5s")
    latency = closing(Latency())
    asked_ns = boottime_ns()
    pair.begin_handover()
    revoked_ns = boottime_ns()
    wait_writing(pair, revoked_ns + 3 * S)
    pair.a.terminate()  # starts the sidecar's drain anew
    last_ns = pair.wait_killed()
    late_ns = latency.worst_ns(asked_ns, boottime_ns())
    assert asked_ns + 4500 * MS - late_ns < last_ns < revoked_ns + 5 * S + late_ns


@pytest.mark.parametrize("store, fault", [("redis", "link"), ("postgres", "link"), ("postgres", "reset"),
                                          ("redis", "sidecar"), ("redis", "exec")])
def test_a_fault_ends_the_drain_before_the_next_command_starts(store: str, fault: str, folder: str,
                                                               closing: Closing) -> None:
    beats = ["--app-timeout", "1s"] if fault == "exec" else []
    pair = start_stubborn(store, folder, closing, "--drain", "10m", *beats)
    supervisor = pair.exec_a.supervisor()
    pair.begin_handover()
    wait_writing(pair, boottime_ns() + 2500 * MS)
    if fault == "link":
        pair.route.relays[0].freeze()
    elif fault == "reset":
        pair.route.relays[0].cut()
    else:
        os.kill(pair.a.pid if fault == "sidecar" else supervisor, signal.SIGSTOP)
    try:
        pair.wait_killed()
    finally:
        os.kill(supervisor, signal.SIGCONT)
        pair.a.kill9()


@pytest.mark.long
def test_only_the_drain_limits_a_handover(folder: str, closing: Closing) -> None:
    """A worker behind a shell gets more than 30 s, and `resign` waits for it."""
    pair = Pair("redis", folder, closing, ["sh", "-c", f"{sys.executable} -S worker.py 65; exit"], "--drain", "2m")
    calls = [pair.begin_handover(), pair.begin_handover("--leaving")]
    assert [call.process.wait(2 * PATIENCE_S) for call in calls] == [0, 0]
    assert "finished a" in pair.log()
    pair.check_finished()


@pytest.mark.long
def test_a_worker_behind_a_shell_has_the_drain_of_a_private_sidecar(redis: Redis, folder: str) -> None:
    Path(folder, "worker.py").write_text(WORKER)
    log = Path(folder, "log")
    with subprocess.Popen([GAVEL, "exec", "--store", redis.url, "--mode", "efficiency", "--drain", "1m", "a", "--",
                           "sh", "-c", f"{sys.executable} -S worker.py 33; exit"], cwd=folder,
                          env=clean_env({"REPLICA": "a"})) as process:
        try:
            wait_until(lambda: log.exists() and log.read_text(), PATIENCE_S, "it works")
        finally:
            process.terminate()
    assert log.read_text().splitlines() == ["working a", "finished a"]


def start_sidekiq(redis: Redis, folder: str, closing: Closing, job_s: int, *options: str) -> Pair:
    """The log gets "overlap" if the last Sidekiq is still there when the next one starts."""
    if not shutil.which("sidekiq"):
        pytest.skip("needs ruby-sidekiq")
    Path(folder, "job.rb").write_text(SIDEKIQ_JOB)
    script = '[ -e pid ] && [ -d /proc/$(cat pid) ] && echo overlap >>log; echo $$ >pid; exec sidekiq "$@"'
    command = [f"REDIS_URL={redis.url}", f"JOB_S={job_s}", "sh", "-c", script, "sh", "--require", "./job.rb", *options]
    return Pair("redis", folder, closing, command, "--drain", "30s", ttl_s=10)


@pytest.mark.long
@pytest.mark.parametrize("handover", ["transfer", "pause", "deletion"])
def test_sidekiq_finishes_its_job_once(handover: str, redis: Redis, folder: str, closing: Closing) -> None:
    pair = start_sidekiq(redis, folder, closing, 20)
    HANDOVERS[handover](pair)
    pair.check_finished()
    assert redis.cli("EXISTS", "queue:default", "retry") == 0 and len(pair.log()) == 3


@pytest.mark.long
@pytest.mark.parametrize("link_is_cut, earliest_s, latest_s", [(False, 29.5, 31), (True, 12, 21)])
def test_sidekiq_is_killed_in_time(link_is_cut: bool, earliest_s: float, latest_s: float, redis: Redis, folder: str,
                                   closing: Closing) -> None:
    """Its job outlasts the drain, and so does its own timeout."""
    pair = start_sidekiq(redis, folder, closing, 600, "--timeout", "600")
    sidekiq = int(Path(folder, "pid").read_text())
    pair.begin_handover()
    began_ns = boottime_ns()
    if link_is_cut:
        time.sleep(12)
        pair.route.relays[0].freeze()
    wait_stopped(lambda: not is_running(sidekiq), PATIENCE_S)
    assert earliest_s < (boottime_ns() - began_ns) / S < latest_s
    wait_until(lambda: "working b" in pair.log(), PATIENCE_S, "b works")
    assert pair.log() == ["working a", "working b"]
    pair.route.relays[0].thaw()
