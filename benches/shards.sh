#!/usr/bin/env bash
# Measures sharded clusters of real processes on one machine. docs/benchmarks.txt has the figures.
#
#   placement   five nodes with ten shards: the share of the data that each stores, and of the shards that it leads
#   join        a sixth node joins while clients work, who repeat no write of unknown outcome
#   split       the slowest request while three nodes split the same amount of data into eight shards
#   slots       transactions over several slots, and single writes beside them, on four shards and on one
#   idle        CPU time and memory of a node with 64 shards and with one
#   watches     nine nodes with 16 shards beside three with one, each with an idle watch: the bytes between the nodes for a put
#   relief      the same two clusters, with 1,024 writers and three watches of everything with previous values: the CPU time of
#               the busiest node for a put
#   syncs       the syncs of all nodes for a lone put, with five nodes and with nine
#   delay       large transactions beside small ones, and the rate of those over several slots, with DELAY_MS between the nodes
#
#   benches/shards.sh                           builds what it needs, takes about ten minutes and 6 GB of disk
#   MB=100 BIN=target/dist benches/shards.sh join idle
#
# `SHARDS=4 benches/against-etcd.sh` has the latency and the CPU time of single requests. Needs jq and Python, and `relief` needs etcdctl. Stops all processes and removes
# all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

MB=${MB:-1000}                   # size of the values together
SECONDS_EACH=${SECONDS_EACH:-10} # duration of each load
DELAY_MS=${DELAY_MS:-20}         # time of a round trip between two nodes in the measurement `delay`
BASE_PORT=${BASE_PORT:-24600}    # 27 ports from here on
DIR=${DIR:-target}               # data directories are created here
BIN=${BIN:-}                     # folder of sisyphus and sicli; empty: build them

. benches/three-nodes.sh
stop_at_end
need_ports 27

addresses() { echo "127.0.0.1:$(port $(($1 - 1))),127.0.0.1:$(port $(($1 + 8)))"; } # node
endpoint() { addresses "$1" | cut -d, -f2; }                                       # node
sicli() { "$BIN/sicli" --endpoints "$endpoints" --timeout 10s --output json "$@"; }

serve() { # node flag...
    "$BIN/sisyphus" serve --data-dir "$work/data/$1" "${@:2}" >"$work/node-$1.log" 2>&1 &
    pids+=($!)
}

# Waits until a jq filter is true for the map of the shards.
await() { # filter
    for _ in $(seq 1200); do
        ! sicli shard list 2>/dev/null | jq -e "$1" >/dev/null || return 0
        sleep 0.5
    done
    fail "not within ten minutes: $1"
}

# Waits until no shard moves, and the numbers of replicas and of leaders of so many nodes differ by one at most. From six
# nodes on, all but the leader of shard 0 lead some shard.
await_balance() { # nodes
    await "def even: group_by(.) | map(length) | length == $1 and max - min <= 1;
        .groups[0].leader as \$first | .groups[1:] | all(.moving_to == []) and ([.[].voters[]] | even)
        and ([.[].leader] | if $1 < 6 then even else index(\$first) == null and (unique | length) == $1 - 1 end)"
}

