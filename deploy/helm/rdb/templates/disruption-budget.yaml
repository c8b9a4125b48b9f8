apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "rdb.nodeLabels" . | nindent 6 }}
