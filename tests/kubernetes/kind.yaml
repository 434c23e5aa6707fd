# A cluster for the scenarios: kind create cluster --config tests/kubernetes/kind.yaml
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: sisyphus
nodes:
  - role: control-plane
  - &worker
    role: worker
    extraMounts: [{ hostPath: target/kind-shared, containerPath: /var/lib/shared }]
  - *worker
  - *worker
