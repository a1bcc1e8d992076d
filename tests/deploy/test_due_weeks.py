"""Two weeks of schedules with gaps, which must raise no alert. A real sidecar gets the calls, while its clock jumps
from hour to hour. Then promtool plays its metrics to the shipped rules."""

import calendar
import time
from collections.abc import Container
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from deploy.rule_test import check_rule
from deploy.test_monitoring import alerts
from kit.clockshim import ClockShim
from kit.http_jobs import delete, post, verdict
from kit.sidecar import Sidecar

pytestmark = pytest.mark.long

HOUR_S = 3600
SAMPLE_S = 300
MONDAY = calendar.timegm((2035, 1, 1, 0, 0, 0))
DAYS = range(15)
WEEKDAYS = [day for day in DAYS if day % 7 < 5]


class Schedule(NamedTuple):
    days: Container[int]  # on which the job is called
    hours: Container[int]
    once_per: str
    due: str
    overdue_after: str
    runs: int


# Each has an election of this name.
SCHEDULES = {
    "nine": Schedule(DAYS, range(24), "1d", "09:00Z", "27h", runs=16),
    "seventeen": Schedule(DAYS, range(24), "1d", "17:00Z", "27h", runs=16),
    "nine-and-seventeen": Schedule(DAYS, (9, 17), "8h", "09:00Z", "18h", runs=30),
    "weekdays-once": Schedule(WEEKDAYS, [2], "1d", "02:00Z", "75h", runs=11),
    "weekdays-all-day": Schedule(WEEKDAYS, range(24), "1d", "02:00Z", "75h", runs=14),  # Monday also runs Sunday's
    "broken": Schedule(set(DAYS) - {3}, [2], "1d", "02:00Z", "27h", runs=14),  # shows that the rules can fire here
}
EXPECTED = {"GavelJobLost": ["broken"], "GavelJobOverdue": ["broken"]}


def call_jobs(pod: Sidecar, day: int, hour: int) -> list[str]:
    """Returns those that have run."""
    ran = []
    for name, schedule in SCHEDULES.items():
        if day in schedule.days and hour in schedule.hours:
            reply = post(pod, election=name, once_per=schedule.once_per, due=schedule.due,
                         overdue_after=schedule.overdue_after)
            if verdict(reply) != "409 done":
                assert (reply.status, delete(pod, reply, election=name)) == (200, 204)
                ran.append(name)
    return ran


def scrape(pod: Sidecar) -> dict[str, str]:
    """promtool's clock starts at 0."""
    return {name: str(value - MONDAY if "_timestamp_" in name else value)
            for name, value in pod.metrics().items() if name.startswith("gavel_job_")}


@pytest.fixture(scope="module")
def series(tmp_path_factory: pytest.TempPathFactory) -> list[dict[str, str]]:
    folder = tmp_path_factory.mktemp("weeks")
    clock = ClockShim(folder)
    ran, scrapes = [], []
    with closing(Sidecar(str(folder), f"local:{folder}/locks", elections=SCHEDULES, env=clock.env,
                         options=("--http-jobs", "--mode", "efficiency", "--drain", "none"))) as pod:
        for hour in range(24 * len(DAYS)):
            clock.step(MONDAY + hour * HOUR_S - time.time())
            ran += call_jobs(pod, *divmod(hour, 24))
            scrapes.append(scrape(pod))
    assert {name: ran.count(name) for name in SCHEDULES} == {name: each.runs for name, each in SCHEDULES.items()}
    return [{"series": name, "values": " ".join(values.get(name, "stale") for values in scrapes
                                                for _ in range(HOUR_S // SAMPLE_S))}
            for name in set().union(*scrapes)]


@pytest.mark.parametrize("alert", [alert for alert in alerts() if alert.startswith("GavelJob")])
def test_a_gap_in_a_schedule_raises_no_alert(alert: str, series: list[dict[str, str]], tmp_path: Path) -> None:
    """None may even be pending."""
    expected = (f"count_over_time(ALERTS[{len(DAYS)}d])", len(DAYS) * 24 * HOUR_S - SAMPLE_S, EXPECTED.get(alert, []))
    check_rule(tmp_path, alert, SAMPLE_S, {"two weeks": series}, [expected], SAMPLE_S)
