"""Tests only for the shell client: delays after gavelctl's reply, IFS, `set -e`, and scripts that attach
themselves."""

import os
import re
import shutil
import subprocess
import threading

import pytest

from clients.fake_sidecar import FakeSidecar
from clients.languages import CLIENTS
from kit.clock import wait_until
from kit.sidecar import GAVELCTL, clean_env

SHELLS = [x for x in ("sh", "bash") if shutil.which(x)]


def test_a_delay_after_the_reply_of_gavelctl_counts(folder, closing, program):
    slow = folder + "/slow-gavelctl"
    with open(slow, "w") as f:
        f.write(f'#!/bin/sh\n"{GAVELCTL}" "$@"\nstatus=$?\nsleep 0.6\nexit $status\n')
    os.chmod(slow, 0o755)
    fake = closing(FakeSidecar(folder + "/fake"))
    shell = program("sh", fake.path, "a", env={"GAVELCTL": slow})
    fake.reply = lambda: fake.leader(valid_ms=60_000)
    assert shell.ask("is_leader") == "true"
    fake.reply = lambda: fake.leader(valid_ms=500)
    assert shell.ask("is_leader") == "false"
    assert shell.ask("token") == "-" and shell.ask("require") == "not-leader"
    assert b"check a\n" in fake.received


class Script:
    """A script in the same folder as gavel.sh, started there with `sh script.sh`."""

    def __init__(self, folder, text, sidecar, *arguments, shell="sh", env=()):
        if not os.path.exists(folder + "/gavel.sh"):
            shutil.copy(os.path.join(CLIENTS, "sh", "gavel.sh"), folder)
        with open(folder + "/script.sh", "w") as f:
            f.write(text)
        self.output = []
        self.process = subprocess.Popen(
            [shell, "script.sh", *arguments], cwd=folder, stdin=subprocess.DEVNULL, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
            env=clean_env({"GAVELCTL": GAVELCTL, "GAVEL_SOCKET": sidecar, **dict(env)}))
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        for line in self.process.stdout:
            self.output.append(line.rstrip("\n"))

    def wait_output(self, line):
        wait_until(lambda: line in self.output, 20, f"it prints {line}: {self.output}")

    def wait(self):
        self.process.wait(20)
        self._reader.join(20)
        return self.process.returncode

    def close(self):
        """gavelctl also ends the command that it runs."""
        self.process.terminate()
        self.wait()
        self.process.stdout.close()


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("ifs", [",", "\\n", "0123456789", ""])
def test_any_ifs(folder, closing, shell, ifs):
    fake = closing(FakeSidecar(folder + "/fake"))
    text = f"""IFS=$(printf '{ifs}_'); IFS=${{IFS%_}}
. ./gavel.sh
if gavel_is_leader; then echo yes "$(gavel_token)"; else echo no; fi
GAVEL_ELECTION=a
gavel_job import 1m echo continues
"""
    fake.job_reply = b"run 7\n"
    fake.reply = lambda: fake.leader(token=1796157414879, valid_ms=60_000)
    script = closing(Script(folder, text, fake.path, shell=shell))
    assert script.wait() == 0 and script.output == ["yes 1796157414879", "continues"]
    fake.reply = b"follower -\n"
    script = closing(Script(folder, text, fake.path, shell=shell))
    assert script.wait() == 0 and script.output[1:] == ["no", "continues"]
    assert script.output[0].endswith("knows no leader yet; `gavelctl status` says why")
    assert all(re.search(rb" 60000 0(,command=[0-9]+)? a\n", line) for _, line in fake.jobs)


@pytest.mark.parametrize("shell", SHELLS)
def test_a_missing_gavelctl_is_reported_once(folder, closing, shell):
    script = closing(Script(folder, """set -eu
. ./gavel.sh
for x in 1 2; do
    if token=$(gavel_token); then echo "yes $token"; else echo no; fi
done
gavel_problem
gavel_run true || echo "run $?"
gavel_attach sh "$0"
echo "never reached"
""", folder + "/none", env={"GAVELCTL": folder + "/gavelctl"}, shell=shell))
    assert script.wait() == 127
    notice, *output = script.output
    text = f"there is no program {folder}/gavelctl; copy gavelctl "
    assert notice.startswith(f"gavel answers no: {text}")
    assert output[:2] == ["no", "no"] and output[2].startswith(f"no-gavelctl {text}")
    assert output[3:] == ["run 127"]


@pytest.mark.parametrize("shell", SHELLS)
def test_a_failing_callback_does_not_end_on_change(folder, closing, shell):
    fake = closing(FakeSidecar(folder + "/fake"))
    fake.reply = b"follower -\n"
    script = closing(Script(folder, """set -e
. ./gavel.sh
notify() { echo "notify $*"; false; }
sleep() { command sleep "$1"; false; }
GAVEL_POLL_S=0.05
gavel_on_change notify
""", fake.path, shell=shell))
    script.wait_output("notify false -")
    fake.reply = lambda: fake.leader(token=7, valid_ms=60_000)
    script.wait_output("notify true 7")


def attach_line():
    """The line as shown at the top of gavel.sh."""
    with open(os.path.join(CLIENTS, "sh", "gavel.sh"), encoding="utf-8") as f:
        return re.search(r"^# +(gavel_attach .*?) +#", f.read(), re.MULTILINE)[1]


def test_a_script_attaches_itself(start, folder, closing):
    """The script starts again once this replica leads. GAVEL_TOKEN from another source does not count as
    attached, and a nested script for another election gets its own attachment."""
    os.mkdir(folder + "/state")
    pod = start("pod-a", "--ttl", "1h", "--drain", "2m", "--mode", "efficiency", "--valid-for", "200ms",
                store=f"local:{folder}/state", elections=["one", "two"], http="off", health="off")
    for name in ("one", "two"):
        pod.wait_leader(election=name)
    one, two = pod.check("one").token, pod.check("two").token
    script = closing(Script(folder, f""". ./gavel.sh
echo started
{attach_line()}
echo "works $GAVEL_ELECTION $GAVEL_TOKEN $*"
[ "$GAVEL_ELECTION" = one ] || exit
GAVEL_ELECTION=two sh script.sh nested
trap 'echo terminating' TERM
echo waiting
while [ ! -e go ]; do sleep 0.05; done
""", pod.socket_path, "a b", env={"GAVEL_ELECTION": "one", "GAVEL_TOKEN": "5"}))
    script.wait_output("waiting")
    assert script.output == ["started", "started", f"works one {one} a b", "started", "started",
                             f"works two {two} nested", "waiting"]
    assert [e["what"] for e in pod.event("application", election="one")] == ["attached"]
    assert "attached" in [e["what"] for e in pod.event("application", election="two")]
    pod.terminate()
    script.wait_output("terminating")
    assert not pod.event("application", election="one", what="done")  # gavelctl waits for the script
    open(folder + "/go", "w").close()
    wait_until(lambda: pod.event("application", election="one", what="done"), 20, "done is sent")
