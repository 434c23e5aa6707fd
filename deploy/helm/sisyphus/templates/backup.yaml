{{- with .Values.backup }}
{{- if and .to .schedule }}
# Takes the backups in the place of the servers.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "sisyphus.name" $ }}-backup
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.jobLabels" (list $ "backup") | nindent 4 }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          {{- include "sisyphus.jobMetadata" (list $ "backup") | nindent 10 }}
        spec:
          restartPolicy: Never
          # For a role of the cloud that is bound to the account.
          serviceAccountName: {{ include "sisyphus.name" $ }}
          automountServiceAccountToken: false
          {{- include "sisyphus.pod" $ | nindent 10 }}
          containers:
            - name: backup
              {{- include "sisyphus.jobContainer" $ | nindent 14 }}
              command: [sicli, backup, save, {{ .to | quote }}, --keep, {{ int .keep | quote }}]
              env:
                - name: SISYPHUS_ENDPOINTS
                  # Another node confirms the checksum of the one that sends the data.
                  value: "{{ range $ordinal := until (int $.Values.initialMembers) }}{{ if $ordinal }},{{ end }}{{ include "sisyphus.name" $ }}-{{ $ordinal }}.{{ include "sisyphus.domain" $ }}:2379{{ end }}"
                {{- if $.Values.tls.enabled }}
                - name: SISYPHUS_CACERT
                  value: /etc/sisyphus-tls/ca.crt
                {{- if $.Values.tls.clientCertAuth }}
                - name: SISYPHUS_CERT
                  value: /etc/sisyphus-tls/tls.crt
                - name: SISYPHUS_KEY
                  value: /etc/sisyphus-tls/tls.key
                {{- end }}
                {{- end }}
                {{- with $.Values.joinUser }}
                {{- if .secretName }}
                - name: SISYPHUS_USER
                  valueFrom:
                    secretKeyRef:
                      name: {{ .secretName }}
                      key: {{ .entry }}
                {{- end }}
                {{- end }}
                {{- with .env }}
                {{- include "sisyphus.variables" . | nindent 16 }}
                {{- end }}
              {{- with .secretName }}
              envFrom:
                - secretRef:
                    name: {{ . }}
              {{- end }}
              {{- if or $.Values.tls.enabled .volumeMounts }}
              volumeMounts:
                {{- if $.Values.tls.enabled }}
                - name: tls
                  mountPath: /etc/sisyphus-tls
                  readOnly: true
                {{- end }}
                {{- with .volumeMounts }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
              {{- end }}
          {{- if or $.Values.tls.enabled .volumes }}
          volumes:
            {{- if $.Values.tls.enabled }}
            - name: tls
              secret:
                secretName: {{ include "sisyphus.clientCertificate" $ }}
                {{- if not $.Values.tls.clientCertAuth }}
                items: [{ key: ca.crt, path: ca.crt }]
                {{- end }}
            {{- end }}
            {{- with .volumes }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
{{- end }}
{{- end }}
