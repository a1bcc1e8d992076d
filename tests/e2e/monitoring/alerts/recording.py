"""The files in recordings/, which record.py writes.

Each line has a series and its values, one for each second. `0*30 1*2` means 0 for 30 s and then 1 for 2 s. The value
`_` means that the series was missing.
"""

import itertools
from pathlib import Path

Recording = dict[str, list[int | None]]

FOLDER = Path(__file__).with_name("recordings")
FAULT_S, CURE_S, END_S = 60, 780, 1020


def save(name: str, recording: Recording) -> None:
    def runs(values: list[int | None]) -> str:
        return " ".join(f"{'_' if value is None else value}*{len(list(run))}"
                        for value, run in itertools.groupby(values))
    FOLDER.mkdir(exist_ok=True)
    lines = [f"{series} {runs(recording[series])}\n" for series in sorted(recording)]
    (FOLDER / f"{name}.txt").write_text("".join(lines))


def load(name: str) -> Recording:
    recording: Recording = {}
    for series, *runs in map(str.split, (FOLDER / f"{name}.txt").read_text().splitlines()):
        recording[series] = [None if value == "_" else int(value)
                             for value, seconds in (run.split("*") for run in runs) for _ in range(int(seconds))]
    return recording
