apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
  annotations:
    sisyphus-founded-config-map: {{ include "sisyphus.founded" . }}
spec:
  serviceName: {{ include "sisyphus.name" . }}-peers
  replicas: {{ int .Values.replicas }}
  # Start all pods at once: a single node never becomes ready, so an ordered start would wait forever.
  # Rolling updates still restart one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # A restarted pod must stay ready for this long before the next one is restarted.
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: {{ .Values.storage.whenScaled }}
  selector:
    matchLabels:
      {{- include "sisyphus.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "sisyphus.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- include "sisyphus.strings" . | nindent 8 }}
        {{- end }}
      annotations:
        # Part of the pod, so that each revision keeps its own. A bad setting cannot reach an old pod that restarts.
        sisyphus.toml: |
          {{- include "sisyphus.config" . | nindent 10 | replace "\n          \n" "\n\n" }}
        sisyphus-peer-secrets: {{ include "sisyphus.secrets" . | quote }}
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381" "prometheus.io/path" "/metrics" }}
        {{- with mergeOverwrite (ternary dict $scrape .Values.monitoring.serviceMonitor) (.Values.podAnnotations | default dict) }}
        {{- include "sisyphus.strings" . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "sisyphus.name" . }}
      # A pod stops within seconds, unless the majority depends on it. Then it waits for another member, this long at most.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 86400 | int }}
      {{- include "sisyphus.pod" . | nindent 6 }}
      # Run members on different machines, so that they do not fail together. A cluster with a single
      # machine is accepted.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: {{ .Values.spread.hosts }}
          labelSelector:
            matchLabels:
              {{- include "sisyphus.selector" . | nindent 14 }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels:
              {{- include "sisyphus.selector" . | nindent 14 }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.backup }}
      {{- if .restore }}
      initContainers:
        # Does nothing in a pod that has its data, or whose cluster is running.
        - name: restore
          command: [sicli, backup, restore, --if-needed, {{ required "backup.to: the destination of the backup" .to | quote }}, {{ .restore | quote }}
            {{- with .restoreUntil }}, --until, {{ include "sisyphus.text" . | quote }}{{ end }}]
          {{- include "sisyphus.memberContainer" $ | nindent 10 }}
      {{- end }}
      {{- end }}
      containers:
        - name: sisyphus
          args: [serve, --config, /etc/sisyphus/sisyphus.toml]
          {{- include "sisyphus.memberContainer" . | nindent 10 }}
          {{- $delay := ternary .Values.preStopSeconds 5 (hasKey .Values "preStopSeconds") | int }}
          {{- if and $delay (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
          # Serves until every machine has stopped sending new connections here.
          lifecycle:
            preStop:
              sleep: { seconds: {{ $delay }} }
          {{- end }}
          ports:
            - name: clients
              containerPort: 2379
            - name: peers
              containerPort: 2380
            - name: metrics
              containerPort: 2381
            {{- if (.Values.redis).enabled }}
            - name: redis
              containerPort: 6379
            {{- end }}
          # The server responds only after it has recovered its log; allow up to five minutes.
          startupProbe:
            httpGet:
              path: /startupz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
            {{- /* A mirror imports its source before, and gets an hour. */}}
            failureThreshold: {{ if (.Values.mirror).from }}1800{{ else }}150{{ end }}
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
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.secretName }}
        {{- end }}
        {{- range $volume, $secret := include "sisyphus.secretVolumes" . | fromJson }}
        - name: {{ $volume }}
          secret:
            secretName: {{ $secret }}
        {{- end }}
        {{- with .Values.joinUser.secretName }}
        - name: user
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- if include "sisyphus.membersUseBackups" . }}
        {{- with .Values.backup.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "sisyphus.text" .Values.storage.size }}
