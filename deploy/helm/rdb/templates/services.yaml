apiVersion: v1
kind: Service
metadata:
  {{- include "rdb.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "rdb.nodeSelector" . | nindent 4 }}
  ports:
    - {name: https, port: 8080, targetPort: https}
    {{- range .Values.etcd.stores }}
    - {name: etcd-{{ .port }}, port: {{ .port }}, targetPort: etcd-{{ .port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "rdb.metadata" (dict "root" . "suffix" "-peer") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "rdb.nodeSelector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7402}
