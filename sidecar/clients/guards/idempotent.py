"""Idempotency keys, for targets that cannot compare tokens: mail, payments, third-party APIs.

The key is derived from the purpose of an effect, never from its sender or time. So a paused leader and
its successor send the same key, and the target applies the effect once. Examples of such keys are
Stripe's Idempotency-Key, the deduplication IDs of SQS and JetStream, a UNIQUE column and a file name.

    send(host, port, "/payments", effect_key("salary", "2026-11", employee), body)

The target must remember keys for longer than a leader can be paused. send() uses plain HTTP without a
login, so for a public API, pass the key to that API's own client.
"""

import hashlib
import http.client
from collections import deque
from typing import Iterator, List, Mapping, MappingView


def _has_no_fixed_order(value: object) -> bool:
    prints_as_set = type(value).__repr__ in (set.__repr__, frozenset.__repr__)
    return prints_as_set and isinstance(value, (set, frozenset)) and len(value) > 1


def _contents(value: object) -> List[object]:
    """The items or attributes that the value's text may include. Of the private attributes, only sets count,
    because the others can lead through a whole framework."""
    if isinstance(value, Mapping):
        return [*value.keys(), *value.values()]
    if isinstance(value, (list, tuple, set, frozenset, deque, MappingView)):
        return list(value)
    if hasattr(type(value), "__self__"):  # a bound method
        return [value.__self__]
    attributes = dict(getattr(value, "__dict__", {}))
    for base in type(value).__mro__:
        for name in getattr(base, "__slots__", ()):
            attributes[name] = getattr(value, name, None)
    return [item for name, item in attributes.items() if not name.startswith("_") or _has_no_fixed_order(item)]


def _walk(part: object) -> Iterator[object]:
    """Yields the part and everything in it, once each."""
    pending, seen = [part], {}
    while pending:
        value = pending.pop()
        if id(value) not in seen:
            seen[id(value)] = value  # keeps it alive, so that its id is not reused
            yield value
            pending += _contents(value)


def _check_stable(part: object) -> None:
    """Memory addresses and the order of a set differ between processes, and so would the key."""
    text = f"{part}"
    if "0x" not in text and "{" not in text:
        return
    for value in _walk(part):
        kind = type(value)
        if _has_no_fixed_order(value) and repr(value) in text:
            raise TypeError("effect_key: the order of a set differs between processes; pass sorted(...) instead")
        if f"{id(value):x}" in text.lower():
            raise TypeError(f"effect_key: the text of this {kind.__name__} has its memory address, which differs "
                            "between processes; pass its ID or name instead")


def effect_key(*parts):
    """Returns one key for one effect. ("a", "bc") and ("ab", "c") give different keys.

    Each part must have the same str() in every process, as strings and numbers do. The order of a dict counts.
    Raises TypeError for a set of several items, and for an object that prints as its address, also inside
    another part. If such a part has always printed the same, pass str(part), which keeps its key."""
    for part in parts:
        _check_stable(part)
    text = "".join(f"{len(str(p))}:{p}," for p in parts)
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def send(host, port, path, key, body, timeout=10.0):
    """Returns False for the status 200 (applied before with this key), and True for 201 (applied now) or any
    other 2xx. Both mean success; they tell a repeat only if the target uses 200 and 201 in this way.
    After any error it is safe to retry with the same key."""
    connection = http.client.HTTPConnection(host, port, timeout=timeout)
    try:
        connection.request("POST", path, body, {"Idempotency-Key": key})
        reply = connection.getresponse()
        reply.read()
        if not 200 <= reply.status < 300:
            raise OSError(f"POST {path}: {reply.status}")
        return reply.status != 200
    finally:
        connection.close()
