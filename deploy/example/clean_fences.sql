-- This psql script deletes the fences of locks whose newest token is over a week old, and adds a constraint that
-- refuses such old tokens. Run it as the table's owner, as often as you like.
--
-- - Keep the script in one transaction that any error aborts. If DELETE ran after a failed ALTER, the deleted fences
--   would accept old tokens.
-- - All guarded writes wait while the script runs. If it fails with a lock timeout, run it again.
-- - The interval (7 days) must be longer than you ever hold a lock, or the constraint refuses a working holder.
-- - After the first run, never lengthen 7 days, and never change 'lock/%' to match fewer names. The constraint would
--   then accept old tokens for fences that you have deleted.
-- - The pattern 'lock/%' must match only the fences of locks. Tokens of jobs and elections are ten times smaller, so
--   the script would treat them all as too old.
-- - To clean up the fences of jobs or elections, copy the script, change the pattern and the constraint's name, and
--   replace 10000 with 1000. Choose a long interval, because a leader can keep its token for months.

\set ON_ERROR_ROLLBACK off
SELECT (extract(epoch FROM now() - interval '7 days') * 10000)::bigint AS oldest \gset
BEGIN;
SET LOCAL lock_timeout = '2s';
ALTER TABLE gavel_fence DROP CONSTRAINT IF EXISTS token_too_old,
    ADD CONSTRAINT token_too_old CHECK (NOT (election LIKE 'lock/%' AND fence_token < :oldest)) NOT VALID;
DELETE FROM gavel_fence WHERE election LIKE 'lock/%' AND fence_token < :oldest;
COMMIT;
