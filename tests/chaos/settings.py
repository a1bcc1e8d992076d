"""Random settings for the sidecars. They change every few minutes, so that a long run covers many."""

import dataclasses
import random

PODS = 3
PAGES_MS = 50  # how much longer than the validity gavel waits for readers of the shared page
TTLS_MS = {    # longer for stores whose requests take longer with all servers on one host
    "redlock": (1000, 1000, 1500, 2000), "postgres": (1000, 1000, 1500, 2000),
    "redis": (600, 1000, 1000, 1500), "sentinel": (600, 1000, 1000, 1500),
    "local": (600, 1000, 1000, 1500), "etcd": (1000, 1000, 1500, 2000),
    "kubernetes": (2000, 2000, 2500), "kube-apiserver": (2000, 2000, 2500), "cluster": (600, 1000, 1000, 1500),
    "pair": (1000, 1500, 3000, 6000)}  # a voter with a long ttl polls rarely
VALID_FOR_MS = (200, 2000, 2000)
DRAIN_MS = (1000, 3000)
ATTACHED = 0.6      # probability that an application attaches
REQUIRES = 0.5      # probability of --require-app if it does
MIXED = 0.3         # probability that one sidecar has a ttl 1.5 times as long
MARGINS = 0.5       # probability that the margins differ, on stores whose clock steps
WAIT_REPLICAS = (0, 0, 1)  # one of two replicas is a majority with the master


@dataclasses.dataclass(frozen=True)
class Setting:
    ttls_ms: tuple      # by pod
    wait_ms: int        # the longest ttl in this and the previous setting
    valid_for_ms: int
    drain_ms: int
    attached: tuple
    requires: tuple
    wait_replicas: int
    mode: str
    margins_differ: bool

    def margin_ms(self, number: int) -> int:
        """If they differ, the pods have one, two and three tenths of their ttl."""
        return self.ttls_ms[number] * (number + 1) // 10 if self.margins_differ else max(self.ttls_ms) // 5

    def options(self, number):
        options = [
            "--ttl", f"{self.ttls_ms[number]}ms", "--wait", f"{self.wait_ms}ms",
            "--margin", f"{self.margin_ms(number)}ms", "--valid-for", f"{self.valid_for_ms}ms",
            "--drain", f"{self.drain_ms}ms", "--mode", self.mode]
        if self.requires[number]:
            options.append("--require-app")
        if self.wait_replicas:
            options += ["--redis-wait-replicas", str(self.wait_replicas)]
        return options

    def __str__(self):
        ttls = "/".join(str(t) for t in sorted(set(self.ttls_ms)))
        replicas = f", waits for {self.wait_replicas} replica" if self.wait_replicas else ""
        margins = ", different margins" if self.margins_differ else ""
        return (f"{len(self.ttls_ms)} sidecars, mode {self.mode}, ttl {ttls} ms, wait "
                f"{self.wait_ms} ms, valid-for {self.valid_for_ms} ms, drain {self.drain_ms} ms, "
                f"{sum(self.attached)} attached, {sum(self.requires)} with --require-app{replicas}{margins}")


def draw(seed, number, store, mode, before=None, pods=PODS):
    """The setting with this number. `before` is the previous one."""
    rng = random.Random(f"{seed}/setting {number}")
    ttl = rng.choice(TTLS_MS[store])
    ttls = [ttl] * pods
    if rng.random() < MIXED:
        ttls[rng.randrange(pods)] = ttl * 3 // 2
    valid_for, drain = rng.choice(VALID_FOR_MS), rng.choice(DRAIN_MS)
    if store == "local":
        # The lock is free once the process ends, so it must drain for the whole validity.
        drain = max(drain, min(valid_for, max(ttls)) + PAGES_MS)
    attached = tuple(rng.random() < ATTACHED for _ in range(pods))
    return Setting(
        ttls_ms=tuple(ttls), wait_ms=max(*ttls, *(before.ttls_ms if before else ())),
        valid_for_ms=valid_for, drain_ms=drain, attached=attached,
        requires=tuple(a and rng.random() < REQUIRES for a in attached),
        wait_replicas=rng.choice(WAIT_REPLICAS) if store in ("sentinel", "cluster") else 0, mode=mode,
        margins_differ=store in ("redis", "redlock") and rng.random() < MARGINS)
