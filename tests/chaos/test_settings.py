"""Random settings are valid, and can follow each other without two leaders."""

import pytest

from chaos.settings import DRAIN_MS, TTLS_MS, draw
from kit.sidecar import GAVEL, run

STORES = {"redis": "redis://h", "sentinel": "redis+sentinel://h:1/m", "postgres": "postgres://u@h/d",
          "redlock": "redlock:redis://a,redis://b,redis://c", "etcd": "etcd://h", "cluster": "redis://h",
          "kubernetes": "kubernetes:http://h", "kube-apiserver": "kubernetes:http://h", "pair": "redis://h"}


def draw_many(store, count=60):
    settings, last = [], None
    for number in range(count):
        last = draw("7", number, store, "correctness", last)
        settings.append(last)
    return settings


@pytest.mark.parametrize("store", TTLS_MS)
def test_settings_depend_on_the_seed_and_vary(store):
    settings = draw_many(store)
    assert settings == draw_many(store)
    assert len(set(settings)) > 30 and len({str(s) for s in settings}) > 20
    assert any(len(set(s.ttls_ms)) > 1 for s in settings), "mixed ttls"
    assert any(any(s.requires) for s in settings)
    assert any(s.wait_replicas for s in settings) == (store in ("sentinel", "cluster"))
    assert any(s.margins_differ for s in settings) == (store in ("redis", "redlock"))
    for s in settings:
        assert all(a or not r for a, r in zip(s.attached, s.requires)), "--require-app without an application"
        assert (len({s.options(i)[s.options(i).index("--margin") + 1] for i in range(3)}) > 1) == s.margins_differ
    for before, after in zip(settings, settings[1:]):
        assert after.wait_ms >= max(before.ttls_ms + after.ttls_ms), "waits for the previous leases"


@pytest.mark.parametrize("store", TTLS_MS)
def test_sidecars_accept_the_settings(store, tmp_path):
    url = STORES.get(store, f"local:{tmp_path}")
    distinct = {}
    for s in draw_many(store):
        for i in range(3):
            distinct[tuple(s.ttls_ms), s.valid_for_ms, s.drain_ms, s.wait_replicas, s.margins_differ] = s.options(i)
    assert {s.drain_ms for s in draw_many(store)} >= {max(DRAIN_MS)}
    for options in list(distinct.values())[:6]:
        done = run(GAVEL, "config", "--store", url, "--election", "a", "--identity", "x", "--socket",
                   f"{tmp_path}/s", "--page-dir", str(tmp_path), *options)
        assert done.returncode == 0, (options, done.stderr)
