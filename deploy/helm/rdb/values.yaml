# docs/operations/kubernetes.md explains these values with examples.

image:
  # Required. deploy/Dockerfile builds the image.
  repository: ""
  # The default is the chart's appVersion. Quote it, or YAML reads 1.0 and 0123 as numbers.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Applies a parent chart's global.imageRegistry, imagePullSecrets, and storageClass or
# defaultStorageClass. The storage class of an existing release cannot change.
useGlobal: false

# The number of nodes: 3 to 32, or 1 for development. Change it with `helm upgrade`, not with
# `kubectl scale`.
replicaCount: 3

upgrade:
  # Fails an upgrade or a rollback that would stop a second pod while one is down. Turn it off for
  # the upgrade that repairs that pod.
  requireAllPods: true

# An upgrade alone cannot change these. The manual shows how to grow the volumes.
persistence:
  size: 10Gi
  # Empty means the default storage class, and "-" means none.
  storageClass: ""

# A node derives its memory budgets from the memory limit.
resources:
  requests: {cpu: 100m, memory: 1Gi}
  limits: {cpu: 2, memory: 1Gi}

# By default, the chart generates a CA, and each pod issues its own certificate when it starts.
tls:
  # A Secret with your own CA in tls.crt and tls.key. Tools that run `helm template`, such as
  # Argo CD, need this or existingSecret: they would generate another CA each time.
  caSecret: ""
  # Further DNS names and IP addresses for the certificates that the pods issue.
  extraHosts: []
  # How long those certificates are valid, such as 90d. A sidecar then renews them daily. Empty means
  # as long as the CA.
  lifetime: ""
  # A Secret with one certificate for all pods, in tls.crt, tls.key and ca.crt.
  existingSecret: ""
  # Required with existingSecret, to accept that any pod can then act as any other node.
  sharedCert: false
  # With existingSecret: a Secret with an OU=admin certificate of the same CA. Auth requires it.
  adminSecret: ""

auth:
  # Required. `true` rejects requests without credentials, and cannot be undone. With `false`,
  # everybody who can reach the pods has full access.
  enabled: null

etcd:
  # Ports that serve etcd's API, each for the collection `name`. A store may also have
  # `dedicated: true` for a Raft group of its own, and `plaintext: true` to serve without TLS.
  stores:
    - {name: etcd, port: 2379}

zones:
  # Requires an even spread of the pods over the zones, and tells each node its zone.
  enabled: false
  # How many zones the pods must be in. Set it, or the scheduler accepts fewer.
  count: 0
  # The pod's field that has its zone. Kubernetes sets this label by default from 1.35 on.
  fieldPath: metadata.labels['topology.kubernetes.io/zone']
  # Instead of fieldPath: the zone of every Kubernetes node that may run a pod, as {worker-1: a}.
  byNode: {}

readiness:
  # Takes a pod that is cut off from the others out of the Service. This is recommended. If the whole
  # majority is lost, the Service is then empty, and stale reads need a pod's own host name.
  requireMajority: false

backup:
  # s3://BUCKET/PREFIX, or a directory in extraVolumeMounts. Empty means no scheduled backups.
  to: ""
  # Also stores all new writes there every 5 s, so that any instant can be restored.
  continuous: false
  every: 1h
  keepLast: 24
  keepDaily: 14
  # Public age keys to encrypt to.
  recipients: []

# Applies only while no cluster exists, so it may stay set afterwards.
restore:
  # A destination such as s3://BUCKET/PREFIX, one backup in it, or an etcd snapshot, which may be
  # compressed with gzip and encrypted with age. A path must be in extraVolumeMounts.
  from: ""
  # The store that gets an etcd snapshot. Empty means the only one in etcd.stores, or else `etcd`.
  into: ""
  # Accepts an etcd snapshot without a checksum, such as the db file of a cleanly stopped member.
  skipHashCheck: false
  # Creates a copy that replaces no cluster, as for a drill.
  copy: false
  # Restore the data as of this time, such as "2027-01-05T10:00:00Z".
  at: ""
  # The id of the cluster that took the backup, if the destination has several.
  cluster: ""
  # The ids of restored clusters whose newer backups you give up. Any other stops the restore.
  ignoreClusters: []
  # A Secret with the private age key in key.txt. You can delete it after the restore.
  identitySecret: ""
  # Keeps the backup's tokens valid, including those that were revoked after it was taken.
  keepTokens: true
  # Continues the revisions this far above the larger of 2^40 and the saved revision, such as
  # 1000000000. Without it, the clock decides.
  bumpRevision: null

# For the recovery from a lost majority.
recovery:
  # These pods, such as [rdb-1], wait in the container `recovery` instead of starting their nodes.
  # Hooks do not contact the cluster meanwhile.
  pausedPods: []
  # The source of their volume for temporary copies of the data. The default is {emptyDir: {}}.
  scratchVolume: {}

# How backups and restores reach the bucket.
s3:
  # Empty means Amazon S3.
  endpoint: ""
  region: us-east-1
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # A Secret with the endpoint's CA in ca.crt.
  caSecret: ""

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # Required with auth: a Secret whose key `token` is a token with the permission `monitor`.
  tokenSecret: ""

# The alerts in files/alerts.yml for this cluster. They need the labels that the PodMonitor sets.
prometheusRule:
  enabled: false
  labels: {}
  # Added to every alert.
  alertLabels: {}
  # The names of alerts to leave out.
  disabled: []

networkPolicy:
  # Opens the peer port only to the nodes, and the other ports only to the hooks and `clients`.
  enabled: false
  # Entries of a rule's `from`. Include Prometheus. Empty means all pods of this namespace.
  clients: []
  extraIngress: []
  # Lets the pods reach only DNS, the nodes and extraEgress.
  restrictEgress: false
  extraEgress: []

# The account of the nodes, the hooks and the test. It needs no permissions.
serviceAccount:
  create: false
  # With `create`, the default is the name of the StatefulSet.
  name: ""
  annotations: {}

podDisruptionBudget:
  enabled: true

# Any other setting of docs/reference/configuration.md, as {log: {format: json}}.
settings: {}

# Passed to `rdbctl cluster set` after each install and upgrade: replicas, replace_after,
# leader_zone and auto_groups. A setting that you remove here keeps its value in the cluster.
clusterSettings: {}

service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []

# The Jobs that run before and after an upgrade, and the test.
hooks:
  # The sidecar of tls.lifetime gets these too.
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {cpu: 500m, memory: 128Mi}
  annotations: {}
  podAnnotations: {}

# For all objects and pods, except the volume claims.
commonLabels: {}
commonAnnotations: {}

# The name of the StatefulSet and the Service. The default derives from the release's name.
fullnameOverride: ""
clusterDomain: cluster.local
# Use "[::]" if pods have IPv6 addresses.
listenAddress: 0.0.0.0

# These apply to the nodes, the hooks and the test.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}

# These apply only to the nodes.
podAnnotations: {}
# These are merged into the defaults, as in {failureThreshold: 10}.
readinessProbe: {}
livenessProbe: {}
startupProbe: {}
updateStrategy: {}
# A podAntiAffinity replaces the default, which prefers one pod per machine.
affinity: {}
# Replaces the default, which spreads the pods over the zones. With zones.count, it adds to that.
topologySpreadConstraints: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
extraInitContainers: []
