"""The manual's migrations, with its commands, under continuous work. The cases that leave a step out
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
from e2e.support.checkup import WIDE_MARGIN, Server, assert_as_good_as_before, install_guard
from e2e.support.replicas import Closing
from e2e.upgrades.migrants import AdvisoryLibrary, Journal, RedisLibrary, Replica
from kit.clock import wait_until
from kit.etcd import encode
from kit.kubernetes import lease_path
from kit.locker import Locker
from kit.pg_wire import PgWire
from kit.pgpool import Pgpool
from kit.postgres_server import psql_program, standby_of
from kit.readme import commands, guides, prose_of, text_of
from kit.redis_cluster import RedisCluster
from kit.redis_server import Redis
from kit.sentinel import SentinelSetup
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, clean_env, run

long = pytest.mark.long
PAGES = guides("from-a-lock-library", "change-the-store")
AT_ONCE = ("--mode", "efficiency")  # gavel's own wait on a new store would hide a missing step
KINDS = ("leader", "lock", "job")
TTL_S = 3


class Site:
    """A store, with the sidecars' login and an administrator's shell."""
    cut_off = removal = ""  # words that identify its blocks on the page
    namespace = "shop"
    servers: Sequence[Server]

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
        (block,) = [text for _, text in commands(*PAGES) if words in text]
        for shell in self.shells_for(words):
            script = "\n".join([shell, "NS=shop NAME=billing", *block.splitlines()[lines]])
            subprocess.run(["bash", "-euc", script], env=clean_env(), check=True, timeout=60)


def add_redis_user(server: Redis, name: str) -> None:
    (rights,) = re.findall("ACL SETUSER gavel on (.*)", text_of("deploy/docs/stores/redis.md"))
    server.cli("ACL", "SETUSER", name, "on", *rights.split())


class RedisSite(Site):
    cut_off, removal = "ACL SETUSER", "redis-cli -c DEL"
    nodes = 1
    servers: list[Redis]

    def __init__(self, rig: "Rig") -> None:
        url, self.servers = self.start_servers(rig)
        for server in self.servers:
            add_redis_user(server, "gavel")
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


class SecretSite(RedisSite):
    """Its sidecars read the URL and the login from a file, as from a mounted Secret."""

    def __init__(self, rig: "Rig") -> None:
        super().__init__(rig)
        self.url, self.secret = "", Path(rig.folder, "secret")
        self.write_secret("gavel")

    def write_secret(self, user: str) -> None:
        self.secret.write_text(f"redis://{user}:PASSWORD@127.0.0.1:{self.servers[0].port}")

    def env(self, namespace: str) -> dict[str, str]:
        return {"GAVEL_STORE_FILE": str(self.secret)}


class SameServerSite(Site):
    """The first server of the old site, with a login of its own."""
    user = "gavel2"

    def __init__(self, old: RedisSite, namespace: str) -> None:
        add_redis_user(old.servers[0], self.user)
        super().__init__(old.servers[0].url)
        self.namespace, self.servers = namespace, old.servers[:1]

    def env(self, namespace: str) -> dict[str, str]:
        return {"GAVEL_STORE_USER": self.user, "GAVEL_STORE_PASSWORD": "PASSWORD"}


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
        self.servers = [self.server]
        self.server.sql("CREATE ROLE gavel LOGIN IN ROLE app")
        install_guard(self.server)
        admin_url = self.server.url_of("super")
        super().__init__(self.server.url_of("gavel"), psql_shell(admin_url))
        self.admin_url = admin_url

    def restore_login(self) -> None:
        self.server.sql("ALTER ROLE gavel LOGIN")

    def library(self) -> AdvisoryLibrary:
        return AdvisoryLibrary(self.server.port)


class SchemaSite(PostgresSite):
    """With the schema that the manual advises."""

    def __init__(self, rig: "Rig") -> None:
        super().__init__(rig)
        self.server.sql("CREATE SCHEMA gavel AUTHORIZATION gavel")

    def env(self, namespace: str) -> dict[str, str]:
        return {"GAVEL_PG_SCHEMA": "gavel"}

    def contents(self) -> set[str]:
        return set(self.server.sql("SELECT 'election', namespace, name FROM gavel.gavel_election UNION "
                                   "SELECT 'job', namespace, election FROM gavel.gavel_job UNION "
                                   "SELECT 'locks', namespace, '' FROM gavel.gavel_lock").splitlines())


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
        self.servers = [self.server]
        self.server.enable_auth()
        super().__init__(self.server.url, f"export ETCDCTL_ENDPOINTS={self.server.endpoints[0]} ETCDCTL_USER=root:root")
        self.admin_url = f"etcd://root:root@127.0.0.1:{self.server.port}"

    def contents(self) -> set[str]:
        found = self.server.call("kv/range", {"key": encode("\0"), "range_end": encode("\0")})["kvs"]
        return {base64.b64decode(item["key"]).decode() for item in found}


class KubernetesSite(Site):
    cut_off, removal = "delete rolebinding", "delete lease"
    namespace = "default"  # kubectl's, in which the page deletes the binding

    def __init__(self, rig: "Rig") -> None:
        kubectl = shutil.which(KUBECTL) or shutil.which("kubectl") or pytest.skip("kubectl is not installed")
        self.server = rig.fixture("real_api")
        self.servers = [self.server]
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
            "pgpool": PgpoolSite, "postgres-schema": SchemaSite}
        return sites[store](self)

    def sidecar(self, site: Site, *options: str, ttl_s: int = 2, namespace: str = "",
                election: str = "billing") -> Sidecar:
        namespace = namespace or site.namespace
        sidecar = Sidecar(self.folder, site.url, next(self.names), [election],
                          ["--ttl", f"{ttl_s}s", "--namespace", namespace, *options], site.env(namespace))
        self.closing(sidecar)
        return sidecar

    def busy_replica(self, sidecar: Sidecar) -> Replica:
        replica = Replica(self.journal, sidecar.identity, sidecar, KINDS)
        self.closing(replica)
        return replica

    def wait_for_all_work(self, replicas: list[Replica]) -> None:
        for kind in KINDS:
            self.journal.wait_for(kind, replicas, 1 if kind == "job" else 10)


@pytest.fixture
def rig(request: pytest.FixtureRequest, folder: str, closing: Closing) -> Rig:
    return Rig(request, folder, closing)


# --- From a lock library, and back

def start_release(rig: Rig, site: RedisSite | PostgresSite, release: str, options: Sequence[str],
                  kind: str, draws: bool) -> Replica:
    sidecar = rig.sidecar(site, *options) if release != "1" else None
    library = None
    if release != "3":
        library = site.library()
        rig.closing(library.connection)
    port = rig.fixture("postgres").port if draws else 0

    def draw() -> int:
        with contextlib.closing(PgWire(port, "super", "app")) as database:
            return int(database.ask("SELECT nextval('public.fence')"))
    replica = Replica(rig.journal, next(rig.names), sidecar, [kind], library, draw if draws else None)
    rig.closing(replica)
    if sidecar:
        wait_until(lambda: sidecar.leads() or sidecar.status()["holder"] not in (None, "", sidecar.identity), 60,
                   "the election has a leader")
    return replica


def roll_out(rig: Rig, site: RedisSite | PostgresSite, releases: str, *options: str, kind: str = "leader",
             drawing: str = "") -> set[str]:
    """Takes two replicas through these releases, one replica at a time, and stops them. The releases in `drawing` send
    numbers from the sequence. Returns the faults."""
    running: list[Replica] = []
    for release in releases:
        for _ in range(2):
            running.append(start_release(rig, site, release, options, kind, release in drawing))
            rig.journal.wait_for(kind, running)
            if len(running) > 2:
                running.pop(0).close()
                rig.journal.wait_for(kind, running)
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
@pytest.mark.parametrize("kind", ["lock", "job"])
def test_locks_and_jobs_from_a_library_and_back(rig: Rig, kind: str) -> None:
    site = RedisSite(rig)
    assert roll_out(rig, site, "12321", *AT_ONCE, kind=kind) == set()
    for release in "13":
        start_release(rig, site, release, AT_ONCE, kind, draws=False)
    wait_until(lambda: f"{kind} overlap" in rig.journal.faults(), 60, "releases 1 and 3 overlap", poll=1)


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
    if isinstance(site, LocalSite):
        for replica in replicas:
            replica.stop_sidecar()
        return
    lines = {"revoking": slice(1, None), "ending connections": slice(1)}.get(without, slice(None))
    site.follow(site.cut_off, lines)
    if isinstance(site, PostgresSite) and without != "ending connections":
        site.follow(site.cut_off, slice(1, None))  # a login may have been under way


def running_jobs(site: Site) -> str:
    (command,) = re.findall("`gavel (jobs --store .*?)`", prose_of(*PAGES))
    values = {"OLD_URL": site.admin_url, "NS": site.namespace, "NAME": "billing"}
    return str(run(GAVEL, *(values.get(word, word) for word in command.split())).stdout)


def leave(rig: Rig, site: Site, replicas: list[Replica], without: str = "") -> None:
    """Follows steps 2 to 4, in the middle of a job's run."""
    rig.wait_for_all_work(replicas)
    for replica in replicas:
        replica.prolongs_job = True
    runner = wait_until(lambda: next((replica for replica in replicas if replica.in_long_job), None), 60, "a long run")
    cut_off(site, replicas, without)
    if without != "waiting for the lease":
        time.sleep(TTL_S)
    if site.admin_url:
        assert runner.name in running_jobs(site)
    if without != "waiting for jobs":
        for replica in replicas:
            replica.prolongs_job = False
        wait_until(lambda: not runner.in_long_job, 60, "the run ends")


