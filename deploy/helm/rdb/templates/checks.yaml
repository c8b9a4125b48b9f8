{{- /* Rejects values for which values.schema.json could not say what to do instead. */}}
{{- $tls := .Values.tls }}
{{- $name := include "rdb.name" . }}
{{- if not .Values.image.repository }}
{{- fail "set image.repository to an image built from deploy/Dockerfile" }}
{{- end }}
{{- if not (kindIs "bool" .Values.auth.enabled) }}
{{- fail "set auth.enabled: true requires credentials, and cannot be undone; false gives everybody who can reach the pods full access, as in a cluster that was installed without this value" }}
{{- end }}
{{- if and (kindIs "float64" .Values.image.tag) (ge (float64 .Values.image.tag) 1e15) }}
{{- fail "YAML has read image.tag as a number, and lost some of it: put it in quotes" }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" (trimSuffix "@sha256" .Values.image.repository) }}
{{- fail "image.repository has a tag or a digest: move it to image.tag, as in 0.7.0@sha256:..." }}
{{- end }}
{{- if eq (int .Values.replicaCount) 2 }}
{{- fail "two pods tolerate no failure: set replicaCount to 3, or to 1 for development" }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
{{- fail "the name must start with a letter and have at most 52 characters from a-z, 0-9 and -: set fullnameOverride" }}
{{- end }}
{{- /* All subcharts share .Release. */}}
{{- $siblings := .Release.rdbClusters | default list }}
{{- if has $name $siblings }}
{{- fail (printf "two rdb subcharts have the name %s: give each its own fullnameOverride" $name) }}
{{- end }}
{{- $_ := set .Release "rdbClusters" (append $siblings $name) }}
{{- with .Values.serviceAccountName }}
{{- fail (printf "rename serviceAccountName to serviceAccount.name; with --reuse-values, pass --set serviceAccountName=,serviceAccount.name=%s" ($.Values.serviceAccount.name | default .)) }}
{{- end }}
{{- if and $tls.existingSecret (not $tls.sharedCert) }}
{{- fail "with tls.existingSecret, any pod can act as any other node (see SECURITY.md): set tls.sharedCert=true to accept that, or use tls.caSecret" }}
{{- end }}
{{- if and $tls.existingSecret (or $tls.caSecret $tls.extraHosts $tls.lifetime) }}
{{- fail "tls.caSecret, tls.extraHosts and tls.lifetime do not apply with tls.existingSecret: remove them" }}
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
{{- if and (or .Values.zones.count .Values.zones.byNode .Values.clusterSettings.leader_zone) (not .Values.zones.enabled) }}
{{- fail "zones.count, zones.byNode and clusterSettings.leader_zone need zones.enabled=true" }}
{{- end }}
{{- if gt (int .Values.zones.count) (int .Values.replicaCount) }}
{{- fail "each zone needs a pod: raise replicaCount, or lower zones.count" }}
{{- end }}
{{- range .Values.topologySpreadConstraints }}
{{- if and $.Values.zones.count (eq .topologyKey "topology.kubernetes.io/zone") }}
{{- fail "zones.count adds the constraint for zones: remove yours from topologySpreadConstraints" }}
{{- end }}
{{- end }}
{{- if and (hasPrefix "/" (print .Values.backup.to)) (not .Values.extraVolumeMounts) }}
{{- fail "backup.to is a directory: mount it with extraVolumes and extraVolumeMounts" }}
{{- end }}
{{- $policy := .Values.networkPolicy }}
{{- $usesS3 := contains "s3://" (print .Values.backup.to .Values.restore.from) }}
{{- if and $policy.enabled $policy.restrictEgress $usesS3 (not $policy.extraEgress) }}
{{- fail "the pods could not reach S3: allow that in networkPolicy.extraEgress" }}
{{- end }}
{{- $pods := list }}
{{- range until (int .Values.replicaCount) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
{{- range .Values.recovery.pausedPods }}
{{- if not (has . $pods) }}
{{- fail (printf "recovery.pausedPods: %s is not one of %s" . (join ", " $pods)) }}
{{- end }}
{{- end }}
{{- range $pods }}
{{- $labels := ((lookup "v1" "Pod" $.Release.Namespace .).metadata).labels }}
{{- if and $labels (not (hasKey $labels "rdb-cluster")) }}
{{- fail (printf "the Services would lose the pod %s, which lacks the label rdb-cluster: from chart 0.4.0, upgrade to 0.6.0 first" .) }}
{{- end }}
{{- end }}
{{- $ports := list 8080 7402 }}
{{- range .Values.etcd.stores }}
{{- if has (int .port) $ports }}
{{- fail (printf "etcd.stores: port %d is already in use; give %s another one" (int .port) .name) }}
{{- end }}
{{- $ports = append $ports (int .port) }}
{{- end }}
{{- $reserved := dict
  "node" (list "name" "data_dir" "require_auth" "open_access")
  "https" (list "listen" "plain")
  "etcd" (list "listen")
  "peer" (list "listen" "advertise" "seeds" "seeds_file")
  "cluster" (list "initial_members") }}
{{- range $section, $keys := $reserved }}
{{- range get $.Values.settings $section | default dict | keys }}
{{- if has (replace "-" "_" .) $keys }}
{{- fail (printf "the chart derives %s.%s from its other values: remove it from settings" $section .) }}
{{- end }}
{{- end }}
{{- end }}
