"""What an uncontended lock and its release cost Redis.

The sidecar has the defaults. The figures cover the whole server. Callgrind counts its instructions, which leaves out
the kernel. The CPU time includes the kernel, and is from a server without callgrind.
"""

import itertools
import pathlib
import re
from collections.abc import Iterator

from bench.figures import Row, at_most, median, number, without_goal
from bench.rows_locks import MANY
from bench.testbed import Testbed, cpu_ns, need
from kit.locker import Locker
from kit.redis_server import Redis

# Thousands of instructions for one lock, by the number of locks at once. They are for Debian's Redis 7.0 on amd64.
GOALS = {1: 403, MANY: 22.3}


class TimedRedis(Redis):
    _before_ns = 0

    def spent(self) -> float:
        """Microseconds of CPU since the last call."""
        before_ns, self._before_ns = self._before_ns, cpu_ns(self.process.pid)
        return (self._before_ns - before_ns) / 1000


class CountedRedis(Redis):
    """Callgrind writes a file with its count before each ECHO."""
    _dumps = 0

    def program(self) -> str:
        return "valgrind"

    def command(self) -> list[str]:
        return ["valgrind", "--tool=callgrind", "--vgdb=no", "--dump-before=echoCommand",
                f"--callgrind-out-file={self.folder}/count", *super().command()]

    def spent(self) -> float:
        """Thousands of instructions since the last call."""
        self.cli("ECHO", "")
        self._dumps += 1
        text = pathlib.Path(f"{self.folder}/count.{self._dumps}").read_text()
        return int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0]) / 1000


class Load:
    def __init__(self, testbed: Testbed, server: type[TimedRedis | CountedRedis]) -> None:
        self._redis = testbed.closing(server(f"{testbed.folder}/redis-{testbed.sidecars}"))
        self._locker = testbed.closing(Locker(testbed.sidecar(store=self._redis.url).socket_path))
        self._names = (f"invoice:{i}" for i in itertools.count())
        self._locker.ask("first")  # so that both new tables open together

    def cost(self, at_once: int) -> float:
        """Of one lock. The next ones are requested when Redis has the release."""
        turns = 500 if at_once == 1 else 50
        self._redis.spent()
        for _ in range(turns):
            calls = self._locker.ask_all(itertools.islice(self._names, at_once))
            for call in calls:
                self._locker.granted(call)
            self._locker.send("".join(f"unlock {call}\n" for call in calls))
            for call in calls:
                self._locker.told(call, "released")
        return float(self._redis.spent() / turns / at_once)

    def median_cost(self, at_once: int, rounds: int) -> float:
        """One more round goes first, in which the table opens."""
        return float(median([self.cost(at_once) for _ in range(1 + rounds)][1:]))


def lock_cost(testbed: Testbed) -> Iterator[Row]:
    need("valgrind", "valgrind")
    counted, timed = Load(testbed, CountedRedis), Load(testbed, TimedRedis)
    for at_once, what in ((1, "an uncontended lock"), (MANY, f"each of {MANY} locks at once")):
        count = counted.median_cost(at_once, testbed.rounds(3, 1))
        yield at_most(f"Redis' instructions for {what}", f"{number(count)} k", "", count, GOALS[at_once], "k")
        time_us = timed.median_cost(at_once, testbed.rounds(21, 3))
        yield without_goal(f"Redis' CPU time for {what}", f"{number(time_us)} µs")


GROUPS = [("cost of locks", lock_cost)]
