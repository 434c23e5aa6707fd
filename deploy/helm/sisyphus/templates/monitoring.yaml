{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- include "sisyphus.strings" . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "sisyphus.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: metrics
      interval: 15s
      relabelings:
        # The alerts expect this job.
        - targetLabel: job
          replacement: sisyphus
        # The dashboard distinguishes nodes by this label.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
---
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- include "sisyphus.strings" . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
---
{{- end }}
{{- if .Values.monitoring.dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sisyphus.name" . }}-dashboard
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  sisyphus.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
