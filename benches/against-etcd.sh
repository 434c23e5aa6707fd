#!/usr/bin/env bash
# Compares a cluster of sisyphus processes with one of etcd processes on this machine. Both run in turns with
# the same load generator, protocol, keys and disk. For each load and number of clients, prints operations/s,
# p50, p99, the CPU time of all servers per operation, the load generator's share of the CPU time, and the
# ratios to etcd. Also prints the number of cores, the kernel and the duration of a disk sync, on which the
# figures depend.
#
# Clients are spread over all nodes. A single one is measured at the leader and at a follower.
#
#   benches/against-etcd.sh            builds what it needs, takes about five minutes
#   BEFORE=DIR benches/against-etcd.sh also measures the `sisyphus` in DIR, an earlier build
#   SHARDS=4 benches/against-etcd.sh   also measures a cluster with so many shards
#   LOADS="mixed creates" NODES=5 VALUE_BYTES=1024 benches/against-etcd.sh
#   CLIENTS="1 1000" LOADS=writes ROUNDS=5 DIR=/mnt/nvme benches/against-etcd.sh
#   TLS=1 benches/against-etcd.sh      with certificates for clients and peers of both
#   USERS=1 benches/against-etcd.sh    with a user who may access the keys of the load, and no others
#
# Measures sisyphus only if etcd is not installed (Debian: etcd-server). Stops all processes and removes
# all data at the end, even after an error.
set -euo pipefail
cd "$(dirname "$0")/.."

CLIENTS=${CLIENTS:-1 16 64 256 1000} # numbers of concurrent clients, each with one request in flight
LOADS=${LOADS:-writes reads}   # also: mixed (80 % reads), creates (a comparison and a put, as Kubernetes sends), idle
NODES=${NODES:-3}
VALUE_BYTES=${VALUE_BYTES:-100}
KEYS=${KEYS:-10000}
ROUNDS=${ROUNDS:-3}            # measured rounds of each store at each point
SECONDS_EACH=${SECONDS_EACH:-4}
BASE_PORT=${BASE_PORT:-24100}  # eight ports for each node from here on
DIR=${DIR:-target}             # data directories are created here; its disk is measured
TLS=${TLS:-}                   # not empty: TLS
USERS=${USERS:-}               # not empty: users
SESSIONS=${SESSIONS:-}         # not empty: the complete client, whose writes to sisyphus are applied exactly once
BIN=${BIN:-}                   # folder of sisyphus and sicli; empty: build them
BEFORE=${BEFORE:-}
SHARDS=${SHARDS:-}

. benches/three-nodes.sh
stop_at_end

need_ports $((8 * NODES))

# `flags` has the arguments of both servers: the same certificate for clients and peers. `client` has the arguments of `sicli`.
scheme=http flags=() client=()
if [ -n "$TLS" ]; then
    scheme=https
    certs=$work/certs
    "$BIN/sicli" cert "$certs" --hosts 127.0.0.1 >"$work/cert.log"
    for use in "" peer-; do
        flags+=("--${use}cert-file" "$certs/server.pem" "--${use}key-file" "$certs/server-key.pem")
    done
    flags+=(--peer-trusted-ca-file "$certs/ca.pem")
    client=(--cacert "$certs/ca.pem")
fi

# Each client logs in once a round. With the usual cost, etcd would do little else.
[ -z "$USERS" ] || flags+=(--bcrypt-cost 4)

# The names of the stores, and by name their client addresses and process ids.
stores=()
declare -A addresses processes