# Replaces the running cluster by a new one. With a delay, its peers connect through a relay.
found() { # nodes shards [delay]
    local n routes=() flags=()
    { kill -9 "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null || true
    rm -rf "$work/data"
    pids=() members="" endpoints=""
    for n in $(seq "$1"); do
        members+="${members:+;}$n=$(addresses "$n")"
        endpoints+="${endpoints:+,}$(endpoint "$n")"
    done
    for n in $(seq "$1"); do
        routes+=("$(port $((n - 1))):$(port $((n + 17)))")
        [ -z "${3:-}" ] || flags=(--listen-peer "127.0.0.1:$(port $((n + 17)))")
        serve "$n" --node "$n" --member "$members" --shards "$2" "${flags[@]}"
    done
    [ -z "${3:-}" ] || {
        benches/relay.py "$(jq -n "$3 / 2")" "${routes[@]}" &
        pids+=($!)
    }
    await ".shards == $2 and all(.groups[]; .leader != 0)"
    [ "$2" = 1 ] || await_balance "$1"
}

fill() { sicli workload --fill --duration 200ms --clients 16 --keys $((MB * 100)) --value-bytes 10000 --prefix data/ >/dev/null; }

# Runs a command beside a light load, and prints the numbers of requests and of failures, and the slowest request.
beside_load() { # command...
    local load
    rm -f "$work/done"
    while [ ! -e "$work/done" ]; do sicli workload --api etcd --clients 8 --duration 2s --prefix load/; done >"$work/load" &
    load=$!
    "$@" >/dev/null
    touch "$work/done"
    wait "$load"
    jq -rs '"\([.[] | .reads.count, .writes.count] | add) requests, \([.[] | .not_done, .unknown, .refused] | add) failed, "
        + "the slowest took \([.[] | .reads.max_us, .writes.max_us] | max / 1000 | round) ms"' "$work/load"
}

measure_placement() {
    found 5 10
    fill
    await_balance 5
    local all n stored
    all=$(sicli shard list | jq '[.groups[1:][].bytes] | add')
    for n in 1 2 3 4 5; do
        stored=$("$BIN/sicli" --endpoints "$(endpoint "$n")" metrics sisyphus_shard_size_bytes | awk '{ sum += $NF } END { printf "%.0f", sum }')
        echo "placement: node $n stores $((100 * stored / all)) % of $((all / 1000000)) MB, and leads" \
            "$(sicli shard list | jq "[.groups[1:][] | select(.leader == $n)] | length * 10") % of the shards"
    done
}

# Prints the number of replicas that the nodes have started while they ran.
count_starts() { cat "$work"/node-*.log | grep -c 'started a replica'; }

join_sixth() {
    serve 6 --name sixth --advertise "$(addresses 6)" --join "$endpoints"
    await_balance 6
}

measure_join() {
    [ "${previous:-}" = placement ] || { found 5 10 && fill; }
    local began=$SECONDS before
    before=$(count_starts)
    beside_load join_sixth >"$work/result"
    echo "join: $(($(count_starts) - before)) of 30 replicas moved in $((SECONDS - began)) s; $(cat "$work/result")"
}

measure_split() {
    found 3 1
    fill
    local began=$SECONDS
    beside_load sicli shard split 8 --confirm >"$work/result"
    echo "split: $MB MB in $((SECONDS - began)) s; $(cat "$work/result")"
}

measure_slots() {
    local shards puts=(workload --clients 16 --reads 0 --duration "${SECONDS_EACH}s") alone
    for shards in 1 4; do
        found 3 "$shards"
        alone=$(sicli "${puts[@]}" | jq .writes.p99_us)
        sicli workload --workload list-append --clients 64 --duration "${SECONDS_EACH}s" >"$work/lists" &
        echo -n "slots: $shards shards: p99 of single writes $alone us, and $(sicli "${puts[@]}" | jq .writes.p99_us) us beside "
        wait $!
        echo "$(jq '.ops_per_s | round' "$work/lists") transactions/s"
    done
}

# Prints the CPU time of each process so far, and that of all, in clock ticks.
each_cpu_ticks() { for pid in "${pids[@]}"; do sed 's/.*) //' "/proc/$pid/stat"; done | awk '{ print $12 + $13 }'; }
cpu_ticks() { each_cpu_ticks | jq -s add; }

measure_idle() {
    local shards before
    for shards in 1 64; do
        found 3 "$shards"
        before=$(cpu_ticks)
        sleep $((2 * SECONDS_EACH))
        for pid in "${pids[@]}"; do grep VmRSS "/proc/$pid/status"; done |
            awk -v shards="$shards" -v ticks=$(($(cpu_ticks) - before)) -v all=$((6 * SECONDS_EACH * $(getconf CLK_TCK))) \
                '{ kib += $2 } END { printf "idle: %d shards: %.1f %% of a core and %.0f MiB per node\n", shards, 100 * ticks / all, kib / 3072 }'
    done
}

# Prints the sum of a metric over so many nodes.
sum_of() { # nodes metric
    local n
    for n in $(seq "$1"); do "$BIN/sicli" --endpoints "$(endpoint "$n")" metrics "$2"; done |
        awk '{ sum += $NF } END { printf "%.0f", sum }'
}

peer_bytes() { sum_of "$1" etcd_network_peer_sent_bytes; }               # nodes
syncs() { sum_of "$1" etcd_disk_wal_fsync_duration_seconds_count; } # nodes

measure_syncs() {
    local nodes before puts
    for nodes in 5 9; do
        found "$nodes" 16
        before=$(syncs "$nodes")
        puts=$(sicli workload --reads 0 --clients 1 --duration "${SECONDS_EACH}s" | jq .writes.count)
        printf 'syncs: %d nodes: %.1f for a lone put\n' "$nodes" "$(jq -n "($(syncs "$nodes") - $before) / $puts")"
    done
}

measure_watches() {
    local cluster nodes n before puts
    for cluster in "3 1" "9 16"; do
        nodes=${cluster% *}
        found "$nodes" "${cluster#* }"
        for n in $(seq "$nodes"); do
            "$BIN/sicli" --endpoints "$(endpoint "$n")" watch --prefix idle/ >/dev/null &
            pids+=($!)
        done
        before=$(peer_bytes "$nodes")
        puts=$(sicli workload --reads 0 --clients 64 --keys 100000 --value-bytes 4096 --duration "${SECONDS_EACH}s" | jq .writes.count)
        echo "watches: $nodes nodes: $((($(peer_bytes "$nodes") - before) / puts)) bytes between them for a put of 4 KiB"
    done
}

# Prints the CPU time of the busiest of so many nodes for a put of this size, in microseconds.
busiest_us() { # nodes bytes
    local before puts load=(workload --reads 0 --clients 1024 --keys 20000 --value-bytes "$2" --prefix "relief/$2/")
    sicli "${load[@]}" --fill --duration 200ms >/dev/null
    before=$(each_cpu_ticks)
    puts=$(sicli "${load[@]}" --duration "${SECONDS_EACH}s" | jq .writes.count)
    paste <(echo "$before") <(each_cpu_ticks) | awk -v nodes="$1" 'NR <= nodes { print $2 - $1 }' |
        jq -s "max * 1e6 / $(getconf CLK_TCK) / $puts"
}

measure_relief() {
    local cluster nodes n bytes us first=()
    command -v etcdctl >/dev/null || fail "relief needs etcdctl"
    for cluster in "3 1" "9 16"; do
        nodes=${cluster% *}
        found "$nodes" "${cluster#* }"
        for n in 1 2 3; do
            etcdctl --endpoints "$(endpoint "$n")" watch --prefix relief/ --prev-kv >/dev/null &
            pids+=($!)
        done
        for bytes in 100 4096; do
            us=$(busiest_us "$nodes" "$bytes")
            first[bytes]=${first[bytes]:-$us}
            printf 'relief: %d nodes, %d bytes: %.1f us of the busiest for a put, ratio %.2f\n' "$nodes" "$bytes" "$us" \
                "$(jq -n "$us / ${first[bytes]}")"
        done
    done
}

# Prints the least time of five transactions that put so many keys, in milliseconds.
txn_ms() { # keys
    local began
    for _ in 1 2 3 4 5; do
        began=$(date +%s%3N)
        { echo && seq -f 'put key%.0f value' "$1"; } | sicli txn >/dev/null
        echo $(($(date +%s%3N) - began))
    done | jq -s min
}

measure_delay() {
    local few many
    found 5 5 "$DELAY_MS"
    few=$(txn_ms 4) many=$(txn_ms 120)
    printf 'delay: 120 keys take %d ms, %.2f times as long as 4; ' "$many" "$(jq -n "$many / $few")"
    echo "$(sicli workload --workload list-append --clients 256 --keys 10000 --duration "${SECONDS_EACH}s" | jq '.ops_per_s | round') transactions/s"
}

echo "machine: $(nproc) cores, $(uname -sr), one synced 4 KiB write takes $(sync_ms) ms"
[ $# -gt 0 ] || set -- placement join split slots idle watches relief syncs delay
for name; do
    declare -F "measure_$name" >/dev/null || fail "there is no measurement $name: choose placement, join, split, slots, idle, watches, relief, syncs or delay"
    "measure_$name"
    previous=$name
done
