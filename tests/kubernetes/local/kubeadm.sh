# shellcheck shell=bash
# Kubernetes on the machines. kubeadm writes the manifests of the control plane, which stay as they are. It runs phase by
# phase, because it would otherwise look for systemd and a registry.

# The number of volumes. Kubernetes does not reuse one after its claim was deleted.
VOLUMES=150

# write_kubeadm_config N
write_kubeadm_config() {
  local endpoint="{ advertiseAddress: 10.77.0.1$1 }"
  local registration="{ name: n$1, criSocket: 'unix:///run/containerd/containerd.sock', imagePullPolicy: Never }"
  cat >"$CLUSTER_DIR/n$1/init.yaml" <<YAML
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: $endpoint
nodeRegistration: $registration
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: local
kubernetesVersion: $(kubeadm version --output short | grep -oE '^v[0-9.]+')
imageRepository: localhost
controlPlaneEndpoint: 10.77.0.11:6443
networking: { serviceSubnet: 10.96.0.0/16 }
etcd:
  local: { imageTag: 3.6.5-sisyphus }
controllerManager:
  # The default is below /usr, which the nodes share with the real machine.
  extraArgs: [{ name: flex-volume-plugin-dir, value: /var/lib/flexvolume }]
YAML
  cat >"$CLUSTER_DIR/n$1/join.yaml" <<YAML
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: { localAPIEndpoint: $endpoint }
nodeRegistration: $registration
discovery:
  file: { kubeConfigPath: $CLUSTER_DIR/kubeconfig }
YAML
}

# phase N init|join PHASE...
phase() {
  local dir=$CLUSTER_DIR/n$1
  on_node "$1" kubeadm "$2" phase "${@:3}" --config "$dir/$2.yaml" &>>"$dir/kubeadm.log" ||
    fail "kubeadm $2 phase ${*:3} has failed on n$1: $(tail -5 "$dir/kubeadm.log")"
}

# start_kubelet N
start_kubelet() {
  local dir=$CLUSTER_DIR/n$1 header="apiVersion: kubelet.config.k8s.io/v1beta1"$'\n'"kind: KubeletConfiguration"
  mkdir -p "$dir/lib/kubelet"
  # Without this file, `kubeadm reset` deletes the store's data and does not remove its member.
  printf '%s\n' "$header" "containerRuntimeEndpoint: unix:///run/containerd/containerd.sock" >"$dir/lib/kubelet/instance-config.yaml"
  cat >"$dir/kubelet.yaml" <<YAML
$header
staticPodPath: /etc/kubernetes/manifests
authentication: { x509: { clientCAFile: /etc/kubernetes/pki/ca.crt } }
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
volumePluginDir: /var/lib/flexvolume
# The node is a guest: it has no systemd, cannot raise limits, and must not judge the disk.
featureGates: { KubeletInUserNamespace: true }
cgroupDriver: cgroupfs
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: 0% }
YAML
  start_daemon "$1" kubelet --config "$dir/kubelet.yaml" --kubeconfig /etc/kubernetes/kubelet.conf \
    --node-ip "10.77.0.1$1" --node-labels "topology.kubernetes.io/zone=zone-$1"
}

init_control_plane() {
  local part
  write_kubeadm_config 1
  import_images 1 control-plane
  for part in certs kubeconfig control-plane; do
    phase 1 init $part all
  done
  phase 1 init etcd local
  cp "$CLUSTER_DIR/n1/kubernetes/super-admin.conf" "$CLUSTER_DIR/kubeconfig"
  in_hub kubectl config rename-context kubernetes-super-admin@local sisyphus-local >/dev/null
  start_kubelet 1
  await 240 in_hub kubectl get --raw /readyz
  await 120 in_hub kubectl get node n1
  phase 1 init upload-config all
  phase 1 init bootstrap-token
}

# join_worker N
join_worker() {
  local from=$CLUSTER_DIR/n1/kubernetes/pki to=$CLUSTER_DIR/n$1/kubernetes
  write_kubeadm_config "$1"
  mkdir -p "$to/pki/etcd"
  cp "$from"/{ca,sa,front-proxy-ca}.* "$to/pki"
  cp "$from"/etcd/ca.* "$to/pki/etcd"
  phase "$1" init kubeconfig kubelet
  # kubeadm names the node's own API server.
  kubectl --kubeconfig "$to/kubelet.conf" config set-cluster local --server https://10.77.0.11:6443 >/dev/null
  start_kubelet "$1"
}

# join_control_plane N
join_control_plane() {
  local part
  import_images "$1" control-plane
  # kubeadm finds the members of the store by their pods.
  await 120 in_hub kubectl --namespace kube-system get pod etcd-n1
  for part in certs kubeconfig control-plane; do
    phase "$1" join control-plane-prepare $part
  done
  phase "$1" join etcd-join
  await 120 in_hub kubectl --namespace kube-system get pod "etcd-n$1" "kube-apiserver-n$1"
}

# start_proxy N
start_proxy() {
  # The limit of tracked connections is one for the whole kernel.
  start_daemon "$1" kube-proxy --kubeconfig "$CLUSTER_DIR/kubeconfig" --cluster-cidr 10.78.0.0/16 \
    --conntrack-max-per-core 0 --oom-score-adj 0
}

start_dns() {
  cat >"$CLUSTER_DIR/Corefile" <<COREFILE
. {
  bind 10.77.0.1
  kubernetes cluster.local in-addr.arpa {
    kubeconfig $CLUSTER_DIR/kubeconfig
  }
}
COREFILE
  in_hub setsid --fork coredns -conf "$CLUSTER_DIR/Corefile" </dev/null &>"$CLUSTER_DIR/coredns.log"
}

# Every node can mount every volume, as with network disks. They are `local`, because hostPath ignores fsGroup.
create_volumes() {
  local number
  {
    cat <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: disk
  annotations: { storageclass.kubernetes.io/is-default-class: "true" }
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
YAML
    for number in $(seq $VOLUMES); do
      mkdir -p "$CLUSTER_DIR/volumes/$number/lost+found"
      cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: disk-$number }
spec:
  storageClassName: disk
  capacity: { storage: 100Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $CLUSTER_DIR/volumes/$number }
  nodeAffinity:
    required:
      nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }]
YAML
    done
  } | in_hub kubectl create --filename - >/dev/null
}
