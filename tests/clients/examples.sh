#!/bin/bash
# Runs the examples in docs/clients.md against a new cluster of three nodes. Each must print what it reads: the first value,
# the result of the transaction, and the second value.
#
#   BIN=target/release/sisyphus tests/clients/examples.sh [bash|python|javascript|rust|go]...
#
# Requires curl and jq, python3, Node.js 26, cargo and protoc, go. The libraries are downloaded from PyPI, npm and crates.io to WORK,
# which later runs reuse. Go's library is expected in GOCODE, where Debian's golang-etcd-server-dev has it.
# shellcheck disable=SC2317 # the functions run_… are called by name
set -u

BIN=$(realpath "${BIN:?set it to the program to test}")
WORK=${WORK:-/tmp/sisyphus-clients}/examples
GOCODE=${GOCODE:-/usr/share/gocode}
# Added to the ports on the page, on which a cluster may be running.
OFFSET=${OFFSET:-1500}
PAGE=$(dirname "$(realpath "$0")")/../../docs/clients.md

mkdir -p "$WORK"/{python,javascript,rust/src,go/src/example}
DATA=$(mktemp -d "$WORK/data.XXXXXX")
"$BIN" dev --data-dir "$DATA" --port-offset "$OFFSET" >"$DATA/log" 2>&1 &
CLUSTER=$!
trap 'kill $CLUSTER; wait $CLUSTER; rm -r "$DATA"' EXIT
for _ in {1..60}; do
    curl -sf "127.0.0.1:$((2379 + OFFSET))/readyz" >/dev/null && break
    sleep 0.5
done

# example LANGUAGE: prints the code of an example, with the ports of the cluster
example() {
    sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/d;p}" "$PAGE" \
        | sed "s/\b2379\b/$((2379 + OFFSET))/g; s/\b22379\b/$((22379 + OFFSET))/g; s/\b32379\b/$((32379 + OFFSET))/g"
}

run_bash() { example bash | bash; }

run_python() {
    [[ -e $WORK/python/env/ready ]] || {
        python3 -m venv "$WORK/python/env" && "$WORK/python/env/bin/pip" install -q aetcd && touch "$WORK/python/env/ready"
    } || return
    example python | timeout 60 "$WORK/python/env/bin/python" -
}

run_javascript() {
    cd "$WORK/javascript" || return
    [[ -e node_modules/etcd3 ]] || npm install --silent etcd3 >&2 || return
    example javascript >example.mjs
    timeout 60 node example.mjs
}

run_rust() {
    cd "$WORK/rust" || return
    example rust >src/main.rs
    [[ -e Cargo.toml ]] || { cargo init -q --name example && cargo add -q etcd-client tokio --features tokio/full; } || return
    nice cargo build -q -j "${JOBS:-1}" && timeout 60 target/debug/example
}

run_go() {
    example go >"$WORK/go/src/example/main.go"
    # Before 3.5 the library had another path.
    [[ -d $GOCODE/src/go.etcd.io/etcd/client/v3 ]] || sed -i 's|etcd/client/v3|etcd/clientv3|' "$WORK/go/src/example/main.go"
    CGO_ENABLED=0 GO111MODULE=off GOPATH=$WORK/go:$GOCODE nice go build -p "${JOBS:-1}" -o "$WORK/go/example" example \
        && timeout 60 "$WORK/go/example"
}

# shellcheck disable=SC2046
[[ $# -gt 0 ]] || set -- $(compgen -A function run_ | sed s/run_//)
failed=0
for language; do
    output=$("run_$language")
    case ${output,,} in
        hello$'\n'true$'\n''hello, world' | hello$'\n''{"revision":'*$'\n''hello, world') echo "$language: passed" ;;
        *) echo "$language: failed: $output"; failed=1 ;;
    esac
done
exit $failed
