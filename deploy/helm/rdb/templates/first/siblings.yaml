{{- /*
Lists the clusters of this release for `rdb.clusterSelector`. All subcharts share .Release, and Helm
renders this folder in all those of one depth before their other templates.
*/}}
{{- $name := include "rdb.name" . }}
{{- $names := .Release.rdbClusters | default list }}
{{- if has $name $names }}
{{- fail (printf "two rdb subcharts have the name %s: give each its own fullnameOverride" $name) }}
{{- end }}
{{- with .Release.rdbAssumedAlone }}
{{- fail (printf "the Services of %s would also select the pods of %s: set selectByCluster=true for %s" . $name .) }}
{{- end }}
{{- $_ := set .Release "rdbClusters" (append $names $name) }}
