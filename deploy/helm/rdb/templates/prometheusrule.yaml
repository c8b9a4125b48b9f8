{{- $options := .Values.prometheusRule }}
{{- if $options.enabled }}
{{- /* Each release has its own rules, so they must match only its own series. */}}
{{- $matchers := printf "namespace=%q,service=%q" .Release.Namespace (include "rdb.name" .) }}
{{- $spec := .Files.Get "files/alerts.yml" | fromYaml }}
{{- $unknown := $options.disabled | default list }}
{{- range $group := $spec.groups }}
{{- $rules := list }}
{{- range $group.rules }}
{{- if has .alert $unknown }}
{{- $unknown = without $unknown .alert }}
{{- else }}
{{- $expr := regexReplaceAll `\b(rdb_\w+|up)\b` .expr (printf "${1}{%s}" $matchers) | replace "}{" "," }}
{{- $labels := merge dict ($options.alertLabels | default dict) .labels }}
{{- $rules = append $rules (merge (dict "expr" $expr "labels" $labels) .) }}
{{- end }}
{{- end }}
{{- $_ := set $group "rules" $rules }}
{{- end }}
{{- with $unknown }}
{{- fail (printf "prometheusRule.disabled: there is no alert %s" (first .)) }}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "rdb.metadata" (dict "root" . "labels" $options.labels) | nindent 2 }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
