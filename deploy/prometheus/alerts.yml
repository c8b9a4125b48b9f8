# What an operator is to be told. `page`: requests fail or soon will, somebody
# should look now. `ticket`: it can wait for the morning.
#
# Each rule has a test in alerts_test.yml and a section to follow in
# docs/operations.md.

groups:
  - name: rdb-availability
    rules:
      - alert: RdbNoLeader
        # No node that answers knows a leader: not one node's view, an outage.
        expr: max by (group) (rdb_raft_has_leader) == 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "Group {{ $labels.group }} has no leader"
          description: >-
            No node has known a leader of group {{ $labels.group }} for 15 seconds. Its writes and
            linearizable reads fail. Usually a majority of its replicas is down or apart.
          runbook: docs/operations.md#no-leader

      - alert: RdbLeadersChangeOften
        expr: max by (group) (increase(rdb_raft_leader_changes_total[10m])) > 5
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Group {{ $labels.group }} changes its leader again and again"
          description: >-
            A node saw {{ $value | printf "%.0f" }} leaders of group {{ $labels.group }} take
            office within ten minutes. Each change stops its writes for about a second.
          runbook: docs/operations.md#leaders-change-often

      - alert: RdbNodeDown
        expr: up{job="rdb"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: >-
            {{ $labels.instance }} has not answered a scrape for a minute. Its groups need a
            majority of their voters; rdbctl status says how many more nodes may fail.
          runbook: docs/operations.md#lose-a-node

      - alert: RdbNodeNotReady
        expr: min by (instance, name) (rdb_healthcheck{type="readyz"}) == 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is not ready: {{ $labels.name }}"
          description: >-
            The check {{ $labels.name }} behind /readyz of {{ $labels.instance }} has failed for
            two minutes; the proxy sends it nothing. /readyz?verbose says why.
          runbook: docs/operations.md#is-it-well

      - alert: RdbRequestsFail
        expr: |
          sum(rate(rdb_requests_total{code=~"busy|disk_full|indexing|internal_error|map_full|no_groups|no_leader|not_ready|outcome_unknown|proxy_clock|rights_old|shard_moving|stopping|timeout"}[5m]))
            / sum(rate(rdb_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests fail"
          description: >-
            More than one request in a hundred has failed for five minutes by no fault of its
            client. rdb_requests_total by code says how, the nodes' logs say why.
          runbook: docs/operations.md#requests-fail

      - alert: RdbPanics
        expr: increase(rdb_request_panics_total[15m]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "A request panicked on {{ $labels.instance }}"
          description: >-
            A defect of rdb: the log of {{ $labels.instance }} has a line that begins with "panic".
          runbook: docs/operations.md#requests-fail

  - name: rdb-replication
    rules:
      - alert: RdbReplicaLags
        expr: max by (group, peer) (rdb_raft_commit_lag_entries) > 1000
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.peer }} is behind in group {{ $labels.group }}"
          description: >-
            {{ $labels.peer }} has lacked {{ $value | printf "%.0f" }} committed entries of group
            {{ $labels.group }} for five minutes. While it does, the group has one replica less.
          runbook: docs/operations.md#a-replica-is-behind

      - alert: RdbApplyStalls
        expr: rdb_raft_committed_index - rdb_raft_applied_index > 10000
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} applies group {{ $labels.group }} too slowly"
          description: >-
            {{ $value | printf "%.0f" }} committed entries of group {{ $labels.group }} wait to be
            applied on {{ $labels.instance }}. Reads through this node wait for them.
          runbook: docs/operations.md#a-replica-is-behind

      - alert: RdbSnapshotsDoNotArrive
        expr: increase(rdb_snapshot_arrivals_failed_total[30m]) > 2
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} gets no snapshot of group {{ $labels.group }}"
          description: >-
            {{ $labels.instance }} needs a snapshot to catch up with group {{ $labels.group }}, and
            it broke off or was refused several times within half an hour.
          runbook: docs/operations.md#snapshots-fail

  # Only nodes with the newest view count: one that is cut off keeps reporting what it knew.
  - name: rdb-membership
    rules:
      - alert: RdbNoSpareNode
        # A node that is cut off takes all others for dead.
        expr: |
          max(rdb_cluster_warnings{code="no_spare"}
            unless on (instance) rdb_cluster_warnings{code="no_majority"} > 0
            and on (instance) rdb_cluster_version == scalar(max(rdb_cluster_version))) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "No spare node can replace a dead one"
          description: >-
            A node is dead or leaving, and no other has room for its replicas. Start it again,
            or add a node. rdbctl status names it.
          runbook: docs/operations.md#a-node-is-lost

      - alert: RdbUpgradePending
        expr: |
          max(rdb_cluster_warnings{code="upgrade_pending"}
            and on (instance) rdb_cluster_version == scalar(max(rdb_cluster_version))) > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "An upgrade is not finished"
          description: >-
            Some nodes may still run an older release; until they are upgraded or removed, no
            group changes, and beside 0.1.0 no node does. rdbctl status names them.
          runbook: docs/operations.md#upgrade

      - alert: RdbChangeStalls
        expr: |
          max(rdb_cluster_steps_pending
            and on (instance) rdb_cluster_version == scalar(max(rdb_cluster_version))) > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "Replicas have been moving for an hour"
          description: >-
            A join, drain or replacement is not done. rdbctl status shows the steps that are
            left, and what they wait for.
          runbook: docs/operations.md#a-replica-is-behind

      - alert: RdbNoGroups
        expr: |
          max(rdb_cluster_warnings{code="no_groups"}
            and on (instance) rdb_cluster_version == scalar(max(rdb_cluster_version))) > 0
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "The cluster has no data group"
          description: The last one was removed, so every write is refused. Run rdbctl group add.
          runbook: docs/operations.md#the-last-group

      - alert: RdbMovesFail
        expr: |
          max(rdb_cluster_warnings{code="moves_fail"}
            unless on (instance) rdb_cluster_warnings{code="no_majority"} > 0
            and on (instance) rdb_cluster_version == scalar(max(rdb_cluster_version))) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Shards cannot move"
          description: Moves between two groups are aborted again and again. rdbctl moves says why.
          runbook: docs/operations.md#shards-do-not-move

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
            {{ $value | humanize1024 }}B are free on {{ $labels.instance }}, less than twice its
            reserve. Writes are refused unless most voters of their group are above theirs.
          runbook: docs/operations.md#the-disk-fills-up

      - alert: RdbFsyncSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(rdb_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: >-
            One commit of the log in a hundred takes {{ $value | humanizeDuration }} or more on
            {{ $labels.instance }}. Every write waits for such commits; elections begin after 0.4
            seconds without a sign of the leader.
          runbook: docs/operations.md#the-disk-is-slow

      - alert: RdbSnapshotsDeferred
        expr: increase(rdb_snapshot_builds_deferred_total[1h]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot take snapshots of group {{ $labels.group }}"
          description: >-
            A snapshot of group {{ $labels.group }} was due and the disk of {{ $labels.instance }}
            has no room for it. Until there is one, the log grows.
          runbook: docs/operations.md#snapshots-fail

  - name: rdb-certificates
    rules:
      - alert: RdbCertificateExpires
        expr: rdb_tls_cert_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.role }} certificate of {{ $labels.instance }} expires soon"
          description: >-
            It is valid for {{ $value | humanizeDuration }} more. After that no connection that
            depends on it is made.
          runbook: docs/operations.md#certificates
