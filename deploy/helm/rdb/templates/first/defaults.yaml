{{- /*
Helm renders deeper folders first, so this runs before the other templates.

It puts back the sections that Helm drops: those that a values file leaves empty, and with
`--reuse-values` those that the previous chart lacked. The defaults must match values.yaml.
*/}}
{{- define "rdb.defaults" }}
affinity: {}
auth: {}
backup: {continuous: false, every: 1h, keepLast: 24, keepDaily: 14, recipients: []}
clusterSettings: {}
commonAnnotations: {}
commonLabels: {}
etcd: {stores: [{name: etcd, port: 2379}]}
global: {}
hooks:
  annotations: {}
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {cpu: 500m, memory: 128Mi}
image: {pullPolicy: IfNotPresent}
networkPolicy: {}
persistence: {size: 10Gi}
podDisruptionBudget: {enabled: true}
podMonitor: {interval: 15s}
prometheusRule: {}
readiness: {}
recovery: {}
restore: {}
s3: {endpoint: "", region: us-east-1}
service: {type: ClusterIP}
serviceAccount: {}
settings: {}
tls: {sharedCert: false}
upgrade: {requireAllPods: true}
zones: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
{{- end }}
{{- range $name, $defaults := include "rdb.defaults" . | fromYaml }}
{{- $section := get $.Values $name | default dict }}
{{- range $key, $default := $defaults }}
{{- /* A null list, such as etcd.stores, is a way to ask for none. */}}
{{- $isRemoved := and (kindIs "slice" $default) (kindIs "map" (get $.Values $name)) }}
{{- if and (kindIs "invalid" (index $section $key)) (not $isRemoved) }}
{{- $_ := set $section $key $default }}
{{- end }}
{{- end }}
{{- $_ := set $.Values $name $section }}
{{- end }}
