"""gavelctl exec runs a command only while its replica leads, and stops it before another may
lead."""

import contextlib
import os
import pty
import random
import signal
import subprocess
import sys
import time

import pytest

from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.gavel_exec import CHILD, Exec, Writes, children_of, is_running
from kit.latency import Latency
from kit.relay import Relay
from kit.sidecar import GAVEL, GAVELCTL, LONG, SOAK, TIMING, clean_env, run
from kit.violation import Violation, in_time, must_stop

pytestmark = pytest.mark.quick

ROUNDS = (60 * SOAK if LONG else 20) if TIMING else 4
SEED = int(os.environ.get("GAVEL_SEED", "20261202"))


@pytest.fixture
def leader(start):
    pod = start("pod-a", "--ttl", "5s", "--mode", "efficiency")
    pod.wait_leader()
    return pod


def run_exec(pod, *words, program=GAVELCTL):
    return run(program, "exec", "--socket", pod.socket_path, *words)


@pytest.mark.parametrize("program", [GAVEL, GAVELCTL])
def test_command_gets_the_token_and_sets_the_exit_status(leader, program):
    token = leader.check().token
    done = run_exec(leader, "--", "sh", "-c", "echo $GAVEL_TOKEN; exit 7", program=program)
    assert (done.returncode, done.stdout) == (7, f"{token}\n"), done.stderr
    wait_until(lambda: leader.event("application", what="gone"))


def test_exit_status_if_the_command_cannot_run(leader):
    missing = run_exec(leader, "--", "/nothing/there")
    assert missing.returncode == 127
    assert missing.stderr == "gavelctl exec: /nothing/there: No such file or directory\n"
    assert run_exec(leader, "--", "/etc/passwd").returncode == 126
    assert run_exec(leader, "--", "sh", "-c", "kill -9 $$").returncode == 128 + 9


def test_usage_errors_and_missing_sidecar(leader, folder):
    assert run_exec(leader).returncode == 64
    assert run_exec(leader, "a b", "--", "true").returncode == 64
    done = run_exec(leader, "other", "--", "true")
    assert done.returncode == 125 and "no such election; there are: a" in done.stderr
    done = run(GAVELCTL, "exec", "--socket", folder + "/none", "--timeout", "300ms", "--", "true")
    assert done.returncode == 125
    # Earlier attempts may have failed with another error, which must not be reported.
    assert done.stderr.startswith(f"gavelctl exec: no sidecar at {folder}/none: No such file or directory: start a ")


def test_signals_are_forwarded(leader, closing):
    script = "trap 'echo usr1' USR1; trap 'echo term; exit 3' TERM; echo up; " \
             "while :; do sleep 0.05; done"
    gavel_exec = closing(Exec(leader.socket_path, "sh", "-c", script))
    assert gavel_exec.process.stdout.readline() == "up\n"
    gavel_exec.process.send_signal(signal.SIGUSR1)
    assert gavel_exec.process.stdout.readline() == "usr1\n"
    gavel_exec.process.send_signal(signal.SIGTERM)
    assert gavel_exec.process.stdout.readline() == "term\n"
    assert gavel_exec.process.wait(10) == 3


def test_a_killed_group_takes_the_children_of_the_command_along(leader, closing):
    gavel_exec = closing(Exec(leader.socket_path, "sh", "-c", "sleep 30 & echo $!; wait",
                              start_new_session=True))
    child = int(gavel_exec.process.stdout.readline())
    os.killpg(gavel_exec.process.pid, signal.SIGKILL)
    wait_stopped(lambda: not is_running(child), 10)


def test_once_exits_when_leadership_is_lost(leader, closing):
    gavel_exec = closing(Exec(leader.socket_path, "sleep", "1000", options=("--once",)))
    wait_until(lambda: leader.event("application", what="attached"))
    wait_until(lambda: children_of(gavel_exec.supervisor()))
    assert run(GAVELCTL, "resign", "--socket", leader.socket_path).returncode == 0
    with must_stop():
        assert gavel_exec.wait() == 124


