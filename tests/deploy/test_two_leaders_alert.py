"""GavelTwoLeaders fires for an overlap, but not while one replica leads after another. promtool plays the histories."""

import dataclasses
import string
from collections.abc import Iterator
from pathlib import Path

from deploy.rule_test import FIRING, INTERVALS, check_rule

Term = tuple[str, int, int, int]  # a leader's pod, its first second, the second after its last, and its token

END = 600
FLOOR = 10**12
HAS_FIRED = f"count_over_time({FIRING}[{END}s])"


def terms(order: str, every: int, overlap: int = 0, since: int = 0, until: int = END) -> list[Term]:
    """The pods lead in that order, with tokens from the clock."""
    return [(order[n % len(order)], start, start + every + overlap, 1000 * start + 1)
            for n, start in enumerate(range(since, until, every))]


def above_a_floor(history: list[Term]) -> list[Term]:
    return [(pod, start, end, FLOOR + token) for pod, start, end, token in history]


@dataclasses.dataclass
class Election:
    history: list[Term]
    slow: bool = False                  # every third pod answers 9 s later than its sample says
    deleted: bool = False               # a pod ends with its term, but its last sample stays for two scrapes
    copies: tuple[str, ...] = ("",)     # the further labels of each copy of the series

    def series(self, name: str, scrape_s: int, spread: int) -> Iterator[dict[str, str]]:
        """Each pod is scraped `spread` seconds after the one before it in the alphabet."""
        for n, pod in enumerate(sorted({term[0] for term in self.history})):
            own, first = [term[1:] for term in self.history if term[0] == pod], (1 + spread * n) % scrape_s
            delay = 9 if self.slow and n % 3 == 1 else 0
            tokens = [max((token for start, end, token in own if start <= time < end), default=0)
                      for time in range(first + delay, own[-1][1] if self.deleted else END + delay, scrape_s)]
            for metric, values in ("fencing_token", tokens), ("leader", [min(token, 1) for token in tokens]):
                text = "_ " * first + f" _x{scrape_s - 1} ".join(map(str, values))
                for labels in self.copies:
                    yield {"series": f'gavel_{metric}{{election="{name}",instance="{pod}",{labels}}}',
                           "values": text + f" _x{2 * scrape_s - 1} stale" * self.deleted}


def check(folder: Path, scrape_s: int, evaluation_s: int, elections: dict[str, Election],
          expected: dict[str, list[str]]) -> None:
    """At the end, each query must find exactly the expected elections, in whichever order the pods are scraped."""
    inputs = {f"scraped {spread} s apart": [series for name, election in elections.items()
                                            for series in election.series(name, scrape_s, spread)]
              for spread in (scrape_s // 3, scrape_s - 4)}
    check_rule(folder, "GavelTwoLeaders", evaluation_s, inputs,
               [(query, END, names) for query, names in expected.items()])


@INTERVALS
def test_rollouts_raise_no_alert(tmp_path: Path, scrape_s: int, evaluation_s: int) -> None:
    """Each leader hands over to the pod that is deleted next."""
    elections = {f"a pod every {every} s{', slow scrapes' * slow}":
                 Election(terms(string.ascii_lowercase[::-1], every), slow=slow, deleted=True)
                 for every in (30, 45, 70, 130) for slow in (False, True)}
    check(tmp_path, scrape_s, evaluation_s, elections, {HAS_FIRED: []})


@INTERVALS
def test_crash_loops_raise_no_alert(tmp_path: Path, scrape_s: int, evaluation_s: int) -> None:
    """If a loop is in step with the scrapes, every sample of several pods says that they lead."""
    elections = {f"{order}, {every} s each{', slow scrapes' * slow}": Election(terms(order, every), slow=slow)
                 for order in ("ab", "abc", "cba") for every in (5, 15, 20, 30, 70) for slow in (False, True)}
    loop = terms("abc", 20)
    elections["store restored with an earlier clock"] = Election(
        [(pod, start, end, token - 300_000 * (start >= 400)) for pod, start, end, token in loop])
    elections["store often emptied"] = Election([(pod, start, end, FLOOR + start % 90) for pod, start, end, _ in loop])
    elections["tokens repeat"] = Election([(pod, start, end, FLOOR) for pod, start, end, _ in terms("ab", 70)])
    check(tmp_path, scrape_s, evaluation_s, elections, {HAS_FIRED: []})


def test_copies_and_namesakes_raise_no_alert(tmp_path: Path) -> None:
    apart = ("", 'namespace="x"', 'election_namespace="x"', 'job="x"')
    elections = {f"{name}, {every} s each": Election(terms("cba", every), slow=True, copies=copies)
                 for name, copies in (("two PodMonitors", ("", 'endpoint="health"')), ("apart", apart))
                 for every in (15, 200)}
    check(tmp_path, 15, 15, elections, {HAS_FIRED: []})


@INTERVALS
def test_a_lasting_overlap_raises_the_alert_until_it_ends(tmp_path: Path, scrape_s: int, evaluation_s: int) -> None:
    first = terms("a", END)
    histories = {"steady": first + terms("b", END, since=200),
                 "one side changes": first + terms("bc", 70, since=200),
                 "ended": first + terms("b", 300, since=200, until=500)}
    histories.update({f"{name}, above a floor": above_a_floor(history) for name, history in histories.items()})
    elections = {name: Election(history) for name, history in histories.items()}
    check(tmp_path, scrape_s, evaluation_s, elections,
          {HAS_FIRED: list(elections), FIRING: [name for name in elections if "ended" not in name]})


def test_leaders_that_take_turns_raise_the_alert(tmp_path: Path) -> None:
    elections = {"turns": Election(terms("abac", 17, overlap=12)),
                 "ended": Election([*terms("abac", 17, overlap=12, until=500), ("b", 510, END, 510_000)])}
    check(tmp_path, 15, 15, elections, {HAS_FIRED: ["turns", "ended"], FIRING: ["turns"]})
