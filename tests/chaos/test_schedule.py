"""Rounds depend on the seed, and histories are recorded, read and reported correctly."""

import dataclasses
import json
import xml.etree.ElementTree

import pytest

from chaos import pair, zone_cuts  # noqa: F401 (adds its testbed)
from chaos.application import Poller, AttachedPoller, Attachment, Reporter
from chaos.faults import KINDS, UNRELAYED, of_store
from chaos.checker import S
from chaos.report import as_text, command, status
from chaos.schedule import STORE_TARGETS, plan
from chaos.history import read
from chaos.testbeds import TESTBEDS
from chaos.timeline import draw
from kit.clock import boottime_ns
from kit.history import Answer

STORES = tuple(TESTBEDS)


@pytest.mark.parametrize("store", STORES)
def test_rounds_depend_only_on_the_seed(store):
    rounds = [plan("7", n, store, True, 6, 1, 3) for n in range(80)]
    assert rounds == [plan("7", n, store, True, 6, 1, 3) for n in range(80)]
    assert rounds != [plan("8", n, store, True, 6, 1, 3) for n in range(80)]
    names = {p.kind.name for _, planned in rounds for p in planned}
    assert names == {k.name for k in of_store(store, True)}, "each kind occurs"
    for scenario, planned in rounds:
        assert len(planned) >= 2 and all(p.at + p.seconds <= 6.05 for p in planned)
        assert {p.kind.scenario for p in planned} <= {"", scenario}


@pytest.mark.parametrize("store", UNRELAYED)
@pytest.mark.parametrize("long_pauses", (False, True))
def test_no_other_fault_hits_a_server_during_a_cut_or_pause(store: str, long_pauses: bool) -> None:
    rounds = [[p.kind for p in plan("7", n, store, True, 6, 1, 3, cuts=True, long_pauses=long_pauses)[1]]
              for n in range(60)]
    of_zones = {*zone_cuts.CUTS, *(zone_cuts.PAUSES if long_pauses else [zone_cuts.BRIEF_PAUSE])}
    if store == "pair":
        of_zones = {*zone_cuts.CUTS, zone_cuts.REPLICA_ALONE_CUT_OFF}
    assert {kind for kinds in rounds for kind in kinds} - set(KINDS.values()) == of_zones
    beside = [kinds[1:] for kinds in rounds if kinds[0] in of_zones]
    assert len(beside) == 30 and any(beside)
    assert not any(kind.on in STORE_TARGETS for kinds in beside for kind in kinds)


def test_without_root_no_fault_needs_it():
    for store in STORES:
        kinds = of_store(store, False)
        assert len(kinds) >= 8 and not any(store in k.root for k in kinds)
    assert any(k.root for k in KINDS.values())


def lines(*events):
    start = [["run", "redis", "1", ""], ["fault", "sidecar killed", "pod-a", 3 * S, 4 * S]]
    return start + [["app", *e] for e in events]


def begin(number, interface, send, deadline, token=5, state="leader"):
    return ["begin", "answer", dict(
        id=number, interface=interface, state=state, token=token, first_send=send, begin=send + 1,
        first_receive=send + 1, last_send=send, last_receive=send + 1, deadline=deadline, late=0,
        count=1)]


@pytest.fixture
def read_events(tmp_path):
    def write_and_read(*events):
        path = tmp_path / "history.jsonl"
        path.write_text("".join(json.dumps(x) + "\n" for x in lines(*events)))
        return read(path)
    return write_and_read


