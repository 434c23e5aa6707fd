-- The library `redis`, which Valkey calls `server`.
local globals, host, sandbox = ...
local command, type = sandbox.command, type

local function nothing() end
local redis = {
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
  if type(text) ~= "string" then error("wrong number or type of arguments") end
  host.charge(#text / 8)
  if string.sub(text, 1, 1) == "-" then text = string.sub(text, 2) end
  return {err = string.find(text, " ", 1, true) and text or "ERR " .. text}
end

function redis.replicate_commands() return true end

function redis.setresp(version)
  if version ~= 2 then error("scripts get the replies of RESP2 only") end
end

globals.redis = sandbox.readonly(redis)
globals.server = globals.redis
