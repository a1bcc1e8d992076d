-- One step in the table of named locks, by the rules of store/lock_table.c, or a listing. KEYS[1] is
-- a hash, and also the name of the channel that tells waiters of their turn. Its fields:
--   table     gavel1 EPOCH OPEN TOKEN TICK SERVER
--   sessions  the IDs of all sessions, one after the other
--   s:ID      a session, see store/lock_text.h. A dead one has the cursor of its removal as identity
--   l:NAME    a lock
-- ARGV: letters for the flags, epoch, session, attempt, confirmed, lease, seen token, identity, the
-- removals and suspects as "ID:BEAT ... ?ID ...", and for each change its field and "SLOTS TAKE WAIT
-- KEEP". A set of slots is a row of 0 and 1. A listing has the field to list in place of the epoch.
local HASH, flags, me = KEYS[1], ARGV[1], ARGV[3]
local FIRST_CHANGE, ID_DIGITS, SLOTS_MAX, SESSIONS_MAX, LEASE_MAX_MS = 10, 16, 64, 1000, 10000
local SCAN_COUNT, LIST_LOCKS, LIST_BYTES = 500, 1000, 64000
local SERVED, HELD_BACK, OTHER_SLOTS, DAMAGED = '0', '1', '2', '4'
local find, match, concat = string.find, string.match, table.concat

local function has(flag)
  return find(flags, flag, 1, true) ~= nil
end

local state = {}
if not read_server(state) then
  return redis.error_reply('GAVELNOTMASTER the server is not a master')
end
local time = must('TIME')
local now_text = time[1] .. string.sub('00000' .. time[2], -6) -- in microseconds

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

local function read(fields)
  local values = #fields > 0 and checked('HMGET', try('HMGET', HASH, unpack(fields))) or {}
  for i = 1, #fields do
    texts[fields[i]] = values[i] or false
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

-- Locks ------------------------------------------------------------------------------------------

