{{- if not .Values.recovery.pausedPods }}
{{- /* The Service lacks the pods that are not ready, and may have none during an outage. */}}
{{- $endpoints := list (print (include "rdb.host" .) ":8080") }}
{{- range include "rdb.initialMembers" . | splitList "," }}
{{- $endpoints = append $endpoints (printf "%s.%s:8080" . (include "rdb.peerDomain" $)) }}
{{- end }}
{{- $pod := dict "root" . "isNode" false -}}
# Checks that the pods may restart, and drains those that an upgrade or a rollback is about to stop.
{{ include "rdb.hookJob" (dict "root" . "suffix" "-prepare" "events" "pre-upgrade,pre-rollback" "retries" 0 "printedWhen" "hook-succeeded,hook-failed") }}
      restartPolicy: Never
      volumes:
        {{- include "rdb.tlsVolumes" $pod | nindent 8 }}
      initContainers:
        {{- include "rdb.certsContainer" $pod | nindent 8 }}
      containers:
        - name: scale
          args:
            - node
            - scale
            - prepare
            - --prefix={{ include "rdb.name" . }}-
            - --to={{ .Values.replicaCount }}
            {{- if .Values.upgrade.requireAllPods }}
            - --check-restart
            {{- end }}
            - --endpoints={{ join "," $endpoints }}
          {{- include "rdb.rdbctl" . | nindent 10 }}
            # The ConfigMap still has the old number. Argo CD also runs this hook before it exists.
            - name: RDBCTL_SCALE_FROM
              valueFrom:
                configMapKeyRef: {name: {{ include "rdb.name" . }}-cluster, key: replicaCount, optional: true}
{{- end }}
