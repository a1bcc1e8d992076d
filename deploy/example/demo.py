"""Starts a PostgreSQL and two replicas in a temporary folder, for run.sh and the test. The service doesn't need it."""

import glob
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
GAVEL = os.path.abspath(os.getenv("GAVEL_BIN", f"{ROOT}/build/release") + "/gavel")
SERVICE = shlex.split(os.getenv("SERVICE", "")) or [sys.executable, f"{HERE}/service.py"]
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
OPTIONS = "--pg-schema gavel --election billing --ask-timeout 10s --http-jobs --http-locks".split()


def postgres_program(name: str) -> str:
    """Debian keeps the server's programs out of PATH."""
    paths = glob.glob(f"/usr/lib/postgresql/*/bin/{name}")
    return max(paths, key=lambda path: [int(number) for number in re.findall(r"\d+", path)], default=name)


def stop(process: subprocess.Popen[bytes], number: int = signal.SIGTERM) -> int:
    process.send_signal(signal.SIGCONT)
    process.send_signal(number)
    with suppress(subprocess.TimeoutExpired):
        return process.wait(130)  # the grace period of deployment.yaml
    process.kill()
    return process.wait()


class Demo(ExitStack):
    """Leaving the `with` block stops everything in reverse order, so each sidecar outlives its service."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="gavel-example-"))
        self.port, self.password = self.reserve_port(), os.urandom(8).hex()
        self.url = f"postgres://billing:{self.password}@127.0.0.1:{self.port}/postgres?sslmode=disable"
        self.environments: dict[str, dict[str, str]] = {}
        self.services: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        self.start_postgres()
        self.sql(Path(ROOT, "sidecar/clients/guards/postgres.sql").read_text() + Path(HERE, "schema.sql").read_text())
        self.start_replica("a")
        self.start_replica("b")

    def reserve_port(self) -> int:
        """While this socket is bound, Linux picks the port for no other program. Our server can still listen on it."""
        placeholder = self.enter_context(socket.socket())
        placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        placeholder.bind(("127.0.0.1", 0))
        return int(placeholder.getsockname()[1])

    def spawn(self, command: list[str], stop_signal: int = signal.SIGTERM, **options: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, start_new_session=True, **options)  # out of reach of Ctrl-C
        self.callback(stop, process, stop_signal)
        return process

    def start_postgres(self) -> None:
        folder = self.enter_context(tempfile.TemporaryDirectory(prefix="gavel-example-postgres-"))
        Path(folder, "password").write_text(self.password)
        options: dict[str, Any] = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            options.update(user="postgres", group="postgres", extra_groups=[])
            for path in (folder, f"{folder}/password"):
                shutil.chown(path, "postgres")
        subprocess.run([postgres_program("initdb"), "--no-sync", "--no-locale", "--encoding=UTF8", "--username=billing",
                        "--auth=scram-sha-256", "--pwfile=password", "data"], check=True, **options)
        log = Path(folder, "log")
        address = ["-h", "127.0.0.1", "-p", str(self.port)]
        server = self.spawn([postgres_program("postgres"), "-D", "data", "-k", "", *address], signal.SIGINT,
                            stderr=self.enter_context(log.open("w")), **options)
        while subprocess.run([postgres_program("pg_isready"), "-q", *address]).returncode != 0:
            if server.poll() is not None:
                raise RuntimeError(f"PostgreSQL did not start:\n{log.read_text()}")
            time.sleep(0.1)

    def start_replica(self, name: str) -> None:
        settings = {"DATABASE_URL": self.url, "GAVEL_HTTP": f"127.0.0.1:{self.reserve_port()}", "REPLICA": name,
                    "GAVEL_SOCKET": f"{self.folder}/{name}.sock"}
        Path(self.folder, f"{name}.env").write_text(
            "".join(f"export {key}={shlex.quote(value)}\n" for key, value in settings.items()))
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("GAVEL_")}
        env = self.environments[name] = inherited | settings
        on_one_host = ["--identity", name, "--health", "off", "--page-dir", "off", "--log-level", "error"]
        self.spawn([GAVEL, "run", *OPTIONS, *on_one_host], env=env | {"GAVEL_STORE": self.url})
        subprocess.run([GAVEL, "wait", "--for", "ready"], env=env, check=True, stdout=subprocess.DEVNULL)
        self.services[name] = self.spawn([*SERVICE, "serve"], env=env)

    def sql(self, text: str) -> str:
        psql = [postgres_program("psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", self.url.replace(f":{self.password}", "")]
        return subprocess.check_output(psql, input=text, text=True,
                                       env=os.environ | {"PGPASSWORD": self.password}).strip()


def exit_once(*_: object) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)  # a second Ctrl-C would interrupt the cleanup
    sys.exit()


def main() -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, exit_once)
    with Demo() as demo:
        demo.start()
        print(f"""The replicas a and b are running. The first leader, job and lock each wait 10 s.
Try these in another terminal:
  . {demo.folder}/b.env
  {shlex.join(SERVICE)} refund 1
  {shlex.quote(GAVEL)} status
  kill {demo.services["a"].pid}    # stops a's service; b's is {demo.services["b"].pid}
Press Ctrl-C to stop everything.""", flush=True)
        signal.pause()


if __name__ == "__main__":
    main()
