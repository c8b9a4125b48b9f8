{{- $pod := dict "root" . "isNode" false -}}
# Drains the nodes that an upgrade or a rollback is about to stop.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "rdb.name" . }}-prepare
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  # A Job continues after Helm's timeout, and `helm uninstall` does not delete it.
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "rdb.hookLabels" . | nindent 8 }}
    spec:
      {{- include "rdb.pod" . | nindent 6 }}
      restartPolicy: Never
      volumes:
        {{- include "rdb.tlsVolumes" $pod | nindent 8 }}
      initContainers:
        {{- include "rdb.certsContainer" $pod | nindent 8 }}
      containers:
        - name: scale
          args: [node, scale, prepare, --prefix={{ include "rdb.name" . }}-, --to={{ .Values.replicaCount }}]
          {{- include "rdb.rdbctl" . | nindent 10 }}
            # The ConfigMap still has the old number. Argo CD also runs this hook before it exists.
            - name: RDBCTL_SCALE_FROM
              valueFrom:
                configMapKeyRef: {name: {{ include "rdb.name" . }}-cluster, key: replicaCount, optional: true}
