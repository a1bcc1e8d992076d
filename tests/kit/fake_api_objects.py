"""The objects of the fake Kubernetes API server: storage, validation and RBAC. Not thread-safe."""

import copy
import re
import uuid
from typing import Any

from kit.json_http import Json

Key = tuple[str, str, str]  # resource, namespace, name

_SUBDOMAIN = r"(?=.{1,253}$)[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
_WORD = r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_MICRO_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[-+]\d\d:\d\d)"
_SPEC_TEXTS = {"holderIdentity": ".*", "acquireTime": _MICRO_TIME, "renewTime": _MICRO_TIME, "strategy": ".+",
               "preferredHolder": ".*"}
_SPEC_MINIMA = {"leaseDurationSeconds": 1, "leaseTransitions": 0}
_TYPES = {"leases": {"kind": "Lease", "apiVersion": "coordination.k8s.io/v1", "spec": {}},
          "pods": {"kind": "Pod", "apiVersion": "v1"}}


class Refusal(Exception):
    def __init__(self, code: int, reason: str, message: str, **details: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                       "message": message, "reason": reason, "details": details, "code": code}


def _title(key: Key) -> str:
    return f'{key[0]}{".coordination.k8s.io" if key[0] == "leases" else ""} "{key[2]}"'


def _merge(old: Any, patch: Any) -> Any:
    """RFC 7386. Changes neither argument."""
    if not isinstance(patch, dict):
        return patch
    new = dict(old) if isinstance(old, dict) else {}
    for name, value in patch.items():
        if value is None:
            new.pop(name, None)
        else:
            new[name] = _merge(new.get(name), value)
    return new


def _apply_operations(old: Json, operations: list[Json]) -> Json:
    """RFC 6902, for members of objects. As on a real server, a test for null passes if the member is missing."""
    new = copy.deepcopy(old)
    for operation in operations:
        *parents, name = (part.replace("~1", "/").replace("~0", "~") for part in operation["path"].split("/")[1:])
        holder: Any = new
        for parent in parents:
            holder = holder.get(parent) if isinstance(holder, dict) else None
        kind = operation["op"] if isinstance(holder, dict) else ""
        if kind == "add" or (kind == "replace" and name in holder):
            holder[name] = operation["value"]
        elif kind == "remove" and name in holder:
            del holder[name]
        elif kind != "test" or holder.get(name) != operation["value"]:
            raise Refusal(422, "Invalid", "the server rejected our request due to an error in our request")
    return new


def _matches(pattern: str, value: object) -> bool:
    return isinstance(value, str) and re.fullmatch(pattern, value, re.DOTALL) is not None


def _validate(key: Key, thing: Json) -> None:
    """Unlike a real server, which drops unknown members of a Lease's spec, this refuses them."""
    def require(valid: bool, field: str, value: object) -> None:
        if not valid:
            raise Refusal(422, "Invalid", f"{_title(key)} is invalid: {field}: Invalid value: {value!r}")
    metadata = thing["metadata"]
    require(_matches(_SUBDOMAIN, key[2]) and metadata["name"] == key[2], "metadata.name", metadata["name"])
    require(isinstance(metadata.get("resourceVersion", ""), str), "metadata.resourceVersion", "not a string")
    for field, pattern in (("labels", f"({_WORD})?"), ("annotations", ".*")):
        for name, value in metadata.get(field, {}).items():
            require(_matches(f"([-a-z0-9.]+/)?{_WORD}", name) and _matches(pattern, value), f"metadata.{field}", name)
    size = sum(len(name) + len(value) for name, value in metadata.get("annotations", {}).items())
    require(size <= 262144, "metadata.annotations", "may not be more than 262144 bytes")
    for name, value in thing["spec"].items() if key[0] == "leases" else ():
        if name in _SPEC_MINIMA:
            require(type(value) is int and _SPEC_MINIMA[name] <= value < 2**31, f"spec.{name}", value)
        else:
            require(name in _SPEC_TEXTS and _matches(_SPEC_TEXTS[name], value), f"spec.{name}", value)


class Objects:
    def __init__(self, any_namespace: bool) -> None:
        self.any_namespace = any_namespace
        self.version = 100
        self.things: dict[Key, Json] = {}
        self.events: dict[Key, list[tuple[int, Json]]] = {}  # the latest ones, with their versions
        self.compacted: dict[Key, int] = {}  # the version of the last event that was dropped
        self.create("namespaces", "", {"metadata": {"name": "default"}})

    def _commit(self, key: Key, kind: str, thing: Json) -> Json:
        self.version += 1
        self.things[key] = _merge(thing, {"metadata": {"resourceVersion": str(self.version)}})
        events = self.events.setdefault(key, [])
        events.append((self.version, {"type": kind, "object": self.things[key]}))
        if len(events) > 100:
            self.compacted[key] = events.pop(0)[0]
        return self.things[key]

    def get(self, key: Key) -> Json:
        if key not in self.things:
            raise Refusal(404, "NotFound", f"{_title(key)} not found", name=key[2], kind=key[0])
        return self.things[key]

    def create(self, resource: str, namespace: str, body: Json, dry_run: bool = False) -> Json:
        metadata = body.get("metadata", {})
        key = (resource, namespace, metadata.get("name", ""))
        if namespace and not self.any_namespace:
            self.get(("namespaces", "", namespace))
        if metadata.get("resourceVersion"):
            raise Refusal(500, "", "resourceVersion should not be set on objects to be created")
        thing = _merge(_merge(_TYPES.get(resource), body),
                       {"metadata": {"name": key[2], "namespace": namespace, "uid": str(uuid.uuid4())}})
        _validate(key, thing)
        if key in self.things:
            raise Refusal(409, "AlreadyExists", f"{_title(key)} already exists")
        return thing if dry_run else self._commit(key, "ADDED", thing)

    def patch(self, key: Key, patch: Json | list[Json]) -> Json:
        """A list is a JSON patch, anything else a merge patch."""
        old = self.get(key)
        new = _apply_operations(old, patch) if isinstance(patch, list) else _merge(old, patch)
        _validate(key, new)
        if new["metadata"].get("resourceVersion", "") not in ("", old["metadata"]["resourceVersion"]):
            raise Refusal(409, "Conflict", f"Operation cannot be fulfilled on {_title(key)}: "
                          "the object has been modified")
        return old if new == old else self._commit(key, "MODIFIED", new)

    def delete(self, key: Key) -> Json:
        self._commit(key, "DELETED", self.get(key))
        return self.things.pop(key)

    def authorize(self, user: str, verb: str, group: str, key: Key) -> None:
        """An account has the rights of the Role with its name."""
        resource, namespace, name = key
        account = user.removeprefix(f"system:serviceaccount:{namespace}:")
        rules = self.things.get(("roles", namespace, account), {}).get("rules", [])
        if user != "admin" and not any(
                verb in rule["verbs"] and group in rule["apiGroups"] and resource in rule["resources"]
                and name in rule.get("resourceNames", [name]) for rule in rules):
            raise Refusal(403, "Forbidden", _title(key).removesuffix(' ""') + f' is forbidden: User "{user}" cannot '
                          f'{verb} resource "{resource}" in API group "{group}" in the namespace "{namespace}"')
