# Alerts for the jobs fluxkv (nodes) and fluxkv-gateway. tests/cluster/alerts_test.yml tests each of them.
groups:
  - name: fluxkv
    rules:
      - alert: FluxKVNodeDown
        expr: up{job="fluxkv"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it before another node fails."

      - alert: FluxKVAllNodesDown
        expr: absent(up{job="fluxkv"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node answers. Start the nodes.

      - alert: FluxKVGroupWithoutLeader
        expr: max by (group) (fluxkv_group_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader. Start or reconnect a majority of its nodes."

      - alert: FluxKVFrequentElections
        expr: max by (group) (delta(fluxkv_group_term[10m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} holds many elections. Check the network and the load of its nodes."

      - alert: FluxKVReplicaHalted
        expr: fluxkv_group_halted == 1
        labels: {severity: critical}
        annotations:
          summary: "The replica of group {{ $labels.group }} on {{ $labels.instance }} has stopped. Read its log."

      - alert: FluxKVReplicaLags
        expr: max by (group, peer) (fluxkv_peer_lag_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} lags behind group {{ $labels.group }}. Check its disk and its network."

      - alert: FluxKVDiskFull
        expr: fluxkv_wal_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Free some space."

      - alert: FluxKVSlowDisk
        expr: rate(fluxkv_wal_sync_seconds_sum[5m]) / rate(fluxkv_wal_sync_seconds_count[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync takes over 100 ms on {{ $labels.instance }}. Check its disk."

      - alert: FluxKVMemoryNearLimit
        expr: fluxkv_memory_used_bytes / (fluxkv_memory_max_bytes > 0) > 0.9 unless fluxkv_memory_can_evict == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90% of --max-memory. Delete keys or raise the limit."

      - alert: FluxKVUnsafeFsync
        expr: fluxkv_unsafe_fsync == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may lose acknowledged writes in a power cut. Set --fsync always."

      - alert: FluxKVCertificateExpires
        expr: fluxkv_tls_certificate_expires_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days. Renew it."

      - alert: FluxKVStandbyLags
        expr: max by (group, peer) (fluxkv_replica_lag_seconds{stage="synced"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is over a minute behind group {{ $labels.group }}. Run fluxctl replication status."

      - alert: FluxKVStandbysMissing
        expr: max by (group) (fluxkv_group_lacks_standbys) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} refuses writes without its standbys. Start them, or force the mode async."

      - alert: FluxKVBackupLate
        expr: min(fluxkv_backup_age_seconds and fluxkv_backup_continuous == 1) > 300
        labels: {severity: critical}
        annotations:
          summary: The continuous backup is more than five minutes behind. Read the log of its agent.

      - alert: FluxKVBackupIncomplete
        expr: min(fluxkv_backup_incomplete) > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: Nothing can be restored from the repository of an agent. Read the log of that agent.

      - alert: FluxKVBackupOld
        expr: min(fluxkv_backup_age_seconds and fluxkv_backup_continuous == 0) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: The newest backup is more than a day old. Run fluxkv backup create.

      - alert: FluxKVNoBackup
        expr: absent(fluxkv_backup_age_seconds) and on () count(up{job="fluxkv"} == 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster has no backup. Run fluxkv backup create, or start an agent."

      - alert: FluxKVOldLock
        expr: fluxkv_txn_oldest_lock_seconds > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction holds keys on {{ $labels.instance }} for long. Run fluxctl doctor."

      - alert: FluxKVDiskLow
        expr: fluxkv_disk_free_bytes < 2 ^ 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB of free disk. Free some space."

      - alert: FluxKVFailedLogins
        expr: increase(fluxkv_failed_logins_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Many logins fail at {{ $labels.instance }}. Run fluxctl audit."

      - alert: FluxKVAuditFileFails
        expr: fluxkv_audit_file_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit file. Read its log."

      - alert: FluxKVQuotaReached
        expr: max by (keyspace) (fluxkv_quota_refusing) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Keyspace {{ $labels.keyspace }} refuses growth. Run fluxctl quota list."

      - alert: FluxKVReplicasDiffer
        expr: max by (group) (fluxkv_group_diverged) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The replicas of group {{ $labels.group }} differ, and are not repaired. Run fluxctl scrub status."

      - alert: FluxKVScrubFoundDamage
        expr: max by (group) (fluxkv_group_damaged_replicas > 0 or increase(fluxkv_group_repairs_total[1h]) > 0)
        labels: {severity: warning}
        annotations:
          summary: "A scrub has mended a replica of group {{ $labels.group }}. Check the disk and the memory of its node."

  - name: fluxkv-gateway
    rules:
      - alert: FluxKVGatewayDown
        expr: up{job="fluxkv-gateway"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it."

      - alert: FluxKVGatewayErrors
        expr: >-
          sum by (instance) (rate(fluxkv_gateway_requests_total{code=~"5.."}[5m]))
          / sum by (instance) (rate(fluxkv_gateway_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails over 5% of its requests. Run fluxctl status."

      - alert: FluxKVGatewayBreakerOpen
        expr: fluxkv_gateway_breaker_open == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses the requests for {{ $labels.target }}. Check that target."

      - alert: FluxKVGatewayWithoutEtcd
        expr: fluxkv_gateway_discovery_age_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not reached etcd for five minutes. Check etcd."
