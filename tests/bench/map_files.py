"""The map in files: the measured cells of each store in FOLDER/map_STORE.tsv, and the simulator's in map.txt."""

import csv
import os
import re

from bench.map_cells import CELLS, Cell, Result
from sim.check_map import COMMITTED, parse_map

COLUMNS = "fault situation phase seconds age gap moved overlap work_overlap lag bound complaints tries".split()


def path_of(folder: str, store: str) -> str:
    return os.path.join(folder, f"map_{store}.tsv")


def read(folder: str, store: str) -> dict[Cell, Result]:
    """Empty if there is no file."""
    if not os.path.exists(path_of(folder, store)):
        return {}
    results = {}
    with open(path_of(folder, store), newline="") as file:
        for row in csv.DictReader(file, delimiter="\t"):
            cell = Cell(store, row["fault"], row["situation"], row["phase"], int(row["seconds"]))
            times = {name: float(row[name]) for name in ("age", "gap", "overlap", "work_overlap", "lag")}
            tries = tuple(map(float, row.get("tries", "").split()))
            results[cell] = Result(cell, moved=row["moved"] == "1", tries=tries, **times)
    return results


def write(folder: str, store: str, results: dict[Cell, Result]) -> None:
    path = path_of(folder, store)
    with open(path + ".new", "w", newline="") as file:
        table = csv.writer(file, delimiter="\t", lineterminator="\n")
        table.writerow(COLUMNS)
        for result in (results[cell] for cell in CELLS if cell in results):
            table.writerow([*result.cell[1:], result.age, result.gap, int(result.moved), result.overlap,
                            result.work_overlap, result.lag, round(result.bound, 3), ",".join(result.complaints),
                            " ".join(map(str, result.tries))])
    os.replace(path + ".new", path)


def simulated_gaps() -> dict[Cell, float]:
    """The test sim.map keeps map.txt within 0.5 s of what the simulator draws."""
    texts = parse_map(COMMITTED.read_text(), "")
    return {cell: float(re.sub(r"[^\d.]", "", texts[" ".join(cell[:4]), f"{cell.seconds:.1f}"])) for cell in CELLS}