def start_two(rig: Rig, site: Site, *options: str) -> list[Replica]:
    return [rig.busy_replica(rig.sidecar(site, *WIDE_MARGIN, *options, ttl_s=TTL_S)) for _ in range(2)]


def check_the_end(rig: Rig, site: Site, replicas: list[Replica]) -> None:
    rig.wait_for_all_work(replicas)
    for replica in replicas:
        replica.stop_application()
    assert rig.journal.faults() == set()
    sidecars = [replica.sidecar for replica in replicas]
    if AT_ONCE[1] in sidecars[0].options:  # these never wait, so the check needs others
        sidecars = [rig.sidecar(site, *WIDE_MARGIN, ttl_s=TTL_S) for _ in range(2)]
        for replica in replicas:
            replica.close()
    assert_as_good_as_before(sidecars, *site.servers)


def begin_move(rig: Rig, source: Site, target: Site, without: str = "",
               floor: int = 0) -> tuple[list[Replica], list[Replica]]:
    """Follows the steps until the first new replica works. Returns the old and the new replicas."""
    ttl_s = 20 if without == "waiting for the lease" else TTL_S

    def start_old() -> Replica:
        return rig.busy_replica(rig.sidecar(source, "--token-floor", str(floor), ttl_s=ttl_s))
    old = [start_old(), start_old()]
    leave(rig, source, old, without)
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
    site, new_site = rig.site(source), rig.site(target)
    old, new = begin_move(rig, site, new_site, floor=floor)
    wait_until(lambda: old[-1].sidecar.status()["reason"] == "store-refused", 60, "the replacement is refused")
    rig.wait_for_all_work(new)
    for replica in old:
        assert [replica.sidecar.probe(path).status for path in ("/livez", "/readyz")] == [200, 200]
        replica.close()
    check_the_end(rig, new_site, new)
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
    replicas = start_two(rig, site)
    leave(rig, site, replicas)
    wait_until(lambda: all(replica.sidecar.status()["reason"] == "store-refused" for replica in replicas), 60,
               "both are refused")
    site.restore_login()
    check_the_end(rig, site, replicas)


