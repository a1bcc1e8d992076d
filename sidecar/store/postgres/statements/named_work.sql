-- A step of named locks, apart from its removals. named_locks.sql has the shared parts.

-- parameters: work
-- Those without a comment are members of struct lock_step.
--   parts           int4[]  the rows that must exist
--   open            bool
--   session         text    its ID, or NULL
--   session_part    int4    its row
--   attempt         int8
--   confirmed       int8
--   new_session     text    its text, if the step may create it
--   may_look        bool
--   beat_now        int8    the sidecar's clock in microseconds
--   leave           bool
--   even_if_closed  bool
--   seen_token      int8
--   suspects        text    their IDs with | between them, or NULL
-- These have one element for each change.
--   lock_parts      int4[]
--   keys            text[]
--   slots           int4[]
--   keeps           int8[]
--   takes           int4[]
--   waits           int4[]
--   returns         int4[]  0 or 1

-- statement: work(locks, work)
-- The header, the server's clock, and our stored session as `value`. If lock_header has found
-- another epoch, or a row is missing, there is no row here and the statement does nothing.
WITH header AS MATERIALIZED (
    SELECT open AS was_open, open OR :open AS open, token, tick,
        floor(date_part('epoch', clock_timestamp()) * 1000000)::int8 AS now_us,
        (SELECT items ->> :'session' FROM :lock_rows AND part = :session_part) AS value
    FROM :lock_table
    WHERE :is_header AND :header_is_locked
        AND cardinality(:parts) = (SELECT count(*) FROM :lock_rows AND part = ANY (:parts))),

-- Whether the session may make this step, as in step_session(). `mint` is the result for a change
-- whose turn it is, and `next_token` the token that it would get, as in mint().
checked AS MATERIALIZED (
    SELECT header.*, session, next_token,
        CASE WHEN :'session' IS NULL THEN :LOCK_STEP_DONE
            WHEN session IS NULL THEN :LOCK_STEP_GONE
            WHEN CASE WHEN value IS NULL THEN (
                SELECT count(*) FROM :lock_table, jsonb_object_keys(items)
                WHERE namespace = :'namespace_' AND part BETWEEN 1 AND :PG_SESSION_PARTS
            ) >= :LOCK_SESSIONS_MAX END THEN :LOCK_STEP_FULL
            WHEN split_part(session, ' ', 1)::numeric < :confirmed THEN :LOCK_STEP_GONE
            WHEN split_part(session, ' ', 1)::numeric >= :attempt THEN :LOCK_STEP_STALE
            ELSE :LOCK_STEP_DONE END AS verdict,
        CASE WHEN NOT (open OR :even_if_closed) OR tick = now_us / :LOCK_TICK_US THEN :LOCK_HELD_BACK
            WHEN next_token > :TOKEN_MAX THEN :LOCK_DAMAGED
            ELSE :LOCK_SERVED END AS mint
    FROM header, LATERAL (
        SELECT CASE WHEN value IS NULL THEN :'new_session' ELSE :stored_session END AS session,
            greatest(least(greatest(token, :seen_token), :TOKEN_MAX) + 1, now_us / :LOCK_TICK_US) AS next_token
        OFFSET 0) derived),

-- One row for each change, with its lock parsed. `holders` and `waiters` are words of the lock's
-- text, without the slots that we release, and without our place in the queue if we no longer want
-- it. `taken` and `own` are sets of slots. An unused lock gets our number of slots.
released AS (
    SELECT change.*, now_us, mint, old_text, holders, waiters, taken, own,
        old_text IS NOT NULL AND (words IS NULL OR has_bad_slot) AS damaged,
        CASE WHEN cardinality(holders) + cardinality(waiters) = 0 THEN asked_slots ELSE words[1]::int4 END AS slots
    FROM checked,
        unnest(:lock_parts, :keys, :slots, :keeps, :takes, :waits, :returns)
            WITH ORDINALITY change (part, key, asked_slots, keep, take, wait, is_back, number),
        LATERAL (SELECT (SELECT items ->> key FROM :lock_rows AND part = change.part) AS old_text OFFSET 0) item,
        LATERAL (
            SELECT CASE WHEN old_text ~ :lock_pattern THEN string_to_array(old_text, ' ') END AS words
            OFFSET 0) split,
        LATERAL (
            SELECT coalesce(array_agg(word) FILTER (WHERE slot >= 0), '{}') AS holders,
                coalesce(array_agg(word) FILTER (WHERE slot IS NULL), '{}') AS waiters,
                coalesce(bit_or(1::int8 << slot), 0) AS taken,
                coalesce(bit_or(1::int8 << slot) FILTER (WHERE strpos(word, :'session') > 0), 0) AS own,
                coalesce(max(slot) >= words[1]::int4, false) AS has_bad_slot
            FROM (
                SELECT word, CASE WHEN strpos(word, ':') > 0 THEN split_part(word, ':', 1)::int4 END AS slot
                FROM unnest(words[2:]) word) users
            WHERE strpos(word, :'session') = 0
                OR coalesce((keep >> slot) & 1 = 1, take > 0 AND asked_slots = words[1]::int4)) kept
    WHERE verdict = :LOCK_STEP_DONE OFFSET 0),

