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


def test_a_resumed_run_repeats_only_what_has_not_passed(tmp_path: pathlib.Path) -> None:
    for folder in ("a", "passed"):
        (tmp_path / folder).mkdir()
    (tmp_path / "a/CTestTestfile.cmake").write_text("".join(
        f'add_test(e2e.exit{status} sh -c "echo said{status} | tee -a {tmp_path}/ran; exit {status}")\n'
        f"set_tests_properties(e2e.exit{status} PROPERTIES SKIP_RETURN_CODE 77)\n" for status in (0, 1, 77)))
    for _ in range(2):
        subprocess.run([sys.executable, PLAN, "all", "times", "a"], cwd=tmp_path, check=True,
                       env={**os.environ, "GAVEL_PASSED": str(tmp_path / "passed")})
        output = subprocess.run(["ctest", "-V"], cwd=tmp_path / "all", capture_output=True, text=True).stdout
        assert dict(re.findall(r"Test +#\d+: (\S+) [.* ]+(\w+)", output)) == {
            "e2e.exit0": "Passed", "e2e.exit1": "Failed", "e2e.exit77": "Skipped"}
        assert re.search(r"^\d+: said0$", output, re.MULTILINE)
    assert sorted((tmp_path / "ran").read_text().split()) == ["said0", "said1", "said1", "said77", "said77"]
    assert "e2e.exit0" in (tmp_path / "times").read_text()


def test_a_fuzzer_is_repeated_only_if_its_program_has_changed(tmp_path: pathlib.Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/CTestTestfile.cmake").write_text(
        f"add_test(fuzz.run.x sh {tmp_path}/program)\nset_tests_properties(fuzz.run.x PROPERTIES LABELS fuzz)\n")
    for commit, program in enumerate(("old", "old", "new")):
        (tmp_path / "program").write_text(f"echo {program} >>{tmp_path}/ran")
        (tmp_path / f"passed/{commit}").mkdir(parents=True)
        subprocess.run([sys.executable, PLAN, "all", "times", "a"], cwd=tmp_path, check=True,
                       env={**os.environ, "GAVEL_PASSED": f"{tmp_path}/passed/{commit}"})
        subprocess.run(["ctest"], cwd=tmp_path / "all", check=True, capture_output=True)
    assert (tmp_path / "ran").read_text().split() == ["old", "new"]
