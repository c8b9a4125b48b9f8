{{- define "rdb.initialMembers" -}}
{{- $name := include "rdb.name" . -}}
{{ $name }}-0{{ if gt (int .Values.replicaCount) 1 }},{{ $name }}-1,{{ $name }}-2{{ end }}
{{- end }}

{{/*
The configuration of a node. From three pods up, nothing here may depend on replicaCount, or scaling
would restart every pod.
*/}}
{{- define "rdb.nodeEnv" -}}
{{- $address := .Values.listenAddress -}}
- {name: RDB_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: RDB_NODE_DATA_DIR, value: /var/lib/rdb}
- {name: RDB_NODE_REJOIN, value: "true"}
- {name: RDB_NODE_REQUIRE_AUTH, value: "{{ .Values.auth.enabled }}"}
- {name: RDB_NODE_OPEN_ACCESS, value: "{{ not .Values.auth.enabled }}"}
- {name: RDB_HTTPS_LISTEN, value: "{{ $address }}:8080"}
- {name: RDB_HTTPS_CERT, value: /etc/rdb/tls/node.crt}
- {name: RDB_HTTPS_KEY, value: /etc/rdb/tls/node.key}
- {name: RDB_HTTPS_CLIENT_CA, value: /etc/rdb/tls/ca.crt}
- {name: RDB_HTTPS_DRAIN_NOTICE, value: 5s}
- {name: RDB_PEER_LISTEN, value: "{{ $address }}:7402"}
- {name: RDB_PEER_ADVERTISE, value: "$(RDB_NODE_NAME).{{ include "rdb.peerDomain" . }}:7402"}
- {name: RDB_PEER_CA, value: /etc/rdb/tls/ca.crt}
- {name: RDB_PEER_CERT, value: /etc/rdb/tls/node.crt}
- {name: RDB_PEER_KEY, value: /etc/rdb/tls/node.key}
- {name: RDB_PEER_SHARED_CERT, value: "{{ .Values.tls.sharedCert }}"}
- {name: RDB_PEER_LEARN_ADDRESSES, value: "true"}
# A copy of this pod in another namespace finds no seeds, and so never contacts the original.
- {name: KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: RDB_PEER_SEEDS_FILE, value: "/etc/rdb/namespace/$(KUBERNETES_NAMESPACE)/seeds"}
- {name: RDB_CLUSTER_INITIAL_MEMBERS, value: "{{ include "rdb.initialMembers" . }}"}
{{- $listeners := list }}
{{- range .Values.etcd.stores }}
{{- $scheme := ternary "" "http://" (not .plaintext) }}
{{- $listeners = append $listeners (printf "%s=%s%s:%d" .name $scheme $address (int .port)) }}
{{- end }}
{{- with join "," $listeners }}
- {name: RDB_ETCD_LISTEN, value: {{ quote . }}}
- {name: RDB_ETCD_PLAINTEXT, value: "{{ contains "http://" . }}"}
{{- end }}
{{- if .Values.backup.to }}
- {name: RDB_BACKUP_TO, value: {{ quote .Values.backup.to }}}
- {name: RDB_BACKUP_EVERY, value: {{ quote .Values.backup.every }}}
- {name: RDB_BACKUP_KEEP_LAST, value: {{ quote .Values.backup.keepLast }}}
- {name: RDB_BACKUP_KEEP_DAILY, value: {{ quote .Values.backup.keepDaily }}}
- {name: RDB_BACKUP_RECIPIENTS, value: {{ join "," .Values.backup.recipients | quote }}}
{{- end }}
{{- if .Values.backup.continuous }}
- {name: RDB_BACKUP_CONTINUOUS, value: "true"}
{{- end }}
{{- if or .Values.backup.to .Values.restore.from }}
- {name: RDB_BACKUP_S3_ENDPOINT, value: {{ quote .Values.s3.endpoint }}}
- {name: RDB_BACKUP_S3_REGION, value: {{ quote .Values.s3.region }}}
{{- end }}
{{- if .Values.s3.caSecret }}
- {name: RDB_BACKUP_S3_CA, value: /etc/rdb/s3/ca.crt}
{{- end }}
- {name: RDBCTL_ENDPOINTS, value: "localhost:8080"}
{{ include "rdb.rdbctlTlsEnv" . }}
{{- end }}

{{/* `settings` become flags, which override the variables, and fail if they are misspelled. */}}
{{- define "rdb.nodeFlags" -}}
{{- range $section, $settings := .Values.settings }}
{{- range $key, $value := $settings }}
{{- if kindIs "slice" $value }}
{{- $value = join "," $value }}
{{- else if not (kindIs "string" $value) }}
{{- $value = toJson $value }}
{{- else if regexMatch "^[0-9]+[KMGT]i$" $value }}
{{- /* Kubernetes writes 1GiB as 1Gi. */}}
{{- $value = print $value "B" }}
{{- end }}
- {{ printf "--%s-%s=%s" $section (replace "_" "-" $key) $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields of a container that uses the data. `volumeMounts` comes last, to be extended. */}}
{{- define "rdb.nodeContainer" -}}
command: [rdb]
{{ include "rdb.container" . }}
resources: {{ toJson .Values.resources }}
env:
  {{- include "rdb.nodeEnv" . | nindent 2 }}
  {{- if .Values.zones.byNode }}
  - {name: KUBERNETES_NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
  - {name: RDB_CONFIG, value: "/etc/rdb/cluster/zones.byNode.$(KUBERNETES_NODE)"}
  {{- else if .Values.zones.enabled }}
  - {name: RDB_NODE_ZONE, valueFrom: {fieldRef: {fieldPath: {{ quote .Values.zones.fieldPath }}}}}
  {{- end }}
  {{- $hasTmpdir := false }}
  {{- range .Values.extraEnv }}
  {{- $hasTmpdir = or $hasTmpdir (eq .name "TMPDIR") }}
  {{- end }}
  {{- if not $hasTmpdir }}
  {{- /* The root is read-only. `rdbctl import` and `undo` need files, which have no names. */}}
  - {name: TMPDIR, value: /var/lib/rdb}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.s3.credentialsSecret }}
