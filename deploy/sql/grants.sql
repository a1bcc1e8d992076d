-- Privileges for the role of the sidecars. It also needs CONNECT on the database.
--
--     psql -d DATABASE -v role=app -f deploy/sql/grants.sql
--
-- For another schema (--pg-schema) replace "public". The functions and views that gavel uses
-- (pg_try_advisory_lock, pg_locks, pg_control_system, ...) are available to everyone by default.
\if :{?role}
\else
\set ON_ERROR_STOP on
DO $$ BEGIN RAISE 'nothing was granted: name the role of the sidecars with psql -v role=NAME'; END $$;
\endif
GRANT USAGE ON SCHEMA public TO :"role";
SELECT format('GRANT SELECT, INSERT, UPDATE ON public.gavel_election TO %I', :'role')
WHERE to_regclass('public.gavel_election') IS NOT NULL
   OR to_regclass('public.gavel_lock') IS NULL -- only locks can do without it, so this fails
\gexec
SELECT format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I', to_regclass('public.gavel_job'), :'role')
WHERE to_regclass('public.gavel_job') IS NOT NULL -- an older installation may not have it
\gexec
SELECT format('GRANT SELECT, INSERT, UPDATE ON %s TO %I', to_regclass('public.gavel_lock'), :'role')
WHERE to_regclass('public.gavel_lock') IS NOT NULL -- only for named locks
\gexec
-- Supabase grants every new table to these roles, and its web API acts as them for any visitor.
SELECT format('REVOKE ALL ON %s FROM %I', to_regclass(name), web_role)
FROM unnest(ARRAY['public.gavel_election', 'public.gavel_job', 'public.gavel_lock']) AS name,
     unnest(ARRAY['anon', 'authenticated']) AS web_role
WHERE to_regclass(name) IS NOT NULL AND to_regrole(web_role) IS NOT NULL AND web_role <> :'role'
\gexec
-- For --pg-token sequence:SCHEMA.NAME also run:
--     GRANT USAGE, SELECT ON SEQUENCE SCHEMA.NAME TO :"role";
