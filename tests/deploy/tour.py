"""A short use of each feature, for builds and servers that the other tests do not see."""

import os
from collections.abc import Sequence
from contextlib import closing

from kit.etcd import Etcd
from kit.postgres_server import Postgres
from kit.redis_server import Redis
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, run

PATIENCE_S = 120
PRINT_TOKEN = ("--", "sh", "-c", "echo $GAVEL_TOKEN")


class Tour:
    def __init__(self, folder: str, store: str, programs: Sequence[str] = (GAVEL, GAVELCTL),
                 options: Sequence[str] = ()) -> None:
        self.folder, self.store, self.options = folder, store, options
        self.gavel, self.gavelctl = programs

    def replica(self, identity: str) -> "closing[Sidecar]":
        return closing(Sidecar(self.folder, self.store, identity, options=self.options, binary=self.gavel))

    def ask(self, sidecar: Sidecar, *arguments: str) -> str:
        done = run(self.gavelctl, *arguments, env={"GAVEL_SOCKET": sidecar.socket_path}, timeout=PATIENCE_S)
        assert done.returncode == 0, done.stdout + done.stderr + sidecar.log()
        return done.stdout

    def token_of(self, sidecar: Sidecar) -> int:
        sidecar.wait_leader(PATIENCE_S)
        return int(self.ask(sidecar, "check").split()[1])

    def election_and_job(self) -> None:
        """The second leader has a greater token, and knows that the job has run."""
        job = ("job", "report", "--once-per", "24h", *PRINT_TOKEN)
        with self.replica("pod-a") as first:
            token = self.token_of(first)
            with self.replica("pod-b") as second:
                second.wait_state("follower", PATIENCE_S)
                assert int(self.ask(first, *job)) > 0
                assert first.stop() == 0
                assert self.token_of(second) > token
                assert self.ask(second, *job) == ""

    def lock(self) -> None:
        with self.replica("pod-a") as first, self.replica("pod-b") as second:
            tokens = [int(self.ask(sidecar, "lock", "migrate", *PRINT_TOKEN)) for sidecar in (first, second, first)]
            assert tokens[0] < tokens[1] < tokens[2]


def tour_of_stores(folder: str, programs: Sequence[str]) -> None:
    """An election and a job through each library that talks to a store."""
    def visit(store: str, *options: str) -> None:
        Tour(folder, store, programs, options).election_and_job()

    os.mkdir(f"{folder}/state")
    visit(f"local:{folder}/state")
    with closing(Redis(f"{folder}/redis")) as redis:
        visit(redis.url)
    with closing(Postgres(f"{folder}/pg")) as postgres:
        visit(postgres.url)
    with closing(Etcd(f"{folder}/etcd", tls=True)) as etcd:
        visit(etcd.url, "--tls-ca", etcd.authority.file)
