-- Reads or replaces the cells of jobs on a node of Redlock, see store/redlock/jobs/caspaxos.h. KEYS[1] is
-- a hash with a field for each cell, and KEYS[2] that of records.lua, which is only read. ARGV has
-- three members per cell: its name, the text it must have now or 'read', and its new text. An empty
-- text stands for no cell. Returns a result, the cell and the plain record for each.
local CELL_MAX, PLAIN_MAX = 544, 500
local FOUND, WRITTEN, DAMAGED = '1', '2', '3'
-- The time of the first write. A flushed server keeps its identity, but gets another one of these.
local BIRTH = '.birth'

local state = {}
if not read_server(state) then
  return redis.error_reply('GAVELNOTMASTER the server is not a master')
end
local time = must('TIME')
local now_us = time[1] * 1000000 + time[2]

local function is_valid(text, max)
  return #text <= max and string.find(text, '^[ -~]+$') ~= nil
end

local names = {}
for i = 1, #ARGV, 3 do
  names[#names + 1] = ARGV[i]
end
local cells = try('HMGET', KEYS[1], BIRTH, unpack(names))
if wrong_type(cells) then
  return redis.error_reply('GAVELRECORD key ' .. KEYS[1] .. ' was not written by gavel: delete it')
elseif failed(cells) then
  return cells
end
local birth = whole(cells[1], TOKEN_MAX)
local plains = ARGV[2] == 'read' and try('HMGET', KEYS[2], unpack(names)) or {}

local words = {'yes', '0', '0', dec(now_us), state.server, state.replicas}
local set, delete = {}, {}
for i, name in ipairs(names) do
  local cell, plain, expected, text = cells[i + 1], plains[i], ARGV[3 * i - 1], ARGV[3 * i]
  local result = WRITTEN
  if cell and not is_valid(cell, CELL_MAX) then
    result = DAMAGED
  elseif expected == 'read' or expected ~= (cell or '') then
    result = FOUND
  elseif text == '' then
    delete[#delete + 1] = name
  else
    set[#set + 1] = name
    set[#set + 1] = text
  end
  words[#words + 1] = result
  words[#words + 1] = result == FOUND and expected == 'read' and cell or ''
  words[#words + 1] = plain and is_valid(plain, PLAIN_MAX) and plain or ''
end

local reply = #delete > 0 and try('HDEL', KEYS[1], unpack(delete))
if #set > 0 and not failed(reply) then
  birth = birth or now_us % TOKEN_MAX
  reply = try('HSET', KEYS[1], BIRTH, dec(birth), unpack(set))
end
words[2] = dec(birth or 0)
return failed(reply) and reply or words
