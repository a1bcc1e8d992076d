"""The static gavel on hosts that have nothing in common with the one that built it.

Each host is a folder, in which gavel runs as a user that /etc/passwd doesn't know. The stores have TLS, and their
names come from a DNS server.
"""

import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from deploy import containers
from deploy.machine import base_system, exclusive, output
from e2e.support.polled_jobs import PolledJobs
from kit.certificates import Authority
from kit.daemon import Daemon
from kit.etcd import Etcd
from kit.kubernetes import FakeKubernetes, Kubernetes
from kit.postgres_server import Postgres
from kit.readme import ROOT
from kit.sidecar import LONG
from kit.tls_redis import TlsRedis

pytestmark = pytest.mark.skipif(containers.skip_reason() is not None, reason=str(containers.skip_reason()))
FILE = Path(containers.STATIC_GAVEL)
SIZE_MAX = 9_000_000
USER = 54321
HOST = "store.gavel.test"
NAMES = f"IP:127.0.0.1,DNS:{HOST}"
SUPPORTED_VERSIONS, COMPRESS_CERTIFICATE = 43, 27  # extensions of TLS
DEBIAN = {"debian-11": "bullseye", "debian-13": "trixie"}
ACCOUNT = "var/run/secrets/kubernetes.io/serviceaccount"
# Each has no use for a shell. gavel itself is the only program that every host has.
USES = {"election": ("exec", "--once", "{}"), "job": ("job", "{}", "--election", "jobs", "--once-per", "1d"),
        "lock": ("lock", "{}")}

# Like Red Hat 9's: only its own OpenSSL knows the property, and any error in the file is fatal.
RED_HAT_OPENSSL = """\
openssl_conf = init
config_diagnostics = 1
[init]
providers = providers
ssl_conf = ssl
alg_section = properties
[properties]
rh-allow-sha1-signatures = no
default_properties = fips=yes
[providers]
fips = fips
legacy = legacy
[fips]
module = /usr/lib64/ossl-modules/fips.so
activate = 1
[legacy]
activate = 1
[ssl]
system_default = policy
[policy]
.include = /etc/crypto-policies/back-ends/opensslcnf.config
"""
ALPINE_OPENSSL = """\
openssl_conf = init
config_diagnostics = 1
[init]
providers = providers
[providers]
default = default
[default]
"""


class NamedEtcd(Etcd):
    names = NAMES


class NamedKubernetes(FakeKubernetes):
    names = NAMES


class Stores:
    def __init__(self, folder: str, stack: ExitStack) -> None:
        dns = stack.enter_context(closing(Daemon(
            ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
             "--listen-address=127.0.0.1", "--bind-interfaces", f"--host-record={HOST},127.0.0.1"],
            f"{folder}/dns.log")))
        dns.wait_ready(lambda: "started" in dns.log(), 20)
        authority = Authority(f"{folder}/pg/certificates")
        shown = authority.issue("server", NAMES)
        self.postgres = stack.enter_context(closing(Postgres(
            f"{folder}/pg", ["ssl=on", f"ssl_cert_file={shown.certificate}", f"ssl_key_file={shown.key}"])))
        redis = stack.enter_context(closing(TlsRedis(f"{folder}/redis", authority, shown)))
        etcd = stack.enter_context(closing(NamedEtcd(f"{folder}/etcd", tls=True)))
        self.kubernetes: Kubernetes = stack.enter_context(closing(NamedKubernetes(f"{folder}/kubernetes")))
        self.cas = Path(authority.file).read_text() + Path(etcd.authority.file).read_text()
        self.urls = {
            "redis": f"rediss://{HOST}:{redis.tls_port}",
            "postgres": f"postgres://app@{HOST}:{self.postgres.port}/app?sslmode=verify-full&sslrootcert=system",
            "etcd": f"etcd:https://{HOST}:{etcd.port}",
            "kubernetes": "kubernetes"}


@pytest.fixture(scope="module")
def debian_systems() -> None:
    """Downloads them before the tests leave the machine's network."""
    if LONG:
        with exclusive():
            for release in DEBIAN.values():
                base_system(release)


@pytest.fixture(scope="module")
def stores(debian_systems: None, own_network: None) -> Iterator[Stores]:
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, ExitStack() as stack:
        yield Stores(folder, stack)


