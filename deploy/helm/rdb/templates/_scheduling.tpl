{{/* Spreads the nodes over machines and zones. */}}
{{- define "rdb.scheduling" -}}
affinity:
  {{- with .Values.affinity }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- if not (hasKey .Values.affinity "podAntiAffinity") }}
  # A second spread constraint would be ignored on machines that have no zone label.
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "rdb.nodeSelector" . | nindent 14 }}
  {{- end }}
topologySpreadConstraints:
  {{- with .Values.topologySpreadConstraints }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- if or .Values.zones.count (not .Values.topologySpreadConstraints) }}
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ if .Values.zones.enabled }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
    {{- with .Values.zones.count }}
    # Otherwise the scheduler counts the zones that have a machine now, even a tainted one.
    minDomains: {{ . }}
    nodeTaintsPolicy: Honor
    {{- end }}
    labelSelector:
      matchLabels:
        {{- include "rdb.nodeSelector" . | nindent 8 }}
  {{- end }}
{{- end }}
