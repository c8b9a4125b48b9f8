{{- $name := include "rdb.name" . }}
{{- $pod := dict "root" . "isNode" true -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peer
  # No pod becomes ready without a majority, so none can wait for the one before it.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "rdb.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "rdb.nodeLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: rdb
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "rdb.pod" . | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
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
                    {{- include "rdb.nodeLabels" . | nindent 20 }}
        {{- end }}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.zones.enabled }}
          labelSelector:
            matchLabels:
              {{- include "rdb.nodeLabels" . | nindent 14 }}
        {{- end }}
      initContainers:
        {{- include "rdb.certsContainer" $pod | nindent 8 }}
        {{- if .Values.restore.from }}
        - name: restore
          args:
            - restore
            - {{ quote .Values.restore.from }}
            - --if-needed
            {{- with .Values.restore.at }}
            - --at={{ . }}
            {{- end }}
            {{- with .Values.restore.cluster }}
            - --cluster={{ . }}
            {{- end }}
            {{- if .Values.restore.identitySecret }}
            - --identity=/etc/rdb/identity/key.txt
            {{- end }}
            {{- if .Values.restore.keepTokens }}
            - --keep-tokens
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
          readinessProbe:
            httpGet:
              {{- /* `helm upgrade --reuse-values` from release 0.4.0 has no `readiness`. */}}
              path: /readyz?serving{{ if (.Values.readiness).requireMajority }}&majority{{ end }}
              port: https
              scheme: HTTPS
            periodSeconds: 1
            timeoutSeconds: 5
          # A node responds while it verifies its data, so it needs no startup probe.
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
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
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
