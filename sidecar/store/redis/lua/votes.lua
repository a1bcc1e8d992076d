-- One request to a node of Redlock, see store/redis/locks_records/node_work.h. KEYS[2] is the table
-- of sidecars that use this server alone. It is only read, and its name is the channel for turns.
-- These fields differ from those in read.lua:
--   s:ID      BEAT LEASE_MS STAMP_MS NODES IDENTITY, with our own time of the beat
--   l:NAME    "SLOT:ID:SINCE_MS/SLOTS" for each holder, then "TICKET@ID/SLOTS" for each waiter
--   plain     a digest of the sessions in KEYS[2], and our time when it last changed
-- NODES has eight hex digits for each node of the sidecar's list. ARGV[8] is "FIRST_SLOT NODES
-- IDENTITY", and the change of a waiter ends in "@TICKET". Only changes that take have a result.
local now_ms = string.sub(now_text, 1, -4)
local first_slot, our_nodes, our_identity = match(ARGV[8], '^(%d+) (%x+) (.*)$')
local has_suspects = find(ARGV[9], '?', 1, true)

-- Locks ------------------------------------------------------------------------------------------

-- Returns the lock without this session's place, and without its slots that are not in `keep`.
-- That has a digit for each slot: a claim with another number of slots is left over from an earlier
-- grant. Two sessions may claim one slot. Words that gavel did not write stay where they are.
local function parse_lock(text, session, keep)
  local lock = {holders = {}, waiters = {}, damage = {}, taken = {}, own = {}, used = 0}
  for word in string.gmatch(text or '', '[^ ]+') do
    local id, slots = match(word, '^%d+@([0-9a-f]+)/([1-9]%d?)$')
    local slot
    if not id then
      slot, id, slots = match(word, '^(%d%d?):([0-9a-f]+):%d+/([1-9]%d?)$')
    end
    slot, slots = slot and tonumber(slot), slots and tonumber(slots)
    if not id or #id ~= ID_DIGITS or slots > SLOTS_MAX or (slot and slot >= slots) then
      lock.damage[#lock.damage + 1] = word
    elseif slot and (id ~= session or (slots == #keep and string.sub(keep, slot + 1, slot + 1) == '1')) then
      lock.holders[#lock.holders + 1] = word
      lock.used = lock.used + (lock.taken[slot] and 0 or 1)
      lock.taken[slot] = true
      lock.own[slot] = lock.own[slot] or id == session
    elseif id ~= session then
      lock.waiters[#lock.waiters + 1] = word
    end
  end
  return lock
end

local function slots_of(word)
  return tonumber(match(word, '/(%d+)$', -3))
end

local function put_lock(field, lock, except)
  local parts, before, waiters = {}, texts[field], lock.waiters
  for _, words in ipairs({lock.holders, waiters, lock.damage}) do
    parts[#parts + 1] = #words > 0 and concat(words, ' ') or nil
  end
  put(field, #parts > 0 and concat(parts, ' '))
  if #waiters == 0 or texts[field] == before then
    return
  end
  for i = 1, math.min(slots_of(lock.holders[1] or waiters[1]) - lock.used, #waiters) do
    local id = match(waiters[i], '@(%x+)')
    if id ~= except then
      turns[#turns + 1] = id .. ' ' .. string.sub(field, 3)
    end
  end
end

local function add_holder(lock, slot, slots)
  lock.holders[#lock.holders + 1] = concat({slot, ':', me, ':', now_ms, '/', slots})
  lock.used = lock.used + (lock.taken[slot] and 0 or 1)
  lock.taken[slot], lock.own[slot] = true, true
end

-- The number of waiters before this ticket. Lua compares strings by the server's locale, which might
-- differ between the nodes, so this compares numbers.
local function place_of(lock, ticket)
  for i = #lock.waiters, 1, -1 do
    local other, id = match(lock.waiters[i], '^(%d+)@(%x%x%x%x%x%x%x%x)')
    other = tonumber(other)
    if other < ticket or (other == ticket and tonumber(id, 16) < tonumber(string.sub(me, 1, 8), 16)) then
      return i
    end
  end
  return 0
end

-- A sidecar that has lost its link to this node lives on through the others, so nobody removes it. No
-- slot is kept for it after a lease of silence. If it returns, its ticket gives it its place back.
local function drop_silent_waiters(lock, free)
  local i = 1
  while i <= math.min(free, #lock.waiters) do
    local field = 's:' .. match(lock.waiters[i], '@(%x+)')
    if texts[field] == nil then
      read({field})
    end
    local lease, stamp = match(texts[field] or '', '^%d+ (%d+) (%d+) ')
    if lease and now_ms - stamp > tonumber(lease) then
      table.remove(lock.waiters, i)
    else
      i = i + 1
    end
  end
end

-- Another number of slots that a holder uses, or else the first waiter.
local function other_slots(lock, slots, ahead)
  local words = #lock.holders == 0 and ahead > 0 and {lock.waiters[1]} or lock.holders
  for _, word in ipairs(words) do
    if slots_of(word) ~= slots then
      return slots_of(word)
    end
  end
end

-- Waiters get one free slot each, in the order of their tickets. Anyone may take the rest.
local function grant(lock, slots, take, ahead)
  local free = slots - lock.used
  local share = ahead < free and math.min(take, math.max(free - #lock.waiters, 1)) or 0
  local slot = first_slot % slots
  for _ = 1, share do
    while lock.taken[slot] do
      slot = (slot + 1) % slots
    end
    add_holder(lock, slot, slots)
  end
  return share
end

local function format_result(lock, result, slots, ahead)
  local held, count = {}, 0
  for slot = 0, slots - 1 do
    held[slot + 1] = lock.own[slot] and '1' or '0'
  end
  for i = 1, has_suspects and #lock.holders + ahead or 0 do
    local id = match(lock.holders[i] or lock.waiters[i - #lock.holders], '[:@](%x+)')
    count = count + (find(ARGV[9], '?' .. id, 1, true) and 0 or 1)
  end
  return concat({result, slots, concat(held), count}, ' ')
end

local ours_alone, OURS_ALONE = '0:' .. me .. ':' .. now_ms .. '/1', '^0:' .. me .. ':%d+/1$'

-- Most changes take or release a lock with one slot that nobody else wants, and need no parsing.
local function change(field, wish)
  local text = texts[field]
  if not text and token < TOKEN_MAX and (wish == '1 1 0 ' or find(wish, '^1 1 1 @')) then
    put(field, ours_alone)
    return has_suspects and '0 1 1 1' or '0 1 1'
  elseif wish == '1 0 0 ' and (not text or find(text, OURS_ALONE)) then
    put(field, false)
    return nil
  end
  local slots, take, wait, keep, ticket = match(wish, '^(%d+) (%d+) (%d+) ([01]*)@?(%d*)$')
  slots, take, wait, ticket = tonumber(slots), tonumber(take), tonumber(wait), tonumber(ticket)
  local lock = parse_lock(text, me, keep .. string.rep('0', slots - #keep))
  -- A majority has granted these. Another claim to the slot stays too, because this request may be late.
  for position in string.gmatch(keep, '()1') do
    if not lock.own[position - 1] then
      add_holder(lock, position - 1, slots)
    end
  end
  if take > 0 then
    drop_silent_waiters(lock, slots - lock.used)
  end
  local ahead = ticket and place_of(lock, ticket) or #lock.waiters
  local other = other_slots(lock, slots, ahead)
  local result, granted = SERVED, 0
  if #lock.damage > 0 or token >= TOKEN_MAX then
    result = DAMAGED
  elseif other then
    result = OTHER_SLOTS
  else
    granted = grant(lock, slots, take, ahead)
  end
  if granted > 0 then
    ticket = ARGV[7] + 1
    ahead = place_of(lock, ticket)
  end
  if granted < wait then
    table.insert(lock.waiters, ahead + 1, concat({dec(ticket), '@', me, '/', slots}))
  end
  put_lock(field, lock, me)
  return take > 0 and format_result(lock, result, other or slots, ahead) or nil
end

-- Sessions ---------------------------------------------------------------------------------------

-- The locks that the request names are left to their changes, so that a holder keeps its time.
local function drop_other_claims()
  local named, cursor = {}, '0'
  for i = FIRST_CHANGE, #ARGV, 2 do
    named[ARGV[i]] = true
  end
  local function parse_unnamed(text, id, keep, field)
    return not named[field] and parse_lock(text, id, keep)
  end
  repeat
    cursor = drop_claims(me, cursor, parse_unnamed, put_lock)
  until cursor == '0'
end

local results = {}

local function step_session()
  local field, leaves = 's:' .. me, has('x')
  local beat, lease = parse_session(texts[field])
  local has_gap = beat < tonumber(ARGV[5])
  if not texts[field] and leaves then
    return 'done'
  elseif not texts[field] and ARGV[5] == '0' then
    if not add_session() then
      return 'full'
    end
  elseif lease == 0 or (has_gap and not leaves) then
    return 'gone'
  elseif beat >= tonumber(ARGV[4]) then
    return 'stale'
  elseif has('r') or has_gap then
    drop_other_claims()
  end
  put(field, concat({ARGV[4], ARGV[6], now_ms, our_nodes, our_identity}, ' '))
  for i = FIRST_CHANGE, #ARGV, 2 do
    results[#results + 1] = change(ARGV[i], ARGV[i + 1])
  end
  if #results > 0 and token < TOKEN_MAX then
    token, table_changed = token + 1, true
  end
  if leaves then
    delete_session(me)
  end
  return 'done'
end

local function step()
  if tonumber(ARGV[7]) > token then
    token, table_changed = tonumber(ARGV[7]), true
  end
  for id in string.gmatch(ARGV[9], '(%x+):') do
    remove_session(id, nil, parse_lock, put_lock)
  end
  return me ~= '' and step_session() or 'done'
end

-- Strangers --------------------------------------------------------------------------------------

-- Whether a majority of these nodes need not overlap one of ours.
local function is_far(nodes)
  local ours, apart = {}, #our_nodes / 8
  for node in string.gmatch(our_nodes, '........') do
    ours[node] = true
  end
  for node in string.gmatch(nodes, '........') do
    apart = apart + (ours[node] and -1 or 1)
  end
  return apart > 1
end

-- The sessions must have been read.
local function has_far_session()
  for _, id in ipairs(session_ids()) do
    local lease, stamp, nodes = match(texts['s:' .. id] or '', '^%d+ (%d+) (%d+) (%x+) ')
    if nodes and nodes ~= our_nodes and math.abs(now_ms - stamp) < tonumber(lease) and is_far(nodes) then
      return true
    end
  end
  return false
end

-- Nobody may be left to remove a dead session there, so only those count that keep changing.
local function has_plain_session(ids)
  local fields = {}
  for id in string.gmatch(ids, '................') do
    fields[math.min(#fields + 1, SESSIONS_MAX)] = 's:' .. id
  end
  if #fields == 0 then
    return false
  end
  local sessions = try('HMGET', KEYS[2], unpack(fields))
  for i = 1, #fields do
    sessions[i] = sessions[i] or ''
  end
  read({'plain'})
  local digest = redis.sha1hex(concat(sessions))
  local since = match(texts.plain or '', '^' .. digest .. ' (%d+)$') or now_ms
  put('plain', digest .. ' ' .. since)
  return math.abs(now_ms - since) < LEASE_MAX_MS
end

-- Tokens go on from those of that table, which may be ahead of the clock.
local function adopt_plain_token(text)
  local last = whole(match(text, '^gavel1 %x+ [01] (%d+) '), TOKEN_MAX)
  if last and last > token then
    token, table_changed = last, true
  end
end

-- The reply --------------------------------------------------------------------------------------

local verdict, sessions, strangers = in_epoch and step() or 'epoch', '', ''
if has('s') then
  local plain = try('HMGET', KEYS[2], 'table', 'sessions')
  adopt_plain_token(plain[1] or '')
  sessions = describe_sessions(false)
  strangers = (has_plain_session(plain[2] or '') or has_far_session()) and 'strangers' or ''
end
write(KEYS[2])
return reply_with(verdict, concat(results, '\n'), sessions, strangers)
