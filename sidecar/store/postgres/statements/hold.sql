-- values: hold
--   idle_ms  int  three ttls

-- statement: ask_for_room(hold)
-- Asks whether the second connection may stay open, see connection/keep_open.h. `room`: the server has
-- connections to spare now. `enough`: its limits allow two for each sidecar, and for one that starts.

-- This replaces a shorter default, and frees the place if our host is lost.
SET idle_session_timeout = :idle_ms;
SET LOCAL search_path = pg_catalog;
WITH a AS (SELECT datid, usesysid, query FROM pg_stat_get_activity(NULL) WHERE datid IS NOT NULL),
limits (allowed, used) AS (
    SELECT current_setting('max_connections')::int - (:reserved_connections), count(*) FROM a
    UNION ALL SELECT rolconnlimit, (SELECT count(*) FROM a WHERE usesysid = r.oid)
        FROM pg_roles r WHERE rolname = session_user
    UNION ALL SELECT datconnlimit, (SELECT count(*) FROM a WHERE datid = d.oid)
        FROM pg_database d WHERE datname = current_database())
SELECT min(allowed - used) >= 4 AS room,
    min(allowed) >= 2 * (SELECT count(*) + 1 FROM a WHERE strpos(left(query, 100), :'PG_CANDIDATE_TAG') > 0) AS enough
FROM limits WHERE allowed >= 0

-- part: reserved_connections
-- Those that are kept for other roles. Only the first setting exists on every server.
SELECT sum(nullif(current_setting(name, true), '')::int)
FROM unnest(ARRAY['superuser_reserved_connections', 'reserved_connections',
    'rds.rds_reserved_connections', 'rds.rds_superuser_reserved_connections']) name