# Starts the nodes of a store on the next free ports, with default settings, except for etcd's limit of 2 GiB.
start() { # store program
    local store=$1 program=$2 first=$((2 * NODES * ${#stores[@]})) n peers=() clients=() members="" cluster=""
    stores+=("$store")
    for n in $(seq "$NODES"); do
        peers[n]=127.0.0.1:$(port $((first + n - 1))) clients[n]=127.0.0.1:$(port $((first + NODES + n - 1)))
        members+="${members:+;}$n=${peers[n]},${clients[n]}"
        cluster+="${cluster:+,}e$n=$scheme://${peers[n]}"
        addresses[$store]+="${addresses[$store]:+,}${clients[n]}"
    done
    for n in $(seq "$NODES"); do
        local own=(serve --node "$n" --member "$members") peer=$scheme://${peers[n]} url=$scheme://${clients[n]}
        [ "$store" != sharded ] || own+=(--shards "$SHARDS")
        [ "$store" != etcd ] || own=(--name "e$n" --initial-cluster "$cluster" --listen-peer-urls "$peer"
            --quota-backend-bytes 8000000000
            --initial-advertise-peer-urls "$peer" --listen-client-urls "$url" --advertise-client-urls "$url")
        "$program" "${own[@]}" "${flags[@]}" --data-dir "$work/$store-$n" >"$work/$store-$n.log" 2>&1 &
        pids+=($!)
        processes[$store]+=" $!"
    done
}

# Prints the address of a node in this role, as soon as every node answers and one of them leads.
address_of() { # store role
    local status
    for _ in $(seq 100); do
        if status=$("$BIN/sicli" "${client[@]}" "${admin[@]}" --endpoints "${addresses[$1]}" --timeout 1s cluster status 2>/dev/null) &&
            grep -qw leader <<<"$status"; then
            awk -v role="$2" '$3 == role { print $1; exit }' <<<"$status"
            return
        fi
        sleep 0.2
    done
    tail -n 5 "$work/$1"-*.log >&2
    fail "$1 has no leader"
}

# CPU time that the processes of a store have used so far, in clock ticks.
ticks() { # store
    local sum=0 pid
    for pid in ${processes[$1]}; do
        # After the name, which may contain spaces, user and system time are fields 12 and 13.
        read -r -a fields <<<"$(sed 's/.*) //' "/proc/$pid/stat")"
        sum=$((sum + fields[11] + fields[12]))
    done
    echo "$sum"
}

# Waits until a store uses less than a quarter of a core, for at most two minutes. So its compactions count
# towards its own CPU time, and do not slow down the next store.
wait_until_idle() { # store
    local before
    for _ in $(seq 600); do
        before=$(ticks "$1")
        sleep 0.2
        [ $((($(ticks "$1") - before) * 20)) -ge "$(getconf CLK_TCK)" ] || return 0
    done
}

# Runs one round. Prints operations/s, p50_us, p99_us, the servers' cpu_us per operation, and the generator's percentage.
round() { # store load clients at
    local store=$1 load=$2 clients=$3 at=$4 api=bare endpoints=${addresses[$1]} mix before TIMEFORMAT='%U %S'
    [ -z "$TLS$USERS$SESSIONS" ] && [ "$load" != creates ] || api=etcd
    [ -z "$SESSIONS" ] || [ "$store" = etcd ] || api=sisyphus
    [ "$at" = all ] || endpoints=$(address_of "$store" "$at")
    # With the same prefix in every round, reads find the keys.
    mix=(--prefix load- --keys "$KEYS" --reads)
    case $load in
        writes) mix+=(0) ;;
        reads) mix+=(1) ;;
        mixed) mix+=(0.8) ;;
        creates) mix=(--keys 10000000 --reads 0 --compares 1) ;;
        *) fail "LOADS: $load is none of writes, reads, mixed, creates, idle" ;;
    esac
    before=$(ticks "$store")
    { time timeout $((SECONDS_EACH + 60)) "$BIN/sicli" "${client[@]}" "${user[@]}" --endpoints "$endpoints" --output json workload \
        --api "$api" --duration "${SECONDS_EACH}s" --clients "$clients" --value-bytes "$VALUE_BYTES" "${mix[@]}" \
        >"$work/round" 2>&3; } 3>&2 2>"$work/time"
    wait_until_idle "$store"
    # Rates of reads and writes are added; of their latencies the higher ones count.
    grep -oE '"(reads|writes)":\{[^}]*' "$work/round" | tr ',{' '\n' | tr -d '"' |
        awk -F: -v ticks=$(($(ticks "$store") - before)) -v hz="$(getconf CLK_TCK)" -v seconds="$SECONDS_EACH" \
            -v generator="$(awk '{ print $1 + $2 }' "$work/time")" '
            $1 == "per_s" { rate += $2 }
            $2 + 0 > most[$1] { most[$1] = $2 + 0 }
            END {
                servers = ticks / hz
                printf "%.0f %d %d %.1f %.0f\n", rate, most["p50_us"], most["p99_us"], servers * 1e6 / rate / seconds,
                    100 * generator / (generator + servers)
            }'
}

# The median round of a store, by operations/s.
median() { sort -n "$work/$1.rounds" | sed -n "$(((ROUNDS + 1) / 2))p"; }

