"""A poll of the jobs' records sends a digest, and gets the records only if they have changed."""

import time

import pytest

from e2e.support.crew import PATIENCE_S
from e2e.support.polled_jobs import PolledJobs
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.many_jobs import HOUR_MS

pytestmark = pytest.mark.quick
KEY = "gavel:{default/a}:jobs"


class OnRedis(PolledJobs):
    def __init__(self, folder: str, closing: Closing) -> None:
        super().__init__("redis", folder, closing)

    def read(self) -> str:
        return str(self.server.cli("HGET", KEY, "job.import") or "")

    def write(self, text: str) -> None:
        self.server.cli("HSET", KEY, "job.import", text)

    def empty(self) -> None:
        self.server.cli("FLUSHALL")


class OnPostgres(PolledJobs):
    def __init__(self, folder: str, closing: Closing) -> None:
        super().__init__("postgres", folder, closing)

    def read(self) -> str:
        return str(self.server.sql("SELECT record FROM gavel_job WHERE name = 'job.import'"))

    def write(self, text: str) -> None:
        self.server.sql(f"UPDATE gavel_job SET record = '{text}' WHERE name = 'job.import'")

    def empty(self) -> None:
        self.server.sql("TRUNCATE gavel_job")


@pytest.mark.parametrize("kind", [OnRedis, OnPostgres])
def test_the_next_poll_restores_a_lost_run(kind: type[OnRedis | OnPostgres], folder: str, closing: Closing) -> None:
    """First the store falls back to the run before, as after a failover. Then it loses everything."""
    jobs = kind(folder, closing)
    jobs.run(time.time_ns() // 1_000_000 - HOUR_MS)
    earlier = jobs.read()
    jobs.run()
    last_due = jobs.read().split()[1]
    for lose in (lambda: jobs.write(earlier)), jobs.empty:
        jobs.wait_until_polls_return_no_records()
        began = len(jobs.events)
        lose()
        lost = len(jobs.events)
        wait_until(lambda: last_due in jobs.read().split()[1:2], PATIENCE_S, "the run is back", poll=0.1)
        assert jobs.events[lost:jobs.events.index("write", began)].count("poll") <= 1, jobs.events


def test_a_redis_without_sha1hex_returns_the_records(folder: str, closing: Closing) -> None:
    jobs = OnRedis(folder, closing)
    jobs.relay.edit = lambda _, data: data.replace(b"redis.sha1hex", b"redis.missing")
    jobs.server.cli("SCRIPT", "FLUSH")
    jobs.run()
    jobs.events.clear()
    wait_until(lambda: jobs.events.count("texts") >= 5, PATIENCE_S, "each poll returns them", poll=0.1)
