-- The library `math`. Its random numbers depend only on the seed of the run.
local globals, host = ...
local charge_arguments, math, select = host.charge_arguments, math, select
local max, min = math.max, math.min

-- These functions cost no more than an instruction of arithmetic, and count as one.
globals.math = {
  abs = math.abs, acos = math.acos, asin = math.asin, atan = math.atan, atan2 = math.atan2, ceil = math.ceil, cos = math.cos,
  cosh = math.cosh, deg = math.deg, exp = math.exp, floor = math.floor, fmod = math.fmod, frexp = math.frexp, ldexp = math.ldexp,
  log = math.log, log10 = math.log10, mod = math.fmod, modf = math.modf, pow = math.pow, rad = math.rad, sin = math.sin,
  sinh = math.sinh, sqrt = math.sqrt, tan = math.tan, tanh = math.tanh,
  huge = math.huge, pi = math.pi, random = host.random, randomseed = host.randomseed,
}

function globals.math.max(...)
  if select("#", ...) > 2 then charge_arguments(...) end
  return max(...)
end

function globals.math.min(...)
  if select("#", ...) > 2 then charge_arguments(...) end
  return min(...)
end
