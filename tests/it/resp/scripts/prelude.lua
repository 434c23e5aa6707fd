-- The helpers of the scripts that are compared with Redis. Each of them returns `lines`.
local lines = {}

-- Returns a text that tells a value from any other. The keys of tables are sorted.
local function show(value)
  if type(value) == "number" then return value ~= value and "nan" or string.format("%.17g", value) end
  if type(value) == "string" then return "'" .. value .. "'" end
  if value == cjson.null then return "null" end
  if type(value) == "function" then return "function" end
  if type(value) ~= "table" then return tostring(value) end
  local pairs_shown = {}
  for key, item in pairs(value) do pairs_shown[#pairs_shown + 1] = show(key) .. "=" .. show(item) end
  table.sort(pairs_shown)
  return "{" .. table.concat(pairs_shown, ",") .. "}"
end

-- Adds a line with the results or the error of a call. The interpreter knows no name for a function that `pcall` calls.
local function try(called, ...)
  local results = {pcall(called, ...)}
  if not results[1] then results[2] = string.gsub(results[2], "to '.-'", "to '?'") end
  lines[#lines + 1] = show(results)
end

local state = 1
local function below(bound)
  state = state * 48271 % 2147483647
  return state % bound
end

local function pick(choices) return choices[below(#choices) + 1] end

local function joined(choices, most)
  local text = ""
  for _ = 1, below(most + 1) do text = text .. pick(choices) end
  return text
end

local function words(text)
  local found = {}
  for word in text:gmatch("%S+") do found[#found + 1] = word end
  return found
end

local function number() return (below(2e9) - 1e9) / pick {1, 1, 7, 1000} * pick {1, 10 ^ (below(40) - 20), 2 ^ (below(80) - 40)} end

local function nested(depth)
  local value = {}
  for _ = 2, depth do value = {value} end
  return value
end

local NUMBERS = {0, tonumber("-0"), 0.1, 0.5, 1 / 3, 1e-4, 1e-5, 0.000099999999999999995, 99999999999999.5, 1e14, 1e15, 1e100, 5e-324, 1 / 0}
for _, power in ipairs {5, 7, 8, 15, 16, 31, 32, 51, 53, 63, 64} do
  for step = -1, 1 do
    NUMBERS[#NUMBERS + 1] = 2 ^ power + step
    NUMBERS[#NUMBERS + 1] = -2 ^ power + step
  end
end

local BYTES = ""
for code = 0, 255 do BYTES = BYTES .. string.char(code) end

local VALUES = {
  "", BYTES, "a/b", true, false, cjson.null, type, {}, {{}}, {1, nil, 3}, {[10] = 1}, {[11] = 1}, {1, 2, 3, 4, 5, [12] = 1},
  {1, 2, 3, 4, 5, [13] = 1}, {[0] = 1}, {[-1] = 1}, {[1.5] = 1}, {1, a = 2}, {[2 ^ 40] = 1}, {[1 / 0] = 1}, {[true] = 1}, {[{}] = 1},
  {a = {b = cjson.null}, c = {false}}, {["\255/"] = type}, nested(16), nested(17), nested(1000), nested(1001),
  setmetatable({}, {__index = {1}}),
}
