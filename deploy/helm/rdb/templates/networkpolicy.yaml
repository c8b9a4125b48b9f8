{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "rdb.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "rdb.clusterSelector" . | nindent 6 }}
  policyTypes: [Ingress{{ if $policy.restrictEgress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 7402}]
      from:
        - podSelector:
            matchLabels:
              {{- include "rdb.nodeSelector" . | nindent 14 }}
    - ports:
        - port: 8080
        {{- range .Values.etcd.stores }}
        - port: {{ .port }}
        {{- end }}
      from:
        # The hooks and the test.
        - podSelector:
            matchLabels:
              {{- include "rdb.clusterSelector" . | nindent 14 }}
        {{- $policy.clients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- if $policy.restrictEgress }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - to:
        - podSelector:
            matchLabels:
              {{- include "rdb.nodeSelector" . | nindent 14 }}
    {{- with $policy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
