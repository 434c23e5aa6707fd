#!/usr/bin/env bash
# Measures the history checker on generated histories.
#
#   benches/checker.sh                      builds what it needs, takes about three minutes; requires python3
#   PEER=PROGRAM benches/checker.sh         also compares registers with another build of sisyphus-check
#   HISTORIES=DIR benches/checker.sh        also judges all files of a directory, for example Porcupine's test data
#
# For each history it prints the verdict, the least time of three runs, and the peak memory.
set -euo pipefail
cd "$(dirname "$0")/.."

cargo build --release --quiet -p sisyphus-checker --bins --examples
echo "machine: $(nproc) cores, $(uname -sr)"
exec python3 benches/checker.py "${CARGO_TARGET_DIR:-target}/release"
