"""Output and exit status of the commands that talk to a sidecar."""

import json
import os
import re
import subprocess

import pytest

from kit.clock import S, boottime_ns, wait_until
from kit.sidecar import BIN, GAVEL, GAVELCTL, Sidecar, clean_env, run
from kit.violation import in_time


@pytest.fixture
def leader(start):
    a = start("pod-a", "--mode", "efficiency")
    a.wait_leader()
    return a


@pytest.fixture
def follower(leader, start):
    b = start("pod-b", "--mode", "efficiency")
    b.wait_state("follower")
    return b


@pytest.mark.parametrize("program", [GAVEL, GAVELCTL])
def test_check(leader, follower, folder, program):
    yes = run(program, "check", "--socket", leader.socket_path)
    assert yes.returncode == 0
    words = yes.stdout.split()
    assert words[0] == "leader" and int(words[1]) == leader.check().token
    assert run(program, "check", "a", "--socket", leader.socket_path).returncode == 0
    no = run(program, "check", "--socket", follower.socket_path)
    assert no.returncode == 1 and no.stdout == "follower pod-a\n"
    gone = run(program, "check", "--socket", folder + "/nobody.sock")
    assert gone.returncode == 2 and folder + "/nobody.sock" in gone.stderr
    assert run(program, "check", "--frobnicate").returncode == 64
    assert run(program, "check", "a", "b", "c").returncode == 64


def test_default_socket_path(folder):
    os.mkdir(folder + "/run")
    env = {"RUNTIME_DIRECTORY": folder + "/run"}
    with subprocess.Popen([GAVEL, "run", "--store", f"local:{folder}/locks", "--election", "a", "--mode",
                           "efficiency", "--http", "off", "--health", "off"],
                          env=clean_env(env), stderr=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: run(GAVEL, "check", env=env).returncode == 0, 10)
            assert run(GAVELCTL, "check", env=env).returncode == 0
            assert os.listdir(folder + "/run")
        finally:
            process.terminate()
            process.wait(15)


def test_wait(leader, follower, folder):
    ctl = GAVELCTL
    assert run(ctl, "wait", "--socket", leader.socket_path, "--timeout", "5s").returncode == 0
    assert run(ctl, "wait", "--for", "ready", "--socket", follower.socket_path,
               "--timeout", "5s").returncode == 0
    began = boottime_ns()
    late = run(ctl, "wait", "--for", "leader", "--socket", follower.socket_path,
               "--timeout", "700ms")
    assert late.returncode == 1 and boottime_ns() - began >= 0.7 * S
    in_time(boottime_ns() - began < 5 * S)
    gone = run(ctl, "wait", "--socket", folder + "/nobody.sock", "--timeout", "300ms")
    assert gone.returncode == 2


def test_wait_notices_the_change(leader, follower):
    with subprocess.Popen([GAVELCTL, "wait", "--for", "leader", "--socket",
                           follower.socket_path, "--timeout", "20s"], env=clean_env()) as waiting:
        assert waiting.poll() is None
        leader.terminate()
        assert waiting.wait(20) == 0
    assert follower.leads()


def test_status(leader, follower, folder):
    words = run(GAVELCTL, "status", "--socket", follower.socket_path)
    assert words.returncode == 0 and "follower" in words.stdout and "pod-a" in words.stdout
    as_json = run(GAVELCTL, "status", "--json", "--socket", leader.socket_path)
    assert as_json.returncode == 0
    answer = json.loads(as_json.stdout)
    answer = answer[0] if isinstance(answer, list) else answer
    assert answer["state"] == "leader" and answer["token"] == leader.check().token
    assert run(GAVELCTL, "status", "--socket", folder + "/nobody.sock").returncode == 2


def test_resign(leader, follower, folder):
    done = run(GAVELCTL, "resign", "--socket", leader.socket_path)
    assert done.returncode == 0
    wait_until(follower.leads, 5)
    assert not leader.leads()
    assert run(GAVELCTL, "resign", "--socket", folder + "/nobody.sock").returncode == 2


def test_resign_of_a_follower(follower, leader):
    done = run(GAVELCTL, "resign", "--socket", follower.socket_path)
    assert done.returncode == 0
    assert leader.leads()


def test_steering_the_members(start):
    a = start("pod-a", "--ttl", "2s", "--valid-for", "100ms")  # in efficiency mode, an early release is unclean
    a.wait_leader()
    b = start("pod-b", "--mode", "efficiency", "--ttl", "2s", "--address", "http://b:80")

    def ctl(*words):
        return run(GAVELCTL, *words, "--socket", a.socket_path)

    wait_until(lambda: re.search(r"\npod-b +follower +ready +0 +http://b:80 ", ctl("members").stdout), 10)
    refused = ctl("transfer", "pod-c")
    assert refused.returncode == 1 and "pod-c is not a member" in refused.stderr
    assert ctl("transfer", "pod-b").stdout == "pod-b leads.\n" and b.leads()
    wait_until(lambda: re.search(r" pod-b +\d+ +pod-a +released +transferred\n", ctl("history").stdout), 10)
    assert ctl("pause", "--for", "1h").returncode == 0
    assert re.search(r"\npod-a is paused for another (59m|1h)", ctl("members").stdout)
    assert ctl("resume").returncode == 0
    assert ctl("resign", "--leaving").stdout == "ok\n"
    assert re.search(r"\npod-a \(self\) +follower +leaving ", ctl("members").stdout)


