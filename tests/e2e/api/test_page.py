"""The shared page never promises more than the sidecar itself."""

import os
import re
import shutil
import signal
import stat
import subprocess
import tempfile
import time
from collections.abc import Callable

import pytest

from kit import page
from kit.application import Application
from kit.clock import MS, S, boottime_ns, wait_until
from kit.clockshim import ClockShim
from kit.page import PageReader
from kit.sidecar import GAVEL, Sidecar, run
from kit.violation import has_risen

NOBODY = 65534


@pytest.fixture
def read(closing):
    """read(sidecar, ...): starts a reader of its page."""
    return lambda sidecar, election="a", **kwargs: closing(
        PageReader(sidecar.page_path(election), **kwargs))


@pytest.fixture
def leader(start):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "2s")
    a.wait_leader()
    return a


def check_agreement(sidecar, reader):
    """Compares the page with the status. Returns None if the status changed in between."""
    before = sidecar.status()
    reading = reader.check()
    after = sidecar.status()
    if before["index"] != after["index"]:
        return None
    assert reading.state == before["state"], (reading, before)
    assert reading.token == (before["token"] or 0)
    assert reading.holder == ((before["holder"] or "-") if not reading.leader else "-")
    assert reading.problem == page.GOOD
    return True


def test_page_socket_and_http_agree(start, read):
    a = start("pod-a", "--ttl", "3s")  # long enough for the reader to start while it is pending
    first = read(a)
    wait_until(lambda: check_agreement(a, first) and a.state() == "pending")
    a.wait_leader()
    b = start("pod-b", "--ttl", "3s")
    second = read(b)
    b.wait_state("follower")
    for _ in range(20):
        wait_until(lambda: check_agreement(a, first) and check_agreement(b, second))
    reading = first.check()
    assert reading.leader and reading.token == a.request("/v1/leader").json()["token"]
    assert second.check().holder == "pod-a"


def test_validity_is_limited_by_valid_for_and_the_lease(leader, read):
    reader = read(leader)
    for _ in range(200):
        reading = reader.check()
        check = leader.check()
        assert reading.leader and check.leader and reading.token == check.token
        assert 0 < reading.valid_ns <= 1600 * MS
        assert reading.deadline <= reading.receive + reading.valid_ns
        # The lease lasts ttl - margin from a renewal sent before now.
        assert reading.deadline <= boottime_ns() + 1600 * MS


def test_page_file(leader):
    found = os.lstat(leader.page_path())
    assert stat.S_ISREG(found.st_mode) and stat.S_IMODE(found.st_mode) == 0o1644
    assert found.st_size == 4096
    leader.stop()
    assert not os.path.exists(leader.page_path())


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to switch users")
def test_reader_of_another_user(leader, read, folder):
    os.chmod(folder, 0o755)
    assert os.access(page.READER, os.X_OK)
    # The build folder may not be accessible to that user.
    program = shutil.copy(page.READER, folder + "/reader")
    os.chmod(program, 0o755)
    done = subprocess.run([program, leader.page_path()], input="check\n", text=True, timeout=20,
                          capture_output=True, user=NOBODY, group=NOBODY, extra_groups=[])
    assert page.parse(done.stdout).leader, done.stdout + done.stderr
    with pytest.raises(subprocess.CalledProcessError):
        subprocess.run(["sh", "-c", f"echo x >>{leader.page_path()}"], check=True, user=NOBODY,
                       stderr=subprocess.DEVNULL, group=NOBODY, extra_groups=[])


@pytest.mark.parametrize("how", [signal.SIGSTOP, signal.SIGKILL])
def test_page_of_a_stopped_or_dead_sidecar_expires(start, read, how):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "1s", "--valid-for", "300ms")
    a.wait_leader()
    reader = read(a)
    reader.wait_leader()
    a.signal(how)
    # Wait until the process has really stopped, so that it cannot renew any more.
    wait_until(lambda: how == signal.SIGKILL and a.process.poll() is not None or
               how == signal.SIGSTOP and "T" in process_state(a.pid), 10)
    stopped = boottime_ns()
    reader.follow(stopped + 2 * S)
    readings = reader.followed()
    *before, last = readings
    assert all(r.leader for r in before) and not last.leader, readings
    assert last.state == "unknown" and last.problem == page.GOOD and last.token == 0
    # The lease ends at ttl - margin after the last renewal, which was sent before the stop. The
    # first reading after that may be late, so the last one before it is checked.
    assert all(r.send <= stopped + 800 * MS for r in before), readings
    assert not reader.check().leader
    assert os.path.exists(a.page_path())
    if how == signal.SIGSTOP:
        a.thaw()


