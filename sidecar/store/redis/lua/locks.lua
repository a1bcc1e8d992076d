-- One step in the table of named locks, by the rules of store/lock_table.c. read.lua describes the
-- key and the arguments. The key is also the name of the channel that tells waiters of their turn.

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

local minted = false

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
    if not add_session() then
      return 'full'
    end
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

local verdict, sessions = 'epoch', ''
if in_epoch then
  if ARGV[9] ~= '' then
    for id, beat in string.gmatch(ARGV[9], '(%x+):(%d+)') do
      remove_session(id, tonumber(beat), parse_lock, put_lock)
    end
  end
  verdict = me ~= '' and step_session() or 'done'
  sessions = has('s') and describe_sessions(false) or ''
end
write(HASH)
return reply_with(verdict, concat(results, '\n'), sessions, '')
