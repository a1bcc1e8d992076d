"""Guarded transactions in Django, on PostgreSQL. deploy/docs/guides/guards.md explains them.

Put libpq's timeouts into the database's OPTIONS: see "If the database is slow or gone" in the manual. If you have
several databases, make sure that `atomic`, the cursor and the models all use the same one.
"""

from django.db import OperationalError, connection, transaction  # type: ignore[import]

from billing.models import Charge, Report, render  # type: ignore[import]  # your own code


def guard(token: int) -> None:
    with connection.cursor() as sql:
        sql.execute("SET LOCAL idle_in_transaction_session_timeout = '5s'")
        sql.execute("CALL gavel_guard('billing', %s, evict_after => '1s')", [token])


def save(token: int) -> bool:
    """Returns false if the guard refuses the token as stale, and raises all other errors."""
    try:
        with transaction.atomic():
            guard(token)
            Charge.objects.create(token=token)
        return True
    except OperationalError as error:
        if "stale fencing token" in str(error):
            return False
        raise


def export(token: int) -> None:
    """Long work, between two short transactions. It raises all errors, even the guard's refusal."""
    with transaction.atomic():
        guard(token)
        report = Report.objects.filter(text=None).first()
    if report:
        report.text = render(report)  # the long part, outside any transaction
        with transaction.atomic():
            guard(token)
            report.save()
