"""A guarded transaction in SQLAlchemy, on PostgreSQL. deploy/docs/guides/guards.md explains it.

A commit ends the protection, so call the guard again if you reuse the session.
"""

import os

from sqlalchemy import create_engine, text  # type: ignore[import]
from sqlalchemy.exc import DBAPIError  # type: ignore[import]
from sqlalchemy.orm import Session  # type: ignore[import]

from billing.models import Charge  # type: ignore[import]  # your own code

engine = create_engine(os.environ["DATABASE_URL"], connect_args=dict(  # the URL starts with postgresql://
    connect_timeout=2, keepalives_idle=5, keepalives_interval=1, tcp_user_timeout=10_000))


def save(token: int) -> bool:
    """Returns false if the guard refuses the token as stale, and raises all other errors."""
    try:
        with Session(engine) as session, session.begin():
            session.execute(text("SET LOCAL idle_in_transaction_session_timeout = '5s'"))
            session.execute(text("CALL gavel_guard('billing', :token, evict_after => '1s')"), {"token": token})
            session.expire_all()  # objects loaded before the guard would keep their old values
            session.add(Charge(token=token))
        return True
    except DBAPIError as error:
        if "stale fencing token" in str(error.orig):
            return False
        raise
