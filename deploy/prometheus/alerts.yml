# Alerting rules for rdb. Severity `page` means that requests fail or soon will, and needs
# attention now. Severity `ticket` can wait for working hours.
#
# The labels cluster, namespace and service tell clusters apart, and any of them may be missing.
#
# The Helm chart has a copy of deploy/prometheus/alerts.yml in its folder files.
# Each rule has a test in alerts_test.yml, and a `runbook` link to a section in docs/operations.

groups:
  - name: rdb-availability
    rules:
      - alert: RdbNoLeader
        # Fires only if no scraped node knows a leader, so one isolated node does not trigger it.
        expr: max by (cluster, namespace, service, group) (rdb_raft_has_leader) == 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "Group {{ $labels.group }} has no leader"
          description: >-
            No node has seen a leader of group {{ $labels.group }} for 15 seconds, so its writes and
            linearizable reads fail. Usually a majority of its replicas is down or partitioned.
          runbook: docs/operations/troubleshooting.md#no-leader

      - alert: RdbUnavailable
        # Also covers groups that report no metrics, because none of their replicas is open.
        expr: min by (cluster, namespace, service) (rdb_cluster_warnings{code="no_majority"}) > 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "The cluster is unavailable, or a part of it"
          description: >-
            No node reaches a majority of every group. Run rdbctl status to see which nodes to
            start.
          runbook: docs/operations/troubleshooting.md#no-leader

      - alert: RdbNodeCutOff
        # Such a node stays ready, and responds to scrapes. RdbNodeStalled covers one at fault.
        expr: |
          max by (cluster, namespace, service, instance) (rdb_cluster_warnings{code="no_majority"}) > 0
            and on (cluster, namespace, service) min by (cluster, namespace, service) (rdb_cluster_warnings{code="no_majority"}) == 0
            unless on (cluster, namespace, service, instance) rdb_at_fault == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is cut off from the majority"
          description: >-
            Other nodes have a majority, but requests to this node fail. Check its network, DNS
            and certificates.
          runbook: docs/operations/troubleshooting.md#no-leader

      - alert: RdbSecondCluster
        expr: max by (cluster, namespace, service) (rdb_foreign_peers) > 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "Two clusters share node names or seeds"
          description: >-
            Clients may reach either cluster, and see different data. Run rdbctl status to see
            which nodes belong to the other one.
          runbook: docs/operations/troubleshooting.md#a-second-cluster

      - alert: RdbLeadersChangeOften
        expr: max by (cluster, namespace, service, group) (increase(rdb_raft_leader_changes_total[10m])) > 5
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Group {{ $labels.group }} changes its leader frequently"
          description: >-
            A node saw {{ $value | printf "%.0f" }} leader changes in group {{ $labels.group }}
            within ten minutes. Each change pauses writes to the group for about a second.
          runbook: docs/operations/troubleshooting.md#frequent-leader-changes

      - alert: RdbNodeDown
        expr: up{job="rdb"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: >-
            {{ $labels.instance }} has not responded to scrapes for a minute. Its groups need a
            majority of their voters. Run rdbctl status to see how many more nodes may fail.
          runbook: docs/operations/troubleshooting.md#a-node-is-lost

      - alert: RdbTargetsMissing
        # A pod without an address is no target, so RdbNodeDown misses it. The first `unless` ignores
        # targets that have only gained the label service.
        expr: |
          group by (cluster, namespace, service) (
            last_over_time(up{job="rdb"}[1d]) unless on (cluster, namespace, instance) up{job="rdb"}
              or last_over_time(up{job="rdb",service!=""}[1d])
          ) unless group by (cluster, namespace, service) (up{job="rdb"})
            or on () absent(up{job="rdb"})
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Prometheus has no targets for a cluster"
          description: >-
            Its pods are gone, or are not discovered, so no other alert can fire. If you have
            removed the cluster, silence this alert for a day.
          runbook: docs/operations/monitoring.md#several-clusters

      - alert: RdbNodeStalled
        # A node is never at fault if the others cannot do without it.
        expr: |
          max by (cluster, namespace, service, instance, stage) (
            rdb_at_fault == 1 or rdb_stalled_seconds{stage=~"sync|checkpoint|apply"} > 30
              or rdb_stalled_seconds{stage="write"} > 0
          )
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is stalled: {{ $labels.stage }}"
          description: >-
            {{ $labels.instance }} is running, but has made no progress at the stage
            {{ $labels.stage }} for a minute. Run rdbctl status to see what it waits for.
          runbook: docs/operations/troubleshooting.md#a-node-is-stalled

      - alert: RdbNodeNotReady
        # RdbChangeStalls covers a node that joins for a long time, and RdbNodeStalled `progress`.
        expr: min by (cluster, namespace, service, instance, name) (rdb_healthcheck{type="readyz", name!~"joined|progress"}) == 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is not ready: {{ $labels.name }}"
          description: >-
            The readiness check {{ $labels.name }} has failed on {{ $labels.instance }} for two
            minutes. See /readyz?verbose for the reason.
          runbook: docs/operations/monitoring.md#health-checks

      - alert: RdbRequestsFail
        expr: |
          sum by (cluster, namespace, service) (rate(rdb_requests_total{code=~"busy|disk_full|indexing|internal_error|map_full|no_groups|no_leader|not_ready|outcome_unknown|proxy_clock|quota_exceeded|replaced|results_omitted|rights_old|shard_moving|stopping|timeout"}[5m]))
            / sum by (cluster, namespace, service) (rate(rdb_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests fail"
          description: >-
            More than 1% of requests have failed with server errors for five minutes. Break
            rdb_requests_total down by code, and check the logs of the nodes.
          runbook: docs/operations/troubleshooting.md#requests-fail

      - alert: RdbPanics
        expr: increase(rdb_request_panics_total[15m]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "A request panicked on {{ $labels.instance }}"
          description: >-
            This is a bug in rdb. The log of {{ $labels.instance }} has a line that begins with
            "panic".
          runbook: docs/operations/troubleshooting.md#requests-fail

  - name: rdb-replication
    rules:
      - alert: RdbReplicaLags
        expr: max by (cluster, namespace, service, group, peer) (rdb_raft_commit_lag_entries) > 1000
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.peer }} is behind in group {{ $labels.group }}"
          description: >-
            {{ $labels.peer }} has lagged in group {{ $labels.group }} for five minutes, and lacks
            {{ $value | printf "%.0f" }} committed entries. Until it catches up, the group has one
            replica fewer.
          runbook: docs/operations/troubleshooting.md#a-replica-is-behind

      - alert: RdbApplyStalls
        expr: rdb_raft_committed_index - rdb_raft_applied_index > 10000
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} applies entries of group {{ $labels.group }} too slowly"
          description: >-
            {{ $value | printf "%.0f" }} committed entries of group {{ $labels.group }} are waiting
            to be applied on {{ $labels.instance }}. Reads through this node wait for them.
          runbook: docs/operations/troubleshooting.md#a-replica-is-behind

      - alert: RdbSnapshotsDoNotArrive
        expr: increase(rdb_snapshot_arrivals_failed_total[30m]) > 2
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot receive a snapshot of group {{ $labels.group }}"
          description: >-
            {{ $labels.instance }} needs a snapshot to catch up with group {{ $labels.group }}, and
            the transfer was interrupted or rejected several times within 30 minutes.
          runbook: docs/operations/troubleshooting.md#snapshots-fail

  # These rules use only nodes with the newest topology, because an isolated node reports stale data.
  - name: rdb-membership
    rules:
      - alert: RdbZoneAtRisk
        # The minimum ignores a node that is cut off. With fewer than three zones, some zone is
        # always at risk.
        expr: |
          min by (cluster, namespace, service, zone) (rdb_zone_groups_at_risk) > 0
            and on (cluster, namespace, service) min by (cluster, namespace, service) (rdb_cluster_data_zones) >= 3
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The cluster would not survive the loss of zone {{ $labels.zone }}"
          description: >-
            For 15 minutes, some groups have needed this zone for their majority. Run rdbctl status
            to see which ones, and what to do.
          runbook: docs/operations/zones.md#a-zone-is-at-risk

      - alert: RdbNoSpareNode
        # Ignore isolated nodes, which consider all other nodes dead.
        expr: |
          max by (cluster, namespace, service) (rdb_cluster_warnings{code="no_spare"}
            unless on (cluster, namespace, service, instance) rdb_cluster_warnings{code="no_majority"} > 0
            and on (cluster, namespace, service, instance) rdb_cluster_version
              == on (cluster, namespace, service) group_left max by (cluster, namespace, service) (rdb_cluster_version)) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "No spare node can replace a dead one"
          description: >-
            A node is dead or leaving, and no other node can take its replicas. Restart it, or add a
            node. Run rdbctl status to see which node it is.
          runbook: docs/operations/troubleshooting.md#a-node-is-lost

      - alert: RdbUpgradePending
        expr: |
          max by (cluster, namespace, service) (rdb_cluster_warnings{code="upgrade_pending"}
            and on (cluster, namespace, service, instance) rdb_cluster_version
              == on (cluster, namespace, service) group_left max by (cluster, namespace, service) (rdb_cluster_version)) > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "An upgrade is not finished"
          description: >-
            Some nodes may run an older release. One that is too old counts as absent, and upgraded
            nodes serve nothing below cluster version 6. Run rdbctl status to list the nodes to
            upgrade.
          runbook: docs/operations/upgrade.md#upgrade-a-cluster

      - alert: RdbChangeStalls
        expr: |
          max by (cluster, namespace, service) (rdb_cluster_steps_pending
            and on (cluster, namespace, service, instance) rdb_cluster_version
              == on (cluster, namespace, service) group_left max by (cluster, namespace, service) (rdb_cluster_version)) > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "Replicas have been moving for an hour"
          description: >-
            A node join, drain or replacement has not finished. Run rdbctl status to see the
            remaining steps and what they are waiting for.
          runbook: docs/operations/troubleshooting.md#a-replica-is-behind

      - alert: RdbNoGroups
        expr: |
          max by (cluster, namespace, service) (rdb_cluster_warnings{code="no_groups"}
            and on (cluster, namespace, service, instance) rdb_cluster_version
              == on (cluster, namespace, service) group_left max by (cluster, namespace, service) (rdb_cluster_version)) > 0
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "The cluster has no data group"
          description: >-
            The last data group was removed, so all writes are rejected. Run rdbctl group add.
          runbook: docs/operations/sharding.md#remove-the-last-group

      - alert: RdbMovesFail
        expr: |
          max by (cluster, namespace, service) (rdb_cluster_warnings{code="moves_fail"}
            unless on (cluster, namespace, service, instance) rdb_cluster_warnings{code="no_majority"} > 0
            and on (cluster, namespace, service, instance) rdb_cluster_version
              == on (cluster, namespace, service) group_left max by (cluster, namespace, service) (rdb_cluster_version)) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Shards cannot move"
          description: >-
            Moves between two groups keep being aborted. Run rdbctl moves to see why.
          runbook: docs/operations/sharding.md#shards-do-not-move

  - name: rdb-storage
    rules:
      - alert: RdbDiskNearlyFull
        expr: rdb_storage_free_bytes < 2 * rdb_storage_reserve_bytes
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: >-
            {{ $labels.instance }} has {{ $value | humanize1024 }}B free, which is less than twice
            its reserve. A group rejects writes unless a majority of its voters is above the
            reserve.
          runbook: docs/operations/troubleshooting.md#the-disk-fills-up

      - alert: RdbDataDamaged
        expr: sum by (cluster, namespace, service, instance) (rdb_storage_repairs) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has found damaged data"
          description: >-
            {{ $labels.instance }} repairs it by itself, but stops at the third damage within 24
            hours. Run rdbctl status to see the cause, and check its disk and its memory.
          runbook: docs/operations/troubleshooting.md#damaged-data

      - alert: RdbWritesMayBeLost
        expr: max by (cluster, namespace, service, instance) (rdb_lost_writes_folders) > 0
        labels:
          severity: page
        annotations:
          summary: "Acknowledged writes may be lost"
          description: >-
            A leader lacked entries that {{ $labels.instance }} had committed, so a disk has lost
            synced writes. Run rdbctl status to see where that node keeps them.
          runbook: docs/operations/troubleshooting.md#acknowledged-writes-may-be-lost

      - alert: RdbReplicasDiffer
        expr: max by (cluster, namespace, service, group) (rdb_replicas_differ) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "The replicas of group {{ $labels.group }} differ"
          description: >-
            No majority has repaired the difference, so a read may depend on the node. Run rdbctl
            status to see what differs.
          runbook: docs/operations/troubleshooting.md#replicas-differ

      - alert: RdbReplicasNotCompared
        expr: max by (cluster, namespace, service, group) (rdb_replicas_equal_age_seconds) > 900
        labels:
          severity: ticket
        annotations:
          summary: "The replicas of group {{ $labels.group }} were not found equal for 15 minutes"
          description: >-
            They differ, are down, or lag by more than a minute. Run rdbctl status to see which.
          runbook: docs/operations/troubleshooting.md#replicas-differ

      - alert: RdbQuotaNearlyFull
        expr: max by (cluster, namespace, service, collection) (rdb_collection_quota_used_bytes / rdb_collection_quota_bytes) >= 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The collection {{ $labels.collection }} is near its quota"
          description: >-
            It uses {{ $value | humanizePercentage }} of its quota. Delete rows, or raise the quota.
          runbook: docs/operations/quotas.md#when-a-quota-is-used-up

      - alert: RdbQuotaExceeded
        expr: max by (cluster, namespace, service, collection) (rdb_collection_quota_exceeded) == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The collection {{ $labels.collection }} rejects writes"
          description: It has used up its quota. Delete rows, or raise the quota.
          runbook: docs/operations/quotas.md#when-a-quota-is-used-up

      - alert: RdbBackupOverdue
        # If no node knows a backup, the time counts from the start of the first node with a schedule.
        expr: |
          time() - (
            max by (cluster, namespace, service) (rdb_backup_last_success_timestamp_seconds > 0)
            or min by (cluster, namespace, service) (rdb_server_start_timestamp_seconds and rdb_backup_period_seconds > 0)
          ) > 2 * min by (cluster, namespace, service) (rdb_backup_period_seconds > 0)
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: The cluster's backup is overdue
          description: No scheduled backup has succeeded for two periods. Run rdbctl backups status.
          runbook: docs/operations/troubleshooting.md#a-backup-is-overdue

      - alert: RdbRecoveryPointOld
        # If no node knows a recovery point, the time counts from the start of the first node.
        expr: |
          time() - (
            max by (cluster, namespace, service) (rdb_backup_recovery_point_timestamp_seconds > 0)
            or min by (cluster, namespace, service) (rdb_server_start_timestamp_seconds and rdb_backup_continuous == 1)
          ) > 120
        for: 3m
        labels:
          severity: ticket
        annotations:
          summary: The continuous backup is behind
          description: Losing the site would cost minutes of writes. Run rdbctl backups status.
          runbook: docs/operations/troubleshooting.md#the-continuous-backup-is-behind

      - alert: RdbFsyncSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, service, instance, le) (rate(rdb_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: >-
            The 99th percentile of log sync time on {{ $labels.instance }} is
            {{ $value | humanizeDuration }}. Every write waits for log syncs, and by default an
            election starts after 0.4 seconds without a message from the leader.
          runbook: docs/operations/troubleshooting.md#the-disk-is-slow

      - alert: RdbSnapshotsDeferred
        expr: increase(rdb_snapshot_builds_deferred_total[1h]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot take snapshots of group {{ $labels.group }}"
          description: >-
            A snapshot of group {{ $labels.group }} is due, but {{ $labels.instance }} has too
            little free disk space for it. The log keeps growing until a snapshot is taken.
          runbook: docs/operations/troubleshooting.md#snapshots-fail

  - name: rdb-coordination
    rules:
      - alert: RdbCoordinationFails
        # These requests are often too few to trigger RdbRequestsFail.
        expr: |
          sum by (cluster, namespace, service, op) (rate(rdb_requests_total{op=~"watch|lease|lock",code=~"busy|disk_full|indexing|internal_error|map_full|no_groups|no_leader|not_ready|outcome_unknown|proxy_clock|quota_exceeded|replaced|results_omitted|rights_old|shard_moving|stopping|timeout"}[5m]))
            / sum by (cluster, namespace, service, op) (rate(rdb_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: page
        annotations:
          summary: "Many {{ $labels.op }} requests fail"
          description: >-
            More than 5% of them have failed with server errors for ten minutes. Clients
            cannot open watches, or may lose their leases and locks.
          runbook: docs/operations/troubleshooting.md#requests-fail

      - alert: RdbRenewalsSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, service, le) (rate(rdb_request_duration_seconds_bucket{op="lease"}[5m]))) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Lease requests are slow"
          description: >-
            More than 1% of them take over a second, so leases and locks with a short TTL may
            expire.
          runbook: docs/operations/troubleshooting.md#a-lease-or-a-lock-is-lost

      - alert: RdbLeasesLost
        # A keepalive of etcd's API counts as ok even if its lease has ended.
        expr: sum by (cluster, namespace, service) (rate(rdb_requests_total{code="no_such_lease"}[5m])) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Clients keep using leases that have ended"
          description: >-
            Requests have failed with no_such_lease for 15 minutes. The rows and locks of
            those leases are gone.
          runbook: docs/operations/troubleshooting.md#a-lease-or-a-lock-is-lost

      - alert: RdbWatchesCompacted
        # This counts only watches that fail to open, and none of etcd's API.
        expr: sum by (cluster, namespace, service) (rate(rdb_requests_total{op="watch",code="compacted"}[5m])) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Watches cannot resume"
          description: >-
            For 15 minutes, watchers have asked for changes that the history no longer has.
            Each of them must list its collection again.
          runbook: docs/operations/troubleshooting.md#a-watch-is-compacted

      - alert: RdbHistoryShort
        expr: max by (cluster, namespace, service) (rdb_history_short_collections + rdb_history_low_space_collections) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "A collection keeps too little history"
          description: >-
            Its size limit or a lack of space trims its history early, so watches may fail to
            resume. Run rdbctl status to see which collection it is.
          runbook: docs/operations/troubleshooting.md#a-watch-is-compacted

  - name: rdb-certificates
    rules:
      - alert: RdbCertificateExpires
        expr: rdb_tls_cert_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.role }} certificate of {{ $labels.instance }} expires soon"
          description: >-
            The certificate or its CA expires in {{ $value | humanizeDuration }}. After that, new connections
            that depend on it will fail.
          runbook: docs/operations/tls.md#renew-certificates
