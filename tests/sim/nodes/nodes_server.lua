-- As much of Redis as gavel's scripts need. nodes_server.c provides publish() and sha1hex().
local nodes, node, hidden, seconds, micros = {}, nil, false, '', ''
local VOTES, CELLS = 'gavel:{n}:votes', 'gavel:{n/e}:cells'
local commands = {}

local function hash(key)
  node.data[key] = node.data[key] or {}
  return node.data[key]
end

function commands.INFO()
  return not hidden and node.info
end

function commands.TIME()
  return {seconds, micros}
end

function commands.HMGET(key, ...)
  local fields, values = hash(key), {...}
  for i = 1, #values do
    values[i] = fields[values[i]] or false
  end
  return values
end

function commands.HSET(key, ...)
  local fields, words = hash(key), {...}
  for i = 1, #words, 2 do
    fields[words[i]] = words[i + 1]
  end
end

function commands.HDEL(key, ...)
  for _, field in ipairs({...}) do
    hash(key)[field] = nil
  end
end

-- In two parts, so that a removal takes several requests. A restart changes the order.
function commands.HSCAN(key, cursor)
  local found, first, last = {}, 'l:a', 'l:c'
  if node.starts % 2 == 0 then
    first, last = last, first
  end
  for _, field in ipairs(cursor == '0' and {first, 'l:b'} or {last}) do
    if hash(key)[field] then
      found[#found + 1] = field
      found[#found + 1] = hash(key)[field]
    end
  end
  return {cursor == '0' and hash(key)[last] and '1' or '0', found}
end

function commands.PUBLISH(_, text)
  publish(node.index, text)
end

redis = {
  sha1hex = sha1hex,
  error_reply = error,
  pcall = function(command, ...)
    if node.full and (command == 'HSET' or command == 'HDEL') then
      return {err = 'MISCONF the disk is full'}
    end
    return commands[command](...)
  end,
}

function run(script, index, ...)
  node = nodes[index]
  hidden, seconds, micros, KEYS, ARGV = ...
  return script()
end

-- What can happen to a node ----------------------------------------------------------------------

local verbs = {}

local function copy(data)
  local result = {}
  for key, value in pairs(data) do
    result[key] = type(value) == 'table' and copy(value) or value
  end
  return result
end

local function count(key, pattern)
  local found = 0
  for field in pairs(hash(key)) do
    found = found + (string.find(field, pattern) and 1 or 0)
  end
  return found
end

function verbs.restarts()
  node.starts = node.starts + 1
  node.info = '\nrole:master\nrun_id:' .. node.index .. 'x' .. node.starts .. '\nmaster_replid:r'
end

function verbs.saves()
  node.snapshot = copy(node.data)
end

-- Its table of locks is open.
function verbs.reset()
  node.starts, node.full = 0, false
  node.data = {[VOTES] = {table = 'gavel1 1000000000000000 1 0 0 ' .. node.index .. 'x1:r'}}
  verbs.restarts()
  verbs.saves()
end

function verbs.flushes()
  node.data = {}
end

function verbs.empties()
  verbs.flushes()
  verbs.restarts()
end

function verbs.reverts()
  node.data = copy(node.snapshot)
  verbs.restarts()
end

function verbs.fills()
  node.full = true
end

function verbs.recovers()
  node.full = false
end

-- Whether the sidecar with this name has a slot of any lock here.
function verbs.holds(name)
  for _, text in pairs(hash(VOTES)) do
    for id in string.gmatch(text, '%d:(%x+):%d+/') do
      if string.sub(hash(VOTES)['s:' .. id] or '', -1) == name then
        return 1
      end
    end
  end
end

-- KEY FIELD TEXT
function verbs.stores(argument)
  local key, field, text = string.match(argument, '^(%S+) (%S+) (.*)$')
  hash(key)[field] = text
end

function verbs.locks()
  return count(VOTES, '^l:')
end

function verbs.cells()
  return count(CELLS, '^%w')
end

function happen(index, verb, argument)
  nodes[index] = nodes[index] or {index = index}
  node = nodes[index]
  return verbs[verb](argument) or 0
end

collectgarbage('setpause', 400)
