"""A server process that tests can stop, start again and freeze."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from typing import Any

from kit.clock import wait_until

TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "build", "tools")


def find_program(name: str) -> str | None:
    """Looks in PATH, then where tests/run.sh puts its downloads."""
    return shutil.which(name) or shutil.which(name, path=TOOLS)


class Daemon:
    def __init__(self, command: list[str], log_path: str, program: str = "", **popen: Any) -> None:
        """`program`: what to run, if it is not the command's first word."""
        self._command, self._program, self._popen = command, program, popen
        self.log_path = log_path
        self._spawn()

    def command(self) -> list[str]:
        """Called at each start."""
        return self._command

    def _spawn(self) -> None:
        command = self.command()
        program = self._program or find_program(command[0])
        assert program, f"{command[0]} is missing: sh tests/run.sh installs it"
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(command, executable=program, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, **self._popen)

    @property
    def running(self) -> bool:
        return self.process.poll() is None

    def log(self) -> str:
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def assert_running(self) -> None:
        assert self.running, f"{self.command()[0]} ended:\n{self.log()[-2000:]}"

    def wait_ready(self, answers: Callable[[], bool], timeout: float, poll: float = 0.05) -> None:
        """Fails at once if the server ends. Closes it if it doesn't answer in time."""
        def ready() -> bool:
            self.assert_running()
            return answers()
        try:
            wait_until(ready, timeout, f"{self.command()[0]} answers", poll)
        except BaseException:
            self.close()
            raise

    def signal(self, number: int) -> None:
        self.process.send_signal(number)

    def start(self) -> None:
        """Starts the process again if it has ended. Doesn't wait for it to answer."""
        if not self.running:
            self._spawn()

    def stop(self) -> None:
        self.thaw()  # first: during the exit, SIGCONT would cancel the stop that LeakSanitizer waits for
        self.process.terminate()
        self.process.wait(90)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def freeze(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:  # its threads go on until each has been scheduled
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        self.kill()
