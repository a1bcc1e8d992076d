"""The manual's two rollouts that change the ttl, with shorter times."""

import itertools
import re
from collections.abc import Callable

import pytest

from e2e.support.checkup import WIDE_MARGIN, assert_as_good_as_before, install_guard
from e2e.support.takeovers import wait_settled
from kit.readme import guides, text_of
from kit.sidecar import GAVELCTL, Sidecar, run

SHORTENED = {"raise": {"10s": "3s", "30s": "6s"}, "lower": {"10s": "6s", "5s": "3s"}}


def rollouts(change: str) -> list[list[str]]:
    """The options of each rollout."""
    (row,) = re.findall(rf"\| {change} it .*", text_of(*guides("leadership#change-the-ttl")))
    return [[SHORTENED[change].get(word, word) for word in cell.split()] for cell in re.findall("`(.*?)`", row)]


@pytest.mark.parametrize("store, change", [("postgres", "lower"), *(
    pytest.param(*case, marks=pytest.mark.long)
    for case in [("postgres", "raise"), ("redis", "lower"), ("redis", "raise"), ("etcd", "lower")])])
def test_two_rollouts(request: pytest.FixtureRequest, start: Callable[..., Sidecar], store: str, change: str) -> None:
    server = request.getfixturevalue(store)
    if store == "postgres":
        install_guard(server)
    names = (f"pod-{i}" for i in itertools.count())

    def new_pod(*options: str) -> Sidecar:
        return start(next(names), *WIDE_MARGIN, *options, store=server.url, env={"GAVEL_TTL": SHORTENED[change]["10s"]})

    def roll_out(old: list[Sidecar], options: list[str], end: Callable[[Sidecar], object]) -> list[Sidecar]:
        """The leader goes last, so all new sidecars read what it has recorded."""
        new = [new_pod(*options), new_pod(*options)]
        wait_settled(old + new)
        for pod in reversed(old):
            end(pod)
        return list(wait_settled(new))

    first, second = rollouts(change)
    pods = roll_out(wait_settled([new_pod()]), first, Sidecar.kill9)
    if change == "lower":
        assert run(GAVELCTL, "resign", "--socket", pods[0].socket_path).returncode == 0
        pods[1].wait_leader(30)
    assert_as_good_as_before(roll_out(wait_settled(pods), second, Sidecar.stop), server)