envFrom:
  {{- /* A node must start without its backup credentials. It reports that they are missing. */}}
  - secretRef: {name: {{ quote . }}, optional: true}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/rdb}
  - {name: tls, mountPath: /etc/rdb/tls, readOnly: true}
  - {name: cluster, mountPath: /etc/rdb/cluster, readOnly: true}
  - {name: cluster, mountPath: /etc/rdb/namespace/{{ .Release.Namespace }}, readOnly: true}
  {{- if .Values.s3.caSecret }}
  - {name: s3-ca, mountPath: /etc/rdb/s3, readOnly: true}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The init container in which a paused pod waits for `kubectl exec`. */}}
{{- define "rdb.recoveryContainer" -}}
{{- $container := include "rdb.nodeContainer" . | fromYaml }}
{{- $env := $container.env }}
{{- /* A command of `kubectl exec` gets the container's variables, but not the node's flags. */}}
{{- $overrides := dict "TMPDIR" "/scratch" }}
{{- range include "rdb.nodeFlags" . | fromYamlArray }}
{{- $flag := splitn "=" 2 (trimPrefix "--" .) }}
{{- $_ := set $overrides (print "RDB_" ($flag._0 | replace "-" "_" | upper)) $flag._1 }}
{{- end }}
{{- range $name, $value := $overrides }}
{{- range $env }}
{{- if eq .name $name }}
{{- $env = without $env . }}
{{- end }}
{{- end }}
{{- $env = append $env (dict "name" $name "value" $value) }}
{{- end }}
{{- $own := dict
  "name" "recovery"
  "args" (prepend .Values.recovery.pausedPods "pause")
  "env" $env
  "volumeMounts" (append $container.volumeMounts (dict "name" "recovery-scratch" "mountPath" "/scratch")) }}
{{- list (merge $own $container) | toYaml }}
{{- end }}
