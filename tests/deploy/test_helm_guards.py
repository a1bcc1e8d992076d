"""How the chart ties leadership to the application, and whether its probes and notes work on a real sidecar."""

import os
import re
import shlex
from contextlib import closing
from pathlib import Path

import pytest

from deploy import own_chart
from deploy.test_helm import CHART, HELM, REDIS, helm, pod_of, render, settings_of
from kit.clock import wait_until
from kit.json_http import Json
from kit.redis_server import Redis
from kit.sidecar import BIN, Sidecar, run

PROBED = REDIS + ",app.readinessProbe.httpGet.port=8080"
pytestmark = pytest.mark.skipif(HELM is None, reason="helm is not in PATH")


def notes(settings: str = "", values: Json | None = None) -> str:
    done = helm("install", "app", CHART, "--dry-run=client", "--namespace", "shop", "--set", settings, values=values)
    assert done.returncode == 0, done.stderr
    return done.stdout.partition("NOTES:")[2]


@pytest.mark.parametrize("liveness, port", [
    (None, "8080"),
    ({"tcpSocket": {"port": 81}}, "81"),
    ({"grpc": {"port": 82}}, "82"),
    ({"httpGet": {"port": "admin"}}, "83"),
    ({"httpGet": {"port": "unknown"}}, "8080"),
    ({"httpGet": {"port": 84, "host": "elsewhere"}}, "8080"),
    ({"httpGet": {"port": 4041}}, "8080"),
    ({"exec": {"command": ["true"]}}, "8080"),
])
def test_the_sidecar_follows_the_probed_port(liveness: Json | None, port: str) -> None:
    app = {"livenessProbe": liveness, "ports": [{"containerPort": 80}, {"name": "admin", "containerPort": 83}]}
    objects = render(PROBED, values={"app": app})
    assert settings_of(objects)["GAVEL_FOLLOW_PORT"] == port
    assert set(objects) == {"Deployment", "NetworkPolicy"}, "it needs no rights"
    assert pod_of(objects)["initContainers"][0]["args"] == ["run"], "an older image would refuse a new flag"


@pytest.mark.parametrize("settings, port, warns", [
    ("gavel.followPort=null", "8080", False),
    ("gavel.appCheck=off", "8080", False),
    ("gavel.followPort=81,gavel.followPod=true", "81", False),
    ("gavel.followPod=true", "8080", False),
    ("gavel.appCheck=http://localhost/up", None, False),
    ("gavel.requireApp=true", None, False),
    ("gavel.args={--require-app,--spread}", None, False),
    ("noElection=true", None, False),
    ("gavel.followPort=false,gavel.askTimeout=10s", None, False),
    ("gavel.followPort=false,gavel.askTimeout=off", None, True),
    ("gavel.followPort=false,gavel.httpJobs=true", None, False),
    ("gavel.requireApp=never", None, True),
    ("app.readinessProbe.httpGet.port=4040", None, True),
    ("gavel.args={--members,off}", None, True),
    ("gavel.args={--members=off},gavel.followPod=true", None, True),
    ("gavel.env[0].name=GAVEL_MEMBERS,gavel.env[0].value=off", None, True),
])
def test_the_notes_warn_unless_something_guards_the_application(settings: str, port: str | None, warns: bool) -> None:
    assert settings_of(render(f"{PROBED},{settings}")).get("GAVEL_FOLLOW_PORT") == port
    assert ("Set gavel.askTimeout" in notes(f"{PROBED},{settings}")) == warns


@pytest.mark.parametrize("settings, warns", [
    (PROBED, True), (PROBED + ",gavel.followPod=true", False), ("store.url=kubernetes", False),
    ("gavel.args={--members,off}", True)])
def test_the_notes_warn_if_an_unready_leader_would_empty_its_service(settings: str, warns: bool) -> None:
    assert ("fails its readiness probe" in notes(settings + ",leaderLabel=role=leader")) == warns


