"""gavelctl exec when one of its own processes is killed or frozen, and when the sidecar
misbehaves."""

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e.support.replicas import Closing
from kit.clock import MS, boottime_ns, wait_stopped, wait_until
from kit.daemon import Daemon
from kit.gavel_exec import CHILD, Exec, Writes, children_of, is_running
from kit.relay import Relay
from kit.sidecar import GAVELCTL, LONG, Sidecar, clean_env
from kit.violation import must_stop

pytestmark = pytest.mark.quick

SEED = int(os.environ.get("GAVEL_SEED", "20261202"))


@pytest.fixture
def two(start, folder, closing, request):
    """The leader's exec, the follower's exec, and what their commands write."""
    beats = Writes(folder + "/beats")
    options = getattr(request, "param", ("--ttl", "1s", "--app-timeout", "300ms"))
    execs = []
    for name in ("pod-a", "pod-b"):
        pod = start(name, *options, http="off")
        execs.append(closing(Exec(pod.socket_path, sys.executable, CHILD, beats.path, "stubborn")))
        if name == "pod-a":
            wait_until(lambda: len({b[1] for b in beats.all()}) == 2, 20, "both processes of pod-a")
    return execs[0], execs[1], beats


def wait_for_the_other_command(beats, old, what):
    """Waits for the other replica's command, and checks that the old one had stopped before."""
    def new():
        return [b for b in beats.all() if b[0] > old]
    wait_until(lambda: beats.token() > old, 20, f"the other command after {what}")
    time.sleep(0.05)  # survivors would write meanwhile
    last = max(b[2] for b in beats.all() if b[0] <= old)
    first = min(b[2] for b in new())
    assert last < first, f"{what}: both ran for {(last - first) / MS} ms"
    # On a busy host a killed process takes some time to disappear, but does nothing more.
    wait_stopped(lambda: not beats.running(old), 5, "no orphans")


@pytest.mark.parametrize("victim", ["supervisor", "guard"])
@pytest.mark.parametrize("number", range(10 if LONG else 1))
def test_supervisor_or_guard_is_killed(two, victim, number):
    gavel_exec, _, beats = two
    old = beats.token()
    supervisor = gavel_exec.supervisor()
    time.sleep(random.Random(SEED + number).uniform(0, 0.4))  # anywhere between two renewals
    os.kill(supervisor if victim == "supervisor" else gavel_exec.process.pid, signal.SIGKILL)
    wait_for_the_other_command(beats, old, f"kill of the {victim}")
    status = gavel_exec.wait()
    wait_until(lambda: not is_running(supervisor))
    assert status == (125 if victim == "supervisor" else -signal.SIGKILL)
    assert victim == "guard" or "killed by signal 9" in gavel_exec.error


def test_frozen_supervisor(two):
    gavel_exec, other, beats = two
    old = beats.token()
    supervisor = gavel_exec.supervisor()
    os.kill(supervisor, signal.SIGSTOP)
    try:
        wait_for_the_other_command(beats, old, "stop of the supervisor")
    finally:
        os.kill(supervisor, signal.SIGCONT)
    # exec continues after that, and runs the command again when its sidecar next leads.
    between = beats.token()
    other.close()
    wait_until(lambda: beats.token() > between, 20, "another run of the command")
    assert gavel_exec.supervisor() == supervisor


@pytest.mark.parametrize("two", [("--ttl", "4s", "--require-app")], indirect=True, ids=["no-timeout"])
def test_frozen_guard(two):
    """The guard keeps the attachment open. With --app-timeout, the other replica would soon take over anyway."""
    gavel_exec, _, beats = two
    old = beats.token()
    gavel_exec.process.send_signal(signal.SIGSTOP)
    try:
        os.kill(gavel_exec.supervisor(), signal.SIGKILL)
        wait_stopped(lambda: len(beats.running(old)) == 1)  # the orphaned grandchild
        time.sleep(0.5)  # the other command would start meanwhile
        assert all(b[0] == old for b in beats.all()), "the other command ran beside an orphan"
    finally:
        gavel_exec.process.send_signal(signal.SIGCONT)
    wait_for_the_other_command(beats, old, "kill of the supervisor")
    assert gavel_exec.wait() == 125