def test_the_kill_of_a_command_without_children_is_reported(start, closing):
    pod = start("pod-a", "--ttl", "3s", "--mode", "efficiency", "--drain", "300ms")
    command = closing(Exec(pod.socket_path, "sh", "-c", "trap '' TERM; echo; exec sleep 600", options=("--once",)))
    command.process.stdout.readline()
    pod.terminate()
    with must_stop():
        assert command.wait() == 124
    assert "killed 1 process that did not end in time after SIGTERM" in command.error


def test_stubborn_command_is_killed_within_the_drain(start, folder, closing):
    pod = start("pod-a", "--ttl", "3s", "--mode", "efficiency", "--drain", "800ms")
    beats = Writes(folder + "/beats")
    closing(Exec(pod.socket_path, sys.executable, CHILD, beats.path, "stubborn", options=("--once",)))
    wait_until(lambda: len({b[1] for b in beats.all()}) == 2)
    latency = closing(Latency())
    began = boottime_ns()
    pod.terminate()
    assert pod.wait() == 0
    wait_stopped(lambda: not any(is_running(b[1]) for b in beats.all()))
    last = max(b[2] for b in beats.all())
    late = latency.worst_ns(began, last + 500 * MS)  # a process without CPU time writes nothing
    assert last - began > 500 * MS - late, "the command was killed too early"
    if TIMING:
        assert last - began < 800 * MS + latency.worst_ns(began, last + 100 * MS)


def test_beats_often_enough(start, folder, closing):
    # exec beats four times per timeout. A timeout of 1 s leaves room for a busy host.
    pod = start("pod-a", "--ttl", "5s", "--mode", "efficiency", "--app-timeout", "1s")
    beats = Writes(folder + "/beats")
    gavel_exec = closing(Exec(pod.socket_path, sys.executable, CHILD, beats.path, "obeys", options=("--once",)))
    token = pod.wait_leader().token
    until = boottime_ns() + 3000 * MS
    wait_until(lambda: any(b[2] > until for b in beats.all()), 20)
    assert not pod.event("application-hung") and pod.check().token == token
    gavel_exec.process.send_signal(signal.SIGTERM)
    assert gavel_exec.process.wait(10) == 128 + signal.SIGTERM


class Terminal:
    """Runs `gavelctl exec` with its stderr on a terminal."""

    def __init__(self, pod, *command):
        self.master, self.slave = pty.openpty()
        self.text = b""
        self.process = subprocess.Popen(
            [GAVELCTL, "exec", "--socket", pod.socket_path, "--", *command],
            env=clean_env(), stdin=subprocess.DEVNULL, stderr=self.slave)

    def lines(self):
        os.set_blocking(self.master, False)
        with contextlib.suppress(BlockingIOError):
            self.text += os.read(self.master, 65536)
        return [line.removeprefix("gavelctl exec: ").split(": Connection refused")[0]
                for line in self.text.decode().split("\r\n")[:-1]]

    def expect(self, *lines):
        wait_until(lambda: len(self.lines()) >= len(lines), 20, lines)
        # A late reply adds a line, and so does any passing state that lasts for 0.2 s.
        in_time(self.lines() == list(lines), self.lines())

    def close(self):
        self.process.terminate()
        self.process.wait(20)
        os.close(self.master)
        os.close(self.slave)


def test_says_on_a_terminal_what_it_waits_for(leader, start, closing):
    other = start("pod-b", "--ttl", "5s", "--mode", "efficiency")
    other.wait_state("follower")
    with open("/proc/self/comm") as f:
        name = f.read().rstrip("\n")
    with other.connection() as s:
        s.sendall(b"attach\n")
        assert s.recv(100) == b"ok\n"
        terminal = closing(Terminal(other, "sh", "-c", "exit 9"))
        said = [f"waiting: another process (pid {os.getpid()}, {name}) is attached"]
        terminal.expect(*said)
    said.append("waiting: pod-a leads")
    terminal.expect(*said)
    other.kill9()
    said.append(f"waiting: no sidecar at {other.socket_path}")
    terminal.expect(*said)
    other.start()
    said.append("waiting: pod-a leads")
    terminal.expect(*said)
    leader.terminate()
    assert terminal.process.wait(20) == 9
    assert terminal.lines()[:4] == said


