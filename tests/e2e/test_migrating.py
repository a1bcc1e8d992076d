"""The procedures of deploy/migrating.md, with its commands, under continuous work. The cases that leave a step out
show that the step is needed, and that the journal notices."""

import base64
import contextlib
import itertools
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from deploy.strict import KUBECTL
from e2e.migrants import AdvisoryLibrary, Journal, RedisLibrary, Replica
from e2e.replicas import Closing
from kit.clock import wait_until
from kit.etcd import encode
from kit.kubernetes import lease_path
from kit.locker import Locker
from kit.pg_wire import PgWire
from kit.pgpool import Pgpool
from kit.postgres_server import psql_program, standby_of
from kit.readme import commands, text_of
from kit.redis_cluster import RedisCluster
from kit.redis_server import Redis
from kit.sentinel import SentinelSetup
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, clean_env, run

long = pytest.mark.long
AT_ONCE = ("--mode", "efficiency")  # gavel's own wait on a new store would hide a missing step
KINDS = ("leader", "lock", "job")


class Site:
    """A store, with the sidecars' login and an administrator's shell."""
    cut_off = removal = ""  # words that identify its blocks on the page

    def __init__(self, url: str, *shells: str) -> None:
        """Each of `shells` points the page's commands to one server."""
        self.url = self.admin_url = url
        self.shells = shells

    def env(self, namespace: str) -> dict[str, str]:
        return {}

    def contents(self) -> set[str]:
        raise NotImplementedError

    def shells_for(self, words: str) -> Sequence[str]:
        return self.shells

    def follow(self, words: str, lines: slice = slice(None)) -> None:
        """Runs the page's block that has these words."""
        (block,) = [text for _, text in commands("deploy/migrating.md") if words in text]
        for shell in self.shells_for(words):
            script = "\n".join([shell, "NS=shop NAME=billing", *block.splitlines()[lines]])
            subprocess.run(["bash", "-euc", script], env=clean_env(), check=True, timeout=60)


class RedisSite(Site):
    cut_off, removal = "ACL SETUSER", "redis-cli -c DEL"
    nodes = 1

    def __init__(self, rig: "Rig") -> None:
        url, self.servers = self.start_servers(rig)
        (rights,) = re.findall("ACL SETUSER gavel on .*", text_of("deploy/stores.md"))
        for server in self.servers:
            server.cli(*rights.split())
        super().__init__(url, *(f'redis-cli() {{ command redis-cli -e -p {s.port} "$@"; }}' for s in self.servers))

    def start_servers(self, rig: "Rig") -> tuple[str, list[Redis]]:
        servers = [rig.closing(Redis(f"{rig.folder}/redis{i}")) for i in range(self.nodes)]
        return ("redlock:" if self.nodes > 1 else "") + ",".join(server.url for server in servers), servers

    def env(self, namespace: str) -> dict[str, str]:
        return {"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD": "PASSWORD"}

    def contents(self) -> set[str]:
        return {key for server in self.servers for key in server.cli("KEYS", "*")}

    def restore_login(self) -> None:
        for server in self.servers:
            server.cli("ACL", "SETUSER", "gavel", "on")

    def library(self) -> RedisLibrary:
        return RedisLibrary(self.servers[0].port)


class RedlockSite(RedisSite):
    nodes = 3


class SentinelSite(RedisSite):
    def start_servers(self, rig: "Rig") -> tuple[str, list[Redis]]:
        setup = rig.closing(SentinelSetup(f"{rig.folder}/sentinel", replicas=1, sentinels=1))
        for server in setup.servers:
            server.cli("ACL", "DELUSER", "gavel")  # it has more rights than the manual gives
        return setup.url, setup.servers


class ClusterSite(RedisSite):
    def start_servers(self, rig: "Rig") -> tuple[str, list[Redis]]:
        cluster = rig.closing(RedisCluster(f"{rig.folder}/cluster", replicas=0))
        return cluster.url, cluster.nodes

    def shells_for(self, words: str) -> Sequence[str]:
        if words == self.removal:
            return self.shells[:1]  # redis-cli must find the node that has the key
        return self.shells


