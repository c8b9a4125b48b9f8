{{- define "rdb.releaseSelector" -}}
app.kubernetes.io/name: rdb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects all pods of this cluster. A release has several if it includes the chart twice. */}}
{{- define "rdb.clusterSelector" -}}
{{ include "rdb.releaseSelector" . }}
rdb-cluster: {{ include "rdb.name" . | quote }}
{{- end }}

{{/* Selects the nodes, but not the pods of hooks and tests. */}}
{{- define "rdb.nodeSelector" -}}
{{ include "rdb.clusterSelector" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The labels of every object. Takes {root, labels}. */}}
{{- define "rdb.labels" -}}
{{- $own := include "rdb.clusterSelector" .root | fromYaml }}
{{- merge $own (.labels | default dict) .root.Values.commonLabels | toYaml }}
{{- end }}

{{/* The metadata of an object. Takes {root}, and optionally {name, suffix, labels, annotations}. */}}
{{- define "rdb.metadata" -}}
{{- $root := .root }}
{{- $chart := printf "rdb-%s" $root.Chart.Version | replace "+" "_" | trunc 63 }}
{{- $labels := merge (dict "helm.sh/chart" $chart) (.labels | default dict) -}}
name: {{ .name | default (print (include "rdb.name" $root) (.suffix | default "")) }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "rdb.labels" (dict "root" $root "labels" $labels) | nindent 2 }}
{{- with merge dict (.annotations | default dict) $root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/*
The metadata of a pod. Takes {root, component, annotations}. It omits the chart's version, which
would restart the pods.
*/}}
{{- define "rdb.podMetadata" -}}
{{- $labels := merge (dict "app.kubernetes.io/component" .component) (.root.Values.podLabels | default dict) -}}
labels:
  {{- include "rdb.labels" (dict "root" .root "labels" $labels) | nindent 2 }}
{{- with merge dict (.annotations | default dict) .root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
