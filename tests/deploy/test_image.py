"""The image built from docker/Dockerfile: its content, and how it runs."""

import filecmp
import json
import os
import re
import select
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy import containers
from deploy.containers import BRIDGE, inspect, memory_kib, output, podman, process_of
from e2e.conftest import *  # noqa: F401,F403 pylint: disable=wildcard-import,unused-wildcard-import
from kit.clock import wait_until
from kit.daemon import find_program
from kit.gavel_exec import children_of
from kit.private import Command
from kit.readme import ROOT, text_of
from kit.redis_server import Redis
from kit.sidecar import LONG

pytestmark = [pytest.mark.skipif(containers.skip_reason() is not None, reason=str(containers.skip_reason())),
              pytest.mark.usefixtures("own_network")]
SIZE_MAX = 12_000_000
ANON_MAX_KIB = 3 << 10
LIBRARIES = {"curl", "glibc", "hiredis", "jansson", "libmicrohttpd", "libuv1", "openssl", "postgresql-17"}
UNDER_LGPL = {"libc6", "libmicrohttpd12t64"}


@pytest.fixture(scope="module")
def image():
    return containers.images()[0]


@contextmanager
def mounted(image: str) -> Iterator[str]:
    container = output("from", "--pull-never", image, program="buildah")
    try:
        yield output("mount", container, program="buildah")
    finally:
        podman("rm", container, program="buildah")


@pytest.fixture(scope="module")
def root(image):
    with mounted(image) as folder:
        yield folder


@pytest.fixture(scope="module")
def files(root):
    """The size of each file in the image, by path."""
    return {os.path.relpath(os.path.join(folder, name), root):
            os.lstat(os.path.join(folder, name)).st_size
            for folder, _, names in os.walk(root) for name in names}


def test_size(files):
    total = sum(files.values())
    print(f"image: {total / 1e6:.1f} MB")
    assert total <= SIZE_MAX


def test_there_is_no_shell_package_manager_or_interpreter(files):
    programs = {os.path.basename(p) for p in files if re.match(r"(usr/)?(s?bin|local/s?bin)/", p)}
    assert programs == {"gavel", "gavelctl"}
    for name in ("busybox", "dpkg", "apt", "python", "perl"):
        assert not [p for p in files if os.path.basename(p).startswith(name) and "status.d" not in p]


def test_it_has_the_static_file_and_the_cas(root: str, files: dict[str, int]) -> None:
    """test_static.py runs that file on other systems."""
    assert filecmp.cmp(f"{root}/usr/bin/gavel", containers.STATIC_GAVEL, shallow=False)
    assert files["etc/ssl/certs/ca-certificates.crt"] > 100_000


def test_the_guards_can_be_copied_out(image: str, tmp_path: Path) -> None:
    container = output("create", image)
    try:
        podman("cp", f"{container}:/usr/share/gavel/clients/guards", str(tmp_path))
    finally:
        podman("rm", container)
    guards = set(os.listdir(f"{ROOT}/sidecar/clients/guards")) - {"__pycache__"}
    assert set(os.listdir(tmp_path / "guards")) == guards


def test_each_library_has_its_license_and_one_version(root: str, image: str) -> None:
    doc = Path(root, "usr/share/doc/gavel")
    shown = re.search(r"^against (.*)\n.*without Kerberos and LDAP$", output("run", "--rm", image, "--version"), re.M)
    assert shown
    versions = dict(library.split() for library in shown[1].split(", "))
    assert set(versions) == LIBRARIES
    assert {path.name for path in (doc / "licenses").iterdir()} >= LIBRARIES | {"README", "LGPL-2.1"}
    components = json.loads((doc / "libraries.cdx.json").read_text())["components"]
    assert {c["purl"].rpartition("upstream=")[2]: c["version"] for c in components if "purl" in c} == versions
    packages = "".join(path.read_text() for path in Path(root, "var/lib/dpkg/status.d").iterdir())
    assert dict(re.findall(r"Source: (.*)\nVersion: (.*)", packages)) == versions


def test_sources_and_licenses_are_where_scanners_look(root: str, image: str) -> None:
    doc = Path(root, "usr/share/doc")
    label = inspect("image", image)["Config"]["Labels"]["org.opencontainers.image.licenses"]
    components = json.loads((doc / "gavel/libraries.cdx.json").read_text())["components"]
    for library in (component for component in components if component["type"] == "library"):
        source = library["purl"].rpartition("upstream=")[2]
        assert {"name": "aquasecurity:trivy:SrcName", "value": source} in library["properties"]
        assert library["licenses"][0]["license"]["id"] in label.split(" AND ")
        assert filecmp.cmp(doc / library["name"] / "copyright", doc / "gavel/licenses" / source, shallow=False)


