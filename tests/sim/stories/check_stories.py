#!/usr/bin/env python3
"""Plays the stories of stories.txt, and compares their outcomes with the committed table in outcomes.txt.

    tests/sim/stories/check_stories.py build/release/tests/sim/stories/stories           # exits with 1 after a change
    tests/sim/stories/check_stories.py build/release/tests/sim/stories/stories --write   # rewrites outcomes.txt

An outcome that has become better fails too, until the table has its new value. Otherwise it could become worse again
unnoticed. Even --write refuses a story in which the loop that sends `failing` does worse than the plain one, unless
PRICES covers that.
"""
from __future__ import annotations

import argparse
import math
import pathlib
import re
import statistics
import subprocess
import sys
from typing import NamedTuple

STORIES = pathlib.Path(__file__).resolve().with_name('stories.txt')
COMMITTED = STORIES.with_name('outcomes.txt')
NOISE = {'idle': 1.0, 'moves': 0.3, 'overlap': 0.3}  # a figure may be so far from its committed value,
NOISE_SHARE = 0.05  # or this share of it

FAILING = ' [failing]'  # ends the name of a row that was played with that loop
HANDOVER_S = 3.0  # it may be this much worse than the plain loop, because a handover may be under way
REPLACED_S = 20.0
# Patterns for the names of rows.
REPLACED = r'work fails (on the leader|because)(?!.*(after 5 s|once a minute))'  # these have a round each second
SHORT_OUTAGE = r'work fails everywhere for 10 s'
# How many more seconds without work the loop may cost. The guide to long work names each price.
PRICES = {
    r'work fails everywhere, and the standby (stays broken|dies)': 55.0,
    r'work fails for 30 s after each takeover': 55.0,  # each of three replicas tries briefly first
    r'work fails for 90 s after each takeover': math.inf,
}

HEADING = """\
# The outcomes of stories.txt. check_stories.py --write makes this file. Each figure is the mean of eight seeds: the
# seconds in which no work got done, the moves of leadership, and the seconds in which two replicas were at work. An
# alert is listed if it fired with at least half of the seeds. [failing] marks the loop that sends that parameter.

#  idle  moves overlap  story (period) | alerts
"""


class Outcome(NamedTuple):
    idle: float
    moves: float
    overlap: float
    alerts: tuple[str, ...]


def play(program: str, title: str) -> dict[str, list[Outcome]]:
    """{row: its outcome with each seed}"""
    done = subprocess.run([program, str(STORIES), title], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f'{program} exited with status {done.returncode} after:\n{done.stdout[-300:]}')
    rows: dict[str, list[Outcome]] = {}
    for line in done.stdout.splitlines():
        story, period, loop, _, idle, moves, overlap, alerts = line.split('\t')
        outcome = Outcome(float(idle), float(moves), float(overlap), tuple(alerts.split()))
        name = story + (f' ({period})' if period else '') + (FAILING if loop == 'failing' else '')
        rows.setdefault(name, []).append(outcome)
    return dict(sorted(rows.items(), key=lambda row: list(rows).index(row[0].removesuffix(FAILING))))


def mean(seeds: list[Outcome]) -> Outcome:
    idle, moves, overlap = (round(statistics.fmean(getattr(seed, name) for seed in seeds), 1) for name in NOISE)
    fired = [alert for seed in seeds for alert in seed.alerts]
    return Outcome(idle, moves, overlap, tuple(sorted({name for name in fired if 2 * fired.count(name) >= len(seeds)})))


def format_table(table: dict[str, Outcome]) -> str:
    lines = [f'{row.idle:7.1f}{row.moves:7.1f}{row.overlap:8.1f}  {name} | {" ".join(row.alerts)}'.rstrip('| ')
             for name, row in table.items()]
    return HEADING + '\n'.join(lines) + '\n'


def parse_table(text: str) -> dict[str, Outcome]:
    table = {}
    for line in text.splitlines():
        if line and not line.startswith('#'):
            idle, moves, overlap, rest = line.split(maxsplit=3)
            name, _, alerts = rest.partition(' | ')
            table[name] = Outcome(float(idle), float(moves), float(overlap), tuple(alerts.split()))
    return table


def changes(row: Outcome, committed: Outcome | None) -> list[str]:
    if committed is None:
        return ['is new']
    found = [f'{name} CHANGED from {old} to {new}'
             for (name, noise), old, new in zip(NOISE.items(), committed[:3], row[:3])
             if round(abs(new - old), 1) > max(noise, NOISE_SHARE * old)]
    if row.alerts != committed.alerts:
        found.append(f'alerts CHANGED from [{" ".join(committed.alerts)}] to [{" ".join(row.alerts)}]')
    return found


def violations(name: str, plain: list[Outcome], failing: list[Outcome]) -> list[str]:
    """Compares the worst seeds, because after a move the two loops no longer work in step."""
    found = []
    idle_s, plain_idle_s = max(seed.idle for seed in failing), max(seed.idle for seed in plain)
    price_s = next((price_s for pattern, price_s in PRICES.items() if re.match(pattern, name)), HANDOVER_S)
    if round(idle_s - plain_idle_s, 1) > price_s:
        found.append(f'is WORSE than the plain loop: {idle_s} s without work instead of {plain_idle_s} s')
    if any(new.overlap > old.overlap for old, new in zip(plain, failing)):
        found.append('is WORSE than the plain loop: it has more overlap')
    if re.match(SHORT_OUTAGE, name) and any(seed.moves for seed in failing):
        found.append('is WORSE than the plain loop: a short outage moves the leader')
    if re.match(REPLACED, name) and idle_s > REPLACED_S:
        found.append(f'is WORSE than promised: {idle_s} s without work instead of {REPLACED_S} s')
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('program', help='the program that plays them')
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument('--write', action='store_true', help='rewrite outcomes.txt')
    choice.add_argument('--titles', default='', metavar='TEXT', help='check only the stories with this in their title')
    options = parser.parse_args()
    rows = play(options.program, options.titles)
    table = {name: mean(seeds) for name, seeds in rows.items()}
    committed = parse_table(COMMITTED.read_text())
    changed = [f'{name}: {change}' for name, row in table.items() for change in changes(row, committed.get(name))]
    changed += [f'{name}: is no longer played' for name in committed if name not in table and not options.titles]
    violated = [f'{name}{FAILING}: {violation}' for name in rows if name + FAILING in rows
                for violation in violations(name, rows[name], rows[name + FAILING])]
    print(*violated, *changed, f'{len(table)} outcomes, {len(changed)} changes', sep='\n')
    if violated:
        return 1
    if options.write:
        COMMITTED.write_text(format_table(table))
    elif changed or not table:
        print(f'If these changes are intended, run: {sys.argv[0]} {options.program} --write')
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
