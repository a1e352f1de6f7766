# SPDX-License-Identifier: Apache-2.0
# The cluster simulator (complete nodes in one process) and its fuzzer.
cluster_sim_lib = static_library('cluster_sim', 'check_views.c', 'cluster.c', 'connection.c', 'network.c',
  implicit_include_directories: false, dependencies: [native_dep, sim_dep])
cluster_sim_dep = declare_dependency(link_with: cluster_sim_lib, dependencies: [native_dep, sim_dep])
cluster_fuzz_lib = static_library('cluster_fuzz',
  'fuzz.c',
  'workload_admin.c',
  'retry.c',
  'fault_disk.c',
  'check_relaxed_ack.c',
  'check_final.c',
  'check_records.c',
  'workload_commit.c',
  'model_metadata.c',
  'workload_reassign.c',
  'fault_quorum_loss.c',
  'workload_produce.c',
  'kafka_client.c',
  'workload_kafka.c',
  'workload_table.c',
  'check_table.c',
  implicit_include_directories: false, dependencies: [cluster_sim_dep, kafka_dep, history_dep])
cluster_fuzz_dep = declare_dependency(link_with: cluster_fuzz_lib, dependencies: [cluster_sim_dep, kafka_dep, history_dep])
if dep_cmocka.found()
  test('groups', executable('test_groups', 'client.c', 'group_clients.c', 'test_groups.c', 'test_group_fuzz.c', 'test_long_poll.c',
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('cluster_sim', executable('test_cluster_sim', 'client.c', 'test_cluster.c', 'test_full_disk.c', 'test_cluster_clock.c', 'test_kafka_rules.c', 'test_relaxed_ack.c', 'test_metadata.c', 'test_reassign.c',
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('kafka_group_apis', executable('test_kafka_group_apis', 'client.c', 'group_clients.c', 'kafka_client.c', 'test_kafka_groups.c',
    dependencies: [cluster_sim_dep, kafka_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('leaders', executable('test_leaders', 'client.c', 'test_failover.c', 'test_leaders.c', 'test_node_heartbeat.c',
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('many_partitions', executable('test_many_partitions', 'client.c', 'test_many_partitions.c',
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('large_cluster', executable('test_large_cluster', 'client.c', 'group_clients.c', 'test_add_nodes.c', 'test_large_cluster.c',
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  # The sanitizers replace memcpy themselves.
  counts_copies = get_option('b_sanitize') == 'none'
  test('costs', executable('test_costs', 'client.c', 'test_costs.c',
    c_args: ['-DCOSTS_TABLE="@0@"'.format(meson.current_source_dir() / 'costs.txt'),
      '-DCOUNTS_COPIES=@0@'.format(counts_copies.to_int())],
    link_args: counts_copies ? ['-Wl,--wrap=memcpy'] : [],
    dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('admin', executable('test_admin', 'client.c', 'kafka_client.c', 'test_admin.c', 'test_kafka_admin.c',
    dependencies: [cluster_sim_dep, kafka_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('access', executable('test_access', 'kafka_client.c', 'test_access.c', '../../unit/protocol/generate.c',
    dependencies: [cluster_sim_dep, kafka_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('service', executable('test_service', 'client.c', 'test_service.c', 'test_background.c', dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('table_host', executable('test_table_host', 'client.c', 'test_table_host.c', 'test_table_sharing.c', dependencies: [cluster_sim_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('kafka_metadata', executable('test_kafka_metadata', 'client.c', 'kafka_client.c', 'test_kafka_metadata.c',
    dependencies: [cluster_sim_dep, kafka_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('kafka_records', executable('test_kafka_records', 'client.c', 'kafka_client.c', 'test_kafka_records.c',
    dependencies: [cluster_sim_dep, kafka_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('kafka_fuzz', executable('test_kafka_fuzz', 'test_kafka_fuzz.c', '../../unit/protocol/generate.c',
    dependencies: [cluster_fuzz_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('cluster_fuzz', executable('test_cluster_fuzz', 'test_fuzz.c', dependencies: [cluster_fuzz_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
endif
