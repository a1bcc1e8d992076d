"""The check that ends the test of each recipe that changes a running system."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence

from e2e.support.takeovers import wait_settled
from kit.clock import MS, boottime_ns, wait_until
from kit.etcd import Etcd
from kit.kubernetes import Kubernetes
from kit.postgres_server import Postgres, psql_program
from kit.readme import text_of
from kit.redis_server import Redis
from kit.sidecar import GAVELCTL, Sidecar, run
from kit.violation import has_risen, in_time

Server = Postgres | Redis | Etcd | Kubernetes
# A follower that is late by about a margin must wait after all. This is the largest margin for a ttl of 3 s.
WIDE_MARGIN = ("--margin", "1s")
PATIENCE_S = 60


def install_guard(server: Postgres) -> None:
    server.sql("SET ROLE app;" + text_of("sidecar/clients/guards/postgres.sql"))


def _wait_steady(pods: Sequence[Sidecar]) -> Sidecar:
    """Returns the leader, once it has led for a ttl. By then the followers have watched it for long enough."""
    ttl_ns = pods[0].event("started")[0]["ttl_ms"] * MS
    since_ns: dict[int, int] = {}

    def steady() -> bool:
        token = max(pod.check().token for pod in pods)
        return token > 0 and boottime_ns() - since_ns.setdefault(token, boottime_ns()) > ttl_ns
    wait_until(steady, PATIENCE_S, "one grant leads for a ttl", poll=0.1)
    leader: Sidecar = wait_settled(pods)[0]
    return leader


def _lose_leader(leader: Sidecar, follower: Sidecar, token: int) -> int:
    """A frozen sidecar closes no connection, like a lost host. Returns the next token."""
    ttl_ms = leader.event("started")[0]["ttl_ms"]
    leader.freeze()
    lost_ns = boottime_ns()
    successor = follower.wait_leader(PATIENCE_S)
    leader.thaw()
    assert has_risen(successor.token, token)
    wait_until(lambda: follower.event("state", to="leader", token=successor.token))
    waits_ms = [event["wait_ms"] for event in follower.event("state", to="pending") if event["token"] > token]
    took_ms = (successor.receive - lost_ns) // MS
    in_time(not any(waits_ms) and took_ms < 2 * ttl_ms,
            f"with a ttl of {ttl_ms} ms, the takeover took {took_ms} ms and waited {waits_ms}:\n{follower.log()}")
    return int(successor.token)


def _psql(url: str) -> list[str]:
    return [psql_program(), "-XAtq", "--set=ON_ERROR_STOP=1", url]


@contextlib.contextmanager
def _frozen_transaction(url: str, token: int) -> Iterator[None]:
    with subprocess.Popen(_psql(url), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        assert session.stdout
        print(f"BEGIN; CALL gavel_guard('checkup', {token}); SELECT 'guarded';", file=session.stdin, flush=True)
        assert session.stdout.readline() == "guarded\n"
        yield


def assert_evicts(url: str, old_token: int, new_token: int) -> None:
    with _frozen_transaction(url, old_token):
        done = run(*_psql(url), "-c", "BEGIN; SET LOCAL lock_timeout = '10s';"
                   f"CALL gavel_guard('checkup', {new_token}, evict_after => '100ms'); COMMIT")
    assert done.returncode == 0 and "gavel_guard evicted" in done.stderr, done.stderr


def _close_connections(server: Server) -> None:
    if isinstance(server, Postgres):
        assert server.sql("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename <> 'super'")
    elif isinstance(server, Redis):
        for kind in "normal", "pubsub":
            server.cli("CLIENT", "KILL", "TYPE", kind)
    else:
        server.stop()
        server.start()


def take_a_job_and_a_lock(pod: Sidecar) -> None:
    for command in ["job", "--once-per", "1h", "--now"], ["lock"]:
        done = run(GAVELCTL, *command, "--socket", pod.socket_path, "checkup", "--", "echo", "ran", timeout=PATIENCE_S)
        assert (done.returncode, done.stdout) == (0, "ran\n"), f"{done.stderr}\n{pod.log()}"


def assert_as_good_as_before(pods: Sequence[Sidecar], *servers: Server, login: str = "") -> None:
    """The leader of two sidecars is lost, the store closes its connections, and then each takes a job and a lock.

    PostgreSQL must have the guard. The application connects with the URL `login`, by default the sidecars'."""
    assert not any("efficiency" in pod.options for pod in pods), "that mode never waits"
    leader = _wait_steady(pods)
    (follower,) = [pod for pod in pods if pod is not leader]
    old_token = leader.wait_leader().token
    new_token = _lose_leader(leader, follower, old_token)
    if isinstance(servers[0], Postgres):
        assert_evicts(login or leader.store, old_token, new_token)

    for server in servers:
        _close_connections(server)
    for pod in pods:
        take_a_job_and_a_lock(pod)
    wait_settled(pods)
