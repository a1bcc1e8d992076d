#!/usr/bin/env python3
"""Runs the tests and reports their coverage: branches of the core, lines of everything else.

    cmake --preset coverage && cmake --build --preset coverage
    tests/coverage.py [--build build/coverage] [--all] [--missed] [-- CTEST OPTIONS]

By default this runs the unit, store and contract tests and the simulators; --all adds the end-to-end
tests and those of the clients. Files that no test executes count too. Exits with 1 if a test failed,
if less than 95 % of the core's branches are covered or, with --all, less than 85 % of the other lines.
"""

from __future__ import annotations

import argparse
import collections
import gzip
import json
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any

Lines = dict[str, dict[int, int]]                # source: {line: executions}
Branches = dict[str, dict[tuple[int, int], int]]  # source: {(line, number): times taken}
ROOT = pathlib.Path(__file__).resolve().parent.parent
CORE = ('sidecar/election/', 'sidecar/store/redlock/election/')
CORE_BRANCHES, OTHER_LINES = 95.0, 85.0
LABELS = 'unit|store|sim|contract'
LABELS_ALL = LABELS + '|e2e|clients'


def read_counters(path: pathlib.Path, folder: str) -> Iterator[dict[str, Any]]:
    """gcov's report on each source file of an object file."""
    subprocess.run(['gcov', '--json-format', '--branch-probabilities', '--object-directory',
                    str(path.parent), str(path)], cwd=folder, check=True,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    for found in pathlib.Path(folder).glob('*.gcov.json.gz'):
        with gzip.open(found) as f:
            yield from json.load(f)['files']
        found.unlink()


def relative_source(name: str) -> str | None:
    path = pathlib.Path(name)
    path = path if path.is_absolute() else ROOT / path
    try:
        return str(path.resolve().relative_to(ROOT))
    except ValueError:
        return None


def collect(build: pathlib.Path) -> tuple[Lines, Branches]:
    """Some tests compile a source file again, so each count is the maximum over all object files."""
    lines: Lines = collections.defaultdict(lambda: collections.defaultdict(int))
    branches: Branches = collections.defaultdict(lambda: collections.defaultdict(int))
    with tempfile.TemporaryDirectory() as folder:
        # Object files that were never executed have a .gcno file too.
        for path in sorted(build.rglob('*.gcno')):
            for file in read_counters(path, folder):
                source = relative_source(file['file'])
                if source is None or not source.startswith(('sidecar/', 'health/')):
                    continue
                text = (ROOT / source).read_text().splitlines()
                for line in file['lines']:
                    number = line['line_number']
                    lines[source][number] = max(lines[source][number], line['count'])
                    if text[number - 1].lstrip().startswith('assert('):
                        continue  # no passing test can take its other branch
                    for i, branch in enumerate(b for b in line['branches'] if not b['throw']):
                        key = (number, i)
                        branches[source][key] = max(branches[source][key], branch['count'])
    return lines, branches


def percent(values: Iterable[int]) -> float:
    """The share of counts above 0."""
    counts = list(values)
    return 100.0 * sum(1 for c in counts if c > 0) / len(counts) if counts else 100.0


def run_tests(build: pathlib.Path, ctest_options: list[str]) -> bool:
    """As tests/run.sh --full runs them."""
    folder = build / 'all'
    summary = folder / 'summary'
    jobs = subprocess.check_output([ROOT / 'tests/plan.py', 'full', folder, folder / 'times', build], text=True)
    done = subprocess.run([ROOT / 'tests/try_twice.py', folder, jobs.strip(), summary, *ctest_options], check=False)
    print(summary.read_text() if summary.exists() else '', end='')
    return done.returncode == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument('--build', type=pathlib.Path, default=ROOT / 'build' / 'coverage')
    parser.add_argument('--all', action='store_true', help='run the end-to-end and client tests too')
    parser.add_argument('--missed', action='store_true', help='list untaken branches of the core')
    parser.add_argument('--no-run', action='store_true', help='report on earlier runs only')
    parser.add_argument('ctest', nargs='*')
    options = parser.parse_args()
    build = options.build.resolve()
    if not any(build.rglob('*.gcno')):
        sys.exit(f'{build} was not built for coverage; use cmake --preset coverage')
    passed = True
    if not options.no_run:
        for path in build.rglob('*.gcda'):
            path.unlink()
        passed = run_tests(build, options.ctest or ['-L', LABELS_ALL if options.all else LABELS, '-LE', 'lint'])
    lines, branches = collect(build)
    core = [c for s in branches if s.startswith(CORE) for c in branches[s].values()]
    other = [c for s in lines if not s.startswith(CORE) for c in lines[s].values()]
    for source in sorted(lines):
        print(f'{source:44} lines {percent(lines[source].values()):5.1f} %  '
              f'branches {percent(branches[source].values()):5.1f} %')
        for (line, number), count in sorted(branches[source].items()):
            if options.missed and source.startswith(CORE) and count == 0:
                print(f'    {source}:{line}: branch {number} was never taken')
    print(f'core: {percent(core):.1f} % of {len(core)} branches; '
          f'other code: {percent(other):.1f} % of {len(other)} lines')
    if not passed:
        print('tests failed')
    covered = percent(core) >= CORE_BRANCHES and (percent(other) >= OTHER_LINES or not options.all)
    sys.exit(0 if passed and covered else 1)


if __name__ == '__main__':
    main()
