#!/bin/bash
# Runs the test suites of three client libraries of etcd against a new cluster of three nodes. Prints for each suite
# how many tests passed and failed, and compares the failures with those in `expected-failures.txt`.
#
#   BIN=target/release/sisyphus tests/clients/run.sh [etcd3|aetcd|etcd-client]...
#   BIN=/usr/bin/etcd tests/clients/run.sh             # the same on etcd
#   SHARDS=4 BIN=target/release/sisyphus tests/clients/run.sh
#
# With SHARDS, each cluster is split before its suite begins, and the failures in `expected-failures-shards.txt` are
# expected as well. This needs `sicli` beside BIN.
#
# Requires cargo, python3, jq and etcdctl (on PATH, or ETCDCTL). The suites and what they need are downloaded from
# PyPI and crates.io to WORK, which later runs reuse. Each suite has a cluster of its own, on 20 ports from PORT on.
# Don't run it twice at a time: two suites pause nodes, which they find by name.
# Exit code: 0 if every suite ran and exactly the expected tests failed, otherwise 1.
set -u

BIN=$(realpath "${BIN:?set it to the program to test}")
ETCDCTL=$(realpath "${ETCDCTL:-$(command -v etcdctl)}") || exit 1
WORK=${WORK:-/tmp/sisyphus-clients}
PORT=${PORT:-28100}
SHARDS=${SHARDS:-${SISYPHUS_SHARDS:-1}}
ETCD3=0.12.0
AETCD=1.0.0
ETCD_CLIENT=0.21.1

EXPECTED=("$(dirname "$(realpath "$0")")/expected-failures.txt")
if [[ $SHARDS != 1 ]]; then
    SICLI=$(dirname "$BIN")/sicli
    [[ $(basename "$BIN") != etcd && -x $SICLI ]] || { echo "SHARDS needs sisyphus as BIN, and $SICLI" >&2; exit 1; }
    EXPECTED+=("${EXPECTED[0]%.txt}-shards.txt")
    export SISYPHUS_SHARDS=$SHARDS
fi

mkdir -p "$WORK"
RUN=$(mktemp -d "$WORK/run.XXXXXX")
PIDS=()

# The suites expect an etcdctl that knows -u, and finds the cluster by itself.
mkdir "$RUN/bin"
cat >"$RUN/bin/etcdctl" <<SHELL
#!/bin/bash
unset ETCDCTL_ENDPOINTS
[[ " \$* " == *" --endpoints "* ]] || set -- --endpoints "\$URL" "\$@"
exec "$ETCDCTL" "\${@/#-u/--user}"
SHELL
chmod +x "$RUN/bin/etcdctl"

