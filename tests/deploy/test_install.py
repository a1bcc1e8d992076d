"""`cmake --install` into a DESTDIR, --version, and the installed systemd unit."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from e2e.conftest import *  # noqa: F401,F403 pylint: disable=wildcard-import,unused-wildcard-import
from kit.readme import ROOT, text_of
from kit.sidecar import BIN, Sidecar, run

EXPOSURE_MAX = 2.5


@pytest.fixture(scope="module")
def destination(tmp_path_factory):
    path = str(tmp_path_factory.mktemp("dest"))
    done = subprocess.run(["cmake", "--install", BIN], env={**os.environ, "DESTDIR": path},
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return path + "/usr/local"


def files_below(folder):
    return sorted(os.path.relpath(os.path.join(f, n), folder)
                  for f, _, names in os.walk(folder) for n in names)


def test_installed_files(destination):
    files = files_below(destination)
    for name in ("bin/gavel", "bin/gavelctl", "include/gavel.h", "include/gavel_page.h",
                 "lib/systemd/system/gavel@.service", "lib/sysusers.d/gavel.conf",
                 "share/gavel/sql/gavel_election.sql", "share/gavel/sql/gavel_job.sql", "share/gavel/sql/grants.sql",
                 "share/gavel/monitoring/alerts.yaml", "share/gavel/monitoring/dashboard.json",
                 "share/gavel/kubernetes/base/deployment.yaml", "share/gavel/helm/gavel/Chart.yaml",
                 "share/man/man1/gavel.1", "share/man/man1/gavelctl.1",
                 "share/bash-completion/completions/gavel", "share/bash-completion/completions/gavelctl",
                 "share/zsh/site-functions/_gavel",
                 "share/gavel/clients/python/gavel.py", "share/gavel/clients/python/example.py",
                 "share/gavel/clients/python/gavel_fake.py", "share/gavel/clients/go/gavelfake/gavelfake.go",
                 "share/gavel/clients/go/gavel.go", "share/gavel/clients/node/gavel.mjs",
                 "share/gavel/clients/java/Gavel.java", "share/gavel/clients/sh/gavel.sh",
                 "share/gavel/clients/node/gavel_fake.mjs", "share/gavel/clients/java/FakeGavel.java",
                 "share/gavel/clients/c/example.c", "share/gavel/clients/guards/postgres.sql",
                 "share/gavel/clients/guards/redis.lua", "share/doc/gavel/LICENSE", "share/doc/gavel/README.md",
                 "share/doc/gavel/sidecar/clients/socket.md",
                 "share/doc/gavel/deploy/docs/README.md", "share/doc/gavel/deploy/docs/reference/alerts.md"):
        assert name in files, name
    assert [f for f in files if f.endswith("libgavel_page.a")]
    assert not [f for f in files if f.startswith("/") or "test" in os.path.basename(f)
                and f != "share/gavel/monitoring/alerts_test.yaml" and not re.search("/docs/guides/|/example/", f)]


def test_the_installed_example_is_complete_and_starts(destination: str) -> None:
    example = destination + "/share/doc/gavel/deploy/example"
    assert set(os.listdir(example)) == set(os.listdir(f"{ROOT}/deploy/example")) - {"__pycache__"}
    with subprocess.Popen(["sh", f"{example}/run.sh"], env={"PATH": f"{destination}/bin:/usr/bin:/bin"},
                          stdout=subprocess.PIPE, text=True) as demo:
        first_line = demo.stdout.readline()
        demo.terminate()
        demo.communicate()
    assert "The replicas a and b are running" in first_line


@pytest.mark.parametrize("prefix", ["/opt/gavel", "relative"])
def test_the_unit_names_the_program_under_the_prefix_of_the_installation(tmp_path, prefix):
    done = subprocess.run(["cmake", "--install", BIN, "--prefix", prefix, "--component", "service"], cwd=tmp_path,
                          env={**os.environ, "DESTDIR": "" if prefix == "relative" else str(tmp_path)},
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    program = os.path.join(tmp_path, prefix, "bin/gavel")
    assert f"ExecStart={program} run\n" in read_unit(os.path.join(tmp_path, prefix.lstrip("/")))


@pytest.mark.parametrize("flags, expected", [
    # GCC chooses the level by the glibc that it was built for.
    ("", "_FORTIFY_SOURCE [23], __OPTIMIZE__ 1, __SSP_STRONG__ 3"),
    ("-Os -fstack-protector-all -D_FORTIFY_SOURCE=1",
     "_FORTIFY_SOURCE 1, __OPTIMIZE_SIZE__ 1, __OPTIMIZE__ 1, __SSP_ALL__ 2"),
])
def test_a_plain_build_is_hardened_and_keeps_the_flags_of_packagers(tmp_path, flags, expected):
    build_type = ["-DCMAKE_BUILD_TYPE=None"] if flags else []
    done = subprocess.run(["cmake", "-S", ROOT, "-B", tmp_path, *build_type], env={**os.environ, "CFLAGS": flags},
                          capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    with open(tmp_path / "compile_commands.json", encoding="utf-8") as f:
        command = [c["command"] for c in json.load(f) if c["file"].endswith("/sidecar/main.c")][0].split()
    macros = run(*command[:command.index("-o")], "-dM", "-E", "-xc", os.devnull).stdout
    found = ", ".join(sorted(re.findall(r"#define ((?:_FORTIFY_SOURCE|__OPTIMIZE|__SSP).*)", macros)))
    assert re.fullmatch(expected, found), found
    assert not [w for w in command if w == "-Werror"]


def test_an_old_compiler_is_refused(tmp_path: Path) -> None:
    compiler = tmp_path / "cc"
    compiler.write_text('#!/bin/sh\nexec gcc -U__GNUC__ -D__GNUC__=15 -w "$@"\n')
    compiler.chmod(0o755)
    done = run("cmake", "-S", ROOT, "-B", str(tmp_path / "build"), f"-DCMAKE_C_COMPILER={compiler}", timeout=120)
    assert done.returncode != 0 and "needs GCC 16 or later" in " ".join(done.stderr.split()), done


def test_a_plain_build_says_how_to_get_the_tests(tmp_path: Path) -> None:
    assert "-DGAVEL_TESTS=ON" in run("cmake", "-S", ROOT, "-B", str(tmp_path), timeout=120).stdout
    for done in run("ctest", cwd=tmp_path), run("ctest", "--test-dir", str(tmp_path)):
        assert done.returncode == 0 and "-DGAVEL_TESTS=ON" in done.stderr, done


@pytest.mark.skipif(not shutil.which("man"), reason="no man")
@pytest.mark.parametrize("program", ["gavel", "gavelctl"])
def test_the_man_page_has_all_commands_and_options(destination, program):
    done = subprocess.run(["man", "--warnings", "-l", f"{destination}/share/man/man1/{program}.1"],
                          env={**os.environ, "LC_ALL": "C.UTF-8", "MANWIDTH": "100", "MAN_KEEP_FORMATTING": ""},
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and not done.stderr, done.stderr
    binary = destination + "/bin/" + program
    commands = re.findall(r"^  ([a-z]+) ", run(binary, "--help").stdout, re.M)
    description = done.stdout.split("\nDESCRIPTION\n")[1].split("\nCOMMANDS\n")[0]
    assert description.split() == [word for line in run(binary, "--help").stdout.splitlines()[1:]
                                   for word in re.sub(r"^([A-Z][^.]*):$", r"\1", line).split()]
    own = [c for c in commands if program == "gavelctl" or c in ("run", "config", "key")]
    assert len(own) >= 3
    for command in own:
        text = run(binary, command, "--help").stdout
        assert f"\n   {command}\n       {program} {command}" in done.stdout
        for option in re.findall(r"^  (--[a-z-]+)", text, re.M):
            assert f"\n       {option}" in done.stdout, (command, option)


@pytest.mark.parametrize("words, some", [
    (["gavelctl", "wa"], ["wait", "watch"]),
    (["gavel", "c"], ["config", "check"]),
    (["gavel", "run", "--log"], ["--log-format", "--log-level"]),
    (["gavel", "run", "--require-app", ""], ["true", "false", "never"]),
    (["gavel", "run", "--log-level", "w"], ["warn"]),
    (["gavelctl", "check", "--timeout", ""], []),
    (["gavelctl", "exec", "--", "gavelct"], ["gavelctl"]),
])
def test_bash_completes_commands_options_and_values(destination, words, some):
    script = ('. "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _gavel "$1"; '
              'printf "%s\\n" "${COMPREPLY[@]}"')
    done = subprocess.run(["bash", "--norc", "-c", script, "bash",
                           destination + "/share/bash-completion/completions/" + words[0], *words],
                          env={"PATH": destination + "/bin:" + os.environ["PATH"]},
                          capture_output=True, text=True, timeout=30)
    assert not done.stderr and sorted(set(done.stdout.split())) == sorted(some), done


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("zsh"), reason="no zsh")
def test_zsh_completes_commands_options_and_values(destination):
    """Types into an interactive zsh, where Ctrl-X prints the line and exits."""
    setup = (f"fpath+={destination}/share/zsh/site-functions; autoload compinit; compinit -uD; "
             "show() { print -r \"<$BUFFER>\"; exit }; zle -N show; bindkey '^X' show")
    script = 'zmodload zsh/zpty; zpty shell zsh -fi; zpty -w shell "$1"; zpty -w shell "$2"; zpty -r shell'
    done = run("zsh", "-fc", script, "zsh", setup, "gavel ru\t--log-l\tw\t\x18",
               env={"PATH": destination + "/bin:" + os.environ["PATH"]})
    assert "<gavel run --log-level warn >" in done.stdout, done


def test_all_links_of_installed_pages_work(destination):
    manual = destination + "/share/doc/gavel"
    pages = [f for f in files_below(manual) if f.endswith(".md")]
    assert len(pages) >= 10
    for page in pages:
        with open(os.path.join(manual, page), encoding="utf-8") as f:
            links = re.findall(r"\]\((?!https?:)([^)#\s]+)", f.read())
        missing = [x for x in links if not os.path.exists(os.path.join(manual, os.path.dirname(page), x))]
        assert not missing, (page, missing)


def test_an_installed_client_finds_the_leader(destination, folder, closing):
    a = closing(Sidecar(folder, f"local:{folder}/state", options=("--mode", "efficiency")))
    a.wait_leader()
    done = subprocess.run(["sh", "-c", '. "$1" && gavel_is_leader', "sh",
                           destination + "/share/gavel/clients/sh/gavel.sh"],
                          env={"PATH": destination + "/bin:" + os.environ["PATH"], "GAVEL_SOCKET": a.socket_path},
                          capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_installed_program_runs(destination, folder, closing):
    a = closing(Sidecar(folder, f"local:{folder}/state", options=("--mode", "efficiency"),
                        binary=destination + "/bin/gavel"))
    a.wait_leader()
    done = run(destination + "/bin/gavelctl", "check", "--socket", a.socket_path)
    assert done.returncode == 0 and done.stdout.startswith("leader ")


def test_an_application_builds_with_the_installed_library(destination, tmp_path):
    source = tmp_path / "reader.c"
    source.write_text('#include <gavel_page.h>\n#include <stddef.h>\nint main(void) {\n'
                      '    struct gavel_page *page = gavel_page_create("/nowhere/a.lease");\n'
                      '    struct gavel_page_answer answer;\n'
                      '    return page != NULL && gavel_page_check(page, &answer);\n}\n')
    (library,) = [f for f in files_below(destination) if f.endswith("libgavel_page.a")]
    built = subprocess.run(["cc", "-Wall", "-Werror", "-I", destination + "/include", "-o",
                            tmp_path / "reader", source, os.path.join(destination, library)],
                           capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    assert subprocess.run([tmp_path / "reader"]).returncode == 0


def test_version_names_revision_compiler_and_libraries(destination):
    with open(os.path.join(ROOT, "CMakeLists.txt"), encoding="utf-8") as f:
        version = re.search(r"project\(gavel VERSION (\S+)", f.read()).group(1)
    output = run(destination + "/bin/gavel", "--version").stdout
    assert re.fullmatch(rf"gavel {re.escape(version)} \(\w+\)\nbuilt with \S+ [\d.]+, \w+, \w+\n"
                        r"against libuv [\d.]+, hiredis [\d.]+, libpq [\d.]+, libmicrohttpd [\d.]+, libcurl [\d.]+, "
                        r"OpenSSL [\d.]+, jansson [\d.]+\n", output), output
    assert run(destination + "/bin/gavel", "-V").stdout == output
    output = run(destination + "/bin/gavelctl", "--version").stdout
    assert output.startswith(f"gavelctl {version} (") and "against" not in output


def read_unit(destination):
    with open(destination + "/lib/systemd/system/gavel@.service", encoding="utf-8") as f:
        return f.read()


needs_systemd = pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="no systemd-analyze")


@pytest.fixture
def unit_file(destination, tmp_path):
    """The installed unit, with the program's path in DESTDIR."""
    text = read_unit(destination)
    assert "ExecStart=/usr/local/bin/gavel run\n" in text
    path = tmp_path / "gavel@.service"
    path.write_text(text.replace("/usr/local/bin/gavel", destination + "/bin/gavel"))
    return path


