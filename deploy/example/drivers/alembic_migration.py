"""Installs the guard with Alembic. Copy this into a new revision, and postgres.sql next to it.

For MySQL, use mysql_migration.sql instead.
"""

from pathlib import Path

from alembic import op


def upgrade() -> None:
    for statement in Path(__file__).with_name("postgres.sql").read_text().split("-- next statement"):
        op.execute(statement)
