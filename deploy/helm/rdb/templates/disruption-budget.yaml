{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "rdb.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  # A pod that cannot start must not block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "rdb.nodeSelector" . | nindent 6 }}
{{- end }}
