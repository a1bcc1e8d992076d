"""Insufficient permissions, wrong and changed passwords, and leases that are lost repeatedly. The
sidecar keeps running, reports what is missing, and recovers once it is there."""

import re
import signal

import pytest

from e2e.support.faults import QUICK, assert_alive, connections, requests, wait_reason
from e2e.support.takeovers import outlast_doubt
from kit.clock import S, boottime_ns, wait_stopped, wait_until
from kit.readme import text_of
from kit.resp import RespError
from kit.violation import in_time

KEYS = ("~gavel:*",)
# The minimum: EVALSHA, EVAL, and the commands that the scripts call.
LEAST = ("+evalsha", "+eval", "+get", "+set", "+pttl", "+pexpire", "+pexpireat", "+del", "+hmget",
         "+hset", "+hdel", "+time")
SECRET = "sEcReT-1"


def grant(redis, *rights, password=SECRET, user="gavel"):
    redis.cli("ACL", "SETUSER", user, "reset", "on", f">{password}", *rights)


def as_user(password=SECRET, user="gavel"):
    return {"GAVEL_STORE_USER": user, "GAVEL_STORE_PASSWORD": password}


@pytest.fixture
def start_with(redis, start):
    def begin_one(*rights, env=None, identity="pod-a"):
        grant(redis, *rights)
        return start(identity, *QUICK, "--drain", "none", env=env or as_user())
    return begin_one


def test_minimal_permissions(redis, start_with, timely):
    """Without channels, PUBLISH, INFO, ROLE and SUBSCRIBE, elections work, but followers notice a
    release later. New permissions are used without a restart."""
    a = start_with(*KEYS, *LEAST)
    token = a.wait_leader().token
    assert requests(a, "acquire", "unsure") == 0
    wait_until(lambda: requests(a, "renew", "yes") >= 1, 5)
    why = wait_until(lambda: a.event("store-not-listening"), 5)[0]["why"]
    assert "NOPERM" in why and "subscribe" in why
    assert a.status()["lock_space"] == "" and a.status()["warnings"] == ["overlap-possible"]
    grant(redis, *KEYS, *LEAST, "+info", "+publish", "+role", "&gavel:*")
    wait_until(lambda: a.status()["lock_space"], 5, "the server's identity")
    wait_until(lambda: not a.status()["warnings"], 5, "the warning ends")
    assert a.check().token == token
    assert a.stop() == 0
    assert redis.lease() is None, "the lock was not released"


def test_permissions_from_the_manual(redis, start):
    """Redis denies nothing, the server's identity is known, and releases are announced."""
    command = re.search(r"^    (ACL SETUSER gavel .*)$", text_of("deploy/docs/stores/redis.md"), re.M).group(1)
    redis.cli(*command.replace(">PASSWORD", ">" + SECRET).split())
    a = start("pod-a", *QUICK, "--drain", "none", env=as_user())
    a.wait_leader()
    b = start("pod-b", *QUICK, "--drain", "none", env=as_user())
    wait_until(lambda: b.status()["lock_space"], 5)
    wait_until(lambda: redis.cli("PUBSUB", "NUMSUB", a.status()["lock_space"].split("/", 2)[2]
                                 + ":released")[1] == 2, 5, "both listen")
    assert a.stop() == 0
    b.wait_leader()
    denied = [line for line in redis.cli("ACL", "LOG")]
    assert denied == [] and not b.status()["warnings"]


def test_sends_the_full_script_without_evalsha(redis, start_with, timely):
    a = start_with(*KEYS, "+@all", "-evalsha", "&*")
    a.wait_leader()
    wait_until(lambda: requests(a, "renew", "yes") >= 2, 5)
    assert requests(a, "renew", "unsure") == requests(a, "acquire", "unsure") == 0


@pytest.mark.parametrize("rights,words", [
    (("+@all", "-eval", "-evalsha"), ("gavel needs EVAL", "NOPERM", "'eval' command")),
    (("+@all", "-set"), ("gavel needs EVAL", "refuses SET in a script", "can't run this command")),
    (("+@all", "-time"), ("gavel needs EVAL", "refuses TIME in a script")),
    (("+@all", "resetkeys", "~other:*"), ("the keys gavel:*", "NOPERM", "keys")),
], ids=["no EVAL", "no SET", "no TIME", "no key"])
def test_insufficient_permissions_are_reported(redis, start_with, rights, words):
    a = start_with(*KEYS, "&*", *rights)
    wait_reason(a, "store-refused", *words, state="unknown")
    assert redis.lease() is None and not a.leads()
    grant(redis, *KEYS, "+@all", "&*")
    a.wait_leader()
    assert SECRET not in a.log()


def test_permissions_revoked_from_a_leader(redis, start_with, sample, timely):
    """It leads until its deadline at most, and again once the permissions are back."""
    a = start_with(*KEYS, "+@all", "&*")
    token = a.wait_leader().token
    sampler = sample([a])
    grant(redis, *KEYS, "+@all", "-pexpireat", "&*")
    wait_stopped(lambda: a.event("state", to="unknown", reason="deadline"), 5)
    assert requests(a, "renew", "unsure") >= 2, "it stepped down after the first refusal"
    wait_reason(a, "store-refused", "gavel needs EVAL")
    outlast_doubt(a)
    grant(redis, *KEYS, "+@all", "&*")
    assert a.wait_leader().token > token
    assert_alive(a)
    sampler.stop()


