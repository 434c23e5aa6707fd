local ITEMS = words "a a b . . %a %S %d [ab] [^a] [a-c] []] [%]-] %b() %b %f[a] %f %1 %0 ( ) (a) (.-) () * + - ? ^ $ % [ %z"
ITEMS[#ITEMS + 1] = "\0"
local LETTERS = {"a", "a", "a", "b", "1", " ", "(", ")", "]", "-", "^", "\0"}
local REPLACEMENTS = {
  "", "x", "%0%1", "%2", "%%", "%", 1.5, true, {a = "x", b = false, [1] = 2, aa = {}}, string.upper,
  function(first, second) return second or first ~= "a" and 7 end,
}

local function all_matches(text, pattern)
  local found = {}
  for first, second in string.gmatch(text, pattern) do found[#found + 1] = {first, second} end
  return found
end

-- An error in a loop has the line of the loop only in Redis.
local function try_all_matches(text, pattern)
  local ok, found = pcall(all_matches, text, pattern)
  try(assert, ok and found or found:gsub("^user_script:%d+: ", ""))
end

for _ = 1, 3000 do
  local text = joined(LETTERS, 10)
  local pattern = joined(ITEMS, 4)
  try(string.find, text, pattern, below(16) - 8, below(8) == 0)
  try(string.match, text, pattern, pick {1, 1, 2, -2, 20})
  try(string.gsub, text, pattern, pick(REPLACEMENTS), pick {0, 1, 99, 99, 99})
  try_all_matches(text, pattern)
end
for _ = 1, 300 do
  local text = BYTES:sub(1, pick {0, 5, 100})
  for _, name in ipairs(words "sub byte") do try(string[name], text, below(240) - 120, below(240) - 120) end
  for _, name in ipairs(words "upper lower reverse len rep") do try(string[name], text, below(5) - 2) end
end
try(string.gsub, ("ab"):rep(3000), "a", string.upper)
try(string.match, ("a"):rep(40), ("(a)"):rep(33))
try(string.find, 12345, 34)
try(string.find, "a")
try(string.byte, ("a"):rep(9000), 1, -1)
try(string.char, 97, "98", 99)
try(string.format, "%5.2f %s %q %d", 1 / 3, "a", BYTES, "12")
return lines
