#!/usr/bin/env bash
# Compares three sisyphus processes with three etcd processes on this machine, workload by workload, at one size and at
# ten times that size. Prints a table with the ratios. Further arguments go to the program (see --help).
#
#   benches/workloads.sh                          builds what it needs, then takes about 90 minutes
#   benches/workloads.sh --only watch --scale 1
#   ETCD=/opt/etcd/etcd BIN=target/dist benches/workloads.sh    without building
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${BIN:-}" ]; then
    cargo build --profile dist -p sisyphus -p sisyphus-bench-api --bin sisyphus --bin sisyphus-bench-api
    BIN=target/dist
fi
exec "$BIN/sisyphus-bench-api" --sisyphus "$BIN/sisyphus" --etcd "${ETCD:-etcd}" "$@"
