#!/usr/bin/env bash
# Runs Redis clients with their default settings against three nodes, and kills the leader while they work.
#
#   BIN=target/release/sisyphus tests/clients/redis/run.sh       `sicli` must be beside BIN; SHARDS=4 splits the cluster
#
# Requires python3, Node.js 26, jq and redis-cli. The libraries are downloaded to WORK, which later runs reuse. Uses 9 ports from PORT on.
set -euo pipefail

BIN=$(realpath "${BIN:?set it to the program to test}")
HERE=$(dirname "$(realpath "$0")")
WORK=${WORK:-/tmp/sisyphus-clients}/redis
PORT=${PORT:-28200}

mkdir -p "$WORK"
[ -x "$WORK/python/bin/pip" ] || python3 -m venv "$WORK/python"
"$WORK/python/bin/pip" install --quiet redis 'django>=5.2,<6'
[ -d "$WORK/node_modules/redlock" ] || npm install --silent --prefix "$WORK" ioredis redlock@5.0.0-beta.2

run=$(mktemp -d "$WORK/run.XXXXXX") nodes=() clients=() members="" endpoints=""
trap 'kill -9 "${nodes[@]}" "${clients[@]}" 2>/dev/null || true; rm -rf "$run"' EXIT
for n in 1 2 3; do
    members+="${members:+;}$n=127.0.0.1:$((PORT + n - 1)),127.0.0.1:$((PORT + n + 2))"
    endpoints+="${endpoints:+,}127.0.0.1:$((PORT + n + 2))"
done
for n in 1 2 3; do
    "$BIN" serve --node "$n" --member "$members" --data-dir "$run/$n" --shards "${SHARDS:-1}" \
        --listen-resp "127.0.0.1:$((PORT + n + 5))" --resp-allow-flush >"$run/$n.log" 2>&1 &
    nodes[n]=$!
    disown
done

# await COMMAND...: repeats a command until it succeeds, for a minute at most.
await() {
    local deadline=$((SECONDS + 60))
    until "$@" 2>/dev/null; do
        [ $SECONDS -lt $deadline ] || { echo "no success within a minute: $*" >&2 && exit 1; }
        sleep 0.1
    done
}
find_leader() {
    "$(dirname "$BIN")/sicli" --endpoints "$endpoints" --output json shard list |
        jq -e "select(.shards == ${SHARDS:-1}) | .groups[0].leader | select(. > 0)" >"$run/leader"
}
have_begun() { [ "$(redis-cli -p "$port" exists python:count node:count cli:count)" = 3 ]; }

await find_leader
leader=$(cat "$run/leader")
port=$((PORT + leader % 3 + 6))
"$WORK/python/bin/python" "$HERE/locks_and_sessions.py" "$port" &
clients+=($!)
NODE_PATH=$WORK/node_modules node "$HERE/redlock.js" "$port" &
clients+=($!)
redis-cli -p "$port" -r 500 -i 0.01 incr cli:count >"$run/counts" &
clients+=($!)
await have_begun
kill -9 "${nodes[leader]}"
for client in "${clients[@]}"; do wait "$client"; done
seq 500 | diff - "$run/counts"
echo "redis-cli: 500 increments"
"$WORK/python/bin/python" "$HERE/locks_and_sessions.py" "$port" clear
