# A drain evicts one member at a time and waits until it is ready again, so that a quorum always remains.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "sisyphus.selector" . | nindent 6 }}
