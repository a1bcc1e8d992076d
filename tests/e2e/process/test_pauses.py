"""The event loop never blocks. While something hangs or is read again, the longest time to an answer
is about that of an idle sidecar, measured in turn."""

import signal
import socket
import statistics

import pytest

from e2e.support.faults import QUICK, answer_ns
from kit.certificates import Authority
from kit.clock import MS, boottime_ns
from kit.nameshim import NameShim
from kit.sidecar import TIMING
from kit.tls_redis import TlsRedis
from kit.violation import in_time

TRIES = 5
WINDOW_NS = 300 * MS
LONGER_NS = 5 * MS
SYSTEM_CAS = 140  # about as many as a distribution has


def longest_ns(sidecar, finished=None):
    """Asks without pause, for a while or until `finished`. Returns the longest time to an answer,
    not counting waits for a CPU."""
    longest = 0
    began = boottime_ns()
    while not (finished() if finished else boottime_ns() - began > WINDOW_NS):
        longest = max(longest, answer_ns(sidecar)[1])
    return longest


@pytest.fixture
def compare(redis, start):
    """compare(measure): fails if measure() is usually longer than the pauses of an idle sidecar."""
    idle = start("idle", store=redis.url)

    def judge(measure):
        pairs = [(measure(), longest_ns(idle)) for _ in range(TRIES)]
        busy, calm = (statistics.median(times) for times in zip(*pairs))
        print(f"\nthe longest pause was {busy / MS:.2f} ms, idle {calm / MS:.2f} ms (medians)")
        in_time(not TIMING or busy <= calm + LONGER_NS, pairs)
    return judge


@pytest.fixture
def silent(closing):
    """The port of a server that never replies. Fails if nobody has connected by the end."""
    listener = closing(socket.create_server(("127.0.0.1", 0), backlog=1000))
    listener.settimeout(10)
    yield listener.getsockname()[1]
    listener.accept()[0].close()


def test_hanging_lookup(compare, redis, start, folder):
    names = NameShim(folder)
    names.block_lookups()
    a = start("pod-a", *QUICK, store=names.url(redis.port), env=names.env)
    compare(lambda: longest_ns(a))
    assert names.lookups()[1] == 1
    names.resolve_to("127.0.0.1")
    a.wait_state("follower")


def test_hanging_tls_handshake(compare, start, silent):
    a = start("pod-a", *QUICK, store=f"rediss://127.0.0.1:{silent}")
    compare(lambda: longest_ns(a))
    assert "TLS handshake timed out" in a.log()


def test_hanging_application_check(compare, start, silent):
    a = start("pod-a", *QUICK, "--app-check", f"http://127.0.0.1:{silent}/")
    compare(lambda: longest_ns(a))


@pytest.fixture
def with_system_cas(folder, closing, start):
    """Starts a sidecar that trusts as many CAs as usual, and leads on a server with TLS."""
    authority = Authority(folder + "/ca")
    redis = closing(TlsRedis(folder + "/tls", authority, authority.issue("server")))
    with open(authority.file, encoding="ascii") as one, open(folder + "/all.pem", "w") as bundle:
        bundle.write(one.read() * SYSTEM_CAS)

    def begin():
        a = start("pod-a", *QUICK, "--valid-for", "100ms", store=redis.url,
                  env={"SSL_CERT_FILE": folder + "/all.pem"})
        a.wait_leader()
        return a
    return begin


def test_reload_of_the_system_cas(compare, with_system_cas):
    a = with_system_cas()

    def reload_files():
        done = len(a.event("reloaded", what="TLS files"))
        a.signal(signal.SIGHUP)
        return longest_ns(a, lambda: len(a.event("reloaded", what="TLS files")) > done)
    compare(reload_files)


def test_shutdown(compare, with_system_cas):
    a = with_system_cas()

    def stop():
        longest = 0
        a.terminate()
        try:
            while True:
                longest = max(longest, answer_ns(a)[1])
        except OSError:  # it has closed its socket
            a.start()
            a.wait_leader()
            return longest
    compare(stop)
