"""What `gavel status --store` says about a login, and what root does in another user's folder."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e.support.crew import PATIENCE_S
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns
from kit.etcd import PASSWORD, USER, Etcd, encode
from kit.kubernetes import lease_rules
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.sidecar import GAVEL, Sidecar, run
from kit.stores import LeaseStore
from kit.violation import in_time

NOBODY = 65534
AT_ONCE = ("--mode", "efficiency")
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def refused(url: str, *options: str, env: dict[str, str] | None = None) -> dict[str, str]:
    """The parts that the login can't be used for, and why."""
    done = run(GAVEL, "status", "--json", "--store", url, *options, env=env, timeout=PATIENCE_S)
    assert done.returncode == 0, done  # also for a login that only reads, as a monitor's does
    return {part: right["detail"] for part, right in json.loads(done.stdout)["rights"].items() if not right["usable"]}


def test_redis(redis: Redis) -> None:
    for command, parts in (("set", "elections"), ("del", "elections"), ("pexpireat", "elections"), ("hscan", "locks"),
                           ("hdel", "jobs locks"), ("hset", "elections jobs locks")):
        redis.cli("ACL", "SETUSER", "default", "+@all", "-" + command)
        found = refused(redis.url)
        assert list(found) == parts.split() and all(command.upper() in why for why in found.values()), found
    redis.cli("ACL", "SETUSER", "default", "+@all", "-info")
    assert list(refused(redis.url)) == ["locks"] and not refused(redis.url, *AT_ONCE)


def test_a_login_that_only_reads_the_locks(redis: Redis) -> None:
    redis.cli("ACL", "SETUSER", "default", "resetkeys", "~*locks*", "-hset")
    assert list(refused(redis.url)) == ["elections", "jobs", "locks"]


@pytest.mark.parametrize("name", [(), ("a",)])
def test_a_refused_login_is_tried_for_one_second(name: tuple[str, ...], redis: Redis, timely: object) -> None:
    began = boottime_ns()
    done = run(GAVEL, "status", *name, "--store", redis.url, "--store-user", "who", env={"GAVEL_STORE_PASSWORD": "x"})
    assert done.returncode == 2 and "WRONGPASS" in done.stderr, done
    in_time(boottime_ns() - began < 2 * S)


def test_a_trial_leaves_the_leader_alone(redis: Redis, start: Callable[..., Sidecar]) -> None:
    start("pod-a", *AT_ONCE, "--ttl", "1h", "--members", "off").wait_leader(PATIENCE_S)
    before = {key: redis.cli("HGETALL" if key.endswith("record") else "GET", key) for key in redis.cli("KEYS", "*")}
    assert run(GAVEL, "status", "a", "--store", redis.url).stderr == ""
    assert before == {key: redis.cli("HGETALL" if key.endswith("record") else "GET", key) for key in before}


def test_postgres(postgres: Postgres) -> None:
    assert run(GAVEL, "lock", "--store", postgres.url, *AT_ONCE, "x", "--", "true").returncode == 0
    postgres.sql("REVOKE CREATE ON SCHEMA public FROM app")
    text = run(GAVEL, "status", "--store", postgres.url).stdout
    assert re.search(r"elections +no: .*gavel_election.sql.*\n.*jobs and members +no: .*\n +locks +yes\n", text), text
    postgres.sql("GRANT CREATE ON SCHEMA public TO app; REVOKE UPDATE ON gavel_lock FROM app")
    assert "needs SELECT, INSERT and UPDATE" in refused(postgres.url)["locks"]
    done = run(GAVEL, "status", "--store", postgres.url, "--pg-schema", "other")
    assert done.returncode == 2 and "grant CREATE on the database" in done.stderr, done
    postgres.sql("GRANT CREATE ON DATABASE app TO app")
    assert run(GAVEL, "status", "--store", postgres.url, "--pg-schema", "pg_reserved").returncode == 2


