{{- $name := print (include "rdb.name" .) "-ca" }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (include "rdb.caSecret" .)).data | default dict }}
{{- if not (or .Values.tls.caSecret .Values.tls.existingSecret) }}
{{- if not $data }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "rdb.name" .) }}
{{- fail (printf "the Secret %s is missing, and the running pods would not trust a new CA: restore it from `helm get manifest`, or set the tls values that the release had" $name) }}
{{- end }}
{{- /* Nothing renews this CA, so it is valid for 100 years. */}}
{{- $ca := genCAWithKey $name 36500 (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
{{- /* Like the volumes, the CA outlives the release, so clients still trust a reinstalled cluster. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "rdb.metadata" (dict "root" . "name" $name "annotations" $keep) | nindent 2 }}
type: kubernetes.io/tls
data: {{ toJson $data }}
{{- end }}
{{- with include "rdb.clientCAs" (dict "root" . "secret" $data) }}
---
# The certificates alone, for clients.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "rdb.metadata" (dict "root" $ "name" $name) | nindent 2 }}
data:
  ca.crt: {{ quote . }}
{{- end }}