-- The result of each change, and how many slots it gets, as in serve(). It is our turn if fewer
-- sessions wait ahead of us than slots are free. We then leave a free slot for each other waiter,
-- but take at least one.
served AS (
    SELECT released.*,
        CASE WHEN damaged THEN :LOCK_DAMAGED
            WHEN take > 0 AND slots <> asked_slots THEN :LOCK_OTHER_SLOTS
            WHEN our_turn THEN mint
            ELSE :LOCK_SERVED END AS result,
        CASE WHEN our_turn AND mint = :LOCK_SERVED
            THEN least(take, greatest(1, slots - cardinality(holders) - cardinality(array_remove(waiters, :'session'))))
            ELSE 0 END AS granted
    FROM released, LATERAL (
        SELECT NOT damaged AND take > 0 AND slots = asked_slots
            AND coalesce(array_position(waiters, :'session') - 1, cardinality(waiters)) < slots - cardinality(holders)
            AS our_turn) queue
    OFFSET 0),

-- Whether we would join a queue that is full, as in is_crowded(). Only waiters with a fresh beat
-- count. A session's row follows from the last byte of its ID, as in session_part().
queued AS (
    SELECT served.*,
        CASE WHEN result = :LOCK_SERVED AND granted < wait AND (granted > 0 OR :'session' <> ALL (waiters))
            AND cardinality(waiters) >= :LOCK_WAITERS_MAX
        THEN :LOCK_WAITERS_MAX + is_back <= (
            SELECT count(*)
            FROM unnest(array_remove(waiters, :'session')) id,
                LATERAL (
                    SELECT items ->> id AS value FROM :lock_rows
                        AND part = 1 + ('x' || right(id, 2))::bit(8)::int4 % :PG_SESSION_PARTS
                    OFFSET 0) item,
                string_to_array(:stored_session, ' ') words
            WHERE abs(:beat_now - words[1]::numeric) < words[2]::numeric * 1000)
        ELSE false END AS crowded
    FROM served OFFSET 0),

-- Each lock after its change. We get the lowest free slots. We leave the queue if we are refused or
-- have enough, keep our place if we got nothing, and otherwise go to its end.
changed AS MATERIALIZED (
    SELECT number, part, key, old_text, damaged, slots, granted,
        CASE WHEN crowded THEN :LOCK_CROWDED ELSE result END AS result,
        CASE WHEN damaged THEN 0 ELSE own | coalesce(new_slots, 0) END AS held,
        holders || new_holders || CASE
            WHEN result > :LOCK_HELD_BACK OR crowded OR granted >= wait THEN array_remove(waiters, :'session')
            WHEN granted = 0 AND :'session' = ANY (waiters) THEN waiters
            ELSE array_remove(waiters, :'session') || :'session' END AS users,
        cardinality(holders) + granted AS holder_count
    FROM queued, LATERAL (
        SELECT bit_or(1::int8 << slot) AS new_slots,
            array_agg(concat(slot, ':', :'session', ':', now_us / 1000)) AS new_holders
        FROM (SELECT slot FROM generate_series(0, slots - 1) slot WHERE (taken >> slot) & 1 = 0 LIMIT granted) free
    ) grants),

-- Each lock whose text has changed, with the other waiters for which it has a free slot.
lock_writes AS (
    SELECT part, key, text, array_remove(users[holder_count + 1 : slots], :'session')
    FROM changed, LATERAL (
        SELECT CASE WHEN cardinality(users) > 0 THEN concat(slots, ' ', array_to_string(users, ' ')) END AS text
    ) formatted
    WHERE NOT damaged AND text IS DISTINCT FROM old_text),

-- A sidecar that only has to wait outside gets no session. Any other session gets its beat.
decided AS (
    SELECT CASE WHEN :may_look AND value IS NULL AND NOT EXISTS (TABLE lock_writes)
            AND EXISTS (SELECT FROM changed WHERE result = :LOCK_CROWDED) THEN :LOCK_STEP_LOOKED
            ELSE verdict END AS verdict,
        session, open, was_open, token, next_token, tick, now_us
    FROM checked),
writes (part, key, text, woken) AS (
    TABLE lock_writes
    UNION ALL
    SELECT :session_part, :'session',
        CASE WHEN NOT :leave THEN concat(:attempt, substr(session, strpos(session, ' '))) END, NULL
    FROM decided WHERE verdict = :LOCK_STEP_DONE AND :'session' IS NOT NULL),
:apply_writes,

-- The header is written only if the step has made a token or opened the table.
outcome AS (
    SELECT verdict, open, minted OR open <> was_open AS is_new,
        CASE WHEN minted THEN next_token ELSE token END AS token,
        CASE WHEN minted THEN now_us / :LOCK_TICK_US ELSE tick END AS tick
    FROM decided, (SELECT EXISTS (SELECT FROM changed WHERE granted > 0) AS minted OFFSET 0) grants),
header_written AS (
    UPDATE :lock_table SET (open, token, tick) = (SELECT open, token, tick FROM outcome)
    WHERE :is_header AND (SELECT is_new FROM outcome))

-- The reply. The last number of a change is lock_change.ahead.
SELECT verdict, open, token, :start_time AS server,
    (SELECT string_agg(concat(result, ' ', held, ' ', slots, ' ',
        CASE WHEN :'suspects' IS NULL OR damaged THEN 0 ELSE (
            SELECT count(*)
            FROM unnest(users[1 : coalesce(array_position(users, :'session') - 1, cardinality(users))]) word
            WHERE strpos(:'suspects', coalesce(nullif(split_part(word, ':', 2), ''), word)) = 0)
        END, ' '), '' ORDER BY number) FROM changed) AS changes,
    :wake
FROM outcome;
