# The configuration that changes without restarting the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "rdb.metadata" (dict "root" . "suffix" "-cluster") | nindent 2 }}
data:
  replicaCount: {{ quote .Values.replicaCount }}
  # A bootstrap needs every seed to be empty, so one surviving volume prevents a second cluster.
  seeds: |
    {{- range until (int .Values.replicaCount) }}
    {{- $pod := printf "%s-%d" (include "rdb.name" $) . }}
    {{ $pod }}={{ $pod }}.{{ include "rdb.peerDomain" $ }}:7402
    {{- end }}
  {{- range $node, $zone := .Values.zones.byNode }}
  zones.byNode.{{ $node }}: node.zone = {{ quote $zone }}
  {{- end }}
