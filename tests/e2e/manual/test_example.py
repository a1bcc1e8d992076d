"""deploy/example, through the commands of its README."""

import re
import runpy
import signal
import subprocess
from pathlib import Path
from unittest import mock

from kit.clock import wait_until
from kit.gavel_exec import children_of
from kit.readme import ROOT
from kit.sidecar import BIN, clean_env

RUN = ["sh", f"{ROOT}/deploy/example/run.sh"]


def test_its_own_test_passes() -> None:
    done = subprocess.run([*RUN, "test"], env=clean_env({"GAVEL_BIN": BIN}), capture_output=True, text=True)
    assert done.returncode == 0 and "Ran 3 tests" in done.stderr, done.stderr[-4000:]


def test_the_commands_that_it_suggests_work_and_it_leaves_nothing_behind(tmp_path: Path) -> None:
    output = tmp_path / "output"
    with output.open("w") as file:
        demo = subprocess.Popen(RUN, env=clean_env({"GAVEL_BIN": BIN}), stdout=file, stderr=file)
    try:
        wait_until(lambda: "charged invoice 1 " in output.read_text(), 90, "the leader works")
        lines = re.findall(r"^  (.*)", output.read_text(), re.MULTILINE)
        done = subprocess.run(["sh", "-ec", "\n".join(lines)], env=clean_env(), capture_output=True, text=True)
        assert done.returncode == 0 and "refunded invoice 1" in done.stderr, done.stderr
        children = children_of(demo.pid)
    finally:
        demo.send_signal(signal.SIGINT)
        status = demo.wait(100)
    assert status == 0
    assert children and not any(Path(f"/proc/{pid}").exists() for pid in children)
    assert not Path(lines[0].split()[1]).parent.exists()


def test_the_demo_takes_the_newest_postgres() -> None:
    postgres_program = runpy.run_path(f"{ROOT}/deploy/example/demo.py")["postgres_program"]
    paths = [f"/usr/lib/postgresql/{version}/bin/initdb" for version in ("9.6", "17", "15")]
    with mock.patch("glob.glob", return_value=paths):
        assert postgres_program("initdb") == paths[1]
