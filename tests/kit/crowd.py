"""Many commands that start at the same moment.

    crowd = Crowd([[GAVEL, "lock", "--store", url, "migrate", "--", *PRINT_TIME]] * 100)
    crowd.start()
    waits_s = crowd.waits_s()
"""

import os
import subprocess
import time
from collections.abc import Iterable, Sequence

from kit.sidecar import clean_env

PRINT_TIME = ("date", "+%s.%N")


class Crowd:
    def __init__(self, commands: Iterable[Sequence[str]], env: dict[str, str] | None = None) -> None:
        """Each command's shell waits until the pipe on its input is closed."""
        self._started_s = 0.0
        read_end, write_end = os.pipe()
        self._pipe = open(write_end, "wb")
        self._processes = [
            subprocess.Popen(["sh", "-c", 'read -r _; exec "$@"', "-", *command], env=clean_env(env), text=True,
                             stdin=read_end, stdout=subprocess.PIPE, stderr=subprocess.PIPE) for command in commands]
        os.close(read_end)

    def start(self) -> None:
        self._started_s = time.time()
        self._pipe.close()

    def waits_s(self, timeout_s: float = 120) -> list[float]:
        """Waits until all have ended with status 0. Returns the time from the start to each PRINT_TIME, sorted."""
        waits = []
        for process in self._processes:
            output, errors = process.communicate(timeout=self._started_s + timeout_s - time.time())
            assert process.returncode == 0, f"status {process.returncode}: {errors}"
            waits.append(float(output.split()[-1]) - self._started_s)
        return sorted(waits)

    def close(self) -> None:
        for process in self._processes:
            process.terminate()
        self._pipe.close()
        for process in self._processes:
            if process.returncode is None:
                process.communicate()
