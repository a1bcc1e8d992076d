"""The cells of the map, the time without work that safety needs in each, and when a result is right.

All times are seconds, with gavel's default settings. test_map.py checks that the simulator has the same bounds.
"""

import dataclasses
from typing import NamedTuple

from sim.check_map import OVER_BOUND_S

TTL_S, MARGIN_S, VALID_S = 10, 2, 2
RENEWAL_S = TTL_S / 3

STORES = {"redis": "Redis", "postgres": "PostgreSQL"}
DURATIONS = (*range(1, 17), 25)
# "link" is the leader's link to the store, and "store" means the links of both replicas. A held link delivers its
# data late. A refused one closes its connections, and accepts no new ones. For resets, the seconds lie between two.
FAULTS = {"link-held": DURATIONS, "link-refused": DURATIONS, "store-held": DURATIONS, "store-refused": DURATIONS,
          "sidecar-frozen": DURATIONS, "pod-frozen": DURATIONS,
          "resets-1": (0,), "resets-2": (1, 2, 4, 8), "resets-3": (1, 2, 4, 8)}
# PostgreSQL's commits hang while it answers reads. The cells of this fault are counted separately.
HANG = "commits-hang"
# The standby is healthy, or its application never started, or it is healthy and the leader has announced work.
SITUATIONS = ("healthy", "dead", "work")
# The age of the lease when the fault begins: just after a renewal, or just before one.
PHASES = {"early": 0.25, "late": RENEWAL_S - 0.3}


class Cell(NamedTuple):
    store: str
    fault: str
    situation: str
    phase: str
    seconds: int

    def __str__(self) -> str:
        return " ".join(map(str, self))

    @property
    def resets(self) -> int:
        return int(self.fault[-1]) if self.fault.startswith("resets") else 0

    def bound(self, age: float) -> float:
        """The time from the end of the leader's last yes until somebody may safely work again."""
        if self.resets:
            return 0  # the link is back at once, and nobody else may lead while the lease runs
        postgres = self.store == "postgres"
        session_ends = postgres and self.fault.endswith("refused")
        stops = TTL_S - MARGIN_S - age
        if self.fault == "pod-frozen":
            stops = 0
        elif self.fault == "sidecar-frozen" or session_ends:
            stops = VALID_S
        resumes: float = self.seconds  # when the leader is back, the record shows that nobody came after it
        if not self.fault.startswith(("store", HANG)) and self.situation != "dead":
            expiry = TTL_S - age + (MARGIN_S if postgres else 0)  # PostgreSQL ends a silent session after ttl + margin
            resumes = min(resumes, TTL_S if session_ends else expiry)
        return max(0, resumes - stops)


CELLS = [Cell(store, fault, situation, phase, seconds) for store in STORES for fault, durations in FAULTS.items()
         for situation in SITUATIONS for phase in PHASES for seconds in durations]
CELLS += [Cell("postgres", HANG, situation, phase, seconds)
          for situation in SITUATIONS for phase in PHASES for seconds in DURATIONS]


@dataclasses.dataclass(frozen=True)
class Result:
    cell: Cell
    age: float  # of the lease when the fault really began
    gap: float  # the time without work
    moved: bool = False  # the standby has led
    overlap: float = 0  # both applications had a valid yes
    work_overlap: float = 0  # the standby had a yes during the leader's announced work
    lag: float = 0  # the longest delay of the benchmark or the server
    tries: tuple[float, ...] = ()  # the gaps of all undisturbed trials, in their order

    @property
    def bound(self) -> float:
        return self.cell.bound(self.age)

    @property
    def complaints(self) -> list[str]:
        """Empty if the result is right."""
        work_should_stay = self.cell.resets > 0 or self.cell.fault == HANG or self.age + self.cell.seconds < TTL_S - 1
        checks = {"slow": self.gap > self.bound + OVER_BOUND_S, "two-leaders": self.overlap > 0,
                  "work-handed-over": self.work_overlap > 0 and work_should_stay}
        return [name for name, failed in checks.items() if failed]
