#!/usr/bin/env bash
# Measures the interruption of writes when the leader fails. The leader of three sisyphus processes on this
# machine is killed (kill -9) KILLS times and stopped (SIGTERM) STOPS times under load. The gap is the longest
# time between two acknowledged writes of any client. Prints its median, p99 and maximum in milliseconds.
#
#   benches/failover.sh                        builds what it needs, takes about six minutes
#   KILLS=10 STOPS=10 CLIENTS=64 benches/failover.sh
#
# All settings have their defaults. Every history is checked for linearizability after its round. Stops all
# processes and removes all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

KILLS=${KILLS:-100}
STOPS=${STOPS:-20}
CLIENTS=${CLIENTS:-8}          # concurrent clients, each with one write in flight
VALUE_BYTES=${VALUE_BYTES:-100}
BASE_PORT=${BASE_PORT:-24300}  # 9 ports from here on
DIR=${DIR:-target}             # data directories are created here
BIN=${BIN:-}                   # folder of sisyphus and sicli; empty: build them

. benches/three-nodes.sh
declare -A pids=()
cleanup() {
    for node in "${!pids[@]}"; do kill -9 "${pids[$node]}" 2>/dev/null || true; done
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

need_ports 9
sicli() { "$BIN/sicli" --endpoints "$endpoints" "$@"; }

# Waits until all three nodes are up and have applied the same entries. Prints the leader's number.
leader() {
    local status
    for _ in $(seq 200); do
        status=$(sicli --timeout 1s cluster status 2>/dev/null || true)
        if awk 'NR > 1 && $3 == "leader" { leaders++ } NR > 1 { applied[$6]++; nodes++ }
                END { for (a in applied) kinds++; exit !(leaders == 1 && nodes == 3 && kinds == 1) }' <<<"$status"; then
            awk '$3 == "leader" { print $2 }' <<<"$status"
            return
        fi
        sleep 0.1
    done
    echo "$status" >&2
    fail "the three nodes do not reach the same state"
}

# Stops the leader once under load. Prints the gap in milliseconds.
round() { # signal
    local led
    led=$(leader)
    sicli workload --duration 3s --clients "$CLIENTS" --keys 1000 --value-bytes "$VALUE_BYTES" --reads 0 \
        --record "$work/history" >/dev/null 2>&1 &
    local load=$!
    sleep 1
    kill "-$1" "${pids[$led]}"
    wait "${pids[$led]}" 2>/dev/null || true
    serve "$led"
    wait "$load" || fail "the load failed"
    sicli check "$work/history" >"$work/verdict" || { cat "$work/verdict" >&2; fail "the history is not linearizable"; }
    # Acknowledgements after the end of the load do not count, because no new write begins then that could
    # end a gap. The lines are in the order of their events, and all times come from one clock.
    grep '"kind":"ok","call":"put"' "$work/history" | sed 's/.*"time_us":\([0-9]*\).*/\1/' |
        awk '$1 <= 3e6 { if (seen++ && $1 - last > gap) gap = $1 - last; last = $1 } END { printf "%.0f\n", gap / 1000 }'
    rm -f "$work/history"
}

# Median, p99 and maximum of a file of numbers.
summary() { # name file
    sort -n "$2" | awk -v name="$1" '{ v[NR] = $1 } END {
        printf "%-22s %6d %10d %10d %10d\n", name, NR, v[int((NR + 1) / 2)], v[int(NR * 0.99 + 0.99)], v[NR] }'
}

for n in 1 2 3; do serve "$n"; done
leader >/dev/null
: >"$work/kills" >"$work/stops"
for n in $(seq "$STOPS"); do
    round TERM >>"$work/stops"
done
for n in $(seq "$KILLS"); do
    round KILL >>"$work/kills"
    [ -t 2 ] && printf '\r%d of %d kills' "$n" "$KILLS" >&2
done
[ -t 2 ] && printf '\n' >&2
echo "machine: $(nproc) cores, $(uname -sr); $CLIENTS clients, $VALUE_BYTES-byte values, default timeouts"
printf '%-22s %6s %10s %10s %10s\n' "gap at the clients, ms" times p50 p99 max
[ "$STOPS" = 0 ] || summary "stopped (SIGTERM)" "$work/stops"
[ "$KILLS" = 0 ] || summary "killed (kill -9)" "$work/kills"
