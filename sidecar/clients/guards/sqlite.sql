-- Fencing guard for SQLite: refuses the writes of a replaced leader, however late they arrive.
-- Install it with `sqlite3 -bail -cmd '.timeout 5000' FILE < sqlite.sql`. Running it again is harmless, but waits for
-- other writers. Then write like this:
--
--   BEGIN IMMEDIATE;
--   REPLACE INTO gavel_fence VALUES ('billing', ?);   -- with the token
--   ...
--   COMMIT;
--
-- After an error, send ROLLBACK, as frameworks do. Later statements would run without the guard, so the sqlite3 shell
-- needs -bail. A trigger can't detect autocommit, so without BEGIN the guard protects nothing.
--
-- A leader that freezes in a transaction blocks all other writers of the file, until it goes on or is killed.
CREATE TABLE IF NOT EXISTS gavel_fence (
    election    text    NOT NULL PRIMARY KEY,
    fence_token integer NOT NULL
);

-- Replace the trigger in one transaction, so that no token gets past in between. Unlike BEGIN, a savepoint also works
-- inside the transaction of a migration.
SAVEPOINT gavel_install;
DELETE FROM gavel_fence WHERE 0; -- takes the write lock first, because SQLite doesn't wait for it after a read
DROP TRIGGER IF EXISTS gavel_guard;

-- Never use RAISE(ROLLBACK) here. JDBC and Python would miss the end of their transaction, and stay in autocommit.
CREATE TRIGGER gavel_guard BEFORE INSERT ON gavel_fence
BEGIN
    -- Clients return 0 when they do not lead. A token above the maximum would lock out all later leaders.
    SELECT RAISE(ABORT, 'invalid fencing token: tokens are numbers from 1 to 10^14')
     WHERE typeof(NEW.fence_token) <> 'integer' OR NEW.fence_token NOT BETWEEN 1 AND 100000000000000;

    SELECT RAISE(ABORT, 'stale fencing token: a newer leader, or a job on the same fence, has written')
      FROM gavel_fence
     WHERE election = NEW.election AND NEW.fence_token < fence_token;

    -- An election's tokens follow the clock in milliseconds. A lock's are ten times as large.
    SELECT RAISE(ABORT, 'the token looks like a lock''s, and would lock out all leaders: use another fence')
      FROM gavel_fence
     WHERE election = NEW.election AND fence_token >= 1000000000000 AND NEW.fence_token >= 5 * fence_token;
END;
RELEASE gavel_install;
