"""What the records of members cost a store, and what happens if it refuses them."""

import itertools
import json
from collections.abc import Callable
from typing import Any

import pytest

from e2e.jobs.test_job_records import record
from e2e.support.replicas import API_SERVERS, Closing, Replicas, wait_renewed
from kit.clock import wait_until
from kit.fake_api_server import JSON_PATCH, Request
from kit.json_http import Json, connect, request
from kit.kubernetes import FakeKubernetes, Kubernetes, lease_path
from kit.many_jobs import run_all
from kit.pgbouncer import PgBouncer
from kit.postgres_server import Postgres
from kit.sidecar import GAVELCTL, LONG, Sidecar, run
from kit.violation import in_time

Start = Callable[..., Sidecar]
Pods = Callable[..., list[Sidecar]]
RECORDS = "gavel-jobs.a"

pytestmark = pytest.mark.usefixtures("timely")


@pytest.fixture(params=API_SERVERS)
def server(request: pytest.FixtureRequest) -> Any:
    return request.getfixturevalue(request.param)


def is_json_patch(one: Request) -> bool:
    return one.headers.get("content-type") == JSON_PATCH


def test_json_patches(server: Kubernetes) -> None:
    """What gavel relies on. A real server shows that the fake is right."""
    def swap(before: str | None, after: str | None) -> tuple[int, Json]:
        path = "/metadata/annotations/gavel~1x"
        change = {"op": "remove", "path": path} if after is None else {"op": "add", "path": path, "value": after}
        patch: Any = [{"op": "test", "path": path, "value": before}, change]
        status, reply = request(connect(server.port, server.client_tls), "PATCH", lease_path(RECORDS), patch,
                                {**server.headers("PATCH"), "content-type": JSON_PATCH})
        return status, reply["metadata"].get("annotations", {})

    assert swap("1", "2") == (404, {})
    server.call("POST", lease_path(), {"metadata": {"name": RECORDS, "annotations": {"other": "o"}}})
    assert swap("1", "2") == swap("", "2") == (422, {})
    assert swap(None, "") == (200, {"other": "o", "gavel/x": ""})
    assert swap(None, "2") == swap("1", None) == (422, {})
    assert swap("", "2") == (200, {"other": "o", "gavel/x": "2"})
    assert swap("2", None) == (200, {"other": "o"})


def test_beats_do_not_starve_a_job(kubernetes: FakeKubernetes, start: Start) -> None:
    """Another record changes before each write."""
    count = itertools.count()

    def interfere(one: Request) -> bool:
        if one.name == RECORDS:
            kubernetes.api("PATCH", lease_path(RECORDS), {"metadata": {"annotations": {"x": str(next(count))}}})
        return False

    kubernetes.fault("patch", when=interfere)
    assert run_all(start("pod-a", "--ttl", "2s", store=kubernetes.url), ["one", "two"]) == 2


def test_a_json_patch_does_not_run_a_job_twice(kubernetes: FakeKubernetes, start: Start) -> None:
    """The first write meets a conflict. Just before the second, another replica runs the job."""
    def interfere(one: Request) -> bool:
        if b"job.one" in one.body:
            change = {"gavel/job.one": record(days_ago=0)} if is_json_patch(one) else {"x": "1"}
            kubernetes.api("PATCH", lease_path(RECORDS), {"metadata": {"annotations": change}})
        return False

    kubernetes.call("POST", lease_path(), {"metadata": {"name": RECORDS}})
    kubernetes.fault("patch", when=interfere)
    assert run_all(start("pod-a", "--ttl", "2s", "--members", "off", store=kubernetes.url), ["one"]) == 0


def wait_members(pod: Sidecar, count: int) -> None:
    def ready() -> int:
        done = run(GAVELCTL, "members", "--json", "--socket", pod.socket_path)
        members = json.loads(done.stdout)["members"] if done.returncode == 0 else []
        return sum(member["condition"] == "ready" for member in members)
    wait_until(lambda: ready() == count, 20, f"{pod.identity} sees {count} members", poll=0.2)


@pytest.mark.parametrize("server", ["fake_api"], indirect=True)
def test_a_beat_is_one_request(server: FakeKubernetes, replicas: Replicas) -> None:
    leader, follower = replicas.leader(), replicas.follower()
    wait_members(leader, 2)
    wait_members(follower, 2)
    # Creating a record takes two requests. After a slow grant, the leader waits two ttls with this one.
    wait_until(lambda: "gavel/leader.0" in json.dumps(server.lease(RECORDS)), 20, "the history has the leader")
    wait_renewed(leader)
    server.server.requests.clear()
    wait_until(lambda: len(server.requests(verb="patch", name=RECORDS, status=200)) >= 2, 20, "beats")
    assert all(is_json_patch(one) and one.status in (0, 200) for one in server.requests(verb="patch", name=RECORDS))


@pytest.mark.parametrize("server", ["fake_api"], indirect=True)
def test_a_server_without_json_patches(server: FakeKubernetes, replicas: Replicas) -> None:
    refusals = server.fault("patch", when=is_json_patch, status=415)
    replicas.leader()
    wait_until(lambda: refusals.hits > 0, 20, "a beat")
    before = server.lease(RECORDS)
    wait_until(lambda: server.lease(RECORDS) != before, 20, "the record changes")


def hand_over(pods: list[Sidecar]) -> None:
    old = wait_until(lambda: [pod for pod in pods if pod.leads()], 20, "a leader")[0]
    assert run(GAVELCTL, "resign", "--leaving", "--socket", old.socket_path).returncode == 0
    wait_until(lambda: any(pod.leads() for pod in pods if pod is not old), 20, "another leader")


@pytest.mark.parametrize("way", ["direct", "session", "transaction"] if LONG else ["direct"])
def test_one_spare_connection_is_enough(postgres: Postgres, pods: Pods, folder: str, closing: Closing,
                                        way: str) -> None:
    url, options = postgres.url, []
    if way == "direct":
        postgres.psql("ALTER ROLE app CONNECTION LIMIT 4")
    else:
        url = closing(PgBouncer(folder + "/pooler", postgres, way, size=4)).url
        options = ["--pg-pooler", "session"] if way == "session" else ["--pg-lock", "transaction"]
    three = pods("abc", *options, "--mode", "efficiency", ttl="3s", store=url)
    wait_members(three[0], 3)
    hand_over(three)
    wait_members(three[1], 2)


def test_a_missing_table_goes_unnoticed(postgres: Postgres, pods: Pods) -> None:
    first, = pods("a", "--members", "off")
    first.wait_leader()
    postgres.psql("REVOKE CREATE ON SCHEMA public FROM app")
    first.stop()
    pod, = pods("b", ttl="3s")
    pod.wait_leader()
    wait_renewed(pod, 4)
    assert "gavel_job.sql" in run(GAVELCTL, "members", "--socket", pod.socket_path).stderr
    assert "gavel_job" not in postgres.log()
    assert pod.event("store") == pod.event("store", reason="store-unreachable"), pod.log()
    in_time(not pod.event("store"), pod.log())
    assert pod.metrics()["gavel_store_up"] == 1
