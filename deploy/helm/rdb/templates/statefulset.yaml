{{- $name := include "rdb.name" . }}
{{- $pod := dict "root" . "isNode" true -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "rdb.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peer
  # No pod becomes ready without a majority, so none can wait for the one before it.
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy: {{ toJson . }}
  {{- end }}
  # This cannot change. It may match the pods of a second cluster, which their names keep apart.
  selector:
    matchLabels:
      {{- include "rdb.releaseSelector" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    metadata:
      {{- $annotations := merge dict (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "rdb") }}
      {{- include "rdb.podMetadata" (dict "root" . "component" "node" "annotations" $annotations) | nindent 6 }}
    spec:
      {{- include "rdb.pod" . | nindent 6 }}
      {{- include "rdb.scheduling" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      initContainers:
        {{- include "rdb.certsContainer" $pod | nindent 8 }}
        {{- with .Values.extraInitContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if .Values.recovery.pausedPods }}
        {{- include "rdb.recoveryContainer" . | nindent 8 }}
        {{- else if .Values.restore.from }}
        - name: restore
          args:
            - restore
            - {{ quote .Values.restore.from }}
            - --if-needed
            {{- with .Values.restore.into }}
            - {{ print "--into=" . | quote }}
            {{- end }}
            {{- if .Values.restore.skipHashCheck }}
            - --skip-hash-check
            {{- end }}
            {{- if .Values.restore.copy }}
            - --copy
            {{- end }}
            {{- with .Values.restore.at }}
            - --at={{ . }}
            {{- end }}
            {{- with .Values.restore.cluster }}
            - --cluster={{ . }}
            {{- end }}
            {{- if .Values.restore.identitySecret }}
            - --identity=/etc/rdb/identity/key.txt
            {{- end }}
            {{- range .Values.restore.ignoreClusters }}
            - --ignore-cluster={{ . }}
            {{- end }}
            {{- if eq (toString .Values.restore.keepTokens) "false" }}
            - --drop-tokens
            {{- end }}
            {{- if not (kindIs "invalid" .Values.restore.bumpRevision) }}
            {{- /* Helm reads numbers as floats, and would print 1e+09. */}}
            - --bump-revision={{ int64 .Values.restore.bumpRevision }}
            {{- end }}
            {{- include "rdb.nodeFlags" . | indent 12 }}
          {{- include "rdb.nodeContainer" . | nindent 10 }}
            {{- if .Values.restore.identitySecret }}
            - {name: identity, mountPath: /etc/rdb/identity, readOnly: true}
            {{- end }}
        {{- end }}
      containers:
        - name: rdb
          args:
            - node
            {{- include "rdb.nodeFlags" . | indent 12 }}
          {{- include "rdb.nodeContainer" . | nindent 10 }}
          ports:
            - {name: https, containerPort: 8080}
            - {name: peer, containerPort: 7402}
            {{- range .Values.etcd.stores }}
            - {name: etcd-{{ .port }}, containerPort: {{ .port }}}
            {{- end }}
          {{- include "rdb.probes" . | trim | nindent 10 }}
        {{- if .Values.tls.lifetime }}
        {{- include "rdb.certsContainer" (merge (dict "renews" true) $pod) | nindent 8 }}
        {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "rdb.tlsVolumes" $pod | nindent 8 }}
        - name: cluster
          configMap: {name: {{ $name }}-cluster}
        {{- with .Values.s3.caSecret }}
        - name: s3-ca
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with .Values.restore.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}, defaultMode: 0440, optional: true}
        {{- end }}
        {{- if .Values.recovery.pausedPods }}
        - name: recovery-scratch
          {{- .Values.recovery.scratchVolume | default (dict "emptyDir" dict) | toYaml | nindent 10 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- $global := ternary dict .Values.global (not .Values.useGlobal) }}
        {{- with coalesce .Values.persistence.storageClass $global.storageClass $global.defaultStorageClass }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ trimSuffix "B" .Values.persistence.size | quote }}}
