"""The Lease, rights and credentials on Kubernetes. With GAVEL_LONG also on a real API server."""

import os
import time
from typing import Any

import pytest

from e2e.support.faults import all_output
from e2e.support.replicas import API_SERVERS, TTL_S, Closing, Replicas, wait_problem, wait_renewed
from e2e.support.takeovers import wait_log, wait_status
from kit.clock import boottime_ns, wait_until
from kit.kubernetes import FakeKubernetes, Kubernetes, lease_path, lease_rules
from kit.ports import free_port
from kit.schedule import RawCall, end_of, job
from kit.sidecar import GAVEL, run

pytestmark = pytest.mark.usefixtures("timely")


@pytest.fixture(params=API_SERVERS)
def server(request: pytest.FixtureRequest) -> Any:
    return request.getfixturevalue(request.param)


@pytest.mark.quick
def test_lease_is_readable_by_other_programs(server: Kubernetes, replicas: Replicas) -> None:
    a = replicas.leader(ttl_s=2.1)
    first = server.lease()
    assert first["spec"]["holderIdentity"] == a.identity
    assert first["spec"]["leaseDurationSeconds"] == 4, "rounded up, plus the second that client-go may miss"
    assert first["metadata"]["annotations"]["gavel/token"] == str(a.check().token)
    wait_renewed(a, 1)
    renewed = server.lease()["spec"]
    assert [name for name in renewed if renewed[name] != first["spec"][name]] == ["renewTime"]
    a.stop()
    released = server.lease()["spec"]
    assert (released["holderIdentity"], released["leaseDurationSeconds"]) == ("", 1)
    replicas.leader()
    assert server.lease()["spec"]["leaseTransitions"] == renewed["leaseTransitions"] + 1


@pytest.mark.quick
def test_labels_neither_depose_a_leader_nor_renew_its_lease(server: Kubernetes, replicas: Replicas) -> None:
    def touch() -> object:
        return server.call("PATCH", lease_path("a"), {"metadata": {"labels": {"seen": str(boottime_ns())}}})
    leader, follower = replicas.elect()
    touch()
    wait_renewed(leader)
    assert "seen" in server.lease()["metadata"]["labels"]
    leader.kill9()
    wait_until(lambda: touch() and follower.leads(), 3 * TTL_S, "a takeover", poll=0.2)


@pytest.mark.quick
@pytest.mark.parametrize("holder", ["someone-else", ""])
def test_holder_changed_by_hand(server: Kubernetes, replicas: Replicas, holder: str) -> None:
    """gavel's annotations still name the leader, which leads until its next renewal."""
    replicas.elect()
    since = boottime_ns()
    server.call("PATCH", lease_path("a"), {"spec": {"holderIdentity": holder}})
    replicas.wait_no_leader()
    assert replicas.wait_takeover(since) >= (TTL_S + 1 if holder else TTL_S)  # client-go rounds its duration down


@pytest.mark.long
@pytest.mark.parametrize("server", ["real_api"], indirect=True)
def test_lease_with_a_finalizer_works_until_it_is_gone(server: Kubernetes, replicas: Replicas) -> None:
    leader, _ = replicas.elect()
    server.call("PATCH", lease_path("a"), {"metadata": {"finalizers": ["example.com/keep"]}})
    replicas.delete_record()
    try:
        wait_renewed(leader)
    finally:
        since = boottime_ns()
        server.call("PATCH", lease_path("a"), {"metadata": {"finalizers": None}})
    assert replicas.wait_takeover(since) >= TTL_S


@pytest.mark.quick
@pytest.mark.parametrize("verb", ["get", "create", "patch", "watch"])
def test_missing_right_is_named_until_it_is_granted(server: Kubernetes, replicas: Replicas, verb: str) -> None:
    rules = [{**rule, "verbs": [v]} for rule in lease_rules("a") for v in rule["verbs"] if v != verb]
    leader = replicas.leader() if verb == "watch" else None
    pod = replicas.add(env=server.account(f"no-{verb}", rules).env)
    if leader:  # polls still work
        wait_log(pod, "cannot watch", "leases", "no-watch")
        leader.stop()
    else:
        wait_problem(pod, f"cannot {verb}", "leases", f"no-{verb}")
        server.account(f"no-{verb}", lease_rules("a"))
    pod.wait_leader(30)


def test_lease_made_beforehand_needs_no_right_to_create(server: Kubernetes, replicas: Replicas) -> None:
    server.apply(lease_path(), "a", {"spec": {}})
    pod = replicas.add(env=server.account("modest", lease_rules("a")[1:]).env)
    pod.wait_leader()
    assert pod.event("state", to="pending") and not pod.event("store"), pod.log()


def test_missing_right_for_jobs_fails_only_jobs(server: Kubernetes, replicas: Replicas) -> None:
    create, use = lease_rules("a")
    pod = replicas.leader(env=server.account("no-jobs", [create, {**use, "resourceNames": ["a"]}]).env)
    status, text = end_of(job(pod, "nightly", "1h", "--timeout", "1s", "--", "true"))
    assert status == 125 and "gavel-jobs.a" in text and "forbidden" in text, text
    wait_renewed(pod)


