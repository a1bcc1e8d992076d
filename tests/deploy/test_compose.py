"""docker/compose.yaml is consistent. The demo's application and sidecars also run here, without Docker, on Redis
and PostgreSQL. test_docker.py runs them on Docker."""

import os
import re
import subprocess
import sys
import threading
from pathlib import Path

import pytest
import yaml

from e2e.conftest import *  # noqa: F401,F403 pylint: disable=wildcard-import,unused-wildcard-import
from kit.clock import wait_until
from kit.readme import ROOT, block_with
from kit.sidecar import GAVEL, run

DOCKER = os.path.join(ROOT, "docker")
SERVICE_KEYS = set("image build restart read_only cap_drop security_opt stop_grace_period depends_on "
                   "healthcheck environment volumes group_add hostname command ports pull_policy".split())


@pytest.fixture(scope="module")
def compose():
    with open(os.path.join(DOCKER, "compose.yaml"), encoding="utf-8") as f:
        return yaml.safe_load(f)


def test_images_are_ours_or_official(compose):
    for name, service in compose["services"].items():
        assert set(service) <= SERVICE_KEYS, name
        image = service["image"]
        ours = image.startswith("localhost/gavel")
        assert ours or re.match(r"docker\.io/(library/(redis|postgres)|prom/prometheus):", image)
        assert ours == (service.get("pull_policy") == "never"), "our images are built, never pulled"
        builders = [s for s in compose["services"].values() if s["image"] == image and "build" in s]
        assert len(builders) == (1 if ours else 0), "builds of the same image would collide"
        if "build" in service:
            path = os.path.join(DOCKER, service["build"]["context"], service["build"]["dockerfile"])
            assert os.path.exists(path)


def test_each_application_shares_a_folder_with_its_sidecar(compose):
    services = compose["services"]
    folders = set()
    for i in "123":
        app, gavel = services["app-" + i], services["gavel-" + i]
        assert app["volumes"] == gavel["volumes"] == [f"run-{i}:/run/gavel"]
        folders.add(f"run-{i}")
        assert app["depends_on"]["gavel-" + i] == {"condition": "service_healthy"}
        assert app["group_add"] == ["65532"] and app["hostname"] == "app-" + i
        assert gavel["environment"]["GAVEL_IDENTITY"] == "app-" + i
    assert folders == set(compose["volumes"])
    for volume in compose["volumes"].values():
        assert volume["driver_opts"]["type"] == "tmpfs"


def test_mounted_files_exist(compose):
    for service in compose["services"].values():
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            assert source in compose["volumes"] or os.path.isfile(os.path.join(DOCKER, source))


def test_gavel_accepts_the_configuration(compose, tmp_path):
    for i in "123":
        variables = compose["services"]["gavel-" + i]["environment"]
        done = run(GAVEL, "config", env={**variables, "RUNTIME_DIRECTORY": str(tmp_path)})
        assert done.returncode == 0 and "warning" not in done.stderr, done.stderr


@pytest.mark.parametrize("section", ["over-http", "with-a-client-library-or-gavelctl"])
def test_gavel_accepts_the_guide_s_options(section: str, tmp_path: Path) -> None:
    gavel = yaml.safe_load(block_with("services:", f"deploy/docs/guides/compose.md#{section}"))["services"]["gavel-1"]
    done = run(GAVEL, "config", *gavel["command"][1:], env={**gavel["environment"], "RUNTIME_DIRECTORY": str(tmp_path)})
    assert done.returncode == 0 and "warning" not in done.stderr, done.stderr


def test_prometheus_scrapes_every_sidecar(compose):
    with open(os.path.join(DOCKER, "demo", "prometheus.yaml"), encoding="utf-8") as f:
        config = yaml.safe_load(f)
    targets = config["scrape_configs"][0]["static_configs"][0]["targets"]
    assert [t.removesuffix(":4041") for t in targets] == \
        [s for s in compose["services"] if s.startswith("gavel-")]
    mounted = [v.split(":")[1] for v in compose["services"]["prometheus"]["volumes"]]
    assert config["rule_files"] == [mounted[1]] and mounted[0] == "/etc/prometheus/prometheus.yml"


class App:
    """The demo's application, with a replacement for psycopg2 that runs psql."""
    MODULE = '''
import json, re, subprocess
class _Cursor:
    def __init__(self, url): self.url = url
    def execute(self, text, values):
        text = re.sub(r"%\\((\\w+)\\)s", lambda m: "'" + str(values[m.group(1)]) + "'", text)
        done = subprocess.run(["psql", "-XAtq", "-d", self.url, "-c", text], check=True,
                              capture_output=True, text=True)
        self.rows = done.stdout.split()
    def fetchone(self): return [self.rows[0]] if self.rows else None
class _Connection:
    autocommit = False
    def __init__(self, url): self.url = url
    def cursor(self): return _Cursor(self.url)
def connect(url, **timeouts): return _Connection(url)
'''

    def __init__(self, folder, sidecar, url):
        os.makedirs(folder + "/modules", exist_ok=True)
        with open(folder + "/modules/psycopg2.py", "w", encoding="utf-8") as f:
            f.write(self.MODULE)
        self.lines = []
        self.process = subprocess.Popen(
            [sys.executable, os.path.join(DOCKER, "demo", "app.py")], stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={**os.environ, "GAVEL_SOCKET": sidecar.socket_path, "DATABASE_URL": url,
                 "HOSTNAME": sidecar.identity, "EVERY_S": "0.1",
                 "PYTHONPATH": folder + "/modules"})
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.strip())

    def writes(self):
        """The value and the token of each write."""
        found = [re.search(r"wrote (\d+) token (\d+)", line) for line in self.lines]
        return [(int(m.group(1)), int(m.group(2))) for m in found if m]

    def close(self):
        self.process.kill()
        self.process.wait()


def test_the_leader_s_writes_are_fenced(folder, closing, start, postgres):
    with open(os.path.join(DOCKER, "demo", "table.sql"), encoding="utf-8") as f:
        postgres.sql(f.read() + "GRANT ALL ON counter TO PUBLIC;")
    sidecars = [start(f"app-{i}", "--ttl", "2s") for i in "123"]
    apps = {s.identity: closing(App(folder, s, postgres.url)) for s in sidecars}

    def writer():
        return next((s for s in sidecars if len(apps[s.identity].writes()) > 2), None)
    first = wait_until(writer, 30, "one writes")
    # The whole replica dies, both application and sidecar.
    apps[first.identity].close()
    first.kill9()
    sidecars.remove(first)
    second = wait_until(writer, 30, "another one writes")
    # After a handover the old leader's application stops writing.
    second.ask("resign a", timeout=30)
    sidecars.remove(second)
    third = wait_until(writer, 30, "the third writes")
    assert [line for line in apps[second.identity].lines if "stopping, token" in line]

    writes = [apps[s.identity].writes() for s in (first, second, third)]
    tokens = [{token for _, token in of_one} for of_one in writes]
    assert all(len(t) == 1 for t in tokens)
    a, b, c = (t.pop() for t in tokens)
    assert a < b < c
    values = [value for of_one in writes for value, _ in of_one]
    assert values == sorted(values) and len(values) == len(set(values))
    # A late write with the first leader's token is refused.
    late = postgres.sql(f"UPDATE counter SET value = 0 WHERE id = 1 AND fence_token <= {a} "
                        "RETURNING value")
    assert not late
