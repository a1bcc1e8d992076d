-- A shortcut for the usual step, in which a live session takes and releases locks that have one slot
-- and that nobody else wants. Redis defines a script's functions anew in each call, so this comes
-- before those of table.lua and locks.lua. It must reply and store exactly what they would, which
-- tests/e2e/store/redis/test_redis_uncontended.py checks. Each `break` leaves the whole step to them.
-- Numbers stay text. They are compared by subtracting them, which costs half as much as tonumber().
repeat
  local epoch, attempt, confirmed, lease, seen_token = ARGV[2], ARGV[4], ARGV[5], ARGV[6], ARGV[7]
  local table_text, session = step_texts[1], step_texts[2]
  if (flags ~= '' and flags ~= 'e') or ARGV[9] ~= '' or not table_text or not session then
    break
  end

  -- Each change takes a free lock, or releases one that only we use.
  local holder = '1 0:' .. me .. ':'
  local ours_alone = holder .. sub(now_text, 1, -4)
  local set, delete, results = {}, {}, {}
  local set_count, delete_count, released = 0, 0, nil
  for i = 1, field_count - 2 do
    local field, text, wish = step_fields[i + 2], step_texts[i + 2], ARGV[FIRST_CHANGE + 2 * i - 1]
    if text == false and (wish == '1 1 1 ' or wish == '1 1 0 ') then
      set[set_count + 1] = field
      set[set_count + 2] = ours_alone
      set_count = set_count + 2
      results[i] = '0 1 1'
    elseif text and wish == '1 0 0 ' then
      -- Locks that were taken together have the same text, so it is checked once.
      if text ~= released and (sub(text, 1, #holder) ~= holder or not find(text, '^%d+$', #holder + 1)) then
        break
      end
      released = text
      delete_count = delete_count + 1
      delete[delete_count] = field
      results[i] = '0 1 '
    else
      break
    end
  end
  if #results < field_count - 2 then
    break
  end

  -- The table is open, in the caller's epoch, and from this server. Its token came from the clock,
  -- so it equals the tick, and with 14 digits it is below TOKEN_MAX.
  local head = 'gavel1 ' .. epoch .. ' 1 '
  local token = match(table_text, '^[1-9]%d*', #head + 1)
  if not token or #token > 14 or table_text ~= head .. token .. ' ' .. token .. ' ' .. state.server then
    break
  end

  -- The session is alive, and its last step is the one that the caller has confirmed.
  local beat_and_lease = confirmed .. ' ' .. lease .. ' '
  local identity = match(session, '^[ -~]*$', #beat_and_lease + 1)
  if not identity or session ~= beat_and_lease .. identity or attempt - confirmed <= 0 then
    break
  end

  -- The clock is ahead of all tokens, so it gives the next one.
  if set_count > 0 then
    local now = sub(now_text, 1, -3)
    if #now > 14 or now - token <= 0 or (seen_token ~= token and now - seen_token <= 0) then
      break
    end
    token = now
    set[set_count + 1] = 'table'
    set[set_count + 2] = head .. token .. ' ' .. token .. ' ' .. state.server
  end

  -- If a write fails, write() in table.lua repeats both and handles the error.
  if delete_count > 0 and failed(redis.pcall('HDEL', HASH, unpack(delete))) then
    break
  end
  session = attempt .. ' ' .. lease .. ' ' .. identity
  if failed(redis.pcall('HSET', HASH, step_fields[2], session, unpack(set))) then
    break
  end
  return {'yes', token, '0', now_text, state.server, state.replicas,
    'done', epoch, '1', concat(results, '\n'), '', ''}
until true
