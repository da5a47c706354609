# Alert rules for the Prometheus job `seedlog`. docs/monitoring.md says what to do about each alert.
groups:
  - name: seedlog
    rules:
      - alert: SeedlogNoController
        expr: seedlog_quorum_leader == -1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears no controller"
          runbook: docs/monitoring.md#seedlognocontroller

      - alert: SeedlogBrokerDown
        expr: up{job="seedlog"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond, or is not ready"
          runbook: docs/monitoring.md#seedlogbrokerdown

      # Prometheus has no `up` for a pod that it no longer discovers.
      - alert: SeedlogNoBrokers
        expr: absent(up{job="seedlog"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus discovers no node of the job seedlog"
          runbook: docs/monitoring.md#seedlognobrokers

      - alert: SeedlogBrokerFenced
        expr: max by (job, broker) (seedlog_cluster_node_fenced) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The controller has fenced broker {{ $labels.broker }}"
          runbook: docs/monitoring.md#seedlogbrokerfenced

      - alert: SeedlogOfflinePartitions
        expr: max by (job) (seedlog_cluster_offline_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          runbook: docs/monitoring.md#seedlogofflinepartitions

      - alert: SeedlogUnderMinIsr
        expr: max by (job) (seedlog_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse writes"
          runbook: docs/monitoring.md#seedlogunderminisr

      - alert: SeedlogUnderReplicated
        expr: max by (job) (seedlog_cluster_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have a replica out of sync"
          runbook: docs/monitoring.md#seedlogunderreplicated

      - alert: SeedlogUncleanElection
        expr: max by (job) (increase(seedlog_cluster_unclean_elections_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "An unclean election may have lost records"
          runbook: docs/monitoring.md#seedloguncleanelection

      - alert: SeedlogDiskFull
        expr: seedlog_disk_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          runbook: docs/monitoring.md#seedlogdiskfull

      - alert: SeedlogDiskAlmostFull
        expr: seedlog_disk_free_bytes / seedlog_disk_total_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          runbook: docs/monitoring.md#seedlogdiskalmostfull

      - alert: SeedlogDamagedReplica
        expr: seedlog_broker_faulty_replicas > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read records of {{ $value }} replicas"
          runbook: docs/monitoring.md#seedlogdamagedreplica

      - alert: SeedlogRegistryUnreadable
        expr: seedlog_registry_unreadable > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read the schema registry's topic"
          runbook: docs/monitoring.md#seedlogregistryunreadable

      - alert: SeedlogRemoteStoreFailing
        expr: seedlog_remote_stalled_partitions > 0 or rate(seedlog_remote_failed_operations_total[2m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the remote store"
          runbook: docs/monitoring.md#seedlogremotestorefailing

      - alert: SeedlogStalled
        expr: max by (job, instance) (seedlog_sync_pending_seconds) > 10 or seedlog_broker_unresponsive_shards > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A shard or the disk of {{ $labels.instance }} is stalled"
          runbook: docs/monitoring.md#seedlogstalled

      - alert: SeedlogSlowSyncs
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(seedlog_sync_duration_seconds_bucket{kind!="background"}[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1 % of the syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }} or more"
          runbook: docs/monitoring.md#seedlogslowsyncs

      - alert: SeedlogJournalFull
        expr: seedlog_journal_used_bytes / seedlog_journal_max_bytes > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The journal of shard {{ $labels.shard }} of {{ $labels.instance }} is almost full"
          runbook: docs/monitoring.md#seedlogjournalfull

      - alert: SeedlogRequestErrors
        expr: |
          sum by (job, instance, api, error) (rate(seedlog_request_errors_total{
            error=~"KAFKA_STORAGE_ERROR|NOT_ENOUGH_REPLICAS.*|REQUEST_TIMED_OUT|UNKNOWN_SERVER_ERROR"
          }[2m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps answering {{ $labels.api }} with {{ $labels.error }}"
          runbook: docs/monitoring.md#seedlogrequesterrors

      - alert: SeedlogGroupLagging
        expr: |
          max by (job, group) (seedlog_group_total_lag) >= 10000
          and max by (job, group) (seedlog_group_total_lag) > sum by (job, group) (delta(seedlog_group_total_committed[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} lags by {{ $value }} records"
          runbook: docs/monitoring.md#seedloggrouplagging

      - alert: SeedlogGroupLagUnknown
        expr: seedlog_group_scraped == 0 unless seedlog_quorum_leader == -1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot report the lag of some groups"
          runbook: docs/monitoring.md#seedloggrouplagunknown

      - alert: SeedlogDeadLetters
        expr: sum by (job) (increase(seedlog_queue_outcomes_total{outcome="dead_lettered"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A share group has given up records, which wait as dead letters"
          runbook: docs/monitoring.md#seedlogdeadletters

      - alert: SeedlogQueueRecordsDiscarded
        expr: sum by (job) (increase(seedlog_queue_discarded_records_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A share group has given up records without a dead letter"
          runbook: docs/monitoring.md#seedlogqueuerecordsdiscarded

      - alert: SeedlogTransactionStuck
        expr: seedlog_broker_oldest_transaction_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has held back read_committed for {{ $value | humanizeDuration }}"
          runbook: docs/monitoring.md#seedlogtransactionstuck

      - alert: SeedlogPoolFull
        expr: max by (job, instance, pool) (seedlog_pool_used_bytes / seedlog_pool_max_bytes) > 0.7
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The memory pool {{ $labels.pool }} of {{ $labels.instance }} is almost full"
          runbook: docs/monitoring.md#seedlogpoolfull

      - alert: SeedlogTooManyConnections
        expr: seedlog_connections / seedlog_connections_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its connection limit"
          runbook: docs/monitoring.md#seedlogtoomanyconnections

      - alert: SeedlogCertificateExpiring
        expr: seedlog_tls_certificate_expiry_time_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} of {{ $labels.instance }} expires within 14 days"
          runbook: docs/monitoring.md#seedlogcertificateexpiring

      - alert: SeedlogAuditLinesLost
        expr: increase(seedlog_audit_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost audit lines"
          runbook: docs/monitoring.md#seedlogauditlineslost

      - alert: SeedlogLogLinesDropped
        expr: increase(seedlog_log_dropped_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped log lines"
          runbook: docs/monitoring.md#seedlogloglinesdropped

      - alert: SeedlogMetricsTruncated
        expr: seedlog_metrics_truncated == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The metrics of {{ $labels.instance }} leave out some {{ $labels.kind }}"
          runbook: docs/monitoring.md#seedlogmetricstruncated
