{{- if and .Values.tls.enabled .Values.tls.issuer.name }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
spec:
  secretName: {{ .Values.tls.secretName }}
  issuerRef:
    kind: {{ .Values.tls.issuer.kind }}
    name: {{ .Values.tls.issuer.name }}
  # Members present it in both directions.
  usages: [server auth, client auth]
  dnsNames:
    {{- $name := include "sisyphus.name" . }}
    {{- $svc := printf ".%s.svc" .Release.Namespace }}
    {{- range $suffix := list "" (print "." .Release.Namespace) $svc (printf "%s.%s" $svc (.Values.clusterDomain | default "cluster.local")) }}
    - {{ $name }}{{ $suffix }}
    - {{ $name }}-peers{{ $suffix }}
    {{- if $suffix }}
    - "*.{{ $name }}-peers{{ $suffix }}"
    {{- else }}
    {{- /* Many verifiers refuse a wildcard before a single label. */}}
    {{- range until 7 }}
    - {{ $name }}-{{ . }}.{{ $name }}-peers
    {{- end }}
    {{- end }}
    {{- end }}
    - localhost
    {{- range .Values.tls.extraDnsNames }}
    - {{ . | quote }}
    {{- end }}
  ipAddresses: {{ concat (list "127.0.0.1" "::1") (.Values.tls.extraIpAddresses | default list) | toJson }}
{{- if and .Values.tls.clientCertAuth .Values.backup.to .Values.backup.schedule }}
---
# For the backup Job. It has no name of a member, so it is not valid as a peer's.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "sisyphus.name" . }}-client
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
spec:
  secretName: {{ include "sisyphus.clientCertificate" . }}
  issuerRef:
    kind: {{ .Values.tls.issuer.kind }}
    name: {{ .Values.tls.issuer.name }}
  usages: [client auth]
  commonName: {{ include "sisyphus.name" . }}-backup
{{- end }}
{{- end }}
