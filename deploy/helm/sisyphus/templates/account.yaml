# A pod that stops reads why: it may have to wait for its turn, or to leave the cluster. A member also records that the cluster has formed.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations:
    {{- include "sisyphus.strings" . | nindent 4 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "sisyphus.name" . }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ range $ordinal := until 7 }}{{ if $ordinal }}, {{ end }}{{ include "sisyphus.name" $ }}-{{ $ordinal }}{{ end }}]
    verbs: [get]
  # Its own only, to tell whether it is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "sisyphus.founded" . }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "sisyphus.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sisyphus.name" . }}
    namespace: {{ .Release.Namespace }}
