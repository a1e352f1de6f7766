# SPDX-License-Identifier: Apache-2.0
# Each expression ends in a threshold; adjust it to your workload. See docs/guides/monitoring.md.
groups:
  - name: pyralog-alerts
    rules:
      - alert: PyralogNodeDown
        expr: up{job=~"pyralog.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} does not respond"
          description: "Prometheus cannot scrape the node. Check its process and its log, and run `pyralog cluster status`."

      - alert: PyralogNodeNotReady
        expr: pyralog_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} cannot serve clients"
          description: "http://{{ $labels.instance }}/ready gives the reason. Usually the node cannot reach a majority of the cluster."

      - alert: PyralogNodeUnhealthy
        expr: pyralog_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A shard of node {{ $labels.instance }} has failed or does not respond"
          description: "http://{{ $labels.instance }}/health gives the reason. A blocked shard reports no other metrics."

      - alert: PyralogRequestsFailing
        expr: sum by (job, instance) (pyralog_request_problems) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Requests keep failing or stalling on {{ $labels.instance }}"
          description: "The clients are not at fault. `pyralog why` names the partitions and shows the last error."

      - alert: PyralogBackgroundWorkFailing
        expr: sum by (job, instance) (pyralog_background_problems) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Background work keeps failing on {{ $labels.instance }}"
          description: "`pyralog why` names the work, such as compaction or a repair, and shows the last error."

      - alert: PyralogNoController
        expr: max by (job) (pyralog_controller) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.job }} has no controller"
          description: "Topics cannot be changed until a majority of the nodes is up and connected. Run `pyralog why`."

      - alert: PyralogPartitionsOffline
        expr: max by (job) (pyralog_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.job }} have no leader"
          description: "They accept no writes. `pyralog why` names the nodes that must come back."

      - alert: PyralogPartitionsUnderReplicated
        expr: sum by (job) (pyralog_under_replicated_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.job }} have a replica that is out of sync"
          description: "Another failure could take them offline. Run `pyralog why`, and do not restart other nodes until this clears."

      - alert: PyralogPeerUnreachable
        expr: pyralog_peer_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} cannot reach node {{ $labels.node }}"
          description: "If that node is running, check the network and the firewall between the peer ports."

      - alert: PyralogReplicationLag
        expr: max by (job, instance) (pyralog_replication_lag_max_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A follower is {{ $value | humanizeDuration }} behind the leader on {{ $labels.instance }}"
          description: "pyralog_replication_lag_seconds names the partition and the follower. Check the follower's disk and network."

      - alert: PyralogReplicaFailed
        expr: sum by (job, instance) (pyralog_failed_replicas) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have stopped after an error"
          description: "`pyralog why` shows the error. Fix its cause, and restart the node."

      - alert: PyralogFrequentElections
        expr: sum by (job, instance) (increase(pyralog_elections_won_total[15m])) / sum by (job, instance) (pyralog_replicas) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Leadership keeps changing on {{ $labels.instance }}"
          description: "The node won more than two elections per replica in 15 minutes. Look for packet loss, or for overloaded nodes."

      - alert: PyralogNodeRestarting
        expr: resets(pyralog_uptime_seconds[30m]) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          description: "Read the node's log, and check the kernel log for the OOM killer."

      - alert: PyralogCertificateExpiring
        expr: pyralog_tls_certificate_expiry_seconds < 14 * 86400 and pyralog_tls_enabled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew the node's certificate or its CA, and send SIGHUP. Once it has expired, new connections fail."

      - alert: PyralogConsumerLag
        expr: max by (job, group, topic) (pyralog_group_lag_records) > 100000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanize }} records behind on topic {{ $labels.topic }}"
          description: "Run `pyralog group describe {{ $labels.group }}`. Start or add consumers before retention deletes unread records."

      - alert: PyralogConsumerStuck
        expr: max by (job, group, topic) (pyralog_group_stuck_seconds) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has been stuck on topic {{ $labels.topic }} for {{ $value | humanizeDuration }}"
          description: "Its consumers do not move an offset although records wait. `pyralog why {{ $labels.group }}` shows the record."

      - alert: PyralogShareGroupBlocked
        expr: sum by (job, instance) (pyralog_share_full_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A share group on {{ $labels.instance }} stays at its limit of records in flight"
          description: "`pyralog why` names the group if one record holds it up. Otherwise raise share.partition.max.record.locks."

      - alert: PyralogLongTransaction
        expr: max by (job, instance) (pyralog_transaction_oldest_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction has held consumers back for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "`pyralog why` names the transaction and its client. Restart the client, or run `pyralog txn abort`."

      - alert: PyralogForwarderDown
        expr: max by (job, group) (pyralog_forwarder_running) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The forwarder of group {{ $labels.group }} is not running"
          description: "Its records wait at the site. Start it, or run `pyralog group delete {{ $labels.group }}` if it is retired."

      - alert: PyralogForwarderStopped
        expr: sum by (job, group, topic) (pyralog_forwarder_stopped_partitions) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The forwarder of group {{ $labels.group }} has stopped {{ $value }} partitions of topic {{ $labels.topic }}"
          description: "It cannot deliver a record. `pyralog why` shows the cause. Fix it, and the forwarder continues by itself."

      - alert: PyralogForwarderLostRecords
        expr: time() - max by (job, group) (pyralog_forwarder_loss_timestamp_seconds) < 86400
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Records were deleted before the forwarder of group {{ $labels.group }} had sent them"
          description: "It noticed {{ $value | humanizeDuration }} ago, and its log lists them. Raise the retention, or add disk space."

      - alert: PyralogUploadsDelayed
        expr: sum by (job, instance) (pyralog_remote_backlog_bytes) and sum by (job, instance) (pyralog_remote_delayed_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Uploads from {{ $labels.instance }} are delayed, with a backlog of {{ $value | humanize1024 }}B"
          description: "The backlog stays on disk. `pyralog why` shows the last error, and `pyralog why --deep` tests the object store."

      - alert: PyralogMemoryShort
        expr: rate(pyralog_memory_refusals_total[2m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses or delays work for lack of memory"
          description: "`pyralog why` names the user that holds the most. Delete what is not needed, or raise limits.memory."

      - alert: PyralogDiskSpaceLow
        expr: pyralog_disk_free_bytes / pyralog_disk_total_bytes < 0.1 unless pyralog_disk_trimmable_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "pyralog_topic_bytes shows the largest topics. Lower their retention, or add space."

      - alert: PyralogDiskFillingUp
        expr: pyralog_disk_time_left_seconds < 7 * 86400 and pyralog_disk_low == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will refuse produces in {{ $value | humanizeDuration }} for lack of disk space"
          description: "pyralog_topic_bytes shows the largest topics. Trim them, lower their retention, or add space."

      - alert: PyralogDiskFull
        expr: max by (job, instance) (pyralog_disk_full_seconds) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has been full for {{ $value | humanizeDuration }}"
          description: "The node refuses produces. Delete or trim topics, or add space; it resumes without a restart."

      - alert: PyralogWalStalled
        expr: max by (job, instance) (pyralog_wal_waiting_seconds) > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Appends on {{ $labels.instance }} have waited {{ $value | humanizeDuration }} for the WAL"
          description: "The disk is full or does not respond, or the node gets no CPU time. Run `pyralog why`, and check the kernel log."

      - alert: PyralogCpuShort
        expr: avg by (job, instance) (rate(pyralog_shard_cpu_wait_seconds_total[5m])) >= 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The shards of {{ $labels.instance }} wait {{ $value | humanizePercentage }} of the time for a core"
          description: "Other threads have the cores, or a CPU quota pauses the node. Run `pyralog why`."

      - alert: PyralogSlowFsync
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le) (rate(wal_fsync_duration_seconds_bucket[5m]))) > 0.5
          unless avg by (job, instance) (rate(pyralog_shard_cpu_wait_seconds_total[5m])) >= 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Run `pyralog why --deep`, which tells whether the disk is the cause."

      - alert: PyralogSlowWrites
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pyralog_write_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 produce latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "`pyralog slow` shows where the slowest requests spent their time."

      - alert: PyralogWriteErrors
        expr: sum by (job, instance) (rate(pyralog_write_errors_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} produce requests per second fail on {{ $labels.instance }}"
          description: "The producers' errors give the reason. Run `pyralog why` to rule out the cluster."

      - alert: PyralogDataCorruption
        expr: sum by (job, instance) (increase(pyralog_scrub_corruptions_total[1h]) + increase(pyralog_repairs_total[1h])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} found corrupt data in the last hour"
          description: "The node's log names the files. The disk is probably failing; plan to replace it."

      - alert: PyralogCompactionFailing
        expr: sum by (job, instance) (increase(pyralog_compaction_errors_total[1h])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Compaction failed on {{ $labels.instance }} in the last hour"
          description: "Compacted topics grow until it succeeds. The node's log has the reason."
