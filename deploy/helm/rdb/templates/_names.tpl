{{/* The name of the StatefulSet and its Service, and the prefix of all other names. */}}
{{- define "rdb.name" -}}
{{- $derived := ternary .Release.Name (print .Release.Name "-rdb") (contains "rdb" .Release.Name) }}
{{- .Values.fullnameOverride | default $derived }}
{{- end }}

{{/* The host name that clients use. */}}
{{- define "rdb.host" -}}
{{ include "rdb.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The domain in which each pod has its host name. */}}
{{- define "rdb.peerDomain" -}}
{{ include "rdb.name" . }}-peer.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The ServiceAccount of all pods. Empty means the namespace's default. */}}
{{- define "rdb.serviceAccount" -}}
{{- $own := ternary "" (include "rdb.name" .) (not .Values.serviceAccount.create) }}
{{- .Values.serviceAccount.name | default $own }}
{{- end }}