def psql_shell(url: str) -> str:
    return f'psql() {{ {psql_program()} -X -d {url} "$@"; }}'


class PostgresSite(Site):
    cut_off, removal = "pg_terminate_backend(pid", "DELETE FROM"

    def __init__(self, rig: "Rig") -> None:
        self.server = rig.fixture("postgres")
        self.server.sql("CREATE ROLE gavel LOGIN IN ROLE app")
        admin_url = self.server.url_of("super")
        super().__init__(self.server.url_of("gavel"), psql_shell(admin_url))
        self.admin_url = admin_url

    def contents(self) -> set[str]:
        return set(self.server.sql("SELECT 'election', namespace, name FROM gavel_election UNION "
                                   "SELECT 'job', namespace, election FROM gavel_job UNION "
                                   "SELECT 'locks', namespace, '' FROM gavel_lock").splitlines())

    def restore_login(self) -> None:
        self.server.sql("ALTER ROLE gavel LOGIN")

    def library(self) -> AdvisoryLibrary:
        return AdvisoryLibrary(self.server.port)


class PgpoolSite(PostgresSite):
    cut_off = "gexec"

    def __init__(self, rig: "Rig") -> None:
        super().__init__(rig)
        standby = rig.closing(standby_of(self.server, f"{rig.folder}/standby"))
        self.pool = rig.closing(Pgpool(f"{rig.folder}/pgpool", self.server, standby))
        self.url = self.pool.url.replace("app@", "gavel@")
        self.shells = (psql_shell(self.pool.url.replace("app@", "super@")),)


class EtcdSite(Site):
    cut_off, removal = "revoke-role", "etcdctl del"

    def __init__(self, rig: "Rig") -> None:
        self.server = rig.fixture("etcd")
        self.server.enable_auth()
        super().__init__(self.server.url, f"export ETCDCTL_ENDPOINTS={self.server.endpoints[0]} ETCDCTL_USER=root:root")
        self.admin_url = f"etcd://root:root@127.0.0.1:{self.server.port}"

    def contents(self) -> set[str]:
        found = self.server.call("kv/range", {"key": encode("\0"), "range_end": encode("\0")})["kvs"]
        return {base64.b64decode(item["key"]).decode() for item in found}


class KubernetesSite(Site):
    cut_off, removal = "delete rolebinding", "delete lease"

    def __init__(self, rig: "Rig") -> None:
        kubectl = shutil.which(KUBECTL) or shutil.which("kubectl") or pytest.skip("kubectl is not installed")
        self.server = rig.fixture("real_api")
        self.server.write_kubeconfig(f"{rig.folder}/kubeconfig")
        self.accounts = {name: self.server.account("billing-gavel", namespace=name)
                         for name in ("default", "shop", "shop-eu")}
        super().__init__("kubernetes",
                         f'kubectl() {{ HOME={rig.folder} {kubectl} --kubeconfig {rig.folder}/kubeconfig "$@"; }}')
        self.admin_url = ""

    def env(self, namespace: str) -> dict[str, str]:
        return dict(self.accounts[namespace].env)

    def contents(self) -> set[str]:
        return {f"{namespace}/{lease['metadata']['name']}" for namespace in ("shop", "shop-eu")
                for lease in self.server.call("GET", lease_path(namespace=namespace))["items"]}


class LocalSite(Site):
    removal = "rm -rf"

    def __init__(self, rig: "Rig") -> None:
        self.top = Path(rig.folder, "store")
        super().__init__(f"local:{self.top}", f"DIR={self.top}")

    def contents(self) -> set[str]:
        return {os.path.relpath(path, self.top) for path in self.top.glob("*/*") if path.suffix != ".tmp"}


