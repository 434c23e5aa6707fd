#!/usr/bin/env bash
# Measures the Redis protocol of three nodes beside their gRPC, and beside Valkey with `appendfsync always` and two replicas. All clients
# use the leader, or the primary. docs/benchmarks.txt has the figures.
#
#   benches/against-valkey.sh                   builds what it needs, and takes about five minutes
#   SECONDS_EACH=2 BIN=target/release benches/against-valkey.sh
#
# With WAITAOF, a client of Valkey waits after each pipeline until the primary and one replica have it on disk, as a majority does
# here. For gRPC a pipeline of 16 is 16 times as many requests in flight.
#
# Needs jq and Valkey 9 (conda-forge: valkey). Stops all processes and removes all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

SECONDS_EACH=${SECONDS_EACH:-3} # duration of each load
ROUNDS=${ROUNDS:-3}             # a figure is the median of so many
CLIENTS=${CLIENTS:-64}
BASE_PORT=${BASE_PORT:-24700}   # 12 ports from here on
DIR=${DIR:-target}              # data directories are created here
BIN=${BIN:-}                    # folder of sisyphus and sicli; empty: build them
KEYS=10000

. benches/three-nodes.sh
stop_at_end
need_ports 12
command -v valkey-benchmark >/dev/null || fail "valkey-benchmark is not installed: install Valkey 9"

await() { # command...
    for _ in $(seq 300); do
        ! "$@" >/dev/null 2>&1 || return 0
        sleep 0.1
    done
    fail "no success within 30 s: $*"
}

leader() { "$BIN/sicli" --endpoints "$endpoints" --output json shard list | jq -e '.groups[0].leader | select(. > 0)'; }
has_replicas() { [ "$(valkey-cli -p "$primary" info replication | grep -c state=online)" = 2 ]; }

primary=$(port 9)
for n in 1 2 3; do
    "$BIN/sisyphus" serve --node "$n" --member "$members" --data-dir "$work/node-$n" \
        --listen-resp "127.0.0.1:$(port $((n + 5)))" >"$work/node-$n.log" 2>&1 &
    pids+=($!)
    mkdir "$work/valkey-$n"
    role=(--repl-diskless-sync-delay 0)
    [ "$n" = 1 ] || role=(--replicaof 127.0.0.1 "$primary")
    valkey-server --bind 127.0.0.1 --port "$(port $((n + 8)))" --dir "$work/valkey-$n" --save "" --appendonly yes --appendfsync always \
        "${role[@]}" >"$work/valkey-$n.log" 2>&1 &
    pids+=($!)
done
await leader
await has_replicas

# Each of these prints commands per second.
redis() { # port pipeline command...
    valkey-benchmark -p "$1" -P "$2" -c "$CLIENTS" -r "$KEYS" -d 100 --duration "$SECONDS_EACH" --csv -- "${@:3}" |
        awk -F '","' 'END { printf "%.0f\n", $2 }'
}
ours() { redis "$(port $(($(leader) + 5)))" "$@"; }
valkey() { redis "$primary" "$@"; }
durable() { # pipeline command...
    # The program counts each WAITAOF as a command.
    echo $(($(valkey 1 "$@" ';' WAITAOF 1 1 0) * $1 / ($1 + 1)))
}
grpc() { # pipeline reads
    "$BIN/sicli" --endpoints "127.0.0.1:$(port $(($(leader) + 2)))" --output json workload --api etcd --clients $((CLIENTS * $1)) \
        --keys "$KEYS" --value-bytes 100 --reads "$2" --duration "${SECONDS_EACH}s" --prefix key: | jq '.ops_per_s | round'
}

# Runs the loads in turn, and prints the median of each, with the ratio of the first one to it.
row() { # title load...
    local place first rate line="| $1 |"
    rm -f "$work"/rates-*
    for _ in $(seq "$ROUNDS"); do
        for place in $(seq 2 $#); do
            # shellcheck disable=SC2086 # a load is a command with its arguments
            [ "${!place}" = - ] || ${!place} >>"$work/rates-$place"
        done
    done
    for place in $(seq 2 $#); do
        [ "${!place}" != - ] || { line+=" |" && continue; }
        rate=$(sort -n "$work/rates-$place" | sed -n "$(((ROUNDS + 1) / 2))p")
        line+=" $rate${first:+ ($(awk "BEGIN { printf \"%.2f\", $first / $rate }"))} |"
        first=${first:-$rate}
    done
    echo "$line"
}

echo "machine: $(nproc) cores, $(uname -sr), one synced 4 KiB write takes $(sync_ms) ms; $(valkey-server --version | cut -d' ' -f1-3)"
echo "| commands per second (ratio) | SisyphusDB | Valkey with WAITAOF | Valkey | SisyphusDB's gRPC |"
echo "|---|---|---|---|---|"
set="SET key:__rand_int__ __data__" get="GET key:__rand_int__"
for p in 1 16; do
    row "SET, pipelines of $p" "ours $p $set" "durable $p $set" "valkey $p $set" "grpc $p 0"
    row "INCR of one key, pipelines of $p" "ours $p INCR hot" "durable $p INCR hot" "valkey $p INCR hot" -
    row "GET, pipelines of $p" "ours $p $get" - "valkey $p $get" "grpc $p 1"
done
