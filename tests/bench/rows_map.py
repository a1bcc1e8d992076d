"""The map on real servers: the time without work after each fault, at each duration, against the bound that safety
needs, the simulator and an earlier run."""

import argparse
import asyncio
import functools
import itertools
import os
import re
from collections.abc import Callable, Iterator

from bench import map_chart, map_files
from bench.figures import Row, Skipped, at_least, none_of, without_goal
from bench.map_cells import CELLS, HANG, STORES, Cell, Result
from bench.map_sweep import Sweep
from bench.testbed import Testbed

NEAR_SIMULATOR_S = 2.5
WORSE_S = 1.5
QUICK_CELLS = " healthy late [04]$"


class Judge:
    """Compares a result with its bound, the simulator and an earlier run."""

    def __init__(self, simulated: dict[Cell, float], earlier: dict[Cell, Result]) -> None:
        self.simulated, self.earlier = simulated, earlier

    def is_near_simulator(self, result: Result) -> bool:
        return abs(result.gap - self.simulated[result.cell]) <= NEAR_SIMULATOR_S

    def is_worse(self, result: Result) -> bool:
        return result.cell in self.earlier and result.gap > self.earlier[result.cell].gap + WORSE_S

    def findings(self, result: Result) -> list[str]:
        found = result.complaints
        if not self.is_near_simulator(result):
            found.append(f"simulated {self.simulated[result.cell]:.1f} s")
        if self.is_worse(result):
            found.append(f"earlier {self.earlier[result.cell].gap:.1f} s")
        return found

    def differs(self, result: Result) -> bool:
        return bool(self.findings(result))


def share_of(what: str, count: int, total: int, goal_percent: int) -> Row:
    return at_least(what, f"{count} of {total}", "", 100 * count / total, goal_percent, "%")


def rows_of(name: str, total: int, results: list[Result], judge: Judge) -> Iterator[Row]:
    """A cell that could not be measured counts as wrong."""
    yield share_of(f"{name}: cells that are right", sum(not r.complaints for r in results), total, 97)
    yield none_of(f"{name}: cells with two leaders", sum(r.overlap > 0 for r in results), len(results))
    yield share_of(f"{name}: cells within {NEAR_SIMULATOR_S} s of the simulator",
                   sum(map(judge.is_near_simulator, results)), total, 90)
    if judge.earlier:
        yield none_of(f"{name}: cells over {WORSE_S} s worse than in the earlier run",
                      sum(map(judge.is_worse, results)), sum(r.cell in judge.earlier for r in results))
    repeated = [r for r in results if len(r.tries) > 1]
    yield without_goal(f"{name}: cells that were repeated",
                       f"{len(repeated)}, of which {sum(map(judge.differs, repeated))} still differ")
    yield none_of(f"{name}: cells that could not be measured", total - len(results), total)


def measure_store(name: str, store: str, cells: list[Cell], options: argparse.Namespace) -> Iterator[Row]:
    """Replaces these cells in the store's file, and keeps the others."""
    earlier = map_files.read(options.earlier, store) if options.earlier else {}
    if options.earlier and not earlier:
        raise FileNotFoundError(f"--earlier: there are no cells in {map_files.path_of(options.earlier, store)}")
    judge = Judge(map_files.simulated_gaps(), earlier)
    kept = {cell: result for cell, result in map_files.read(options.out, store).items()
            if options.resume or cell not in cells}

    def keep(result: Result) -> None:
        kept[result.cell] = result
        map_files.write(options.out, store, kept)

    if missing := [cell for cell in cells if cell not in kept]:
        map_files.write(options.out, store, kept)
        with Testbed(options.quick) as testbed:
            asyncio.run(Sweep(testbed, STORES[store]).measure(missing, judge.differs, keep))
    results = [kept[cell] for cell in cells if cell in kept]
    for result in filter(judge.differs, results):
        print(f"  {result.cell}: {result.gap:.1f} s, bound {result.bound:.1f} s:", ", ".join(judge.findings(result)),
              flush=True)
    yield from rows_of(name, len(cells), results, judge)


def measure_map(options: argparse.Namespace, _: Testbed) -> Iterator[Row]:
    pattern = options.cells or (QUICK_CELLS if options.quick else "")
    selected = [cell for cell in CELLS if re.search(pattern, str(cell))]
    if not selected:
        raise Skipped(f"failed: --cells {pattern!r} matches no cell; they have names like '{CELLS[0]}'")
    for store, hangs in itertools.product(STORES, (False, True)):
        if cells := [cell for cell in selected if cell.store == store and (cell.fault == HANG) == hangs]:
            name = f"map of {STORES[store]}" + (", commits hang" if hangs else "")
            yield from measure_store(name, store, cells, options)
    results = {cell: result for store in STORES for cell, result in map_files.read(options.out, store).items()}
    if all(cell in results for cell in map_chart.CELLS):
        with open(os.path.join(options.out, "outages.svg"), "w") as file:
            file.write(map_chart.svg(results))


def add_options(parser: argparse.ArgumentParser) -> None:
    options = parser.add_argument_group("options of the group map")
    options.add_argument("--cells", metavar="REGEX", help=f"only the cells whose name matches, such as '{CELLS[0]}$'")
    options.add_argument("--earlier", metavar="FOLDER", help="compare with the files map_STORE.tsv of an earlier run")
    options.add_argument("--resume", action="store_true", help="measure only the cells that the last run lacks")


def group(options: argparse.Namespace) -> tuple[str, Callable[[Testbed], Iterator[Row]]]:
    return "map", functools.partial(measure_map, options)