class Rig:
    def __init__(self, request: pytest.FixtureRequest, folder: str, closing: Closing) -> None:
        self.fixture, self.folder, self.closing = request.getfixturevalue, folder, closing
        self.journal = Journal()
        self.names = (f"pod-{i}" for i in itertools.count())

    def site(self, store: str) -> Site:
        sites: dict[str, Callable[[Rig], Site]] = {
            "redis": RedisSite, "redlock": RedlockSite, "postgres": PostgresSite, "etcd": EtcdSite,
            "kubernetes": KubernetesSite, "local": LocalSite, "sentinel": SentinelSite, "cluster": ClusterSite,
            "pgpool": PgpoolSite}
        return sites[store](self)

    def sidecar(self, site: Site, *options: str, ttl_s: int = 2, namespace: str = "default",
                election: str = "billing") -> Sidecar:
        sidecar = Sidecar(self.folder, site.url, next(self.names), [election],
                          ["--ttl", f"{ttl_s}s", "--namespace", namespace, *options], site.env(namespace))
        self.closing(sidecar)
        return sidecar

    def busy_replica(self, sidecar: Sidecar) -> Replica:
        replica = Replica(self.journal, sidecar.identity, sidecar)
        self.closing(replica)
        replica.use_locks_and_jobs()
        return replica

    def wait_for_all_work(self, replicas: list[Replica]) -> None:
        for kind in KINDS:
            self.journal.wait_for(kind, replicas, 1 if kind == "job" else 10)


@pytest.fixture
def rig(request: pytest.FixtureRequest, folder: str, closing: Closing) -> Rig:
    return Rig(request, folder, closing)


# --- From a lock library, and back

def start_release(rig: Rig, site: RedisSite | PostgresSite, release: str, options: Sequence[str],
                  draws: bool) -> Replica:
    sidecar = rig.sidecar(site, *options) if release != "1" else None
    library = None
    if release != "3":
        library = site.library()
        rig.closing(library.connection)
    port = rig.fixture("postgres").port if draws else 0

    def draw() -> int:
        with contextlib.closing(PgWire(port, "super", "app")) as database:
            return int(database.ask("SELECT nextval('public.fence')"))
    replica = Replica(rig.journal, next(rig.names), sidecar, library, draw if draws else None)
    rig.closing(replica)
    if sidecar:
        wait_until(lambda: sidecar.leads() or sidecar.status()["holder"] not in (None, "", sidecar.identity), 60,
                   "the election has a leader")
    return replica


def roll_out(rig: Rig, site: RedisSite | PostgresSite, releases: str, *options: str, drawing: str = "") -> set[str]:
    """Takes two replicas through these releases, one replica at a time, and stops them. The releases in `drawing` send
    numbers from the sequence. Returns the faults."""
    running: list[Replica] = []
    for release in releases:
        for _ in range(2):
            running.append(start_release(rig, site, release, options, release in drawing))
            rig.journal.wait_for("leader", running)
            if len(running) > 2:
                running.pop(0).close()
                rig.journal.wait_for("leader", running)
    for replica in running:
        replica.close()
    return rig.journal.faults()


@pytest.mark.parametrize("site", [RedisSite, pytest.param(PostgresSite, marks=long)])
def test_from_a_library_and_back(rig: Rig, site: type[RedisSite | PostgresSite]) -> None:
    assert roll_out(rig, site(rig), "12321") == set()


@long
@pytest.mark.parametrize("site,releases", [(RedisSite, "13"), (PostgresSite, "31")])
def test_without_the_release_that_takes_both(rig: Rig, site: type[RedisSite | PostgresSite], releases: str) -> None:
    assert "leader overlap" in roll_out(rig, site(rig), releases)


@long
def test_sharing_an_advisory_lock_and_dropping_the_key_after_a_stop(rig: Rig) -> None:
    site = PostgresSite(rig)
    assert roll_out(rig, site, "1313", "--pg-key", "42") == set()
    assert roll_out(rig, site, "3") == set()


@long
@pytest.mark.parametrize("drawing,faults", [("123", set()), ("12", {"leader token"})])
def test_the_application_draws_from_its_sequence(rig: Rig, drawing: str, faults: set[str]) -> None:
    rig.fixture("postgres").sql("CREATE SEQUENCE public.fence")
    assert roll_out(rig, RedisSite(rig), "12321", drawing=drawing) == faults


