"""Jobs that name their due time, in every client."""

import json
import time
from collections.abc import Callable, Sequence

import pytest

from clients.languages import ATTACHES, LANGUAGES, Program
from clients.test_clients import built  # noqa: F401
from clients.test_jobs import RETRY_GAP_S, Caller, callers, replicas  # noqa: F401
from kit.readme import text_of
from kit.sidecar import Sidecar

Callers = Callable[..., list[Caller]]
Call = Callable[..., list[Program]]
DUE = "2026-01-08T01:00:00.000Z"
NAMED = {"JOB_DUE": "2026-01-08 02:00+01:00", "JOB_PERIOD_MS": "86400000"}


@pytest.fixture
def call(program: Callable[..., Program]) -> Call:
    """call(pod, VARIABLE=...) calls a job in each language. Each has an election of its own."""
    def start(pod: Sidecar, languages: Sequence[str] = LANGUAGES, **env: str) -> list[Program]:
        clients = [program(x, pod.socket_path, x, env=env) for x in languages]
        for client in clients:
            client.send("job")
        return clients
    return start


def finish(clients: list[Program], result: str) -> None:
    for client in clients:
        assert client.wait_for("working")[2:] == [DUE], client.language
        client.send("finish")
        assert client.wait_for("job")[1] == result, client.language


def test_later_calls_repeat_the_work_unless_retries_is_0(replicas: Callable[..., list[Sidecar]],  # noqa: F811
                                                         call: Call) -> None:
    first, second, _ = replicas(*LANGUAGES)
    once = {"JOB_NAME": "once", "JOB_RETRIES": "0", **NAMED}
    finish(call(first, FAILS="1", **NAMED) + call(first, FAILS="1", **once), "failed")
    time.sleep(RETRY_GAP_S)
    skipping, repeating = call(second, **once), call(second, **NAMED)
    finish(repeating, "true")
    for client in skipping:
        client.wait_for("job", "failed" if client.language == "sh" else "false")  # gavelctl exits with 1
        assert not client.lines("working"), client.language
    for client in repeating:
        client.send("job")
        client.wait_for("job", "false")


def test_a_run_keeps_its_due_time_when_its_sidecar_restarts(replicas: Callable[..., list[Sidecar]],  # noqa: F811
                                                            call: Call) -> None:
    """The next due time has come by then."""
    pod = replicas(*LANGUAGES)[0]
    clients = call(pod, JOB_DUE="00:00Z", JOB_PERIOD_MS="12000")
    dues = [client.wait_for("working")[2] for client in clients]
    pod.kill9()
    pod.wait()
    time.sleep(12 - time.time() % 12)
    pod.start()
    for client, due in zip(clients, dues):
        client.send("finish")
        client.wait_for("job", "true")
        (run,) = json.loads(pod.ask(f"runs import {client.language}"))["runs"]
        assert run["state"] == "succeeded", client.language
        client.send("job")
        assert client.wait_for("working", count=2)[2] > due, client.language
        client.send("finish")
        client.wait_for("job", "true", count=2)


def test_retries_of_0_are_sent_only_with_a_due_time(callers: Callers) -> None:  # noqa: F811
    """Without one, 0 is the default, and a sidecar that doesn't know the option would refuse it."""
    for caller in callers(b"done pod-b 3000\n", JOB_RETRIES="0"):
        assert caller.end() == (["false"], []), caller.language


@pytest.mark.parametrize("due, shown", [("", ""), ("02:00,overlap", "02:00,overlap"), ("02:00\n", "02:00"),
                                        ("1" * 48, "1" * 48)], ids=["empty", "comma", "newline", "long"])
def test_a_due_time_that_would_break_the_request_is_not_sent(callers: Callers, due: str,  # noqa: F811
                                                             shown: str) -> None:
    assert "JOB_DUE_TEXT_SIZE = 48;" in text_of("sidecar/jobs/due.h")
    for caller in callers(b"done pod-b 3000\n", ATTACHES, JOB_DUE=due):
        error = " ".join(caller.program.wait_for("job"))
        assert "1 to 47" in error and f'due "{shown}' in error.replace("'", '"'), (caller.language, error)
        assert not caller.fake.received, caller.language


def test_a_wrong_due_time_gets_the_sidecar_s_message(start: Callable[..., Sidecar], call: Call) -> None:
    """The longest name, due time and options still fit into a request."""
    pod = start("pod-a", elections=ATTACHES)
    due = "x" * 47
    for client in call(pod, ATTACHES, JOB_DUE=due, JOB_NAME="n" * 200, JOB_OPTIONS="1", JOB_RETRIES="0"):
        error = " ".join(client.wait_for("job", "undecided", timeout=30))
        assert f"due={due}: is not valid; use a time" in error, (client.language, error)


def test_a_sidecar_that_lacks_an_option_must_be_upgraded_first(callers: Callers) -> None:  # noqa: F811
    usage = b"job NAME ID AT_MS PERIOD_MS 0|1[,overlap][,overdue=MS][,retries=N] [ELECTION]"
    for caller in callers(b"error bad-request a job request must be " + usage + b"\n", ATTACHES, **NAMED):
        error = " ".join(caller.program.wait_for("job", "undecided", timeout=30))
        assert error.endswith("doesn't know the option due; upgrade the sidecar"), (caller.language, error)
