-- Transfers with a new key each, for wrk. The callers take turns, so no cache gains from popular ones.
-- Arguments: a file with one token in each line, the number of callers, the number of accounts, and a seed.
local tokens, turn, callers, accounts = {}, 0
local random, format = math.random, string.format
local POST = "POST /transfers HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
  .. "Authorization: Bearer %s\r\nIdempotency-Key: %08x-%04x-4%03x-8%03x-%06x%06x\r\nContent-Length: 36\r\n\r\n"
  .. '{"target":"acct-%06d","cents":100}'

function init(args)
  callers, accounts = tonumber(args[2]), tonumber(args[3])
  math.randomseed(tonumber(args[4]))
  for token in io.lines(args[1]) do tokens[#tokens + 1] = token end
end

function request()
  turn = turn % callers + 1
  return format(POST, tokens[turn], random(0, 2^31 - 1), random(0, 65535), random(0, 4095), random(0, 4095),
    random(0, 2^24 - 1), random(0, 2^24 - 1), random(0, accounts - 1))
end

function done(summary, latency)
  local errors = summary.errors
  print(format('{"count": %d, "errors": %d, "per_s": %f, "p50_ms": %f, "p99_ms": %f}', summary.requests,
    errors.status + errors.connect + errors.read + errors.write + errors.timeout,
    summary.requests / summary.duration * 1e6, latency:percentile(50) / 1e3, latency:percentile(99) / 1e3))
end
