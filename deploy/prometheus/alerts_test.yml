# `promtool test rules alerts_test.yml`: checks that each rule is silent on a healthy
# cluster, and fires on the problem that it detects.

rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a healthy cluster raises nothing
    interval: 15s
    input_series:
      - series: 'up{job="rdb", instance="n0"}'
        values: '1x120'
      - series: 'rdb_raft_has_leader{group="1", instance="n0"}'
        values: '1x120'
      # One node loses sight of the leader, others do not.
      - series: 'rdb_raft_has_leader{group="1", instance="n1"}'
        values: '0x120'
      - series: 'rdb_cluster_version{instance="n1"}'
        values: '1x120'
      - series: 'rdb_cluster_warnings{code="no_spare", instance="n1"}'
        values: '1x120'
      - series: 'rdb_cluster_warnings{code="no_majority", instance="n1"}'
        values: '1x120'
      - series: 'rdb_raft_leader_changes_total{group="1", instance="n0"}'
        values: '1x60 2x60'
      - series: 'rdb_healthcheck{type="readyz", name="cluster", instance="n0"}'
        values: '1x120'
      - series: 'rdb_requests_total{op="put", code="ok", instance="n0"}'
        values: '0+1500x120'
      - series: 'rdb_requests_total{op="put", code="no_leader", instance="n0"}'
        values: '0+1x120'
      # Client errors raise no alert.
      - series: 'rdb_requests_total{op="none", code="bad_request", instance="n0"}'
        values: '0+1500x120'
      - series: 'rdb_request_panics_total{instance="n0"}'
        values: '0x120'
      - series: 'rdb_raft_commit_lag_entries{group="1", peer="n1", instance="n0"}'
        values: '0 5000 100 3 0x116'
      - series: 'rdb_raft_committed_index{group="1", instance="n0"}'
        values: '100+100x120'
      - series: 'rdb_raft_applied_index{group="1", instance="n0"}'
        values: '90+100x120'
      - series: 'rdb_snapshot_arrivals_failed_total{group="1", instance="n0"}'
        values: '0 1x119'
      - series: 'rdb_snapshot_builds_deferred_total{group="1", instance="n0"}'
        values: '0x120'
      - series: 'rdb_storage_free_bytes{instance="n0"}'
        values: '5000x120'
      - series: 'rdb_storage_reserve_bytes{instance="n0"}'
        values: '500x120'
      - series: 'rdb_wal_fsync_duration_seconds_bucket{le="0.01", instance="n0"}'
        values: '0+100x120'
      - series: 'rdb_wal_fsync_duration_seconds_bucket{le="+Inf", instance="n0"}'
        values: '0+100x120'
      - series: 'rdb_tls_cert_expiry_timestamp_seconds{role="https", instance="n0"}'
        values: '1300000x120'
    alert_rule_test:
      - { eval_time: 25m, alertname: RdbNoLeader }
      - { eval_time: 25m, alertname: RdbLeadersChangeOften }
      - { eval_time: 25m, alertname: RdbNodeDown }
      - { eval_time: 25m, alertname: RdbNodeNotReady }
      - { eval_time: 25m, alertname: RdbRequestsFail }
      - { eval_time: 25m, alertname: RdbPanics }
      - { eval_time: 25m, alertname: RdbReplicaLags }
      - { eval_time: 25m, alertname: RdbApplyStalls }
      - { eval_time: 25m, alertname: RdbSnapshotsDoNotArrive }
      - { eval_time: 25m, alertname: RdbNoSpareNode }
      - { eval_time: 25m, alertname: RdbDiskNearlyFull }
      - { eval_time: 25m, alertname: RdbFsyncSlow }
      - { eval_time: 25m, alertname: RdbSnapshotsDeferred }
      - { eval_time: 25m, alertname: RdbCertificateExpires }

  - name: no node knows a leader
    interval: 15s
    input_series:
      - series: 'rdb_raft_has_leader{group="1", instance="n0"}'
        values: '1 0x20'
      - series: 'rdb_raft_has_leader{group="1", instance="n1"}'
        values: '1 0x20'
      - series: 'rdb_raft_has_leader{group="2", instance="n0"}'
        values: '1x21'
    alert_rule_test:
      # An election takes about a second.
      - { eval_time: 15s, alertname: RdbNoLeader }
      - eval_time: 1m
        alertname: RdbNoLeader
        exp_alerts:
          - exp_labels: { severity: page, group: "1" }
            exp_annotations:
              summary: "Group 1 has no leader"
              description: >-
                No node has seen a leader of group 1 for 15 seconds, so its writes and linearizable
                reads fail. Usually a majority of its replicas is down or partitioned.
              runbook: docs/operations/troubleshooting.md#no-leader

  - name: one node loses the majority, and then all do
    interval: 1m
    input_series:
      - series: 'rdb_cluster_warnings{code="no_majority", instance="n0"}'
        values: '1x10'
      - series: 'rdb_cluster_warnings{code="no_majority", instance="n1"}'
        values: '0x4 1x5'
    alert_rule_test:
      - { eval_time: 3m, alertname: RdbUnavailable }
      - eval_time: 3m
        alertname: RdbNodeCutOff
        exp_alerts:
          - exp_labels: { severity: page, instance: n0 }
            exp_annotations:
              summary: "n0 is cut off from the majority"
              description: >-
                Other nodes have a majority, but requests to this node fail. Check its network, DNS
                and certificates.
              runbook: docs/operations/troubleshooting.md#no-leader
      - { eval_time: 8m, alertname: RdbNodeCutOff }
      - eval_time: 8m
        alertname: RdbUnavailable
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "The cluster is unavailable, or a part of it"
              description: >-
                No node reaches a majority of every group. Run rdbctl status to see which nodes to
                start.
              runbook: docs/operations/troubleshooting.md#no-leader

  - name: a second cluster appears
    interval: 1m
    input_series:
      - series: 'rdb_foreign_peers{instance="n0"}'
        values: '0x4 1x5'
    alert_rule_test:
      - { eval_time: 3m, alertname: RdbSecondCluster }
      - eval_time: 8m
        alertname: RdbSecondCluster
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "Two clusters share node names or seeds"
              description: >-
                Clients may reach either cluster, and see different data. Run rdbctl status to see
                which nodes belong to the other one.
              runbook: docs/operations/troubleshooting.md#a-second-cluster

  - name: leaders come and go
    interval: 1m
    input_series:
      - series: 'rdb_raft_leader_changes_total{group="1", instance="n0"}'
        values: '0+1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RdbLeadersChangeOften
        exp_alerts:
          - exp_labels: { severity: ticket, group: "1" }
            exp_annotations:
              summary: "Group 1 changes its leader frequently"
              description: >-
                A node saw 10 leader changes in group 1 within ten minutes. Each change pauses
                writes to the group for about a second.
              runbook: docs/operations/troubleshooting.md#frequent-leader-changes

  - name: a node is gone
    interval: 15s
    input_series:
      - series: 'up{job="rdb", instance="n0"}'
        values: '1 0x20'
    alert_rule_test:
      - eval_time: 2m
        alertname: RdbNodeDown
        exp_alerts:
          - exp_labels: { severity: page, job: rdb, instance: n0 }
            exp_annotations:
              summary: "n0 is not responding"
              description: >-
                n0 has not responded to scrapes for a minute. Its groups need a majority of their
                voters. Run rdbctl status to see how many more nodes may fail.
              runbook: docs/operations/troubleshooting.md#a-node-is-lost

  - name: a node responds but is not ready
    interval: 15s
    input_series:
      - series: 'rdb_healthcheck{type="readyz", name="caught-up", instance="n0"}'
        values: '0x20'
      - series: 'rdb_healthcheck{type="readyz", name="cluster", instance="n0"}'
        values: '1x20'
    alert_rule_test:
      - { eval_time: 1m, alertname: RdbNodeNotReady }
      - eval_time: 3m
        alertname: RdbNodeNotReady
        exp_alerts:
          - exp_labels: { severity: page, instance: n0, name: caught-up }
            exp_annotations:
              summary: "n0 is not ready: caught-up"
              description: >-
                The readiness check caught-up has failed on n0 for two minutes.
                See /readyz?verbose for the reason.
              runbook: docs/operations/monitoring.md#health-checks

  - name: a node's disk hangs, and another node applies one large entry
    interval: 15s
    input_series:
      - series: 'rdb_at_fault{stage="sync", instance="n0"}'
        values: '1x20'
      - series: 'rdb_stalled_seconds{stage="sync", instance="n0"}'
        values: '5+15x20'
      - series: 'rdb_stalled_seconds{stage="apply", instance="n1"}'
        values: '0 15 30 45 60 75 0x15'
    alert_rule_test:
      - { eval_time: 45s, alertname: RdbNodeStalled }
      - eval_time: 2m
        alertname: RdbNodeStalled
        exp_alerts:
          - exp_labels: { severity: page, instance: n0, stage: sync }
            exp_annotations:
              summary: "n0 is stalled: sync"
              description: >-
                n0 is running, but has made no progress at the stage sync for a minute. Run rdbctl
                status to see what it waits for.
              runbook: docs/operations/troubleshooting.md#a-node-is-stalled

  - name: requests fail
    interval: 15s
    input_series:
      - series: 'rdb_requests_total{op="put", code="ok", instance="n0"}'
        values: '0+90x60'
      - series: 'rdb_requests_total{op="put", code="outcome_unknown", instance="n0"}'
        values: '0+10x60'
    alert_rule_test:
      - eval_time: 12m
        alertname: RdbRequestsFail
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "10% of all requests fail"
              description: >-
                More than 1% of requests have failed with server errors for five minutes. Break
                rdb_requests_total down by code, and check the logs of the nodes.
              runbook: docs/operations/troubleshooting.md#requests-fail

  - name: a request panics
    interval: 1m
    input_series:
      - series: 'rdb_request_panics_total{instance="n0"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: RdbPanics
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n0 }
            exp_annotations:
              summary: "A request panicked on n0"
              description: >-
                This is a bug in rdb. The log of n0 has a line that begins with "panic".
              runbook: docs/operations/troubleshooting.md#requests-fail

  - name: a replica does not keep up
    interval: 15s
    input_series:
      - series: 'rdb_raft_commit_lag_entries{group="1", peer="n1", instance="n0"}'
        values: '2000x60'
    alert_rule_test:
      - eval_time: 6m
        alertname: RdbReplicaLags
        exp_alerts:
          - exp_labels: { severity: ticket, group: "1", peer: n1 }
            exp_annotations:
              summary: "n1 is behind in group 1"
              description: >-
                n1 has lagged in group 1 for five minutes, and lacks 2000 committed entries. Until
                it catches up, the group has one replica fewer.
              runbook: docs/operations/troubleshooting.md#a-replica-is-behind

  - name: a state does not follow its log
    interval: 15s
    input_series:
      - series: 'rdb_raft_committed_index{group="1", instance="n0"}'
        values: '30000x60'
      - series: 'rdb_raft_applied_index{group="1", instance="n0"}'
        values: '10000x60'
    alert_rule_test:
      - eval_time: 6m
        alertname: RdbApplyStalls
        exp_alerts:
          - exp_labels: { severity: ticket, group: "1", instance: n0 }
            exp_annotations:
              summary: "n0 applies entries of group 1 too slowly"
              description: >-
                20000 committed entries of group 1 are waiting to be applied on n0. Reads through
                this node wait for them.
              runbook: docs/operations/troubleshooting.md#a-replica-is-behind

  - name: snapshot transfers fail
    interval: 1m
    input_series:
      - series: 'rdb_snapshot_arrivals_failed_total{group="1", instance="n0"}'
        values: '0+1x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: RdbSnapshotsDoNotArrive
        exp_alerts:
          - exp_labels: { severity: ticket, group: "1", instance: n0 }
            exp_annotations:
              summary: "n0 cannot receive a snapshot of group 1"
              description: >-
                n0 needs a snapshot to catch up with group 1, and the transfer was interrupted or
                rejected several times within 30 minutes.
              runbook: docs/operations/troubleshooting.md#snapshots-fail

  - name: the disk fills up
    interval: 15s
    input_series:
      - series: 'rdb_storage_free_bytes{instance="n0"}'
        values: '900x20'
      - series: 'rdb_storage_reserve_bytes{instance="n0"}'
        values: '500x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: RdbDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: page, instance: n0 }
            exp_annotations:
              summary: "The disk of n0 is nearly full"
              description: >-
                n0 has 900B free, which is less than twice its reserve. A group rejects writes
                unless a majority of its voters is above the reserve.
              runbook: docs/operations/troubleshooting.md#the-disk-fills-up

  - name: a node repairs damage
    interval: 15s
    input_series:
      - series: 'rdb_storage_repairs{phase="finished", instance="n0"}'
        values: '0x8 1x20'
    alert_rule_test:
      - { eval_time: 1m, alertname: RdbDataDamaged }
      - eval_time: 4m
        alertname: RdbDataDamaged
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n0 }
            exp_annotations:
              summary: "n0 has found damaged data"
              description: >-
                n0 repairs it by itself, but stops at the third damage within 24 hours. Run rdbctl
                status to see the cause, and check its disk and its memory.
              runbook: docs/operations/troubleshooting.md#damaged-data

  - name: a leader lacks committed entries
    interval: 15s
    input_series:
      - series: 'rdb_lost_writes_folders{instance="n0"}'
        values: '0x8 1x20'
    alert_rule_test:
      - { eval_time: 1m, alertname: RdbWritesMayBeLost }
      - eval_time: 4m
        alertname: RdbWritesMayBeLost
        exp_alerts:
          - exp_labels: { severity: page, instance: n0 }
            exp_annotations:
              summary: "Acknowledged writes may be lost"
              description: >-
                A leader lacked entries that n0 had committed, so a disk has lost synced writes. Run
                rdbctl status to see where that node keeps them.
              runbook: docs/operations/troubleshooting.md#acknowledged-writes-may-be-lost

  - name: one group repairs a difference, and another has no majority for that
    interval: 15s
    input_series:
      - series: 'rdb_replicas_differ{group="1", instance="n0"}'
        values: '0x4 1x2 0x80'
      - series: 'rdb_replicas_equal_age_seconds{group="1", instance="n0"}'
        values: '15x88'
      - series: 'rdb_replicas_differ{group="2", instance="n0"}'
        values: '0x4 1x83'
      - series: 'rdb_replicas_equal_age_seconds{group="2", instance="n0"}'
        values: '15+15x88'
    alert_rule_test:
      - { eval_time: 2m, alertname: RdbReplicasDiffer }
      - eval_time: 5m
        alertname: RdbReplicasDiffer
        exp_alerts:
          - exp_labels: { severity: page, group: "2" }
            exp_annotations:
              summary: "The replicas of group 2 differ"
              description: >-
                No majority has repaired the difference, so a read may depend on the node. Run
                rdbctl status to see what differs.
              runbook: docs/operations/troubleshooting.md#replicas-differ
      - { eval_time: 10m, alertname: RdbReplicasNotCompared }
      - eval_time: 20m
        alertname: RdbReplicasNotCompared
        exp_alerts:
          - exp_labels: { severity: ticket, group: "2" }
            exp_annotations:
              summary: "The replicas of group 2 were not found equal for 15 minutes"
              description: >-
                They differ, are down, or lag by more than a minute. Run rdbctl status to see which.
              runbook: docs/operations/troubleshooting.md#replicas-differ

  - name: the disk is slow
    interval: 15s
    input_series:
      - series: 'rdb_wal_fsync_duration_seconds_bucket{le="0.1", instance="n0"}'
        values: '0+90x60'
      - series: 'rdb_wal_fsync_duration_seconds_bucket{le="0.2", instance="n0"}'
        values: '0+100x60'
      - series: 'rdb_wal_fsync_duration_seconds_bucket{le="+Inf", instance="n0"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 12m
        alertname: RdbFsyncSlow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n0 }
            exp_annotations:
              summary: "The disk of n0 is slow"
              description: >-
                The 99th percentile of log sync time on n0 is 190ms. Every write waits for log
                syncs, and by default an election starts after 0.4 seconds without a message from
                the leader.
              runbook: docs/operations/troubleshooting.md#the-disk-is-slow

  - name: no disk space for a snapshot
    interval: 1m
    input_series:
      - series: 'rdb_snapshot_builds_deferred_total{group="1", instance="n0"}'
        values: '0 0 1 2 3x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: RdbSnapshotsDeferred
        exp_alerts:
          - exp_labels: { severity: ticket, group: "1", instance: n0 }
            exp_annotations:
              summary: "n0 cannot take snapshots of group 1"
              description: >-
                A snapshot of group 1 is due, but n0 has too little free disk space for it. The log
                keeps growing until a snapshot is taken.
              runbook: docs/operations/troubleshooting.md#snapshots-fail

  - name: a certificate expires in ten days
    interval: 1m
    input_series:
      - series: 'rdb_tls_cert_expiry_timestamp_seconds{role="peer", instance="n0"}'
        values: '864060x10'
      - series: 'rdb_tls_cert_expiry_timestamp_seconds{role="https", instance="n0"}'
        values: '1300000x10'
    alert_rule_test:
      - eval_time: 1m
        alertname: RdbCertificateExpires
        exp_alerts:
          - exp_labels: { severity: ticket, role: peer, instance: n0 }
            exp_annotations:
              summary: "The peer certificate of n0 expires soon"
              description: >-
                The certificate or its CA expires in 10d 0h 0m 0s. After that, new connections that depend on
                it will fail.
              runbook: docs/operations/tls.md#renew-certificates

  - name: a dead node has no spare
    interval: 1m
    input_series:
      - series: 'rdb_cluster_warnings{code="no_spare", instance="n0"}'
        values: '1x80'
      - series: 'rdb_cluster_version{instance="n0"}'
        values: '7x80'
      # The problem ends, but n0 is isolated and keeps reporting it.
      - series: 'rdb_cluster_version{instance="n1"}'
        values: '7x70 8x9'
      - series: 'rdb_cluster_warnings{code="no_spare", instance="n1"}'
        values: '1x70 0x9'
    alert_rule_test:
      - { eval_time: 75m, alertname: RdbNoSpareNode }
      - eval_time: 3m
        alertname: RdbNoSpareNode
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "No spare node can replace a dead one"
              description: >-
                A node is dead or leaving, and no other node can take its replicas. Restart it, or
                add a node. Run rdbctl status to see which node it is.
              runbook: docs/operations/troubleshooting.md#a-node-is-lost

  - name: an old node is left
    interval: 1m
    input_series:
      - series: 'rdb_cluster_warnings{code="upgrade_pending", instance="n0"}'
        values: '1x80'
      - series: 'rdb_cluster_version{instance="n0"}'
        values: '7x80'
      # The problem ends, but n0 is isolated and keeps reporting it.
      - series: 'rdb_cluster_version{instance="n1"}'
        values: '7x70 8x9'
      - series: 'rdb_cluster_warnings{code="upgrade_pending", instance="n1"}'
        values: '1x70 0x9'
    alert_rule_test:
      - { eval_time: 75m, alertname: RdbUpgradePending }
      - eval_time: 65m
        alertname: RdbUpgradePending
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "An upgrade is not finished"
              description: >-
                Some nodes may run an older release. One that is too old counts as absent, and
                upgraded nodes serve nothing below cluster version 6. Run rdbctl status to list the
                nodes to upgrade.
              runbook: docs/operations/upgrade.md#upgrade-a-cluster

  - name: a change does not end
    interval: 1m
    input_series:
      - series: 'rdb_cluster_steps_pending{instance="n0"}'
        values: '1x80'
      - series: 'rdb_cluster_version{instance="n0"}'
        values: '7x80'
      # The problem ends, but n0 is isolated and keeps reporting it.
      - series: 'rdb_cluster_version{instance="n1"}'
        values: '7x70 8x9'
      - series: 'rdb_cluster_steps_pending{instance="n1"}'
        values: '1x70 0x9'
    alert_rule_test:
      - { eval_time: 75m, alertname: RdbChangeStalls }
      - eval_time: 65m
        alertname: RdbChangeStalls
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Replicas have been moving for an hour"
              description: >-
                A node join, drain or replacement has not finished. Run rdbctl status to see the
                remaining steps and what they are waiting for.
              runbook: docs/operations/troubleshooting.md#a-replica-is-behind

  - name: the last group is removed
    interval: 1m
    input_series:
      - series: 'rdb_cluster_warnings{code="no_groups", instance="n0"}'
        values: '1x20 0x9'
      - series: 'rdb_cluster_version{instance="n0"}'
        values: '7x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: RdbNoGroups }
      - eval_time: 15m
        alertname: RdbNoGroups
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "The cluster has no data group"
              description: >-
                The last data group was removed, so all writes are rejected. Run rdbctl group add.
              runbook: docs/operations/sharding.md#remove-the-last-group

  - name: a collection fills its quota, and is emptied
    interval: 1m
    input_series:
      - series: 'rdb_collection_quota_bytes{collection="jobs", instance="n0"}'
        values: '100x39'
      - series: 'rdb_collection_quota_used_bytes{collection="jobs", instance="n0"}'
        values: '79x9 85x9 100x9 10x9'
      - series: 'rdb_collection_quota_exceeded{collection="jobs", instance="n0"}'
        values: '0x19 1x9 0x9'
    alert_rule_test:
      - { eval_time: 9m, alertname: RdbQuotaNearlyFull }
      - { eval_time: 19m, alertname: RdbQuotaExceeded }
      - { eval_time: 31m, alertname: RdbQuotaNearlyFull }
      - { eval_time: 31m, alertname: RdbQuotaExceeded }
      - eval_time: 19m
        alertname: RdbQuotaNearlyFull
        exp_alerts:
          - exp_labels: { severity: ticket, collection: jobs }
            exp_annotations:
              summary: "The collection jobs is near its quota"
              description: It uses 85% of its quota. Delete rows, or raise the quota.
              runbook: docs/operations/quotas.md#when-a-quota-is-used-up
      - eval_time: 25m
        alertname: RdbQuotaExceeded
        exp_alerts:
          - exp_labels: { severity: page, collection: jobs }
            exp_annotations:
              summary: "The collection jobs rejects writes"
              description: It has used up its quota. Delete rows, or raise the quota.
              runbook: docs/operations/quotas.md#when-a-quota-is-used-up

  - name: backups fail from the start, succeed once, fail again, and are turned off
    interval: 1m
    input_series:
      - series: 'rdb_server_start_timestamp_seconds{instance="n0"}'
        values: '0x49'
      - series: 'rdb_backup_period_seconds{instance="n0"}'
        values: '300x39 0x9'
      - series: 'rdb_backup_last_success_timestamp_seconds{instance="n0"}'
        values: '0x19 1200x19 0x9'
      - series: 'rdb_backup_period_seconds{instance="n1"}'
        values: '0x49'
      - series: 'rdb_backup_last_success_timestamp_seconds{instance="n1"}'
        values: '0x49'
    alert_rule_test:
      - { eval_time: 9m, alertname: RdbBackupOverdue }
      - { eval_time: 29m, alertname: RdbBackupOverdue }
      - { eval_time: 45m, alertname: RdbBackupOverdue }
      - eval_time: 15m
        alertname: RdbBackupOverdue
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: The cluster's backup is overdue
              description: No scheduled backup has succeeded for two periods. Run rdbctl backups status.
              runbook: docs/operations/troubleshooting.md#a-backup-is-overdue
      - eval_time: 35m
        alertname: RdbBackupOverdue
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: The cluster's backup is overdue
              description: No scheduled backup has succeeded for two periods. Run rdbctl backups status.
              runbook: docs/operations/troubleshooting.md#a-backup-is-overdue

  - name: the continuous backup starts, and stops for a while
    interval: 1m
    input_series:
      - series: 'rdb_backup_recovery_point_timestamp_seconds{instance="n0"}'
        values: '0x9 600+60x9 1140x9 1800+60x9'
      - series: 'rdb_backup_continuous{instance="n0"}'
        values: '1x39'
      - series: 'rdb_server_start_timestamp_seconds{instance="n0"}'
        values: '0x39'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RdbRecoveryPointOld", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: "{}", value: 1 }]
    alert_rule_test:
      - { eval_time: 19m, alertname: RdbRecoveryPointOld }
      - { eval_time: 35m, alertname: RdbRecoveryPointOld }
      - eval_time: 28m
        alertname: RdbRecoveryPointOld
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: The continuous backup is behind
              description: Losing the site would cost minutes of writes. Run rdbctl backups status.
              runbook: docs/operations/troubleshooting.md#the-continuous-backup-is-behind

  - name: moves keep failing
    interval: 1m
    input_series:
      - series: 'rdb_cluster_warnings{code="moves_fail", instance="n0"}'
        values: '1x20 0x9'
      - series: 'rdb_cluster_version{instance="n0"}'
        values: '7x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: RdbMovesFail }
      - eval_time: 15m
        alertname: RdbMovesFail
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Shards cannot move"
              description: >-
                Moves between two groups keep being aborted. Run rdbctl moves to see why.
              runbook: docs/operations/sharding.md#shards-do-not-move

  - name: one lease is lost; later, renewals keep failing among many good puts
    interval: 1m
    input_series:
      - series: 'rdb_requests_total{op="put", code="ok"}'
        values: '0+100000x40'
      - series: 'rdb_requests_total{op="lock", code="locked"}'
        values: '0+100x40'
      - series: 'rdb_requests_total{op="lease", code="ok"}'
        values: '0+100x40'
      - series: 'rdb_requests_total{op="lease", code="timeout"}'
        values: '0x19 20+20x20'
      - series: 'rdb_requests_total{op="lease", code="no_such_lease"}'
        values: '0 1x18 2+1x20'
      - series: 'rdb_request_duration_seconds_bucket{op="lease", le="1"}'
        values: '0+100x40'
      - series: 'rdb_request_duration_seconds_bucket{op="lease", le="5"}'
        values: '0+100x19 2020+120x20'
      - series: 'rdb_request_duration_seconds_bucket{op="lease", le="+Inf"}'
        values: '0+100x19 2020+120x20'
    alert_rule_test:
      - { eval_time: 19m, alertname: RdbCoordinationFails }
      - eval_time: 39m
        alertname: RdbCoordinationFails
        exp_alerts:
          - exp_labels: { severity: page, op: lease }
            exp_annotations:
              summary: "Many lease requests fail"
              description: >-
                More than 5% of them have failed with server errors for ten minutes. Clients
                cannot open watches, or may lose their leases and locks.
              runbook: docs/operations/troubleshooting.md#requests-fail
      - { eval_time: 19m, alertname: RdbRenewalsSlow }
      - eval_time: 39m
        alertname: RdbRenewalsSlow
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Lease requests are slow"
              description: >-
                More than 1% of them take over a second, so leases and locks with a short TTL may
                expire.
              runbook: docs/operations/troubleshooting.md#a-lease-or-a-lock-is-lost
      - { eval_time: 19m, alertname: RdbLeasesLost }
      - eval_time: 39m
        alertname: RdbLeasesLost
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Clients keep using leases that have ended"
              description: >-
                Requests have failed with no_such_lease for 15 minutes. The rows and locks of
                those leases are gone.
              runbook: docs/operations/troubleshooting.md#a-lease-or-a-lock-is-lost

  - name: one watch is compacted; later, the history stays too short
    interval: 1m
    input_series:
      - series: 'rdb_requests_total{op="watch", code="compacted"}'
        values: '0 1x18 2+1x20'
      - series: 'rdb_history_short_collections{instance="n0"}'
        values: '0x19 1x9 0x10'
      - series: 'rdb_history_low_space_collections{instance="n0"}'
        values: '0x29 1x10'
    alert_rule_test:
      - { eval_time: 19m, alertname: RdbWatchesCompacted }
      - eval_time: 39m
        alertname: RdbWatchesCompacted
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Watches cannot resume"
              description: >-
                For 15 minutes, watchers have asked for changes that the history no longer has.
                Each of them must list its collection again.
              runbook: docs/operations/troubleshooting.md#a-watch-is-compacted
      - { eval_time: 19m, alertname: RdbHistoryShort }
      - eval_time: 39m
        alertname: RdbHistoryShort
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "A collection keeps too little history"
              description: >-
                Its size limit or a lack of space trims its history early, so watches may fail to
                resume. Run rdbctl status to see which collection it is.
              runbook: docs/operations/troubleshooting.md#a-watch-is-compacted

  - name: zone a is needed before and after a third zone is added, and n1 is cut off
    interval: 1m
    input_series:
      - series: 'rdb_cluster_data_zones{instance="n0"}'
        values: '2x19 3x30'
      - series: 'rdb_zone_groups_at_risk{zone="a", instance="n0"}'
        values: '2x39 0x10'
      - series: 'rdb_zone_groups_at_risk{zone="b", instance="n0"}'
        values: '0x50'
      - series: 'rdb_zone_groups_at_risk{zone="b", instance="n1"}'
        values: '3x50'
    alert_rule_test:
      - { eval_time: 19m, alertname: RdbZoneAtRisk }
      - { eval_time: 30m, alertname: RdbZoneAtRisk }
      - eval_time: 39m
        alertname: RdbZoneAtRisk
        exp_alerts:
          - exp_labels: { severity: ticket, zone: a }
            exp_annotations:
              summary: "The cluster would not survive the loss of zone a"
              description: >-
                For 15 minutes, some groups have needed this zone for their majority. Run rdbctl
                status to see which ones, and what to do.
              runbook: docs/operations/zones.md#a-zone-is-at-risk
      - { eval_time: 41m, alertname: RdbZoneAtRisk }

  - name: a healthy cluster does not hide the failures of another
    interval: 1m
    input_series:
      - series: 'rdb_raft_has_leader{group="1", namespace="shop", service="orders", instance="n0"}'
        values: '0x30'
      - series: 'rdb_cluster_warnings{code="no_majority", namespace="shop", service="orders", instance="n0"}'
        values: '1x30'
      - series: 'rdb_cluster_warnings{code="no_groups", namespace="shop", service="orders", instance="n0"}'
        values: '1x30'
      - series: 'rdb_cluster_version{namespace="shop", service="orders", instance="n0"}'
        values: '8x30'
      - series: 'rdb_backup_period_seconds{namespace="shop", service="orders", instance="n0"}'
        values: '300x30'
      - series: 'rdb_backup_last_success_timestamp_seconds{namespace="shop", service="orders", instance="n0"}'
        values: '1x30'
      - series: 'rdb_raft_has_leader{group="1", namespace="shop", service="sessions", instance="n0"}'
        values: '1x30'
      - series: 'rdb_cluster_warnings{code="no_majority", namespace="shop", service="sessions", instance="n0"}'
        values: '0x30'
      - series: 'rdb_cluster_warnings{code="no_groups", namespace="shop", service="sessions", instance="n0"}'
        values: '0x30'
      - series: 'rdb_cluster_version{namespace="shop", service="sessions", instance="n0"}'
        values: '9x30'
      - series: 'rdb_backup_period_seconds{namespace="shop", service="sessions", instance="n0"}'
        values: '300x30'
      - series: 'rdb_backup_last_success_timestamp_seconds{namespace="shop", service="sessions", instance="n0"}'
        values: '1+60x30'
      - series: 'up{job="rdb"}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="RdbBackupOverdue", service="orders"}', value: 1 }
          - { labels: '{alertname="RdbNoGroups", service="orders"}', value: 1 }
          - { labels: '{alertname="RdbNoLeader", service="orders"}', value: 1 }
          - { labels: '{alertname="RdbUnavailable", service="orders"}', value: 1 }

  - name: the targets of one cluster vanish, while those of another gain a label
    interval: 1m
    input_series:
      - series: 'up{job="rdb", namespace="prod", service="rdb", instance="rdb-0"}'
        values: '1x5 stale'
      - series: 'up{job="rdb", namespace="staging", instance="rdb-0"}'
        values: '1x5 stale'
      - series: 'up{job="rdb", namespace="staging", service="rdb", instance="rdb-0"}'
        values: '_x6 1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RdbTargetsMissing
        exp_alerts:
          - exp_labels: { severity: page, namespace: prod, service: rdb }
            exp_annotations:
              summary: "Prometheus has no targets for a cluster"
              description: >-
                Its pods are gone, or are not discovered, so no other alert can fire. If you have
                removed the cluster, silence this alert for a day.
              runbook: docs/operations/monitoring.md#several-clusters
