"""From the store to the user's data: three replicas poll their sidecars, and charge invoices in PostgreSQL through
the guard. Whatever is frozen, killed, cut off or emptied, each invoice must be charged exactly once. And however
the leader's application fails, invoices must soon be charged again. A scheduled job is judged by its stored
runs in the same way.

GAVEL_LONG=1 runs for a minute on each store, times GAVEL_SOAK. GAVEL_SEED repeats the faults of an earlier run.
"""

import itertools
import os
import random

import pytest

from chaos.billing import Billing
from chaos.billing_application import BEFORE_GUARD, BEFORE_WRITE, POINTS
from chaos.billing_failures import Chain
from chaos.report_failures import Reports
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns
from kit.sidecar import LONG, SOAK
from kit.violation import Violation

pytestmark = pytest.mark.quick

SEED = os.environ.get("GAVEL_SEED") or str(random.randrange(10**9))


def run_round(billing: Billing) -> None:
    billing.random_faults()
    billing.freeze_anywhere()
    # Once, only the application freezes, and --ask-timeout must move leadership. That takes longer.
    alone = billing.random.choice(POINTS)
    for point in billing.random.sample(POINTS, len(POINTS)):
        outcome = billing.late_write(point, with_sidecar=point != alone)
        assert outcome == ("refused" if point == BEFORE_GUARD else "evicted"), point


@pytest.mark.parametrize("store", ["redis", pytest.param("postgres", marks=pytest.mark.full)])
def test_each_invoice_is_charged_once(folder: str, closing: Closing, store: str) -> None:
    print(f"GAVEL_SEED={SEED}")
    billing = Billing(folder, closing, store, SEED, guarded=True)
    end = boottime_ns() + 60 * SOAK * S
    try:
        run_round(billing)
        while LONG and boottime_ns() < end:
            run_round(billing)
        billing.finish()
    finally:
        billing.check()  # also after a timeout, which alone would get a second try


def test_without_the_guard_an_invoice_is_charged_twice(folder: str, closing: Closing) -> None:
    billing = Billing(folder, closing, "redis", SEED, guarded=False)
    assert billing.late_write(BEFORE_WRITE, with_sidecar=True) == "charged"
    with pytest.raises(Violation, match="charged twice.*charged by a replaced leader"):
        billing.check()


# Here the work hangs in `run` while the store is fine. The sidecar can't know that, so the calls need a deadline.
UNNOTICED = ("stuck", "run", "redis")
SAMPLE = [("frozen", "run", "redis"), ("stuck", "run", "postgres"), ("smaller_token", "http", "redis"), UNNOTICED]
CELLS = [pytest.param(*cell, marks=[pytest.mark.full] if cell in SAMPLE else [pytest.mark.full, pytest.mark.long])
         for cell in itertools.product(("killed", "frozen", "stuck", "smaller_token"), ("http", "socket", "run"),
                                       ("redis", "postgres"))]


@pytest.mark.parametrize("failure,way,store", CELLS)
def test_charging_resumes(folder: str, closing: Closing, failure: str, way: str, store: str) -> None:
    chain = Chain(folder, closing, store, way, deadlines=(failure, way, store) == UNNOTICED)
    try:
        getattr(chain, failure)()
    finally:
        chain.check()


@pytest.mark.full
@pytest.mark.parametrize("failure,store", [("broken", "postgres"), ("refused", "redis"),
                                           pytest.param("broken", "redis", marks=pytest.mark.long),
                                           pytest.param("refused", "postgres", marks=pytest.mark.long)])
def test_a_leader_whose_work_fails_hands_over(folder: str, closing: Closing, failure: str, store: str) -> None:
    chain = Chain(folder, closing, store, "http", failing=True)
    try:
        getattr(chain, failure)()
    finally:
        chain.check()


JOB_SAMPLE = [("broken", "http", "redis"), ("terminating", "client", "postgres"), ("killed", "command", "redis")]
JOB_CELLS = [pytest.param(*cell, marks=[pytest.mark.full, *([] if cell in JOB_SAMPLE else [pytest.mark.long])])
             for cell in itertools.product(("broken", "terminating", "killed"), ("http", "command", "client"),
                                           ("redis", "postgres"))]


@pytest.mark.parametrize("failure,way,store", JOB_CELLS)
def test_the_job_keeps_running(folder: str, closing: Closing, failure: str, way: str, store: str) -> None:
    reports = Reports(folder, closing, store, way)
    try:
        getattr(reports, failure)()
    finally:
        reports.check()
