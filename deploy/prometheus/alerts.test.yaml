# Tests of alerts.yaml:  promtool test rules deploy/prometheus/alerts.test.yaml
#
# Each test names every alert that fires at a time, so it also proves that no other one does. Two clusters are scraped by one
# Prometheus: `orders` as pods found by their annotations, `users` from a static list.
rule_files:
  - alerts.yaml
evaluation_interval: 15s

tests:
  - name: Healthy clusters raise no alert, and other programs are no concern.
    interval: 1m
    input_series:
      - { series: 'up{job="pods", namespace="a", instance="1"}', values: 1x480 }
      - { series: 'up{job="pods", namespace="a", instance="2"}', values: 1x480 }
      - { series: 'up{job="pods", namespace="a", instance="3"}', values: 1x480 }
      - { series: 'up{job="pods", namespace="a", instance="other"}', values: 0x480 }
      - { series: 'process_open_fds{job="pods", namespace="a", instance="other"}', values: 99x480 }
      - { series: 'process_max_fds{job="pods", namespace="a", instance="other"}', values: 100x480 }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="1", cluster_name="orders", version="1"}', values: 1x480 }
      # A node that was upgraded.
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="2", cluster_name="orders", version="1"}', values: 1x200 stale }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="2", cluster_name="orders", version="2"}', values: _x201 1x279 }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="3", cluster_name="orders", version="1"}', values: 1x480 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="1"}', values: 1x480 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="2"}', values: 1x480 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="3"}', values: 1x480 }
      - { series: 'etcd_server_is_learner{job="pods", namespace="a", instance="1"}', values: 0x480 }
      - { series: 'etcd_server_is_learner{job="pods", namespace="a", instance="2"}', values: 0x480 }
      - { series: 'etcd_server_is_learner{job="pods", namespace="a", instance="3"}', values: 0x480 }
      - { series: 'sisyphus_voters{job="pods", namespace="a", instance="1"}', values: 3x480 }
      - { series: 'sisyphus_voters{job="pods", namespace="a", instance="2"}', values: 3x480 }
      - { series: 'sisyphus_voters{job="pods", namespace="a", instance="3"}', values: 3x480 }
      - { series: 'sisyphus_unreachable_voters{job="pods", namespace="a", instance="1"}', values: 0x480 }
      - { series: 'sisyphus_member_reachable{job="pods", namespace="a", instance="1", member="node-2"}', values: 1x480 }
      - { series: 'sisyphus_member_lag_entries{job="pods", namespace="a", instance="1", member="node-2"}', values: 20x480 }
      - { series: 'sisyphus_applied_lag_entries{job="pods", namespace="a", instance="1"}', values: 20x480 }
      - { series: 'sisyphus_node_failed{job="pods", namespace="a", instance="1"}', values: 0x480 }
      - { series: 'sisyphus_log_conflict{job="pods", namespace="a", instance="1"}', values: 0x480 }
      - { series: 'sisyphus_corruptions_detected_total{job="pods", namespace="a", instance="1"}', values: 1x480 }
      - { series: 'sisyphus_disk_space_low{job="pods", namespace="a", instance="1"}', values: 0x480 }
      # 100 GB, of which 60 fill within 4 days.
      - { series: 'sisyphus_disk_total_bytes{job="pods", namespace="a", instance="1"}', values: 100000x480 }
      - { series: 'sisyphus_disk_reserve_bytes{job="pods", namespace="a", instance="1"}', values: 1500x480 }
      - { series: 'sisyphus_disk_free_bytes{job="pods", namespace="a", instance="1"}', values: 45000-10x480 }
      # A backup every two hours, at 0:00, 2:00 …, of which the third one fails. The time of the tests begins at 0.
      - { series: 'sisyphus_backup_interval_seconds{job="pods", namespace="a", instance="1"}', values: 7200x480 }
      - { series: 'sisyphus_backup_latest_timestamp_seconds{job="pods", namespace="a", instance="1"}', values: 1x120 7200x239 21600x120 }
      # Every node has archived the log while it led.
      - { series: 'sisyphus_backup_log_timestamp_seconds{job="pods", namespace="a", instance="1"}', values: 0+60x200 12000x280 }
      - { series: 'sisyphus_backup_log_timestamp_seconds{job="pods", namespace="a", instance="2"}', values: 0x200 12060+60x279 }
      - { series: 'process_resident_memory_bytes{job="pods", namespace="a", instance="1"}', values: 600x480 }
      - { series: 'sisyphus_memory_limit_bytes{job="pods", namespace="a", instance="1"}', values: 1000x480 }
      - { series: 'process_open_fds{job="pods", namespace="a", instance="1"}', values: 50x480 }
      - { series: 'process_max_fds{job="pods", namespace="a", instance="1"}', values: 1000x480 }
      - { series: 'raft_current_term{job="pods", namespace="a", instance="1"}', values: 1x200 2x280 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="pods", namespace="a", instance="1", files="log", le="0.03"}', values: 0+100x480 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="pods", namespace="a", instance="1", files="log", le="+Inf"}', values: 0+100x480 }
      # Slow syncs of tables delay no write.
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="pods", namespace="a", instance="1", files="tables", le="0.03"}', values: 0x480 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="pods", namespace="a", instance="1", files="tables", le="5"}', values: 0+100x480 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="pods", namespace="a", instance="1", files="tables", le="+Inf"}', values: 0+100x480 }
    promql_expr_test:
      - { eval_time: 1h, expr: ALERTS, exp_samples: [] }
      - { eval_time: 3h25m, expr: ALERTS, exp_samples: [] }
      - { eval_time: 8h, expr: ALERTS, exp_samples: [] }

  - name: All nodes of a cluster have ended, while another cluster works.
    interval: 1m
    input_series:
      # Pods disappear with their targets.
      - { series: 'up{job="pods", namespace="a", instance="1"}', values: 1x30 stale }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="1", cluster_name="orders"}', values: 1x30 stale }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="1"}', values: 1x30 stale }
      # Another cluster in the same namespace.
      - { series: 'up{job="pods", namespace="a", instance="4"}', values: 1x2000 }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="4", cluster_name="carts"}', values: 1x2000 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="4"}', values: 1x2000 }
      # Static targets stay.
      - { series: 'up{job="db", instance="1"}', values: 1x30 0x2000 }
      - { series: 'sisyphus_build_info{job="db", instance="1", cluster_name="users"}', values: 1x30 stale }
      - { series: 'etcd_server_has_leader{job="db", instance="1"}', values: 1x30 stale }
    promql_expr_test:
      - { eval_time: 30m, expr: ALERTS, exp_samples: [] }
      - eval_time: 33m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusClusterDown", alertstate="firing", severity="critical", job="pods", namespace="a", cluster_name="orders"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusClusterDown", alertstate="firing", severity="critical", job="db", cluster_name="users"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusNodeDown", alertstate="firing", severity="warning", job="db", instance="1"}', value: 1 }
      # Removed clusters are forgotten.
      - { eval_time: 25h, expr: ALERTS, exp_samples: [] }

  - name: A node that never started is down.
    interval: 1m
    input_series:
      - { series: 'up{job="team/sisyphus", instance="1"}', values: 0x10 }
    promql_expr_test:
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusNodeDown", alertstate="firing", severity="warning", job="team/sisyphus", instance="1"}', value: 1 }

  - name: One of two clusters with the same job has no leader.
    interval: 15s
    input_series:
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="1", cluster_name="orders"}', values: 1x40 }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="2", cluster_name="orders"}', values: 1x40 }
      - { series: 'sisyphus_build_info{job="pods", namespace="a", instance="3", cluster_name="carts"}', values: 1x40 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="1"}', values: 1x10 0x30 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="2"}', values: 1x20 0x20 }
      - { series: 'etcd_server_has_leader{job="pods", namespace="a", instance="3"}', values: 1x40 }
    promql_expr_test:
      # One node without a leader is separated from the others.
      - { eval_time: 5m, expr: ALERTS, exp_samples: [] }
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusNoLeader", alertstate="firing", severity="critical", job="pods", namespace="a", cluster_name="orders"}', value: 1 }

  - name: One shard has no leader.
    interval: 1m
    input_series:
      - { series: 'sisyphus_build_info{job="db", instance="1", cluster_name="orders"}', values: 1x10 }
      - { series: 'sisyphus_shard_has_leader{job="db", instance="1", shard="1"}', values: 1x10 }
      - { series: 'sisyphus_shard_has_leader{job="db", instance="1", shard="2"}', values: 1x3 0x7 }
    promql_expr_test:
      - eval_time: 6m
        expr: ALERTS{alertstate="firing", alertname="SisyphusShardNoLeader"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusShardNoLeader", alertstate="firing", severity="critical", job="db", cluster_name="orders", shard="2"}', value: 1 }

  - name: A member of three does not answer, and the leader changes meanwhile.
    interval: 1m
    input_series:
      - { series: 'sisyphus_voters{job="db", instance="1"}', values: 3x60 }
      - { series: 'sisyphus_voters{job="db", instance="2"}', values: 3x60 }
      - { series: 'etcd_server_is_learner{job="db", instance="1"}', values: 0x60 }
      - { series: 'etcd_server_is_learner{job="db", instance="2"}', values: 0x60 }
      - { series: 'sisyphus_unreachable_voters{job="db", instance="1"}', values: 1x3 stale }
      - { series: 'sisyphus_unreachable_voters{job="db", instance="2"}', values: _x3 1x57 }
      - { series: 'sisyphus_member_reachable{job="db", instance="1", member="node-3"}', values: 0x3 stale }
      - { series: 'sisyphus_member_reachable{job="db", instance="2", member="node-3"}', values: _x3 0x57 }
    promql_expr_test:
      - eval_time: 3m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusMemberUnreachable", alertstate="firing", severity="warning", job="db", member="node-3"}', value: 1 }
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusMemberUnreachable", alertstate="firing", severity="warning", job="db", member="node-3"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusQuorumAtRisk", alertstate="firing", severity="critical", job="db"}', value: 1 }
      - eval_time: 31m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusMemberUnreachable", alertstate="firing", severity="warning", job="db", member="node-3"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusQuorumAtRisk", alertstate="firing", severity="critical", job="db"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusMissingVoters", alertstate="firing", severity="warning", job="db"}', value: 1 }

  - name: Five voters tolerate the loss of one, and a lone voter has none to lose.
    interval: 1m
    input_series:
      - { series: 'sisyphus_voters{job="five", instance="1"}', values: 5x20 }
      - { series: 'sisyphus_unreachable_voters{job="five", instance="1"}', values: 1x10 2x10 }
      - { series: 'sisyphus_voters{job="one", instance="1"}', values: 1x20 }
      - { series: 'sisyphus_unreachable_voters{job="one", instance="1"}', values: 0x20 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertname="SisyphusQuorumAtRisk"}', exp_samples: [] }
      - eval_time: 17m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusQuorumAtRisk", alertstate="firing", severity="critical", job="five"}', value: 1 }

  - name: A cluster stays at an even number of voters.
    interval: 1m
    input_series:
      - { series: 'sisyphus_voters{job="db", instance="1"}', values: 3x10 4x60 }
    promql_expr_test:
      - { eval_time: 35m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 45m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusEvenVoters", alertstate="firing", severity="warning", job="db"}', value: 1 }

  - name: A node has failed, another one has a damaged disk, a third one an incomplete log, and a fourth one an alarm.
    interval: 1m
    input_series:
      - { series: 'sisyphus_node_failed{job="db", instance="1"}', values: 0x5 1x5 }
      - { series: 'sisyphus_corruptions_detected_total{job="db", instance="2"}', values: 0x5 1x5 }
      - { series: 'sisyphus_log_conflict{job="db", instance="3"}', values: 0x5 1x5 }
      - { series: 'sisyphus_corruption_alarms{job="db", instance="4"}', values: 0x5 1x5 }
    promql_expr_test:
      - { eval_time: 5m, expr: ALERTS, exp_samples: [] }
      - eval_time: 7m
        expr: ALERTS
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusReplicasDiverged", alertstate="firing", severity="critical", job="db", instance="4"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusNodeFailed", alertstate="firing", severity="critical", job="db", instance="1"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusDataDamaged", alertstate="firing", severity="critical", job="db", instance="2"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusDataDamaged", alertstate="firing", severity="critical", job="db", instance="3"}', value: 1 }

  - name: A disk fills within a day, another one has little left, and a third one uses its reserve.
    interval: 1m
    input_series:
      - { series: 'sisyphus_disk_total_bytes{job="db", instance="1"}', values: 100000x360 }
      - { series: 'sisyphus_disk_reserve_bytes{job="db", instance="1"}', values: 1500x360 }
      - { series: 'sisyphus_disk_free_bytes{job="db", instance="1"}', values: 49000-40x360 }
      - { series: 'sisyphus_disk_total_bytes{job="db", instance="2"}', values: 100000x360 }
      - { series: 'sisyphus_disk_reserve_bytes{job="db", instance="2"}', values: 1500x360 }
      - { series: 'sisyphus_disk_free_bytes{job="db", instance="2"}', values: 11000x360 }
      - { series: 'sisyphus_disk_space_low{job="db", instance="3"}', values: 1x360 }
    promql_expr_test:
      - eval_time: 1h
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusDiskFilling", alertstate="firing", severity="warning", job="db", instance="1"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusDiskFilling", alertstate="firing", severity="warning", job="db", instance="2"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusDiskSpaceLow", alertstate="firing", severity="critical", job="db", instance="3"}', value: 1 }

  - name: A new node that receives a snapshot is no trend.
    interval: 1m
    input_series:
      - { series: 'sisyphus_disk_total_bytes{job="db", instance="1"}', values: 100000x25 }
      - { series: 'sisyphus_disk_reserve_bytes{job="db", instance="1"}', values: 1500x25 }
      - { series: 'sisyphus_disk_free_bytes{job="db", instance="1"}', values: 49000-1000x2 47000x22 }
    promql_expr_test:
      - { eval_time: 20m, expr: ALERTS, exp_samples: [] }

  - name: A shard has no spare replica, and a certificate expires.
    interval: 1m
    input_series:
      - { series: 'sisyphus_health_findings{job="db", instance="1", kind="at-risk", level="warning"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="db", instance="2", kind="at-risk", level="warning"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="db", instance="1", kind="repair", level="warning"}', values: 1x2 0x7 }
      - { series: 'sisyphus_health_findings{job="db", instance="2", kind="certificate-expiring", level="warning"}', values: 1x10 }
    promql_expr_test:
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusHealthFinding", alertstate="firing", severity="warning", job="db", kind="at-risk"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusCertificateExpiring", alertstate="firing", severity="warning", job="db", instance="2"}', value: 1 }

  - name: Writes fail under a leader, puts are refused, and a node is cut off.
    interval: 1m
    input_series:
      - { series: 'sisyphus_health_findings{job="stuck", instance="1", kind="writes-failing", level="critical"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="full", instance="1", kind="no-space", level="critical"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="one-full", instance="1", kind="no-space", level="warning"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="cut", instance="1", kind="no-leader", level="critical"}', values: 1x10 }
      - { series: 'etcd_server_has_leader{job="cut", instance="1"}', values: 0x10 }
      - { series: 'etcd_server_has_leader{job="cut", instance="2"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="unsaved", instance="1", kind="backup-failed", level="warning"}', values: 1x10 }
    promql_expr_test:
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusWritesFailing", alertstate="firing", severity="critical", job="stuck", kind="writes-failing"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusWritesFailing", alertstate="firing", severity="critical", job="full", kind="no-space"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusWritesFailing", alertstate="firing", severity="critical", job="cut", kind="no-leader"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusHealthFinding", alertstate="firing", severity="warning", job="one-full", kind="no-space"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusHealthFinding", alertstate="firing", severity="warning", job="unsaved", kind="backup-failed"}', value: 1 }

  - name: A mirror has stopped, and the source of another one is fenced.
    interval: 1m
    input_series:
      - { series: 'sisyphus_health_findings{job="mirror", instance="1", kind="mirror-stopped", level="critical"}', values: 1x10 }
      - { series: 'sisyphus_health_findings{job="source", instance="1", kind="fenced", level="critical"}', values: 1x10 }
    promql_expr_test:
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusMirrorBehind", alertstate="firing", severity="critical", job="mirror", kind="mirror-stopped"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusWritesFailing", alertstate="firing", severity="critical", job="source", kind="fenced"}', value: 1 }

  - name: Backups have stopped, and another cluster has never taken one.
    interval: 1m
    input_series:
      - { series: 'sisyphus_backup_interval_seconds{job="db", instance="1"}', values: 3600x300 }
      - { series: 'sisyphus_backup_latest_timestamp_seconds{job="db", instance="1"}', values: 3600x300 }
      - { series: 'sisyphus_backup_log_timestamp_seconds{job="db", instance="1"}', values: 0+60x200 12000x100 }
      - { series: 'sisyphus_backup_interval_seconds{job="new", instance="1"}', values: 60x300 }
      - { series: 'sisyphus_backup_latest_timestamp_seconds{job="new", instance="1"}', values: 0x300 }
    promql_expr_test:
      - { eval_time: 60m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 3h30m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusBackupMissing", alertstate="firing", severity="warning", job="new"}', value: 1 }
      - eval_time: 4h30m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusBackupMissing", alertstate="firing", severity="warning", job="new"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusBackupMissing", alertstate="firing", severity="warning", job="db"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusLogNotArchived", alertstate="firing", severity="warning", job="db"}', value: 1 }

  - name: A node uses up its memory, another one its open files.
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="db", instance="1"}', values: 950x10 }
      - { series: 'sisyphus_memory_limit_bytes{job="db", instance="1"}', values: 1000x10 }
      - { series: 'process_open_fds{job="db", instance="2"}', values: 900x10 }
      - { series: 'process_max_fds{job="db", instance="2"}', values: 1000x10 }
      - { series: 'sisyphus_build_info{job="db", instance="2", cluster_name="users"}', values: 1x10 }
    promql_expr_test:
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusMemoryHigh", alertstate="firing", severity="warning", job="db", instance="1"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusOpenFilesHigh", alertstate="firing", severity="warning", job="db", instance="2"}', value: 1 }

  - name: Elections repeat, a member and a state machine lag, and a disk is slow.
    interval: 1m
    input_series:
      - { series: 'raft_current_term{job="db", instance="1"}', values: 1+1x10 }
      - { series: 'sisyphus_member_lag_entries{job="db", instance="1", member="node-2"}', values: 6000x10 }
      - { series: 'sisyphus_applied_lag_entries{job="db", instance="3"}', values: 6000x10 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="db", instance="1", files="log", le="0.12"}', values: 0+50x10 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="db", instance="1", files="log", le="0.25"}', values: 0+100x10 }
      - { series: 'sisyphus_fsync_duration_seconds_bucket{job="db", instance="1", files="log", le="+Inf"}', values: 0+100x10 }
    promql_expr_test:
      - eval_time: 8m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - { labels: 'ALERTS{alertname="SisyphusElections", alertstate="firing", severity="warning", job="db"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusLag", alertstate="firing", severity="warning", job="db", member="node-2"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusLag", alertstate="firing", severity="warning", job="db", instance="3"}', value: 1 }
          - { labels: 'ALERTS{alertname="SisyphusSlowDisk", alertstate="firing", severity="warning", job="db", instance="1", files="log"}', value: 1 }
