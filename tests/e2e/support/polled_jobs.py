"""A sidecar with finished jobs, behind a relay that watches it poll their records."""

from e2e.support.crew import PATIENCE_S, Crew
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.many_jobs import HOUR_MS, run_all
from kit.relay import REQUEST
from kit.sidecar import GAVEL

IN_EACH_POLL = b"jobs.0"
IN_EACH_RECORD = f" {HOUR_MS} 60000 ".encode()  # the period and the lease


class PolledJobs:
    def __init__(self, store: str, folder: str, closing: Closing, binary: str = GAVEL) -> None:
        crew = Crew(store, folder, closing, ttl_s=1)
        assert crew.store
        self.server, route = crew.store.server, crew.store.route()
        (self.relay,) = route.relays
        self.relay.tap = self._tap
        self.events: list[str] = []  # "poll", "write", or "texts" for a reply with records
        self.pod = crew.add("pod-a", "--members", "off", binary=binary, route=route)

    def _tap(self, direction: str, data: bytes, _: int) -> None:
        if IN_EACH_RECORD in data:
            self.events.append("write" if direction == REQUEST else "texts")
        elif direction == REQUEST and IN_EACH_POLL in data:
            self.events.append("poll")

    def run(self, at_ms: int | None = None) -> None:
        assert run_all(self.pod, ["import", "export"], at_ms) == 2

    def wait_until_polls_return_no_records(self) -> None:
        self.events.clear()
        wait_until(lambda: self.events[-4:] == ["poll"] * 4, PATIENCE_S, "the polls return no records", poll=0.05)
