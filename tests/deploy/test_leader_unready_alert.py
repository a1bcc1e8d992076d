"""GavelLeaderUnready fires while the work fails on every replica, but not while one of them can do it.

promtool plays series that e2e/monitoring/alerts/record.py has recorded from real sidecars.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from deploy.rule_test import FIRING, INTERVALS, check_rule
from e2e.monitoring.alerts.recording import CURE_S, END_S, FAULT_S, FOLDER, load

SCENES = sorted(path.stem for path in FOLDER.glob("*.txt"))
PHASES = 5


def scraped(scene: str, scrape_s: int, phase: int) -> Iterator[dict[str, str]]:
    """With each phase, the scrapes begin at another second, and the pods are scraped in another order."""
    for series, values in load(scene).items():
        (pod,) = re.findall(r"pod-(\d+)", series)
        first = phase * (scrape_s // PHASES + 7 * int(pod)) % scrape_s
        samples = ["stale" if value is None else str(value) for value in values[first::scrape_s]]
        yield {"series": series.replace("billing", f"{scene}, phase {phase}"),
               "values": "_ " * first + f" _x{scrape_s - 1} ".join(samples)}


@INTERVALS
def test_only_work_that_fails_everywhere_raises_the_alert(tmp_path: Path, scrape_s: int, evaluation_s: int) -> None:
    """After any gap, the alert would wait another 5 minutes. So it hasn't flickered if it fires at both times."""
    failing = [f"{scene}, phase {phase}" for scene in SCENES if scene.startswith("all-of-") for phase in range(PHASES)]
    assert 0 < len(failing) < len(SCENES) * PHASES
    series = [one for scene in SCENES for phase in range(PHASES) for one in scraped(scene, scrape_s, phase)]
    check_rule(tmp_path, "GavelLeaderUnready", evaluation_s, {"recorded": series},
               [(FIRING, FAULT_S + 600, failing), (FIRING, CURE_S, failing), (FIRING, END_S, []),
                (f"count_over_time({FIRING}[{END_S}s])", END_S, failing)])
