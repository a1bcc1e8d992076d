-- The start of locks.lua and votes.lua. It reads the server's identity, its time, and the fields
-- that the step names. KEYS[1] is the table of named locks, a hash with these fields:
--   table     gavel1 EPOCH OPEN TOKEN TICK SERVER
--   sessions  the IDs of all sessions, one after the other
--   s:ID      a session, see store/lock_text.h. A dead one has the cursor of its removal as identity
--   l:NAME    a lock
-- ARGV: letters for the flags, epoch, session, attempt, confirmed, lease, seen token, identity, the
-- removals and suspects as "ID:BEAT ... ?ID ...", and for each change its field and "SLOTS TAKE WAIT
-- KEEP". A set of slots is a row of 0 and 1. A listing has the field to list in place of the epoch.
local ARGV = ARGV -- a local is faster
local HASH, flags, me = KEYS[1], ARGV[1], ARGV[3]
local FIRST_CHANGE = 10
local UNPACK_MAX = 2000 -- unpack() has a limit
local find, match, sub, concat = string.find, string.match, string.sub, table.concat

local state = {server = '', replicas = '0'}
if not read_server(state) then
  return redis.error_reply('GAVELNOTMASTER the server is not a master')
end
local time = redis.pcall('TIME')
if time.err then
  time = must('TIME') -- slower, but it explains the error
end
local now_text = time[1] .. sub('00000' .. time[2], -6) -- in microseconds

local step_fields, field_count = {'table', 's:' .. me, ARGV[FIRST_CHANGE]}, 2
for i = FIRST_CHANGE, #ARGV, 2 do
  field_count = field_count + 1
  step_fields[field_count] = ARGV[i]
end
-- This may be an error. table.lua handles that, and reads the rest of a very long step.
local step_texts = redis.pcall('HMGET', HASH, unpack(step_fields, 1, math.min(field_count, UNPACK_MAX)))
