# Unit tests of the alert rules, for `promtool test rules`. Each test lists all alerts that fire, and has series that
# are close to a fault and must stay silent.
rule_files:
  - ../../deploy/prometheus/alerts.yml
evaluation_interval: 1m

tests:
  - name: one node and the gateway are down
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x10}
      - {series: 'up{job="fluxkv", instance="restarts"}', values: 1x9 0}
      - {series: 'up{job="fluxkv", instance="n3"}', values: 1x5 0x5}
      - {series: 'up{job="fluxkv-gateway", instance="g"}', values: 1x5 0x5}
    promql_expr_test:
      - expr: &firing count by (alertname, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVNodeDown", instance="n3"}'}
          - {value: 1, labels: '{alertname="FluxKVGatewayDown", instance="g"}'}

  - name: no node is known
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv-gateway", instance="g"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVAllNodesDown"}'}

  - name: faults of groups
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x20}
      - {series: 'fluxkv_group_has_leader{instance="n1", group="1"}', values: 0x20}
      - {series: 'fluxkv_group_has_leader{instance="n2", group="1"}', values: 0x20}
      - {series: 'fluxkv_group_has_leader{instance="n1", group="2"}', values: 0x20}
      - {series: 'fluxkv_group_has_leader{instance="n2", group="2"}', values: 1x20}
      - {series: 'fluxkv_group_term{instance="n1", group="1"}', values: 1+2x20}
      - {series: 'fluxkv_group_term{instance="n1", group="2"}', values: 100x11 103x8}
      - {series: 'fluxkv_group_halted{instance="n1", group="1"}', values: 0x19 1}
      - {series: 'fluxkv_group_halted{instance="n1", group="2"}', values: 0x20}
      - {series: 'fluxkv_peer_lag_entries{instance="n1", group="1", peer="3"}', values: 0+1000x20}
      - {series: 'fluxkv_peer_lag_entries{instance="n1", group="2", peer="3"}', values: 5x18 50000x1}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVGroupWithoutLeader", group="1"}'}
          - {value: 1, labels: '{alertname="FluxKVFrequentElections", group="1"}'}
          - {value: 1, labels: '{alertname="FluxKVReplicaHalted", instance="n1", group="1"}'}
          - {value: 1, labels: '{alertname="FluxKVReplicaLags", group="1"}'}

  - name: faults of nodes
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="good"}', values: 1x20}
      - {series: 'fluxkv_wal_full{instance="bad"}', values: 0x19 1}
      - {series: 'fluxkv_wal_full{instance="good"}', values: 0x20}
      - {series: 'fluxkv_wal_sync_seconds_sum{instance="bad"}', values: 0+20x20}
      - {series: 'fluxkv_wal_sync_seconds_count{instance="bad"}', values: 0+100x20}
      - {series: 'fluxkv_wal_sync_seconds_sum{instance="good"}', values: 0+5x20}
      - {series: 'fluxkv_wal_sync_seconds_count{instance="good"}', values: 0+100x20}
      - {series: 'fluxkv_wal_sync_seconds_sum{instance="idle"}', values: 7x20}
      - {series: 'fluxkv_wal_sync_seconds_count{instance="idle"}', values: 7x20}
      - {series: 'fluxkv_memory_used_bytes{instance="bad"}', values: 95x20}
      - {series: 'fluxkv_memory_max_bytes{instance="bad"}', values: 100x20}
      - {series: 'fluxkv_memory_used_bytes{instance="good"}', values: 85x20}
      - {series: 'fluxkv_memory_max_bytes{instance="good"}', values: 100x20}
      - {series: 'fluxkv_memory_used_bytes{instance="unlimited"}', values: 95x20}
      - {series: 'fluxkv_memory_max_bytes{instance="unlimited"}', values: 0x20}
      - {series: 'fluxkv_memory_used_bytes{instance="cache"}', values: 95x20}
      - {series: 'fluxkv_memory_max_bytes{instance="cache"}', values: 100x20}
      - {series: 'fluxkv_memory_can_evict{instance="cache"}', values: 1x20}
      - {series: 'fluxkv_unsafe_fsync{instance="bad"}', values: 1x20}
      - {series: 'fluxkv_unsafe_fsync{instance="good"}', values: 0x20}
      - {series: 'fluxkv_tls_certificate_expires_seconds{instance="bad"}', values: 1123200x20}   # day 13
      - {series: 'fluxkv_tls_certificate_expires_seconds{instance="good"}', values: 1296000x20}  # day 15
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVDiskFull", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVSlowDisk", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVMemoryNearLimit", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVUnsafeFsync", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVCertificateExpires", instance="bad"}'}

  - name: a continuous backup, and scrubs
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x20}
      - {series: 'fluxkv_backup_age_seconds{instance="n1"}', values: 5x10 5+60x9}
      - {series: 'fluxkv_backup_age_seconds{instance="cut-off"}', values: 5+60x20}
      - {series: 'fluxkv_backup_continuous{instance="n1"}', values: 1x20}
      - {series: 'fluxkv_backup_continuous{instance="cut-off"}', values: 1x20}
      - {series: 'fluxkv_group_diverged{instance="n1", group="1"}', values: 0x4 1x15}
      - {series: 'fluxkv_group_diverged{instance="n1", group="2"}', values: 0x17 1x2}
      - {series: 'fluxkv_group_damaged_replicas{instance="n1", group="2"}', values: 0x20}
      - {series: 'fluxkv_group_damaged_replicas{instance="n1", group="3"}', values: 0x17 1x2}
      - {series: 'fluxkv_group_repairs_total{instance="n1", group="2"}', values: 5x20}
      - {series: 'fluxkv_group_repairs_total{instance="n1", group="4"}', values: 5x17 6x2}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVBackupLate"}'}
          - {value: 1, labels: '{alertname="FluxKVReplicasDiffer", group="1"}'}
          - {value: 1, labels: '{alertname="FluxKVScrubFoundDamage", group="3"}'}
          - {value: 1, labels: '{alertname="FluxKVScrubFoundDamage", group="4"}'}

  - name: standbys
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x20}
      - {series: 'fluxkv_replica_lag_seconds{group="1", peer="2", stage="synced"}', values: 0x10 60+60x9}
      - {series: 'fluxkv_replica_lag_seconds{group="2", peer="3", stage="synced"}', values: 0x18 90x1}
      - {series: 'fluxkv_group_lacks_standbys{instance="n1", group="1"}', values: 0x15 1x4}
      - {series: 'fluxkv_group_lacks_standbys{instance="n1", group="2"}', values: 0x19 1}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVStandbyLags", group="1"}'}
          - {value: 1, labels: '{alertname="FluxKVStandbysMissing", group="1"}'}

  - name: nightly backups
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x20}
      - {series: 'fluxkv_backup_age_seconds{instance="n1"}', values: 92700+60x20}  # 26 hours at minute 15
      - {series: 'fluxkv_backup_continuous{instance="n1"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVBackupOld"}'}

  - name: no backup, and what else an operator must look after
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x70}
      - {series: 'fluxkv_backup_incomplete{instance="n1"}', values: 1x70}
      - {series: 'fluxkv_txn_oldest_lock_seconds{instance="bad"}', values: 0+60x70}
      - {series: 'fluxkv_txn_oldest_lock_seconds{instance="good"}', values: 2x70}
      - {series: 'fluxkv_disk_free_bytes{instance="bad"}', values: 1000000000x70}
      - {series: 'fluxkv_disk_free_bytes{instance="good"}', values: 1100000000x70}
      - {series: 'fluxkv_failed_logins_total{instance="bad"}', values: 0+3x70}
      - {series: 'fluxkv_failed_logins_total{instance="good"}', values: 0+1x70}
      - {series: 'fluxkv_audit_file_failing{instance="bad"}', values: 1x70}
      - {series: 'fluxkv_audit_file_failing{instance="good"}', values: 0x69 1}
      - {series: 'fluxkv_quota_refusing{instance="n1", keyspace="full"}', values: 1x70}
      - {series: 'fluxkv_quota_refusing{instance="n1", keyspace="other"}', values: 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVNoBackup"}'}
          - {value: 1, labels: '{alertname="FluxKVBackupIncomplete"}'}
          - {value: 1, labels: '{alertname="FluxKVOldLock", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVDiskLow", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVFailedLogins", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVAuditFileFails", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVQuotaReached"}'}

  - name: faults of gateways
    interval: 1m
    input_series:
      - {series: 'up{job="fluxkv", instance="n1"}', values: 1x20}
      - {series: 'fluxkv_gateway_requests_total{instance="bad", code="200"}', values: 0+90x20}
      - {series: 'fluxkv_gateway_requests_total{instance="bad", code="503"}', values: 0+10x20}
      - {series: 'fluxkv_gateway_requests_total{instance="good", code="404"}', values: 0+99x20}
      - {series: 'fluxkv_gateway_requests_total{instance="good", code="503"}', values: 0+1x20}
      - {series: 'fluxkv_gateway_breaker_open{instance="bad", target="group 1"}', values: 0x15 1x4}
      - {series: 'fluxkv_gateway_breaker_open{instance="good", target="group 1"}', values: 0x19 1}
      - {series: 'fluxkv_gateway_discovery_age_seconds{instance="bad"}', values: 0+60x20}
      - {series: 'fluxkv_gateway_discovery_age_seconds{instance="good"}', values: 0x19 60}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="FluxKVGatewayErrors", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVGatewayBreakerOpen", instance="bad"}'}
          - {value: 1, labels: '{alertname="FluxKVGatewayWithoutEtcd", instance="bad"}'}
