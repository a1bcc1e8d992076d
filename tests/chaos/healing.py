"""Decides whether a candidate led soon enough after a round of faults, or the host was too slow to tell.

A replica must lead again after each round of faults (6 s), within 4 x the longest ttl + 34 s at the very most. A
late host excuses a missing leader only if it left no 4 x ttl + 4 s in a row to lead in.
"""

import enum

from kit.clock import S

TOLERANCE_NS = 30 * S  # added to the expected maximum
PATIENCE = 4           # wait this many times as long if the host is too slow


class Outcome(enum.Enum):
    WAITING = 0
    LED = 1
    FAILED = 2
    UNDECIDED = 3


def until_ns(at, bound_ns):
    return at + bound_ns + TOLERANCE_NS


def longest_quiet_ns(start, end, late):
    """The longest interval in which the host was not late. `late` lists the others as (since, until)."""
    longest = 0
    for since, until in sorted(late):
        longest = max(longest, min(since, end) - start)
        start = max(start, until)
    return max(longest, end - start)


def check(at, now, led, bound_ns, late):
    """All faults ended at `at`, and a candidate led at `led` (None: not yet). On a quiet host this takes
    at most `bound_ns`, so lateness is an excuse only if there was no quiet interval of that length."""
    until = until_ns(at, bound_ns)
    if led is not None and led <= until:
        return Outcome.LED
    end = now if led is None else led
    if end <= until:
        return Outcome.WAITING
    if longest_quiet_ns(at, end, late) >= bound_ns:
        return Outcome.FAILED
    if led is None and now <= at + PATIENCE * (until - at):
        return Outcome.WAITING
    return Outcome.UNDECIDED
