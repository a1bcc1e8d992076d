"""What the commands do with a store that has never been used."""

import pytest

from e2e.crew import PATIENCE_S, Crew
from e2e.replicas import Closing
from kit.clock import S, boottime_ns
from kit.sidecar import GAVEL, TIMING, run


@pytest.mark.parametrize("store", ["redis", "postgres", "etcd", "local"])
def test_nothing_waits_in_efficiency_mode(store: str, folder: str, closing: Closing, timely: object) -> None:
    env = {"GAVEL_STORE": Crew(store, folder, closing).route.url, "GAVEL_MODE": "efficiency"}
    began = boottime_ns()
    for line in "lock x", "job j --election a --once-per 1d", "exec a":
        done = run(GAVEL, *line.split(), "--standalone", "--", "echo", "ran", env=env, timeout=PATIENCE_S)
        assert (done.returncode, done.stdout) == (0, "ran\n"), done
    assert boottime_ns() - began < (2 if TIMING else 9) * S  # any of the waits would take 10 s