def complaints_in(stderr: str) -> str:
    """systemd-analyze also loads the machine's own units, and warns of a line in Debian's pgpool2.service."""
    return re.sub(r"(?m)^(/usr)?/lib/systemd/system/(?!gavel)\S+:\d+: .*$", "", stderr).strip()


@needs_systemd
def test_the_unit_is_valid(unit_file):
    done = subprocess.run(["systemd-analyze", "verify", "--man=no",
                           str(unit_file).replace("@.", "@billing.")],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and not complaints_in(done.stderr), done.stderr


@needs_systemd
def test_systemd_finds_the_program_under_an_unusual_prefix(tmp_path):
    prefix = tmp_path / "my %n programs"
    subprocess.run(["cmake", "--install", BIN, "--prefix", prefix], check=True, capture_output=True, timeout=60)
    done = run("systemd-analyze", "verify", "--man=no", f"{prefix}/lib/systemd/system/gavel@billing.service")
    assert done.returncode == 0 and not complaints_in(done.stderr), done.stderr


@needs_systemd
def test_an_invalid_unit_is_reported(unit_file):
    unit_file.write_text(unit_file.read_text().replace("WatchdogSec=30s", "WatchdogSec=often"))
    done = subprocess.run(["systemd-analyze", "verify", "--man=no",
                           str(unit_file).replace("@.", "@billing.")],
                          capture_output=True, text=True, timeout=60)
    assert "Failed to parse" in complaints_in(done.stderr)


@needs_systemd
def test_the_unit_is_sandboxed(unit_file):
    done = subprocess.run(["systemd-analyze", "security", "--offline=true",
                           f"--threshold={int(EXPOSURE_MAX * 10)}", "--no-pager", str(unit_file)],
                          capture_output=True, text=True, timeout=60)
    exposure = float(re.search(r"Overall exposure level.*: ([\d.]+)", done.stdout).group(1))
    print(f"systemd: exposure {exposure}")
    assert done.returncode == 0 and exposure <= EXPOSURE_MAX


def allowed_calls(text):
    """The system calls that the unit's filters allow."""
    def members(name):
        done = subprocess.run(["systemd-analyze", "syscall-filter", "--no-pager", name],
                              capture_output=True, text=True, timeout=30)
        found = set()
        for line in (x.strip() for x in done.stdout.splitlines()[1:]):
            if line.startswith("@"):
                found |= members(line)
            elif line and not line.startswith("#"):
                found.add(line)
        return found
    allowed = set()
    for words in re.findall(r"^SystemCallFilter=(.*)$", text, re.M):
        for name in words.lstrip("~").split():
            allowed = allowed - members(name) if words.startswith("~") else allowed | members(name)
    return allowed


@needs_systemd
@pytest.mark.skipif(not shutil.which("strace"), reason="no strace")
@pytest.mark.parametrize("kind", ["redis", "local"])
def test_the_unit_allows_all_system_calls_of_gavel(destination, folder, closing, request, kind):
    store = request.getfixturevalue("redis").url if kind == "redis" else f"local:{folder}/state"
    trace = os.path.join(folder, "trace")
    a = closing(Sidecar(folder, store, options=("--ttl", "1s", "--mode", "efficiency"),
                        binary=destination + "/bin/gavel",
                        prefix=("strace", "-f", "-qq", "-o", trace)))
    a.wait_leader(timeout=30)
    a.request("/v1/elections?")
    assert a.probe("/metrics").status == 200
    a.ask("resign a", timeout=30)
    assert a.state() != "leader"
    with open(f"/proc/{a.pid}/task/{a.pid}/children", encoding="ascii") as f:
        os.kill(int(f.read().split()[0]), 15)
    assert a.wait() == 0
    with open(trace, encoding="utf-8", errors="replace") as f:
        # The filter applies only after execve.
        made = set(re.findall(r"^\d+ +(\w+)\(", f.read(), re.M)) - {"execve"}
    allowed = allowed_calls(read_unit(destination))
    assert len(made) > 20 and len(allowed) > 200
    assert made <= allowed, made - allowed


def test_gavel_accepts_the_environment_in_the_unit_s_comment(destination, tmp_path):
    lines = re.findall(r"^#     (GAVEL_\w+)=(\S+)", read_unit(destination), re.M)
    assert [k for k, _ in lines] == ["GAVEL_STORE", "GAVEL_ELECTION"]
    done = run(destination + "/bin/gavel", "config",
               env={**dict(lines), "RUNTIME_DIRECTORY": str(tmp_path)})
    assert done.returncode == 0, done.stderr
    assert "SECRET" not in done.stdout


def test_gavel_accepts_the_environment_in_the_manual(destination, tmp_path):
    document = re.search(r"billing\.env <<END\n(.*?)END\n", text_of("deploy/docs/start/hosts.md"), re.S).group(1)
    document = document.replace("REDIS_URL", "redis://host")
    lines = dict(line.strip().split("=", 1) for line in document.splitlines())
    assert set(lines) == {"GAVEL_STORE", "GAVEL_ELECTION", "GAVEL_ASK_TIMEOUT"}
    done = run(destination + "/bin/gavel", "config",
               env={**lines, "RUNTIME_DIRECTORY": str(tmp_path)})
    assert done.returncode == 0 and "warning" not in done.stderr, done.stderr


def test_the_unit_s_comment_gives_a_second_instance_other_ports(destination):
    second = re.search(r"(GAVEL_HTTP)=localhost:(\d+) and (GAVEL_HEALTH)=:(\d+)", read_unit(destination))
    assert second and {second.group(2), second.group(4)}.isdisjoint({"4040", "4041"})
    assert second.group(2) != second.group(4)
    assert "StartLimitIntervalSec=0" in read_unit(destination).split("[Service]")[0]
