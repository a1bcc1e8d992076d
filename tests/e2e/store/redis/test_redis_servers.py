"""Servers other than a single Redis master. The sidecar reports what they are and what to use
instead, does not lead, and backs off."""

from e2e.support.faults import QUICK, assert_alive, wait_reason
from kit.clock import boottime_ns, wait_until
from kit.fake_redis import FakeRedis, error
from kit.ports import free_port
from kit.redis_server import Redis
from kit.resp import Resp


def acquires_per_second(fake):
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 10 ** 9)
    # On a busy host the wait above takes longer than a second.
    return fake.count("acquire", since=since) - fake.count("acquire", since=since + 10 ** 9)


def test_cluster_without_slots(folder, closing, start):
    # By default, the cluster bus uses the port number plus 10000, which may be too high.
    node = closing(Redis(folder + "/node", ["--cluster-enabled", "yes",
                                            "--cluster-port", str(free_port())]))
    a = start("pod-a", *QUICK, store=node.url)
    wait_reason(a, "store-refused", "Redis Cluster", "not served by any node", state="unknown")
    before = int(node.cli("INFO", "stats").split("total_commands_processed:")[1].split()[0])
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 10 ** 9)
    after = int(node.cli("INFO", "stats").split("total_commands_processed:")[1].split()[0])
    assert after - before < 50 * (boottime_ns() - since) / 10 ** 9, "too many commands"
    assert_alive(a)


def test_crossslot_error_is_reported(closing, start):
    fake = closing(FakeRedis())
    fake.set_reply("acquire", error("CROSSSLOT Keys in request don't hash to the same slot"))
    a = start("pod-a", "--ttl", "10s", store=fake.url)
    wait_reason(a, "store-refused", "CROSSSLOT", "Redis Cluster", state="unknown")
    assert acquires_per_second(fake) <= 6


def test_replica(redis, folder, closing, start):
    replica = closing(Redis(folder + "/replica", ["--replicaof", f"127.0.0.1 {redis.port}"]))
    a = start("pod-a", *QUICK, store=replica.url)
    wait_reason(a, "store-refused", "not a master", state="unknown")
    assert redis.lease() is None and not a.leads()
    replica.cli("REPLICAOF", "NO", "ONE")
    a.wait_leader()


def test_server_without_script_evalsha_and_info(folder, closing, start):
    """Only EVAL is required. Without INFO nothing can be proved, so the sidecar waits before
    leading."""
    redis = closing(Redis(folder + "/renamed", [
        "--rename-command", "SCRIPT", "", "--rename-command", "EVALSHA", "",
        "--rename-command", "INFO", ""]))
    a = start("pod-a", "--ttl", "1s", "--drain", "none", store=redis.url)
    assert a.wait_leader().token
    wait_until(lambda: a.event("state", to="leader"), 5)
    assert a.event("state", to="pending"), "it led at once"
    assert a.stop() == 0
    assert redis.lease() is None, "the lock was not released"


def test_server_without_time(folder, closing, start):
    redis = closing(Redis(folder + "/renamed", ["--rename-command", "TIME", ""]))
    a = start("pod-a", *QUICK, store=redis.url)
    wait_reason(a, "store-refused", "gavel needs another store", "refuses TIME in a script", state="unknown")


def test_server_without_eval(folder, closing, start):
    redis = closing(Redis(folder + "/renamed", [
        "--rename-command", "EVALSHA", "", "--rename-command", "EVAL", ""]))
    a = start("pod-a", *QUICK, store=redis.url)
    wait_reason(a, "store-refused", "unknown command 'EVAL'", "gavel needs EVAL", state="unknown")
    assert redis.cli("KEYS", "*") == []
    assert_alive(a)


def test_server_that_is_too_old(closing, start):
    """Before 3.2, Redis refuses scripts that read the clock and then write."""
    fake = closing(FakeRedis())
    fake.set_reply("acquire", error("ERR Error running script (call to f_4f): @user_script:171: "
                                    "@user_script: 171: Write commands not allowed after non "
                                    "deterministic commands"))
    a = start("pod-a", *QUICK, store=fake.url)
    wait_reason(a, "store-refused", "too old", "Redis 4 or later", state="unknown")
    assert acquires_per_second(fake) <= 25
    assert_alive(a)


def test_server_without_free_connections(redis, start):
    with Resp(redis.port) as one:
        one.call("CONFIG", "SET", "maxclients", "1")
        a = start("pod-a", *QUICK)
        wait_reason(a, "store-refused", "max number of clients", state="unknown")
        one.call("CONFIG", "SET", "maxclients", "100")
    a.wait_leader()
