{{/* The fields that all pods share. */}}
{{- define "rdb.pod" -}}
automountServiceAccountToken: false
{{- /* Service links would look like settings: RDB_PEER_PORT, for example. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with include "rdb.serviceAccount" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- $secrets := .Values.imagePullSecrets | default list }}
{{- if .Values.useGlobal }}
{{- $secrets = concat $secrets (.Values.global.imagePullSecrets | default list) }}
{{- end }}
{{- $references := list }}
{{- range $secrets }}
{{- $references = append $references (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with $references }}
imagePullSecrets: {{ uniq . | toJson }}
{{- end }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "rdb.image" -}}
{{- $repository := .Values.image.repository | default "" }}
{{- if and .Values.useGlobal .Values.global.imageRegistry }}
{{- $path := regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "" }}
{{- $repository = printf "%s/%s" (trimSuffix "/" .Values.global.imageRegistry) $path }}
{{- end }}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- /* A tag of digits is a float, which would be printed with an exponent. */ -}}
{{ $repository }}:{{ ternary $tag (toJson $tag) (kindIs "string" $tag) }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "rdb.container" -}}
image: {{ include "rdb.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