@pytest.fixture
def stall_at(folder: str, closing: Closing) -> Callable[..., Daemon]:
    """stall_at(pod, call, *options) runs exec under strace, which stops a process after its first such system call."""
    if not shutil.which("strace") or subprocess.run(["strace", "-o", os.devnull, "true"], check=False).returncode != 0:
        pytest.skip("strace is not permitted")

    def run(pod: Sidecar, call: str, *options: str) -> Daemon:
        return closing(Daemon(
            ["strace", "-D", *options, "-o", folder + "/trace", f"--trace={call}",
             f"--inject={call}:signal=STOP:when=1", GAVELCTL, "exec", "--socket", pod.socket_path, "--",
             "sh", "-c", "echo $$; exec sleep 600"],
            folder + "/pids", env=clean_env({"ASAN_OPTIONS": "detect_leaks=0"})))
    return run


def wait_stalled(folder: str) -> None:
    wait_until(lambda: os.path.exists(folder + "/trace") and "stopped by SIGSTOP" in Path(folder, "trace").read_text(),
               20, "strace stops the process")


def wait_renewals(pod: Sidecar, guard: Daemon) -> None:
    """Waits until the sidecar has led for longer than one lease of 1 s."""
    until_ns = pod.wait_leader().deadline + 1000 * MS
    wait_until(lambda: pod.check().deadline > until_ns or not guard.running, 20, "it leads on", poll=0.05)
    guard.assert_running()


@pytest.mark.full
def test_a_guard_that_stalls_while_it_kills_spares_the_next_command(start: Callable[..., Sidecar], folder: str,
                                                                    stall_at: Callable[..., Daemon]) -> None:
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    guard = stall_at(pod, "kill")
    first = int(wait_until(guard.log, 20).split()[0])
    (supervisor,) = children_of(guard.process.pid)
    os.kill(supervisor, signal.SIGSTOP)
    try:
        wait_stalled(folder)
    finally:
        os.kill(supervisor, signal.SIGCONT)
    wait_until(lambda: first not in children_of(supervisor), 20)
    wait_renewals(pod, guard)
    guard.thaw()
    wait_renewals(pod, guard)
    assert any(map(is_running, children_of(supervisor)))


@pytest.mark.full
def test_a_command_that_stalls_before_it_starts_is_no_crash(start: Callable[..., Sidecar], folder: str,
                                                            stall_at: Callable[..., Daemon]) -> None:
    """The deadline that it was started with passes meanwhile."""
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    guard = stall_at(pod, "getppid", "--follow-forks")
    wait_stalled(folder)
    (supervisor,) = children_of(guard.process.pid)
    wait_renewals(pod, guard)

    def has_started() -> bool:
        guard.assert_running()
        for child in children_of(supervisor):
            os.kill(child, signal.SIGCONT)
        return bool(guard.log())
    wait_until(has_started, 20, "the command runs")
    assert guard.log().split()[0].isdigit()


def test_command_that_got_sigterm_is_killed_and_restarted(start, redis, folder, closing):
    """Its sidecar stops leading for a moment. A command that ignores SIGTERM gets no second
    chance."""
    relay = closing(Relay(redis.port))
    pod = start("pod-a", "--ttl", "2s", "--mode", "efficiency", store=relay.url)
    token = pod.wait_leader().token
    path = folder + "/says"
    script = f"echo up $GAVEL_TOKEN >> {path}; trap 'echo term >> {path}' TERM; " \
             "while :; do sleep 0.02; done"

    def written():
        with contextlib.suppress(FileNotFoundError), open(path) as f:
            return f.read().split("\n")[:-1]
        return []
    closing(Exec(pod.socket_path, "sh", "-c", script))
    wait_until(written)
    relay.freeze()
    wait_until(lambda: "term" in written())
    relay.thaw()
    wait_until(lambda: len(written()) == 3, 15, "another run of the command")
    assert written()[1] == "term" and written()[2].startswith("up ")
    assert pod.check().token == token or not written()[2].endswith(str(token))


def test_signal_to_the_process_group_arrives_once(start, closing):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    script = "trap 'echo usr1' USR1; trap 'echo usr2' USR2; echo up; while :; do sleep 0.05; done"
    gavel_exec = closing(Exec(pod.socket_path, "sh", "-c", script, start_new_session=True))
    assert gavel_exec.process.stdout.readline() == "up\n"
    for number, word in ((signal.SIGUSR1, "usr1\n"), (signal.SIGUSR2, "usr2\n")) * 2:
        os.killpg(gavel_exec.process.pid, number)
        assert gavel_exec.process.stdout.readline() == word


