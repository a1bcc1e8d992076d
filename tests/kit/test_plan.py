"""tests/plan.py loses no test and changes no result."""

import os
import pathlib
import re
import subprocess
import sys

import pytest

PLAN = pathlib.Path(__file__).parent.parent / "plan.py"
TESTS = """
add_test(unit.script true)
add_test(unit.program echo {build})
set_tests_properties(unit.script unit.program PROPERTIES LABELS unit)
add_test(e2e.only_a sh -c [=[true; [ "$BUILD $OTHER" = "a b c" ]]=])
set_tests_properties(e2e.only_a PROPERTIES LABELS timed ENVIRONMENT "BUILD={build};OTHER=b c")
add_test(sim.crashes sh -c "kill -9 $$")
add_test(sim.skips sh -c "exit 77")
set_tests_properties(sim.skips PROPERTIES SKIP_RETURN_CODE 77)
"""


@pytest.mark.parametrize("long", ["", "1"])
def test_results_and_times(tmp_path: pathlib.Path, long: str) -> None:
    for build in "ab":
        (tmp_path / build).mkdir()
        (tmp_path / build / "CTestTestfile.cmake").write_text(TESTS.format(build=build))
    jobs = subprocess.check_output([sys.executable, PLAN, "all", "times", "a", "b"], cwd=tmp_path, text=True,
                                   env={**os.environ, "GAVEL_LONG": long})
    done = subprocess.run(["ctest", "-j", jobs.strip()], cwd=tmp_path / "all", capture_output=True, text=True)
    results = dict(re.findall(r"Test +#\d+: (\S+) [.* ]+(\w+)", done.stdout))
    assert results == {
        "unit.script": "Passed", "unit.program.a": "Passed", "unit.program.b": "Passed",
        "e2e.only_a.a": "Passed", "e2e.only_a.b": "Failed", "sim.crashes.a": "Failed", "sim.crashes.b": "Failed",
        "sim.skips.a": "Skipped", "sim.skips.b": "Skipped"}
    assert {line.split()[3] for line in (tmp_path / "times").read_text().splitlines()[1:]} == results.keys()
    if long:
        assert set(list(results)[:2]) == {"e2e.only_a.a", "e2e.only_a.b"}