def test_a_history_file_is_read_and_checked(read_events):
    events = [["pod-a", 0, *begin(1, "socket", S, 2 * S)],
              ["pod-a", 0, "more", 1, 4 * S, 4 * S + 1, 5 * S, 0, 300],
              ["pod-a", 0, *begin(2, "page", S, 2 * S)],
              ["pod-b", 0, *begin(1, "socket", 5 * S, 6 * S, token=6)]]
    good = read_events(*events)
    assert good.violations() == [] and good.checker.numbers()["leader answers"] == 302
    assert good.leader(0) == ("pod-b", 5 * S + 1)
    bad = read_events(*events, ["pod-c", 0, *begin(1, "http", 4 * S, 6 * S, token=7)])
    # pod-c leads at the same time as both others, and pod-b later has a lower token.
    assert sorted(v.kind for v in bad.violations()) == ["tokens fell", "two leaders", "two leaders"]
    around = "\n".join(bad.around(4 * S, 2 * S))
    assert "FAULT sidecar killed: pod-a" in around and "pod-c http: leader 7" in around
    stops = [["pod-a", 0, "stopped", 4 * S + 2],
             ["pod-b", 0, *begin(1, "socket", 4 * S + 3, 6 * S, token=6)]]
    assert [v.kind for v in read_events(*events[:3], *stops).violations()] == ["two leaders"]
    events[0] = ["pod-a", 0, *begin(1, "attached", S, 2 * S)]
    assert read_events(*events[:3], *stops).violations() == []
    again = read_events(["pod-a", 0, *begin(1, "http", 4 * S, 6 * S)])
    again.record("app", "pod-a", 1, *begin(1, "http", 5 * S, 7 * S))
    assert again.violations() == []
    again.record("started", "pod-a", 4 * S + 5)
    assert [v.kind for v in again.violations()] == ["shared token"]


def test_the_timeline_and_the_report(read_events):
    history = read_events(["pod-a", 0, *begin(1, "socket", S, 2 * S)],
                          ["pod-b", 0, *begin(1, "socket", 70 * S, 71 * S, token=6)],
                          ["pod-c", 0, *begin(1, "socket", 70 * S, 71 * S, token=7)])
    text = draw(history, ["pod-a", "pod-b", "pod-c"], 0, 80 * S, "a <heading> & more")
    xml.etree.ElementTree.fromstring(text)
    assert "pod-b leads with 6" in text and "sidecar killed" in text and "two leaders" in text
    found = {"store": "redis", "mode": "efficiency", "seed": "s", "lasted_s": 80,
             "asked_s": 15, "settings": ["3 sidecars", "other settings"],
             "skipped": ["no root"], "faults_without_effect": 2, "faults_skipped": 4,
             "faults": 1, "rounds": 1, "faults_by_kind": {"x": 1},
             "answers": 3, "answers_by_way": {"socket": 3}, "leader_answers": 3, "grants": 3,
             "writes_accepted": 0, "writes_refused": 0, "percent_with_leader": {},
             "two_masters": 0, "healing_not_judged": 0,
             "healed_within_s": {"median": 1, "most": 9}, "healed_later_than_on_a_quiet_host": 3,
             "host_late_ms": 0, "harness_failures": [],
             "violations": [dataclasses.asdict(v) | {"at_s": 70} for v in history.violations()]}
    text = as_text(found, history)
    assert "3 sidecars\n  other settings\n" in text
    assert "not counted: 2 without effect" in text
    assert "SKIPPED: no root" in text and "two leaders, 70 s after the start" in text
    assert "3 times this took longer than on a quiet host" in text
    assert "this run proves nothing: no write was accepted" in text
    assert text.endswith("To repeat: " + command("redis", "s", 15, "efficiency"))


GOOD_RUN = {"violations": [], "harness_failures": [], "leader_answers": 1, "writes_accepted": 1,
            "faults": 1, "rounds": 1, "healing_not_judged": 1, "asked_s": 60, "lasted_s": 61}


@pytest.mark.parametrize("change, expected", [
    ({}, 0), ({"rounds": 12, "healing_not_judged": 3}, 0), ({"rounds": 0}, 2), ({"faults": 0}, 2),
    ({"rounds": 12, "healing_not_judged": 4}, 2), ({"healing_not_judged": 2}, 2), ({"lasted_s": 59}, 2),
    ({"leader_answers": 0}, 2), ({"writes_accepted": 0}, 2), ({"harness_failures": ["x"]}, 2),
    ({"commits_unseen": True}, 2), ({"violations": ["x"], "harness_failures": ["x"], "rounds": 0}, 1)])
