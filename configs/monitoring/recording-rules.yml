# SPDX-License-Identifier: Apache-2.0
# Short names for common queries, and the dlog_* aliases. docs/reference/alerts.md gives their units.
groups:
  - name: pyralog-names
    rules:
      - record: write_latency_p50
        expr: histogram_quantile(0.5, sum by (job, instance, le) (rate(pyralog_write_duration_seconds_bucket[5m])))
      - record: write_latency_p99
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pyralog_write_duration_seconds_bucket[5m])))
      - record: write_latency_p999
        expr: histogram_quantile(0.999, sum by (job, instance, le) (rate(pyralog_write_duration_seconds_bucket[5m])))
      - record: read_latency_p99
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pyralog_read_duration_seconds_bucket[5m])))
      - record: avg_latency_ms
        expr: 1000 * sum by (job, instance) (rate(pyralog_write_duration_seconds_sum[5m])) / sum by (job, instance) (rate(pyralog_write_duration_seconds_count[5m]))
      - record: write_throughput_bytes_per_sec
        expr: sum by (job, instance) (rate(pyralog_written_bytes_total[1m]))
      - record: write_throughput_ops_per_sec
        expr: sum by (job, instance) (rate(pyralog_written_records_total[1m]))
      - record: read_throughput_bytes_per_sec
        expr: sum by (job, instance) (rate(pyralog_read_bytes_total[1m]))
      - record: ops_per_second
        expr: sum by (job, instance) (rate(pyralog_writes_total[1m])) + sum by (job, instance) (rate(pyralog_reads_total[1m]))
      - record: cpu_usage_percent
        expr: 100 * rate(pyralog_cpu_seconds_total[1m])
      - record: memory_usage_bytes
        expr: pyralog_resident_bytes
      - record: memory_usage_mb
        expr: pyralog_resident_bytes / 1048576
      - record: disk_io_ops_per_sec
        expr: sum by (job, instance) (rate(pyralog_io_operations_total[1m]))
      - record: network_bandwidth_mbps
        expr: (rate(pyralog_network_received_bytes_total[1m]) + rate(pyralog_network_sent_bytes_total[1m])) * 8 / 1e6
      - record: cache_hit_rate
        expr: sum by (job, instance) (rate(pyralog_cache_hits_total[5m])) / (sum by (job, instance) (rate(pyralog_cache_hits_total[5m])) + sum by (job, instance) (rate(pyralog_cache_misses_total[5m])))
      - record: compaction_backlog
        expr: sum by (job, instance) (pyralog_compaction_backlog_bytes)
      - record: replication_lag_ms
        expr: 1000 * pyralog_replication_lag_seconds
      - record: dlog_replication_lag_seconds
        expr: pyralog_replication_lag_seconds
      - record: dlog_writes_total
        expr: pyralog_writes_total
      - record: dlog_write_duration_seconds_bucket
        expr: pyralog_write_duration_seconds_bucket
      - record: dlog_write_duration_seconds_sum
        expr: pyralog_write_duration_seconds_sum
      - record: dlog_write_duration_seconds_count
        expr: pyralog_write_duration_seconds_count
      - record: wal_append_duration_seconds
        expr: rate(wal_append_duration_seconds_bucket[5m])