@long
@pytest.mark.parametrize("first_line,faults", [(0, set()), (1, {"leader token"})], ids=["whole", "without setval"])
def test_gavel_draws_from_the_sequence(rig: Rig, first_line: int, faults: set[str]) -> None:
    site = PostgresSite(rig)
    site.server.sql("CREATE SEQUENCE public.fence")
    site.follow("setval", slice(first_line, None))
    assert roll_out(rig, site, "12321", "--pg-token", "sequence:public.fence", drawing="12") == faults


# --- To another store

def cut_off(site: Site, replicas: list[Replica], without: str) -> None:
    if without == "cutting off":
        for replica in replicas:
            assert run(GAVELCTL, "pause", "--force", "--socket", replica.sidecar.socket_path).returncode == 0
        return
    lines = {"revoking": slice(1, None), "ending connections": slice(1)}.get(without, slice(None))
    site.follow(site.cut_off, lines)
    if isinstance(site, PostgresSite) and without != "ending connections":
        site.follow(site.cut_off, slice(1, None))  # a login may have been under way


def begin_move(rig: Rig, source: Site, target: Site, without: str = "",
               floor: int = 0) -> tuple[list[Replica], list[Replica]]:
    """Follows the steps until the first new replica works. Returns the old and the new replicas."""
    ttl_s = 20 if without == "waiting for the lease" else 3

    def start_old() -> Replica:
        return rig.busy_replica(rig.sidecar(source, "--token-floor", str(floor), ttl_s=ttl_s))
    old = [start_old(), start_old()]
    rig.wait_for_all_work(old)
    for replica in old:
        replica.prolongs_job = True
    runner = wait_until(lambda: next((replica for replica in old if replica.in_long_job), None), 60, "a long run")
    cut_off(source, old, without)
    if without != "waiting for the lease":
        time.sleep(ttl_s)
    if source.admin_url:
        assert runner.name in run(GAVEL, "jobs", "--store", source.admin_url, "--election", "billing").stdout
    if without != "waiting for jobs":
        for replica in old:
            replica.prolongs_job = False
        wait_until(lambda: not runner.in_long_job, 60, "the run ends")
    options = list(AT_ONCE)
    if floor and without != "a new floor":
        options += ["--token-floor", str(max(p.token for p in rig.journal.pieces if p.kind != "lock") + 10**6)]
    new = [rig.busy_replica(rig.sidecar(target, *options))]
    rig.wait_for_all_work(new)
    old.pop().close()  # as at an eviction: its replacement has the old settings and a new name
    old.append(start_old())
    return old, new


@pytest.mark.parametrize("source,target,floor", [
    ("redis", "postgres", 0), *(pytest.param(*case, marks=long) for case in [
        ("postgres", "redis", 0), ("etcd", "redlock", 0), ("redlock", "kubernetes", 0), ("kubernetes", "etcd", 0),
        ("sentinel", "cluster", 0), ("cluster", "sentinel", 0), ("pgpool", "redis", 0),
        ("postgres", "redis", 10**13)])])
def test_to_another_store(rig: Rig, source: str, target: str, floor: int) -> None:
    site = rig.site(source)
    old, new = begin_move(rig, site, rig.site(target), floor=floor)
    wait_until(lambda: old[-1].sidecar.status()["reason"] == "store-refused", 60, "the replacement is refused")
    rig.wait_for_all_work(new)
    for replica in old:
        assert [replica.sidecar.probe(path).status for path in ("/livez", "/readyz")] == [200, 200]
        replica.close()
    new[0].close()
    assert rig.journal.faults() == set()
    if isinstance(site, PgpoolSite):
        assert "degeneration" not in site.pool.log()  # its word for detaching a server
    if not floor:
        multiples_of_the_clock = {p.kind: round(p.token / 1000 / time.time()) for p in rig.journal.pieces}
        assert multiples_of_the_clock == {"leader": 1, "job": 1, "lock": 10}


