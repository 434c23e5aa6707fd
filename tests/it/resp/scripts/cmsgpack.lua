local function both_ways(value)
  try(cmsgpack.pack, value)
  try(cmsgpack.unpack, cmsgpack.pack(value))
end
for _, value in ipairs(VALUES) do both_ways(value) end
for _, value in ipairs(NUMBERS) do both_ways(value) end
for _ = 1, 1000 do both_ways(number()) end
for _, length in ipairs {15, 16, 31, 32, 255, 256, 65535, 65536} do
  local list = {}
  for index = 1, length do list[index] = true end
  local packed = cmsgpack.pack(list, ("a"):rep(length))
  list[0] = true
  try(redis.sha1hex, packed .. cmsgpack.pack(list))
  try(redis.sha1hex, cmsgpack.pack(cmsgpack.unpack(packed)))
end
try(cmsgpack.pack)
try(cmsgpack.pack, 1, nil, 2)
try(cmsgpack.unpack, ("\1"):rep(9000))
try(cmsgpack.unpack, "\207" .. ("\255"):rep(8))
try(cmsgpack.unpack, "\221\127\255\255\255\1")

local PARTS = {
  "\0", "\1", "\255", "\129", "\130", "\144", "\146", "\161", "\192", "\193", "\195", "\202", "\204", "\205", "\208", "\209", "\210",
  "\212", "\217\1", "\218\0\1", "\220\0\1", "\222\0\1", "\223\0\0\0\1",
}
for _ = 1, 2000 do
  local text = joined(PARTS, 6)
  try(cmsgpack.unpack, text)
  try(cmsgpack.unpack_one, text, pick {0, 0, -1, #text, #text + 1})
  try(cmsgpack.unpack_limit, text, below(4) - 1)
end
return lines
