# Rendered from the chart in deploy/helm by deploy/k8s/render. Do not edit.
---
# Source: sisyphus/templates/network.yaml
# Closed unless listed. Anyone who can reach the peer port could act as a member.
# Requires a network plugin that enforces policies; without one this object has no effect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: sisyphus
      app.kubernetes.io/instance: sisyphus
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: sisyphus
              app.kubernetes.io/instance: sisyphus
      ports:
        - port: peers
        - port: clients
    - from:
        - podSelector:
            matchLabels:
              sisyphus-client: "true"
      ports:
        - port: clients
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: metrics
---
# Source: sisyphus/templates/disruption.yaml
# A drain evicts one member at a time and waits until it is ready again, so that a quorum always remains.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sisyphus
      app.kubernetes.io/instance: sisyphus
---
# Source: sisyphus/templates/account.yaml
# A pod that stops reads why: it may have to wait for its turn, or to leave the cluster. A member also records that the cluster has formed.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
---
# Source: sisyphus/templates/config.yaml
# Empty until the cluster has formed. A member then adds SISYPHUS_JOIN, and no pod founds a second cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: sisyphus-founded
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
---
# Source: sisyphus/templates/account.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [sisyphus]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [sisyphus-0, sisyphus-1, sisyphus-2, sisyphus-3, sisyphus-4, sisyphus-5, sisyphus-6]
    verbs: [get]
  # Its own only, to tell whether it is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [sisyphus-founded]
    verbs: [patch]
---
# Source: sisyphus/templates/account.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: sisyphus
subjects:
  - kind: ServiceAccount
    name: sisyphus
    namespace: sisyphus
---
# Source: sisyphus/templates/services.yaml
# For peers. Includes pods that are not ready, because a node becomes ready only after a leader was
# elected, and the election requires that the nodes can reach each other.
apiVersion: v1
kind: Service
metadata:
  name: sisyphus-peers
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
  ports:
    - name: peers
      port: 2380
      targetPort: peers
    - name: clients
      port: 2379
      targetPort: clients
    - name: metrics
      port: 2381
      targetPort: metrics
---
# Source: sisyphus/templates/services.yaml
# For clients. Includes ready pods only. Any node serves any request: followers forward to the leader.
apiVersion: v1
kind: Service
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
  ports:
    # gRPC and HTTP share the port.
    - name: clients
      port: 2379
      targetPort: clients
---
# Source: sisyphus/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sisyphus
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus
    app.kubernetes.io/instance: sisyphus
  annotations:
    sisyphus-founded-config-map: sisyphus-founded
