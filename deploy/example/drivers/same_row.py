"""A leader, a job and a lock's holder may all charge the same invoice.

They use different fences, so the guard would let all three do that. Each therefore also locks the invoice's row, and
checks that it is still unpaid. See "When they write the same row" in the manual.
"""

import os
from contextlib import closing

import psycopg2  # type: ignore[import]
from gavel import Gavel

gavel = Gavel()


def charge(fence: str, token: int, invoice: int) -> None:
    with closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=2,
                                  keepalives_idle=5, keepalives_interval=1, tcp_user_timeout=10_000)) as db:
        sql = db.cursor()  # psycopg2 begins a transaction with the first statement
        sql.execute("SET LOCAL idle_in_transaction_session_timeout = '5s'")
        sql.execute("CALL gavel_guard(%s, %s, evict_after => '1s')", [fence, token])
        sql.execute("SELECT id FROM invoice WHERE id = %s AND NOT paid FOR UPDATE", [invoice])
        if sql.fetchone():
            sql.execute("INSERT INTO charge (invoice, token) VALUES (%s, %s)", [invoice, token])
            sql.execute("UPDATE invoice SET paid = true WHERE id = %s", [invoice])
        db.commit()


def as_leader(invoice: int) -> None:
    if token := gavel.token():
        charge("billing", token, invoice)


def as_job(overdue: list[int]) -> None:
    def run(token: int) -> None:
        for invoice in overdue:
            charge("job/overdue", token, invoice)
    gavel.job("overdue", 3600, run)


def with_lock(invoice: int) -> None:
    with gavel.lock(f"invoice-{invoice}") as lock:
        charge(f"lock/invoice-{invoice}", lock.require(), invoice)
