{{- /*
The configuration of all pods. A pod finds itself by name among these initial members. Any other pod joins the cluster, so
scaling up needs no change here.
*/ -}}
{{- define "sisyphus.config" -}}
cluster = {{ include "sisyphus.name" . | quote }}
data_dir = "/data"
history = {{ include "sisyphus.text" .Values.history | quote }}
log = {{ .Values.log | quote }}
{{- range $ordinal := until (int .Values.initialMembers) }}

[[members]]
id = {{ add $ordinal 1 }}
name = "{{ include "sisyphus.name" $ }}-{{ $ordinal }}"
peer = "{{ include "sisyphus.name" $ }}-{{ $ordinal }}.{{ include "sisyphus.domain" $ }}:2380"
client = "{{ include "sisyphus.name" $ }}-{{ $ordinal }}.{{ include "sisyphus.domain" $ }}:2379"
{{- end }}
{{- if gt (int .Values.shards) 1 }}

[startup]
shards = {{ int .Values.shards }}
{{- end }}
{{- with .Values.limits }}

[limits]
{{- range $name, $value := . }}
{{ $name }} = {{ include "sisyphus.text" $value }}
{{- end }}
{{- end }}
{{- with .Values.backup }}
{{- if and .to (not .schedule) }}

[backup]
to = {{ .to | quote }}
every = {{ .every | quote }}
keep = {{ int .keep }}
{{- end }}
{{- end }}
{{- end }}
