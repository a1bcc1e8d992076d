-- What locks.lua and votes.lua share; the build puts it between read.lua and them. It has the
-- functions for the table and its sessions, answers a listing, and checks the epoch.
local ID_DIGITS, SLOTS_MAX, SESSIONS_MAX, LEASE_MAX_MS = 16, 64, 1000, 10000
local SCAN_COUNT, LIST_LOCKS, LIST_BYTES = 500, 1000, 64000
local SERVED, HELD_BACK, OTHER_SLOTS, DAMAGED = '0', '1', '2', '4'

local function has(flag)
  return find(flags, flag, 1, true) ~= nil
end

-- Nothing is written until the end. `texts` has each field that was read; false: there is none.
local texts, changed, turns, failure = {}, {}, {}, nil

local function refuse(...)
  failure = failure or redis.error_reply(concat({'GAVELLOCKS', ...}, ' '))
end

local function checked(command, reply)
  if not failed(reply) then
    return reply
  elseif wrong_type(reply) then
    refuse('key', HASH, 'was not written by gavel: delete it')
  elseif find(reply.err, 'GAVELREFUSED', 1, true) then
    refuse('locks need', command, 'in scripts: permit it with +' .. string.lower(command))
  else
    failure = failure or reply
  end
end

-- `reply` is that for the first UNPACK_MAX fields, if they have been requested already.
local function read(fields, reply)
  for from = 1, #fields, UNPACK_MAX do
    local to = math.min(from + UNPACK_MAX - 1, #fields)
    if from > 1 or not reply or failed(reply) then
      reply = try('HMGET', HASH, unpack(fields, from, to))
    end
    local values = checked('HMGET', reply) or {}
    for i = from, to do
      texts[fields[i]] = values[i - from + 1] or false
    end
  end
end

local function put(field, text)
  if texts[field] ~= text then
    texts[field], changed[field] = text, true
  end
end

-- Returns the next cursor, and fields and values in turn.
local function scan(cursor, count)
  local reply = checked('HSCAN', try('HSCAN', HASH, cursor, 'MATCH', 'l:*', 'COUNT', count))
  return unpack(reply or {'0', {}})
end

-- Sessions ---------------------------------------------------------------------------------------

-- Returns beat, lease and identity. One that can't be read counts as dead.
local function parse_session(text)
  local beat, lease, identity = match(text or '', '^(%d+) (%d+) ([ -~]*)$')
  beat, lease = whole(beat, CLOCK_MAX_US), whole(lease, LEASE_MAX_MS)
  if not beat or not lease then
    return 0, 0, ''
  end
  return beat, lease, identity
end

local function session_ids()
  local ids = {}
  if texts.sessions == nil then
    read({'sessions'})
  end
  for id in string.gmatch(texts.sessions or '', string.rep('[0-9a-f]', ID_DIGITS)) do
    if find(id, '[^0]') then
      ids[math.min(#ids + 1, SESSIONS_MAX)] = id
    end
  end
  return ids
end

-- Lists our session. Returns false if there is no room.
local function add_session()
  local ids = session_ids()
  if #ids >= SESSIONS_MAX then
    return false
  end
  scan('0', 1) -- a missing right must show now, not when a dead session has to go
  ids[#ids + 1] = me
  put('sessions', concat(ids))
  return true
end

local function delete_session(id)
  local others = {}
  for _, other in ipairs(session_ids()) do
    others[#others + 1] = other ~= id and other or nil
  end
  put('sessions', #others > 0 and concat(others))
  put('s:' .. id, false)
end

-- Takes a session out of a part of the locks, and returns the next cursor. The two functions read
-- and write a lock in the format of the script.
local function drop_claims(id, from, parse_lock, put_lock)
  local cursor, found = scan(from, SCAN_COUNT)
  for i = 1, #found, 2 do
    local name = found[i]
    if texts[name] == nil then
      texts[name] = found[i + 1]
    end
    local lock = texts[name] and find(texts[name], id, 1, true) and parse_lock(texts[name], id, '', name)
    if lock then
      put_lock(name, lock)
    end
  end
  return cursor
end

-- Until all locks have been seen, the session stays, marked as dead. `wanted_beat` may be nil.
local function remove_session(id, wanted_beat, parse_lock, put_lock)
  local field = 's:' .. id
  if texts[field] == nil then
    read({field})
  end
  local beat, lease, cursor = parse_session(texts[field])
  if lease ~= 0 and wanted_beat and beat ~= wanted_beat then
    return
  end
  -- A cursor has 64 bits, more than a number in Lua, so it is compared as text.
  local resumes = lease == 0 and find(cursor, '^%d+$') and
    (#cursor < 20 or (#cursor == 20 and cursor <= '18446744073709551615'))
  -- A server that hides its identity may be replaced unnoticed, so no cursor is kept for it.
  local hidden = state.server == ''
  cursor = resumes and not hidden and cursor or '0'
  repeat
    cursor = drop_claims(id, cursor, parse_lock, put_lock)
  until cursor == '0' or not hidden
  if cursor == '0' then
    delete_session(id)
  elseif texts[field] or find(concat(session_ids(), ' '), id, 1, true) then
    put(field, concat({dec(beat), '0', cursor}, ' '))
  end
end

-- Each server process scans in its own order, so the cursor of another one would skip some locks.
local function restart_removals()
  local fields = {}
  for i, id in ipairs(session_ids()) do
    fields[i] = 's:' .. id
  end
  read(fields)
  for _, field in ipairs(fields) do
    local beat = match(texts[field] or '', '^(%d+) 0 ')
    if beat then
      put(field, beat .. ' 0 0')
    end
  end
end

local function describe_sessions(with_identities)
  local ids, unread, lines = session_ids(), {}, {}
  for _, id in ipairs(ids) do
    unread[#unread + 1] = texts['s:' .. id] == nil and 's:' .. id or nil
  end
  read(unread)
  local room = with_identities and math.floor(LIST_BYTES / 2 / #ids) or 0
  for i, id in ipairs(ids) do
    local beat, lease, identity = parse_session(texts['s:' .. id])
    if with_identities and KEYS[2] then -- votes.lua keeps two more words there
      identity = match(identity, '^%d+ %x+ (.*)$') or ''
    end
    lines[i] = concat({id, '\n', dec(beat), ' ', lease, ' ',
      lease > 0 and string.sub(identity, 1, room) or '', '\n'})
  end
  return concat(lines)
end

-- The table --------------------------------------------------------------------------------------

read(step_fields, step_texts)
local epoch, open, token, tick, server = match(texts.table or '', '^gavel1 (%x+) ([01]) (%d+) (%d+) (.*)$')
token = whole(token or '0', TOKEN_MAX)
if texts.table and (not epoch or #epoch ~= ID_DIGITS or not token) then
  refuse('field table of', HASH, 'was not written by gavel: delete the key')
end
if failure then
  return failure
end
local table_changed = false

local function write(channel)
  if failure then
    return
  elseif table_changed then
    put('table', concat({'gavel1', epoch, open, dec(token), tick, server}, ' '))
  end
  local set, delete = {'HSET', HASH}, {'HDEL', HASH}
  for field in pairs(changed) do
    local text = texts[field]
    local list = text and set or delete
    list[#list + 1] = field
    list[#list + 1] = text or nil
  end
  local function in_parts(command)
    for i = 3, #command, UNPACK_MAX do
      local reply = try(command[1], HASH, unpack(command, i, math.min(i + UNPACK_MAX - 1, #command)))
      if failed(reply) then
        return reply
      end
    end
  end
  -- If only HSET were allowed, a removal would leave locks without a session, which nobody frees.
  checked('HDEL', in_parts(delete))
  -- A script that has deleted something may write although memory is full.
  local reply = not failure and in_parts(set)
  if reply and find(reply.err, 'OOM', 1, true) then
    try('HDEL', HASH, 'nothing')
    reply = in_parts(set)
  end
  checked('HSET', reply)
  for i = 1, failure and 0 or #turns do
    try('PUBLISH', channel, turns[i])
  end
end

local function reply_with(verdict, results, sessions, last)
  return failure or {'yes', dec(token), '0', now_text, state.server, state.replicas,
    verdict, epoch or '', open or '0', results, sessions, last}
end

-- A listing has the locks as lines of name and text.
if has('l') then
  local lines, bytes, cursor = {}, 0, '0'
  repeat
    local found
    if ARGV[2] ~= '' then
      read({ARGV[2]})
      found = texts[ARGV[2]] and {ARGV[2], texts[ARGV[2]]} or {}
    else
      cursor, found = scan(cursor, 100)
    end
    for i = 1, #found, 2 do
      local line = concat({string.sub(found[i], 3), '\n', found[i + 1], '\n'})
      bytes = bytes + #line
      if bytes > LIST_BYTES or #lines == LIST_LOCKS then
        return reply_with('partial', '', describe_sessions(true), concat(lines))
      end
      lines[#lines + 1] = line
    end
  until cursor == '0'
  return reply_with('done', '', describe_sessions(true), concat(lines))
end

local in_epoch = ARGV[2] == epoch
if not epoch or (state.server ~= '' and state.server ~= server) or (in_epoch and has('c')) then
  -- The time is part of it, so that a late copy of this step makes another one.
  local seed = concat({time[1], time[2], state.server, epoch or '', me, ARGV[4]}, ' ')
  epoch = '1' .. string.sub(redis.sha1hex(seed), 2, ID_DIGITS)
  open, tick, server, table_changed, in_epoch = '0', tick or '0', state.server, true, false
  restart_removals()
elseif in_epoch and open == '0' and has('o') then
  open, table_changed = '1', true
end
