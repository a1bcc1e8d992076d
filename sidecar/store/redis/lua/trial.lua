-- Finds out whether this user may run the commands of one part of gavel, and changes nothing. A server
-- checks the right to a command before its arguments, so each write gets invalid or harmless ones.
-- KEYS are the lease and the record of an election, or else the hash of the part. ARGV[1] is the
-- number of enum store_trial. Replies like records.lua for one missing record.
local ELECTION, LOCKS = '1', '3'

local state = {}
if not read_server(state) then
  return redis.error_reply('GAVELNOTMASTER the server is not a master')
end
state.now_us = tonumber(must('TIME')[1]) * 1000000

local failure
local function need(...)
  local reply = try(...)
  if failed(reply) and not wrong_type(reply) and not string.find(reply.err, '^ERR') then
    failure = failure or reply
  end
  return reply
end

local hash = KEYS[#KEYS]
need('HMGET', hash, '')
need('HSET', hash, '', '', 'a field without a value')
if ARGV[1] == ELECTION then
  need('PTTL', LEASE)
  need('SET', LEASE, '', 'no option')
  need('PEXPIRE', LEASE, 'no number')
  need('PEXPIREAT', LEASE, 'no number')
  if not need('GET', LEASE) then
    need('DEL', LEASE)
  end
else
  need('HDEL', hash, '')
end
if ARGV[1] == LOCKS then
  need('HSCAN', hash, '0', 'COUNT', '1')
end
return failure or answer('yes', state, 0, 0, '0', '')
