{{/*
Whatever their source, certificates are in the volume `tls`: ca.crt, admin.crt and admin.key, and in
a node's pod also node.crt and node.key. The next two templates take {root, isNode}.
*/}}
{{- define "rdb.tlsVolumes" -}}
{{- $tls := .root.Values.tls }}
{{- if $tls.existingSecret -}}
- name: tls
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ $tls.existingSecret | quote }}
          items:
            - {key: ca.crt, path: ca.crt}
            {{- if .isNode }}
            - {key: tls.crt, path: node.crt}
            - {key: tls.key, path: node.key}
            {{- end }}
      {{- with $tls.adminSecret }}
      - secret:
          name: {{ quote . }}
          items:
            - {key: tls.crt, path: admin.crt}
            - {key: tls.key, path: admin.key}
      {{- end }}
{{- else -}}
- name: tls
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
- name: ca
  secret: {secretName: {{ include "rdb.caSecret" .root | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/*
The init container that fills that volume, or with {renews} the sidecar that keeps it current. No
other container mounts the CA's key.
*/}}
{{- define "rdb.certsContainer" -}}
{{- $isNode := .isNode }}
{{- $renews := .renews }}
{{- with .root }}
{{- if not .Values.tls.existingSecret -}}
- name: {{ if $renews }}renew-certs{{ else }}certs{{ end }}
  command: [rdb, certs]
  args:
    - --ca-cert=/etc/rdb/ca/tls.crt
    - --ca-key=/etc/rdb/ca/tls.key
    - --out=/etc/rdb/tls
    - --admin=$(POD)
    {{- with .Values.tls.lifetime }}
    - --lifetime={{ . }}
    {{- end }}
    {{- if $renews }}
    - --renew
    {{- end }}
    {{- if $isNode }}
    - --node=$(POD)
    - --host=$(POD).{{ include "rdb.peerDomain" . }}
    - --host={{ include "rdb.name" . }}
    - --host={{ include "rdb.name" . }}.{{ .Release.Namespace }}
    - --host={{ include "rdb.host" . }}
    - --host={{ include "rdb.host" . }}.{{ .Values.clusterDomain }}
    {{- range .Values.tls.extraHosts }}
    - "--host={{ . }}"
    {{- end }}
    {{- end }}
  {{- if and $isNode (not $renews) }}
  {{- /* Smaller values would save nothing, and could lower the pod's QoS class. */}}
  resources: {{ toJson .Values.resources }}
  {{- else }}
  {{- include "rdb.hookResources" . | nindent 2 }}
  {{- end }}
  {{- include "rdb.container" . | nindent 2 }}
  env:
    - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: RDB_CERTS_CA_CHAIN, value: /etc/rdb/ca/ca.crt}
  volumeMounts:
    - {name: ca, mountPath: /etc/rdb/ca, readOnly: true}
    - {name: tls, mountPath: /etc/rdb/tls}
{{- end }}
{{- end }}
{{- end }}

{{/* The Secret that has the CA's certificate. */}}
{{- define "rdb.caSecret" -}}
{{ coalesce .Values.tls.existingSecret .Values.tls.caSecret (print (include "rdb.name" .) "-ca") }}
{{- end }}

{{/* The entry of that Secret with the certificate. */}}
{{- define "rdb.caEntry" -}}
{{ if .Values.tls.existingSecret }}ca.crt{{ else }}tls.crt{{ end }}
{{- end }}

{{/*
The CAs for the clients' ConfigMap, from the data of that Secret. Takes {root, secret}. It is empty
if the chart cannot see the Secret, as in `helm template`, or if the ConfigMap is someone else's.
*/}}
{{- define "rdb.clientCAs" -}}
{{- $current := lookup "v1" "ConfigMap" .root.Release.Namespace (print (include "rdb.name" .root) "-ca") }}
{{- $isOurs := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $current) "rdb" }}
{{- if or $isOurs (not $current) }}
{{- /* For an intermediate CA, cert-manager puts the root into ca.crt. */}}
{{- $pem := print (get .secret (include "rdb.caEntry" .root) | b64dec) (get .secret "ca.crt" | b64dec) }}
{{- $pem = $pem | default (dig "data" "ca.crt" "" $current) }}
{{- range regexFindAll "-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----" $pem -1 | uniq }}
{{- println . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "rdb.rdbctlTlsEnv" -}}
- {name: RDBCTL_CACERT, value: /etc/rdb/tls/ca.crt}
{{- if or .Values.tls.adminSecret (not .Values.tls.existingSecret) }}
- {name: RDBCTL_CERT, value: /etc/rdb/tls/admin.crt}
- {name: RDBCTL_KEY, value: /etc/rdb/tls/admin.key}
{{- end }}
{{- end }}
