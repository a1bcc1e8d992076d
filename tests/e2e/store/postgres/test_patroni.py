"""Changes of the primary in a real Patroni behind HAProxy, with gavel's default times."""

from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.history import History
from kit.patroni import PATIENCE_S, Patroni, query
from kit.sidecar import Sidecar
from kit.violation import in_time
from kit.workers import Asker

ELECTIONS = 8  # if the replicas raced, all leaders would stay once in 256 runs


def grants(pod: Sidecar) -> int:
    return len({event["token"] for event in pod.event("state", to="leader")})


def test_leaders_in_announced_work_stay(folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
    patroni = closing(Patroni(folder, rise=4))  # at least 9 s without a primary, which no lease outlasts

    def start_pods(name: str) -> tuple[list[Sidecar], list[Asker]]:
        pods = [start(f"{name}-{i}", "--ask-timeout", "10s", store=patroni.url, elections=[f"e{i}"])
                for i in range(ELECTIONS)]
        return pods, [closing(Asker(pod, work="10m")) for pod in pods]

    leader_pods, leaders = start_pods("leader")
    wait_until(lambda: all(leader.yeses for leader in leaders), 60, "the leaders work")
    for leader in leaders[::2]:
        leader.close()  # these are too busy to ask
    follower_pods, followers = start_pods("follower")
    for pod in follower_pods:
        pod.wait_state("follower", 30)
    pairs = list(zip(leader_pods, follower_pods))

    patroni.switch_over(*patroni.nodes)
    wait_until(lambda: all(grants(a) + grants(b) > 1 for a, b in pairs), 90, "each election has a new grant", poll=0.2)

    for leader, follower in zip(leaders, followers):
        history = History()
        for yes in sorted(leader.yeses + follower.yeses, key=lambda yes: yes.receive):
            history.add(yes)
        history.check()
    # A leader has only a head start, which a busy host can use up.
    moved = [f"{a.log()}\n{b.log()}" for a, b in pairs if grants(b)]
    in_time(not moved, f"{len(moved)} of {ELECTIONS} leaders moved:\n" + "\n".join(moved))
    for pod, leader in zip(leader_pods, leaders):
        assert pod.wait_leader().token > leader.yeses[0].token


@pytest.mark.long
def test_a_reload_of_haproxy_leaves_no_leader_on_the_old_primary(folder: str, closing: Closing,
                                                                 start: Callable[..., Sidecar]) -> None:
    patroni = closing(Patroni(folder))
    old, new = patroni.nodes
    locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"
    pod = start("pod-a", store=patroni.url)
    pod.wait_leader(60)
    assert query(old.port, locks) != "0"

    closing(patroni.start_haproxy(patroni.port, replaces=patroni.haproxy))
    old.process.kill()  # its PostgreSQL runs on
    wait_until(lambda: new.has_role("primary"), PATIENCE_S, "the standby is promoted", poll=0.3)
    assert query(old.port, locks) == "0"
    pod.wait_leader(60)
