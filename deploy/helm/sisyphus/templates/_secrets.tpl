{{- /* The cluster secret, by which members authenticate each other. docs/kubernetes.md describes its change. */ -}}

{{- /* The Secret that the Job creates, or "-" if it creates none. */ -}}
{{- define "sisyphus.generatedSecret" -}}
{{ if dig "enabled" true (.Values.prepare | default dict) }}{{ include "sisyphus.name" . }}-cluster-secret{{ else }}-{{ end }}
{{- end }}

{{- /* The Secrets that a pod accepts, with commas. It sends the first one. "-" stands for a peer without a secret. */ -}}
{{- define "sisyphus.secrets" -}}
{{- $generated := include "sisyphus.generatedSecret" . }}
{{- $new := .Values.clusterSecret | default $generated }}
{{- $old := .Values.previousClusterSecret | default $generated }}
{{- $steps := dict "accept" (list $old $new) "send" (list $new $old) "require" (list $new) }}
{{- get $steps (.Values.clusterSecretStep | default "require") | uniq | join "," }}
{{- end }}

{{- /* The generated Secret has the entry `path` if it has a secret, and otherwise the entry `absent`. */ -}}
{{- define "sisyphus.secretVariables" -}}
{{- $secrets := include "sisyphus.secrets" . | splitList "," }}
{{- $generated := include "sisyphus.generatedSecret" . }}
{{- range $at, $secret := $secrets }}
{{- if ne $secret "-" }}
- name: SISYPHUS_{{ if $at }}ACCEPT_{{ end }}CLUSTER_SECRET_FILE
  {{- if eq $secret $generated }}
  valueFrom:
    secretKeyRef: { name: {{ $secret }}, key: path, optional: true }
  {{- else }}
  value: /etc/sisyphus-{{ if $at }}accepted{{ else }}secret{{ end }}/secret
  {{- end }}
{{- end }}
{{- end }}
{{- if gt (len $secrets) 1 }}
{{- if has "-" $secrets }}
- name: SISYPHUS_ACCEPT_PEERS_WITHOUT_SECRET
  value: "true"
{{- else if has $generated $secrets }}
- name: SISYPHUS_ACCEPT_PEERS_WITHOUT_SECRET
  valueFrom:
    secretKeyRef: { name: {{ $generated }}, key: absent, optional: true }
{{- end }}
{{- end }}
{{- end }}

{{- /* The Secrets by the names of their volumes, as JSON. No volume is optional, so a pod waits for the Job. */ -}}
{{- define "sisyphus.secretVolumes" -}}
{{- $volumes := dict }}
{{- range $at, $secret := include "sisyphus.secrets" . | splitList "," }}
{{- $volume := ternary "generated" (ternary "secret" "accepted" (eq $at 0)) (eq $secret (include "sisyphus.generatedSecret" $)) }}
{{- if ne $secret "-" }}{{ $_ := set $volumes $volume $secret }}{{ end }}
{{- end }}
{{- if (.Values.mirror).from }}
{{- with .Values.mirror.tlsSecretName }}{{ $_ := set $volumes "source-tls" . }}{{ end }}
{{- with .Values.mirror.userSecretName }}{{ $_ := set $volumes "source-user" . }}{{ end }}
{{- end }}
{{- toJson $volumes }}
{{- end }}
