apiVersion: v1
kind: Service
metadata:
  name: {{ include "rdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "rdb.nodeLabels" . | nindent 4 }}
  ports:
    - {name: https, port: 8080, targetPort: https}
    {{- range .Values.etcd.stores }}
    - {name: etcd-{{ .port }}, port: {{ .port }}, targetPort: etcd-{{ .port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rdb.name" . }}-peer
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "rdb.nodeLabels" . | nindent 4 }}
  ports:
    - {name: peer, port: 7402}
