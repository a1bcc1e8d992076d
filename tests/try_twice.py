#!/usr/bin/env python3
"""Runs the tests in FOLDER with ctest, then repeats those that were only too slow once, one at a time.

    tests/try_twice.py [--strict] FOLDER JOBS SUMMARY [CTEST OPTION...]

A test is repeated only if it has the label e2e, clients or chaos and reported that all its failures are
slowness (see kit/violation.py). So a failed assertion is never repeated, nor is a test that ended without
that report. Prints a line for each test that ends. The file SUMMARY gets the number of skips for each
cause, the failures with their reasons, and the totals of all cases. SUMMARY.skips lists each skip. Exits
with 0 if no test failed in the end and, with --strict, every skip is expected.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import xml.etree.ElementTree as ElementTree
from typing import NamedTuple

from kit.violation import ONLY_SLOW, REPORT, SECOND_TRY
from results.cases import read_cases
from results.reasons import read_reasons
from results.summary import summarize_cases

STARTING = re.compile(r" +Start +\d+: |Internal ctest changing|Test project ")
CLOSING = re.compile(r"\d+% tests passed\b")
TESTS_FAILED = 8


class Result(NamedTuple):
    status: str  # passed, failed or skipped
    output: str


def read_result(case: ElementTree.Element) -> Result:
    """ctest's report also calls a test skipped if it could not be started."""
    skipped = any(skip.get("message", "").startswith("SKIP_") for skip in case.iter("skipped"))
    status = "passed" if case.get("status") == "run" else "skipped" if skipped else "failed"
    return Result(status, case.findtext("system-out", ""))


def run(folder: str, jobs: int, *options: str) -> dict[str, Result]:
    """Returns the result of each test. Prints ctest's lines about tests that have ended."""
    report = os.path.join(os.path.abspath(folder), "report.xml")
    with subprocess.Popen(
            ["ctest", "--test-dir", folder, "-j", str(jobs), "--output-on-failure",
             "--no-tests=error", "--output-junit", report,
             "--test-output-size-failed", str(10 ** 9), "--test-output-size-passed", str(10 ** 9), *options],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            errors="replace") as ctest:
        closing = False
        for line in ctest.stdout or ():
            closing = closing or bool(CLOSING.match(line))
            if not closing and not STARTING.match(line):
                print(line, end="", flush=True)
    if ctest.returncode not in (0, TESTS_FAILED) or not closing:
        sys.exit(f"ctest failed with {ctest.returncode}")
    return {case.get("name", ""): read_result(case) for case in ElementTree.parse(report).iter("testcase")}


def may_be_repeated(folder: str) -> set[str]:
    listed = subprocess.run(["ctest", "--test-dir", folder, "--show-only=json-v1", "-L", "^(e2e|clients|chaos)$"],
                            check=True, capture_output=True, text=True)
    return {test["name"] for test in json.loads(listed.stdout)["tests"]}


def was_only_slow(output: str) -> bool:
    """Only this output shows the reports of programs that inherit their stderr from pytest."""
    return ONLY_SLOW in output.splitlines() and not REPORT.search(output)


def repeat(folder: str, names: list[str]) -> dict[str, Result]:
    """Their logs do not replace those of the first try."""
    os.environ[SECOND_TRY] = "1"
    again = os.path.join(folder, "again")
    os.makedirs(again, exist_ok=True)
    shutil.copy(os.path.join(folder, "CTestTestfile.cmake"), again)
    return run(again, 1, "-R", f"^({'|'.join(map(re.escape, names))})$")


def list_failures(failed: dict[str, str], second: dict[str, Result]) -> list[str]:
    """`failed` has the output of each first try. Tests that failed in the end come last."""
    forgiven, final = [], []
    for name, output in sorted(failed.items()):
        first = [f"  first try: {reason}" for reason in read_reasons(output)]
        if name not in second:
            final += [f"failed, not repeated: {name}", *(f"  {reason}" for reason in read_reasons(output))]
        elif second[name].status == "failed":
            final += [f"failed twice: {name}", *first,
                      *(f"  second try: {reason}" for reason in read_reasons(second[name].output))]
        else:
            forgiven += [f"passed at the second try: {name}", *first]
    return forgiven + final


def main() -> int:
    strict = sys.argv[1] == "--strict"
    folder, jobs, summary, *options = sys.argv[2 if strict else 1:]
    results = run(folder, int(jobs), *options)
    failed = {name: result.output for name, result in results.items() if result.status == "failed"}
    repeatable = may_be_repeated(folder) if failed else set()
    slow = [name for name, output in failed.items() if name in repeatable and was_only_slow(output)]
    for name in sorted(repeatable & failed.keys() - set(slow)):
        print(f"{name} is not repeated: it was not just slow, or it did not finish")
    second = {}
    if slow:
        print(f"\nSecond try, one at a time: {' '.join(slow)}", flush=True)
        second = repeat(folder, slow)
    passed_now = {name: result for name, result in second.items() if result.status != "failed"}
    cases = {name: read_cases(*result) for name, result in (results | passed_now).items()}
    failed_cases, text, skips = summarize_cases(cases, strict, list_failures(failed, second))
    pathlib.Path(summary).write_text(text, encoding="utf-8")
    pathlib.Path(summary + ".skips").write_text(skips, encoding="utf-8")
    return 1 if failed_cases else 0


if __name__ == "__main__":
    sys.exit(main())
