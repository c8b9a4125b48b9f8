{{- /* Rejects values for which values.schema.json could not say what to do instead. */}}
{{- $tls := .Values.tls }}
{{- if not .Values.image.repository }}
{{- fail "set image.repository to an image built from deploy/Dockerfile" }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" (include "rdb.name" .)) }}
{{- fail "the name must start with a letter and have at most 52 characters from a-z, 0-9 and -: set fullnameOverride" }}
{{- end }}
{{- if and $tls.existingSecret (not $tls.sharedCert) }}
{{- fail "with tls.existingSecret, any pod can act as any other node (see SECURITY.md): set tls.sharedCert=true to accept that, or use tls.caSecret" }}
{{- end }}
{{- if and $tls.existingSecret (or $tls.caSecret $tls.extraHosts) }}
{{- fail "tls.caSecret and tls.extraHosts do not apply with tls.existingSecret: remove them" }}
{{- end }}
{{- if and $tls.adminSecret (not $tls.existingSecret) }}
{{- fail "tls.adminSecret applies only with tls.existingSecret: remove it" }}
{{- end }}
{{- if and .Values.auth.enabled $tls.existingSecret (not $tls.adminSecret) }}
{{- fail "with auth and tls.existingSecret, the hooks need a certificate with OU=admin: set tls.adminSecret" }}
{{- end }}
{{- if and .Values.auth.enabled .Values.podMonitor.enabled (not .Values.podMonitor.tokenSecret) }}
{{- fail "with auth, Prometheus needs a token: set podMonitor.tokenSecret, and create that Secret once the cluster runs" }}
{{- end }}
{{- if and (or .Values.zones.byNode .Values.clusterSettings.leader_zone) (not .Values.zones.enabled) }}
{{- fail "zones.byNode and clusterSettings.leader_zone need zones.enabled=true" }}
{{- end }}
{{- $ports := list 8080 7402 }}
{{- range .Values.etcd.stores }}
{{- if has (int .port) $ports }}
{{- fail (printf "etcd.stores: port %d is already in use; give %s another one" (int .port) .name) }}
{{- end }}
{{- $ports = append $ports (int .port) }}
{{- end }}
{{- $reserved := dict
  "node" (list "name" "data_dir" "require_auth")
  "https" (list "listen" "plain")
  "etcd" (list "listen")
  "peer" (list "listen" "advertise" "seeds" "seeds_file")
  "cluster" (list "initial_members") }}
{{- range $section, $keys := $reserved }}
{{- range $keys }}
{{- if hasKey (get $.Values.settings $section | default dict) . }}
{{- fail (printf "the chart derives %s.%s from its other values: remove it from settings" $section .) }}
{{- end }}
{{- end }}
{{- end }}