stop_cluster() {
    [[ ${#PIDS[@]} -gt 0 ]] || return 0
    kill -KILL "${PIDS[@]}" 2>/dev/null
    wait "${PIDS[@]}" 2>/dev/null
    PIDS=()
}
trap stop_cluster EXIT
trap 'exit 1' INT TERM

# start_cluster NAME [flag...]: starts three nodes. Clients use the ports PORT to PORT + 2. The nodes are called pifpaf0
# to pifpaf2 because two suites look for processes with these names, to pause them.
start_cluster() {
    local dir=$RUN/$1 scheme=http i peers=()
    shift
    [[ " $* " != *" --cert-file "* ]] || scheme=https
    ADDRESS=127.0.0.1:$PORT
    URL=$scheme://$ADDRESS
    mkdir -p "$dir"
    for i in 0 1 2; do
        peers+=("pifpaf$i=http://127.0.0.1:$((PORT + 10 + i))")
        printf '[[members]]\nid = %d\nname = "pifpaf%d"\npeer = "127.0.0.1:%d"\nclient = "127.0.0.1:%d"\n' \
            $((i + 1)) "$i" $((PORT + 10 + i)) $((PORT + i)) >>"$dir/sisyphus.toml"
    done
    for i in 0 1 2; do
        if [[ $(basename "$BIN") == etcd ]]; then
            "$BIN" --name "pifpaf$i" --data-dir "$dir/$i" --auth-token-ttl 3 \
                --initial-cluster "$(IFS=,; echo "${peers[*]}")" \
                --listen-peer-urls "${peers[i]#*=}" --initial-advertise-peer-urls "${peers[i]#*=}" \
                --listen-client-urls "$scheme://127.0.0.1:$((PORT + i))" \
                --advertise-client-urls "$scheme://127.0.0.1:$((PORT + i))" "$@" >"$dir/$i.log" 2>&1 &
        else
            "$BIN" serve --name "pifpaf$i" --config "$dir/sisyphus.toml" --data-dir "$dir/$i" --auth-token-ttl 3 "$@" \
                >"$dir/$i.log" 2>&1 &
        fi
        PIDS+=($!)
    done
    for i in 0 1 2; do
        for _ in {1..60}; do
            "$ETCDCTL" --endpoints "$scheme://127.0.0.1:$((PORT + i))" --insecure-transport=false \
                --insecure-skip-tls-verify --command-timeout 1s get ready >/dev/null 2>&1 && continue 2
            sleep 0.5
        done
        echo "node $i does not answer: see $dir/$i.log" >&2
        exit 1
    done
    [[ $SHARDS == 1 ]] || await_shards "$dir"
    PORT=$((PORT + 20))
}

# await_shards DIR: waits until the split is complete, and each node knows a leader of every shard
await_shards() {
    local i
    for i in 0 1 2; do
        for _ in {1..120}; do
            "$SICLI" --endpoints "127.0.0.1:$((PORT + i))" --output json shard list 2>/dev/null \
                | jq -en --argjson shards "$SHARDS" \
                    'input | .shards == $shards and .splitting_into == 0 and all(.groups[]; .leader > 0)' \
                    >/dev/null 2>&1 && continue 2
            sleep 0.5
        done
        echo "node $i does not have $SHARDS shards: see $1/$i.log" >&2
        exit 1
    done
}

# lead NODE: makes a node the leader. The other nodes must behave like etcd's followers.
lead() {
    local port=${ADDRESS#*:} id
    id=$("$ETCDCTL" --endpoints "127.0.0.1:$((port + $1))" endpoint status -w fields | sed -n 's/^"MemberID" : //p')
    "$ETCDCTL" --endpoints "127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))" \
        move-leader "$(printf %x "$id")" >"$RUN/lead.log" 2>&1 || cat "$RUN/lead.log" >&2
}

# report NAME PASSED FAILED SKIPPED, with the names of the failed tests on stdin. A failure that is not expected ends the script
# with an error at the end; so does an expected one that has not happened, which must be removed from the list. So does a
# suite in which no test has passed: it could not be built, or has crashed.
report() {
    echo "$1: ${2:-0} passed, ${3:-0} failed, ${4:-0} skipped by the suite"
    [[ ${2:-0} -gt 0 ]] || echo "    no test has passed: see $RUN/$1.log" | tee -a "$RUN/unexpected"
    [[ $(basename "$BIN") != etcd ]] || { sed 's/^/    /'; return; }
    sort >"$RUN/failed"
    sed -n "s/^$1: \([^ ]*\).*/\1/p" "${EXPECTED[@]}" | sort >"$RUN/expected"
    comm -23 "$RUN/failed" "$RUN/expected" | sed 's/^/    failed: /' | tee -a "$RUN/unexpected"
    comm -13 "$RUN/failed" "$RUN/expected" | sed 's/^/    passes now: /' | tee -a "$RUN/unexpected"
}

# source_archive NAME VERSION: unpacks the source of a package on PyPI, which holds its tests
source_archive() {
    "$WORK/$1/env/bin/pip" download -q --no-deps --no-binary :all: -d "$WORK/$1" "$1==$2" \
        && tar xzf "$WORK/$1/$1-$2.tar.gz" -C "$WORK/$1"
}

# crate_source NAME VERSION: copies the source of a crate, which cargo downloads as the dependency of an empty package
crate_source() {
    local manifest
    cargo new -q --vcs none "$RUN/empty" && echo "$1 = \"=$2\"" >>"$RUN/empty/Cargo.toml" || return
    manifest=$(cargo metadata -q --format-version 1 --manifest-path "$RUN/empty/Cargo.toml" \
        | jq -er --arg name "$1" '.packages[] | select(.name == $name) | .manifest_path') || return
    cp -r "$(dirname "$manifest")" "$WORK/$1"
}

# run_pytest NAME [argument...]: runs pytest in the current directory
run_pytest() {
    local name=$1
    shift
    URL=$URL PATH=$RUN/bin:$PATH "$WORK/$name/env/bin/python" -W ignore - \
        -q -p no:cacheprovider --timeout 120 --junitxml "$RUN/$name.xml" "$@" >"$RUN/$name.log" 2>&1 <<'PYTHON'
import os, sys, pytest
try:
    from etcd3 import client as connect
except ImportError:
    from aetcd import Client
    connect = Client.__init__
else:
    import hypothesis
    # Property tests start several processes for each example.
    hypothesis.settings.register_profile("few", max_examples=5)
    hypothesis.settings.load_profile("few")
# Some tests connect to the default port.
host, port = os.environ["URL"].split("//")[1].split(":")
connect.__defaults__ = (host, int(port), *connect.__defaults__[2:])
sys.exit(pytest.main(sys.argv[1:]))
PYTHON
    "$WORK/$name/env/bin/python" - "$RUN/$name.xml" >"$RUN/$name.txt" <<'PYTHON'
import sys, xml.etree.ElementTree as tree
results, skipped = {}, set()
for case in tree.parse(sys.argv[1]).iter("testcase"):
    name = case.get("classname").removeprefix("tests.") + "." + case.get("name")
    failed = case.find("failure") is not None or case.find("error") is not None
    results[name] = results.get(name, False) or failed
    if case.find("skipped") is not None and not failed:
        skipped.add(name)
failed = [name for name, failed in results.items() if failed]
print(len(results) - len(skipped.union(failed)), len(failed), len(skipped))
for name in failed:
    print(name)
PYTHON
    { read -r passed failed skipped; report "$name" "$passed" "$failed" "$skipped"; } <"$RUN/$name.txt"
}

suite_etcd3() {
    local dir=$WORK/etcd3
    if [[ ! -e $dir/ready ]]; then
        python3 -m venv "$dir/env" && "$dir/env/bin/pip" install -q grpcio 'protobuf<3.21' six tenacity==6.1.0 mock \
            pytest pytest-timeout 'hypothesis<6' && source_archive etcd3 "$ETCD3" && touch "$dir/ready" || return
    fi
    start_cluster etcd3
    lead 1
    (
        cd "${ETCD3_SOURCE:-$dir/etcd3-$ETCD3}" || exit
        export PYTHONPATH=$PWD:$PWD/etcd3 PYTHON_ETCD_HTTP_URL=$URL ETCDCTL_ENDPOINTS=$URL TEST_ETCD_VERSION=v3.5.0
        run_pytest etcd3 tests
    )
}

suite_aetcd() {
    local dir=$WORK/aetcd
    if [[ ! -e $dir/ready ]]; then
        python3 -m venv "$dir/env" && "$dir/env/bin/pip" install -q "aetcd==$AETCD" pytest pytest-asyncio pytest-mock \
            pytest-timeout && source_archive aetcd "$AETCD" && touch "$dir/ready" || return
    fi
    start_cluster aetcd
    lead 1
    (
        cd "$dir/aetcd-$AETCD" || exit
        export TEST_ETCD_HTTP_URL=$URL
        run_pytest aetcd tests/integration --with-cluster -o addopts=
    )
}

suite_etcd-client() {
    local dir=$WORK/etcd-client
    if [[ ! -e $dir/ready ]]; then
        mkdir -p "$dir"
        python3 -m venv "$dir/env" && "$dir/env/bin/pip" install -q grpcio-tools || return
        printf '#!/bin/sh\nexec "%s" -W ignore -m grpc_tools.protoc "$@"\n' "$dir/env/bin/python" >"$dir/protoc"
        chmod +x "$dir/protoc"
        crate_source etcd-client "$ETCD_CLIENT" || return
        sed -i 's/"localhost:2379"/env!("ETCD_ADDRESS")/' "$dir/etcd-client-$ETCD_CLIENT/tests/testing.rs" \
            && touch "$dir/ready" || return
    fi
    start_cluster etcd-client
    # The suite expects to talk to the leader, and that its user exists.
    lead 0
    "$ETCDCTL" --endpoints "$ADDRESS" user add root:rootpwd >/dev/null 2>&1
    "$ETCDCTL" --endpoints "$ADDRESS" user grant-role root root >/dev/null 2>&1
    (
        cd "$dir/etcd-client-$ETCD_CLIENT" || exit
        export PROTOC=$dir/protoc CARGO_TARGET_DIR=${CLIENT_TARGET:-$dir/target} ETCD_ADDRESS=$ADDRESS
        # One test at a time: some enable authentication for the whole cluster.
        nice cargo test -j "${JOBS:-1}" --tests --no-fail-fast -- --test-threads 1 >"$RUN/etcd-client.log" 2>&1
        # A test program that crashes prints no result.
        [[ $(grep -c '^running ' "$RUN/etcd-client.log") == $(grep -c '^test result' "$RUN/etcd-client.log") ]] || exit
        sums=$(awk '/^test result/ { passed += $4; failed += $6; skipped += $8 }
            END { print passed + 0, failed + 0, skipped + 0 }' "$RUN/etcd-client.log")
        # shellcheck disable=SC2086
        sed -n '/^failures:$/,/^test result/s/^    \([a-z0-9_:]*\)$/\1/p' "$RUN/etcd-client.log" | sort -u \
            | report etcd-client $sums
    )
}

# shellcheck disable=SC2046
[[ $# -gt 0 ]] || set -- $(compgen -A function suite_ | sed s/suite_//)
for suite; do
    "suite_$suite" || echo "$suite: not run to its end" | tee -a "$RUN/unexpected"
    stop_cluster
done
echo "logs: $RUN"
[[ ! -s $RUN/unexpected ]]
