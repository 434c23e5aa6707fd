#!/usr/bin/env bash
# Measures the cost of verifying stored data. Three sisyphus processes on this machine store KEYS keys, and then ten times as many.
# For each size it prints the duration and the CPU time of one verification on an idle node, and the p99 of clients without and
# during verifications, with the ratios. A restart of the third node begins each verification. Needs Linux.
#
#   benches/verification.sh                    builds what it needs, takes about three minutes
#   KEYS=1000000 VALUE_BYTES=1000 benches/verification.sh
#
# Stops all processes and removes all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

KEYS=${KEYS:-100000}
VALUE_BYTES=${VALUE_BYTES:-100}
CLIENTS=${CLIENTS:-8}           # concurrent clients, each with one request in flight
SECONDS_EACH=${SECONDS_EACH:-4} # duration of a measured round; shorter than the larger verification
BASE_PORT=${BASE_PORT:-24700}   # 9 ports from here on
DIR=${DIR:-target}              # data directories are created here
BIN=${BIN:-}                    # folder of sisyphus and sicli; empty: build them

. benches/three-nodes.sh
stop_at_end
need_ports 9

start() { # node
    # The first node leads. The third one flushes often: otherwise it would find the last verification in its log, and repeat it alone.
    local limits=(--limit "priority=$(($1 == 1 ? 3 : 0))")
    [ "$1" != 3 ] || limits+=(--limit memtable_bytes=1048576)
    serve "$1" "${limits[@]}"
}
sicli() { "$BIN/sicli" --endpoints "127.0.0.1:$(port 3)" --output json "$@"; }

# Repeats a command until it succeeds.
await() {
    for _ in $(seq 1200); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    fail "not within two minutes: $*"
}

# The CPU time of the first node so far, in microseconds.
cpu_us() { cat /proc/"${pids[1]}"/task/*/schedstat | awk '{ ns += $1 } END { printf "%d", ns / 1000 }'; }
scans() { grep -c "computed the digest" "$work/node-1.log" || true; }
has_scanned() { [ "$(scans)" -gt "$before" ]; }

# Has the cluster verify its data, once the third node has caught up.
begin_verification() {
    before=$(scans)
    kill "${pids[3]}"
    wait "${pids[3]}" || true
    start 3
    await "$BIN/sicli" --endpoints "127.0.0.1:$(port 5)" put started yes
}

# The greater p99 of reads and writes, in microseconds.
p99_us() {
    sicli workload --prefix load/ --duration "${SECONDS_EACH}s" --clients "$CLIENTS" --value-bytes 1000 |
        grep -o '"p99_us":[0-9]*' | cut -d: -f2 | sort -n | tail -n 1
}

for n in 1 2 3; do start "$n"; done
await sicli put started yes
echo "machine: $(nproc) cores, $(uname -sr); $VALUE_BYTES-byte values"
cpu=()
for keys in "$KEYS" $((10 * KEYS)); do
    # The larger store keeps the keys of the smaller one.
    sicli workload --prefix "$keys/" --fill --keys $((keys == KEYS ? keys : keys - KEYS)) --value-bytes "$VALUE_BYTES" \
        --clients 64 --reads 1 --duration 1s >/dev/null
    sleep 5 # flushes and compactions end
    begun_us=$(cpu_us)
    sleep 2
    idle_us=$((($(cpu_us) - begun_us) / 2))
    begun_us=$(cpu_us) begun=$(date +%s%N)
    begin_verification
    await has_scanned
    took_ms=$((($(date +%s%N) - begun) / 1000000))
    cpu+=($((($(cpu_us) - begun_us) / 1000 - idle_us * took_ms / 1000000)))
    echo "$keys keys: one verification takes $took_ms ms, and ${cpu[-1]} ms of CPU time beyond the idle $idle_us µs a second"
done
awk -v small="${cpu[0]}" -v large="${cpu[1]}" 'BEGIN { printf "ten times the data: %.1f times the CPU time (aim: at most 10)\n", large / small }'

for _ in 1 2 3; do
    calm=$(p99_us)
    # The leader pauses for as long as its last scan took.
    sleep $((took_ms / 1000 + 1))
    begin_verification
    during=$(p99_us)
    ! has_scanned || fail "the verification has ended before the load: raise KEYS, or lower SECONDS_EACH"
    await has_scanned
    awk -v calm="$calm" -v during="$during" 'BEGIN {
        printf "p99 of clients: %d µs, and %d µs during a verification: %.2f times (aim: at most 1.1)\n", calm, during, during / calm
    }'
done
