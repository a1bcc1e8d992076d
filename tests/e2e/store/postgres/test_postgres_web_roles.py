"""Supabase grants each new table to the roles that its web API uses for visitors."""

import pytest

from e2e.store.postgres.test_postgres_names import run_as_operator
from e2e.support.takeovers import wait_log, wait_status
from kit.clock import wait_until

CREATE = "psql -d app -f deploy/sql/gavel_election.sql -f deploy/sql/gavel_job.sql"
GRANT = "psql -d app -v role=app -f deploy/sql/grants.sql"


def grant_by_default(postgres, *roles: str) -> None:
    for role in roles:
        postgres.sql(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA public TO {role}; ALTER DEFAULT "
                     f"PRIVILEGES FOR ROLE app, super IN SCHEMA public GRANT ALL ON TABLES TO {role}")


def grantees(postgres, table: str) -> set[str]:
    return set(postgres.sql("SELECT grantee FROM information_schema.table_privileges "
                            f"WHERE table_name = '{table}'").split())


@pytest.mark.parametrize("roles", [("anon", "authenticated"), ("authenticated",)])
def test_new_tables_are_closed_to_web_roles(start, postgres, roles) -> None:
    grant_by_default(postgres, *roles, "service_role")
    postgres.sql("REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC")
    pod = start("a", "--mode", "efficiency", store=postgres.url)
    pod.wait_leader(60)
    wait_until(lambda: postgres.sql("SELECT to_regclass('gavel_job')"), 60, "the members have a table")
    for table in ("gavel_election", "gavel_job"):
        assert grantees(postgres, table) == {"app", "service_role"}
    assert "table-exposed" not in pod.status()["warnings"] and not pod.event("table-exposed")


def test_existing_tables_cause_a_warning(start, postgres) -> None:
    grant_by_default(postgres, "anon", "authenticated", "service_role")
    run_as_operator(postgres, CREATE)
    run_as_operator(postgres, GRANT)
    for table in ("gavel_election", "gavel_job"):
        assert grantees(postgres, table) == {"super", "app", "service_role"}

    postgres.sql("GRANT SELECT ON gavel_election TO authenticated; GRANT UPDATE ON gavel_job TO anon")
    pod = start("a", "--mode", "efficiency", store=postgres.url)
    wait_status(pod, state="leader", warning="table-exposed", timeout=60)
    wait_log(pod, "REVOKE")
    fix = pod.event("table-exposed")[0]["fix"]
    assert fix == "REVOKE ALL ON public.gavel_job FROM anon"
    assert "anon" in grantees(postgres, "gavel_job"), "gavel leaves the table as it is"

    postgres.sql(fix)
    postgres.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
    wait_until(lambda: pod.leads() and "table-exposed" not in pod.status()["warnings"], 60, "the warning ends")
