# SPDX-License-Identifier: Apache-2.0
# The cluster simulator (complete nodes in one process) and its fuzzer.
cluster_sim_lib = static_library('cluster_sim', 'check_bucket.c', 'check_views.c', 'cluster.c', 'connection.c', 'kafka_client.c', 'kafka_fuzzer.c', 'member_client.c', 'network.c', 'txn_client.c',
  implicit_include_directories: false, dependencies: [kafka_dep, native_dep, sim_dep])
cluster_sim_dep = declare_dependency(link_with: cluster_sim_lib, dependencies: [kafka_dep, native_dep, sim_dep])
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
  'workload_kafka.c',
  'workload_table.c',
  'check_table.c',
  'workload_txn.c',
  'model_txn.c',
  'check_txn.c',
  'fault_txn.c',
  'workload_members.c',
  'workload_share.c',
  'workload_tier.c',
  implicit_include_directories: false, dependencies: [cluster_sim_dep, history_dep], override_options: off_data_path)
cluster_fuzz_dep = declare_dependency(link_with: cluster_fuzz_lib, dependencies: [cluster_sim_dep, history_dep])
if dep_cmocka.found()
  kafka_generate_lib = static_library('kafka_generate', '../../unit/protocol/generate.c',
    dependencies: [kafka_codec_dep, fixture_dep])
  cluster_clients_lib = static_library('cluster_clients', 'client.c', 'group_clients.c', 'tier_fixture.c',
    dependencies: [cluster_sim_dep, fixture_dep])
  cluster_clients_dep = declare_dependency(link_with: [cluster_clients_lib, kafka_generate_lib], dependencies: cluster_sim_dep)
  test('groups', executable('test_groups', 'test_groups.c', 'test_group_fuzz.c', 'test_long_poll.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('cluster_sim', executable('test_cluster_sim', 'test_cluster.c', 'test_full_disk.c', 'test_cluster_clock.c', 'test_kafka_rules.c', 'test_relaxed_ack.c', 'test_metadata.c', 'test_reassign.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('kafka_group_apis', executable('test_kafka_group_apis', 'test_kafka_groups.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('leaders', executable('test_leaders', 'test_failover.c', 'test_leaders.c', 'test_node_heartbeat.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('healing', executable('test_healing', 'test_healing.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test + {'suite': ['sim', 'slow']})
  test('many_partitions', executable('test_many_partitions', 'test_many_partitions.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test + {'suite': ['scale', 'slow']})
  test('large_cluster', executable('test_large_cluster', 'test_add_nodes.c', 'test_large_cluster.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  # The sanitizers replace memcpy themselves.
  counts_copies = not has_sanitizer
  test('costs', executable('test_costs', 'test_costs.c',
    c_args: ['-DCOSTS_TABLE="@0@"'.format(meson.current_source_dir() / 'costs.txt'),
      '-DCOUNTS_COPIES=@0@'.format(counts_copies.to_int())],
    link_args: counts_copies ? ['-Wl,--wrap=memcpy'] : [],
    dependencies: [cluster_clients_dep, optimized_case_dep]), kwargs: sim_test)
  test('admin', executable('test_admin', 'test_admin.c', 'test_feature_level.c', 'test_leader_call.c', 'test_kafka_admin.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('access', executable('test_access', 'access_fixture.c', 'test_access.c', 'test_access_rights.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('service', executable('test_service', 'test_service.c', 'test_isolation.c', 'test_background.c', 'test_txn_host.c', 'test_txn_partition.c', dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('table_host', executable('test_table_host', 'test_table_host.c', 'test_table_sharing.c', 'test_table_transactions.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('kafka_metadata', executable('test_kafka_metadata', 'test_kafka_metadata.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('kafka_cluster', executable('test_kafka_cluster', 'test_kafka_cluster.c',
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep]), kwargs: sim_test)
  test('kafka_records', executable('test_kafka_records', 'test_kafka_records.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('kafka_transactions', executable('test_kafka_transactions', 'test_kafka_transactions.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('kafka_fuzz', executable('test_kafka_fuzz', 'test_kafka_fuzz.c',
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep]), kwargs: sim_test)
  test('transactions_sim', executable('test_transactions', 'test_transactions.c',
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep]), kwargs: sim_test)
  test('group_invariants', executable('test_group_invariants', 'test_group_invariants.c',
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep]), kwargs: sim_test)
  test('tier_upload', executable('test_tier_upload', 'test_tier_upload.c', dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('tier_read', executable('test_tier_read', 'test_tier_read.c', dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('tier_attach', executable('test_tier_attach', 'test_tier_attach.c',
    dependencies: [cluster_clients_dep, case_dep]), kwargs: sim_test)
  test('tier_faults', executable('test_tier_faults', 'test_tier_faults.c',
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep]), kwargs: sim_test)
  test('cluster_fuzz', executable('test_cluster_fuzz', 'test_fuzz.c', dependencies: [cluster_fuzz_dep, case_dep]), kwargs: sim_test)
endif
