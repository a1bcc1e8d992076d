"""Installs the guard with Alembic. Copy this into a new revision, and postgres.sql next to it.

For MySQL, use mysql_migration.sql instead. Alembic's autogenerate will propose to drop gavel_fence, which has no model.
Exclude the table with include_name in env.py.
"""

from pathlib import Path

from alembic import op


def upgrade() -> None:
    for statement in Path(__file__).with_name("postgres.sql").read_text().split("-- next statement"):
        op.execute(statement)
