"""A wrong outcome gets a second try only on a host that was late."""

import contextlib

import pytest

from kit.clock import MS
from kit.latency import Latency
from kit.violation import is_slowness


@pytest.mark.parametrize("late_ms, excused", [(0, False), (100, False), (101, True)])
def test_only_a_late_host_excuses_a_wrong_outcome(late_ms: int, excused: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    with contextlib.closing(Latency()) as latency:
        monkeypatch.setattr(latency, "worst_ns", lambda start, end: late_ms * MS)
        latency.expect(True, 1, "wrong")
        with pytest.raises(AssertionError, match="wrong") as failure:
            latency.expect(False, 1, "wrong")
    assert is_slowness(failure.value) == excused
