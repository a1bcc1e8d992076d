"""Builds with the oldest compiler, CMake and libraries (see oldest.sh), and runs the tests that depend on them."""

import fcntl
import hashlib
import os
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.machine import CACHE, output
from e2e.conftest import folder  # noqa: F401
from kit.daemon import TOOLS
from kit.readme import ROOT
from kit.sidecar import BIN, clean_env

pytestmark = [pytest.mark.long,
              pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
              pytest.mark.skipif(os.uname().machine != "x86_64", reason="the oldest libraries are only for amd64")]

SCRIPT = Path(ROOT, "tests/deploy/oldest.sh")
UNITS = ["timer", "json", "listen", "httpd", "httpd_close", "stream", "resolver", "tls", "http_client", "http",
         "http_errors", "http_clients", "waiters", "health", "socket", "config_paste", "redis_protocol",
         "postgres_failure", "postgres_route"]
CONTRACTS = ["redis_tls", "postgres", "etcd", "kubernetes"]
END_TO_END = ["postgres_servers", "etcd_endpoints", "certificates", "postgres_tls", "http_locks", "http"]


@pytest.fixture(scope="module")
def tools() -> Path:
    """Made once for each version of the script."""
    tools = CACHE / f"oldest-{hashlib.sha256(SCRIPT.read_bytes()).hexdigest()[:12]}"
    CACHE.mkdir(mode=0o700, exist_ok=True)
    assert CACHE.stat().st_uid == os.geteuid(), f"{CACHE} belongs to another user"
    with open(CACHE / "oldest.lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (tools / "complete").exists():
            shutil.rmtree(tools, ignore_errors=True)
            output("sh", SCRIPT, tools)
            (tools / "complete").touch()
    return tools


def with_tools(tools: Path, build: Path, script: str) -> str:
    """Runs the script in the source folder of `build`."""
    return output("sh", "-ec", f'. "{tools}/activate"; {script}', cwd=build.parents[1], env=clean_env())


@pytest.fixture(scope="module")
def build(tools: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Made by deploy/try.sh, in a copy of the source."""
    source = tmp_path_factory.mktemp("oldest") / "gavel"
    shutil.copytree(ROOT, source, ignore=lambda at, names: ["build", ".git"] if Path(at) == Path(ROOT) else [])
    build = source / "build/release"
    build.parent.mkdir()
    (build.parent / "tools").symlink_to(TOOLS)
    assert "The token increased" in with_tools(tools, build, "sh deploy/try.sh --once")
    return build


def test_the_build_uses_them_without_a_warning(tools: Path, build: Path) -> None:
    log = (build.parent / "logs/release.log").read_text()
    assert "warning" not in log.replace("/warnings.c", "").lower()
    assert "cmake version 3.21." in with_tools(tools, build, "cmake --version")
    version = output(build / "gavel", "--version")
    for part in ("GNU 11.", "libuv 1.42.", "hiredis 1.0.", "libpq 13.", "libmicrohttpd 0.9.72", "libcurl 7.74.",
                 "OpenSSL 3.0.", "jansson 2.13."):
        assert part in version
    loaded = dict(re.findall(r"lib(\w+)\.so\S* => (\S+)", output("ldd", build / "gavel")))
    for name in ("uv", "hiredis", "pq", "microhttpd", "curl", "ssl", "crypto", "jansson"):
        assert Path(loaded[name]).is_relative_to(tools)


def test_the_installed_programs_work(tools: Path, build: Path, folder: str) -> None:  # noqa: F811
    with_tools(tools, build, f"""cmake --build build/release -j {os.cpu_count()}
        cmake --install build/release --prefix {folder}/usr""")
    assert f"{folder}/usr/bin/gavel" in Path(folder, "usr/lib/systemd/system/gavel@.service").read_text()
    assert "migrate" in output(f"{folder}/usr/bin/gavel", "lock", "--store", f"local:{folder}", "--mode", "efficiency",
                               "migrate", "--", f"{folder}/usr/bin/gavelctl", "locks", env=clean_env())


def test_unit_and_contract_tests(tools: Path, build: Path) -> None:
    programs = [f"test_{name}" for name in UNITS] + [f"contract_{name}" for name in CONTRACTS]
    names = "|".join([f"unit.test_{name}" for name in UNITS] + [f"contract.{name}" for name in CONTRACTS])
    printed = with_tools(tools, build, f"""cmake -B build/release -DGAVEL_TESTS=ON
        cmake --build build/release -j {os.cpu_count()} --target {" ".join(programs)}
        cd build/release; ctest -j 4 --output-on-failure -R '^({names})$'""")
    assert printed.count(" Passed ") == len(programs), printed


def test_end_to_end(build: Path) -> None:
    """These mostly wait, so several run at once."""
    def run_file(name: str) -> str:
        (path,) = Path(ROOT, "tests/e2e").rglob(f"test_{name}.py")
        return output(sys.executable, "-m", "pytest", "-q", "-c", "pytest.ini", str(path),
                      cwd=Path(ROOT, "tests"), env=clean_env({"GAVEL_BIN": str(build)}))
    with ThreadPoolExecutor(3) as pool:
        for printed in pool.map(run_file, END_TO_END):
            assert " passed" in printed


def test_the_oldest_pytest_loads_all_tests_and_runs_some(tools: Path) -> None:
    """Other modules, such as yaml, are Debian's."""
    modules = f"{tools}/python/lib/python3.10/site-packages:/usr/lib/python3/dist-packages"
    env = clean_env({"GAVEL_BIN": BIN, "PYTHONPATH": modules, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"})
    for arguments in (["--collect-only"], ["e2e/commands/test_cli.py", "-k", "status"]):
        printed = output(tools / "python/bin/python", "-m", "pytest", *arguments, cwd=Path(ROOT, "tests"), env=env)
        assert "pytest-6.2." in printed
