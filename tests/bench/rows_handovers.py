"""Clean handovers on PostgreSQL, by the number of replicas. The time runs from the leader's SIGTERM until another
leads, with the options of rows_scale.py. A new replica replaces each one that has stopped."""

import time
from collections.abc import Iterator

from bench import stores
from bench.figures import Row, median, number, without_goal
from bench.rows_scale import OPTIONS, TTL_S, handover_ms
from bench.testbed import Testbed, wait_follower
from kit.sidecar import Sidecar

REST_S = 0.4  # for the newest replica's second connection


def handovers(testbed: Testbed, rounds_by_replicas: dict[int, int]) -> Iterator[Row]:
    store = stores.postgres(testbed)
    sidecars: list[Sidecar] = [store.sidecar(*OPTIONS)]
    sidecars[0].wait_leader(30)
    time.sleep(TTL_S)  # until then, a release leaves no clean mark

    def measure(replicas: int) -> float:
        while len(sidecars) < replicas:
            sidecars.append(store.sidecar(*OPTIONS))
            wait_follower(sidecars[-1], 60)
        time.sleep(REST_S)
        return handover_ms(sidecars)

    for replicas, rounds in rounds_by_replicas.items():
        measure(replicas)  # makes all of them count the crowd again
        times = [measure(replicas) for _ in range(rounds)]
        assert store.server.row()["prior"] == "clean"
        slow = sum(ms > 3 * median(times) for ms in times)
        yield without_goal(f"{rounds} clean handovers among {replicas} replicas on PostgreSQL",
                           f"p50 {number(median(times))} ms, max {number(max(times))} ms, {slow} over three times p50")


def up_to_100(testbed: Testbed) -> Iterator[Row]:
    return handovers(testbed, testbed.rounds({2: 21, 10: 9, 30: 9, 100: 9}, {2: 3, 10: 3}))


def among_500(testbed: Testbed) -> Iterator[Row]:
    return handovers(testbed, testbed.rounds({500: 20}, {30: 3}))


GROUPS = [("handovers/PostgreSQL", up_to_100), ("scale/handovers", among_500)]
