{{- define "rdb.defaultProbes" -}}
readinessProbe:
  httpGet:
    path: /readyz?serving{{ if .Values.readiness.requireMajority }}&majority{{ end }}
    port: https
    scheme: HTTPS
  periodSeconds: 1
  timeoutSeconds: 5
livenessProbe:
  httpGet: {path: /livez, port: https, scheme: HTTPS}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
{{- /* A node responds while it verifies its data, so by default it has no startup probe. */}}
{{- if .Values.startupProbe }}
startupProbe:
  httpGet: {path: /livez, port: https, scheme: HTTPS}
{{- end }}
{{- end }}

{{/* Merges the values into the defaults. A probe may have only one handler. */}}
{{- define "rdb.probes" -}}
{{- range $name, $probe := include "rdb.defaultProbes" . | fromYaml }}
{{- $own := get $.Values $name | default dict }}
{{- if pick $own "exec" "grpc" "tcpSocket" }}
{{- $probe = omit $probe "httpGet" }}
{{- end }}
{{ dict $name (mergeOverwrite $probe $own) | toYaml }}
{{- end }}
{{- end }}
