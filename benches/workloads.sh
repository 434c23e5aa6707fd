#!/usr/bin/env bash
# Compares three sisyphus processes with three etcd processes on this machine, workload by workload, at one size and at
# ten times that size. Prints a table with the medians of three rounds, their ratios, and that of the worst round. The Kubernetes mix is also
# compared with its floor, which only sends its messages and makes its syncs. Further arguments go to the program (see --help).
#
#   benches/workloads.sh                          builds what it needs, then takes several hours
#   benches/workloads.sh --only kubernetes --scale 1 --seconds 5     the short form
#   benches/workloads.sh --only mix --scale 1 --seconds 2 --counts   as root, with Debian's bpftrace and libc6-dbg
#   benches/workloads.sh --only watch --scale 1
#   benches/workloads.sh --mirror                 a mirror of etcd; takes about fifteen minutes
#   ETCD=/opt/etcd/etcd BIN=target/dist benches/workloads.sh    without building
#   SERVER=target/x86_64-unknown-linux-gnu/dist/sisyphus benches/workloads.sh    the server of deploy/build
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${BIN:-}" ]; then
    profile=dist
    # Link-time optimisation inlines the functions that are counted.
    [[ " $* " != *" --counts "* ]] || profile=release
    cargo build --profile "$profile" -p sisyphus -p sisyphus-bench-api --bin sisyphus --bin sisyphus-bench-api
    BIN=target/$profile
fi
exec "$BIN/sisyphus-bench-api" --sisyphus "${SERVER:-$BIN/sisyphus}" --etcd "${ETCD:-etcd}" "$@"
