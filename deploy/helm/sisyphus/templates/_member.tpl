{{- /* True if members use the place of the backups. Otherwise they receive neither its credentials nor its volumes. */ -}}
{{- define "sisyphus.membersUseBackups" -}}
{{- with .Values.backup }}{{ if or .restore (not .schedule) }}true{{ end }}{{ end }}
{{- end }}

{{- /* The fields that the containers of a member share: the server, and the one that restores a backup. */ -}}
{{- define "sisyphus.memberContainer" -}}
{{ include "sisyphus.image" . }}
env:
  - name: SISYPHUS_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  - name: SISYPHUS_ADVERTISE
    value: $(SISYPHUS_NAME).{{ include "sisyphus.domain" . }}:2380,$(SISYPHUS_NAME).{{ include "sisyphus.domain" . }}:2379
  {{- if gt (int .Values.shards) 1 }}
  # Empty unless Kubernetes copies this label from the node, as it does from 1.35 on.
  - name: SISYPHUS_ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['topology.kubernetes.io/zone']
  {{- end }}
  # Members whose pods are scaled away leave the cluster.
  - name: SISYPHUS_STATEFUL_SET
    value: {{ include "sisyphus.name" . }}
  # Probes and scrapes keep working when clients must present certificates.
  - name: SISYPHUS_LISTEN_METRICS
    value: "[::]:2381"
  {{- if (.Values.redis).enabled }}
  - name: SISYPHUS_LISTEN_RESP
    value: "[::]:6379"
  - name: SISYPHUS_RESP_ALLOW_FLUSH
    value: {{ .Values.redis.allowFlush | default false | quote }}
  {{- with .Values.redis.prefix }}
  # Kubernetes expands $(NAME) in a value, and turns $$ into $.
  - name: SISYPHUS_RESP_PREFIX
    value: {{ replace "$" "$$" . | quote }}
  {{- end }}
  {{- end }}
  # For `kubectl exec POD -- sicli …`.
  - name: SISYPHUS_ENDPOINTS
    value: $(SISYPHUS_NAME).{{ include "sisyphus.domain" . }}:2379
  {{- if .Values.founded }}
  - name: SISYPHUS_JOIN
    value: {{ include "sisyphus.name" . }}:2379
  {{- end }}
  {{- if .Values.tls.enabled }}
  {{- range $port := list "" "PEER_" }}
  - name: SISYPHUS_{{ $port }}CERT_FILE
    value: /etc/sisyphus-tls/tls.crt
  - name: SISYPHUS_{{ $port }}KEY_FILE
    value: /etc/sisyphus-tls/tls.key
  {{- end }}
  - name: SISYPHUS_PEER_TRUSTED_CA_FILE
    value: /etc/sisyphus-tls/ca.crt
  # The same authority may issue the certificates of clients.
  - name: SISYPHUS_PEER_CERT_ALLOWED_HOSTNAME
    value: {{ include "sisyphus.name" . }}-0.{{ include "sisyphus.domain" . }}
  - name: SISYPHUS_CACERT
    value: /etc/sisyphus-tls/ca.crt
  {{- if .Values.tls.clientCertAuth }}
  - name: SISYPHUS_TRUSTED_CA_FILE
    value: /etc/sisyphus-tls/ca.crt
  - name: SISYPHUS_CERT
    value: /etc/sisyphus-tls/tls.crt
  - name: SISYPHUS_KEY
    value: /etc/sisyphus-tls/tls.key
  {{- end }}
  {{- end }}
  {{- with include "sisyphus.secretVariables" . | trim }}
  {{- . | nindent 2 }}
  {{- end }}
  {{- with .Values.consoleHosts }}
  - name: SISYPHUS_CONSOLE_HOSTS
    value: {{ join "," . | quote }}
  {{- end }}
  {{- with .Values.joinUser }}
  {{- if .secretName }}
  - name: SISYPHUS_JOIN_USER_FILE
    value: /etc/sisyphus-user/{{ .entry }}
  {{- end }}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- include "sisyphus.variables" . | nindent 2 }}
  {{- end }}
  {{- if include "sisyphus.membersUseBackups" . }}
  {{- with .Values.backup.env }}
  {{- include "sisyphus.variables" . | nindent 2 }}
  {{- end }}
  {{- end }}
envFrom:
  # SISYPHUS_JOIN, once the cluster has formed. A pod of an earlier revision may outlive the ConfigMap.
  - configMapRef:
      name: {{ include "sisyphus.founded" . }}
      optional: true
  {{- if and (include "sisyphus.membersUseBackups" .) .Values.backup.secretName }}
  - secretRef:
      name: {{ .Values.backup.secretName }}
  {{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
{{ include "sisyphus.containerSecurity" . }}
volumeMounts:
  - name: data
    mountPath: /data
  - name: config
    mountPath: /etc/sisyphus
    readOnly: true
  {{- if .Values.tls.enabled }}
  - name: tls
    mountPath: /etc/sisyphus-tls
    readOnly: true
  {{- end }}
  {{- range $volume, $_ := include "sisyphus.secretVolumes" . | fromJson }}
  - name: {{ $volume }}
    mountPath: /etc/sisyphus-{{ $volume }}
    readOnly: true
  {{- end }}
  {{- if .Values.joinUser.secretName }}
  - name: user
    mountPath: /etc/sisyphus-user
    readOnly: true
  {{- end }}
  {{- if include "sisyphus.membersUseBackups" . }}
  {{- with .Values.backup.volumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- end }}
{{- end }}
