#!/usr/bin/env bash
# Measures the linearizable gets of one node with two threads, beside those with one. The load generator is h2load from nghttp2,
# which leaves more of a small machine to the node than that of workloads.sh does. Its 64 clients read one key of 100 bytes.
#
#   benches/threads.sh                       builds what it needs, takes about a minute
#   ROUNDS=3 BIN=target/dist benches/threads.sh
#
# Stops all processes and removes all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

SECONDS_EACH=${SECONDS_EACH:-5} # duration of a load
ROUNDS=${ROUNDS:-7}             # loads with each number of threads, in turns
BASE_PORT=${BASE_PORT:-25300}   # 4 ports from here on
DIR=${DIR:-target}              # data directories are created here
BIN=${BIN:-}                    # folder of sisyphus and sicli; empty: build them

. benches/three-nodes.sh
stop_at_end
need_ports 4
command -v h2load >/dev/null || fail "h2load is not installed: Debian has it in nghttp2-client"
members=${members%%;*} endpoints=${endpoints%%,*}

# A RangeRequest for the key `key`, with the prefix of a gRPC message.
printf '\0\0\0\0\5\n\3key' >"$work/request"

# Prints the rate of gets of a new node, and the cores that h2load has used.
measure() { # threads
    SISYPHUS_THREADS=$1 serve 1
    "$BIN/sicli" --endpoints "$endpoints" --timeout 10s put key "$(printf '%0100d' 0)" >/dev/null
    local TIMEFORMAT='cpu %P'
    { time h2load --duration "$SECONDS_EACH" --clients 8 --max-concurrent-streams 8 --data "$work/request" \
        --header 'content-type: application/grpc' --header 'te: trailers' "http://$endpoints/etcdserverpb.KV/Range"; } >"$work/report" 2>&1
    kill "${pids[1]}"
    wait "${pids[1]}"
    rm -r "$work/node-1"
    # h2load does not read the status of gRPC, but an error has no data.
    awk '/^finished/ { rate = $4 } /^requests/ { done = $6 } /^traffic/ { gsub(/[()]/, ""); data = $(NF - 1) } /^cpu/ { cores = $2 / 100 }
        END { if (!done || data < 100 * done) exit 1; print rate, cores }' "$work/report" || fail "gets have failed: $(<"$work/report")"
}

for _ in $(seq "$ROUNDS"); do
    measure 1 >>"$work/one"
    measure 2 >>"$work/two"
done

echo "gets/s, 1 thread   2 threads   ratio   cores of h2load"
paste "$work/one" "$work/two" | awk '{ printf "%16d %11d %7.2f %17.2f\n", $1, $3, $3 / $1, $4 }' | sort -k 3,3n |
    awk '{ print; ratios[NR] = $3 } END { print "median ratio", ratios[int((NR + 1) / 2)] }'
