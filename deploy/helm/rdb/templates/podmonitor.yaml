{{- if .Values.podMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "rdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alerting rules expect job="rdb".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "rdb.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      interval: {{ .Values.podMonitor.interval }}
      # A pod's name survives a restart, unlike its address.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
      tlsConfig:
        serverName: {{ include "rdb.host" . }}
        ca:
          secret: {name: {{ include "rdb.caSecret" . | quote }}, key: {{ include "rdb.caEntry" . }}}
      {{- with .Values.podMonitor.tokenSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
{{- end }}
