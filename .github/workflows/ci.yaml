# Runs the scripts in .ci/, which also work on any other Debian or Ubuntu machine, and the tests on macOS.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # .ci/api reads rustdoc's JSON, whose format changes between releases of Rust.
      - run: rustup default 1.100
      - run: .ci/run

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The runner has Chrome.
      - run: brew install etcd
      - run: rustup default 1.100
      - run: cargo test

  extended:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          # `cargo install --git` cannot read a shallow clone.
          fetch-depth: 0
      - run: rustup default 1.100
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      # The runner has cgroup v2, so the scenarios run on kind.
      - run: |
          mkdir -p -m 777 target/kind-shared
          kind create cluster --config tests/kubernetes/kind.yaml
          docker build -t sisyphus:test .
          docker build -t sisyphus-sim:test -f deploy/campaign/Dockerfile .
          # Release 0.4, without the optimisation that takes most of its build time.
          previous=$(mktemp -d)
          git archive 78a4106 | tar --extract --directory "$previous"
          printf '[profile.dist]\nopt-level = 0\nlto = "off"\ncodegen-units = 16\n' >>"$previous/.cargo/config.toml"
          docker build -t sisyphus:previous "$previous"
          kind load docker-image --name sisyphus sisyphus:test sisyphus:previous sisyphus-sim:test
      - run: KUBE_CONTEXT=kind-sisyphus .ci/extended
