-- The statements of mysql.sql for migration tools, which don't know the mysql client's command for a new delimiter.
-- Don't let the tool split this file at semicolons. Send it whole, or split it at the two comments between the
-- statements. deploy/docs/guides/guards.md has examples.

CREATE TABLE IF NOT EXISTS gavel_fence (
    election    varbinary(255) PRIMARY KEY, -- binary, so that case and trailing spaces count
    fence_token bigint NOT NULL,
    version     bigint NOT NULL             -- rises with each accepted call
) ENGINE = InnoDB;

-- next statement
-- An existing procedure is kept, because dropping it would revoke its grants.
CREATE PROCEDURE IF NOT EXISTS gavel_guard(fence text CHARACTER SET utf8mb4, token bigint)
MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    DECLARE fence_key blob DEFAULT fence;
    DECLARE highest_token, latest_version, visible_version bigint;
    DECLARE message varchar(128); -- the most that SIGNAL accepts
    DECLARE no_such_savepoint CONDITION FOR 1305;
    DECLARE deadlock CONDITION FOR 1213;

    -- An error ends only its statement, so the fence would stay locked, and a caller that ignored the error could
    -- still write. Replace the transaction with one that can't write, until the caller ends it.
    DECLARE EXIT HANDLER FOR SQLEXCEPTION
    BEGIN
        ROLLBACK;
        START TRANSACTION READ ONLY;
        RESIGNAL;
    END;
    -- After these two errors, the caller expects to have no transaction, and might never end a new one.
    DECLARE EXIT HANDLER FOR deadlock RESIGNAL;
    DECLARE EXIT HANDLER FOR no_such_savepoint
        SIGNAL SQLSTATE '25000' SET MESSAGE_TEXT =
            'gavel_guard protects nothing with autocommit. Start a transaction around the call and your writes.';

    -- Outside a transaction, a savepoint is forgotten at once. MySQL has no variable that would tell.
    SAVEPOINT gavel_guard;
    RELEASE SAVEPOINT gavel_guard;

    -- Clients return 0 when they do not lead. A token above the maximum would lock out all later leaders.
    IF token IS NULL OR token NOT BETWEEN 1 AND 100000000000000 THEN
        SET message = CONCAT('invalid fencing token: ', IFNULL(token, 'NULL'), '. Tokens are numbers from 1 to 10^14.');
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = message;
    END IF;
    IF fence_key IS NULL OR LENGTH(fence_key) > 255 THEN
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'invalid fence. Give it a name of at most 255 bytes.';
    END IF;

    -- Lock the row without changing it. A transaction sees its own changes, which would defeat the last check.
    INSERT INTO gavel_fence (election, fence_token, version) VALUES (fence_key, token, 0)
        ON DUPLICATE KEY UPDATE version = version;
    SELECT fence_token, version INTO highest_token, latest_version
        FROM gavel_fence WHERE election = fence_key FOR UPDATE;

    IF token < highest_token THEN
        SET message = CONCAT('stale fencing token ', token, '. A newer leader, or a job on the same fence, wrote with ',
                             highest_token, '.');
        SIGNAL SQLSTATE '55000' SET MESSAGE_TEXT = message;
    END IF;
    -- An election's tokens follow the clock in milliseconds. A lock's are ten times as large.
    IF highest_token >= 1000000000000 AND token >= 5 * highest_token THEN
        SET message = CONCAT('token ', token, ' looks like a lock''s, and would lock out leaders. Use another fence.');
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = message;
    END IF;

    -- At REPEATABLE READ, the first read fixes a snapshot. If that was before this call, the caller may not see the
    -- previous leader's last writes. A read without FOR UPDATE shows what the caller sees.
    SELECT MAX(version) INTO visible_version FROM gavel_fence WHERE election = fence_key;
    IF visible_version IS NULL OR visible_version <> latest_version THEN
        SIGNAL SQLSTATE '40001' SET MESSAGE_TEXT =
            'this transaction reads an outdated snapshot. Retry it, and call gavel_guard before the first read.';
    END IF;

    UPDATE gavel_fence SET fence_token = token, version = version + 1 WHERE election = fence_key;
END;

-- next statement
-- The triggers on your tables call this, with a LIKE pattern for the fence. NULL turns the check off.
-- A trigger can't tell which transaction has called gavel_guard, so this repeats the check with the connection's last
-- token. The trigger gavel_remember stores that token. It is not in this file, because with a binary log only an
-- administrator may create triggers.
CREATE PROCEDURE IF NOT EXISTS gavel_require_guard(fences text CHARACTER SET utf8mb4)
READS SQL DATA SQL SECURITY INVOKER
body: BEGIN
    DECLARE is_mysql boolean DEFAULT FALSE /*!80000 OR TRUE */; -- only MySQL runs the text of such a comment
    DECLARE in_transaction boolean DEFAULT FALSE;
    DECLARE highest_token bigint;
    DECLARE refused_by_mariadb CONDITION FOR 1568;
    DECLARE refused_by_mysql CONDITION FOR 1766;
    DECLARE CONTINUE HANDLER FOR refused_by_mariadb, refused_by_mysql SET in_transaction = TRUE;

    IF fences IS NULL OR @gavel_fenced THEN
        LEAVE body;
    END IF;

    -- In a trigger, a savepoint can't detect autocommit. So try a harmless setting that is refused in a transaction.
    IF is_mysql THEN
        SET in_transaction = FALSE /*!80000 , session_track_gtids = @@session_track_gtids */;
    ELSE
        SET TRANSACTION READ WRITE;
    END IF;

    -- The lock keeps a successor out until this write is committed.
    IF in_transaction AND @gavel_last_fence LIKE CAST(fences AS binary) THEN
        SELECT MAX(fence_token) INTO highest_token FROM gavel_fence WHERE election = @gavel_last_fence FOR UPDATE;
    END IF;
    IF (highest_token = @gavel_last_token) IS NOT TRUE THEN
        SIGNAL SQLSTATE '25000' SET MESSAGE_TEXT =
            'write without gavel_guard in the same transaction, or on another fence than the trigger names';
    END IF;
END;