# Measures all stores at one point, and prints a row for each.
measure() { # load clients at
    local store peer
    rm -f "$work"/*.rounds
    for _ in $(seq "$ROUNDS"); do
        # In turns, so that a disturbance of the machine affects all.
        for store in "${stores[@]}"; do round "$store" "$@" >>"$work/$store.rounds"; done
    done
    for store in "${stores[@]}"; do
        peer=""
        [ "$store" = "$reference" ] || peer=$(median "$reference")
        awk '{
            printf "%-7s %7d %-8s  %-8s %7d %7.2f %7.2f %7.0f %5d", $1, $2, $3, $4, $5, $6 / 1000, $7 / 1000, $8, $9
            if (NF > 9) printf "  | %5.2f %5.2f %5.2f %5.2f", $5 / $10, $6 / $11, $7 / $12, $8 / $13
            print ""
        }' <<<"$* $store $(median "$store") $peer"
    done
}

# CPU time that the threads of a store have used so far, in microseconds. Ticks are too coarse for an idle store.
threads_us() { # store
    local pid
    for pid in ${processes[$1]}; do cat /proc/"$pid"/task/*/schedstat; done | awk '{ ns += $1 } END { printf "%d", ns / 1000 }'
}

# Prints the CPU time of an idle node of each store, in microseconds per second. All are measured at the same time.
measure_idle() {
    local store seconds=$((ROUNDS * SECONDS_EACH))
    local -A used
    for store in "${stores[@]}"; do used[$store]=$(threads_us "$store"); done
    sleep "$seconds"
    for store in "${stores[@]}"; do used[$store]=$((($(threads_us "$store") - used[$store]) / NODES / seconds)); done
    for store in "${stores[@]}"; do
        awk -v store="$store" -v us="${used[$store]}" -v peer="${used[$reference]}" \
            'BEGIN { printf "%-26s%-8s %31d %27s %5.2f\n", "idle, per node and second", store, us, "", us / peer }'
    done
}

start sisyphus "$BIN/sisyphus"
[ -z "$BEFORE" ] || start before "$BEFORE/sisyphus"
[ -z "$SHARDS" ] || start sharded "$BIN/sisyphus"
etcd_version=""
if command -v etcd >/dev/null; then
    etcd_version=$(etcd --version | sed -n 's/^etcd Version: //p')
    printf '3.6\n%s\n' "$etcd_version" | sort --check=quiet --version-sort ||
        echo "warning: etcd $etcd_version is slower than 3.6, so the ratios are too favourable" >&2
    start etcd etcd
    reference=etcd
else
    echo "etcd is not installed: measuring sisyphus alone" >&2
    reference=sisyphus
fi

# The logins for administration and for the load.
admin=() user=()
for store in "${stores[@]}"; do address_of "$store" leader >/dev/null; done
if [ -n "$USERS" ]; then
    for endpoints in "${addresses[@]}"; do
        for command in "user add root password" "user grant root root" "role add load" \
            "role grant load readwrite load- --prefix" "user add load password" "user grant load load" "auth enable"; do
            # shellcheck disable=SC2086
            "$BIN/sicli" "${client[@]}" --endpoints "$endpoints" $command >"$work/users.log" || fail "$command: $(cat "$work/users.log")"
        done
    done
    admin=(--user root:password) user=(--user load:password)
fi
echo "machine: $(nproc) cores, $(uname -sr), one synced 4 KiB write takes $(sync_ms) ms in $DIR"
echo "load: $NODES nodes, $VALUE_BYTES-byte values, $KEYS keys; median of $ROUNDS rounds of $SECONDS_EACH s; ratios to $reference $etcd_version"
echo "load    clients at        store       op/s  p50 ms  p99 ms  cpu us gen %  |  op/s   p50   p99   cpu"
# Writes every key, and warms up the clusters.
for store in "${stores[@]}"; do
    "$BIN/sicli" "${client[@]}" "${user[@]}" --endpoints "${addresses[$store]}" --timeout 60s workload --api etcd \
        --fill --prefix load- --keys "$KEYS" --value-bytes "$VALUE_BYTES" --clients 256 --duration 2s >/dev/null
    wait_until_idle "$store"
done
for load in $LOADS; do
    [ "$load" != idle ] || { measure_idle; continue; }
    for clients in $CLIENTS; do
        places=all
        [ "$clients" != 1 ] || places="leader follower"
        for at in $places; do measure "$load" "$clients" "$at"; done
    done
done
