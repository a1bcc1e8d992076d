"""No part of a password is ever shown, whatever characters it contains and however its URL is
parsed. This holds for `gavel config` and for a sidecar that takes a part of it for the host."""

import itertools
import re
import tempfile
from urllib.parse import quote

import pytest

from e2e.faults import all_output
from kit.clock import wait_until
from kit.nameshim import NameShim
from kit.parrot import Parrot, postgres_refusal, redis_refusal
from kit.ports import free_port
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.resp import Resp
from kit.sidecar import GAVEL, LONG, Sidecar, run

# Letter sequences that occur in no other text, and digits that look like a port, but are above
# those that the kernel and the tests hand out.
SECRETS = [f"Qzxv{c}Vkwj" for c in "@/?#%:[]&=,;+~"] + [
    "Qzxv@Vkwj/Jqxz", "Qzxv/Vkwj@Jqxz", "64213/Vkwj", "64213/Vkwj@Jqxz", "Qzxv?Vkwj=Jqxz",
    "Qzxv@Vkwj?sslmode=Jqxz", "Qzxv@Vkwj:64213", "Qzxv,redis://Vkwj", "%51zxv", "Qzxv%2FVkwj"]
RANDOM_FOLDER = re.escape(tempfile.gettempdir()) + r"/gv-(pg-)?\w{8}"

POSTGRES = {
    "password": "postgres://app:{s}@127.0.0.1:{p}/app",
    "no-database": "postgresql://app:{s}@127.0.0.1:{p}",
    "no-host": "postgres://app:{s}/app",
    "hosts": "postgres://app:{s}@127.0.0.1:{p},127.0.0.1:{p}/app",
    "parameter": "postgres://app@127.0.0.1:{p}/app?password={s}&connect_timeout=3",
    "options": "postgres://app@127.0.0.1:{p}/app?options={s}",
}
REDIS = {
    "user": "redis://app:{s}@127.0.0.1:{p}/0",
    "no-user": "redis://:{s}@127.0.0.1:{p}",
    "no-host": "redis://app:{s}",
    "tls": "rediss://app:{s}@127.0.0.1:{p}/0",
    "socket": "redis+unix://app:{s}@/tmp/gavel-no-such-socket",
    "sentinel": "redis+sentinel://app:{s}@127.0.0.1:{p},127.0.0.1:1/master/0",
    "redlock": "redlock:redis://:{s}@127.0.0.1:{p},redis://app:{s}@127.0.0.1:1,"
               "rediss://app:{s}@127.0.0.1:2",
}
FORMS = {**{f"postgres-{k}": v for k, v in POSTGRES.items()},
         **{f"redis-{k}": v for k, v in REDIS.items()},
         "etcd": "etcd://app:{s}@127.0.0.1:{p},127.0.0.1:1?prefix=team/"}


def pieces(secret):
    """Patterns for all sequences of three letters, and all numbers of three or more digits. A number
    must stand alone, because times and tokens may contain any digits."""
    words = re.findall(r"[a-z]{3,}", re.sub("redis|sslmode", " ", secret.lower()))
    threes = {w[i:i + 3] for w in words for i in range(len(w) - 2)}
    numbers = re.findall(r"\d{3,}", re.sub("%..", "", secret))
    return threes | {rf"(?<!\d)(?<!\d\.){number}(?!\d)" for number in numbers}


def check_not_shown(secret, shown, url):
    for where, text in shown.items():
        searched = re.sub(RANDOM_FOLDER, "FOLDER", text).lower()
        found = [p for p in pieces(secret) if re.search(p, searched)]
        assert not found, f"{url}: {where} shows {found}:\n{text[-3000:]}"


def configure(folder, url, way):
    """Runs `gavel config` with the URL from this source."""
    path = folder + "/url"
    with open(path, "w", encoding="ascii") as f:
        f.write(url + "\n")
    options, env = {"--store": (["--store", url], {}), "GAVEL_STORE": ([], {"GAVEL_STORE": url}),
                    "GAVEL_STORE_FILE": ([], {"GAVEL_STORE_FILE": path}),
                    "no-path": ([], {"GAVEL_STORE_FILE": url})}[way]
    return run(GAVEL, "config", "--election", "a", "--socket", folder + "/x", "--page-dir", "off",
               "--identity", "pod", *options, env=env)


@pytest.fixture
def connect(folder, closing):
    """connect(secret, env): runs a sidecar with this environment until it leads or is refused, and
    checks that it does not show the secret."""
    names = NameShim(folder)  # keeps parts of passwords from real name servers
    numbers = itertools.count()

    def one(secret, env):
        pod = closing(Sidecar(folder, None, f"pod-{next(numbers)}", env={**env, **names.env_offline},
                              options=("--ttl", "1s", "--mode", "efficiency", "--drain", "none")))
        wait_until(lambda: pod.event("store-connect-failed") or pod.event("store") or pod.leads(), 30,
                   "a result")
        wait_until(lambda: pod.leads() or pod.status()["detail"], 30, "a detail")
        check_not_shown(secret, all_output(pod), env)
        pod.stop()
        return pod
    return one


