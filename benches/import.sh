#!/usr/bin/env bash
# Measures how long a store of etcd takes to move: `sisyphus import` and the start of the server, beside
# `etcdutl snapshot restore` and the start of etcd, with the same snapshot file on the same disk. Prints the size of the
# file and the seconds of each step. The start ends with the first linearizable read.
#
#   benches/import.sh                      builds what it needs, takes about five minutes
#   KEYS=100000 VALUE_BYTES=100 ROUNDS=1 BIN=target/dist benches/import.sh
#
# Requires etcd, curl, and etcdctl; from 3.6 on also etcdutl. Stops all processes and removes all data at the end, even
# after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

KEYS=${KEYS:-1000000}
VALUE_BYTES=${VALUE_BYTES:-100 900} # sizes of values, each measured on its own
ROUNDS=${ROUNDS:-3}                 # the median counts
BASE_PORT=${BASE_PORT:-24400}       # 8 ports from here on
DIR=${DIR:-target}                  # data directories are created here; its disk is measured
BIN=${BIN:-}                        # folder of sisyphus and sicli; empty: build them

. benches/three-nodes.sh
pid=""
end() {
    [ -z "$pid" ] || { kill "$pid" 2>/dev/null && wait "$pid" 2>/dev/null; } || true
    pid=""
}
trap 'end; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
need_ports 8
for tool in etcd etcdctl curl; do
    command -v "$tool" >/dev/null || fail "$tool is not installed"
done
restorer=etcdutl
command -v etcdutl >/dev/null || restorer=etcdctl

theirs=127.0.0.1:$(port 7) peer=http://127.0.0.1:$(port 6)
start_etcd() { # data directory
    etcd --data-dir "$1" --quota-backend-bytes 16000000000 --max-txn-ops 2000 --max-request-bytes 30000000 \
        --listen-client-urls "http://$theirs" --advertise-client-urls "http://$theirs" --listen-peer-urls "$peer" \
        --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" >"$work/etcd.log" 2>&1 &
    pid=$!
    wait_for "$theirs"
}
ours=127.0.0.1:$(port 3)
flags=(--node 1 --member "1=127.0.0.1:$(port 0),$ours" --data-dir "$work/ours")
wait_for() { # endpoint
    local attempt
    for attempt in $(seq 6000); do
        "$BIN/sicli" --endpoints "$1" --timeout 1s scan --limit 1 --keys-only >/dev/null 2>&1 && return
        kill -0 "$pid" 2>/dev/null || break
        sleep 0.01
    done
    tail -n 5 "$work"/*.log >&2
    fail "no answer from $1 after $attempt attempts"
}

# Writes KEYS keys through etcd's JSON API. Any text of letters and digits, four at a time, is valid base64.
fill() { # bytes of a value
    awk -v keys="$KEYS" -v bytes="$1" -v post="curl -sSf -o $work/answer --data-binary @- http://$theirs/v3/kv/txn" 'BEGIN {
        for (value = "abcd"; length(value) < bytes * 4 / 3; value = value "abcd");
        for (n = 0; n < keys; n++) {
            printf "%s{\"request_put\":{\"key\":\"%032d\",\"value\":\"%s\"}}", \
                n % 1000 ? "," : "{\"success\":[", n, value | post
            if (n % 1000 == 999 || n == keys - 1) {
                print "]}" | post
                if (close(post) != 0) exit 1
            }
        }
    }'
}

now_ms() { echo $(($(date +%s%N) / 1000000)); }
seconds() { awk -v ms="$1" 'BEGIN { printf "%.2f", ms / 1000 }'; }
row() { # name, file with lines "first_ms second_ms"
    local first second
    read -r first second <<<"$(sort -n "$2" | sed -n "$(((ROUNDS + 1) / 2))p")"
    printf '%-32s %9s %9s %9s\n' "$1" "$(seconds "$first")" "$(seconds "$second")" "$(seconds $((first + second)))"
}

echo "machine: $(nproc) cores, $(uname -sr), one synced 4 KiB write takes $(sync_ms) ms in $DIR"
echo "$(etcd --version | sed -n 1p); $("$restorer" version | sed -n 1p)"
for value_bytes in $VALUE_BYTES; do
    start_etcd "$work/filled"
    fill "$value_bytes"
    rm -f "$work/snapshot.db"
    etcdctl --endpoints "$theirs" --command-timeout 600s snapshot save "$work/snapshot.db" >"$work/save.log" 2>&1
    end
    rm -rf "$work/filled" "$work"/*.rounds
    printf '\n%s keys of %s bytes: a snapshot of %s MB\n' "$KEYS" "$value_bytes" \
        "$(($(stat -c %s "$work/snapshot.db") / 1000000))"
    printf '%-32s %9s %9s %9s\n' "seconds (median of $ROUNDS)" import start both
    for _ in $(seq "$ROUNDS"); do
        begun=$(now_ms)
        "$BIN/sisyphus" import "${flags[@]}" --from "$work/snapshot.db" >"$work/import.log" 2>&1
        written=$(now_ms)
        "$BIN/sisyphus" serve "${flags[@]}" >"$work/sisyphus.log" 2>&1 &
        pid=$!
        wait_for "$ours"
        echo "$((written - begun)) $(($(now_ms) - written))" >>"$work/ours.rounds"
        end
        rm -rf "$work/ours"

        begun=$(now_ms)
        "$restorer" snapshot restore "$work/snapshot.db" --data-dir "$work/restored" \
            --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" >"$work/restore.log" 2>&1
        written=$(now_ms)
        start_etcd "$work/restored"
        echo "$((written - begun)) $(($(now_ms) - written))" >>"$work/theirs.rounds"
        end
        rm -rf "$work/restored"
    done
    row "sisyphus import, serve" "$work/ours.rounds"
    row "$restorer snapshot restore, etcd" "$work/theirs.rounds"
done
