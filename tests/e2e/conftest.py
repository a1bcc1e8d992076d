import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator

import pytest

from e2e.support.replicas import Closing, Replicas
from kit.clock import MS, boottime_ns, wait_until
from kit.etcd import Etcd
from kit.kubernetes import NO_REAL_SERVER, FakeKubernetes, Kubernetes, RealKubernetes, has_real_server, lease_path
from kit.latency import LATE_HOST_NS, Latency
from kit.monitor import Monitor
from kit.observer import Observer
from kit.ports import free_port
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sampler import Sampler
from kit.sidecar import Sidecar
from kit.violation import Violation, is_slowness


@pytest.fixture
def timely():
    """Measures how late the host wakes up. If it was too late, a test that was only too slow
    counts as a skip."""
    latency = Latency()
    latency.began = boottime_ns()
    yield latency
    latency.close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    latency = getattr(item, "funcargs", {}).get("timely")
    if call.when != "call" or not report.failed or latency is None or not is_slowness(call.excinfo.value):
        return
    late = latency.worst_ns(latency.began, boottime_ns())
    samplers = [t for t in item.funcargs.get("closing_things", []) if isinstance(t, Sampler)]
    if late > LATE_HOST_NS and not any(s.violations for s in samplers):
        report.outcome = "skipped"
        report.wasxfail = f"the host was late by {late // MS} ms: {call.excinfo.value}"


@pytest.fixture
def folder():
    """A folder with a short path, because a Unix socket's path has at most 107 bytes."""
    path = tempfile.mkdtemp(prefix="gv-")
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def closing_things():
    return []


@pytest.fixture
def closing(closing_things):
    """closing(thing): calls thing.close() at the end, even if another thing fails to close. Raises
    the worst failure."""
    def add(thing):
        closing_things.append(thing)
        return thing
    yield add
    failures = []
    for thing in reversed(closing_things):
        try:
            thing.close()
        except Exception as e:
            failures.append(e)
    if failures:
        raise min(failures, key=lambda f: (not isinstance(f, Violation), is_slowness(f)))


@pytest.fixture
def redis(folder, closing):
    return closing(Redis(folder + "/redis"))


@pytest.fixture
def postgres(folder, closing):
    return closing(Postgres(folder + "/pg"))


@pytest.fixture
def quick_store(closing):
    """A store in memory for tests with time bounds, because a busy disk may take seconds to
    sync. It is deleted after the sidecars have ended, or a second one would lead in efficiency mode."""
    folder = tempfile.mkdtemp(prefix="gv-", dir="/dev/shm" if os.path.isdir("/dev/shm") else None)
    closing(contextlib.ExitStack()).callback(shutil.rmtree, folder, ignore_errors=True)
    return f"local:{folder}"


@pytest.fixture
def relay(redis, closing):
    return closing(Relay(redis.port))


@pytest.fixture
def start(folder, closing, request):
    """start(identity, *options, store=...): starts a sidecar that is closed after the test."""
    def start_one(identity="pod-a", *options, store=None, fixed_port=False, **kwargs):
        if store is None and "GAVEL_STORE_FILE" not in kwargs.get("env", {}):
            store = request.getfixturevalue("redis").url
        if fixed_port:  # so that it can be reached after a restart
            kwargs["http"] = f"localhost:{free_port()}"
        return closing(Sidecar(folder, store, identity, options=options, **kwargs))
    return start_one


@pytest.fixture
def sample(closing):
    return lambda sidecars, **kwargs: closing(Sampler(sidecars, **kwargs))


@pytest.fixture
def link(redis, closing):
    """The relay that replication passes through."""
    redis.cli("CONFIG", "SET", "repl-diskless-sync-delay", "0")
    return closing(Relay(redis.port))


@pytest.fixture
def replica(link, folder, closing):
    server = closing(Redis(folder + "/replica", ["--replicaof", f"127.0.0.1 {link.port}"]))
    wait_until(lambda: "master_link_status:up" in server.cli("INFO", "replication"), 10)
    return server


@pytest.fixture
def observe(closing):
    return lambda sidecars, elections=None: closing(Observer(sidecars, elections))


@pytest.fixture
def monitor(redis, closing):
    return closing(Monitor(redis))


@pytest.fixture
def pods(start, postgres):
    """pods(names, *options): starts a sidecar pod-NAME for each name, all on one PostgreSQL."""
    def some(names, *options, ttl="1s", store=None, **kwargs):
        return [start(f"pod-{i}", "--ttl", ttl, *options, store=store or postgres.url,
                      fixed_port=True, **kwargs) for i in names]
    return some


@pytest.fixture
def etcd(folder: str, closing: Closing) -> Etcd:
    return closing(Etcd(folder + "/etcd"))


@pytest.fixture
def etcd3(folder: str, closing: Closing) -> Etcd:
    return closing(Etcd(folder + "/etcd", nodes=3))


@pytest.fixture
def kubernetes(folder: str, closing: Closing) -> FakeKubernetes:
    """The fake API server as if behind kubectl proxy. A sidecar needs only its URL."""
    return closing(FakeKubernetes(folder + "/proxy", tls=False))


@pytest.fixture
def fake_api(folder: str, closing: Closing) -> FakeKubernetes:
    return closing(FakeKubernetes(folder + "/api"))


@pytest.fixture(scope="session")
def shared_real_api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealKubernetes]:
    if not has_real_server():
        pytest.skip(NO_REAL_SERVER)
    server = RealKubernetes(str(tmp_path_factory.mktemp("api")))
    yield server
    server.close()


@pytest.fixture
def real_api(shared_real_api: RealKubernetes) -> RealKubernetes:
    """A running kube-apiserver without Leases in the default namespace."""
    for server in (shared_real_api.etcd, shared_real_api):
        server.thaw()
        server.start()
    shared_real_api.call("DELETE", lease_path())
    return shared_real_api


@pytest.fixture
def replicas(server: Etcd | Kubernetes, folder: str, closing: Closing) -> Replicas:
    """The test's module defines `server`."""
    return Replicas(server, folder, closing)