def test_watch(leader, follower):
    with follower.connection() as s:
        s.sendall(b"watch\n")
        lines = s.makefile("r")
        assert lines.readline() == "follower pod-a\n"
        leader.terminate()
        for line in lines:
            if line.startswith("leader "):
                break
        token = int(line.split()[1])
        first = int(line.split()[3])
        assert token == follower.check().token
        again = lines.readline()  # repeated after half the validity
        assert again.startswith(f"leader {token} ") and int(again.split()[3]) > first


def test_version_and_help():
    for program in (GAVEL, GAVELCTL):
        version = run(program, "--version")
        assert version.returncode == 0 and re.search(r"\d+\.\d+\.\d+", version.stdout)
        helps = run(program, "--help")
        assert helps.returncode == 0 and "check" in helps.stdout
        assert run(program).returncode == 64
        assert run(program, "frobnicate").returncode == 64
    assert "--store" in run(GAVEL, "run", "--help").stdout


@pytest.mark.parametrize("program, groups", [(GAVEL, 4), (GAVELCTL, 3)], ids=["gavel", "gavelctl"])
def test_help_shows_the_first_use_and_groups_the_commands(program: str, groups: int) -> None:
    text = run(program, "--help").stdout
    introduction = text.split("\n\n")[1]
    assert "elects one leader" in introduction and "localhost:4040/v1/leader" in introduction
    rows = re.findall(r"^[A-Z].*:\n((?:  [a-z].*\n)+)", text, re.MULTILINE)
    assert len(rows) == groups
    for command in re.findall(r"^  (\w+)", "".join(rows), re.MULTILINE):
        assert run(program, command, "--help").stdout.startswith(f"usage: {os.path.basename(program)} {command} ")


def test_options_without_a_command(folder):
    done = run(GAVEL, "--election=x", "--store", "local:" + folder, "--ttl=no")
    assert done.returncode == 78 and "gavel run" in done.stderr and "--ttl" in done.stderr
    assert run(GAVEL, "--frobnicate=1").returncode == 64
    done = run(GAVELCTL, "--election=x")
    assert done.returncode == 64 and "the command comes before its options" in done.stderr


def test_gavelctl_is_a_static_program():
    linked = subprocess.run(["ldd", GAVELCTL], capture_output=True, text=True)
    if os.path.basename(BIN) == "release":
        assert "not a dynamic executable" in linked.stderr + linked.stdout
    assert "libuv" not in linked.stdout


def test_all_commands_but_those_of_locks_take_an_election(leader: Sidecar) -> None:
    more = {"exec": "-- true", "job": "x --once-per 1d -- true", "transfer": "pod-b"}
    commands = set(re.findall(r"^  ([a-z]+) ", run(GAVELCTL, "--help").stdout, re.M)) - {"lock", "locks"}
    assert len(commands) >= 13
    for command in sorted(commands):
        assert run(GAVELCTL, command, "--help").stdout.count("\n  --election NAME") == 1, command
        done = run(GAVELCTL, command, "--socket", leader.socket_path, "--election", "other",
                   *more.get(command, "").split())
        assert re.search("unknown-election|no such election", done.stderr), done
    assert run(GAVELCTL, "check", "--socket", leader.socket_path, "--election", "a").returncode == 0


@pytest.mark.parametrize("line, meant", [
    ("gavel rnu", "run"), ("gavelctl help stauts", "status"), ("gavelctl rnu", ""), ("gavel " + "x" * 100, ""),
    ("gavel exec --stor redis://:secret@host a -- true", "--store"),
    ("gavel lock --stor=redis://:secret@host x true", "--store"),
    ("gavel status --standalon", "--standalone"), ("gavel status --standalone --namespce x", "--namespace"),
    ("gavelctl status --jsno", "--json"), ("gavelctl wait -timeout=1s", "--timeout"),
    ("gavelctl status --stor x", ""), ("gavel check --slot 2", ""), ("gavel check ---", ""),
])
def test_a_typo_gets_a_short_error_and_only_a_suggestion_that_works(line: str, meant: str) -> None:
    done = run(os.path.join(BIN, line.split()[0]), *line.split()[1:])
    assert done.returncode == 64 and len(done.stderr.splitlines()) == 2 and "secret" not in done.stderr
    assert re.findall(r"did you mean (\S+)\?", done.stderr) == meant.split()
