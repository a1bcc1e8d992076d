"""Records the series on which tests/deploy/test_leader_unready_alert.py tests GavelLeaderUnready.

    cd tests && GAVEL_LONG=1 python3 -m e2e.monitoring.alerts.record

Real sidecars with the options of sidecar-patch.yaml play all scenes side by side, which takes 18 minutes. Record again
after a change to the times of a step down, or if the rule needs another series.
"""

import contextlib
import dataclasses
import os
import re
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import yaml

from e2e.monitoring.alerts.applications import Loop
from e2e.monitoring.alerts.deployment import Deployment
from e2e.monitoring.alerts.recording import CURE_S, END_S, FAULT_S, Recording, save
from e2e.monitoring.alerts.stores import PostgresWithStandby, Sentinels, SingleRedis, Store
from kit.json_http import UNREACHABLE
from kit.postgres_server import template
from kit.readme import PATCH, ROOT
from kit.sidecar import LONG, Sidecar

SERIES = re.compile(r'gavel_leader\{|gavel_condition\{.*"(unready|leaving)"|gavel_transitions_total\{.*"unready"')
LATE_MAX_S = 10


@dataclasses.dataclass
class Scene:
    replicas: int
    broken: int = 0            # on how many replicas the work fails, beginning with the leader
    piece_s: float = 0         # how long each piece takes, whether or not it fails
    first_count: int = 3       # of failures, when the application starts
    crashes: bool = False      # a failure kills the application, which restarts at once
    cure_s: int = CURE_S
    event: Callable[[Deployment], None] = Deployment.restart_applications  # happens at FAULT_S
    store: Callable[[str, ExitStack], Store] = SingleRedis


def roll_out_slowly(deployment: Deployment) -> None:
    """Goes on for longer than the alert waits."""
    for _ in range(8):
        deployment.roll_out()
        time.sleep(30)


def fail_over(deployment: Deployment) -> None:
    deployment.store.switch_over()


SCENES = {
    **{f"all-of-{n}-fail": Scene(n, n) for n in (2, 3, 5)},
    **{f"all-of-{n}-fail-counting-from-0": Scene(n, n, first_count=0) for n in (2, 3, 5)},
    **{f"all-of-{n}-fail-after-15s": Scene(n, n, piece_s=15) for n in (2, 3, 5)},
    "all-of-3-crash": Scene(3, 3, piece_s=5, crashes=True),
    "outage-of-2m": Scene(3, 3, cure_s=FAULT_S + 120),
    **{f"one-of-{n}-fails": Scene(n, 1) for n in (2, 3)},
    "one-of-2-fails-after-15s": Scene(2, 1, piece_s=15),
    "one-of-2-crashes": Scene(2, 1, piece_s=5, crashes=True),
    "rollouts": Scene(3, piece_s=15, event=roll_out_slowly),
    "redis-fails-over": Scene(3, piece_s=5, event=fail_over, store=Sentinels),
    "postgres-fails-over": Scene(3, piece_s=5, event=fail_over, store=PostgresWithStandby),
}


def application_of(scene: Scene, broken: set[Sidecar]) -> type[Loop]:
    class Worker(Loop):
        """The loop of guides/production.md."""

        failures = scene.first_count

        def ask(self, work: str) -> bool:
            return bool(self.sidecar.request(f"/v1/leader?work={work}&failing={self.failures >= 3}").status == 200)

        def step(self) -> bool:
            leads = self.ask("20s")
            if leads:
                time.sleep(scene.piece_s)
            fails = leads and self.sidecar in broken
            if fails and scene.crashes:
                self.failures = scene.first_count
                return False
            self.failures = self.failures + 1 if fails else 0
            self.ask("0s")
            return leads and not fails
    return Worker


def scrape(deployment: Deployment) -> dict[str, int]:
    samples = {}
    for pod in list(deployment.pods):
        with contextlib.suppress(*UNREACHABLE):
            samples.update({series.replace("{", f'{{pod="{pod.identity}",'): int(value)
                            for series, value in pod.metrics().items() if SERIES.match(series)})
    return samples


def record(folder: Path) -> None:
    scene = SCENES[folder.name]
    folder.mkdir()
    words = yaml.safe_load(Path(ROOT, PATCH).read_text())["spec"]["template"]["spec"]["initContainers"][0]["args"]
    broken: set[Sidecar] = set()
    recording: Recording = {}
    with ExitStack() as stack, ThreadPoolExecutor(1) as background:
        deployment = Deployment(folder, stack, None, scene.store(str(folder), stack), application_of(scene, broken),
                                tuple(words[words.index("billing") + 1:]))
        for _ in range(scene.replicas):
            deployment.add_pod()
        deployment.wait_working()
        began, late_s = time.monotonic(), 0.0
        for second in range(END_S + 1):
            time.sleep(max(0, began + second - time.monotonic()))
            if second == FAULT_S:
                leader = deployment.leader()
                broken.update(sorted(deployment.pods, key=lambda pod: pod is not leader)[:scene.broken])
                event = background.submit(scene.event, deployment)
            if second == scene.cure_s:
                broken.clear()
            samples = scrape(deployment)
            late_s = max(late_s, time.monotonic() - began - second)
            for series in recording.keys() | samples.keys():
                recording.setdefault(series, [None] * second).append(samples.get(series))
        event.result()
        deployment.wait_working()
    print(f"{folder.name}: samples were up to {late_s:.1f} s late", flush=True)
    assert late_s < LATE_MAX_S, "the host is too busy, which distorts the times"
    save(folder.name, recording)


def main() -> None:
    assert LONG, "set GAVEL_LONG=1, so that the sidecars have their default times"
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, ProcessPoolExecutor(len(SCENES)) as pool:
        os.chmod(folder, 0o755)  # for PostgreSQL
        template()  # made once, before the scenes need it
        list(pool.map(record, [Path(folder, name) for name in SCENES]))


if __name__ == "__main__":
    main()
