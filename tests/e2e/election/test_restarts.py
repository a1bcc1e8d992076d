"""Only the sidecar restarts, as after a failed liveness probe. Its application keeps running and
still trusts the last answer. The sidecars use the arguments from the shipped manifest."""

from __future__ import annotations

import os
import statistics

import yaml

from kit.clock import MS, boottime_ns, wait_until
from kit.readme import ROOT
from kit.sidecar import LONG, SOAK

RESTARTS = 15 * SOAK if LONG else 5
QUICK = () if LONG else ("--ttl", "2s", "--valid-for", "500ms")  # else with gavel's defaults


def shipped_options() -> list[str]:
    """What the manifest passes to `gavel run`."""
    path = os.path.join(ROOT, "deploy", "kubernetes", "base", "deployment.yaml")
    with open(path, encoding="utf-8") as f:
        containers = yaml.safe_load(f)["spec"]["template"]["spec"]["initContainers"]
    command, *options = next(c["args"] for c in containers if c["name"] == "gavel")
    assert command == "run"
    return options


def test_restarted_sidecar_waits_for_its_validity(start, sample):
    pods = [start(f"pod-{i}", *QUICK, *shipped_options(), fixed_port=True) for i in "abc"]
    sampler = sample(pods)
    gaps = []
    for _ in range(RESTARTS):
        leader = wait_until(lambda: [p for p in pods if p.leads()], 30, "a leader")[0]
        wait_until(lambda: any(p.state() == "follower" for p in pods), 30, "a follower")
        since = boottime_ns()
        assert leader.stop() == 0
        assert leader.event("drained") and not leader.event("left-to-lapse"), leader.log()
        taken = sampler.wait_for_leader(since, besides=(leader.identity,))
        gaps.append((taken.receive - since) // MS)
        leader.start()
    sampler.stop()  # fails if an answer was still valid when another replica led
    print(f"\n{RESTARTS} restarts, without a leader for {statistics.median(gaps)} ms (median), "
          f"{max(gaps)} ms at most")
