"""The script of named locks replies and stores the same with and without its shortcut, lua/uncontended.lua.

Each seed makes an uncontended step, changes a few things about it, and runs both scripts on a real server.
"""

import json
import random
from typing import Any

import pytest

from kit.redis_server import Redis
from kit.resp import Resp, RespError
from kit.scripts import joined
from kit.sidecar import LONG

pytestmark = pytest.mark.quick

ME, OTHER, EPOCH = "a1" * 8, "b2" * 8, "1c" * 8
NOW, LAST, TOKEN_MAX = 17_000_000_000_042, 17_000_000_000_007, 10**14  # in ticks of 100 µs
BEAT = 1_700_000_000_000_000
TAKE, TRY, RELEASE = "1 1 1 ", "1 1 0 ", "1 0 0 "
OURS = f"1 0:{ME}:1700000000000"
REFUSED = {"err": "NOPERM no permissions"}

# Takes replies from the last argument, and stores what is published. Like Redis, it ignores full memory after HDEL.
PRELUDE = b"""
local real, replies = redis, cjson.decode(table.remove(ARGV))
local redis = setmetatable({pcall = function(command, ...)
  if command == 'PUBLISH' then return real.call('APPEND', 'published', table.concat({...}, ' ')) end
  if command == 'HDEL' and replies.HSET and replies.HSET.err == 'OOM full' then replies.HSET = nil end
  return replies[command == 'INFO' and ... or command] or real.pcall(command, ...)
end}, {__index = real})
"""
MARK = b"real.call('SET', 'general', '')\n"

# The first value of each is the usual one.
CHOICES: dict[str, list[Any]] = {
    "flags": ["", *"lcosxe", "se"],
    "epoch": [EPOCH, "0" * 16],
    "attempt": [BEAT + 1, BEAT, BEAT - 1],
    "confirmed": [BEAT, 0, BEAT - 1, BEAT + 1],
    "seen": [LAST, 0, NOW - 1, NOW, NOW + 1, TOKEN_MAX],
    "others": ["", f"?{OTHER} ", f"{OTHER}:5 ", f"{ME}:{BEAT} "],
    "now": [NOW, LAST - 1, LAST, LAST + 1, 10_000, TOKEN_MAX, TOKEN_MAX + 1],
    "server": ["\nrun_id:run\r\n", "\nrun_id:restarted\r\n", REFUSED],
    "replication": [f"\nrole:{role}\r\nconnected_slaves:{replicas}\r\nmaster_replid:{name}\r\n"
                    for role, replicas, name in
                    [("master", 0, "id"), ("master", 2, "id"), ("master", 0, "promoted"), ("slave", 0, "id")]],
    "errors": [{}, {"HMGET": REFUSED}, {"HDEL": REFUSED}, {"HSET": REFUSED}, {"HSET": {"err": "OOM full"}}],
    "table": ["gavel1 {} 1 {} {} run:id", "gavel1 {} 0 {} {} run:id", "gavel1 {} 1 {} {} ",
              "gavel2 {} 1 {} {} run:id", "gavel1 {} 1 {} {} run:id2", "", None],
    "token and tick": [(LAST, LAST), (LAST, NOW), (NOW, LAST), (0, 0), ("07", "07"), (TOKEN_MAX + 1, TOKEN_MAX + 1)],
    "session": [f"{BEAT} 10000 pod a", f"{BEAT} 10000 ", f"{BEAT} 0 17", f"{BEAT} 500 pod", f"{BEAT} 10001 pod",
                f"{BEAT + 1} 10000 pod", f"{BEAT} 10000 p\nd", f"{BEAT} 10000", "", None],
    "counts": [(1, 1, 2, 3), (0,), (8, 8, 64, 500)],
}
USUAL_CHANGES = [(None, TAKE), (None, TRY), (OURS, RELEASE), (OURS + "1", RELEASE)]
LOCKS = [None, "", OURS, f"{OURS} {OTHER}", f"{OURS} {'2' * 16}", f"1 0:{OTHER}:5", f"2 0:{ME}:5", f"1 0:{ME}:",
         f"1 {ME}", f"1 {OTHER}"]
WISHES = [TAKE, TRY, RELEASE, RELEASE, "1 0 0 1", "1 1 2 ", "2 1 1 ", "2 0 0 "]


def make_step(seed: int) -> tuple[dict[str, str], list[Any], bool]:
    """Returns the stored fields, the script's arguments, and whether the shortcut must take the step."""
    chance = random.Random(seed)
    case = {name: values[0] for name, values in CHOICES.items()}
    unusual = chance.sample(list(CHOICES), chance.choice([0, 1, 1, 2]))
    for name in unusual:
        case[name] = chance.choice(CHOICES[name][1:])
    changes = chance.choices(USUAL_CHANGES, k=chance.choice(case["counts"]))
    if changes and chance.random() < 0.3:
        unusual.append("change")
        changes[chance.randrange(len(changes))] = chance.choice(LOCKS), chance.choice(WISHES)

    fields = {"table": case["table"] and case["table"].format(EPOCH, *case["token and tick"]),
              "sessions": ME + OTHER, f"s:{ME}": case["session"], f"s:{OTHER}": "5 10000 other"}
    arguments = [case["flags"], case["epoch"], ME, case["attempt"], case["confirmed"], 10000, case["seen"], "",
                 case["others"]]
    for i, (text, wish) in enumerate(changes):
        fields[f"l:{i}"] = text
        arguments += [f"l:{i}", wish]
    time = [str(part) for part in divmod(case["now"] * 100 + chance.randrange(100), 10**6)]
    arguments.append(json.dumps({"TIME": time, "server": case["server"], "replication": case["replication"],
                                 **case["errors"]}))
    return {field: text for field, text in fields.items() if text is not None}, arguments, set(unusual) <= {"counts"}


def outcome(client: Resp, script: str, fields: dict[str, str], arguments: list[Any]) -> tuple[Any, ...]:
    client.call("DEL", "locks", "published", "general")
    client.call("HSET", "locks", *(word for pair in fields.items() for word in pair))
    try:
        reply = client.call("EVALSHA", script, 1, "locks", *arguments)
    except RespError as error:
        reply = str(error)
    stored = client.call("HGETALL", "locks")
    return reply, dict(zip(stored[::2], stored[1::2])), client.call("GET", "published")


def test_the_shortcut_takes_uncontended_steps_and_changes_no_outcome(redis: Redis) -> None:
    start, rest = PRELUDE + joined("server", "replicas", "read"), MARK + joined("table", "locks")
    with Resp(redis.port, timeout=60) as client:
        general = client.call("SCRIPT", "LOAD", start + rest)
        whole = client.call("SCRIPT", "LOAD", start + joined("uncontended") + rest)
        for seed in range(30_000 if LONG else 2000):
            fields, arguments, is_usual = make_step(seed)
            expected = outcome(client, general, fields, arguments)
            assert outcome(client, whole, fields, arguments) == expected, f"seed {seed}"
            if is_usual:
                assert expected[0][6] == "done" and not client.call("EXISTS", "general"), f"seed {seed}"
