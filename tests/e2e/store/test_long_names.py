"""A store's error keeps its names and its advice, even if the names are as long as Kubernetes allows."""

import dataclasses
import json
from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from e2e.support.takeovers import wait_log, wait_status
from kit.certificates import Authority
from kit.clock import wait_until
from kit.etcd import Etcd
from kit.kubernetes import FakeKubernetes
from kit.nameshim import NameShim
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.sentinel import MASTER, Sentinel
from kit.sidecar import Sidecar
from kit.tls_redis import TlsRedis

NAME = "payments".ljust(62, "x") + "z"
HOST = f"redis.test.{NAME}.{NAME}.svc.cluster.local"  # NameShim resolves it
PASSWORD_ADVICE = "(set GAVEL_STORE_PASSWORD or --store-password-file)"


@dataclasses.dataclass
class Mistake:
    url: str
    message: str
    env: dict[str, str] = dataclasses.field(default_factory=dict)


def sentinel_without_password(folder: str, closing: Closing) -> Mistake:
    master = closing(Redis(folder + "/master", ["--requirepass", "secret"]))
    sentinel = closing(Sentinel(folder + "/sentinel", master.port, lines=[f"sentinel auth-pass {MASTER} secret"]))
    return Mistake(f"redis+sentinel://{HOST}:{sentinel.port}/{MASTER}",
                   f"{PASSWORD_ADVICE} (master from Sentinel {HOST}:{sentinel.port})")


def sentinel_as_server(folder: str, closing: Closing) -> Mistake:
    sentinel = closing(Sentinel(folder + "/sentinel", closing(Redis(folder + "/master")).port))
    return Mistake(f"redis://{HOST}:{sentinel.port}", f"use redis+sentinel://{HOST}:{sentinel.port}/{MASTER}")


def redis_certificate(folder: str, closing: Closing) -> Mistake:
    authority = Authority(folder)
    redis = closing(TlsRedis(folder + "/redis", authority, authority.issue("server")))
    return Mistake(f"rediss://{HOST}:{redis.tls_port}", f"not for {HOST}; use a name that it has, or --tls-verify ca",
                   {"GAVEL_TLS_CA": authority.file})


def redlock_without_password(folder: str, closing: Closing) -> Mistake:
    nodes = [closing(Redis(f"{folder}/{i}", ["--requirepass", "secret"])) for i in range(3)]
    return Mistake("redlock:" + ",".join(f"redis://{HOST}:{node.port}" for node in nodes), PASSWORD_ADVICE)


def postgres_without_rights(folder: str, closing: Closing) -> Mistake:
    postgres = closing(Postgres(folder + "/pg"))
    postgres.sql(f"CREATE ROLE {NAME} LOGIN; CREATE SCHEMA {NAME}; GRANT USAGE ON SCHEMA {NAME} TO {NAME}")
    return Mistake(f"postgres://{NAME}@{HOST}:{postgres.port}/app",
                   f"{NAME}.gavel_election is missing, and role {NAME} may not create it: grant CREATE on the schema, "
                   "or run deploy/sql/gavel_election.sql and grants.sql (edit the schema name)",
                   {"GAVEL_PG_SCHEMA": NAME})


def etcd_without_rights(folder: str, closing: Closing) -> Mistake:
    etcd = closing(Etcd(folder + "/etcd", auth=True))
    return Mistake(etcd.url.replace("127.0.0.1", HOST) + f"?prefix=/{NAME}/{NAME}/", f"/{NAME}/{NAME}/")


def kubernetes_without_rights(folder: str, closing: Closing) -> Mistake:
    account = closing(FakeKubernetes(folder + "/api")).account(NAME, [], NAME)
    return Mistake("kubernetes", "check the Role, its RoleBinding and the namespace", account.env)


@pytest.mark.parametrize("make", [sentinel_without_password, sentinel_as_server, redis_certificate,
                                  redlock_without_password, postgres_without_rights, etcd_without_rights,
                                  kubernetes_without_rights])
def test_error_is_whole(folder: str, closing: Closing, start: Callable[..., Sidecar],
                        make: Callable[[str, Closing], Mistake]) -> None:
    mistake = make(folder, closing)
    pod = start("a", "--namespace", NAME, store=mistake.url, elections=[NAME],
                env={**NameShim(folder, "127.0.0.1").env_offline, **mistake.env})
    wait_status(pod, detail=mistake.message)
    wait_log(pod, mistake.message)
    wait_until(lambda: mistake.message in json.loads(pod.ask("overview"))["verdict"]["text"], 10, "the verdict")
