"""Runs a command with a terminal as its standard output."""

import contextlib
import os
import pty
import subprocess

from kit.sidecar import clean_env
from kit.violation import check_end


def on_terminal(*command: str, env: dict[str, str] | None = None) -> str:
    """Returns what it has printed there. It must succeed."""
    screen, end = pty.openpty()
    shown = b""
    with subprocess.Popen(command, env=clean_env(env), stdin=subprocess.DEVNULL, stdout=end, stderr=end) as process:
        os.close(end)
        with contextlib.suppress(OSError):  # EIO, once the command has ended
            while part := os.read(screen, 65536):
                shown += part
        os.close(screen)
    text = shown.decode().replace("\r", "")
    check_end(" ".join(command), process.returncode, text)
    assert process.returncode == 0, text
    return text