@long
def test_going_back_from_another_store_while_old_replicas_run(rig: Rig) -> None:
    source, target = RedisSite(rig), PostgresSite(rig)
    leave(rig, source, start_two(rig, source))
    way_back = SameServerSite(source, source.namespace)
    leave(rig, target, start_two(rig, target, *AT_ONCE))
    check_the_end(rig, way_back, start_two(rig, way_back, *AT_ONCE))


@long
@pytest.mark.parametrize("edited", [False, True], ids=["new Secret", "edited Secret"])
def test_a_new_namespace_as_another_store(rig: Rig, edited: bool) -> None:
    source = SecretSite(rig)
    target = SameServerSite(source, "shop-eu")
    leave(rig, source, start_two(rig, source))
    new = start_two(rig, target, *AT_ONCE)
    if edited:
        source.write_secret(target.user)
        wait_until(lambda: "leader overlap" in rig.journal.faults(), 60, "an old replica leads again", poll=1)
    else:
        check_the_end(rig, target, new)


@long
def test_a_server_of_redlock_as_another_store(rig: Rig) -> None:
    source = RedlockSite(rig)
    leave(rig, source, start_two(rig, source))
    source.follow(source.removal)
    target = SameServerSite(source, source.namespace)
    check_the_end(rig, target, start_two(rig, target, *AT_ONCE))


@long
def test_to_another_store_from_one_without_a_login(rig: Rig) -> None:
    source = LocalSite(rig)
    leave(rig, source, start_two(rig, source))
    target = RedisSite(rig)
    check_the_end(rig, target, start_two(rig, target, *AT_ONCE))


# --- Removing gavel's data

@pytest.mark.parametrize("store", ["redis", "postgres-schema", "local", *(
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
