for _, value in ipairs(VALUES) do try(cjson.encode, value) end
for _, value in ipairs(NUMBERS) do try(cjson.encode, value) end
for _ = 1, 2000 do
  local value = number()
  try(cjson.encode, {value, {[value] = 1, a = 1}})
  try(cjson.decode, string.format("%.17g", value))
end
try(cjson.encode)
try(cjson.encode, nil)
try(cjson.encode, 0 / 0)
try(cjson.encode, 1, 2)
try(cjson.decode)
try(cjson.decode, nil)
try(cjson.decode, 12)
try(cjson.decode, cjson.encode(BYTES))
try(cjson.decode, ("["):rep(1001))
try(function() return #cjson.encode(cjson.decode(('{"a":'):rep(1000) .. 1 .. ("}"):rep(1000))) end)
try(function() cjson.decode("x") end)

local TOKENS = words [=[ [ [ ] ] { } : , , "a" "b": "" 1 -2.5 true false null nul x " ]=]
TOKENS[#TOKENS + 1] = " \n"
TOKENS[#TOKENS + 1] = "\0"
local DIGITS = words "0 1 9 . - + e E 0x f p inf Infinity nan ( )"
local ESCAPES = words [[ a \n \/ \\ \" \b \f \r \t \x \u \u0000 \u00e9 \u20AC \ud83d \ude00 \ud83d\ude00 \u12 \ é ]]
ESCAPES[#ESCAPES + 1] = "\255\1"
for _ = 1, 3000 do
  try(cjson.decode, pick {"", "[", '{"a":'} .. joined(TOKENS, 4) .. pick {"", "]", "}"})
  try(cjson.decode, joined(DIGITS, 5))
  try(cjson.decode, '"' .. joined(ESCAPES, 4) .. '"')
end
return lines
