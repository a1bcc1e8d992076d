"""The fakes for unit tests, and the clients on macOS and Windows. Those systems are imitated by taking away what
they lack. Go is also compiled for them.

Each language has a program, programs/fakes.*. With the argument `fake` it prints SCENARIO. With `real` it uses
the real client, and prints:

    is_leader false
    problem CODE TEXT
    run TEXT              the error of run; the same for the others
    job TEXT
    lock CODE TEXT
"""

from __future__ import annotations

import functools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from clients.languages import BUILT, CLIENTS, JAVA, JAVAC, LANGUAGES, PROGRAMS, build, go_env
from kit.sidecar import LONG, clean_env

# What the program prints, and after # what it does. It never sleeps: each change must show at once.
SCENARIO = """
new false false         # is_leader; holder is self
lead true true true     # lead(): is_leader; holder is self; token is the result of lead()
follow false            # follow(): is_leader
again true              # lead() returns a larger token
changes 1 0 1 0 1 0     # on_change, then at once follow(), lead(), lead(), follow(): 1 if a call says leader
run true true           # start run, lead(): is_leader; the work gets that token
cancelled true false    # follow(): the work is cancelled; is_leader
rerun true              # lead(): the work gets the new token, and returns; so does run
revoked true true       # attach: is_leader; follow(): the callback gets the token; detach
job true true true      # two calls with a period of an hour: each result; the token rises
skip true false true    # skip_job(a): the results of job b, job a, job a
retries true            # a job with 3 retries: its result
due 2000-01-01T00:00:00.000Z    # a job with the due time "any time": what its work gets
due 2027-01-08T01:00:00.000Z    # the same after set_due
lock true               # a lock twice in a row: the token rises
held busy busy          # hold_lock: the codes with a wait of 0, and of 50 ms
freed true              # a call waits without limit, free_lock: its work runs
slots 0 1 busy          # three nested calls with 2 slots and a wait of 0: slot, slot, code
other other-slots       # inside a call with 2 slots, one with 3: its code
lost true lost          # lose_lock inside the work, which then returns: require fails; the code of the call
relock true             # the lock is free again
"""


def python(system: str, folder: Path, program: str = "fakes.py") -> list[str]:
    return [sys.executable, "-B", f"{PROGRAMS}/imitate.py", system, f"{PROGRAMS}/{program}"]


def python_asyncio(system: str, folder: Path) -> list[str]:
    return python(system, folder, "fakes_asyncio.py")


def go(system: str, folder: Path) -> list[str]:
    client = shutil.copytree(f"{CLIENTS}/go", folder / "go") / "gavel.go"
    assert "runtime.GOOS" in client.read_text()
    client.write_text(client.read_text().replace("runtime.GOOS", f'string("{system}")'))
    (folder / "go/fakes").mkdir()
    shutil.copy(f"{PROGRAMS}/fakes.go", folder / "go/fakes")
    race = ["-race"] if LONG and system == "linux" else []
    build("go", ["go", "build", *race, "-o", str(folder / "fakes"), "./fakes"], cwd=folder / "go", env=go_env())
    return [str(folder / "fakes")]


def node(system: str, folder: Path, extension: str = "mjs") -> list[str]:
    client = shutil.copytree(f"{CLIENTS}/node", folder / "node") / "gavel.mjs"
    if system != "linux":
        client.write_text(client.read_text().replace("'/proc/", f"'{folder}/none/"))
    if extension == "cjs":
        build("node", ["node", "build_commonjs.mjs"], cwd=client.parent)
    platform = {"windows": "win32", "linux-without-proc": "linux"}.get(system, system)
    return ["node", f"{PROGRAMS}/fakes.mjs", str(client.parent), extension, platform]


def node_commonjs(system: str, folder: Path) -> list[str]:
    return node(system, folder, "cjs")