def process_state(pid):
    with open(f"/proc/{pid}/stat") as f:
        return f.read().rsplit(")", 1)[1].split()[0]


def test_reader_finds_a_restarted_sidecar(start, read):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "1s")
    a.wait_leader()
    reader = read(a)
    first = reader.wait_leader()
    a.kill9()
    a.wait()
    a.start()
    second = wait_until(lambda: [r for r in [reader.check()]
                                 if r.leader and has_risen(r.token, first.token)], 20)[0]
    assert second.token == a.check().token


def last_leader_reading(readings):
    """The last reading that reported leader. The next one may be late, because the scheduler
    interrupts a reader that never sleeps."""
    cleared = next(i for i, r in enumerate(readings) if not r.leader)
    return readings[max(cleared - 1, 0)]


def test_drain_waits_for_page_readers(start, read, redis, timely):
    """The sidecar cannot know whether anyone reads the page."""
    a = start("pod-a", "--mode", "efficiency", "--ttl", "5s", "--valid-for", "700ms",
              health="off")
    wait_until(lambda: redis.lease() is not None)
    reader = read(a)
    reader.wait_leader()
    reader.follow(boottime_ns() + 4 * S)
    began = boottime_ns()
    a.terminate()
    assert a.wait() == 0
    ended = boottime_ns()
    readings = reader.followed()
    assert redis.lease() is None, "not released"
    # On a busy host a late renewal may clear the page for a moment.
    cleared = next((i for i, r in enumerate(readings) if r.state == "resigning"), 0)
    assert cleared and readings[cleared].receive > began, readings
    # The last leader reading was valid for 700 ms.
    assert ended - readings[cleared - 1].send > 699 * MS, readings


def test_resign_waits_for_page_readers(start, read, redis):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "5s", "--valid-for", "700ms")
    reader = read(a)
    reader.wait_leader()
    reader.follow(boottime_ns() + 3 * S)
    assert a.ask("resign") == "ok"
    ended = boottime_ns()
    readings = reader.followed()
    last = last_leader_reading(readings)
    assert ended - last.send > 699 * MS and redis.lease() is None


def test_next_leader_waits_for_page_readers(start, read):
    """Validities read from two replicas' pages never overlap."""
    options = ("--ttl", "2s", "--valid-for", "200ms")
    a, b = start("pod-a", *options), start("pod-b", *options)
    readers = {x.identity: read(x) for x in (a, b)}
    wait_until(lambda: a.leads() or b.leads(), 20)
    taken_over = 0
    for _ in range(3):
        until = boottime_ns() + 3 * S // 2
        old, new = (a, b) if a.leads() else (b, a)
        for reader in readers.values():
            reader.follow(until)
        assert old.ask("resign") == "ok"
        found = {name: reader.followed() for name, reader in readers.items()}
        cleared = next(r for r in found[old.identity] if not r.leader)
        taken = [r for r in found[new.identity] if r.leader]
        if taken:
            # The old leader's last reading was made before `cleared.send` and valid for 200 ms.
            last = [r for r in found[old.identity] if r.leader and r.send < cleared.send]
            assert all(r.deadline <= taken[0].receive for r in last)
            assert taken[0].receive >= last_leader_reading(found[old.identity]).send + 199 * MS
            taken_over += 1
        wait_until(lambda: new.leads() or old.leads(), 20)
    assert taken_over > 0


def test_page_validity_beside_an_attached_application(start, read, closing):
    """It is short, and has ended before another replica leads."""
    options = ("--ttl", "2s", "--valid-for", "2s", "--require-app")
    pods = [start(f"pod-{n}", *options) for n in "ab"]
    apps = [closing(Application(pod)) for pod in pods]
    for app in apps:
        app.wait_for("attached")
    for _ in range(3):
        wait_until(lambda: any(p.leads() for p in pods), 20)
        old, new = apps if pods[0].leads() else apps[::-1]
        reader = read(old.sidecar)
        reader.wait_leader()
        reader.follow(boottime_ns() + 1 * S)
        killed = boottime_ns()
        old.kill9()
        taken = new.wait_leader(killed)[2]
        readings = reader.followed()
        last = [r for r in readings if r.leader and r.send < taken]
        assert last and all(0 < r.valid_ns <= 5 * MS for r in last)
        assert max(r.deadline for r in last) <= taken
        old.start()
        old.wait_for("attached")