def test_each_copy_of_a_program_takes_the_licenses_and_the_list_along(root: str) -> None:
    exported = Path(containers.STATIC_GAVEL).with_name("gavel-doc")
    assert set(os.listdir(exported)) == set(os.listdir(f"{root}/usr/share/doc/gavel"))
    pages = ["README.md", *(str(page.relative_to(ROOT)) for page in Path(ROOT, "deploy").rglob("*.md"))]
    recipes = re.findall(r"COPY --from=\S+ /usr/bin/gavel.*\n.*", "".join(map(text_of, pages)))
    assert recipes and all(" /usr/share/doc/gavel " in recipe for recipe in recipes), recipes


@pytest.fixture
def archive(image: str, tmp_path: Path) -> str:
    podman("save", "-o", f"{tmp_path}/image.tar", image)
    return f"{tmp_path}/image.tar"


def scan(home: Path, scanner: str, *arguments: str) -> bytes:
    program = find_program(scanner) or pytest.skip(f"{scanner} is not in PATH")
    return subprocess.check_output([program, "-q", *arguments], timeout=120,
                                   env={"HOME": str(home), "SYFT_CHECK_FOR_APP_UPDATE": "false"})


@pytest.mark.long
def test_trivy_has_the_names_that_advisories_use(root: str, archive: str, tmp_path: Path) -> None:
    for target in (["image", "--input", archive], ["sbom", f"{root}/usr/share/doc/gavel/libraries.cdx.json"]):
        report = json.loads(scan(tmp_path, "trivy", *target, "--scanners", "license", "--list-all-pkgs", "-f", "json",
                                 "--offline-scan", "--skip-version-check", "--disable-telemetry"))
        packages = [package for result in report["Results"] for package in result.get("Packages", [])]
        assert {package["SrcName"] for package in packages} == LIBRARIES
        assert {package["Name"] for package in packages if "LGPL" in str(package["Licenses"])} >= UNDER_LGPL


@pytest.mark.long
def test_syft_finds_the_lgpl(archive: str, tmp_path: Path) -> None:
    packages = json.loads(scan(tmp_path, "syft", f"docker-archive:{archive}", "-o", "json"))["artifacts"]
    assert {package["name"] for package in packages if "LGPL" in str(package["licenses"])} >= UNDER_LGPL


@pytest.mark.long
def test_the_dynamic_image_has_exactly_the_libraries_that_gavel_needs(image: str) -> None:
    dynamic = image.replace("gavel:", "gavel-dynamic:")
    with mounted(dynamic) as root:
        libraries = [path.relative_to(root) for path in Path(root, "usr").rglob("*.so*")]
        assert len(list(Path(root, "usr/share/doc").glob("*/copyright"))) > 10
    loader = next(path for path in libraries if path.name.startswith("ld-linux"))
    listed = output("run", "--rm", "--entrypoint", f"/{loader}", dynamic, "--list", "/usr/bin/gavel")
    need = {os.path.basename(line.split()[0]) for line in listed.splitlines() if ".so" in line and "vdso" not in line}
    assert need == {path.name for path in libraries}
    assert "libgssapi_krb5" in listed and "libldap" in listed
    assert inspect("image", dynamic)["Config"]["User"] == "65532:65532"


def test_scanners_find_the_release_and_its_packages(root: str) -> None:
    for name in ("etc/os-release", "usr/lib/os-release"):
        assert {"ID=debian", 'VERSION_ID="13"'} <= set(Path(root, name).read_text().splitlines())
    assert Path(root, "etc/debian_version").read_text().startswith("13.")
    assert "\nVersion: " in Path(root, "var/lib/dpkg/status.d/libc6").read_text()


