"""A server process that tests can stop, start again and freeze."""

import os
import shutil
import signal
import subprocess

TOOLS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "build", "tools")


def find_program(name: str) -> str | None:
    """Looks in PATH, then where tests/run.sh puts its downloads."""
    return shutil.which(name) or shutil.which(name, path=TOOLS)


class Daemon:
    def __init__(self, command: list[str], log_path: str) -> None:
        self.command = command
        self.log_path = log_path
        self._spawn()

    def _spawn(self) -> None:
        program = find_program(self.command[0])
        assert program, f"{self.command[0]} is missing: sh tests/run.sh installs it"
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, executable=program, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log)

    @property
    def running(self) -> bool:
        return self.process.poll() is None

    def log(self) -> str:
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def assert_running(self) -> None:
        assert self.running, f"{self.command[0]} ended:\n{self.log()[-2000:]}"

    def start(self) -> None:
        """Starts the process again if it has ended. Doesn't wait for it to answer."""
        if not self.running:
            self._spawn()

    def stop(self) -> None:
        self.process.terminate()
        self.thaw()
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
