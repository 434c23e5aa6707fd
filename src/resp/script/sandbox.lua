-- The environment of a script. It receives the compiled script, the function that executes a command, and those of `libraries.rs`,
-- and returns the results of a protected call of the script.
local script, command, host = ...
local G, raw_pcall, error, type, select, tostring = _G, pcall, error, type, select, tostring
local setfenv, setmetatable, raw_unpack, charge = setfenv, setmetatable, unpack, host.charge

-- These load code, reach other environments, or run code that the count of instructions does not see.
for _, name in ipairs {"load", "loadstring", "loadfile", "dofile", "getfenv", "setfenv", "newproxy", "coroutine", "print", "collectgarbage"} do
  G[name] = nil
end
string.dump = nil

-- The end of the instructions cannot be caught. The error of a command becomes its text, as in Redis.
local function caught(ok, ...)
  if ok then return ok, ... end
  charge(10)
  local thrown = ...
  if type(thrown) == "table" and type(thrown.err) == "string" then return ok, thrown.err end
  if type(thrown) == "userdata" then return ok, tostring(thrown) end
  return ok, thrown
end
function pcall(...) return caught(raw_pcall(...)) end
function xpcall(body, handler)
  local function handled(ok, ...)
    if ok then return ok, ... end
    return ok, handler(...)
  end
  return handled(caught(raw_pcall(body)))
end

-- The interpreter trusts these numbers, and recurses for each element of a pattern.
local function is_place(number) return number == nil or number + 0 >= -2 ^ 30 and number + 0 <= 2 ^ 30 end
function unpack(list, first, last)
  if not (is_place(first) and is_place(last)) then error("too many results to unpack", 2) end
  return raw_unpack(list, first, last)
end
local raw_rep = string.rep
function string.rep(text, count)
  charge(count / 8)
  return raw_rep(text, count)
end
local raw_find = string.find
for _, name in ipairs {"find", "match", "gmatch", "gsub"} do
  local search = string[name]
  string[name] = function(text, pattern, third, ...)
    local mode, from = name, 0
    if name == "find" or name == "match" then
      if not is_place(third) then error("the position is out of range", 2) end
      from = math.modf(third or 1)
      from = math.max(0, from < 0 and from + string.len(text) or from - 1)
    end
    if name == "find" and (... or not raw_find(pattern, "^[^%z]-[%^$*+?.([%%-]")) then mode = "plain" end
    if mode ~= "plain" and string.len(pattern) > 256 then error("pattern too complex", 2) end
    local matches = host.search(mode, text, pattern, from)
    if name == "gsub" and type(third) == "string" then charge(matches * #third / 8) end
    return search(text, pattern, third, ...)
  end
end

-- These would compare or call for ever within one instruction.
local raw_sort = table.sort
function table.sort(list, is_less)
  return raw_sort(list, function(a, b)
    if is_less then return (is_less(a, b)) end
    return a < b
  end)
end
string.gfind, table.foreach, table.foreachi = nil, nil, nil

-- The time of a script is the count of its instructions.
os = {clock = function() return charge(0) / 2e7 end}

function math.randomseed(seed) host.random(seed + 0) end
function math.random(low, high)
  if not low then return host.random() end
  if not high then low, high = 1, low end
  if low > high then error("bad argument to 'random' (interval is empty)", 2) end
  return low + math.floor(host.random() * (high - low + 1))
end

local function nothing() end
redis = {
  pcall = command, sha1hex = host.sha1hex, log = nothing, set_repl = nothing,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3, REPL_ALL = 3, REDIS_VERSION = "7.2.4", REDIS_VERSION_NUM = 0x070204,
}
function redis.call(...)
  local reply = command(...)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end
function redis.status_reply(text) return {ok = text} end
function redis.error_reply(text)
  text = text:gsub("^-", "")
  return {err = text:find(" ", 1, true) and text or "ERR " .. text}
end
function redis.replicate_commands() return true end
function redis.setresp(version)
  if version ~= 2 then error("scripts get the replies of RESP2 only", 2) end
end

cjson = {encode = host.json_encode, decode = host.json_decode, null = host.null}
cmsgpack = {}
function cmsgpack.unpack_limit(text, limit, offset)
  local values, count = {}, 0
  offset = offset or 0
  while count < limit and offset < #text do
    count = count + 1
    values[count], offset = host.unpack(text, offset)
  end
  return offset < #text and offset or -1, raw_unpack(values, 1, count)
end
function cmsgpack.unpack_one(text, offset) return cmsgpack.unpack_limit(text, 1, offset) end
function cmsgpack.unpack(text) return select(2, cmsgpack.unpack_limit(text, #text)) end
function cmsgpack.pack(...)
  local parts = {...}
  for place = 1, select("#", ...) do parts[place] = host.pack(parts[place]) end
  return table.concat(parts)
end

bit = {}
for _, name in ipairs {"band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror"} do
  bit[name] = function(number, ...)
    number = host.bits("bor", number, 0)
    for _, other in ipairs {...} do number = host.bits(name, number, other) end
    return number
  end
end
function bit.tobit(number) return bit.bor(number) end
function bit.bnot(number) return bit.bxor(number, -1) end
function bit.bswap(number) return host.bits("bswap", number, 0) end
function bit.tohex(number, digits)
  digits = digits or 8
  local text = (digits < 0 and "%08X" or "%08x"):format(bit.tobit(number) % 2 ^ 32)
  return text:sub(9 - math.min(8, math.abs(digits)))
end

local function refuse() error("Attempt to modify a readonly table", 2) end
local sealed = {}
local function readonly(index, metatable)
  local view = setmetatable({}, {__index = index, __newindex = refuse, __metatable = metatable or false})
  sealed[view] = true
  return view
end
function G.setmetatable(object, metatable)
  if sealed[object] then refuse() end
  return setmetatable(object, metatable)
end
redis, cjson, cmsgpack, bit = readonly(redis), readonly(cjson), readonly(cmsgpack), readonly(bit)
server = redis
local globals = readonly(function(_, name)
  local value = G[name]
  if value == nil then error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end
  return value
end, readonly({}))
G._G = globals
return raw_pcall(setfenv(script, globals))