-- Returns the lock without this session's slots that are not in `keep`; nil if it is damaged.
local function parse_lock(text, session, keep)
  local lock = {slots = 0, holders = {}, taken = {}, waiters = {}}
  for word in string.gmatch(text or '', '[^ ]+') do
    local slot, holder = match(word, '^(%d%d?):([0-9a-f]+):%d+$')
    slot = tonumber(slot)
    if lock.slots == 0 then
      lock.slots = whole(word, SLOTS_MAX)
      if not lock.slots or lock.slots == 0 then
        return nil
      end
    elseif slot and slot < lock.slots and not lock.taken[slot] and #holder == ID_DIGITS then
      if holder ~= session or string.sub(keep, slot + 1, slot + 1) == '1' then
        lock.holders[#lock.holders + 1] = word
        lock.taken[slot] = holder
      end
    elseif #word ~= ID_DIGITS or not find(word, '^[0-9a-f]+$') then
      return nil
    elseif word == session then
      lock.ahead = #lock.waiters -- it is listed, but not kept in `waiters`
    else
      lock.waiters[#lock.waiters + 1] = word
    end
  end
  return lock
end

local function put_lock(field, lock, except)
  local holders, waiters, before = lock.holders, lock.waiters, texts[field]
  local text = #holders + #waiters > 0 and tostring(lock.slots)
  text = #holders > 0 and text .. ' ' .. concat(holders, ' ') or text
  text = #waiters > 0 and text .. ' ' .. concat(waiters, ' ') or text
  put(field, text)
  for i = 1, text ~= before and math.min(lock.slots - #holders, #waiters) or 0 do
    if waiters[i] ~= except then
      turns[#turns + 1] = waiters[i] .. ' ' .. string.sub(field, 3)
    end
  end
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

local function delete_session(id)
  local others = {}
  for _, other in ipairs(session_ids()) do
    others[#others + 1] = other ~= id and other or nil
  end
  put('sessions', #others > 0 and concat(others))
  put('s:' .. id, false)
end

-- A cursor has 64 bits, more than a number in Lua, so it is compared as text.
local function is_cursor(text)
  return find(text, '^%d+$') and (#text < 20 or (#text == 20 and text <= '18446744073709551615'))
end

-- Goes through a part of the locks. Until it has seen all, the session stays, marked as dead.
local function remove_session(id, wanted_beat)
  local field = 's:' .. id
  if texts[field] == nil then
    read({field})
  end
  local beat, lease, cursor = parse_session(texts[field])
  if lease ~= 0 and beat ~= wanted_beat then
    return
  end
  local found
  cursor, found = scan(lease == 0 and is_cursor(cursor) and cursor or '0', SCAN_COUNT)
  for i = 1, #found, 2 do
    local name = found[i]
    if texts[name] == nil then
      texts[name] = found[i + 1]
    end
    local lock = texts[name] and find(texts[name], id, 1, true) and parse_lock(texts[name], id, '')
    if lock then
      put_lock(name, lock)
    end
  end
  if cursor == '0' then
    delete_session(id)
  elseif texts[field] or find(concat(session_ids(), ' '), id, 1, true) then
    put(field, concat({dec(beat), '0', cursor}, ' '))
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
    lines[i] = concat({id, '\n', dec(beat), ' ', lease, ' ',
      lease > 0 and string.sub(identity, 1, room) or '', '\n'})
  end
  return concat(lines)
end

-- The table --------------------------------------------------------------------------------------

local first = {'table', 's:' .. me}
for i = FIRST_CHANGE, #ARGV, 2 do
  first[#first + 1] = ARGV[i]
end
read(first)
local epoch, open, token, tick, server = match(texts.table or '', '^gavel1 (%x+) ([01]) (%d+) (%d+) (.*)$')
token = whole(token or '0', TOKEN_MAX)
if texts.table and (not epoch or #epoch ~= ID_DIGITS or not token) then
  refuse('field table of', HASH, 'was not written by gavel: delete the key')
end
if failure then
  return failure
end
local table_changed, minted = false, false

local function mint()
  if minted then
    return SERVED
  end
  local now = string.sub(now_text, 1, -3)
  if (open ~= '1' and not has('e')) or now == tick then
    return HELD_BACK
  end
  local next_token = math.max(token + 1, ARGV[7] + 1, tonumber(now))
  if next_token > TOKEN_MAX then
    return DAMAGED
  end
  token, tick, minted, table_changed = next_token, now, true, true
  return SERVED
end

local holder_end = ':' .. me .. ':' .. string.sub(now_text, 1, -4)
local ours_alone, OURS_ALONE = '1 0' .. holder_end, '^1 0:' .. me .. ':%d+$'

-- Waiters get one free slot each, first come first served. Anyone may take the rest.
local function serve(lock, take, wait)
  local free, others = lock.slots - #lock.holders, #lock.waiters
  local ahead, granted, result = lock.ahead or others, 0, SERVED
  if ahead < free then
    result = mint()
  end
  if ahead < free and result == SERVED then
    local share, slot = math.min(take, math.max(free - others, 1)), 0
    ahead = others
    while granted < share do
      if not lock.taken[slot] then
        lock.holders[#lock.holders + 1] = slot .. holder_end
        lock.taken[slot] = me
        granted = granted + 1
      end
      slot = slot + 1
    end
  end
  if granted < wait and result ~= DAMAGED then
    table.insert(lock.waiters, ahead + 1, me)
  end
  return result
end

local has_suspects = find(ARGV[9], '?', 1, true)

local function count_ahead(lock)
  local count = 0
  for _, id in pairs(lock.taken) do
    count = count + (find(ARGV[9], '?' .. id, 1, true) and 0 or 1)
  end
  for _, id in ipairs(lock.waiters) do
    if id == me then
      break
    end
    count = count + (find(ARGV[9], '?' .. id, 1, true) and 0 or 1)
  end
  return count
end

-- Returns "RESULT SLOTS HELD", and " AHEAD" if there are suspects. Most changes take or release a lock
-- with one slot that nobody else wants. They need no parsing, which would be most of the work.
local function change(field, wish)
  local text = texts[field]
  if not text and (wish == '1 1 1 ' or wish == '1 1 0 ') and mint() == SERVED then
    put(field, ours_alone)
    return has_suspects and '0 1 1 1' or '0 1 1'
  elseif text and wish == '1 0 0 ' and find(text, OURS_ALONE) then
    put(field, false)
    return '0 1 '
  end
  local slots, take, wait, keep = match(wish, '^(%d+) (%d+) (%d+) (.*)$')
  local lock, result, held = parse_lock(text, me, keep), SERVED, ''
  if not lock then
    return DAMAGED .. ' 0 '
  end
  slots = tonumber(slots)
  if slots ~= lock.slots and #lock.holders + #lock.waiters == 0 then
    lock.slots, lock.ahead = slots, nil
  end
  if take ~= '0' then
    result = slots == lock.slots and serve(lock, tonumber(take), tonumber(wait)) or OTHER_SLOTS
  end
  put_lock(field, lock, me)
  for slot = 0, #lock.holders > 0 and lock.slots - 1 or -1 do
    held = held .. (lock.taken[slot] == me and '1' or '0')
  end
  return result .. ' ' .. lock.slots .. ' ' .. held .. (has_suspects and ' ' .. count_ahead(lock) or '')
end

local results = {}

local function step_session()
  local field = 's:' .. me
  local beat, lease, identity = parse_session(texts[field])
  if not texts[field] and ARGV[5] == '0' and #ARGV > FIRST_CHANGE then
    local ids = session_ids()
    if #ids >= SESSIONS_MAX then
      return 'full'
    end
    scan('0', 1) -- a missing right must show now, not when a dead session has to go
    ids[#ids + 1] = me
    put('sessions', concat(ids))
    lease, identity = tonumber(ARGV[6]), ARGV[8]
  end
  if lease == 0 or beat < tonumber(ARGV[5]) then
    return 'gone'
  elseif beat >= tonumber(ARGV[4]) then
    return 'stale'
  end
  put(field, concat({ARGV[4], lease, identity}, ' '))
  for i = FIRST_CHANGE, #ARGV, 2 do
    results[#results + 1] = change(ARGV[i], ARGV[i + 1])
  end
  if has('x') then
    delete_session(me)
  end
  return 'done'
end

local function step()
  if not epoch or (state.server ~= '' and state.server ~= server) or (has('c') and ARGV[2] == epoch) then
    -- The time is part of it, so that a late copy of this step makes another one.
    local seed = concat({time[1], time[2], state.server, epoch or '', me, ARGV[4]}, ' ')
    epoch = '1' .. string.sub(redis.sha1hex(seed), 2, ID_DIGITS)
    open, tick, server, table_changed = '0', tick or '0', state.server, true
    return 'epoch'
  elseif ARGV[2] ~= epoch then
    return 'epoch'
  elseif open == '0' and has('o') then
    open, table_changed = '1', true
  end
  for id, beat in string.gmatch(ARGV[9], '(%x+):(%d+)') do
    remove_session(id, tonumber(beat))
  end
  return me ~= '' and step_session() or 'done'
end

local function write()
  local set, delete = {'HSET', HASH}, {'HDEL', HASH}
  for field in pairs(changed) do
    local text = texts[field]
    local list = text and set or delete
    list[#list + 1] = field
    list[#list + 1] = text or nil
  end
  local function in_parts(command)
    for i = 3, #command, 2000 do
      local reply = try(command[1], HASH, unpack(command, i, math.min(i + 1999, #command)))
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
    try('PUBLISH', HASH, turns[i])
  end
end

-- Returns the locks as lines of name and text, and whether that is all.
local function list_locks()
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
        return concat(lines), false
      end
      lines[#lines + 1] = line
    end
  until cursor == '0'
  return concat(lines), true
end

local verdict, sessions, locks = 'done', '', ''
if has('l') then
  local complete
  locks, complete = list_locks()
  verdict, sessions = complete and 'done' or 'partial', describe_sessions(true)
else
  verdict = step()
  sessions = has('s') and verdict ~= 'epoch' and describe_sessions(false) or ''
  if table_changed then
    put('table', concat({'gavel1', epoch, open, dec(token), tick, server}, ' '))
  end
  if not failure then
    write()
  end
end
return failure or {'yes', dec(token), '0', now_text, state.server, dec(state.replicas),
  verdict, epoch or '', open or '0', concat(results, '\n'), sessions, locks}
