"""Slows down and watches the charges of deploy/example."""

from kit.clock import wait_until
from kit.postgres_server import Postgres


def slow_down_charges(postgres: Postgres, seconds: int) -> None:
    """A sequence counts the charges that begin, because a rollback doesn't undo that."""
    postgres.sql(f"""CREATE SEQUENCE begun;
                     CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql
                         AS $$BEGIN PERFORM nextval('begun'); PERFORM pg_sleep({seconds}); RETURN NULL; END$$;
                     CREATE TRIGGER slow AFTER INSERT ON charge EXECUTE FUNCTION slow()""", role="app")


def wait_for_the_next_charge(postgres: Postgres, timeout_s: float = 60) -> int:
    """Returns when it has begun, with the number of earlier charges that began but were not stored."""
    def begun() -> int:
        return int(postgres.sql("SELECT last_value * is_called::int FROM begun"))
    before = begun()
    wait_until(lambda: begun() > before, timeout_s, "a charge begins", poll=0.3)
    return int(postgres.sql("SELECT last_value - 1 - (SELECT count(*) FROM charge) FROM begun"))
