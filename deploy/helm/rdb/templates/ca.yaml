{{- if not (or .Values.tls.caSecret .Values.tls.existingSecret) }}
{{- $name := include "rdb.caSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "rdb.name" .) }}
{{- fail (printf "the Secret %s is missing, and the running pods would not trust a new CA: restore it from `helm get manifest`, or set the tls values that the release had" $name) }}
{{- end }}
{{- /* Nothing renews this CA, so it is valid for 100 years. */}}
{{- $ca := genCAWithKey $name 36500 (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
  annotations:
    # Like the volumes, the CA outlives the release, so clients still trust a reinstalled cluster.
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data: {{ toJson $data }}
---
# The certificate alone, for clients.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "rdb.labels" . | nindent 4 }}
data:
  ca.crt: {{ index $data "tls.crt" | b64dec | quote }}
{{- end }}
