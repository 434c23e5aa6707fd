-- The library `table`.
local globals, host, sandbox = ...
local charge_shift, refuse, sealed = host.charge_shift, sandbox.refuse, sandbox.sealed
local insert, remove, sort, pairs, select, type = table.insert, table.remove, table.sort, pairs, select, type

-- The function `getn` is the instruction `#`.
local library = {concat = host.concat, getn = table.getn}
globals.table = library

function library.insert(list, ...)
  if sealed[list] then refuse() end
  if select("#", ...) == 2 then charge_shift(list, (...)) end
  return insert(list, ...)
end

function library.remove(list, place)
  if place then
    -- The interpreter ignores a place before the list.
    if (tonumber(place) or 1) < 1 then return end
    charge_shift(list, place)
  end
  return remove(list, place)
end

function library.maxn(list)
  local highest = 0
  for key in pairs(list) do
    if type(key) == "number" and key > highest then highest = key end
  end
  return highest
end

-- Each comparison runs instructions, which are counted.
function library.sort(list, is_less)
  return sort(list, function(a, b)
    if is_less then return (is_less(a, b)) end
    return a < b
  end)
end
