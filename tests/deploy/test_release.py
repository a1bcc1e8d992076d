"""deploy/release.sh and publish.sh, run in a clone of the last commit, and the workflow that calls them."""

import filecmp
import json
import os
import platform
import re
import shlex
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from deploy import containers, own_chart
from deploy.machine import output
from deploy.registry import PASSWORD, USER, Registry
from deploy.test_static import SIZE_MAX
from deploy.tour import tour_of_stores
from e2e.conftest import folder  # noqa: F401
from kit.daemon import TOOLS, find_program
from kit.readme import ROOT
from kit.sidecar import GAVEL

COMMIT = "git -c user.name=test -c user.email=test@example.com commit -qam test"
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
FOREIGN = "amd64" if platform.machine() == "aarch64" else "arm64"


def make_clone(parent: Path) -> Path:
    output("git", "clone", "-q", "--shared", "--no-tags", ROOT, parent / "gavel")
    return parent / "gavel"


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    return make_clone(tmp_path)


@pytest.mark.parametrize("change, message", [
    ("echo >>README.md", "uncommitted changes"),
    ("git tag v0.0.9", 'the tag of this commit is "v0.0.9"'),
    (f"sed -i 's/^ARG VERSION=.*/ARG VERSION=0.0.9/' docker/Dockerfile && {COMMIT}", "in docker/Dockerfile"),
])
def test_an_inconsistent_source_is_refused(clone: Path, change: str, message: str) -> None:
    output("sh", "-c", change, cwd=clone)
    done = subprocess.run(["sh", "deploy/release.sh", "--no-image"], cwd=clone, capture_output=True, text=True,
                          timeout=30)
    assert done.returncode == 1 and len(done.stderr.splitlines()) == 1 and message in done.stderr, done.stderr
    assert not (clone / "build").exists()


@pytest.mark.parametrize("repository, code, message", [
    ("", 64, "give a host and a path"),
    ("team/gavel", 64, '"team/gavel" is not a repository'),
    ("localhost/gavel:1", 64, "without a login or tag"),
    ("user:secret@localhost/gavel", 64, '"...@localhost/gavel" is not'),
    ("localhost/gavel", 1, "image-amd64.tar.gz is missing"),
])
def test_publishing_needs_a_repository_and_a_release(clone: Path, repository: str, code: int, message: str) -> None:
    done = subprocess.run(["sh", "deploy/publish.sh", repository], cwd=clone, capture_output=True, text=True,
                          timeout=30)
    assert done.returncode == code and message in done.stderr, done.stderr


@pytest.mark.skipif(not find_program("actionlint"), reason="actionlint is not in PATH")
def test_the_workflows_are_valid() -> None:
    assert output(str(find_program("actionlint")), *Path(ROOT).glob(".github/workflows/*.yml")) == ""


def test_the_workflow_publishes_only_after_the_tests() -> None:
    jobs = yaml.safe_load(Path(ROOT, ".github/workflows/release.yml").read_text())["jobs"]
    assert "test" in jobs["publish"]["needs"]
    assert "run: sh .ci/run" in Path(ROOT, jobs["test"]["uses"]).read_text()


def publishing_step(name: str) -> str:
    workflow = yaml.safe_load(Path(ROOT, ".github/workflows/release.yml").read_text())
    (step,) = (step for step in workflow["jobs"]["publish"]["steps"] if step.get("id") == name)
    return str(step["run"])


# Stands in for gh in a repository with immutable releases, and prints the arguments of an accepted call.
FAKE_GH = """gh() {
    case $2:$STATE in
    view:draft | view:published) ;;
    create:absent) STATE=published; echo "$@" ;;
    upload:draft) echo "$@" ;;
    *) return 1 ;;
    esac
}
"""


