-- Shows how the guard for MySQL and MariaDB refuses a write. First install the guard, the table charge and its
-- triggers, as deploy/docs/guides/guards.md shows. Use a test database, because a fence that has seen a real token
-- refuses these small ones.
--
--   mysql --force DATABASE < refused_on_mysql.sql
--
-- This writes with token 2, then with the older token 1, and then without the guard. Only the first write is stored.
-- Among its other lines, mysql prints these errors, with their line numbers:
--
--   ERROR 1644 (55000): stale fencing token 1. A newer leader, or a job on the same fence, wrote with 2.
--   ERROR 1644 (25000): write without gavel_guard in the same transaction, or on another fence than the trigger names

START TRANSACTION; CALL gavel_guard('billing', 2); INSERT INTO charge (token) VALUES (2); COMMIT;
START TRANSACTION; CALL gavel_guard('billing', 1); ROLLBACK;
INSERT INTO charge (token) VALUES (1);
