"""The format of the log when stderr is a terminal."""

import json
import os
import re
import select
import subprocess

import pytest

from kit.clock import wait_until
from kit.sidecar import GAVEL, clean_env


@pytest.fixture
def on_terminal(folder):
    """Runs a command of gavel until it has printed a whole line with `last`. Returns that line."""
    def run(command, last, *options, env=None):
        reader, terminal = os.openpty()
        printed = bytearray()

        def find_line():
            while select.select([reader], [], [], 0)[0]:
                printed.extend(os.read(reader, 4096))
            return re.search(rf"^(.*{last}.*)\r\n", printed.decode(errors="replace"), re.MULTILINE)
        with subprocess.Popen([GAVEL, command, "--store", f"local:{folder}/locks", "--election", "a", "--mode",
                               "efficiency", "--http", "off", "--health", "off", "--page-dir", "off", *options],
                              env=clean_env({"RUNTIME_DIRECTORY": folder, **(env or {})}),
                              stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal) as process:
            try:
                wait_until(find_line, 30, f"it prints {last}")
                return find_line().group(1)
            finally:
                process.terminate()
                process.wait(30)
                os.close(reader)
                os.close(terminal)
    return run


def test_it_is_short_text(on_terminal):
    line = on_terminal("run", "to=leader")
    assert re.match(r"\d\d:\d\d:\d\d\.\d{3} INFO  state election=a .* token=\d+", line) and '=""' not in line
    assert on_terminal("config", "log-format").split(None, 1)[1] == "text  (default on a terminal, else json)"


@pytest.mark.parametrize("options, env", [(("--log-format", "json"), {}), ((), {"GAVEL_LOG_FORMAT": "json"})])
def test_a_given_format_wins(on_terminal, options, env):
    assert json.loads(on_terminal("run", '"to":"leader"', *options, env=env))["holder"] == ""
    assert on_terminal("config", "log-format", *options, env=env).split()[1] == "json"
