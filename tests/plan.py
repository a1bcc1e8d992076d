#!/usr/bin/env python3
"""Joins the tests of several builds in FOLDER, for one run of ctest, and prints ctest's number of jobs.

    tests/plan.py FOLDER TIMES BUILD...

Most tests wait for leases to expire, so several share a processor. Each job of ctest is a slot, and a
test takes as many slots as it keeps busy. Every test appends its times to the file TIMES.
If $GAVEL_PASSED names a folder for this commit, tests that pass are recorded there, and not run again.
"""

import collections
import dataclasses
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
from typing import Any

PASSED = os.environ.get("GAVEL_PASSED")
SLOTS_PER_PROCESSOR = int(os.environ.get("GAVEL_TEST_SLOTS", "7"))
# The slots of a test, by the start of its name. The first match counts. Other tests take one slot, or
# their PROCESSORS. ctest starts whatever fits, so those with many slots run late, after the timed ones.
SLOTS = {
    r"fuzz\.run|clients\.(fencing|packages)|deploy\.(helm|kubernetes)": SLOTS_PER_PROCESSOR,
    r"unit\.(page_threads|test_tls)": SLOTS_PER_PROCESSOR,
    r"unit\.kit|fuzz": 3,
    r"chaos|clients|contract|deploy|unit|e2e\.(config|readme|redis\.many|url_secrets)": 2,
    r"e2e\.postgres": 1,
}
# These only compute, and have no deadlines. They run in two queues, whenever a processor is idle.
BACKGROUND = r"sim\.|unit\.(lint|core_symbols)|deploy\.debian"
BACKGROUND_TIMEOUT_S = 1200
# The longest tests start first, so that none of them is left to run alone at the end.
FIRST = r"clients\.languages|e2e\.(jobs\.asan|slow_store|rolling_update|readme|url_secrets)|deploy\.pod"
FIRST_COST = 100_000


@dataclasses.dataclass
class Test:
    name: str
    build: str
    command: list[str]
    properties: dict[str, Any]

    def has_label(self, label: str) -> bool:
        return label in self.properties.get("LABELS", ())


def read_tests(build: str) -> list[Test]:
    listed = json.loads(subprocess.check_output(["ctest", "--test-dir", build, "--show-only=json-v1"]))["tests"]
    unbuilt = [test["name"] for test in listed if "command" not in test]
    if unbuilt or not listed:
        sys.exit(f"{build}: build it first; cannot find {', '.join(unbuilt) or 'any test'}")
    return [Test(test["name"], os.path.basename(build), test["command"],
                 {p["name"]: p["value"] for p in test["properties"]}) for test in listed]


def distinct(tests: list[Test]) -> list[Test]:
    """Keeps one copy of unit tests that are the same command in each build, and makes the names unique."""
    kept: dict[tuple[str, ...], Test] = {}
    for test in tests:
        kept.setdefault((test.name, "" if test.has_label("unit") else test.build, *test.command), test)
    counts = collections.Counter(test.name for test in kept.values())
    return [dataclasses.replace(test, name=f"{test.name}.{test.build}") if counts[test.name] > 1 else test
            for test in kept.values()]


def share_processors(tests: list[Test]) -> None:
    idle = ["chrt", "--idle", "0"]
    if subprocess.run(["env", *idle, "true"], capture_output=True, check=False).returncode != 0:
        idle = ["nice", "-n", "19"]
    for test in tests:
        properties = test.properties
        timeout_s = properties.get("TIMEOUT", 0)
        if re.match(BACKGROUND, test.name):
            test.command = idle + test.command
            properties.setdefault("RESOURCE_LOCK", []).append("sim" if test.name.startswith("sim.") else "background")
            properties.update(COST=FIRST_COST, TIMEOUT=max(timeout_s, BACKGROUND_TIMEOUT_S))
            continue
        # The timeout is a rough measure of the length. Fuzzers are short, and fill the gaps at the end.
        properties["COST"] = FIRST_COST if re.match(FIRST, test.name) else 1 if test.has_label("fuzz") else timeout_s
        properties["PROCESSORS"] = next((slots for start, slots in SLOTS.items() if re.match(start, test.name)),
                                        properties.get("PROCESSORS", 1))


def put_timed_first(tests: list[Test]) -> None:
    """With GAVEL_LONG, time bounds have no slack and need a quiet machine."""
    timed = [test.name for test in tests if test.has_label("timed")]
    for test in tests:
        if not test.has_label("timed"):
            test.properties.setdefault("DEPENDS", []).extend(timed)


def quoted(value: Any) -> str:
    return f"[===[{';'.join(value) if isinstance(value, list) else value}]===]"


def record_of(test: Test) -> str:
    """A fuzzer uses nothing but the files in its command. So its record is good for any commit with the same ones."""
    if not test.has_label("fuzz"):
        return f"{PASSED}/{test.name}"
    files = b"".join(pathlib.Path(word).read_bytes() for word in test.command if os.path.isfile(word))
    return f"{PASSED}/../{test.name}-{hashlib.sha256(files).hexdigest()[:16]}"


def to_cmake(test: Test, times: pathlib.Path) -> str:
    command = ["/usr/bin/time", "--quiet", "--append", "--output", times, "--format", f"%e %U %S {test.name}",
               *test.command]
    if PASSED:
        command = [pathlib.Path(__file__).resolve().with_name("remember.sh"), record_of(test), *command]
    properties = " ".join(f"{name} {quoted(value)}" for name, value in test.properties.items())
    return (f"add_test({test.name} {' '.join(map(quoted, command))})\n"
            f"set_tests_properties({test.name} PROPERTIES {properties})\n")


def main() -> None:
    folder, times = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
    tests = distinct([test for build in sys.argv[3:] for test in read_tests(build)])
    processors = len(os.sched_getaffinity(0))
    if os.environ.get("GAVEL_LONG"):
        put_timed_first(tests)
        jobs = processors + 1
    else:
        share_processors(tests)
        jobs = processors * SLOTS_PER_PROCESSOR
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "CTestTestfile.cmake").write_text("".join(to_cmake(test, times) for test in tests))
    if not (PASSED and os.listdir(PASSED)):
        times.write_text("elapsed user system test\n")
    print(jobs)


if __name__ == "__main__":
    main()
