"""What maintenance and faults of a replicated store cost, beyond the time in which the store itself takes no writes."""

import argparse
import functools
import multiprocessing
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor

from bench.failover_stores import STORES
from bench.failover_trial import EVENTS, Kind, Outcome, run_trial
from bench.figures import Row, Skipped, at_most, median, none_of, skipped, without_goal
from bench.testbed import Testbed, need
from kit.netns import can_make_networks
from kit.patroni import HAPROXY
from kit.sidecar import clean_env

# The stores take turns, because a crowd that reconnects to PostgreSQL can starve a Redis beside it.
AT_ONCE = {"patroni": 2, "synchronous": 2, "sentinel": 5, "cluster": 6}
LATER_S = 1.5
MOVED_PERCENT = 100 * 2 / 60
ROUNDS = {("patroni", "switchover"): 5, ("sentinel", "dead-primary"): 5}  # for 60 leaders in announced work
CONTROL = "Sentinel, --redis-wait-replicas 0, cut-zone"  # must overlap, or the benchmark is blind


def safety_row(name: str, outcomes: list[Outcome]) -> Row:
    what = f"{name}: elections with an overlap"
    row = none_of(what, sum(o.two_leaders > 0 or o.two_holders > 0 for o in outcomes), len(outcomes))
    if name == CONTROL and not any(o.two_leaders > 0 and o.two_holders > 0 for o in outcomes):
        return skipped(what, "failed: the expected overlap was not seen")
    if row.share:
        row.ours += (f", two leaders for up to {max(o.two_leaders for o in outcomes):.1f} s"
                     f", two holders for up to {max(o.two_holders for o in outcomes):.1f} s")
    return row if outcomes[0].advised else without_goal(what, row.ours)


def rows_of(name: str, outcomes: list[Outcome]) -> Iterator[Row]:
    polling, earlier, working = ([o for o in outcomes if o.kind is kind]
                                 for kind in (Kind.POLLING, Kind.EARLIER, Kind.WORKING))
    extras = [o.extra for o in polling]
    extra = median(extras)
    yield without_goal(f"{name}: extra time without work", f"{extra:.1f} s ({min(extras):.1f} to {max(extras):.1f})",
                       f"{median([o.outage for o in polling]):.1f} s without writes")
    if earlier:
        before = median([o.extra for o in earlier])
        yield at_most(f"{name}: beside the other build", f"{extra:.1f} s", f"{before:.1f} s",
                      max(0, extra - before), LATER_S, "s more")
    if working:
        moved = sum(o.moved for o in working)
        yield at_most(f"{name}: leaders that moved during announced work", f"{moved} of {len(working)}", "",
                      100 * moved / len(working), MOVED_PERCENT, "%")
    yield without_goal(f"{name}: held locks that were lost", f"{sum(o.lock_lost for o in polling)} of {len(polling)}")
    ours = polling + working
    yield safety_row(name, ours)
    yield none_of(f"{name}: elections whose work or lock didn't resume", sum(not o.resumed for o in ours), len(ours))


def rows_of_trials(store: str, event: str, trials: list[Future[list[Outcome]]]) -> Iterator[Row]:
    outcomes: list[Outcome] = []
    for trial in trials:
        if error := trial.exception():
            traceback.print_exception(error)
            yield skipped(f"failovers/{store}/{event}", f"failed ({type(error).__name__})")
        else:
            outcomes += trial.result()
    for setup in dict.fromkeys(o.setup for o in outcomes):
        yield from rows_of(f"{setup}, {event}", [o for o in outcomes if o.setup == setup])


def measure_store(store: str, events: list[str], options: argparse.Namespace, testbed: Testbed) -> Iterator[Row]:
    pool = ProcessPoolExecutor(AT_ONCE[store], multiprocessing.get_context("fork"))
    try:
        trials = {}
        for event in events:
            rounds = options.rounds or testbed.rounds(ROUNDS.get((store, event), 1), 1)
            trials[event] = [pool.submit(run_trial, store, event, options.quick, options.against,
                                         f"{options.out}/failovers/{store}-{event}-{i + 1}") for i in range(rounds)]
        for event in events:
            yield from rows_of_trials(store, event, trials[event])
    finally:
        pool.shutdown(cancel_futures=True)


def measure_failovers(options: argparse.Namespace, testbed: Testbed) -> Iterator[Row]:
    selected = {store: [event for event in EVENTS if f"failovers/{store}/{event}".startswith(tuple(options.groups))]
                for store in STORES}
    if not any(selected.values()):
        raise Skipped(f"failed: write failovers/STORE/EVENT, with one of {list(STORES)} and one of {list(EVENTS)}")
    if not can_make_networks():
        raise Skipped("needs root and network namespaces")
    need("nft", "nftables")
    if selected["patroni"] or selected["synchronous"]:
        need("patroni", "patroni")
        need(HAPROXY, "haproxy")
    clean_env()  # creates its folder here, because a process of the pool wouldn't remove it
    for store, events in selected.items():
        yield from measure_store(store, events, options, testbed)


def add_options(parser: argparse.ArgumentParser) -> None:
    options = parser.add_argument_group("options of the groups failovers and tails")
    options.add_argument("--against", metavar="FOLDER", help="also run the gavel in this folder, in the same events")
    options.add_argument("--rounds", type=int, metavar="N", help="play each event N times")


def group(options: argparse.Namespace) -> tuple[str, Callable[[Testbed], Iterator[Row]]]:
    return "failovers", functools.partial(measure_failovers, options)
