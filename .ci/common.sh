# shellcheck shell=bash
# Functions that the scripts in this folder share: the installation of tools, and a cluster to check against.

# Tools that are no packages of Debian. They are outside the checkout, so that another clone finds them.
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/sisyphus-ci

# The packages for rustdoc. The twin has the server's text.
# shellcheck disable=SC2034 # used by the scripts that source this file
DOCUMENTED=(--workspace --exclude sisyphus-simulated --exclude sisyphus-bench --exclude sisyphus-bench-api)

fail() {
  echo "$0: $*" >&2
  exit 1
}

as_root() {
  if [ "$(id -u)" = 0 ]; then
    "$@"
  elif command -v sudo >/dev/null; then
    sudo "$@"
  else
    fail "sudo is not installed. Run as root: $*"
  fi
}

# is_present NAME[,NAME...]: succeeds if one of the names is a program on the PATH or an absolute path that exists.
is_present() {
  local name names
  IFS=, read -ra names <<<"$1"
  for name in "${names[@]}"; do
    case $name in
      /*) [ ! -e "$name" ] || return 0 ;;
      *) ! command -v "$name" >/dev/null || return 0 ;;
    esac
  done
  return 1
}

# install_debian PACKAGE...
install_debian() {
  local package
  command -v apt-get >/dev/null || fail "install the equivalent of these packages of Debian: $*"
  echo "installing $*"
  # Another installation may be running, for example the updates of a machine that has just started.
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=600)
  as_root "${apt[@]}" update
  as_root "${apt[@]}" install --yes --no-install-recommends "$@" >/dev/null
  # Debian starts the servers that it installs. The checks start their own, and etcd would occupy the ports of `sisyphus dev`.
  [ -d /run/systemd/system ] || return 0
  for package; do
    case $package in
      redis-server) as_root systemctl disable --now redis-server ;;
      etcd-server | prometheus) as_root systemctl disable --now "${package%-server}" ;;
    esac
  done
}

# need_debian NAME[,NAME...][=PACKAGE]...: installs the package of each tool that is missing. By default it has the tool's name.
need_debian() {
  local need missing=()
  for need; do
    is_present "${need%=*}" || missing+=("${need#*=}")
  done
  [ ${#missing[@]} = 0 ] || install_debian "${missing[@]}"
}

# need_unpacked PACKAGE...: unpacks packages of Debian without installing them, so that none of their services starts.
need_unpacked() {
  local root=$TOOLS/unpacked package
  mkdir -p "$root"
  for package; do
    [ ! -d "$root/usr/share/doc/$package" ] || continue
    as_root apt-get -qq update
    (cd "$root" && apt-get -qq download "$package" && dpkg-deb --extract "$package"_*.deb . && rm "$package"_*.deb)
  done
  PATH=$root/usr/bin:$root/usr/sbin:$root/bin:$PATH
}

# need_python: installs Python with its virtual environments, which Debian packages separately.
need_python() {
  python3 -c 'import ensurepip' 2>/dev/null || install_debian python3-venv
}

# need_pypi REQUIREMENT...: installs programs from PyPI, and puts them on the PATH.
need_pypi() {
  need_python
  [ -x "$TOOLS/python/bin/pip" ] || python3 -m venv "$TOOLS/python"
  # pip leaves a requirement alone if it is met.
  "$TOOLS/python/bin/pip" install --quiet "$@"
  PATH=$TOOLS/python/bin:$PATH
}

# need_conda PROGRAM=PACKAGE...: installs missing programs from conda-forge, and puts them on the PATH. It is for those that
# Debian lacks, and fails if neither the program nor a client of conda-forge is present.
need_conda() {
  local need program client
  for need; do
    program=${need%%=*}
    PATH=$TOOLS/$program/bin:$PATH
    ! is_present "$program" || continue
    client=$(type -P micromamba mamba conda | sed -n 1p) || true
    [ -n "$client" ] || fail "$program is not installed. Install it as its makers describe, or install conda, which then fetches it"
    "$client" create --quiet --yes --prefix "$TOOLS/$program" --override-channels --channel conda-forge "${need#*=}"
  done
}

# need_rust [COMPONENT...]: installs a C compiler and missing components of Rust. The choice of Rust's version is the user's.
need_rust() {
  local component
  is_present cargo || fail "cargo is not installed: install Rust 1.100 or newer"
  need_debian cc=build-essential git
  for component; do
    cargo "${component#rust}" --version >/dev/null 2>&1 || rustup component add "$component"
  done
}

# need_test_tools: installs all that `cargo test` looks for, which tests/it/support/needs.rs lists.
need_test_tools() {
  need_rust
  need_debian etcd=etcd-server etcdctl=etcd-client chromium,chromium-browser,google-chrome,chrome=chromium \
    redis-server,valkey-server=redis-server redis-cli=redis-tools curl script=bsdutils mount tar gzip
  is_present promtool || need_unpacked prometheus
}

# await COMMAND...: repeats a command until it succeeds, for a minute at most.
await() {
  local deadline=$((SECONDS + 60))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "no success within a minute: $*"
    sleep 0.2
  done
}

# Three nodes of `sisyphus dev`, on other ports than those of a cluster that the user may be running.
# All are below 32768, from where on Linux gives ports to outgoing connections.
PORT_OFFSET=${PORT_OFFSET:-300}
NODES=("127.0.0.1:$((2379 + PORT_OFFSET))" "127.0.0.1:$((22379 + PORT_OFFSET))" "127.0.0.1:$((32379 + PORT_OFFSET))")

# start_nodes PROGRAM DIRECTORY: starts NODES as a job of this shell, and waits until they serve.
start_nodes() {
  local node
  "$1" dev --data-dir "$2" --port-offset "$PORT_OFFSET" >/dev/null &
  for node in "${NODES[@]}"; do
    await curl --silent --fail --max-time 5 "http://$node/readyz"
  done
}

# stop_jobs: stops all jobs of this shell, and waits for them.
stop_jobs() {
  local job
  for job in $(jobs -p); do
    kill "$job" 2>/dev/null || true
  done
  wait
}

# make_scratch: creates the directory $scratch. When this shell exits, its jobs are stopped and the directory is removed.
make_scratch() {
  scratch=$(mktemp -d)
  trap 'stop_jobs; rm -rf "$scratch"' EXIT
}
