# Alerts on the state of a cluster that need an operator. Single requests raise none.
#
# They apply to every target that exports the metrics of SisyphusDB, whatever its job is called. Clusters are told apart by
# the labels `cluster`, `namespace` and `job`, as far as the scraper adds them, and by the name in their configuration.
# alerts.test.yaml proves that each alert fires, and that a healthy cluster raises none.
groups:
  - name: sisyphus
    rules:
      # A target that has ended exports nothing, so its last values of the past day tell what it was.
      - alert: SisyphusClusterDown
        expr: |
          max by (cluster, namespace, job, cluster_name) (last_over_time(sisyphus_build_info[1d]))
          unless max by (cluster, namespace, job, cluster_name) (sisyphus_build_info)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of the cluster {{ $labels.cluster_name }} can be reached"
          description: "All nodes are down, or Prometheus cannot scrape them. One day after its removal a cluster is forgotten."
          runbook: "docs/runbooks.md#sisyphusclusterdown"

      - alert: SisyphusNodeDown
        expr: |
          up == 0 and on (cluster, namespace, job, instance) last_over_time(sisyphus_build_info[1d])
          or up{job=~".*sisyphus.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "A cluster of three tolerates the loss of one node, not of two."
          runbook: "docs/runbooks.md#sisyphusnodedown"

      - alert: SisyphusNoLeader
        expr: |
          max by (cluster, namespace, job, cluster_name) (
            etcd_server_has_leader
            * on (cluster, namespace, job, instance) group_left (cluster_name) sisyphus_build_info
          ) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The cluster {{ $labels.cluster_name }} has no leader, at least for some keys"
          description: "A majority of the voters of each shard must be up and able to reach each other's peer ports."
          runbook: "docs/runbooks.md#sisyphusnoleader"

      - alert: SisyphusShardNoLeader
        expr: |
          max by (cluster, namespace, job, cluster_name, shard) (
            sisyphus_shard_has_leader{shard!="0"}
            * on (cluster, namespace, job, instance) group_left (cluster_name) sisyphus_build_info
          ) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Shard {{ $labels.shard }} of the cluster {{ $labels.cluster_name }} has no leader"
          description: "Its keys, all ranges and all watches are unavailable."
          runbook: "docs/runbooks.md#sisyphusshardnoleader"

      # A missing leader counts here only if other nodes have one.
      - alert: SisyphusWritesFailing
        expr: |
          max by (cluster, namespace, job, kind) (
            sisyphus_health_findings{kind=~"writes-failing|no-space|disputed|fenced", level="critical"} > 0
            or sisyphus_health_findings{kind="no-leader"} > 0 and on (cluster, namespace, job) etcd_server_has_leader == 1
          )
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Writes fail on at least one node: {{ $labels.kind }}"
          description: "sicli cluster health names the node or shard, and the remedy."
          runbook: "docs/runbooks.md#sisyphuswritesfailing"

      - alert: SisyphusMirrorBehind
        expr: max by (cluster, namespace, job, kind) (sisyphus_health_findings{kind=~"mirror-behind|mirror-stopped"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The mirror does not keep up with its source: {{ $labels.kind }}"
          description: "sicli mirror status has the lag and the reason."
          runbook: "docs/runbooks.md#sisyphusmirrorbehind"

      # The findings of the health report that have no alert of their own, and silent members that no leader misses.
      - alert: SisyphusHealthFinding
        expr: |
          max by (cluster, namespace, job, kind) (
            sisyphus_health_findings{kind=~"at-risk|no-space|repair|stalled|backup-failed|archive-stopped|overloaded|near-ceiling|above-quota|zone-at-risk|member-slow|move-blocked", level="warning"}
          ) > 0
          or (
            max by (cluster, namespace, job, kind) (sisyphus_health_findings{kind="member-silent"}) > 0
            unless on (cluster, namespace, job) sisyphus_member_reachable == 0
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The health report has a finding of the kind {{ $labels.kind }}"
          description: "sicli cluster health names the shard or member, and the remedy."
          runbook: "docs/runbooks.md#sisyphushealthfinding"

      - alert: SisyphusCertificateExpiring
        expr: max by (cluster, namespace, job, instance) (sisyphus_health_findings{kind=~"certificate-.*"}) > 0
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within a week, or has expired"
          description: "Clients and peers then refuse the node."
          runbook: "docs/runbooks.md#sisyphuscertificateexpiring"

      # The leader alone exports the next two metrics.
      - alert: SisyphusQuorumAtRisk
        expr: |
          max by (cluster, namespace, job) (
            sisyphus_unreachable_voters > 0
            and 2 * (sisyphus_voters - sisyphus_unreachable_voters) <= sisyphus_voters + 1
          )
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "If one more voter fails, the cluster accepts no writes"
          description: "{{ $value }} of the voters do not answer the leader. The others are barely a majority."
          runbook: "docs/runbooks.md#sisyphusquorumatrisk"

      - alert: SisyphusMemberUnreachable
        expr: min by (cluster, namespace, job, member) (sisyphus_member_reachable) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The member {{ $labels.member }} does not answer the leader"
          description: "It is down, or the nodes cannot reach each other's peer ports."
          runbook: "docs/runbooks.md#sisyphusmemberunreachable"

      - alert: SisyphusMissingVoters
        expr: |
          max by (cluster, namespace, job) (sisyphus_voters)
          > count by (cluster, namespace, job) (etcd_server_is_learner == 0)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has {{ $value }} voters, and fewer of them run"
          description: "A node that was shut down for good still counts in the quorum until it is removed from the cluster."
          runbook: "docs/runbooks.md#sisyphusmissingvoters"

      - alert: SisyphusEvenVoters
        expr: max by (cluster, namespace, job) (sisyphus_voters and sisyphus_voters % 2 == 0)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has {{ $value }} voters, an even number"
          description: "It tolerates no more failures than with one voter less."
          runbook: "docs/runbooks.md#sisyphusevenvoters"

      - alert: SisyphusNodeFailed
        expr: sisyphus_node_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has failed and no longer serves requests"
          description: "GET /livez on the node returns the reason."
          runbook: "docs/runbooks.md#sisyphusnodefailed"

      - alert: SisyphusDataDamaged
        expr: sisyphus_log_conflict == 1 or increase(sisyphus_corruptions_detected_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has lost or changed data"
          description: "The other nodes have the data. The log of the node names the file."
          runbook: "docs/runbooks.md#sisyphusdatadamaged"

      - alert: SisyphusReplicasDiverged
        expr: sisyphus_corruption_alarms > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports that replicas have or had different states"
          description: "sicli cluster status names the member, or 0 if no majority agreed."
          runbook: "docs/runbooks.md#sisyphusreplicasdiverged"

      - alert: SisyphusDiskSpaceLow
        expr: sisyphus_disk_space_low == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "If this affects a majority of the nodes, the cluster accepts no puts."
          runbook: "docs/runbooks.md#sisyphusdiskspacelow"

      # A trend needs half an hour of samples.
      - alert: SisyphusDiskFilling
        expr: |
          sisyphus_disk_free_bytes - sisyphus_disk_reserve_bytes < 0.1 * sisyphus_disk_total_bytes
          or (
            predict_linear(sisyphus_disk_free_bytes[6h], 24 * 3600) < sisyphus_disk_reserve_bytes
            and sisyphus_disk_free_bytes < 0.5 * sisyphus_disk_total_bytes
            and sisyphus_disk_free_bytes offset 30m
          )
          or max without (kind, level) (sisyphus_health_findings{kind="disk-filling"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling"
          description: "Less than a tenth of it is left for puts, or at the rate of the past hours there is nothing left within a day."
          runbook: "docs/runbooks.md#sisyphusdiskfilling"

      # Only nodes with a schedule export the metrics of backups. All of them see the same place.
      - alert: SisyphusBackupMissing
        expr: |
          time() - max by (cluster, namespace, job) (sisyphus_backup_latest_timestamp_seconds)
          > 2 * max by (cluster, namespace, job) (sisyphus_backup_interval_seconds)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "There is no recent backup"
          description: "The latest one is older than twice the interval of the schedule, or there is none."
          runbook: "docs/runbooks.md#sisyphusbackupmissing"

      - alert: SisyphusLogNotArchived
        expr: time() - max by (cluster, namespace, job) (sisyphus_backup_log_timestamp_seconds) > 600
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The changes since the latest backup are not archived"
          description: "A restore returns to the backup, and not to a later point in time."
          runbook: "docs/runbooks.md#sisyphuslognotarchived"

      - alert: SisyphusMemoryHigh
        expr: process_resident_memory_bytes > 0.9 * sisyphus_memory_limit_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 90 % of its memory"
          description: "The system ends the process if it needs more than its limit."
          runbook: "docs/runbooks.md#sisyphusmemoryhigh"

      - alert: SisyphusOpenFilesHigh
        expr: |
          process_open_fds > 0.8 * process_max_fds
          and on (cluster, namespace, job, instance) sisyphus_build_info
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of the files that it may open"
          description: "When there are none left, it closes connections of clients that are idle."
          runbook: "docs/runbooks.md#sisyphusopenfileshigh"

      - alert: SisyphusElections
        expr: max by (cluster, namespace, job) (changes(raft_current_term[5m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "More than three leader elections in five minutes"
          description: "Slow disks or packet loss make followers miss heartbeats."
          runbook: "docs/runbooks.md#sisyphuselections"

      - alert: SisyphusLag
        expr: |
          max by (cluster, namespace, job, member) (sisyphus_member_lag_entries) > 5000
          or sisyphus_applied_lag_entries > 5000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.member $labels.instance }} lags by {{ $value }} entries"
          description: "If another node is lost, writes wait until this one has caught up."
          runbook: "docs/runbooks.md#sisyphuslag"

      - alert: SisyphusSlowDisk
        expr: histogram_quantile(0.99, rate(sisyphus_fsync_duration_seconds_bucket{files="log"}[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync duration on {{ $labels.instance }} exceeds 100 ms"
          description: "Every write waits for the fsync of a majority of the nodes."
          runbook: "docs/runbooks.md#sisyphusslowdisk"
