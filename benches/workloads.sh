#!/usr/bin/env bash
# Compares three sisyphus processes with three etcd processes on this machine, workload by workload, at one size and at
# ten times that size. Prints a table with the medians of three rounds, and their ratios. The Kubernetes mix is also
# compared with its floor, which only sends its messages and makes its syncs. Further arguments go to the program (see --help).
#
#   benches/workloads.sh                          builds what it needs, then takes several hours
#   benches/workloads.sh --only kubernetes --scale 1 --seconds 15    the short form
#   benches/workloads.sh --only watch --scale 1
#   ETCD=/opt/etcd/etcd BIN=target/dist benches/workloads.sh    without building
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${BIN:-}" ]; then
    cargo build --profile dist -p sisyphus -p sisyphus-bench-api --bin sisyphus --bin sisyphus-bench-api
    BIN=target/dist
fi
exec "$BIN/sisyphus-bench-api" --sisyphus "$BIN/sisyphus" --etcd "${ETCD:-etcd}" "$@"
