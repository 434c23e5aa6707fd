{{- if .Values.networkPolicy.enabled }}
# Closed unless listed. Anyone who can reach the peer port could act as a member.
# Requires a network plugin that enforces policies; without one this object has no effect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "sisyphus.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "sisyphus.selector" . | nindent 14 }}
      ports:
        - port: peers
        - port: clients
    - from:
        - podSelector:
            matchLabels:
              sisyphus-client: "true"
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: clients
        {{- if (.Values.redis).enabled }}
        - port: redis
        {{- end }}
    {{- with .Values.networkPolicy.metrics }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: metrics
    {{- end }}
{{- end }}
