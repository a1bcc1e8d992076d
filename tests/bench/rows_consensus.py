"""A clean handover on etcd and Kubernetes, compared with one write and its watch event. That write is like
gavel's: it is conditional, and has a copy of its record.

It counts until both its reply and its event have arrived. The one local server has its data in memory if there is
room. A handover is two writes in a row, so twice one write is its limit.
"""

import http.client
import json
import select
import time
from collections.abc import Callable, Iterator

from bench import stores
from bench.figures import Row, at_most, median, spread
from bench.rows_changes import Watcher, handover
from bench.stores import Store
from bench.testbed import Testbed, wait_follower
from kit.clock import MS, boottime_ns
from kit.etcd import encode
from kit.json_http import connect
from kit.kubernetes import lease_path

PAUSE_S = 0.06  # both start on an idle server, and the new follower has time to open its watch


def write_ms(writer: http.client.HTTPConnection, events: http.client.HTTPResponse, method: str, path: str,
             body: object, headers: dict[str, str]) -> float:
    """The time until both the event and the reply have arrived. Parsing the reply does not count."""
    text = json.dumps(body).encode()
    writer.putrequest(method, path)
    for name, value in {**headers, "content-length": str(len(text))}.items():
        writer.putheader(name, value)
    time.sleep(PAUSE_S)
    start = boottime_ns()
    writer.endheaders(text)
    assert events.readline()
    select.select([writer.sock], [], [], 10)
    elapsed = (boottime_ns() - start) / MS
    reply = writer.getresponse()
    assert reply.read() and reply.status == 200
    return elapsed


def handover_row(name: str, store: Store, write: Callable[[int], float]) -> Row:
    options = ("--drain", "none", "--ttl", "3s", "--page-dir", "off")
    leader = store.sidecar(*options)
    leader.wait_leader()
    follower = store.sidecar(*options)
    handovers, writes = [], []
    for turn in range(store.testbed.rounds(80, 15)):
        wait_follower(follower)
        watcher = Watcher(follower, attach=False)
        writes.append(write(turn))
        time.sleep(PAUSE_S)
        handovers.append(handover(leader, watcher))
        watcher.close()
        leader.start()
        leader, follower = follower, leader
    return at_most(f"clean handover on {name}, p50 of {len(handovers)}", spread(handovers, "ms"),
                   f"{spread(writes, 'ms')}, a write and its watch event", median(handovers) / median(writes), 3)


def etcd(testbed: Testbed) -> Iterator[Row]:
    store = stores.etcd(testbed)
    writer, watch = (testbed.closing(connect(store.server.port, None)) for _ in range(2))
    watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encode("plain")}}))
    events = watch.getresponse()
    events.readline()  # confirms the watch

    def write(turn: int) -> float:
        key = {"key": encode("plain")}
        record = store.server.call("kv/range", {"key": encode("gavel/"), "range_end": encode("gavel0")})["kvs"][0]
        return write_ms(writer, events, "POST", "/v3/kv/txn", {
            "compare": [{**key, "target": "VERSION", "result": "EQUAL", "version": str(turn)}],
            "success": [{"request_put": {**key, "value": record["value"]}}], "failure": [{"request_range": key}]}, {})
    yield handover_row("etcd", store, write)


def kubernetes(testbed: Testbed) -> Iterator[Row]:
    store = stores.kubernetes(testbed)
    server = store.server
    headers = server.headers("PATCH", server.token())
    server.apply(lease_path(), "plain", {})
    writer, watch = (testbed.closing(connect(server.port, server.client_tls)) for _ in range(2))
    watch.request("GET", lease_path() + "?watch=1&fieldSelector=metadata.name%3Dplain", headers=server.headers("GET"))
    events = watch.getresponse()
    events.readline()  # the Lease as it is

    def write(turn: int) -> float:
        lease = server.lease()
        metadata = {"resourceVersion": server.lease("plain")["metadata"]["resourceVersion"],
                    "annotations": lease["metadata"]["annotations"]}
        return write_ms(writer, events, "PATCH", lease_path("plain"),
                        {"metadata": metadata, "spec": {**lease["spec"], "leaseTransitions": turn}}, headers)
    yield handover_row("Kubernetes", store, write)


GROUPS = [("handover on etcd", etcd), ("handover on Kubernetes", kubernetes)]