def test_200_jobs_due_at_once(server: Kubernetes, replicas: Replicas, closing: Closing) -> None:
    """All records share one Lease, so writes must be batched. Versions count the writes."""
    pods = replicas.elect(3, ttl_s=4)
    server.apply(lease_path(), "gavel-jobs.a", {"spec": {}})
    calls = {f"report-{i}": [closing(RawCall(pod)) for pod in pods] for i in range(200)}
    before, began = int(server.lease("gavel-jobs.a")["metadata"]["resourceVersion"]), time.time()
    for name, rivals in calls.items():
        for call in rivals:
            call.ask(name, 60_000, int(began * 1000))
    for name, rivals in calls.items():
        assert [call.answer().startswith("run ") for call in rivals].count(True) == 1, name
    writes = int(server.lease("gavel-jobs.a")["metadata"]["resourceVersion"]) - before
    print(f"\n200 jobs on 3 replicas: {writes} writes, {time.time() - began:.2f} s")
    assert writes < 100
    wait_renewed(pods[0], 1)


def test_a_leader_without_rights_does_not_retry_its_release(server: Kubernetes, replicas: Replicas) -> None:
    """`helm uninstall` removes the Role before the pods stop."""
    leader = replicas.leader(ttl_s=3)
    server.account(rules=[])
    wait_until(lambda: server.api("GET", lease_path("a"), token=replicas.account.token)[0] == 403)
    assert leader.stop() == 0
    assert leader.event("left-to-lapse")
    if isinstance(server, FakeKubernetes):
        assert len([r for r in server.requests(verb="patch", name="a") if b'"holderIdentity":""' in r.body]) == 1


@pytest.mark.quick
def test_namespaces(server: Kubernetes, replicas: Replicas) -> None:
    own = replicas.leader(env=server.account(namespace="billing").env)
    assert server.lease("a", "billing")["spec"]["holderIdentity"] == own.identity
    wait_problem(replicas.add("--namespace", "billing"), "forbidden", '"billing"')
    wait_problem(replicas.add("--namespace", "biling", env=server.admin().env), '"biling" not found')


def test_leader_outlasts_the_rotation_of_its_token(server: Kubernetes, replicas: Replicas) -> None:
    token = server.token(seconds=3)
    replicas.account.write("token", token)
    leader = replicas.leader()
    replicas.account.write("token", server.token() + "\n")
    wait_until(lambda: server.api("GET", lease_path("a"), token=token)[0] == 401, 30, "it expires", poll=0.1)
    wait_renewed(leader)


def test_expired_token_is_named_until_it_is_replaced(server: Kubernetes, replicas: Replicas) -> None:
    token = server.token(seconds=3)
    replicas.account.write("token", token)
    pods = replicas.elect()
    replicas.wait_no_leader()
    for pod in pods:
        wait_problem(pod, "401", "token has expired")
        assert token[-20:] not in str(all_output(pod))
    replicas.account.write("token", server.token())
    print(f"\na leader {replicas.wait_takeover(boottime_ns()):.2f} s after an expired token was replaced")


def test_new_ca_needs_no_restart(server: Kubernetes, replicas: Replicas) -> None:
    pod = replicas.leader()
    server.stop()
    server.make_certificates()
    server.start()
    wait_problem(pod, "certificate")
    server.account()
    wait_status(pod, leader=True)


def test_explicit_address(server: Kubernetes, replicas: Replicas) -> None:
    os.remove(replicas.account.folder + "/ca.crt")
    elsewhere = {"KUBERNETES_SERVICE_PORT": str(free_port())}
    pod = replicas.leader("--tls-ca", server.authority.file, store=f"kubernetes:https://localhost:{server.port}",
                          env=elsewhere)
    assert server.lease()["spec"]["holderIdentity"] == pod.identity


@pytest.mark.parametrize("explicit", [False, True])
def test_account_files_saved_on_windows(server: Kubernetes, replicas: Replicas, explicit: bool) -> None:
    for name, text in (("token", replicas.account.token), ("namespace", "default")):
        replicas.account.write(name, f"\ufeff{text}\r\n")
    url = f"kubernetes:https://localhost:{server.port}" if explicit else server.url
    pod = replicas.leader(*(("--tls-ca", server.authority.file) if explicit else ()), store=url)
    assert server.lease()["spec"]["holderIdentity"] == pod.identity


def test_a_token_that_cannot_be_sent_is_named(server: Kubernetes, replicas: Replicas) -> None:
    replicas.account.write("token", "Bearer " + replicas.account.token)
    pod = replicas.add("--tls-ca", server.authority.file, store=f"kubernetes:https://localhost:{server.port}")
    wait_problem(pod, "wants a token", "/token must contain one word")


def test_unreachable_server_is_named(replicas: Replicas) -> None:
    port = free_port()
    pod = replicas.add(env={"KUBERNETES_SERVICE_PORT": str(port)})
    wait_problem(pod, f"127.0.0.1:{port}")
    wait_status(pod, reason="store-unreachable")


@pytest.mark.parametrize("options, env, words", [
    (["--election", "Nightly_Report"], {}, ["Nightly_Report", "nightly-report"]),
    (["--election", "gavel-jobs.a"], {}, ["gavel-jobs."]),
    (["--election", "a", "--namespace", "My.Team"], {}, ["--namespace", "My.Team"]),
    (["--election", "a", "--ttl", "1999ms"], {}, ["--ttl", "2"]),
    (["--election", "a"], {"KUBERNETES_SERVICE_HOST": ""}, ["KUBERNETES_SERVICE_HOST"]),
    (["--election", "a"], {"KUBERNETES_SERVICE_ACCOUNT_DIR": "/nonexistent"}, ["/nonexistent/"]),
])
def test_refused_settings(fake_api: Kubernetes, options: list[str], env: dict[str, str], words: list[str]) -> None:
    done = run(GAVEL, "run", "--store", "kubernetes", "--socket", fake_api.folder + "/s", "--page-dir", "off",
               "--http", "off", "--health", "off", *options, env={**fake_api.account().env, **env})
    assert done.returncode == (1 if env else 78) and all(word in done.stderr for word in words), done
