# The settings of the chart. docs/kubernetes.md explains how to install, scale, upgrade and recover.

# Replace "sisyphus" in the names and labels of the objects, or their whole name. Do not change them later.
nameOverride: ""
fullnameOverride: ""

image:
  repository: sisyphus
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods: 1, 3, 5 or 7. A smaller number removes the members whose pods end. 0 pauses the cluster.
replicas: 3

# The number of pods that bootstrap the cluster. At most `replicas` at the first installation; do not change it later.
initialMembers: 3

# True to forbid bootstrapping a cluster. It is rarely needed: the members record by themselves that theirs has formed.
founded: false

# The number of shards. Raising it from 1 splits the cluster, which cannot be undone.
shards: 1

# An etcd or SisyphusDB that the cluster follows until its promotion: docs/mirror.md. It needs `initialMembers: 1`.
mirror:
  # The client addresses of all its members.
  from: []
  # A Secret with its ca.crt and, if `clientCert` is true, the tls.crt and tls.key to present to it.
  tlsSecretName: ""
  clientCert: true
  # A Secret whose entry `user` has NAME:PASSWORD of one of its root users.
  userSecretName: ""

redis:
  # Serves Redis clients on port 6379, with the encryption and the users of the other clients.
  enabled: false
  # True to let FLUSHDB and FLUSHALL delete all keys, also those of etcd clients.
  allowFlush: false
  # A prefix for the keys of database 0, which then reaches no other keys. Empty for all keys.
  prefix: ""

# Fields of sisyphus.toml.
history: 1h
log: info
limits: {}
# Further environment variables, as in a pod's specification.
extraEnv: []
# The host names under which an ingress serves the console.
consoleHosts: []

service:
  # Of the Service for clients: ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  annotations: {}
# The DNS domain of Kubernetes, for the certificate.
clusterDomain: cluster.local

storage:
  size: 20Gi
  # Default: the default class of the cluster. Use one with low fsync latency.
  storageClass: ""
  # Retain or Delete: the volumes of pods that were scaled away.
  whenScaled: Retain

# No CPU limit, because a throttled leader would miss heartbeats.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }

# Members on the same machine or in the same zone fail together. DoNotSchedule or ScheduleAnyway.
spread:
  hosts: DoNotSchedule
  zones: ScheduleAnyway
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# If they are not empty, they replace the defaults, in members and in Jobs. These are user 10001 and the profile "restricted".
podSecurityContext: {}
securityContext: {}
# The time that a stopping pod keeps serving, so that the Service drops it first. Needs Kubernetes 1.30.
preStopSeconds: 5
# The longest time that a pod in a rollout waits for another member while the majority depends on it. 60: no wait.
terminationGracePeriodSeconds: 86400
# For a role of the cloud, such as eks.amazonaws.com/role-arn, which gives access to the destination of the backups.
serviceAccountAnnotations: {}

# The Job before each installation and upgrade. Without it, no secret is generated and no upgrade is checked.
prepare:
  enabled: true
# For that Job and for the one that takes backups.
jobs:
  resources:
    requests: { cpu: 100m, memory: 64Mi }
    limits: { memory: 512Mi }
  podLabels: {}
  podAnnotations: {}

tls:
  # Encrypts the ports for clients and for peers.
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. cert-manager creates it if `issuer` has a name.
  secretName: sisyphus-tls
  issuer: { kind: Issuer, name: "" }
  # True to reject clients without a certificate of the same CA.
  clientCertAuth: false
  # A Secret with the client certificate of the backup Job. Default: one from the issuer, or else the members' own.
  clientSecretName: ""
  # Further names in the certificate from the issuer, such as those of a load balancer.
  extraDnsNames: []
  extraIpAddresses: []

# A Secret with the entry `secret`, of at least 16 bytes, by which members authenticate each other without TLS.
# Default: the one that the Job creates. "-" stands for none.
clusterSecret: ""
# A running cluster changes it in three upgrades: accept, send, require. During the first two it also needs the former value.
clusterSecretStep: require
previousClusterSecret: ""

# The user who adds pods to a cluster that has users, and saves its backups: a Secret whose entry has the text NAME:PASSWORD.
joinUser: { secretName: "", entry: user }

# Only the peers, and what is listed here, can connect.
networkPolicy:
  enabled: true
  # Sources of clients, besides pods in the same namespace with the label sisyphus-client: "true".
  clients: []
  # Sources of scrapes.
  metrics:
    - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }

monitoring:
  # For the Prometheus Operator. Without it, pods have the usual prometheus.io annotations.
  serviceMonitor: false
  prometheusRule: false
  # Labels by which Prometheus selects both objects.
  labels: {}
  # A ConfigMap that Grafana's sidecar loads.
  dashboard: false

# Regular backups, and the one with which a cluster begins. docs/backup.md describes both.
backup:
  # s3://BUCKET/PATH, or a directory on a volume that all pods share. Without it there are no backups.
  to: ""
  # The time between two backups that the servers take.
  every: 6h
  # The number of backups to keep.
  keep: 28
  # A cron schedule. A CronJob then takes the backups instead of the servers, which need no credentials.
  schedule: ""
  # A Secret whose entries are environment variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION …
  secretName: ""
  # Further variables, as in a pod's specification.
  env: []
  # Volumes and their mounts, for a directory.
  volumes: []
  volumeMounts: []
  # The name of the backup with which the cluster begins, if no pod has data.
  restore: ""
  # A later point to which its archived changes are applied: a timestamp such as "2026-12-24T18:00:00Z", a revision, or "latest".
  restoreUntil: ""