def test_command_inherits_no_descriptors(start):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    done = subprocess.run([GAVELCTL, "exec", "--socket", pod.socket_path, "--", "ls",
                           "/proc/self/fd"], env=clean_env(), capture_output=True, text=True,
                          stdin=subprocess.DEVNULL, timeout=20, check=True)
    assert done.stdout.split() == ["0", "1", "2", "3"]  # 3 is ls's own


@pytest.fixture
def fake_sidecar(folder):
    """The socket of a fake sidecar."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(folder + "/scripted.sock")
        listener.listen(5)
        listener.settimeout(20)
        yield listener


def accept_attachment(listener):
    s, _ = listener.accept()
    s.settimeout(20)
    assert s.recv(100) == b"attach\n"
    s.sendall(b"ok\n")
    assert s.recv(100) == b"lease\n"
    return s


def test_deadline_from_another_clock_is_refused(fake_sidecar, closing):
    gavel_exec = closing(Exec(fake_sidecar.getsockname(), "sh", "-c", "echo $GAVEL_TOKEN"))
    with accept_attachment(fake_sidecar) as s:
        s.sendall(b"lease 7 2000 %d 2000\n" % (boottime_ns() + 60_000 * MS))
        assert "another CLOCK_BOOTTIME" in gavel_exec.process.stderr.readline()
        assert gavel_exec.process.wait(10) == 125
        assert gavel_exec.process.stdout.read() == ""


def test_connection_stays_open_until_the_command_has_ended(fake_sidecar, closing):
    """Closing it would tell the sidecar that nothing runs any more."""
    gavel_exec = closing(Exec(fake_sidecar.getsockname(), "sh", "-c",
                              "trap 'echo term; sleep 0.3; exit 3' TERM; echo up; "
                              "while :; do sleep 0.02; done", options=("--once",)))
    with accept_attachment(fake_sidecar) as s:
        s.sendall(b"lease 8 5000 %d 5000\n" % (boottime_ns() + 5_000 * MS))
        assert gavel_exec.process.stdout.readline() == "up\n"
        command = children_of(gavel_exec.supervisor())
        s.sendall(b"x" * 20000 + b"\n")
        assert gavel_exec.process.stdout.readline() == "term\n"
        with contextlib.suppress(ConnectionResetError):  # exec has not read everything
            while s.recv(100) != b"":
                pass
        assert command and not any(map(is_running, command))
        assert gavel_exec.process.wait(10) == 124


@pytest.mark.full
def test_other_time_namespace_is_refused(start):
    """All deadlines would be far away by its clock."""
    enter = ["unshare", "--time", "--boottime", "-100", "--fork"]
    if subprocess.run([*enter, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("cannot create a time namespace")
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    done = subprocess.run([*enter, GAVELCTL, "exec", "--socket", pod.socket_path, "--", "echo",
                           "ran"], env=clean_env(), capture_output=True, text=True, timeout=20,
                          check=False)
    assert (done.returncode, done.stdout) == (125, ""), done.stderr
    assert "time namespace" in done.stderr


def test_command_cannot_gain_privileges(start):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency", "--socket-mode", "0666")
    pod.wait_leader()
    os.chmod(pod.folder, 0o755)
    ordinary = {} if os.geteuid() != 0 else {
        "user": "nobody", "group": "nogroup", "extra_groups": []}
    program = shutil.copy(GAVELCTL, pod.folder + "/gavelctl")  # accessible to other users
    done = subprocess.run([program, "exec", "--socket", pod.socket_path, "--", "grep", "NoNewPrivs",
                           "/proc/self/status"], text=True, capture_output=True, timeout=30, **ordinary)
    assert done.stdout.split() == ["NoNewPrivs:", "1"], done.stdout + done.stderr


def test_hundreds_of_descendants_are_killed(start, folder):
    pod = start("pod-a", "--ttl", "5s", "--mode", "efficiency")
    pod.wait_leader()
    ids = folder + "/ids"
    script = (f"for i in $(seq 600); do setsid sleep 600 & echo $! >> {ids}; done; "
              f"touch {ids}.done; wait")
    command = subprocess.Popen([GAVELCTL, "exec", "--once", "--socket", pod.socket_path, "--", "sh",
                                "-c", script], stdin=subprocess.DEVNULL)
    wait_until(lambda: os.path.exists(ids + ".done"), 60)
    with open(ids, encoding="ascii") as f:
        found = [int(line) for line in f]
    assert len(found) == 600
    pod.kill9()
    with must_stop():
        assert command.wait(30) == 124
    assert not [pid for pid in found if is_running(pid)]