def test_labels_user_and_entrypoint(image):
    config = inspect("image", image)["Config"]
    assert config["User"] == "65532:65532"
    assert config["Entrypoint"] == ["/usr/bin/gavel"] and config["Cmd"] == ["run"]
    assert "GAVEL_LOG_FORMAT=json" in config["Env"]
    labels = {k.removeprefix("org.opencontainers.image."): v for k, v in config["Labels"].items()}
    with open(os.path.join(ROOT, "CMakeLists.txt"), encoding="utf-8") as f:
        version = re.search(r"project\(gavel VERSION (\S+)", f.read()).group(1)
    assert labels["version"] == version and labels["title"] == "gavel"
    assert {"description", "licenses", "revision", "base.name"} <= set(labels)
    printed = output("run", "--rm", image, "--version")
    assert printed.startswith(f"gavel {version} ({labels['revision']})")


def test_it_builds_without_warnings():
    with open(os.path.join(ROOT, "build", "logs", "prepare.log"), encoding="utf-8",
              errors="replace") as f:
        assert not [line for line in f if re.search(r"\.[ch]:\d+:\d+: warning:", line)]


def test_it_leads_with_compose_s_restrictions(image, folder, closing):
    """As in compose.yaml: an unprivileged user without capabilities, and a read-only root filesystem."""
    redis = closing(Redis(folder + "/redis", ["--bind", "0.0.0.0", "--protected-mode", "no"]))
    name = f"gavel-test-{os.getpid()}"
    # With --read-only-tmpfs, podman would also mount a tmpfs on /run, owned by root.
    podman("run", "-d", "--name", name, "--read-only", "--read-only-tmpfs=false", "--cap-drop",
           "ALL", "--security-opt", "no-new-privileges", "--tmpfs", "/run/gavel", image, "run",
           "--store", f"redis://{BRIDGE}:{redis.port}", "--election", "a", "--ttl", "2s")
    try:
        def leads():
            assert inspect("container", name)["State"]["Running"], podman("logs", name).stderr
            return podman("exec", name, "/usr/bin/gavel", "check", check=False).returncode == 0
        wait_until(leads, 60, "the container leads")
        pid = process_of(name)
        memory = memory_kib(pid)
        print(f"image: RssAnon {memory['RssAnon']} KiB, VmRSS {memory['VmRSS']} KiB while leading")
        assert memory["RssAnon"] < ANON_MAX_KIB
        with open(f"/proc/{pid}/status", encoding="utf-8") as f:
            status = f.read()
        assert re.search(r"^Uid:\s65532\s", status, re.M)
        assert re.search(r"^CapEff:\s0+$", status, re.M)
        # The health check in compose.yaml.
        podman("exec", name, "/usr/bin/gavel", "wait", "--for", "ready", "--timeout", "2s")
        podman("stop", "-t", "20", name)
        assert inspect("container", name)["State"]["ExitCode"] == 0
        log = podman("logs", name)
        assert b'"drained"' in log.stdout + log.stderr
    finally:
        subprocess.run(["podman", "rm", "-f", "-t", "0", name], env=containers.environment(),
                       capture_output=True, check=False)


def test_exec_as_process_1_hands_over(image, folder, closing):
    """With the default settings, and nothing writable but /dev/shm. The image has no other command to run."""
    redis = closing(Redis(folder + "/redis", ["--bind", "0.0.0.0", "--protected-mode", "no"]))
    name = f"gavel-test-exec-{os.getpid()}"
    podman("run", "-d", "--name", name, "--read-only", "--read-only-tmpfs=false", "--cap-drop", "ALL", image,
           "exec", "--store", f"redis://{BRIDGE}:{redis.port}", "a", "--", "gavelctl", "watch")
    try:
        wait_until(lambda: output("logs", name).startswith("leader"), 60, "the command runs", poll=0.5)
        successor = closing(Command(["exec", "a", "--store", f"redis://127.0.0.1:{redis.port}", "--log-level", "info"],
                                    "date +%s%N", folder))
        successor.wait_logged("follower")
        command = os.pidfd_open(children_of(children_of(process_of(name))[1])[0])
        with subprocess.Popen(["podman", "stop", name], env=containers.environment(), stdout=subprocess.DEVNULL):
            assert select.select([command], [], [], 60)[0]
            ended_ns = time.time_ns()
            gap_ms = (int(successor.line()) - ended_ns) / 1e6
        os.close(command)
        print(f"image: handover {gap_ms:.0f} ms after the command's end")
        assert gap_ms < (500 if LONG else 2000)
        assert inspect("container", name)["State"]["ExitCode"] == 0
        (only_message,) = podman("logs", name).stderr.splitlines()
        assert only_message.startswith(b"gavel exec: waiting: the store cannot prove")
    finally:
        podman("rm", "-f", "-t", "0", name, check=False)
