-- The global functions that need a charge or a check.
local globals, host, sandbox = ...
local charge, describe, refuse, sealed = host.charge, sandbox.describe, sandbox.refuse, sandbox.sealed
local rawget, rawset, setmetatable, tonumber, type, unpack = rawget, rawset, setmetatable, tonumber, type, unpack
local abs, pcall, select = math.abs, pcall, select

-- The interpreter's `pcall` reserves no room for its status after many results, which aborts a debug build. So they pass in a table.
local function packed(...) return select("#", ...), {...} end
local function call_packed(...) return packed((...)(select(2, ...))) end

-- The end of a limit cannot be caught. The error of a command becomes its text, as in Redis.
local function protected(...)
  local ok, outcome, results = pcall(call_packed, ...)
  if ok then return ok, unpack(results, 1, outcome) end
  local thrown, is_fatal = describe(outcome)
  if is_fatal then error(thrown, 0) end
  if type(thrown) == "table" and type(rawget(thrown, "err")) == "string" then return ok, thrown.err end
  return ok, thrown
end
globals.pcall = protected

-- The handler runs after the stack is unwound. The interpreter might call it without counting its instructions.
function globals.xpcall(body, handler)
  local function handled(ok, ...)
    if ok then return ok, ... end
    return ok, handler(...)
  end
  return handled(protected(body))
end

function globals.rawset(object, ...)
  if sealed[object] then refuse() end
  return rawset(object, ...)
end

function globals.setmetatable(object, metatable)
  if sealed[object] then refuse() end
  return setmetatable(object, metatable)
end

function globals.tonumber(...)
  local text = ...
  if type(text) == "string" and #text > 64 then charge(#text / 8) end
  return tonumber(...)
end

-- The interpreter computes the number of results in 32 bits, and has room for 7,997 of them.
function globals.unpack(list, first, last)
  if type(list) == "table" then
    local from = first and tonumber(first) or 1
    local to = last and tonumber(last) or #list
    if not (abs(from) <= 2 ^ 30 and abs(to) <= 2 ^ 30 and to - from < 7997) then host.raise("too many results to unpack") end
    if to - from > 16 then charge(to - from) end
  end
  return unpack(list, first, last)
end
