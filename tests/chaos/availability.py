"""Judges the time with a leader while the store is slow or busy, but works.

There must be a leader for 98 % of the time, the handover apart. A gap is excused only if the host was late during
the lease that expired.
"""

import dataclasses
from collections.abc import Iterable, Sequence

SHARE_MIN = 0.98
Span = tuple[int, int]  # start, end


@dataclasses.dataclass(frozen=True)
class Period:
    """A time in which there must be a leader."""
    fault: str
    start: int
    end: int
    ttl_ns: int
    late: Sequence[Span] = ()  # when the host was so late that a renewal may have missed its deadline

    def gaps(self, grants: Iterable[Span]) -> list[Span]:
        """The times without a leader."""
        gaps, led_until = [], self.start
        for start, end in sorted([*grants, (self.end, self.end)]):
            if led_until < start <= self.end:
                gaps.append((led_until, start))
            led_until = max(led_until, end)
        return gaps

    def unexcused(self, gaps: Iterable[Span]) -> list[Span]:
        """A late host excuses a gap only if it was late during the lease that expired."""
        return [(start, end) for start, end in gaps
                if not any(since <= start < until + self.ttl_ns for since, until in self.late)]

    def share(self, gaps: Iterable[Span]) -> float:
        """The share of this period outside these gaps."""
        return 1 - sum(end - start for start, end in gaps) / (self.end - self.start)
