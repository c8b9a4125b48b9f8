{{- if .Values.podMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "rdb.metadata" (dict "root" . "labels" .Values.podMonitor.labels) | nindent 2 }}
spec:
  # The alerting rules expect job="rdb".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "rdb.nodeSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      interval: {{ .Values.podMonitor.interval }}
      relabelings:
        # With `namespace`, this tells the clusters apart.
        - {action: replace, replacement: {{ include "rdb.name" . | quote }}, targetLabel: service}
        # A pod's name survives a restart, unlike its address.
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