def test_the_exit_status(change, expected):
    assert status({**GOOD_RUN, **change}) == expected


class FakeReporter(Reporter):
    def __init__(self):
        super().__init__()
        self.events = []

    def write_event(self, *values):
        self.events.append(json.loads(json.dumps(values)))


def test_equal_answers_are_one_run():
    reporter = FakeReporter()
    for i in range(1, 1001):
        reporter.answer("socket", "leader", 5, i, i + 1, i + 50)
    reporter.answer("socket", "leader", 5, 2000, 2001, 2050)  # after the previous deadline
    reporter.answer("socket", "follower", 0, 2060, 2061, 0)
    reporter.answer("socket", "leader", 6, 2070, 2071, 2069)  # late
    runs = [s[2] for s in reporter.events if s[0] == "begin"]
    assert [(r["state"], r["token"], r["first_send"]) for r in runs] == [
        ("leader", 5, 1), ("leader", 5, 2000), ("follower", 0, 2060), ("leader", 6, 2070)]
    assert ["more", 1, 1000, 1001, 1050, 0, 1000] in reporter.events
    assert runs[3]["late"] == 1


def test_answers_before_and_after_the_end_of_an_attachment_are_separate_runs():
    reporter = FakeReporter()
    reporter.answer("attached", "leader", 5, 0, 1, 10**18)
    reporter.stop()
    reporter.answer("attached", "leader", 5, 1, 2, 10**18)  # was pending
    assert reporter.claims == {}
    after = reporter.stopped_at + 1
    reporter.answer("attached", "leader", 5, after, after + 1, 10**18)
    assert [s[0] for s in reporter.events] == ["begin", "stopped", "more", "begin"]
    assert reporter.claims == {(5, True): (10**18, after)}


def test_other_interfaces_are_not_affected_by_the_end_of_an_attachment():
    reporter = FakeReporter()
    reporter.answer("http", "leader", 5, 0, 1, 10**18)
    reporter.stop()
    assert reporter.claims == {(5, False): (10**18, 0)}
    after = reporter.stopped_at + 1
    reporter.answer("http", "leader", 5, after, after + 1, 10**18)
    assert [s[0] for s in reporter.events] == ["begin", "stopped"], "still the same run"


class Connection:
    """A connection on which every answer is the same."""
    def __init__(self):
        self.socket, self.requests = None, 0

    def connect(self, _):
        self.socket = self

    def ask(self):
        self.requests += 1

    def wait_reply(self):
        now = boottime_ns()
        return "leader", Answer("a", now, now, True, 5, now + S), True

    def close(self, _):
        self.socket = None


def test_which_answers_belong_to_the_attachment():
    reporter = FakeReporter()
    attachment = Attachment(reporter, "", None)
    spec = {"replica": "a", "way": "socket", "address": ""}
    outside, inside = Poller(reporter, spec, attachment), AttachedPoller(reporter, spec, attachment)
    for poller in (outside, inside):
        poller.target = Connection()

    def interfaces():
        outside()
        inside()
        used = [s[2]["interface"] for s in reporter.events if s[0] == "begin"]
        reporter.events.clear()
        reporter._open.clear()
        return used

    assert interfaces() == ["socket"], "no application is attached"
    attachment.number = attachment.confirmed = 1
    assert interfaces() == ["socket", "attached"], "the first connection is older than the attachment"
    outside.lost()
    assert interfaces() == ["socket, attached", "attached"]
    attachment.resigning = True
    requests = outside.target.requests
    assert interfaces() == [] and outside.target.requests == requests, "could overtake the resignation"
    attachment.resigning, attachment.number, attachment.confirmed = False, 0, 0
    assert interfaces() == ["socket"], "the attachment has ended"
    attachment.number = 2
    assert interfaces() == ["socket"], "the connection is older than the new attachment"
    outside.lost()
    assert interfaces() == ["socket, attached"], "the application may already be attached"
