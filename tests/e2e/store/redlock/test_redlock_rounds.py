"""The rounds of test_redis_rounds.py on three independent servers."""

from kit.redlock import Nodes
from kit.sidecar import LONG
from e2e.store.redis.test_redis_rounds import ROUNDS, play


def test_rounds(folder, start, sample, closing, timely):
    nodes = closing(Nodes(folder, 3))
    play(start, sample, closing, store=nodes.url, count=ROUNDS if LONG else 4)