def test_asks_once_a_second_while_another_process_is_attached(leader, closing):
    def refusals():
        return leader.metrics().get('gavel_api_requests_total{listener="socket",code="error"}', 0)

    with leader.connection() as s:
        s.sendall(b"attach\n")
        assert s.recv(100) == b"ok\n"
        before = refusals()
        gavel_exec = closing(Exec(leader.socket_path, "sh", "-c", "exit 9"))
        wait_until(lambda: refusals() > before)
        since = boottime_ns()
        wait_until(lambda: refusals() >= before + 4)
        assert boottime_ns() - since > 2 * S
        late = run_exec(leader, "--timeout", "300ms", "--", "true")
        assert late.returncode == 125 and f"another process (pid {os.getpid()}, " in late.stderr
    assert gavel_exec.wait() == 9
    assert gavel_exec.error == "", "it is silent without a terminal"


def test_notices_a_restart_while_another_process_is_attached(leader, closing):
    with leader.connection() as s:
        s.sendall(b"attach\n")
        assert s.recv(100) == b"ok\n"
        closing(Exec(leader.socket_path, "sleep", "1000"))
        wait_until(lambda: leader.metrics().get(
            'gavel_api_requests_total{listener="socket",code="error"}'))
        leader.kill9()
        leader.start()
        started = boottime_ns()
        wait_until(lambda: leader.event("application", what="attached"))
        took = boottime_ns() - started
        print(f"attached {took / MS} ms after the restart")
        in_time(not TIMING or took < 500 * MS)


class Pair:
    """Two sidecars on one Redis, each with its own relay and exec."""

    def __init__(self, folder, redis, start, closing, new_relay):
        self.pods, self.execs, self.relays = [], [], []
        self.beats = Writes(folder + "/beats")
        self.random = random.Random(SEED)
        for n in "ab":
            relay = closing(new_relay(redis.port))
            pod = start(f"pod-{n}", "--ttl", "1s", "--drain", "2s", store=relay.url, http="off")
            self.relays.append(relay)
            self.pods.append(pod)
            self.execs.append(closing(Exec(
                pod.socket_path, sys.executable, CHILD, self.beats.path,
                self.random.choice(("obeys", "stubborn")))))

    def leading(self):
        """The index of the sidecar whose command runs now."""
        def found():
            for i, pod in enumerate(self.pods):
                check = pod.check()
                if check.leader and self.beats.token() == check.token:
                    return [i]
            return None
        return wait_until(found, 20, "a command with the leader's token")[0]

    def fail(self, index, kind):
        pod = self.pods[index]
        if kind == "store":
            self.relays[index].freeze()
        elif kind == "pause":
            pod.freeze()
        elif kind == "kill":
            pod.kill9()
            pod.wait()
        else:
            pod.terminate()

    def recover(self, index, kind):
        pod = self.pods[index]
        if kind == "store":
            self.relays[index].thaw()
        elif kind == "pause":
            pod.thaw()
        else:
            pod.wait()
            pod.start()


def test_command_has_stopped_before_another_may_lead(folder, redis, start, closing):
    pair = Pair(folder, redis, start, closing, Relay)
    kinds = ["store", "pause", "kill", "term"]
    for number in range(ROUNDS):
        index = pair.leading()
        old = pair.beats.token()
        kind = kinds[number % 4]
        time.sleep(pair.random.uniform(0, 0.4))  # anywhere between two renewals
        pair.fail(index, kind)
        new = wait_until(lambda o=old: pair.beats.token() > o and pair.beats.token(), 20,
                         f"the other command after {kind}")
        pair.recover(index, kind)
        # On a busy host a killed process takes a while to disappear. It must not write any more.
        wait_stopped(lambda o=old: not pair.beats.running(o), 5, f"round {number}, {kind}: no orphans")
        seen = pair.beats.all()
        last = max(b[2] for b in seen if b[0] <= old)
        first = min(b[2] for b in seen if b[0] == new)
        if last >= first:
            raise Violation(f"round {number}, {kind}: both ran for {(last - first) / MS} ms")
        os.truncate(pair.beats.path, 0)  # with O_APPEND, writing continues at the start
