{{- if or .Values.settings .Values.backup.to }}
{{- $events := "pre-install,pre-upgrade" }}
{{- /* A parent chart may create what the pod needs, and does so only after a pre-install hook. */}}
{{- $needs := pick (include "rdb.pod" . | fromYaml) "serviceAccountName" "imagePullSecrets" "priorityClassName" }}
{{- if and $needs (contains "/charts/" .Template.BasePath) }}
{{- $events = "pre-upgrade" }}
{{- end -}}
# Rejects an invalid setting before it reaches a node.
{{ include "rdb.hookJob" (dict "root" . "suffix" "-config" "events" $events "retries" 0 "printedWhen" "hook-failed") }}
      restartPolicy: Never
      containers:
        - name: config
          command: [rdb]
          args:
            - config
            - show
            - --validate
            {{- include "rdb.nodeFlags" . | indent 12 }}
          {{- include "rdb.container" . | nindent 10 }}
          {{- include "rdb.hookResources" . | nindent 10 }}
          env:
            {{- include "rdb.nodeEnv" . | nindent 12 }}
            {{- range deepCopy (.Values.extraEnv | default list) }}
            {{- range pick (.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}
            {{- $_ := set . "optional" true }}
            {{- end }}
            {{- $_ := unset ((.valueFrom).resourceFieldRef | default dict) "containerName" }}
            {{- if ne .name "RDB_CONFIG" }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
{{- end }}
