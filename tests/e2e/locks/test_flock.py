"""The command line of `lock`, compared with the real flock(1) and with the previous version."""

import contextlib
import fcntl
import itertools
import re
import shlex
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from e2e.support.replicas import Closing
from kit.builds import NEW, OLD, Build, require
from kit.clock import S, boottime_ns
from kit.locker import Locker
from kit.readme import text_of
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, run

Start = Callable[..., Sidecar]
SHOW = "printf '<%s>'"
# These don't wait for long, so they also run against a busy lock.
IMPATIENT = ["-n", "--nb", "--nonblock", "--nonblocking", "-xn", "-ne", "-no", "-w 0", "-w0", "-w .05", "-xw0.05",
             "-ow 0", "--wait 0", "--wait=0.05", "-n -E 9", "-nE9", "-nE 0", "-n --conflict-exit-code 9",
             "--conflict-exit-code=9 -w 0", "--verbose -n", "--verbose -w .05", "-n -n"]
PATIENT = ["", "-x", "-e", "--exclusive", "-o", "--close", "--verbose", "-E 9"]
COMMANDS = [f"{SHOW} -n --store x -- -c --help '' --timeout 5", "-c 'echo a; exit 3'", "--command 'echo $0 >/dev/null'",
            "sh -c 'kill $$'", "false"]
REFUSED = {"-s": "no shared locks", "--shared": "no shared locks", "-ns": "no shared locks", "-u": "is released when",
           "--unlock": "is released when", "-F": "has to stay", "--no-fork": "has to stay", "--timeout 5": "use -w",
           "--timeout=.5": "use -w", "-n -w 1": "contradict", "-w 1 -w 2": "given twice", "-w 1e1": '-w "1e1"',
           "--excl": "unknown option", "--": "before the command and any --"}


def outcome(program: list[str], line: str) -> tuple[int, str, str]:
    done = run(*program, *shlex.split(line), env={"SHELL": "/bin/sh"})
    out, errors = (re.sub(r"\d+\.\d+ seconds", "", text.replace("gavelctl lock:", "flock:"))
                   for text in (done.stdout, done.stderr))
    return done.returncode, "".join(sorted(out.replace("flock:", "\nflock:").splitlines())), errors


def test_lines_do_what_flock_does(start: Start, folder: str, closing: Closing) -> None:
    pod = start("a", "--mode", "efficiency", store=f"local:{folder}/locks")
    name = folder + "/cron.lock"

    def compare(options: str, command: str) -> None:
        line = f"{options} {name} {command}"
        assert outcome([GAVELCTL, "lock", "--socket", pod.socket_path], line) == outcome(["flock"], line), line

    for options, command in zip(PATIENT + IMPATIENT, itertools.cycle(COMMANDS)):
        compare(options, command)
    closing(Locker(pod.socket_path)).lock(name)
    with open(name, encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        for options in IMPATIENT:
            compare(options, "echo ran")


def test_other_lines_are_refused_with_the_reason(folder: str) -> None:
    for options, reason in REFUSED.items():
        line = f"{options} {folder}/cron.lock true"
        assert outcome(["flock"], line)[0] == 0, line
        status, _, errors = outcome([GAVELCTL, "lock"], line)
        assert status == 64 and reason in errors, line
    assert "a descriptor cannot be locked" in outcome([GAVELCTL, "lock"], "-n 9")[2]


def test_no_option_of_flock_is_forgotten() -> None:
    tested = set(re.findall(r"--?[\w-]+", " ".join([*IMPATIENT, *PATIENT, *COMMANDS, *REFUSED])))
    manual = text_of("deploy/docs/guides/locks.md#replace-flock")
    for option in set(re.findall(r"(?<= )--?[a-zA-Z][\w-]*", run("flock", "--help").stdout)) - tested:
        assert option in ("-h", "-V", "--version") or f"`{option}`" in manual


def test_the_command_has_the_options_of_a_private_sidecar_to_itself(folder: str) -> None:
    line = f"-n x --store local:{folder}/locks --mode efficiency {SHOW} --ttl 1 --store y"
    assert outcome([GAVEL, "lock"], line) == (0, "<--ttl><1><--store><y>", "")


def meaning(build: Build, line: str, path: str, busy: bool) -> tuple[bytes, int, str]:
    """The request that a line sends, and what it does after the reply."""
    with socket.create_server(path, family=socket.AF_UNIX) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(20)
        call = pool.submit(outcome, [build.gavelctl, "lock", "--socket", path], line)
        with contextlib.closing(listener.accept()[0]) as connection:
            words = connection.recv(1000).split(b" ")
            words[2] = words[2] if words[2] == b"-" else b"%d" % round(int(words[2]) / 10_000)
            connection.sendall(b"busy 1\n" if busy else b"locked 1 7 0 60000 %d 60000\n" % (boottime_ns() + 50 * S))
            status, out, _ = call.result()
    Path(path).unlink()
    return b" ".join(words), status, out


def test_lines_of_the_previous_version_mean_the_same(folder: str) -> None:
    require(OLD)
    options = ["", "-n", "--nonblock", "-w 30", "-w=30", "-w 2m", "--wait 60", "--wait=1m", "-E 9", "-E=0", "--slots 3",
               "--slots=2", "--timeout 5s", "--timeout=1m", "-w 0 -E 7 --slots 4"]
    shapes = ["{options} x -- {show} -n -- y", "x {options} -- {show} --store", "{options} 9 -c 'echo $GAVEL_TOKEN'",
              "-c='exit 4' {options} ./x", "- -c 'echo -n' {options}", "-c 'echo a' 'a b ' {options}"]
    pairs = [*zip(options * 2, itertools.cycle(shapes)), *zip(options, itertools.cycle(reversed(shapes)))]
    for option, shape in pairs:
        line = shape.format(options=option, show=SHOW)
        old, new = (meaning(build, line, folder + "/s", busy="-E" in option) for build in (OLD, NEW))
        assert new == old, line
