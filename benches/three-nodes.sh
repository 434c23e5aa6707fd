# Common part of the benchmarks of a cluster: builds the programs and defines three members. The scripts
# source it from the root of the repository, after setting BASE_PORT, DIR and BIN.
me=$(basename "$0" .sh)
fail() { echo "$me: $*" >&2; exit 1; }

if [ -z "${BIN:-}" ]; then
    cargo build --profile dist --bin sisyphus --bin sicli
    BIN=$PWD/target/dist
fi
mkdir -p "$DIR"
work=$(mktemp -d "$DIR/$me.XXXXXX")

port() { echo $((BASE_PORT + $1)); }

# Fails unless the first `count` ports from BASE_PORT on are free.
need_ports() { # count
    local n
    for n in $(seq 0 $(($1 - 1))); do
        ! (exec 3<>"/dev/tcp/127.0.0.1/$(port "$n")") 2>/dev/null ||
            fail "port $(port "$n") is in use: set BASE_PORT to the first of $1 free ones"
    done
}

# Mean duration of a synced 4 KiB write, in milliseconds.
sync_ms() {
    LC_ALL=C dd if=/dev/zero of="$work/sync" bs=4k count=500 oflag=dsync 2>&1 |
        awk '/copied/ { for (i = 1; i < NF; i++) if ($(i + 1) ~ /^s,?$/) printf "%.3f", $i * 1000 / 500 }'
}

# The members, with peer ports 0-2 and client ports 3-5, and the endpoints for clients.
members="" endpoints=""
for n in 1 2 3; do
    members+="${members:+;}$n=127.0.0.1:$(port $((n - 1))),127.0.0.1:$(port $((n + 2)))"
    endpoints+="${endpoints:+,}127.0.0.1:$(port $((n + 2)))"
done

# Starts a member in the background, with further arguments. SERVER is another program than the one in BIN.
serve() { # node, argument...
    "${SERVER:-$BIN/sisyphus}" serve --node "$1" --member "$members" --data-dir "$work/node-$1" "${@:2}" \
        >>"$work/node-$1.log" 2>&1 &
    pids[$1]=$!
}

# Ends the processes in `pids` and removes all data when the script ends, even after an error.
stop_at_end() {
    pids=()
    trap stop_processes EXIT
    trap 'exit 130' INT TERM
}
stop_processes() {
    { kill -9 "${pids[@]}" || true; wait "${pids[@]}" || true; } 2>/dev/null
    rm -rf "$work"
}
