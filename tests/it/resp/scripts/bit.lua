for _, name in ipairs(words "tobit bnot bswap band bor bxor lshift rshift arshift rol ror tohex") do
  for _, value in ipairs(NUMBERS) do try(bit[name], value, below(80) - 40) end
  for _ = 1, 100 do try(bit[name], number(), below(40) / 2, number()) end
  try(bit[name])
  try(bit[name], "0x10")
  try(bit[name], 1, nil)
  try(bit[name], 1, {})
end
return lines