@long
@pytest.mark.parametrize("source,without,fault", [
    ("redis", "cutting off", "leader overlap"), ("redis", "revoking", "leader overlap"),
    ("redis", "ending connections", "lock overlap"), ("postgres", "revoking", "leader overlap"),
    ("postgres", "ending connections", "leader overlap"), ("redis", "waiting for the lease", "leader overlap"),
    ("redis", "waiting for jobs", "job overlap"), ("redis", "a new floor", "job token")])
def test_to_another_store_without_a_step(rig: Rig, source: str, without: str, fault: str) -> None:
    begin_move(rig, rig.site(source), LocalSite(rig), without, floor=10**13 if without == "a new floor" else 0)
    wait_until(lambda: fault in rig.journal.faults(), 60, fault, poll=1)


@long
@pytest.mark.parametrize("store", [RedisSite, PostgresSite])
def test_giving_up_the_move_to_another_store(rig: Rig, store: type[RedisSite | PostgresSite]) -> None:
    site = store(rig)
    replicas = [rig.busy_replica(rig.sidecar(site, ttl_s=3)) for _ in range(2)]
    rig.wait_for_all_work(replicas)
    cut_off(site, replicas, "")
    wait_until(lambda: all(replica.sidecar.status()["reason"] == "store-refused" for replica in replicas), 60,
               "both are refused")
    time.sleep(3)  # the page's wait for the ttl
    site.restore_login()
    rig.wait_for_all_work(replicas)
    for replica in replicas:
        replica.close()
    assert rig.journal.faults() == set()


@long
def test_to_another_store_from_one_without_a_login(rig: Rig) -> None:
    for site in (LocalSite(rig), RedisSite(rig)):
        replicas = [rig.busy_replica(rig.sidecar(site, ttl_s=3)) for _ in range(2)]
        rig.wait_for_all_work(replicas)
        for replica in replicas:
            replica.close()
    assert rig.journal.faults() == set()


# --- Removing gavel's data

@pytest.mark.parametrize("store", ["redis", "postgres", "local", *(
    pytest.param(store, marks=long) for store in ("redlock", "cluster", "etcd", "kubernetes"))])
def test_removing_one_applications_data(rig: Rig, store: str) -> None:
    """The names of the two other applications begin with those of ours."""
    site = rig.site(store)
    ours, *others = [rig.sidecar(site, *AT_ONCE, ttl_s=10, namespace=namespace, election=election)
                     for namespace, election in (("shop", "billing"), ("shop", "billing-eu"), ("shop-eu", "billing"))]

    def job_runs(sidecar: Sidecar) -> bool:
        done = run(GAVELCTL, "job", "import", "--socket", sidecar.socket_path, "--once-per", "1h", "--", "echo", "ran")
        assert done.returncode == 0, done.stderr
        return bool(done.stdout)

    def locker(sidecar: Sidecar) -> Locker:
        return rig.closing(Locker(sidecar.socket_path))
    assert all(job_runs(sidecar) for sidecar in (ours, *others))
    tokens = [sidecar.wait_leader(60).token for sidecar in others]
    locker(ours).lock("invoice")
    locker(others[1]).lock("invoice")
    ours.wait_leader(60)
    ours.kill9()  # which leaves the most behind
    ours.wait()
    before = site.contents()
    theirs = {name for name in before if "-eu" in name}
    locks = {name for name in before - theirs if "billing" not in name}
    assert theirs and locks and before - theirs - locks

    site.follow(site.removal, slice(-1))
    assert theirs | locks <= site.contents()
    site.follow(site.removal)
    after = site.contents()
    assert theirs <= after and [name for name in after if "-eu" not in name] == []
    assert not any(job_runs(sidecar) for sidecar in others)
    assert [sidecar.wait_leader(60).token for sidecar in others] == tokens
    assert locker(rig.sidecar(site, *AT_ONCE, namespace="shop-eu")).attempt("invoice").startswith("busy")
