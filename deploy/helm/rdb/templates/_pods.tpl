{{/* The fields that all pods share. */}}
{{- define "rdb.pod" -}}
automountServiceAccountToken: false
{{- /* Service links would look like settings: RDB_PEER_PORT, for example. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "rdb.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The labels of a hook's or a test's pod. */}}
{{- define "rdb.hookLabels" -}}
{{ include "rdb.labels" . }}
app.kubernetes.io/component: hook
{{- with .Values.podLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "rdb.hookResources" -}}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {cpu: 500m, memory: 128Mi}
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