def test_etcd(folder: str, closing: Closing) -> None:
    etcd = closing(Etcd(folder + "/etcd", auth=True))
    url, login = f"etcd://{USER}@127.0.0.1:{etcd.port}", {"GAVEL_STORE_PASSWORD": PASSWORD}
    assert not refused(url, env=login)
    for kind, start, end in ("READ", "gavel/", "gavel0"), ("WRITE", "gavel/default/_locks/", "gavel/default/_locks0"):
        etcd.call("auth/role/grant", {"name": USER, "perm": {
            "permType": kind, "key": encode(start), "range_end": encode(end)}})
    assert list(refused(url, env=login)) == ["elections", "jobs"]


def test_kubernetes(folder: str, closing: Closing) -> None:
    store = closing(LeaseStore(folder))
    route = store.route(direct=True)
    create, use = lease_rules("a")
    store.server.account(rules=[create, use])
    assert list(refused(route.url, env=route.env)) == ["elections", "jobs"]  # of the election that gavel makes up
    assert run(GAVEL, "status", "a", "--store", route.url, env=route.env).stderr == ""
    for verb, rules in ("create", [use]), ("patch", [create, {**use, "verbs": ["get", "watch"]}]):
        store.server.account(rules=rules)
        done = run(GAVEL, "status", "a", "--store", route.url, env=route.env)
        assert done.returncode == 0 and re.search(f"not be used for elections: .*{verb}", done.stderr), done


@pytest.fixture
def home(folder: str) -> Path:
    """A folder of the user nobody."""
    os.chmod(folder, 0o755)
    Path(folder, "home").mkdir(0o700)
    os.chown(folder + "/home", NOBODY, NOBODY)
    return Path(folder, "home")


@needs_root
def test_a_folder_of_another_user(home: Path, folder: str) -> None:
    program = shutil.copy(GAVEL, folder)

    def status(path: object, code: int = 0) -> str:
        done = run(program, "status", "--store", f"local:{path}", user=NOBODY, group=NOBODY, cwd="/")
        assert done.returncode == code, done
        return str(done.stdout + done.stderr)
    assert "cannot create" in status(folder + "/new", 2)
    (home / "default/named.locks").mkdir(0o700, parents=True)
    os.chown(home / "default", NOBODY, NOBODY)
    assert re.search(r"members +yes\n +locks +no: cannot use .*named.locks: permission denied", status(home))


@needs_root
def test_what_root_writes_belongs_to_the_stores_user(home: Path) -> None:
    for line in "exec a", "lock x", "job j --election a --once-per 1d":
        assert run(GAVEL, *line.split(), "--store", f"local:{home}", *AT_ONCE, "--", "true").returncode == 0
    owners = {path.name: (path.stat().st_uid, path.stat().st_gid) for path in home.rglob("*")}
    assert {"default", "a.lock", "a.record", "a.jobs", "named.locks", "table", "turn"} < set(owners)
    assert set(owners.values()) == {(NOBODY, NOBODY)}, owners
    os.chown(home / "default/a.lock", 0, 0)  # a file that root owns must not stop the next leader
    assert run(GAVEL, "exec", "a", "--store", f"local:{home}", *AT_ONCE, "--", "true").returncode == 0


@needs_root
def test_only_roots_orders_avoid_a_users_link_to_another_users_folder(home: Path, folder: str) -> None:
    outside = Path(folder, "outside")
    (outside / "default").mkdir(parents=True)
    (outside / "users").mkdir()
    os.chown(outside / "users", NOBODY, NOBODY)
    for name, target, owner in (("out", outside, NOBODY), ("own", ".", NOBODY), ("via", "out", 0)):
        (home / name).symlink_to(target)
        os.lchown(home / name, owner, owner)

    def gavel(path: str, command: str, *words: str) -> subprocess.CompletedProcess[str]:
        done: subprocess.CompletedProcess[str] = run(GAVEL, command, "--store", f"local:{home / path}", *words)
        return done
    pause = "pause", "--election", "a", "--force", "pod-a"
    for path in "out", "out/new", "via":
        assert "use the real path" in gavel(path, *pause).stderr
        assert gavel(path, "status").returncode == 0
    assert sorted(path.name for path in outside.rglob("*")) == ["default", "users"]
    for path in "own", "out/users":
        assert gavel(path, *pause).returncode == 0 and (home / path / "default/a.jobs").exists()
    assert gavel("out", "lock", *AT_ONCE, "x", "--", "true").returncode == 0
