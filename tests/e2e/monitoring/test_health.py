"""Health probes, role checks and metrics."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from kit.clock import wait_stopped, wait_until
from kit.ports import has_ipv6
from kit.sidecar import Sidecar

BUILT_TOOLS = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../../build/tools"))


@pytest.fixture
def leader(start):
    a = start("pod-a", "--mode", "efficiency")
    a.wait_leader()
    return a


def test_probes(leader):
    assert leader.probe("/livez").status == 200
    assert leader.probe("/readyz").status == 200
    verbose = leader.probe("/readyz?verbose")
    assert verbose.status == 200 and verbose.body.strip()
    assert leader.probe("/livez", method="HEAD").status == 200
    assert leader.probe("/nope").status == 404


def test_a_deleted_socket_is_logged_and_fails_liveness(start: Callable[..., Sidecar]) -> None:
    a = start("pod-a", "--ttl", "1s")
    os.unlink(a.socket_path)
    wait_until(lambda: a.event("socket-lost"), 20, "it is logged without a probe")
    assert a.probe("/livez").status == 503
    os.symlink(a.socket_path, a.socket_path)
    assert a.probe("/livez").status == 200, "only ENOENT counts"
    assert a.stop() == 0 and len(a.event("socket-lost", path=a.socket_path)) == 1


@pytest.mark.skipif(not shutil.which("systemd-tmpfiles"), reason="no systemd-tmpfiles")
def test_a_cleaner_spares_all_runtime_files(leader: Sidecar, folder: str) -> None:
    wait_until(lambda: leader.probe("/readyz?joined").status == 200, 20)
    files = [*Path(folder).glob("pod-a.*"), *Path(leader.page_dir).iterdir()]
    litter = Path(folder, "litter")
    litter.touch()

    def clean() -> bool:
        subprocess.run(["systemd-tmpfiles", "--clean", "-"], input=f"e {folder} - - - 1ms\n", text=True, check=True)
        return not litter.exists()
    wait_until(clean, 20)
    assert [file for file in files if not file.exists()] == []


def test_loopback_listener_accepts_only_local_host_names(start):
    """Other listeners accept any name, because the kubelet uses the pod's address and others a
    service name."""
    def answers(sidecar, host):
        return sidecar.probe("/metrics", headers={"Host": host}).status
    here, everywhere = start("pod-a", health="localhost:0"), start("pod-b")
    for host in ("localhost", "127.0.0.1:4041", "[::1]:4041"):
        assert answers(here, host) == answers(everywhere, host) == 200
    for host in ("evil.example", "127.0.0.1.evil.example:4041", "10.0.0.7:4041"):
        assert answers(here, host) == 421 and answers(everywhere, host) == 200


def test_readiness_does_not_depend_on_the_role(leader, start):
    b = start("pod-b")
    b.wait_state("follower")
    assert b.probe("/readyz").status == 200
    assert leader.probe("/leader").status == 200 and b.probe("/leader").status == 503
    assert leader.probe("/leader/a").status == 200 and b.probe("/leader/a").status == 503
    assert leader.probe("/leader").body == b.probe("/leader").body == b""
    assert b.probe("/leader/nope").status == 404


def test_healthy_while_the_store_is_down(redis, start):
    redis.kill()
    a = start("pod-a", "--ttl", "600ms")
    wait_until(lambda: a.status()["reason"] == "store-unreachable", 5)
    assert a.probe("/livez").status == 200 and a.probe("/readyz").status == 200
    assert a.probe("/leader").status == 503
    assert a.metrics()["gavel_store_up"] == 0


def test_ipv4_ipv6_and_any_host(leader):
    assert leader.probe("/livez", headers={"Host": "10.1.2.3:4041"}).status == 200
    if has_ipv6():
        assert leader.probe("/livez", host="::1").status == 200


def test_not_ready_while_draining(start):
    a = start("pod-a", "--mode", "efficiency", "--valid-for", "2s")
    a.wait_leader()
    assert a.request("/v1/leader").status == 200
    a.terminate()
    wait_until(lambda: a.probe("/readyz").status == 503, 1.5)
    assert a.probe("/livez").status == 200
    assert a.wait() == 0


def promtool():
    built = os.path.join(BUILT_TOOLS, "promtool")
    found = shutil.which("promtool") or (built if os.path.exists(built) else None)
    assert found, "promtool is missing: sh tests/run.sh fetches it"
    return found


def start_with_all_metrics(start, redis):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "600ms", elections=("one", "two"))
    a.wait_leader(election="one")
    a.wait_leader(election="two")
    a.request("/v1/elections/one")
    a.request("/nope")
    redis.kill()
    wait_stopped(lambda: not a.leads("one"), 5)
    redis.start()
    a.wait_leader(election="one")
    return a


def test_promtool_accepts_the_metrics(start, redis):
    text = start_with_all_metrics(start, redis).probe("/metrics")
    assert text.status == 200
    assert text.headers["content-type"].startswith("text/plain; version=0.0.4")
    checked = subprocess.run([promtool(), "check", "metrics"], input=text.body,
                             capture_output=True, timeout=30)
    assert checked.returncode == 0 and not checked.stderr.strip(), checked.stderr.decode()


NAMES = """gavel_leader gavel_state gavel_fencing_token gavel_lease_remaining_seconds
gavel_transitions_total gavel_store_requests_total gavel_store_request_duration_seconds_bucket
gavel_store_request_duration_seconds_sum gavel_store_request_duration_seconds_count
gavel_last_renewal_timestamp_seconds gavel_store_up gavel_store_commits_hang gavel_store_reconnects_total
gavel_last_unplanned_change_time_seconds gavel_work_overrun
gavel_loop_lag_seconds gavel_loop_stalls_total gavel_clock_steps_total gavel_api_requests_total
gavel_watchers gavel_build_info process_cpu_seconds_total process_resident_memory_bytes
process_open_fds process_max_fds process_start_time_seconds leader_election_master_status""".split()


def test_metric_names_and_values(start, redis):
    a = start_with_all_metrics(start, redis)

    # On a slow machine the short lease may be lost between two requests.
    def unchanged():
        token, found = a.check("one").token, a.metrics()
        return (token, found) if token and a.check("one").token == token else None
    token, found = wait_until(unchanged)
    names = {re.sub(r"\{.*", "", n) for n in found}
    assert set(NAMES) <= names, set(NAMES) - names
    warnings = start("pod-x", http="0.0.0.0:0").metrics()
    assert warnings['gavel_warning{code="listener-exposed"}'] == 1
    assert found['gavel_leader{election="one"}'] == 1
    assert found['leader_election_master_status{name="one"}'] == 1
    states = {s: found['gavel_state{election="one",state="%s"}' % s]
              for s in ("unknown", "follower", "pending", "leader", "resigning")}
    assert states == {"unknown": 0, "follower": 0, "pending": 0, "leader": 1, "resigning": 0}
    assert found['gavel_fencing_token{election="one"}'] == token
    assert 0 < found['gavel_lease_remaining_seconds{election="one"}'] <= 0.6
    assert found['gavel_api_requests_total{listener="http",code="404"}'] == 1
    assert found['gavel_api_requests_total{listener="http",code="200"}'] >= 1
    assert found["gavel_store_reconnects_total"] >= 1
    assert any(n.startswith("gavel_transitions_total") and 'to="leader"' in n for n in found)
    assert any(n.startswith("gavel_store_requests_total") and 'result="yes"' in n for n in found)
    version = [n for n in found if n.startswith("gavel_build_info")]
    assert len(version) == 1 and 'version="' in version[0] and 'revision="' in version[0]


def test_follower_has_no_token_metric(leader, start):
    b = start("pod-b")
    b.wait_state("follower")
    found = b.metrics()
    assert found['gavel_leader{election="a"}'] == 0
    assert found.get('gavel_fencing_token{election="a"}', 0) == 0
    assert found['gavel_lease_remaining_seconds{election="a"}'] == 0