def secrets_for(form):
    """In URLs without a host, "user:a@b" and "user:1234" would be a valid host and port."""
    whole = "no-host" not in form
    return [s for s in SECRETS if whole or not ("@" in s or s[0].isdigit())]


@pytest.mark.parametrize("form", FORMS)
def test_config_shows_no_part_of_a_password(folder, form):
    ways = itertools.cycle(("--store", "GAVEL_STORE", "GAVEL_STORE_FILE", "no-path"))
    for secret, way in zip(secrets_for(form), ways):
        url = FORMS[form].format(s=secret, p=15432)
        done = configure(folder, url, way)
        assert done.returncode in (0, 78), done
        check_not_shown(secret, {"stdout": done.stdout, "stderr": done.stderr}, (way, url))
        if done.returncode:
            assert way.replace("no-path", "GAVEL_STORE_FILE") in done.stderr


@pytest.mark.parametrize("form", FORMS)
def test_sidecar_shows_no_part_of_a_password(folder, closing, connect, form):
    """Tries each accepted URL with and without percent-encoding. Nothing listens, or a server
    quotes everything it receives."""
    refusal = postgres_refusal if form.startswith("postgres") else redis_refusal
    closed, parrot = free_port(), closing(Parrot(refusal)).port
    accepted = 0
    part = slice(None) if LONG else slice(list(FORMS).index(form) % 3, None, 3)  # each form another third
    for secret in secrets_for(form)[part]:
        for written, port in ((secret, closed), (secret, parrot), (quote(secret, safe=""), parrot)):
            url = FORMS[form].format(s=written, p=port)
            if configure(folder, url, "GAVEL_STORE").returncode == 0:
                connect(secret, {"GAVEL_STORE": url})
                accepted += 1
    assert accepted or "no-host" in form


def test_postgres_login_shows_no_part_of_a_password(folder, closing, connect):
    server = closing(Postgres(folder + "/pg"))
    with open(server.data + "/pg_hba.conf", "w", encoding="ascii") as f:
        f.write("host all super all trust\nhost all all all scram-sha-256\n")
    server.sql("SELECT pg_reload_conf()")
    for secret in SECRETS[-6:]:
        url = server.url.replace("app@", f"app:{quote(secret, safe='')}@")
        server.sql("ALTER ROLE app PASSWORD 'other'")
        assert not connect(secret, {"GAVEL_STORE": url}).event("state", to="leader")
        connect(secret, {"GAVEL_STORE": server.url, "PGPASSWORD": secret})
        server.sql(f"ALTER ROLE app PASSWORD '{secret}'")
        assert connect(secret, {"GAVEL_STORE": url}).event("state", to="leader")
        assert connect(secret, {"GAVEL_STORE": server.url, "PGPASSWORD": secret}).event(
            "state", to="leader")


def test_redis_login_shows_no_part_of_a_password(folder, closing, connect):
    server = closing(Redis(folder + "/redis"))
    for secret in SECRETS[-6:]:
        env = {"GAVEL_STORE": server.url, "GAVEL_STORE_PASSWORD": secret}
        assert not connect(secret, env).event("state", to="leader")  # no password is configured
        server.cli("CONFIG", "SET", "requirepass", secret)
        assert connect(secret, env).event("state", to="leader")
        with Resp(server.port) as admin:
            admin.call("AUTH", secret)
            admin.call("CONFIG", "SET", "requirepass", "")


@pytest.mark.parametrize("variable,value", [
    ("GAVEL_STORE_PASSWORD_FILE", "Qzxv/Vkwj+ab=="),
    ("GAVEL_STORE_FILE", "host=db user=app password=Qzxv"),
    ("GAVEL_STORE_FILE", "app:Qzxv@h"),
    ("GAVEL_STORE_FILE", "redis:/app:Qzxv@h"),
    ("GAVEL_STORE", "host=db user=app password = Qzxv"),
])
def test_a_secret_in_the_wrong_place_is_not_shown(folder, variable, value):
    env = {"GAVEL_STORE": "redis://h", variable: value}
    if variable == "GAVEL_STORE_FILE":
        del env["GAVEL_STORE"]
    done = run(GAVEL, "config", "--election", "a", "--socket", folder + "/x", "--page-dir", "off",
               "--identity", "pod", env=env)
    assert done.returncode == 78 and variable in done.stderr
    check_not_shown("Qzxv/Vkwj", {"stdout": done.stdout, "stderr": done.stderr}, (variable, value))
