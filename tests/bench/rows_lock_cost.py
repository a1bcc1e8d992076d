"""What an uncontended lock and its release cost Redis, beside gavel 0.4.0.

Each version has its own server, and a sidecar with the defaults. The figures cover the whole server. Callgrind counts
its instructions, which leaves out the kernel. The CPU time includes the kernel, and is from servers without callgrind.
"""

import itertools
import os
import pathlib
import re
from collections.abc import Iterator

from bench.figures import Row, Skipped, at_most, median, number, ratios, without_goal
from bench.rows_locks import MANY
from bench.testbed import Testbed, cpu_ns, need
from kit.locker import Locker
from kit.readme import ROOT
from kit.redis_server import Redis
from kit.sidecar import GAVEL, run

OLD_VERSION = "0.4.0"
OLD_GAVEL = f"{ROOT}/build/{OLD_VERSION}/gavel"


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


class Version:
    def __init__(self, testbed: Testbed, binary: str, server: type[TimedRedis | CountedRedis]) -> None:
        self._redis = testbed.closing(server(f"{testbed.folder}/redis-{testbed.sidecars}"))
        self._locker = testbed.closing(Locker(testbed.sidecar(store=self._redis.url, binary=binary).socket_path))
        self._names = (f"invoice:{i}" for i in itertools.count())
        self._locker.ask("first")  # so that all new tables open together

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


def compare(versions: list[Version], at_once: int, rounds: int, unit: str) -> tuple[str, str, float]:
    """One more round goes first, in which the table opens."""
    costs = [[version.cost(at_once) for version in versions] for _ in range(1 + rounds)]
    ours, old = zip(*costs[1:])
    return (f"{number(median(ours))} {unit}", f"{number(median(old))} {unit}, gavel {OLD_VERSION}",
            median(ratios(ours, old)))


def lock_cost(testbed: Testbed) -> Iterator[Row]:
    need("valgrind", "valgrind")
    if not os.path.exists(OLD_GAVEL) or OLD_VERSION not in run(OLD_GAVEL, "--version").stdout.split():
        raise Skipped(f"{OLD_GAVEL} is not gavel {OLD_VERSION}: see tests/setup/build_old.sh")
    counted = [Version(testbed, binary, CountedRedis) for binary in (GAVEL, OLD_GAVEL)]
    timed = [Version(testbed, binary, TimedRedis) for binary in (GAVEL, OLD_GAVEL)]
    for at_once, what in ((1, "an uncontended lock"), (MANY, f"each of {MANY} locks at once")):
        yield at_most(f"Redis' instructions for {what}", *compare(counted, at_once, testbed.rounds(3, 1), "k"), 0.6)
        ours, old, ratio = compare(timed, at_once, testbed.rounds(21, 3), "µs")
        yield without_goal(f"Redis' CPU time for {what}", ours, old, f"{number(ratio)} ×")


GROUPS = [("cost of locks", lock_cost)]