def test_only_a_plain_sidecars_hook_waits_for_announced_work() -> None:
    native = pod_of(render("terminationGracePeriodSeconds=90"))["initContainers"][0]
    plain = pod_of(render("terminationGracePeriodSeconds=90,gavel.nativeSidecar=false"))["containers"][0]
    assert native["lifecycle"]["preStop"]["exec"]["command"][1:] == ["resign", "--leaving"]
    assert plain["lifecycle"]["preStop"]["exec"]["command"][1:] == ["resign", "--leaving", "--timeout", "90s"]


def test_both_charts_can_turn_on_jobs_over_http(tmp_path: Path) -> None:
    assert "GAVEL_HTTP_JOBS" not in settings_of(render(REDIS))
    assert settings_of(render(REDIS + ",gavel.httpJobs=true"))["GAVEL_HTTP_JOBS"] == "true"
    assert {"name": "GAVEL_HTTP_JOBS", "value": "true"} in own_chart.sidecar(tmp_path, {"httpJobs": True})["env"]
    refused = helm("template", CHART, "--set", "gavel.httpJobs=true,noElection=true,app.image=app:1")
    assert "gavel.httpJobs is only for elections" in refused.stderr


def test_the_ask_timeout_and_the_wait_for_the_store() -> None:
    assert "GAVEL_ASK_TIMEOUT" not in settings_of(render(PROBED))
    objects = render(PROBED + ",gavel.askTimeout=1m30s,gavel.waitForStore=true")
    assert settings_of(objects)["GAVEL_ASK_TIMEOUT"] == "1m30s"
    assert pod_of(objects)["initContainers"][0]["readinessProbe"]["httpGet"] == {"path": "/readyz?joined", "port": 4041}


@pytest.mark.parametrize("gavel", [
    {"args": ["--socket", "off"]},
    {"args": ["--socket=/run/gavel/mine"]},
    {"env": [{"name": "GAVEL_SOCKET", "valueFrom": {"configMapKeyRef": {"name": "a", "key": "b"}}}]},
])
def test_the_startup_probe_uses_http_if_the_socket_is_changed(gavel: Json) -> None:
    probe = pod_of(render(values={"gavel": gavel}))["initContainers"][0]["startupProbe"]
    assert "httpGet" in probe and "exec" not in probe


@pytest.mark.parametrize("values, shown", [
    ({}, "pod-a"), ({"election": "b,a"}, "pod-a"), ({"noElection": True}, "")], ids=["one", "several", "none"])
def test_the_startup_probe_and_the_commands_in_the_notes_work(tmp_path: Path, values: Json, shown: str) -> None:
    with closing(Redis(tmp_path / "redis")) as redis:
        values = {**values, "store": {"url": redis.url}, "app": {"image": "app:1"}}
        objects = render(values=values)
        env = {**settings_of(objects), "GAVEL_NAMESPACE": "shop", "GAVEL_IDENTITY": "pod-a", "GAVEL_MODE": "efficiency"}

        def works(command: list[str], env: dict[str, str], text: str = "") -> bool:
            done = run(f"{BIN}/{os.path.basename(command[0])}", *command[1:], env=env)
            print(done.stdout, done.stderr)
            return bool(done.returncode == 0 and text in done.stdout)

        redis.freeze()
        with closing(Sidecar(tmp_path, None, elections=(), options=("--page-dir", "off"), env=env)) as sidecar:
            env["GAVEL_SOCKET"] = sidecar.socket_path
            probe = pod_of(objects)["initContainers"][0]["startupProbe"]["exec"]["command"]
            wait_until(lambda: works(probe, env), 10, "the probe passes without the store", poll=0.5)
            redis.thaw()
            inside, outside = map(shlex.split, re.findall(r"(?m)^    (.+)", notes(values=values)))
            wait_until(lambda: works(inside[inside.index("--") + 1:], env, shown), 10, str(inside), poll=0.5)
            wait_until(lambda: works(outside, {}, shown), 10, str(outside), poll=0.5)


def test_the_command_in_the_notes_names_the_schema() -> None:
    shown = notes("store.url=postgres://db/app,gavel.args={--pg-schema,gavel}")
    assert "--namespace shop --pg-schema 'gavel' app" in shown
