-- The globals of a script. This chunk receives the compiled script, the function that executes a command, the functions of
-- `libraries.rs`, and the libraries that earlier scripts have loaded. It returns the results of a protected call of the script.
local script, command, host, loaded = ...

local sealed = {}
local function refuse() error("Attempt to modify a readonly table", 2) end
local function readonly(index, metatable)
  local view = setmetatable({}, {__index = index, __newindex = refuse, __metatable = metatable or false})
  sealed[view] = true
  return view
end

-- These functions cost no more than the slowest instruction, and count as one. The libraries add the other globals.
local globals = {
  assert = assert, error = error, gcinfo = gcinfo, getmetatable = getmetatable, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, select = select, tostring = tostring, type = type,
  _VERSION = _VERSION, KEYS = KEYS, ARGV = ARGV,
}
globals._G = readonly(globals, readonly({}))

local sandbox = {command = command, describe = host.describe, readonly = readonly, refuse = refuse, sealed = sealed}
setmetatable(globals, {__index = function(_, name)
  local library = loaded[name] or {host.library(name)}
  local functions, define = library[1], library[2]
  if define then
    define(globals, functions, sandbox)
  elseif functions then
    globals[name] = readonly(functions)
  else
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end
  loaded[name] = library
  return globals[name]
end})

-- The methods of strings are the script's library, never the interpreter's.
local strings = getmetatable("")
strings.__index = readonly(function(_, name)
  strings.__index = globals.string
  return globals.string[name]
end)

local line
local function note_line(thrown)
  local is_known, found = pcall(host.line)
  line = is_known and found or nil
  return thrown
end

-- The tail call keeps this chunk out of the script's messages. Only one result passes, because `xpcall` has no room for many.
local function run() return setfenv(script, globals._G)() end
local ok, result = xpcall(function() return (run()) end, note_line)
if ok then return ok, result end
return ok, host.describe(result, line)