class Host:
    def __init__(self, root: Path, stores: Stores) -> None:
        self.root, self.stores = root, stores
        self.env = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": str(stores.kubernetes.port)}

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).unlink(missing_ok=True)  # a link would lead out of the folder
        (self.root / path).write_text(text)

    def install(self) -> None:
        self.write("etc/resolv.conf", "nameserver 127.0.0.1\n")
        shutil.copytree(self.stores.kubernetes.account().folder, self.root / ACCOUNT)
        shutil.copy(FILE, self.root)
        for folder in ("proc", "tmp"):
            (self.root / folder).mkdir(exist_ok=True)
        output("chmod", "-R", "a+rX", self.root / "etc", self.root / ACCOUNT)
        self.root.chmod(0o755)
        (self.root / "tmp").chmod(0o1777)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Also checks that gavel opens no shared library, and doesn't look for one."""
        with tempfile.NamedTemporaryFile("r") as trace:
            done = subprocess.run(
                ["unshare", f"--mount-proc={self.root}/proc", "--pid", "--fork", "--kill-child",
                 "strace", "--follow-forks", "--seccomp-bpf", "--trace=execve,open,openat", "--output", trace.name,
                 "unshare", f"--root={self.root}", f"--setuid={USER}", f"--setgid={USER}", "/gavel", *arguments],
                env={"PATH": os.environ["PATH"], **self.env}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                timeout=120)
            _, started, calls = trace.read().partition('execve("/gavel"')
        assert started, done.stderr
        assert not re.findall(r'"[^"]*\.so[."]', calls)
        return done

    def use(self, store: str, use: str, *options: str) -> subprocess.CompletedProcess[str]:
        words = (word.format(self.root.name) for word in USES[use])
        return self.run(*words, "--store", self.stores.urls[store], "--ttl", "5s", "--mode", "efficiency", *options,
                        "--", "/gavel", "--version")


def empty(host: Host) -> None:
    host.write("cas.pem", host.stores.cas)
    host.env["SSL_CERT_FILE"] = "/cas.pem"


def red_hat(host: Host) -> None:
    host.write("etc/nsswitch.conf", "passwd: sss files systemd\ngroup: sss files systemd\nservices: files sss\n"
                                    "hosts: files myhostname resolve [!UNAVAIL=return] dns\n")
    host.write("etc/pki/tls/certs/ca-bundle.crt", host.stores.cas)
    for folder in ("etc/pki/tls", "etc/ssl"):
        host.write(f"{folder}/openssl.cnf", RED_HAT_OPENSSL)
    host.env["OPENSSL_CONF"] = "/etc/pki/tls/openssl.cnf"


def alpine(host: Host) -> None:
    host.write("etc/nsswitch.conf", "hosts: files dns\n")
    host.write("etc/ssl/cert.pem", host.stores.cas)
    host.write("etc/ssl/openssl.cnf", ALPINE_OPENSSL)


def suse(host: Host) -> None:
    host.write("etc/nsswitch.conf", "passwd: compat\nhosts: files mdns_minimal [NOTFOUND=return] dns\n")
    host.write("etc/ssl/ca-bundle.pem", host.stores.cas)


def debian(release: str) -> Callable[[Host], None]:
    def lay_out(host: Host) -> None:
        output("cp", "-a", base_system(release), host.root)
        (host.root / "var/run").unlink()  # it leads to this machine's /run
        host.write("etc/ssl/certs/ca-certificates.crt", host.stores.cas)
    return lay_out


HOSTS = {"empty": empty, "red-hat": red_hat, "alpine": alpine, "suse": suse,
         **{name: debian(release) for name, release in DEBIAN.items()}}


def make_host(name: str, parent: Path, stores: Stores) -> Host:
    host = Host(parent / name, stores)
    HOSTS[name](host)
    host.install()
    return host


def test_it_is_small_and_hardened() -> None:
    print(f"image: the static gavel has {FILE.stat().st_size / 1e6:.2f} MB")
    assert FILE.stat().st_size <= SIZE_MAX
    output("sh", f"{ROOT}/tests/lint/hardening.sh", FILE)
    assert not re.search("INTERP|NEEDED", output("readelf", "--program-headers", "--dynamic", FILE))


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.long) if name.startswith("debian") else name
                                  for name in HOSTS])