spec:
  serviceName: sisyphus-peers
  replicas: 3
  # Start all pods at once: a single node never becomes ready, so an ordered start would wait forever.
  # Rolling updates still restart one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # A restarted pod must stay ready for this long before the next one is restarted.
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: sisyphus
      app.kubernetes.io/instance: sisyphus
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sisyphus
        app.kubernetes.io/instance: sisyphus
      annotations:
        # Part of the pod, so that each revision keeps its own. A bad setting cannot reach an old pod that restarts.
        sisyphus.toml: |
          cluster = "sisyphus"
          data_dir = "/data"
          history = "1h"
          log = "info"

          [[members]]
          id = 1
          name = "sisyphus-0"
          peer = "sisyphus-0.sisyphus-peers:2380"
          client = "sisyphus-0.sisyphus-peers:2379"

          [[members]]
          id = 2
          name = "sisyphus-1"
          peer = "sisyphus-1.sisyphus-peers:2380"
          client = "sisyphus-1.sisyphus-peers:2379"

          [[members]]
          id = 3
          name = "sisyphus-2"
          peer = "sisyphus-2.sisyphus-peers:2380"
          client = "sisyphus-2.sisyphus-peers:2379"
        sisyphus-peer-secrets: "sisyphus-cluster-secret"
        prometheus.io/path: /metrics
        prometheus.io/port: "2381"
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: sisyphus
      # A pod stops within seconds, unless the majority depends on it. Then it waits for another member, this long at most.
      terminationGracePeriodSeconds: 86400
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Avoids changing the owner of every file at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Run members on different machines, so that they do not fail together. A cluster with a single
      # machine is accepted.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sisyphus
              app.kubernetes.io/instance: sisyphus
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sisyphus
              app.kubernetes.io/instance: sisyphus
      containers:
        - name: sisyphus
          args: [serve, --config, /etc/sisyphus/sisyphus.toml]
          image: sisyphus:0.5.0
          imagePullPolicy: IfNotPresent
          env:
            - name: SISYPHUS_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SISYPHUS_ADVERTISE
              value: $(SISYPHUS_NAME).sisyphus-peers:2380,$(SISYPHUS_NAME).sisyphus-peers:2379
            # Members whose pods are scaled away leave the cluster.
            - name: SISYPHUS_STATEFUL_SET
              value: sisyphus
            # Probes and scrapes keep working when clients must present certificates.
            - name: SISYPHUS_LISTEN_METRICS
              value: "[::]:2381"
            # For `kubectl exec POD -- sicli …`.
            - name: SISYPHUS_ENDPOINTS
              value: $(SISYPHUS_NAME).sisyphus-peers:2379
            - name: SISYPHUS_CLUSTER_SECRET_FILE
              valueFrom:
                secretKeyRef: { name: sisyphus-cluster-secret, key: path, optional: true }
          envFrom:
            # SISYPHUS_JOIN, once the cluster has formed. A pod of an earlier revision may outlive the ConfigMap.
            - configMapRef:
                name: sisyphus-founded
                optional: true
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /etc/sisyphus
              readOnly: true
            - name: generated
              mountPath: /etc/sisyphus-generated
              readOnly: true
          # Serves until every machine has stopped sending new connections here.
          lifecycle:
            preStop:
              sleep: { seconds: 5 }
          ports:
            - name: clients
              containerPort: 2379
            - name: peers
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # The server responds only after it has recovered its log; allow up to five minutes.
          startupProbe:
            httpGet:
              path: /startupz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 60
          # Independent of the quorum: the loss of a quorum must not restart the remaining nodes.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Succeeds if the node can serve a linearizable read.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
      volumes:
        - name: config
          downwardAPI:
            items:
              - path: sisyphus.toml
                fieldRef:
                  fieldPath: metadata.annotations['sisyphus.toml']
        - name: generated
          secret:
            secretName: sisyphus-cluster-secret
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# Source: sisyphus/templates/prepare.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sisyphus-prepare
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus-prepare
    app.kubernetes.io/instance: sisyphus
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
# Source: sisyphus/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sisyphus-prepare
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus-prepare
    app.kubernetes.io/instance: sisyphus
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [sisyphus-cluster-secret]
    verbs: [get]
  # Kubernetes cannot restrict this verb to a name.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [sisyphus]
    verbs: [get, patch]
  # The template of the running pods.
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get]
---
# Source: sisyphus/templates/prepare.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sisyphus-prepare
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus-prepare
    app.kubernetes.io/instance: sisyphus
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: sisyphus-prepare
subjects:
  - kind: ServiceAccount
    name: sisyphus-prepare
    namespace: sisyphus
---
# Source: sisyphus/templates/prepare.yaml
# Creates the cluster secret once, and refuses an upgrade that would stall or cost the majority.
apiVersion: batch/v1
kind: Job
metadata:
  name: sisyphus-prepare
  namespace: sisyphus
  labels:
    app.kubernetes.io/name: sisyphus-prepare
    app.kubernetes.io/instance: sisyphus
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 3
  # `kubectl apply` cannot change a Job that still exists.
  ttlSecondsAfterFinished: 120
  podFailurePolicy:
    rules:
      # A refusal, or a usage error.
      - action: FailJob
        onExitCodes: { operator: In, values: [1, 2] }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sisyphus-prepare
        app.kubernetes.io/instance: sisyphus
    spec:
      restartPolicy: Never
      serviceAccountName: sisyphus-prepare
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Avoids changing the owner of every file at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: prepare
          command:
            - sicli
            - prepare-rollout
            - sisyphus
            - --generate=sisyphus-cluster-secret
            - --secrets=sisyphus-cluster-secret
            - --release-replicas
          image: sisyphus:0.5.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
