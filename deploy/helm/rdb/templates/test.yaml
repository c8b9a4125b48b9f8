{{- /* The pod stays after the test, for `helm test --logs`. */}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $annotations := merge $hook (.Values.hooks.podAnnotations | default dict) }}
{{- $pod := dict "root" . "isNode" false -}}
# `helm test`: all nodes are up in enough zones, and a row can be written and read through the Service.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "rdb.name" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  {{- include "rdb.podMetadata" (dict "root" . "component" "hook" "annotations" $annotations) | nindent 2 }}
spec:
  {{- include "rdb.pod" . | nindent 2 }}
  restartPolicy: Never
  volumes:
    {{- include "rdb.tlsVolumes" $pod | nindent 4 }}
  initContainers:
    {{- include "rdb.certsContainer" $pod | nindent 4 }}
    - name: wait
      args: [wait, --nodes={{ .Values.replicaCount }}, {{ with .Values.zones.count }}--zones={{ . }}, {{ end }}--for=2m]
      {{- include "rdb.rdbctl" . | nindent 6 }}
    - name: put
      args: [put, helm-test, result, passed, --ttl=10m]
      {{- include "rdb.rdbctl" . | nindent 6 }}
  containers:
    - name: get
      args: [get, helm-test, result]
      {{- include "rdb.rdbctl" . | nindent 6 }}