def test_an_election_a_job_and_a_lock_on_each_store(name: str, tmp_path: Path, stores: Stores) -> None:
    host = make_host(name, tmp_path, stores)
    cases = [(store, use) for store in stores.urls for use in USES]
    with ThreadPoolExecutor(len(cases)) as pool:
        results = list(pool.map(lambda case: host.use(*case), cases))
    for case, done in zip(cases, results):
        assert done.returncode == 0 and done.stdout.startswith("gavel "), (case, done.stderr)


@pytest.mark.parametrize("store", ["redis", "postgres"])
def test_it_has_the_hashes_for_the_polls_of_jobs(store: str) -> None:
    """Redis needs SHA-1, and PostgreSQL SHA-256."""
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, ExitStack() as stack:
        jobs = PolledJobs(store, folder, lambda thing: stack.enter_context(closing(thing)), str(FILE))
        jobs.run()
        jobs.wait_until_polls_return_no_records()


@pytest.mark.parametrize("store", ["redis", "postgres", "etcd"])
def test_the_variables_come_before_the_system_s_cas(store: str, tmp_path: Path, stores: Stores) -> None:
    host = make_host("suse", tmp_path, stores)
    host.write("other.pem", Path(Authority(str(tmp_path), "other").file).read_text())
    host.env["SSL_CERT_FILE"] = "/other.pem"
    status = ("status", "--store", stores.urls[store], "--timeout", "3s", "a")
    refused = host.run(*status)
    assert refused.returncode != 0 and "certificate" in refused.stdout + refused.stderr

    for number, certificate in enumerate(re.findall(r"(?s)-----BEGIN.*?END CERTIFICATE-----\n", stores.cas)):
        host.write(f"cas/{number}.pem", certificate)
    output("openssl", "rehash", host.root / "cas")
    host.env["SSL_CERT_DIR"] = "/cas"
    done = host.use(store, "lock")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("parameter, feature", [
    ("user=kerberos", "Kerberos"), ("user=app&gssencmode=require", "Kerberos"), ("service=directory", "LDAP")])
def test_it_names_the_builds_that_have_kerberos_and_ldap(parameter: str, feature: str, tmp_path: Path,
                                                         stores: Stores) -> None:
    Path(stores.postgres.data, "pg_hba.conf").write_text("host all kerberos all gss\nhost all all all trust\n")
    stores.postgres.sql("SELECT pg_reload_conf()")
    host = make_host("empty", tmp_path, stores)
    host.write("etc/postgresql-common/pg_service.conf", "[directory]\nldap://127.0.0.1/cn=app?description?one?(cn=a)\n")
    done = host.run("status", "--store", f"postgres://{HOST}:{stores.postgres.port}/app?{parameter}", "--timeout", "3s")
    assert done.returncode != 0 and f"{feature} needs gavel's Debian package" in done.stdout + done.stderr


def test_an_engine_is_not_loaded(tmp_path: Path, stores: Stores) -> None:
    """libpq takes a key with a colon for ENGINE:KEY."""
    host = make_host("empty", tmp_path, stores)
    url = stores.urls["postgres"] + "&sslcert=/cas.pem&sslkey=pkcs11:key"
    done = host.run("status", "--store", url, "--timeout", "3s")
    assert done.returncode != 0 and "engine" in done.stdout + done.stderr


def extensions_of(hello: bytes) -> Iterator[int]:
    at = 43  # after the headers, the version and the random bytes
    for size in (1, 2, 1):  # of the lengths of session ID, ciphers and compression methods
        at += size + int.from_bytes(hello[at:at + size], "big")
    at += 2
    while at < len(hello):
        yield int.from_bytes(hello[at:at + 2], "big")
        at += 4 + int.from_bytes(hello[at + 2:at + 4], "big")


def test_it_does_not_offer_to_take_compressed_certificates(tmp_path: Path) -> None:
    """It has neither zlib nor zstd, so it couldn't read them."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        command = [str(FILE), "status", "--store", f"rediss://127.0.0.1:{server.getsockname()[1]}", "a"]
        with closing(Daemon(command, f"{tmp_path}/log", env={"TMPDIR": str(tmp_path)})), server.accept()[0] as client:
            hello = client.recv(5, socket.MSG_WAITALL)
            hello += client.recv(int.from_bytes(hello[3:], "big"), socket.MSG_WAITALL)
    offered = set(extensions_of(hello))
    assert SUPPORTED_VERSIONS in offered and COMPRESS_CERTIFICATE not in offered
