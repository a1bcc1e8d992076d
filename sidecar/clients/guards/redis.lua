-- Fencing guard for Redis: EVAL this 2 FENCE_KEY KEY TOKEN VALUE
--
-- Sets KEY, unless TOKEN is lower than the highest token in FENCE_KEY. In that case it returns the error
-- STALE. Replace the last SET with your own writes. A script is atomic, so nothing comes in between.
-- All writes must be in the script: other commands in the same MULTI or pipeline run despite STALE.
--
-- FENCE_KEY must not expire or be evicted. In a cluster both keys need the same hash tag. A failover that
-- loses the last writes may also lose the latest token in FENCE_KEY, along with the data that it guarded.
--
-- Valid tokens are 1 to 10^14. Clients return 0 when they do not lead, and a token above the maximum
-- would lock out all later leaders. Tokens are compared as strings of digits, because Lua's numbers are
-- doubles and print only 14 digits.
local function digits(token)
    local found = string.match(token, '^0*([1-9]%d*)$')
    if found and (#found < 15 or found == '100000000000000') then
        return found
    end
    return nil
end

local function is_lower(a, b)
    if #a ~= #b then
        return #a < #b
    end
    return a < b
end

local token = digits(ARGV[1])
if not token then
    return redis.error_reply('BADTOKEN a fencing token is a number from 1 to 10^14')
end
local stored = redis.call('GET', KEYS[1])
local highest = stored and digits(stored) or ''
if stored and highest == '' then
    return redis.error_reply('BADFENCE ' .. KEYS[1] .. ' contains no fencing token; does anything else write to it?')
end
if is_lower(token, highest) then
    return redis.error_reply('STALE a newer leader has written with token ' .. highest)
end
redis.call('SET', KEYS[1], token)
redis.call('SET', KEYS[2], ARGV[2])
return redis.status_reply('OK')