def test_release_waits_for_validity_read_before_the_attachment(start, read, redis, closing):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "5s", "--valid-for", "700ms",
              health="off")
    reader = read(a)
    answer = reader.wait_leader()
    app = closing(Application(a))
    app.wait_for("attached")
    while (reading := reader.check()).valid_ns > 5 * MS:
        answer = reading
    app.kill9()
    wait_until(lambda: redis.lease() is None, 10)
    assert boottime_ns() >= answer.deadline


def test_lost_lock_clears_the_page(start, read, redis):
    # In correctness mode it waits before leading again, so even a slow reader sees the cleared
    # page.
    a = start("pod-a", "--mode", "correctness", "--ttl", "1s")
    reader = read(a)
    reader.wait_leader()
    reader.follow(boottime_ns() + 4 * S)
    redis.cli("DEL", "gavel:{default/a}:lease")
    readings = reader.followed()
    cleared = next(i for i, r in enumerate(readings) if not r.leader)
    assert readings[cleared].problem == page.GOOD and readings[cleared].token == 0
    again = [r.token for r in readings[cleared:] if r.leader]
    assert again and again[0] > readings[0].token, readings


def test_reader_detects_a_paused_machine(start, read, folder):
    """The sidecar is frozen, so only the reader sees the wall clock jump. After that it needs a
    page written later."""
    a = start("pod-a", "--mode", "efficiency", "--ttl", "20s")
    a.wait_leader()
    shim = ClockShim(folder)
    reader = read(a, env=shim.env)
    assert reader.check().leader
    a.freeze()
    shim.step(60)
    assert not reader.check().leader
    shim.step(0)
    assert not reader.check().leader
    a.thaw()
    wait_until(lambda: reader.check().leader, 20)


@pytest.mark.skipif(shutil.which("unshare") is None, reason="unshare is not installed")
def test_reader_in_another_time_namespace_refuses(leader, read):
    inside = ["unshare", "--time", "--boottime", "1000", "--fork", "--kill-child"]
    if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
        pytest.skip("cannot create a time namespace")
    reader = read(leader, prefix=inside)
    reading = reader.check()
    assert not reading.leader and reading.problem == page.OTHER_CLOCK
    assert read(leader).check().leader
    reader.stop()


OWN_BOOT_ID = ("cat /proc/sys/kernel/random/uuid >{0}/id; "
               "mount --bind {0}/id /proc/sys/kernel/random/boot_id")
NO_BOOT_ID = "mount -t tmpfs none /proc/sys/kernel/random"


@pytest.fixture
def memory():
    with tempfile.TemporaryDirectory(prefix="gv-", dir="/dev/shm") as path:
        yield path


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount")
@pytest.mark.parametrize("sidecar, application", [
    ("true", OWN_BOOT_ID), (OWN_BOOT_ID, "true"), (OWN_BOOT_ID, OWN_BOOT_ID),
    (NO_BOOT_ID, NO_BOOT_ID)], ids=["application", "sidecar", "both", "none"])
def test_containers_with_their_own_boot_ids(start, closing, folder, memory, sidecar, application):
    """As in gVisor. They share a tmpfs, which cannot be older than the last boot."""
    def container(setup):
        # In a chroot, / is not a mount point and has no propagation to change. That of /proc is enough.
        private = "mount --make-private /proc; "
        return ["unshare", "-m", "--propagation", "unchanged", "sh", "-ec",
                private + setup.format(folder) + '; exec "$@"', "sh"]
    a = start("pod-a", "--mode", "efficiency", "--page-dir", memory, prefix=container(sidecar))
    a.wait_leader()
    reader = closing(PageReader(memory + "/a.lease", prefix=container(application)))
    assert reader.wait_leader().token == a.check().token
    # A copy may come from another host.
    shutil.copy(memory + "/a.lease", memory + "/copy.lease")
    copy = closing(PageReader(memory + "/copy.lease", prefix=container(application))).check()
    assert not copy.leader and copy.problem == page.OTHER_BOOT


