#!/usr/bin/env bash
# CoreDNS answers from a cluster of three nodes, also after its leader was killed. Release 1.8.4 has etcd's Go client 3.5.0,
# which sends its list of endpoints as the authority of every call.
#
#   BIN=target/release/sisyphus tests/clients/coredns.sh
#
# Requires coredns, dig, curl and jq.
set -euo pipefail

BIN=$(realpath "${BIN:?set it to the program to test}")
# Seven ports from here on are used.
PORT=${PORT:-26100}
# Enough calls for the authority to leave the table of HPACK, and to be sent again.
QUERIES=300

work=$(mktemp -d)
pids=() members=() endpoints=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -r "$work"' EXIT

fail() {
  tail -n 5 "$work"/*.log >&2
  echo "coredns.sh: $*" >&2
  exit 1
}

# await COMMAND...: repeats a command until it succeeds.
await() {
  for _ in {1..100}; do
    if "$@"; then return; fi
    sleep 0.2
  done
  fail "not in time: $*"
}

# publish NODE ADDRESS: stores the record of www.example.test.
publish() {
  jq --null-input --arg host "$2" '{key: "/skydns/test/example/www" | @base64, value: {$host} | tojson | @base64}' |
    curl --silent --fail --output /dev/null --data @- "${endpoints[$1]}/v3/kv/put"
}

# resolves ADDRESS [COUNT]: succeeds if so many queries in a row return the address.
resolves() {
  local answers count=${2:-1}
  answers=$(seq "$count" | sed 's/.*/www.example.test/' | dig +short +tries=1 @127.0.0.1 -p "$PORT" -f -) || return
  [ "$(grep --count --line-regexp --fixed-strings "$1" <<<"$answers")" = "$count" ]
}

for node in 1 2 3; do
  members+=("--member=$node=127.0.0.1:$((PORT + 3 + node)),127.0.0.1:$((PORT + node))")
  endpoints[node]=http://127.0.0.1:$((PORT + node))
done
for node in 1 2 3; do
  "$BIN" serve --node "$node" "${members[@]}" --data-dir "$work/$node" &>"$work/$node.log" &
  pids[node]=$!
done
await publish 1 192.0.2.1

cat >"$work/Corefile" <<END
example.test:$PORT {
  bind 127.0.0.1
  errors
  etcd {
    endpoint ${endpoints[*]}
  }
}
END
coredns -conf "$work/Corefile" &>"$work/coredns.log" &
pids+=($!)
await resolves 192.0.2.1
resolves 192.0.2.1 "$QUERIES" || fail "a query has failed"

leader=$(curl --silent --fail --data '{}' "${endpoints[1]}/v3/maintenance/status" | jq --raw-output .leader)
kill -KILL "${pids[leader]}"
await publish $((leader % 3 + 1)) 192.0.2.2
await resolves 192.0.2.2
resolves 192.0.2.2 "$QUERIES" || fail "a query has failed after the leader was killed"
echo "passed: $(coredns -version | sed -n 1p) has answered $QUERIES queries before the leader was killed, and as many after"
