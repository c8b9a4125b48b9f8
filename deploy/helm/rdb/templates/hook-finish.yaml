{{- if not .Values.recovery.pausedPods }}
{{- $pod := dict "root" . "isNode" false -}}
# Applies the values that the cluster itself stores. Each container is one step, safe to repeat.
{{ include "rdb.hookJob" (dict "root" . "suffix" "-finish" "events" "post-install,post-upgrade,post-rollback" "retries" 10 "printedWhen" "hook-failed") }}
      restartPolicy: OnFailure
      volumes:
        {{- include "rdb.tlsVolumes" $pod | nindent 8 }}
      initContainers:
        {{- include "rdb.certsContainer" $pod | nindent 8 }}
        - name: scale
          args: [node, scale, finish, --prefix={{ include "rdb.name" . }}-, --to={{ .Values.replicaCount }}]
          {{- include "rdb.rdbctl" . | nindent 10 }}
        {{- if .Values.auth.enabled }}
        - name: auth
          args: [auth, enable, --closed, --if-needed]
          {{- include "rdb.rdbctl" . | nindent 10 }}
        {{- end }}
        {{- with .Values.clusterSettings }}
        - name: settings
          args:
            - cluster
            - set
            - --no-wait
            {{- range $key, $value := . }}
            - "{{ $key }}={{ $value }}"
            {{- end }}
          {{- include "rdb.rdbctl" $ | nindent 10 }}
        {{- end }}
        {{- range .Values.etcd.stores }}
        {{- if .dedicated }}
        - name: create-{{ .port }}
          args: [collections, create, --ordered, {{ quote .name }}]
          {{- include "rdb.rdbctl" $ | nindent 10 }}
        - name: dedicate-{{ .port }}
          args: [group, add, --no-wait, --for-collection, {{ quote .name }}]
          {{- include "rdb.rdbctl" $ | nindent 10 }}
        {{- end }}
        {{- end }}
      # Only init containers run in order, and a pod needs one other container.
      containers:
        - name: list
          args: [node, list]
          {{- include "rdb.rdbctl" . | nindent 10 }}
{{- end }}
