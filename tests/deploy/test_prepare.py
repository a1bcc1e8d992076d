"""If a tool or download is unavailable, prepare.sh prints the reason and succeeds. All tools are fakes here, so
nothing is downloaded or built."""

import os
import shutil
import subprocess

import pytest

from kit.readme import ROOT

FAILS = "#!/bin/sh\necho '{0}'\nexit 1\n"
WORKS = "#!/bin/sh\nexit 0\n"
UNSHARE = '#!/bin/sh\nshift\nexec "$@"\n'
# podman without the base image, podman that cannot run containers, buildah that cannot build ours.
NO_BASE = '#!/bin/sh\n[ "$1" != image ]\n'
NO_RUN = '#!/bin/sh\n[ "$1" != run ] || { echo "runc: not permitted"; exit 126; }\n'
NO_BUILD = '#!/bin/sh\ncase "$*" in *docker/Dockerfile*) echo "{0}"; exit 1 ;; esac\n'


@pytest.fixture
def prepare(tmp_path):
    for folder in ("deploy", "setup"):
        shutil.copytree(os.path.join(ROOT, "tests", folder), tmp_path / "tests" / folder)
    (tmp_path / "deploy").mkdir()
    shutil.copy(os.path.join(ROOT, "deploy", "packages.sh"), tmp_path / "deploy")
    (tmp_path / "bin").mkdir()

    def call(**programs):
        """`programs` replace the fakes; None removes one."""
        all_of_them = dict.fromkeys(("buildah", "podman", "runc", "debootstrap", "catatonit", "npm"),
                                    WORKS) | {"id": "#!/bin/sh\necho 0\n", "unshare": UNSHARE} | programs
        for name, text in all_of_them.items():
            if text is not None:
                (tmp_path / "bin" / name).write_text(text)
                (tmp_path / "bin" / name).chmod(0o755)
        for name in ("sh git grep tail cat mkdir rm ln flock timeout date cksum cut printf dirname "
                     "find tar sleep").split():
            found = shutil.which(name)
            if found:
                os.symlink(found, tmp_path / "bin" / name)
        done = subprocess.run(["sh", "tests/deploy/prepare.sh"], cwd=tmp_path, text=True, timeout=60,
                              capture_output=True, stdin=subprocess.DEVNULL,
                              env={"PATH": str(tmp_path / "bin"), "HOME": str(tmp_path),
                                   "GAVEL_CACHE": str(tmp_path / "cache")})
        tools = tmp_path / "build" / "tools"
        return done, {p.name: p.read_text().strip() for p in tools.iterdir() if p.is_file()}
    return call


@pytest.mark.parametrize("programs, reason", [
    ({"podman": None}, "podman is not installed"),
    ({"id": "#!/bin/sh\necho 1000\n"}, "building without a daemon needs root"),
    ({"podman": FAILS.format("no overlay")}, "podman does not work here: no overlay"),
    ({"podman": NO_BASE, "debootstrap": FAILS.format("E: no mirror")},
     "debootstrap cannot install Debian 13: E: no mirror"),
    ({"buildah": FAILS.format("no chroot")}, "buildah cannot build here: no chroot"),
    ({"podman": NO_RUN}, "podman cannot run containers here: runc: not permitted"),
    ({"buildah": NO_BUILD.format("E: Failed to fetch this")}, "cannot download Debian packages"),
])
def test_unavailable_images_are_skipped(prepare, programs, reason):
    done, files = prepare(npm=None, **programs)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"SKIPPED: image: {reason}\n" in done.stdout
    assert "SKIPPED: kubernetes: npm is not installed\n" in done.stdout
    assert files == {"no-image": reason, "no-kubernetes": "npm is not installed"}


def test_an_unreachable_npm_registry_is_reported(prepare):
    done, files = prepare(npm=FAILS.format("npm error network: refused"), podman=None)
    assert done.returncode == 0, done.stdout + done.stderr
    assert files["no-kubernetes"] == "cannot download from npm: npm error network: refused"


def test_a_broken_dockerfile_is_a_failure(prepare):
    done, files = prepare(npm=None, buildah=NO_BUILD.format("gcc: error"))
    assert done.returncode == 1 and "gcc: error" in done.stderr
    assert "images" not in files


def test_built_images_are_listed(prepare):
    done, files = prepare(npm=None)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no-image" not in files and len(files["images"].splitlines()) == 3
