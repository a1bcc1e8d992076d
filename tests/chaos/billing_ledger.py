"""The database of billing_application.py."""

import contextlib
import threading

from clients.fences import read_guard
from kit.pg_wire import PgWire
from kit.postgres_server import Postgres

# Invoices are charged in order, so finding the next one stays cheap in a long run. No index is unique.
SCHEMA = """
CREATE TABLE invoice (id serial);
CREATE TABLE charge (position serial, invoice int, token bigint);
CREATE INDEX ON invoice (id);
CREATE INDEX ON charge (invoice);
CREATE VIEW open_invoice AS SELECT id FROM invoice WHERE id > (SELECT coalesce(max(invoice), 0) FROM charge);
"""
REFILL = "INSERT INTO invoice SELECT FROM generate_series(1, 10 - (SELECT count(*) FROM open_invoice))"
REFILL_S = 0.3
MISTAKES = {
    "charged twice": "SELECT invoice FROM charge GROUP BY invoice HAVING count(*) > 1",
    "skipped": "SELECT id FROM invoice EXCEPT SELECT id FROM open_invoice EXCEPT SELECT invoice FROM charge",
    "charged by a replaced leader": """
        SELECT invoice FROM (SELECT *, max(token) OVER (ORDER BY position) AS highest FROM charge) AS ordered
         WHERE token < highest"""}


class Ledger:
    def __init__(self, server: Postgres) -> None:
        self._server = server
        self._session = PgWire(server.port, "app", "app")
        self._session.ask(read_guard("postgres.sql"))
        self._session.ask(SCHEMA)
        self._stopping = threading.Event()
        self._issuer = threading.Thread(target=self._issue_invoices, daemon=True)
        self._issuer.start()

    def _issue_invoices(self) -> None:
        with contextlib.closing(PgWire(self._server.port, "app", "app")) as session:
            while not self._stopping.wait(REFILL_S):
                session.ask(REFILL)

    def stop_issuing(self) -> None:
        self._stopping.set()
        self._issuer.join()

    def issue_all(self, count: int) -> None:
        """Issues so many invoices now, and none later."""
        self.stop_issuing()
        self._session.ask(f"INSERT INTO invoice SELECT FROM generate_series(1, {count})")

    def move_to(self, server: Postgres) -> None:
        """Follows a failover."""
        assert self._stopping.is_set()
        self._session.close()
        self._server, self._session = server, PgWire(server.port, "app", "app")

    def count(self, rows: str) -> int:
        return int(self._session.ask(f"SELECT count(*) FROM {rows}"))

    def mistakes(self) -> dict[str, list[str]]:
        """The invoices for each kind of mistake that occurred."""
        found = {name: self._server.sql(query).split() for name, query in MISTAKES.items()}
        return {name: invoices for name, invoices in found.items() if invoices}

    def close(self) -> None:
        self.stop_issuing()
        self._session.close()
