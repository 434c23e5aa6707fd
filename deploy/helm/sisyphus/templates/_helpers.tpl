{{- /*
`helm upgrade --reuse-values` takes the defaults of the installed chart as well. So a template must work without each
value that the chart of release 0.2 lacks.
*/ -}}

{{- define "sisyphus.name" -}}
{{- $chart := .Values.nameOverride | default "sisyphus" }}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- /* Kubernetes appends 11 characters to the names of a StatefulSet and of a CronJob, and permits 63. */ -}}
{{- $limit := ternary 45 52 (not (empty .Values.backup.schedule)) }}
{{- if gt (len $name) $limit }}
{{- fail (printf "the name %s has more than %d characters: set fullnameOverride" $name $limit) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "sisyphus.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "sisyphus" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "sisyphus.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- /* The domain of the pods. A certificate needs the long form; the short one works in every namespace. */ -}}
{{- define "sisyphus.domain" -}}
{{ include "sisyphus.name" . }}-peers{{ if .Values.tls.enabled }}.{{ .Release.Namespace }}.svc{{ end }}
{{- end }}

{{- /* A value as text. Helm reads the numbers of a file as floats, and would print 2000000 as 2e+06. */ -}}
{{- define "sisyphus.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{- /* A map whose values Kubernetes takes only as strings. */ -}}
{{- define "sisyphus.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}{{ $_ := set $strings $key (include "sisyphus.text" $value) }}{{ end }}
{{- toYaml $strings }}
{{- end }}

{{- /* A list of variables, whose values Kubernetes takes only as strings. */ -}}
{{- define "sisyphus.variables" -}}
{{- $variables := deepCopy . }}
{{- range $variables }}
{{- if not (kindIs "invalid" .value) }}{{ $_ := set . "value" (include "sisyphus.text" .value) }}{{ end }}
{{- end }}
{{- toYaml $variables }}
{{- end }}

{{- define "sisyphus.containerSecurity" -}}
securityContext:
  {{- with .Values.securityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
  {{- end }}
{{- end }}

{{- /* The fields that the pods of members and of Jobs share. */ -}}
{{- define "sisyphus.pod" -}}
enableServiceLinks: false
securityContext:
  {{- with .Values.podSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Avoids changing the owner of every file at each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
  {{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ . }}{{ else }}{{ .name }}{{ end }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- include "sisyphus.strings" . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- /* The labels of a Job, from the root context and its purpose. They must not match the selector of the members. */ -}}
{{- define "sisyphus.jobLabels" -}}
{{- $ := index . 0 -}}
app.kubernetes.io/name: {{ $.Values.nameOverride | default "sisyphus" }}-{{ index . 1 }}
app.kubernetes.io/instance: {{ $.Release.Name }}
{{- end }}

{{- /* The metadata of a Job's pods, from the same arguments. */ -}}
{{- define "sisyphus.jobMetadata" -}}
{{- $jobs := (index . 0).Values.jobs | default dict -}}
labels:
  {{- include "sisyphus.jobLabels" . | nindent 2 }}
  {{- if eq (index . 1) "backup" }}
  sisyphus-client: "true"
  {{- end }}
  {{- with $jobs.podLabels }}
  {{- include "sisyphus.strings" . | nindent 2 }}
  {{- end }}
{{- with $jobs.podAnnotations }}
annotations:
  {{- include "sisyphus.strings" . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* The fields that the containers of Jobs share. */ -}}
{{- define "sisyphus.jobContainer" -}}
{{ include "sisyphus.image" . }}
{{ include "sisyphus.containerSecurity" . }}
resources:
  {{- with (.Values.jobs).resources }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  requests: { cpu: 100m, memory: 64Mi }
  limits: { memory: 512Mi }
  {{- end }}
{{- end }}

{{- /* The ConfigMap that records that the cluster has formed. A restore forms another cluster, and gets a new one. */ -}}
{{- define "sisyphus.founded" -}}
{{ include "sisyphus.name" . }}-founded
{{- with .Values.backup }}{{ if .restore }}-{{ printf "%s %s" .restore (include "sisyphus.text" .restoreUntil) | sha256sum | trunc 8 }}{{ end }}{{ end }}
{{- end }}

{{- /* The Secret with the certificate that the backup Job presents. A member's would let it act as a peer. */ -}}
{{- define "sisyphus.clientCertificate" -}}
{{- with .Values.tls }}
{{- .clientSecretName | default (ternary (printf "%s-client" .secretName) .secretName (and .clientCertAuth (not (empty .issuer.name)))) }}
{{- end }}
{{- end }}
