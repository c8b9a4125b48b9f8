{{/* A hook's Job, up to the fields of its pod. Takes {root, suffix, events, retries, printedWhen}. */}}
{{- define "rdb.hookJob" -}}
{{- $hooks := .root.Values.hooks }}
{{- $annotations := merge dict $hooks.annotations (dict
  "helm.sh/hook" .events
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
  "helm.sh/hook-output-log-policy" .printedWhen) -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "rdb.metadata" (dict "root" .root "suffix" .suffix "annotations" $annotations) | nindent 2 }}
spec:
  backoffLimit: {{ .retries }}
  # A Job continues after Helm's timeout, and `helm uninstall` does not delete it.
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      {{- include "rdb.podMetadata" (dict "root" .root "component" "hook" "annotations" $hooks.podAnnotations) | nindent 6 }}
    spec:
      {{- include "rdb.pod" .root | nindent 6 }}
{{- end }}

{{- define "rdb.hookResources" -}}
resources: {{ toJson .Values.hooks.resources }}
{{- end }}

{{/* The fields of a container that runs rdbctl. `env` comes last, so that it can be extended. */}}
{{- define "rdb.rdbctl" -}}
command: [rdbctl]
{{ include "rdb.container" . }}
{{ include "rdb.hookResources" . }}
volumeMounts:
  - {name: tls, mountPath: /etc/rdb/tls, readOnly: true}
env:
  - {name: RDBCTL_ENDPOINTS, value: "{{ include "rdb.host" . }}:8080"}
  {{- include "rdb.rdbctlTlsEnv" . | nindent 2 }}
{{- end }}
