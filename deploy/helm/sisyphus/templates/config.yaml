# Empty until the cluster has formed. A member then adds SISYPHUS_JOIN, and no pod founds a second cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sisyphus.founded" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
{{- $former := lookup "v1" "ConfigMap" .Release.Namespace (include "sisyphus.name" .) }}
{{- if dig "data" "sisyphus.toml" "" $former }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "sisyphus.name" .) }}
{{- $isRolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- if or $isRolling (dig "spec" "template" "metadata" "annotations" "checksum/config" "" $set) }}
---
# The configuration of pods from the chart of release 0.2, unchanged for as long as they run.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
data:
  {{- toYaml $former.data | nindent 2 }}
{{- end }}
{{- end }}
