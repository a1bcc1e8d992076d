"""billing_application.py as a user would write it: python -m chaos.billing_service JSON

It has a real driver, connects when it first works, and again after an error. It polls over HTTP, checks over the
socket, or works in the Python client's `run`. Its calls have no deadline, unless the spec has the guide's.
With `failing` in the spec, it reports failures as the README's loop does.
"""

import json
import sys
from typing import Any

import psycopg2

from chaos.billing_application import STALE, Biller
from kit.readme import ROOT


class Database:
    def __init__(self, port: int, connect: str) -> None:
        """`connect` is an expression that connects to `url`."""
        self._url = f"postgres://app@127.0.0.1:{port}/app"
        self._connect = connect
        self._connection: Any = None

    def ask(self, sql: str) -> Any:
        if self._connection is None:
            self._connection = eval(self._connect, {"psycopg2": psycopg2, "url": self._url})
            self._connection.autocommit = True
        with self._connection.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0] if cursor.description else None

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None


class Service(Biller):
    failures = 3

    def connect(self) -> Any:
        return Database(self.spec["database"], self.spec["connect"])

    def ask(self) -> int:
        if self.spec["failing"]:
            self.sidecar.select("", f"?failing={self.failures >= 3}")
        token = super().ask()
        if not token:
            self.failures = 0
        return token

    def try_to_charge(self, token: int) -> str:
        try:
            outcome = self.charge(token)
            self.failures = 0
            return outcome
        except psycopg2.Error as error:
            self.failures += 1
            self.database.close()
            return "refused" if error.pgcode == STALE else "failed"

    def work(self, leadership: Any) -> None:
        while not leadership.wait(self.spec["poll_s"]):
            self.attempt(leadership.require())

    def run(self) -> None:
        if self.spec["way"] == "run":
            sys.path.append(f"{ROOT}/sidecar/clients/python")
            from gavel import Gavel
            Gavel(self.spec["socket"]).run(self.work)
        else:
            super().run()


if __name__ == "__main__":
    Service(json.loads(sys.argv[1])).run()
