"""/readyz?joined fails until the store has accepted a replica, and then never again because of the store."""

import os
from collections.abc import Callable

import pytest

from e2e.support.crew import Crew
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.sidecar import Sidecar

Start = Callable[..., Sidecar]


def joined(sidecar: Sidecar) -> bool:
    return {200: True, 503: False}[sidecar.probe("/readyz?joined").status]


@pytest.mark.parametrize("options", [(), ("--require-app",), ("--no-election",)], ids=str)
@pytest.mark.parametrize("store, refusal", [(Redis, "WRONGPASS"), (Postgres, "does not exist")])
def test_only_the_first_login_counts(start: Start, folder: str, closing: Closing, store: type[Redis | Postgres],
                                     refusal: str, options: tuple[str, ...]) -> None:
    server = closing(store(folder + "/store"))
    elections = () if "--no-election" in options else ("a",)
    url = server.url_of("stranger") if isinstance(server, Postgres) else server.url.replace("//", "//stranger@")
    refused = start("pod-a", *options, store=url, elections=elections, env={"GAVEL_STORE_PASSWORD": "mistyped"})
    accepted = start("pod-b", *options, store=server.url, elections=elections)
    wait_until(lambda: joined(refused) or refusal in refused.log(), 20, "the store refuses pod-a")
    assert not joined(refused) and refused.probe("/readyz").status == 200
    verbose = refused.probe("/readyz?verbose&joined=1")
    assert verbose.status == 503 and b"listeners: up" in verbose.body and b"has not accepted" in verbose.body
    wait_until(lambda: joined(accepted), 20, "pod-b joins")

    assert accepted.stop() == 0 and refused.stop() == 0
    server.stop()
    accepted.start()
    refused.start()
    assert joined(accepted) and not joined(refused)


@pytest.mark.parametrize("right, options", [("set", ()), ("hset", ()), ("hdel", ("--no-election",))], ids=str)
def test_a_login_that_cannot_write_waits_for_the_right(start: Start, redis: Redis, right: str,
                                                       options: tuple[str, ...]) -> None:
    start("pod-a", "--mode", "efficiency").wait_leader()
    redis.cli("ACL", "SETUSER", "new", "on", ">secret", "~*", "&*", "+@all", "-" + right)
    new = start("pod-b", "--store-user", "new", *options, elections=() if options else ("a",),
                env={"GAVEL_STORE_PASSWORD": "secret"})
    wait_until(lambda: joined(new) or "until this login can write" in new.log(), 20, "the warning")
    assert not joined(new) and right.upper() in new.log()
    redis.cli("ACL", "SETUSER", "new", "+" + right)
    wait_until(lambda: joined(new), 20, "pod-b joins")


def test_an_election_needs_no_right_to_jobs_or_locks(start: Start, redis: Redis) -> None:
    redis.cli("ACL", "SETUSER", "default", "-hdel", "-hscan")
    pod = start("pod-a", "--require-app")
    wait_until(lambda: joined(pod), 20, "it joins")


@pytest.mark.parametrize("store", ["local", "redlock", "cluster", "etcd", "kubernetes"])
def test_the_other_stores_accept_a_sidecar_that_holds_nothing(start: Start, folder: str, closing: Closing,
                                                              store: str) -> None:
    crew = Crew(store, folder, closing, ["a", "b"])
    pods = [crew.add("follower", "--require-app"),
            start("locks", "--no-election", elections=(), store=crew.route.url, env=crew.route.env)]
    wait_until(lambda: all(map(joined, pods)), 20, "both join")


def test_the_mark_needs_no_probe(start: Start, redis: Redis) -> None:
    a = start("pod-a", "--mode", "efficiency")
    a.wait_leader()
    a.kill9()
    redis.freeze()
    a.start()
    assert joined(a)


def test_a_link_in_place_of_the_mark_is_not_followed(start: Start, redis: Redis, folder: str) -> None:
    redis.freeze()
    a = start("pod-a")
    os.symlink(folder + "/elsewhere", a.socket_path + ".joined")
    assert not joined(a)
    redis.thaw()
    wait_until(lambda: a.event("joined-not-saved"), 20, "the warning")
    assert joined(a) and not os.path.exists(folder + "/elsewhere")
