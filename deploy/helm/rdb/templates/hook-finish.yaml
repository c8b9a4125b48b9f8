{{- $pod := dict "root" . "isNode" false -}}
# Applies the values that the cluster itself stores. Each container is one step, safe to repeat.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "rdb.name" . }}-finish
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 10
  # A Job continues after Helm's timeout, and `helm uninstall` does not delete it.
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "rdb.hookLabels" . | nindent 8 }}
    spec:
      {{- include "rdb.pod" . | nindent 6 }}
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