def test_user_is_deleted_and_recreated(redis, start_with):
    """DELUSER closes the user's connections. The sidecar must not continue as the default user."""
    a = start_with(*KEYS, "+@all", "&*")
    token = a.wait_leader().token
    redis.cli("ACL", "DELUSER", "gavel")
    wait_reason(a, "store-refused", "WRONGPASS", state="unknown")
    outlast_doubt(a)
    grant(redis, *KEYS, "+@all", "&*")
    assert a.wait_leader().token > token
    assert SECRET not in a.log()
    assert_alive(a)


def test_backs_off_after_a_wrong_password(redis, start_with):
    redis.cli("CONFIG", "SET", "acllog-max-len", "1000")
    a = start_with(*KEYS, "+@all", "&*", env=as_user("wrong-" + SECRET))
    wait_reason(a, "store-refused", "rejected the user or password", state="unknown")
    since = boottime_ns()
    redis.cli("ACL", "LOG", "RESET")
    wait_until(lambda: boottime_ns() - since > 1.5 * S)
    tries = sum(int(e[e.index("count") + 1]) for e in redis.cli("ACL", "LOG"))
    took = (boottime_ns() - since) / S
    assert tries <= 2 * (int(took) + 1), (tries, took)  # one a second for each of two connections
    assert SECRET not in a.log()
    assert_alive(a)


def test_missing_or_unnecessary_password(redis, start):
    a = start("pod-a", *QUICK, env={"GAVEL_STORE_PASSWORD": "needless"})
    wait_reason(a, "store-refused", "no password configured", state="unknown")
    redis.cli("CONFIG", "SET", "requirepass", "needed")
    b = start("pod-b", *QUICK)
    wait_reason(b, "store-refused", "set GAVEL_STORE_PASSWORD", state="unknown")
    assert "needless" not in a.log() and "needed" not in b.log()


def test_password_rotation(redis, start, folder, sample, timely):
    """It changes on the server first, then in the file. SIGHUP reloads the file. The lease is kept
    while the connection is open."""
    path = folder + "/password"

    def write(password):
        with open(path, "w") as f:
            f.write(password + "\n")
    grant(redis, *KEYS, "+@all", "&*", password="old")
    write("old")
    a = start("pod-a", *QUICK, fixed_port=True,
              env={"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD_FILE": path})
    token = a.wait_leader().token
    sampler = sample([a])
    redis.cli("ACL", "SETUSER", "gavel", "resetpass", ">new")
    confirmed = requests(a, "renew", "yes")
    wait_until(lambda: requests(a, "renew", "yes") >= confirmed + 4, 8, "four more renewals")
    assert a.check().token == token
    redis.cli("CLIENT", "KILL", "USER", "gavel")
    wait_reason(a, "store-refused", "WRONGPASS")
    write("new")
    a.signal(signal.SIGHUP)
    since = boottime_ns()
    assert a.wait_leader().token >= token
    in_time(boottime_ns() - since < 5 * S)
    assert_alive(a)
    sampler.stop()


def test_keeps_running_when_leases_are_lost_repeatedly(redis, start, sample):
    """The lock is deleted as soon as it is taken, then Redis is down. The sidecar keeps competing,
    and each grant has a higher token."""
    a = start("pod-a", "--ttl", "300ms", "--mode", "efficiency", fixed_port=True)
    sampler = sample([a])
    tokens = []
    for _ in range(15):
        tokens.append(wait_until(lambda: (not tokens or a.check().token > tokens[-1])
                                 and a.check().token, 5, "a new grant"))
        redis.cli("DEL", redis.lease_key("a"))
    assert tokens == sorted(set(tokens))
    assert len(a.event("state", reason="renewal-refused")) >= 10
    redis.kill()
    wait_reason(a, "store-unreachable", "connection refused", state="unknown")
    tries = requests(a, "acquire", "unsure")
    wait_until(lambda: requests(a, "acquire", "unsure") >= tries + 20, 10)
    assert_alive(a)
    redis.start()
    assert a.wait_leader().token > tokens[-1]
    assert a.restarts == 0
    sampler.stop()


def test_sends_only_the_commands_it_needs(redis, start_with, start):
    """It never sends CONFIG, SCRIPT, KEYS or FLUSHALL. So it needs no permission for them, and
    never kills another client's script."""
    redis.cli("CONFIG", "RESETSTAT")
    a = start_with(*KEYS, "+@all", "&*")
    a.wait_leader()
    b = start("pod-b", *QUICK, env=as_user())
    b.wait_state("follower")
    redis.cli("CLIENT", "KILL", "USER", "gavel")
    redis.cli("SCRIPT", "FLUSH")
    wait_until(lambda: connections(a) > 1, 5)
    assert a.stop() == 0
    b.wait_leader()
    lines = redis.cli("INFO", "commandstats").split()
    used = {line.split(":")[0].removeprefix("cmdstat_") for line in lines if ":" in line}
    mine = {"config|resetstat", "acl|setuser", "client|kill", "script|flush", "info", "ping"}
    sent = {"auth", "role", "info", "evalsha", "eval", "subscribe"}
    in_scripts = {c[1:] for c in LEAST} | {"publish"}
    assert used - mine <= sent | in_scripts, used
    with pytest.raises(RespError, match="NOTBUSY"):
        redis.cli("SCRIPT", "KILL")
