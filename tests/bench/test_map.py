"""The benchmark's map: its bounds, verdicts, repetitions, files and chart."""

import argparse
import asyncio
import dataclasses
import pathlib
import subprocess
from xml.etree import ElementTree

import pytest

from bench import map_files, rows_map
from bench.figures import Row
from bench.map_cells import CELLS, HANG, PHASES, STORES, Cell, Result
from bench.map_sweep import settle
from kit.sidecar import BUILD

STALL = Cell("redis", "store-held", "work", "late", 5)  # its bound is 0 at this age:
RIGHT = Result(STALL, age=3, gap=1.5)
SLOW = dataclasses.replace(RIGHT, gap=1.6)


def run_group(*arguments: str, out: pathlib.Path) -> dict[str, Row]:
    parser = argparse.ArgumentParser()
    rows_map.add_options(parser)
    _, group = rows_map.group(parser.parse_args(arguments, argparse.Namespace(out=str(out), quick=False)))
    return {row.what: row for row in group(None)}


def test_the_simulator_has_the_same_bounds() -> None:
    simulated = {}
    for row in {cell[:3] for cell in CELLS}:
        command = [BUILD + "/tests/sim/sim", "--map", "--seed", "1", "--cells", " ".join(row) + " late"]
        for line in subprocess.check_output(command, text=True).splitlines():
            name, _, values = line.partition(" gap=")
            simulated[name] = float(values.split()[1].removeprefix("bound="))
    for cell in (cell for cell in CELLS if cell.phase == "late"):
        assert cell.bound(PHASES["late"]) == pytest.approx(simulated[f"{cell}.0"], abs=0.051), cell


def test_complaints() -> None:
    assert RIGHT.complaints == []
    assert SLOW.complaints == ["slow"]
    assert dataclasses.replace(RIGHT, overlap=0.001).complaints == ["two-leaders"]
    handed_over = dataclasses.replace(RIGHT, work_overlap=1)
    assert handed_over.complaints == ["work-handed-over"]
    assert dataclasses.replace(handed_over, cell=STALL._replace(seconds=6)).complaints == []
    hang = STALL._replace(store="postgres", fault=HANG, seconds=25)
    assert dataclasses.replace(handed_over, cell=hang).complaints == ["work-handed-over"]


@pytest.mark.parametrize("trials, complaints", [
    ([RIGHT], []), ([SLOW, SLOW], ["slow"]), ([SLOW, RIGHT, RIGHT], []), ([SLOW, RIGHT, SLOW], ["slow"]),
    ([None, dataclasses.replace(RIGHT, lag=1), SLOW, SLOW], ["slow"]), ([SLOW, RIGHT, None, None, None], ["slow"]),
    ([SLOW, RIGHT, dataclasses.replace(RIGHT, lag=1, overlap=1)], ["two-leaders"]), ([None, None, None], None)])
def test_two_of_three_trials_decide(trials: list[Result | None], complaints: list[str] | None) -> None:
    left = iter(trials)
    result = asyncio.run(settle(lambda: asyncio.sleep(0, next(left)), lambda result: bool(result.complaints)))
    assert (result and result.complaints) == complaints
    assert not list(left)


def test_rows_and_chart_of_a_finished_run(tmp_path: pathlib.Path) -> None:
    earlier = {cell: Result(cell, PHASES[cell.phase], round(cell.bound(PHASES[cell.phase]), 3)) for cell in CELLS}
    later = {**earlier, STALL: Result(STALL, 3, 70, True, 0.5, 2, 0.1, (71, 70))}
    for folder, results in (tmp_path / "earlier", earlier), (tmp_path, later):
        folder.mkdir(exist_ok=True)
        for store in STORES:
            map_files.write(str(folder), store, {cell: r for cell, r in results.items() if cell.store == store})
    assert map_files.read(str(tmp_path), "redis")[STALL] == later[STALL]
    rows = run_group("--resume", "--earlier", str(tmp_path / "earlier"), out=tmp_path)
    assert rows["map of PostgreSQL: cells that are right"].ours == "666 of 666"
    assert rows["map of PostgreSQL, commits hang: cells that are right"].ours == "102 of 102"
    assert rows["map of Redis: cells that are right"].ours == "665 of 666"
    for what in "cells with two leaders", "cells over 1.5 s worse than in the earlier run":
        assert [rows[f"map of {name}: {what}"].verdict for name in STORES.values()] == ["MISSED", "met"]
    assert len(ElementTree.parse(tmp_path / "outages.svg").findall(".//{*}polyline")) == 4
    rows = run_group("--resume", "--cells", f"{STALL}$", out=tmp_path)
    assert rows["map of Redis: cells within 2.5 s of the simulator"].ours == "0 of 1"


@pytest.mark.long
def test_a_frozen_pod_costs_at_least_its_freeze(tmp_path: pathlib.Path) -> None:
    cell = Cell("redis", "pod-frozen", "healthy", "late", 2)
    rows = run_group("--cells", f"{cell}$", out=tmp_path)
    assert rows["map of Redis: cells that are right"].ours == "1 of 1"
    assert map_files.read(str(tmp_path), "redis")[cell].gap >= 2
