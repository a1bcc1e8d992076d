"""A switch means the same under `gavel run` and under each command that takes --store."""

import json
import re

import pytest

from kit.ports import free_port
from kit.sidecar import GAVEL, GAVELCTL, run

NO = ["false", "0", "no", "n", "off", "f", "False", "OFF", "'no'", " false "]
YES = ["true", "1", "yes", "y", "on", "t", "True", "YES", '"on"']
OTHERS = {"--require-app": ["never", "Never"], "--pg-synchronous": ["auto", "commit", "COMMIT"]}
SWITCHES = ["--no-election", "--follow-pod", "--spread", "--http-jobs", "--http-locks", *OTHERS]
STORE = "postgres://app@localhost/app"  # every line with it is refused before it connects
# The words before and after the options.
COMMANDS = {"run": ("", ""), "exec": ("", "-- true"), "job": ("x --once-per 1d", "-- true"), "lock": ("x", "-- true"),
            "locks": ("x", ""), "status": ("", ""), "jobs": ("", ""), "members": ("", ""), "history": ("", ""),
            "transfer": ("x", ""), "pause": ("x", ""), "resume": ("x", "")}


def test_the_tables_are_complete() -> None:
    options = re.findall(r"^\| `(--[\w-]+)", run(GAVEL, "config", "--table").stdout, re.MULTILINE)
    errors = run(GAVEL, "config", *options).stderr
    assert {option for option in options if not re.search(f"{option}( requires|: a secret)", errors)} == set(SWITCHES)
    verbs = re.findall(r"^  (\w+)  ", run(GAVEL, "--help").stdout, re.MULTILINE)
    assert {verb for verb in verbs if "--store URL" in run(GAVEL, verb, "--help").stdout} - {"config"} == set(COMMANDS)


@pytest.mark.parametrize("verb", COMMANDS)
def test_every_spelling_is_the_value_of_its_switch(verb: str) -> None:
    """The error for a switch that is given twice shows the first value."""
    before, after = (words.split() for words in COMMANDS[verb])

    def errors(switches: list[str], word: str) -> str:
        options = [each for switch in switches for each in (switch, word, f"{switch}=again")]
        done = run(GAVEL, verb, *before, "--store", STORE, "--ttl", "wrong", *options, *after,
                   env={"GAVEL_ELECTION": "billing"})
        assert done.returncode in (64, 78), done
        return str(done.stderr)
    refusals = errors(SWITCHES, "true")  # of the switches that the command has no use for
    refused = [switch for switch in SWITCHES if re.search(f"{switch} .*; omit it$", refusals, re.MULTILINE)]
    taken = [switch for switch in SWITCHES if switch not in refused and (verb == "run" or switch != "--no-election")]
    assert taken
    for word in NO + YES + [word for words in OTHERS.values() for word in words]:
        switches = [switch for switch in taken if word in NO + YES + OTHERS.get(switch, [])]
        if switches:
            values = re.findall(r'first as (\S+) "(.*)"', errors(switches, word))
            assert values == [(switch, word.strip(" '\"")) for switch in switches]
        if refused and word in NO + YES:
            assert errors(SWITCHES, word) == refusals


def test_status_reads_every_spelling_of_no_election(folder: str) -> None:
    """The commands don't pass this switch on to their sidecar."""
    for word in NO + YES:
        done = run(GAVEL, "status", "--store", f"local:{folder}", "--no-election", word, "--election", "billing")
        assert ("billing" in done.stdout) == (word in NO) and done.returncode < 64, done


@pytest.mark.parametrize("words, variable, election", [
    ("--spread 1", "", "1"),
    ("--spread off", "", "off"),
    ("--spread worker", "billing", "worker"),
    ("--spread 1", "0,1", "1"),
    ("--election 0,1 --spread 1", "", "1"),
    ("--spread 1", "billing", "billing"),
    ("--spread 1 billing", "", "billing"),
    ("--spread 1 --election billing", "", "billing"),
    ("--spread true on", "", "on"),
    ("--spread true", "", None),
    ("--spread on --require-app on", "", None),
])
def test_the_only_name_stays_the_election(folder: str, words: str, variable: str, election: str | None) -> None:
    """The command may ask only for an election that leads, which takes an attached `exec`."""
    done = run(GAVEL, "exec", "--store", f"local:{folder}", "--mode", "efficiency", *words.split(), "--",
               GAVELCTL, "status", "--json", election or "", env={"GAVEL_ELECTION": variable})
    if election is None:
        assert done.returncode == 64 and "the election is missing" in done.stderr
    else:
        assert json.loads(done.stdout)["leader"], done


@pytest.mark.parametrize("words, listing", [("lock", "locks"), ("job --once-per 1d", "jobs")])
def test_the_only_name_stays_the_lock_or_job(folder: str, words: str, listing: str) -> None:
    done = run(GAVEL, *words.split(), "--store", f"local:{folder}", "--mode", "efficiency", "--http",
               f"127.0.0.1:{free_port()}", "--http-locks", "Off", "--", GAVELCTL, listing,
               env={"GAVEL_ELECTION": "billing"})
    assert re.search(r"^Off\b", done.stdout, re.MULTILINE), done