@functools.cache
def build_java_fakes() -> Path:
    """In this build, the property `root` moves /proc. The property `view` replaces the attributes of Unix."""
    folder = Path(BUILT, "java-fakes")
    folder.mkdir(parents=True, exist_ok=True)
    source = Path(CLIENTS, "java/Gavel.java").read_text()
    (folder / "Gavel.java").write_text(source.replace('"/proc/', 'System.getProperty("root", "") + "/proc/')
                                       .replace('"unix:', 'System.getProperty("view", "unix") + ":'))
    build("java", [*JAVAC, "-Xlint:all", "-Werror", "--release", "17", "-d", str(folder), f"{folder}/Gavel.java",
                   f"{CLIENTS}/java/FakeGavel.java", f"{PROGRAMS}/Fakes.java"])
    return folder


def java(system: str, folder: Path) -> list[str]:
    no_proc = f"-Droot={folder}/none"
    properties = {"linux": [], "linux-without-proc": [no_proc], "darwin": [no_proc, "-Dos.name=Mac OS X"],
                  "windows": [no_proc, "-Dos.name=Windows 11", "-Dview=none"]}[system]
    return [*JAVA, *properties, "-cp", str(build_java_fakes()), "Fakes"]


# The language, a function that builds the program for a system and returns its command, and the systems that
# differ for that program.
FAKES = [("python", python, ("linux", "darwin", "windows")),
         ("python", python_asyncio, ("linux", "darwin", "windows")),
         ("go", go, ("linux", "darwin")),
         ("node", node, ("linux", "linux-without-proc", "darwin", "windows")),
         ("node", node_commonjs, ("linux", "windows")),
         ("java", java, ("linux", "linux-without-proc", "darwin", "windows"))]


def output(command: list[str], folder: Path) -> list[str]:
    env = clean_env({"GAVEL_CLIENTS": CLIENTS, "GAVEL_SOCKET": f"{folder}/none"})
    done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stderr.count("gavel answers no") == 1 if command[-1] == "real" else not done.stderr, done.stderr
    return done.stdout.splitlines()


@pytest.mark.parametrize("prepare, system", [(prepare, system) for language, prepare, systems in FAKES
                                             for system in systems if language in LANGUAGES])
def test_the_fake_works_and_the_real_client_needs_linux(prepare, system: str, tmp_path: Path) -> None:
    command = prepare(system, tmp_path)
    assert output([*command, "fake"], tmp_path) == re.findall(r"(.+?) +#", SCENARIO)
    if system != "linux":
        first, *others = output([*command, "real"], tmp_path)
        assert first == "is_leader false"
        for line, start in zip(others, ("problem needs-linux ", "run ", "job ", "lock needs-linux "), strict=True):
            assert line.startswith(start) and "Linux" in line and "clock" in line and "fake" in line.lower(), line


if "go" in LANGUAGES:
    @pytest.mark.parametrize("system", ["darwin", "windows"])
    def test_go_has_no_type_errors(system: str) -> None:
        """This takes a second or two. Compiling the standard library for another system takes much longer."""
        checker = os.path.join(BUILT, "go-typecheck")
        build("go", ["go", "build", "-o", checker, f"{PROGRAMS}/typecheck.go"], env=go_env())
        build("go", [checker, "gavel.go", "gavelfake/gavelfake.go"], cwd=f"{CLIENTS}/go",
              env={**go_env(), "GOOS": system, "CGO_ENABLED": "0"})

    @pytest.mark.long
    @pytest.mark.parametrize("target", ["darwin/arm64", "windows/amd64", "linux/arm"])
    def test_go_compiles(target: str) -> None:
        env = {**go_env(), "GOOS": os.path.dirname(target), "GOARCH": os.path.basename(target)}
        for verb in ("build", "vet"):
            build("go", ["go", verb, "./..."], cwd=f"{CLIENTS}/go", env=env)

    def test_go_knows_the_system_call_on_each_architecture() -> None:
        root = subprocess.check_output(["go", "env", "GOROOT"], env=go_env(), text=True).strip()
        known = {path.stem.rpartition("_")[2]: re.findall(r"SYS_CLOCK_GETTIME += (\d+)", path.read_text())[0]
                 for path in Path(root, "src/syscall").glob("zsysnum_linux_*.go")}
        assert dict(re.findall(r'"(\w+)": (\d+),', Path(CLIENTS, "go/gavel.go").read_text())) == known
