# Alert rules for VIPKV. docs/runbooks.md says what to do about each.
# They expect one job for each cluster, and the rules on up expect the name vipkv; see prometheus.yml.
groups:
  - name: vipkv
    rules:
      - alert: VIPKVNodeDown
        expr: up{job="vipkv"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          runbook: docs/runbooks.md#vipkvnodedown
      # Service discovery may drop the targets that are down. The survivors still know how many nodes were live.
      - alert: VIPKVMajorityDown
        expr: |
          sum by (job) (up{job="vipkv"}) <= count by (job) (up{job="vipkv"}) / 2
          or sum by (job) (up{job="vipkv"}) <= max by (job) (vipkv_cluster_live_nodes) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Only {{ $value }} nodes answer Prometheus, which is no majority."
          runbook: docs/runbooks.md#vipkvmajoritydown
      - alert: VIPKVClusterGone
        expr: absent(up{job="vipkv"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus knows no node of the cluster."
          runbook: docs/runbooks.md#vipkvclustergone
      - alert: VIPKVMemberMissing
        expr: max by (job) (vipkv_cluster_nodes - vipkv_cluster_live_nodes) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes do not report to the placement driver."
          runbook: docs/runbooks.md#vipkvmembermissing
      - alert: VIPKVNodeDamaged
        expr: max by (job, node, address) (vipkv_cluster_node_damaged) > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} ({{ $labels.address }}) has exited because its store is damaged. Replace it."
          runbook: docs/runbooks.md#vipkvnodedamaged
      - alert: VIPKVOldClusterServes
        expr: max by (job) (vipkv_old_nodes_serving) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of the cluster from before a recovery are back, and may take writes."
          runbook: docs/runbooks.md#vipkvoldclusterserves
      - alert: VIPKVRangesUnavailable
        expr: max by (job) (vipkv_cluster_ranges_without_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} ranges can be neither read nor written."
          runbook: docs/runbooks.md#vipkvrangesunavailable
      - alert: VIPKVDriverUnreachable
        expr: vipkv_cluster_report_age_seconds > 10
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not reach the placement driver, so its writes wait."
          runbook: docs/runbooks.md#vipkvdriverunreachable
      - alert: VIPKVRangesUnderReplicated
        expr: max by (job) (vipkv_cluster_ranges_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} ranges lack replicas."
          runbook: docs/runbooks.md#vipkvrangesunderreplicated
      # A cluster in a single zone raises no alert. Add the level region if yours must survive the loss of one.
      - alert: VIPKVZoneLossStopsRanges
        expr: |
          max by (job, level, domain) (vipkv_cluster_ranges_at_risk{level=~"zone"}) > 0
          and on (job, level) max by (job, level) (vipkv_cluster_failure_domains) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of {{ $labels.level }} {{ $labels.domain }} would stop {{ $value }} ranges."
          runbook: docs/runbooks.md#vipkvzonelossstopsranges
      - alert: VIPKVReplicasDiffer
        expr: max by (job) (vipkv_verify_alarms) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The replicas of a range differed."
          runbook: docs/runbooks.md#vipkvreplicasdiffer
      - alert: VIPKVCallsFail
        expr: |
          sum by (job) (rate(vipkv_gateway_request_seconds_count{method=~"/vipkv.v1.(KV|Streams)/.*", method!="/vipkv.v1.KV/Lock",
            code=~"Unknown|Unavailable|DeadlineExceeded|Internal|DataLoss"}[5m]))
          / sum by (job) (rate(vipkv_gateway_request_seconds_count{method=~"/vipkv.v1.(KV|Streams)/.*"}[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the tenants' calls fail."
          runbook: docs/runbooks.md#vipkvcallsfail
      - alert: VIPKVCallsSlow
        expr: |
          sum by (job) (rate(vipkv_slow_calls_total[5m]))
          / sum by (job) (rate(vipkv_gateway_request_seconds_count{method=~"/vipkv.v1.(KV|Streams)/.*"}[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the tenants' calls take 200 ms or longer."
          runbook: docs/runbooks.md#vipkvcallsslow
      - alert: VIPKVDiskFilling
        expr: vipkv_store_disk_free_bytes / vipkv_store_disk_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free."
          runbook: docs/runbooks.md#vipkvdiskfilling
      - alert: VIPKVNodeSlow
        expr: max_over_time(vipkv_node_slow[2m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is starved of CPU, and leads no ranges."
          runbook: docs/runbooks.md#vipkvnodeslow
      - alert: VIPKVDiskSlow
        expr: histogram_quantile(0.99, rate(vipkv_raftstore_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One log sync in 100 takes {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          runbook: docs/runbooks.md#vipkvdiskslow
      - alert: VIPKVWritesStall
        expr: increase(vipkv_store_write_stalls_total[10m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.instance }} stops writes to catch up."
          runbook: docs/runbooks.md#vipkvwritesstall
      - alert: VIPKVHeartbeatsMissed
        expr: increase(vipkv_raftstore_support_withdrawals_total[10m]) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} often misses the heartbeats of other nodes."
          runbook: docs/runbooks.md#vipkvheartbeatsmissed
      - alert: VIPKVClockWrong
        expr: abs(vipkv_node_clock_offset_seconds) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off."
          runbook: docs/runbooks.md#vipkvclockwrong
      - alert: VIPKVCertificateExpiring
        expr: vipkv_client_certificate_end_seconds - time() < 5 * 86400 and vipkv_client_certificate_end_seconds > 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends within five days."
          runbook: docs/runbooks.md#vipkvcertificateexpiring
      - alert: VIPKVCredentialExpiring
        expr: max by (job) (vipkv_credentials_expiring) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Credentials that are still in use expire soon, or have expired. vipkv doctor names them."
          runbook: docs/runbooks.md#vipkvcredentialexpiring
      - alert: VIPKVNodeOverloaded
        expr: avg_over_time(vipkv_overload_shed_ratio[2m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded, and sheds {{ $value | humanizePercentage }} of its calls."
          runbook: docs/runbooks.md#vipkvnodeoverloaded
      - alert: VIPKVPoolNeedsNodes
        expr: max by (job, pool) (vipkv_pool_nodes_needed - vipkv_pool_nodes) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The pool {{ $labels.pool }} needs {{ $value }} more nodes."
          runbook: docs/runbooks.md#vipkvpoolneedsnodes
      - alert: VIPKVReservationsAtRisk
        expr: max by (job, pool) (vipkv_pool_nodes_for_reservations - vipkv_pool_nodes) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The reserved rates in the pool {{ $labels.pool }} need {{ $value }} more nodes."
          runbook: docs/runbooks.md#vipkvreservationsatrisk
      - alert: VIPKVQuotaNearlyUsed
        expr: sum by (job, resource) (vipkv_quota_warnings) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} tenants use 80 % of their quota of {{ $labels.resource }}."
          runbook: docs/runbooks.md#vipkvquotanearlyused
      - alert: VIPKVKeyServiceFails
        expr: sum by (job, service, outcome) (increase(vipkv_key_service_unwraps_total{outcome!="ok"}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Tenants' keys cannot be unwrapped by {{ $labels.service }}: {{ $labels.outcome }}."
          runbook: docs/runbooks.md#vipkvkeyservicefails
      - alert: VIPKVKeyServiceDown
        expr: vipkv_key_service_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the Vault {{ $labels.service }}."
          runbook: docs/runbooks.md#vipkvkeyservicedown
      - alert: VIPKVKeyServiceTokenExpiring
        expr: |
          vipkv_key_service_token_left_seconds < 7 * 86400
          and vipkv_key_service_token_left_seconds < vipkv_key_service_token_lifetime_seconds / 10
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The token of {{ $labels.instance }} for the Vault {{ $labels.service }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/runbooks.md#vipkvkeyservicetokenexpiring
      - alert: VIPKVAuditUnwritten
        expr: vipkv_audit_unwritten_records > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit file."
          runbook: docs/runbooks.md#vipkvauditunwritten
      - alert: VIPKVConsumerBehind
        expr: max by (job, tenant) (vipkv_consumer_lag_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A consumer of the tenant {{ $labels.tenant }} is {{ $value | humanizeDuration }} behind."
          runbook: docs/runbooks.md#vipkvconsumerbehind
      - alert: VIPKVBackupHoldNearLimit
        expr: max by (job, tenant) (vipkv_backup_hold_used_ratio) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Backups hold {{ $value | humanizePercentage }} of what they may for the tenant with the id {{ $labels.tenant }}."
          runbook: docs/runbooks.md#vipkvbackupholdnearlimit
      - alert: VIPKVBackupHoldEnded
        expr: sum by (job) (increase(vipkv_hold_yields_total{holder="backup"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A backup's hold has ended for a tenant, which now has a gap in its point-in-time restore."
          runbook: docs/runbooks.md#vipkvbackupholdended
      # Fires for a job whose hold is half over and ends within 30 minutes, for a job that has run at least 72 times in two
      # days and then not for two hours, and for any job after 26 hours.
      - alert: VIPKVBackupOld
        expr: |
          min by (job, job_name) (vipkv_backup_age_seconds) and on (job, job_name) (
            max by (job, job_name) (vipkv_backup_hold_left_seconds) < clamp_max(min by (job, job_name) (vipkv_backup_age_seconds), 1800)
              and max by (job, job_name) (max_over_time(vipkv_backup_hold_left_seconds[1d])) > 120
            or min by (job, job_name) (vipkv_backup_age_seconds) > 2 * 3600
              and max by (job, job_name) (resets(vipkv_backup_age_seconds[2d])) >= 72
            or min by (job, job_name) (vipkv_backup_age_seconds) > 26 * 3600)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The newest complete backup of {{ $labels.job_name }} is {{ $value | humanizeDuration }} old."
          runbook: docs/runbooks.md#vipkvbackupold
      - alert: VIPKVFullBackupUnfinished
        expr: min by (job, job_name) (vipkv_backup_unfinished_seconds) > 3 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A full backup of {{ $labels.job_name }} has not ended within {{ $value | humanizeDuration }}."
          runbook: docs/runbooks.md#vipkvfullbackupunfinished
      - alert: VIPKVStandbyBehind
        expr: max by (job) (vipkv_standby_lag_seconds) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The standby is {{ $value | humanizeDuration }} behind. A promotion would lose these writes."
          runbook: docs/runbooks.md#vipkvstandbybehind
      - alert: VIPKVStandbyBroken
        expr: sum by (job, state) (vipkv_standby_tenants{state=~"stale|diverged|waiting|switching"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} paired tenants are in the state {{ $labels.state }}."
          runbook: docs/runbooks.md#vipkvstandbybroken
      - alert: VIPKVStandbyNotReady
        expr: min by (job) (vipkv_standby_ready) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The pair is not ready for the loss of a site."
          runbook: docs/runbooks.md#vipkvstandbynotready
      - alert: VIPKVStandbyStopsWrites
        expr: max by (job) (vipkv_standby_refusing_tenants) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The writes of {{ $value }} tenants are refused, because their standby is too far behind."
          runbook: docs/runbooks.md#vipkvstandbystopswrites
