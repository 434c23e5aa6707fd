# shellcheck shell=bash
# Machines made of namespaces, each with a containerd. A hub connects them: a network namespace with a bridge.
#
# The hub is 10.77.0.1 and node N is 10.77.0.1N. Its pods are in 10.78.N.0/24, and Services in 10.96.0.0/16.

NODES=(1 2 3)
HUB=sisyphus-kube

# in_hub COMMAND...
in_hub() {
  KUBECONFIG=$CLUSTER_DIR/kubeconfig HOME=$CLUSTER_DIR/home ip netns exec "$HUB" "$@"
}

# in_cgroups N COMMAND...: runs a command in the cgroups of a node.
in_cgroups() (
  while read -r group; do
    echo $BASHPID >"$group/cgroup.procs"
  done <"$CLUSTER_DIR/n$1/cgroups"
  exec "${@:2}"
)

# on_node N COMMAND...
on_node() {
  HOME=$CLUSTER_DIR/home in_cgroups "$1" nsenter --all --target "$(cat "$CLUSTER_DIR/n$1/pid")" "${@:2}"
}

# start_daemon N PROGRAM ARGUMENT...
start_daemon() {
  on_node "$1" setsid --fork "${@:2}" </dev/null &>>"$CLUSTER_DIR/n$1/$2.log"
}

create_hub() {
  ip netns add "$HUB"
  ip -netns "$HUB" -batch - <<<"link set lo up
    link add switch type bridge
    address add 10.77.0.1/24 dev switch
    link set switch up
    route add 10.96.0.0/16 via 10.77.0.11"
}

# connect_machine N
connect_machine() {
  local space=$HUB-$1 other
  ip netns add "$space"
  ip -netns "$HUB" -batch - <<<"link add n$1 type veth peer name eth0 netns $space
    link set n$1 master switch up
    route add 10.78.$1.0/24 via 10.77.0.1$1"
  ip -netns "$space" -batch - <<<"link set lo up
    address add 10.77.0.1$1/24 dev eth0
    link set eth0 up
    route add default via 10.77.0.1"
  for other in "${NODES[@]}"; do
    [ "$other" = "$1" ] || ip -netns "$space" route add "10.78.$other.0/24" via "10.77.0.1$other"
  done
  ip netns exec "$space" sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
}

# hierarchies: prints the controllers of each hierarchy of cgroup v1, and the cgroup of this process in it.
hierarchies() {
  awk -F: '$2 != "" { print $2, $3 }' /proc/self/cgroup
}

# create_cgroups N: creates and prints children of this process's cgroups, whose limits therefore apply to the node.
create_cgroups() {
  local controllers own parent file
  while read -r controllers own; do
    parent=/sys/fs/cgroup/${controllers#name=}${own%/}
    mkdir -p "$parent/$HUB-$1"
    for file in cpuset.cpus cpuset.mems; do
      [ ! -e "$parent/$file" ] || cat "$parent/$file" >"$parent/$HUB-$1/$file"
    done
    echo "$parent/$HUB-$1"
  done < <(hierarchies)
}

# start_machine N
start_machine() {
  local dir=$CLUSTER_DIR/n$1
  mkdir -p "$dir"/{etc,etc-work,kubernetes/manifests,lib/shared,log}
  connect_machine "$1"
  create_cgroups "$1" >"$dir/cgroups"
  in_cgroups "$1" setsid --fork ip netns exec "$HUB-$1" \
    unshare --mount --propagation private --pid --uts --ipc --cgroup --fork --mount-proc \
    "$HERE/local-cluster" boot "$1" </dev/null &>"$dir/boot.log"
  await 30 test -e "$dir/booted"
  # The child of unshare.
  pgrep --parent "$(pgrep --full "^unshare .* $HERE/local-cluster boot $1\$")" >"$dir/pid"
  start_containerd "$1"
}

# boot_machine N: hides or protects all that belongs to the real machine, then reaps orphans until it is killed.
boot_machine() {
  local dir=$CLUSTER_DIR/n$1 controllers part setting
  hostname "n$1"
  mount --types overlay --options "lowerdir=/etc,upperdir=$dir/etc,workdir=$dir/etc-work" overlay /etc
  rm -f /etc/{hosts,machine-id,resolv.conf}
  printf '%s\n' "127.0.0.1 localhost" "10.77.0.1$1 n$1" >/etc/hosts
  printf '%032x\n' "$1" >/etc/machine-id
  echo "nameserver 10.77.0.1" >/etc/resolv.conf
  mkdir -p /etc/kubernetes
  mount --bind "$dir/kubernetes" /etc/kubernetes
  mount --bind "$CLUSTER_DIR/shared" "$dir/lib/shared"
  mount --rbind "$dir/lib" /var/lib
  mount --bind "$dir/log" /var/log
  mount --types tmpfs tmpfs /run
  mount --bind /dev/null /dev/kmsg
  # Mounted again within the cgroup namespace, a hierarchy shows only this node's part.
  mount --types tmpfs tmpfs /sys/fs/cgroup
  while read -r controllers _; do
    mount --mkdir --types cgroup --options "${controllers/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
  done < <(hierarchies)
  # Only the settings of the network belong to a namespace.
  for part in /proc/sys/*; do
    [ "$part" = /proc/sys/net ] || mount --bind --read-only "$part" "$part"
  done
  mount --options remount,bind,ro /sys
  # The kubelet ends unless it reads these values. It finds them in plain files, and the kernel keeps its own.
  for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    part=$(mktemp --tmpdir=/run)
    echo "${setting#*=}" >"$part"
    mount --bind "$part" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /
  touch "$dir/booted"
  sleep infinity &
  wait
}

# start_containerd N
start_containerd() {
  local dir=$CLUSTER_DIR/n$1
  mkdir "$dir/cni"
  cat >"$dir/cni/pods.conflist" <<JSON
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
    "type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
    "ipam": { "type": "host-local", "subnet": "10.78.$1.0/24" } }] }
JSON
  cat >"$dir/containerd.toml" <<TOML
version = 2
# It would write to /opt.
disabled_plugins = ["io.containerd.internal.v1.opt"]

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:local"
# For a root without CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "${CNI_PLUGINS:-/usr/lib/cni}", conf_dir = "$dir/cni" }
TOML
  start_daemon "$1" containerd --config "$dir/containerd.toml"
  await 60 on_node "$1" ctr version
}

# import_images N ARCHIVE
import_images() {
  on_node "$1" ctr --namespace k8s.io images import "$CLUSTER_DIR/$2.tar" >/dev/null
}

# remove_cgroup PATH: kills the processes of a cgroup and of those below it, and removes them all.
remove_cgroup() {
  [ -d "$1" ] || return 0
  grep --recursive --no-filename --include cgroup.procs . "$1" | xargs --no-run-if-empty kill -KILL || true
  find "$1" -depth -type d -exec rmdir {} +
}

stop_machines() {
  local group space
  while read -r group; do
    await 60 remove_cgroup "$group"
  done < <(find "$CLUSTER_DIR" -maxdepth 2 -name cgroups -exec cat {} +)
  for space in "${NODES[@]/#/$HUB-}" "$HUB"; do
    [ -e "/run/netns/$space" ] || continue
    ip netns pids "$space" | xargs --no-run-if-empty kill -KILL
    ip netns delete "$space"
  done
}
