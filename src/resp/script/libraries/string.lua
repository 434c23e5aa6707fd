-- The library `string`.
local globals, host = ...
local charge, charge_arguments, next_match = host.charge, host.charge_arguments, host.next_match
local select, tonumber, type = select, tonumber, type
local byte, char, format, lower, rep = string.byte, string.char, string.format, string.lower, string.rep
local reverse, sub, upper = string.reverse, string.sub, string.upper

-- The longest text for which the instructions of a function here are charge enough.
local SHORT_BYTES = 64

-- The function `len` is the instruction `#`.
local library = {find = host.find, len = string.len, match = host.match}
globals.string = library

local function is_long(text) return type(text) == "string" and #text > SHORT_BYTES end

-- Returns the number of bytes between two places of a text. Negative places count from its end.
local function span(text, first, last)
  if first < 0 then first = first + #text + 1 end
  if last < 0 then last = last + #text + 1 end
  return (last < #text and last or #text) - (first > 1 and first or 1) + 1
end

function library.lower(text)
  if is_long(text) then charge(#text / 8) end
  return lower(text)
end

function library.upper(text)
  if is_long(text) then charge(#text / 8) end
  return upper(text)
end

function library.reverse(text)
  if is_long(text) then charge(#text / 8) end
  return reverse(text)
end

function library.sub(text, first, last)
  if first ~= last and is_long(text) then
    local bytes = span(text, tonumber(first) or 1, tonumber(last) or -1)
    if bytes > SHORT_BYTES then charge(bytes / 64) end
  end
  return sub(text, first, last)
end

-- The interpreter has room for 7,997 results.
function library.byte(text, first, last)
  if last and first ~= last and is_long(text) then
    local bytes = span(text, tonumber(first) or 1, tonumber(last) or 1)
    if bytes > 7997 then host.raise("stack overflow (string slice too long)") end
    charge(bytes)
  end
  return byte(text, first, last)
end

function library.char(...)
  if select("#", ...) > 2 then charge_arguments(...) end
  return char(...)
end

function library.format(...)
  charge_arguments(...)
  return format(...)
end

-- The interpreter reads the count in 32 bits, so a negative one could become large.
function library.rep(text, count)
  local times = tonumber(count)
  if times then
    count = times > 0 and times or 0
    charge(count * (type(text) == "string" and #text > 0 and #text or 1) / 8)
  end
  return rep(text, count)
end

local function as_text(value, position, name)
  if type(value) == "string" or type(value) == "number" then return value .. "" end
  error(format("bad argument #%d to '%s' (string expected, got %s)", position, name, type(value)))
end

function library.gmatch(text, pattern)
  text = as_text(text, 1, "gmatch")
  pattern = as_text(pattern, 2, "gmatch")
  local from = 0
  local function captures(start, finish, ...)
    if not start then return end
    from = finish > start and finish or start + 1
    return ...
  end
  return function() return captures(next_match(text, pattern, from, false)) end
end

local function replaced(replacement, start, finish, ...)
  if not start then return end
  if type(replacement) == "table" then return start, finish, replacement[...] end
  return start, finish, (replacement(...))
end

-- The number of parts of a result that are joined at a time. A part takes more memory than its bytes.
local PARTS_MAX = 1024

-- A function or a table is asked from here, so that its work is counted and no buffer is held on the thread's stack meanwhile.
function library.gsub(text, pattern, replacement, most)
  if type(replacement) ~= "function" and type(replacement) ~= "table" then
    return host.gsub(text, pattern, replacement, most)
  end
  text = as_text(text, 1, "gsub")
  pattern = as_text(pattern, 2, "gsub")
  most = most and most + 0 or #text + 1
  local is_anchored = byte(pattern) == byte("^")
  local joined = {}
  local parts = {}
  local count = 0
  local copied = 0
  local from = 0
  while count + 1 <= most do
    local start, finish, value = replaced(replacement, next_match(text, pattern, from, true))
    if not start then break end
    count = count + 1
    if value then
      if type(value) ~= "string" and type(value) ~= "number" then error("invalid replacement value (a " .. type(value) .. ")") end
      if start > copied then parts[#parts + 1] = sub(text, copied + 1, start) end
      parts[#parts + 1] = value
      copied = finish
    end
    if #parts >= PARTS_MAX then
      joined[#joined + 1] = host.concat(parts)
      parts = {}
    end
    if is_anchored then break end
    from = finish > start and finish or start + 1
  end
  parts[#parts + 1] = sub(text, copied + 1)
  joined[#joined + 1] = host.concat(parts)
  return joined[2] and host.concat(joined) or joined[1], count
end
