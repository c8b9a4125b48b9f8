{{- $pod := dict "root" . "isNode" false -}}
# `helm test`: all nodes are up, and a row can be written and read through the Service.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "rdb.name" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.hookLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "rdb.pod" . | nindent 2 }}
  restartPolicy: Never
  volumes:
    {{- include "rdb.tlsVolumes" $pod | nindent 4 }}
  initContainers:
    {{- include "rdb.certsContainer" $pod | nindent 4 }}
    - name: wait
      args: [wait, --nodes={{ .Values.replicaCount }}, --for=2m]
      {{- include "rdb.rdbctl" . | nindent 6 }}
    - name: put
      args: [put, helm-test, result, passed, --ttl=10m]
      {{- include "rdb.rdbctl" . | nindent 6 }}
  containers:
    - name: get
      args: [get, helm-test, result]
      {{- include "rdb.rdbctl" . | nindent 6 }}
