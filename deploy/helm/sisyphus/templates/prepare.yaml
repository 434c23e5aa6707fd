{{- define "sisyphus.prepareMetadata" -}}
{{- $ := index . 0 -}}
name: {{ include "sisyphus.name" $ }}-prepare
namespace: {{ $.Release.Namespace }}
labels:
  {{- include "sisyphus.jobLabels" (list $ "prepare") | nindent 2 }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ index . 1 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- $name := include "sisyphus.name" . }}
{{- $generated := include "sisyphus.generatedSecret" . }}
{{- if ne $generated "-" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "sisyphus.prepareMetadata" (list . -2) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "sisyphus.prepareMetadata" (list . -2) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $generated }}]
    verbs: [get]
  # Kubernetes cannot restrict this verb to a name.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
  # The template of the running pods.
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "sisyphus.prepareMetadata" (list . -1) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-prepare
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-prepare
    namespace: {{ .Release.Namespace }}
---
# Creates the cluster secret once, and refuses an upgrade that would stall or cost the majority.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sisyphus.prepareMetadata" (list . 0) | nindent 2 }}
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
      {{- include "sisyphus.jobMetadata" (list . "prepare") | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}-prepare
      {{- include "sisyphus.pod" . | nindent 6 }}
      containers:
        - name: prepare
          command:
            - sicli
            - prepare-rollout
            - {{ $name }}
            {{- if has $generated (include "sisyphus.secrets" . | splitList ",") }}
            - --generate={{ $generated }}
            {{- end }}
            {{- if not .Values.tls.enabled }}
            - --secrets={{ include "sisyphus.secrets" . }}
            {{- end }}
            - --release-replicas
          {{- include "sisyphus.jobContainer" . | nindent 10 }}
{{- end }}
