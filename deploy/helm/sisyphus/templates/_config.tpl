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
{{- with .Values.mirror }}
{{- if .from }}
{{- if or (ne (int $.Values.initialMembers) 1) (gt (int $.Values.shards) 1) $.Values.backup.restore }}
{{- fail "mirror.from needs initialMembers=1, shards=1 and no backup.restore: one pod imports the source, and the others join it" }}
{{- end }}

[mirror]
from = {{ toJson .from }}
{{- if .tlsSecretName }}
trusted_ca_file = "/etc/sisyphus-source-tls/ca.crt"
{{- if dig "clientCert" true . }}
cert_file = "/etc/sisyphus-source-tls/tls.crt"
key_file = "/etc/sisyphus-source-tls/tls.key"
{{- end }}
{{- end }}
{{- if .userSecretName }}
user_file = "/etc/sisyphus-source-user/user"
{{- end }}
{{- end }}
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