@pytest.mark.long
@pytest.mark.parametrize("kind", ["btrfs", "ext4"])
def test_a_full_disk_does_not_stop_the_leader(start: Callable[..., Sidecar], folder: str, kind: str) -> None:
    """The disk is mounted only for the sidecar, and so goes away with it."""
    mkfs = shutil.which(f"mkfs.{kind}", path="/usr/sbin:/sbin")
    if not mkfs:
        pytest.skip(f"mkfs.{kind} is not installed")
    os.mkdir(f"{folder}/disk")
    with open(f"{folder}/image", "wb") as image:
        image.truncate(120 << 20)
    subprocess.run([mkfs, "-q", image.name], check=True, stdout=subprocess.DEVNULL)
    mounted = ["unshare", "-m", "sh", "-ec", f'mount -o loop {image.name} {folder}/disk; exec "$@"', "sh"]
    if run(*mounted, "true").returncode != 0:
        pytest.skip(f"cannot mount {kind} here")
    a = start("pod-a", "--mode", "efficiency", "--page-dir", f"{folder}/disk/pages", prefix=[
        *mounted, "sh", "-ec", f'mkdir -m 755 {folder}/disk/pages; exec "$@"', "sh"])
    a.wait_leader()
    disk = f"/proc/{a.process.pid}/root{folder}/disk"
    for _ in range(10):
        run("sync", "-f", disk)  # the next write to the page then needs a new block
        assert "No space left" in run("dd", "if=/dev/zero", f"of={disk}/log", "bs=4k", "oflag=append",
                                      "conv=notrunc").stderr
        time.sleep(0.5)
        assert a.process.poll() is None
    a.wait_leader()


@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
def test_check_makes_no_system_call(start, read, folder):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "30s")
    a.wait_leader()
    trace = folder + "/trace"
    if subprocess.run(["strace", "-o", trace, "true"], capture_output=True).returncode != 0:
        pytest.skip("strace is not permitted")
    reader = read(a, prefix=("strace", "-f", "-o", trace))
    reader.wait_leader()
    count = 20000
    assert reader.spin(count) == count
    with open(trace) as f:
        lines = f.read().splitlines()
    begun = next(i for i, line in enumerate(lines) if "spin " in line)
    ended = next(i for i, line in enumerate(lines) if "spun " in line)
    between = [re.sub(r"^\d+ +", "", line) for line in lines[begun + 1:ended]]
    assert between == [], between[:5]


def test_page_folder_in_use_is_refused(leader, start, folder):
    """Otherwise readers of the first sidecar would see the second one's state."""
    done = run(GAVEL, "run", "--store", leader.store, "--election", "a", "--http", "off", "--health",
               "off", "--socket", folder + "/other.sock", "--page-dir", leader.page_dir)
    assert done.returncode == 1 and "--page-dir" in done.stderr and "another gavel" in done.stderr
    assert os.path.exists(leader.page_path())


def test_missing_page_folder(folder, redis):
    done = run(GAVEL, "run", "--store", redis.url, "--election", "a", "--http", "off", "--health",
               "off", "--socket", folder + "/x.sock", "--page-dir", folder + "/none")
    assert done.returncode == 1
    assert "--page-dir " + folder + "/none" in done.stderr and "off" in done.stderr


def test_page_off(start, folder):
    a = start("pod-a", "--page-dir", "off", "--mode", "efficiency")
    a.wait_leader()
    assert not os.path.exists(a.page_path())


def test_all_pages_exist_after_the_start(start: Callable[..., Sidecar]) -> None:
    """Other tests rely on it. The pages come after the listeners, and this many take a while."""
    names = [f"e{i}" for i in range(1000)]
    a = start("pod-a", elections=names)
    assert {name + ".lease" for name in names} <= set(os.listdir(a.page_dir))


def test_many_elections(start, read):
    names = tuple(f"e{i}" for i in range(40))
    a = start("pod-a", "--mode", "efficiency", elections=names)
    for name in (names[0], names[17], names[39]):
        a.wait_leader(election=name)
        assert read(a, name).wait_leader().token == a.check(name).token
    assert sum(links_into(f"/proc/{a.pid}/fd/{fd}", a.page_dir)
               for fd in os.listdir(f"/proc/{a.pid}/fd")) == 2  # folder and lock
    assert len([f for f in os.listdir(a.page_dir) if f.endswith(".lease")]) == 40


def links_into(link, folder):
    try:
        return os.readlink(link).startswith(folder)
    except FileNotFoundError:  # closed since
        return False
