# For peers. Includes pods that are not ready, because a node becomes ready only after a leader was
# elected, and the election requires that the nodes can reach each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sisyphus.name" . }}-peers
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "sisyphus.selector" . | nindent 4 }}
  ports:
    - name: peers
      port: 2380
      targetPort: peers
    - name: clients
      port: 2379
      targetPort: clients
    - name: metrics
      port: 2381
      targetPort: metrics
---
# For clients. Includes ready pods only. Any node serves any request: followers forward to the leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sisyphus.name" . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sisyphus.selector" . | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations:
    {{- include "sisyphus.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector:
    {{- include "sisyphus.selector" . | nindent 4 }}
  ports:
    # gRPC and HTTP share the port.
    - name: clients
      port: 2379
      targetPort: clients
    {{- if (.Values.redis).enabled }}
    - name: redis
      port: 6379
      targetPort: redis
    {{- end }}