@pytest.mark.parametrize("state", ["absent", "draft"])
def test_the_workflow_attaches_the_files_before_a_release_is_published(state: str, tmp_path: Path) -> None:
    files = {"build/dist/SHA256SUMS", "build/dist/gavel.tgz"}
    (tmp_path / "build/dist").mkdir(parents=True)
    for file in files:
        (tmp_path / file).touch()
    printed = output("/bin/sh", "-ec", FAKE_GH + publishing_step("attach"), cwd=tmp_path,
                     env={"STATE": state, "GITHUB_REF_NAME": "v1.0.0"})
    assert files <= set(printed.split())


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of a release."""
    clone = make_clone(tmp_path_factory.mktemp("release"))
    if containers.skip_reason():
        output("sh", "deploy/release.sh", "--no-image", cwd=clone)
    else:
        output("sh", "deploy/release.sh", cwd=clone, env=containers.environment())
    return clone / "build/dist"


@pytest.fixture(scope="module")
def version() -> str:
    return output(GAVEL, "--version").split()[1]


@pytest.mark.long
def test_a_release_is_complete_and_has_one_version(dist: Path, version: str) -> None:
    expected = {f"gavel-{version}.tgz", f"gavel-sidecar-{version}.tgz", f"gavel-{version}-source.tar.gz",
                f"gavel_sidecar_client-{version}-py3-none-any.whl", f"gavel_sidecar_client-{version}.tar.gz",
                f"gavel-sidecar-client-{version}.tgz", f"gavel-sidecar-client-{version}.jar"}
    for architecture in PROCESSORS:
        expected |= {f"gavel_{version}_{architecture}.deb", f"gavel-{version}-linux-{architecture}.tar.gz",
                     f"gavelctl-{version}-linux-{architecture}.tar.gz"}
        if not containers.skip_reason():
            expected.add(f"gavel-{version}-image-{architecture}.tar.gz")
    assert set(output("sha256sum", "--check", "SHA256SUMS", cwd=dist).splitlines()) == {f"{f}: OK" for f in expected}
    if helm := find_program("helm"):
        assert f'image: "gavel:{version}"' in output(helm, "template", dist / f"gavel-{version}.tgz")


@pytest.mark.long
def test_the_packages_differ_only_in_the_architecture(dist: Path, version: str) -> None:
    def describe(architecture: str) -> tuple[list[str], list[str]]:
        package = dist / f"gavel_{version}_{architecture}.deb"
        assert output("dpkg-deb", "--field", package, "Architecture").strip() == architecture
        depends = re.sub(r" \(.*?\)", "", output("dpkg-deb", "--field", package, "Depends"))
        listing = output("dpkg-deb", "--contents", package).replace(PROCESSORS[architecture], "ARCH")
        return depends.split(", "), sorted(line.split()[5] for line in listing.splitlines())
    assert describe("amd64") == describe("arm64")


def emulated(program: Path, libraries: Path | None = None) -> str:
    """Returns a script that runs a foreign program, with the shared libraries below `libraries` if it needs any.
    Debian 12's qemu lacks PR_SET_CHILD_SUBREAPER, which a job needs. conda-forge's has it."""
    name = f"qemu-execve-{PROCESSORS[FOREIGN]}"
    command = [find_program(name) or pytest.skip(f"{name} is not in PATH")]
    if libraries:
        # qemu's -L would also redirect open("/"), which is where gavel starts to look for a lock file.
        folders = [libraries / parent / f"{PROCESSORS[FOREIGN]}-linux-gnu" for parent in ("lib", "usr/lib")]
        command += [str(next(folders[0].glob("ld-linux-*"))), "--library-path", ":".join(map(str, folders))]
    script = program.with_suffix(".sh")
    script.write_text(f'#!/bin/sh\nexec {shlex.join([*command, str(program)])} "$@"\n')
    script.chmod(0o755)
    return str(script)


@pytest.mark.long
def test_the_other_architecture_s_package_works(dist: Path, version: str, folder: str) -> None:  # noqa: F811
    """With the gavelctl of the archive."""
    gavelctl = f"gavelctl-{version}-linux-{FOREIGN}"
    output("dpkg-deb", "--extract", dist / f"gavel_{version}_{FOREIGN}.deb", f"{folder}/root")
    output("tar", "-xf", dist / f"{gavelctl}.tar.gz", cwd=folder)
    tour_of_stores(folder, [emulated(Path(folder, "root/usr/bin/gavel"), dist.parent / f"sysroot-{FOREIGN}"),
                            emulated(Path(folder, gavelctl, "gavelctl"))])


def unpack_static(dist: Path, version: str, architecture: str, parent: str) -> Path:
    name = f"gavel-{version}-linux-{architecture}"
    output("tar", "-xf", dist / f"{name}.tar.gz", cwd=parent)
    return Path(parent, name)


@pytest.mark.long
@pytest.mark.parametrize("architecture", PROCESSORS)
def test_the_static_archive_is_complete_and_works(dist: Path, version: str, architecture: str,
                                                  folder: str) -> None:  # noqa: F811
    top = unpack_static(dist, version, architecture, folder)
    for name in ("gavel.sysusers.conf", "LICENSE", "libraries.cdx.json", "licenses/glibc", "man1/gavel.1.gz"):
        assert (top / name).is_file()
    assert set(os.listdir(top / "guards")) == set(os.listdir(f"{ROOT}/sidecar/clients/guards")) - {"__pycache__"}
    assert "\nExecStart=/usr/local/bin/gavel run\n" in (top / "gavel@.service").read_text()
    assert (top / "gavel").stat().st_size <= SIZE_MAX
    if architecture == FOREIGN:  # test_static.py runs the other one
        tour_of_stores(folder, [emulated(top / "gavel"), emulated(top / "gavelctl")])


@pytest.mark.long
@pytest.mark.parametrize("architecture", PROCESSORS)
def test_the_image_is_labelled_and_has_the_static_file(dist: Path, version: str, architecture: str,
                                                       folder: str) -> None:  # noqa: F811
    if containers.skip_reason():
        pytest.skip(f"the image of the release: {containers.skip_reason()}")
    archive, root = Path(folder, "archive"), Path(folder, "root")
    shutil.unpack_archive(dist / f"gavel-{version}-image-{architecture}.tar.gz", archive)
    (manifest,) = json.loads((archive / "manifest.json").read_text())
    image = json.loads((archive / manifest["Config"]).read_text())
    assert manifest["RepoTags"] == [f"localhost/gavel:{version}"]
    assert (image["os"], image["architecture"]) == ("linux", architecture)
    assert image["config"]["Labels"]["org.opencontainers.image.version"] == version
    assert (image["config"]["User"], image["config"]["Entrypoint"]) == ("65532:65532", ["/usr/bin/gavel"])
    for layer in manifest["Layers"]:
        shutil.unpack_archive(archive / layer, root)
    assert "ID=debian" in (root / "etc/os-release").read_text()
    assert f"Architecture: {architecture}" in (root / "var/lib/dpkg/status.d/libc6").read_text()
    static = unpack_static(dist, version, architecture, folder)
    assert filecmp.cmp(root / "usr/bin/gavel", static / "gavel", shallow=False)


@pytest.mark.long
def test_the_workflow_pushes_both_images_and_charts_that_use_them(dist: Path, version: str, folder: str,  # noqa: F811
                                                                  tmp_path: Path) -> None:
    if containers.skip_reason():
        pytest.skip(f"the image of the release: {containers.skip_reason()}")
    helm = find_program("helm") or pytest.skip("helm is not in PATH")
    clone = dist.parent.parent
    with closing(Registry(tmp_path)) as registry:
        env = {**registry.environment, "REGISTRY": registry.address, "TOKEN": PASSWORD, "GITHUB_ACTOR": USER,
               "GITHUB_REPOSITORY": "Team/Gavel"}
        env["PATH"] += f":{TOOLS}"
        for _ in range(2):  # a job can be repeated
            output("sh", "-ec", publishing_step("push"), cwd=clone, env=env)

        repository = f"{registry.address}/team/gavel"
        rendered = output(helm, "template", f"oci://{repository}/charts/gavel", "--version", version, env=env)
        assert set(re.findall(r'image: "?([^"\s]+)', rendered)) == {f"{repository}:{version}"}
        mine = own_chart.create(tmp_path, f"oci://{repository}/charts", env)
        assert f'image: "{repository}:{version}"' in output(helm, "template", mine)
        buildah = ["buildah", "--root", f"{folder}/storage", "--runroot", f"{folder}/run", "--storage-driver", "vfs"]
        for architecture in PROCESSORS:
            container = output(*buildah, "from", "--pull-always", "--arch", architecture, f"{repository}:{version}",
                               env=env).strip()
            root = Path(output(*buildah, "mount", container, env=env).strip())
            static = unpack_static(dist, version, architecture, folder)
            assert filecmp.cmp(root / "usr/bin/gavel", static / "gavel", shallow=False)
