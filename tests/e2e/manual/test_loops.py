"""Judges the manual's loops by what their user would notice. clients/test_examples.py has the other languages.

Each case is one situation. The loops go through it side by side, each in its own election, and print their figures.
"""

import math
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from e2e.manual.loops import OUTAGE_S, RESUMES_WITHIN_S, Loop, Pair, printed_loops
from e2e.support.crew import PATIENCE_S, ctl, members_of, wait_change
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.redis_server import Redis
from kit.violation import in_time

POD = ("--ask-timeout", "10s", "--app-timeout", "10s")


def require_app(loop: Loop) -> tuple[str, ...]:
    """A loop over HTTP would never lead with this option."""
    return ("--require-app",) if loop.attaches else ()


def short_outage(pair: Pair, _: Loop, options: tuple[str, ...] = (), standby_works: bool = False) -> float:
    pair.add(options)
    pair.add(options, has_application=standby_works)
    return pair.outage(OUTAGE_S)


def warm_up(pair: Pair, loop: Loop) -> float:
    """The work fails for its first 15 s after each takeover."""
    for _ in range(2):
        pair.add(POD + require_app(loop), WARM_UP_S="15")
    return pair.seconds_until_work(120)


def long_outage(pair: Pair, loop: Loop) -> float:
    """Returns the factor by which the preferred replica then waits longer. Only another leader shows that."""
    options = ("--preempt", "10s", *require_app(loop))
    preferred = pair.add((*options, "--priority", "1"))
    other = pair.add(options)
    pair.outage(65)

    def factor() -> int:
        if preferred.leads():
            ctl(preferred, "resign")
        member = members_of(other)[preferred.identity]
        return 2 ** int(member["doublings"]) if member["condition"] == "ready" and other.leads() else 0
    return float(wait_until(factor, PATIENCE_S, "the preferred replica waits for its turn", poll=0.5))


class Situation(NamedTuple):
    play: Callable[[Pair, Loop], float]
    limit: float
    limit_with_failing: float  # the guide to polling names the prices of `failing`
    figure: str = "work resumes after {:.1f} s"
    store: str = "redis"


OUTAGE = Situation(short_outage, RESUMES_WITHIN_S, RESUMES_WITHIN_S)


@pytest.mark.parametrize("situation", [
    pytest.param(OUTAGE, id="empty-standby"),
    pytest.param(OUTAGE._replace(store="postgres"), id="empty-standby-postgres", marks=pytest.mark.long),
    pytest.param(OUTAGE._replace(play=partial(short_outage, options=POD)), id="empty-standby-pod",
                 marks=pytest.mark.long),
    pytest.param(OUTAGE._replace(play=partial(short_outage, options=POD, standby_works=True)), id="healthy-standby",
                 marks=pytest.mark.long),
    pytest.param(Situation(warm_up, 30, math.inf, "work begins after {:.1f} s"), id="warm-up", marks=pytest.mark.long),
    pytest.param(Situation(long_outage, 2, math.inf, "--preempt waits {:.0f} times as long"), id="long-outage",
                 marks=pytest.mark.long)])
def test_each_printed_loop(situation: Situation, folder: str, closing: Closing, request: pytest.FixtureRequest) -> None:
    store, loops = request.getfixturevalue(situation.store).url, printed_loops()

    def play(name: str) -> None:
        loop = loops[name]
        figure = situation.play(Pair(Path(folder, name), store, closing, loop.command), loop)
        outcome = f"{request.node.callspec.id}, {name}: {situation.figure.format(figure)}"
        print(outcome)
        in_time(figure <= (situation.limit_with_failing if loop.sends_failing else situation.limit), outcome)

    with ThreadPoolExecutor(len(loops)) as threads:
        list(threads.map(play, loops))


@pytest.mark.long
def test_a_broken_client_that_reports_is_replaced(folder: str, redis: Redis, closing: Closing) -> None:
    """members/test_failing_work.py does this for the loops over HTTP."""
    pair = Pair(Path(folder, "client"), redis.url, closing, printed_loops()["client-reporting"].command)
    broken = pair.add((), WARM_UP_S="inf")
    pair.add(())
    seconds = pair.seconds_until_work()
    print(f"work begins after {seconds:.1f} s")
    in_time(seconds < 25, f"the takeover took {seconds:.1f} s")
    assert wait_change(broken, int(pair.tokens()[0]))["why"] == "work-failing"


@pytest.mark.long
def test_a_leader_that_crashes_in_each_piece_is_replaced(folder: str, redis: Redis, closing: Closing) -> None:
    """It is back within a second, so --ask-timeout never notices. test_production.py has the other loops."""
    pair = Pair(Path(folder, "readme"), redis.url, closing, printed_loops()["readme"].command)
    broken = pair.add(POD, CRASHES="1")
    pair.add(POD)

    def tokens() -> list[str]:
        pair.restart_ended_applications()
        return pair.tokens()
    token = wait_until(tokens, PATIENCE_S, "the other replica works", poll=1)[0]
    assert wait_change(broken, int(token))["why"] == "work-failing"
