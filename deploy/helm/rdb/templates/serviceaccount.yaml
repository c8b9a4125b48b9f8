{{- if .Values.serviceAccount.create }}
{{- $name := include "rdb.serviceAccount" . }}
{{- $current := lookup "v1" "ServiceAccount" .Release.Namespace $name }}
{{- if and $current (ne (dig "metadata" "labels" "rdb-cluster" "" $current) (include "rdb.name" .)) }}
{{- fail (printf "the ServiceAccount %s already exists: set serviceAccount.create=false to use it" $name) }}
{{- end }}
{{- /*
The account is a hook, because it must exist before the other hooks. Helm replaces a hook, which ends
the tokens of running pods, so an account that has not changed is left out.
*/}}
{{- $checksum := pick .Values "serviceAccount" "commonLabels" "commonAnnotations" | toJson | sha256sum }}
{{- if ne (dig "metadata" "annotations" "checksum/values" "" $current) $checksum }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-weight" "-10" "checksum/values" $checksum }}
{{- $annotations := merge $hook (.Values.serviceAccount.annotations | default dict) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "rdb.metadata" (dict "root" . "name" $name "annotations" $annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
