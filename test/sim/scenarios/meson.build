# SPDX-License-Identifier: Apache-2.0
# The test programs, and their files.
scenarios = {
  'cluster_sim': ['node/test_cluster.c', 'node/test_full_disk.c', 'node/test_cluster_clock.c', 'node/test_relaxed_ack.c',
    'node/test_metadata.c', 'node/test_reassign.c', 'node/test_trickle.c', 'kafka/test_kafka_rules.c'],
  'leaders': ['node/test_failover.c', 'node/test_leaders.c', 'node/test_node_heartbeat.c'],
  'disk_budget_sim': ['node/test_disk_budget.c'],
  'data_dir': ['node/test_lost_dir.c', 'node/test_power_cut.c'],
  'snapshots': ['node/test_snapshots.c'],
  'lost_disks': ['node/test_lost_disks.c'],
  'large_batches': ['node/test_large_batches.c'],
  'healing': ['node/test_healing.c'],
  'loss': ['node/loss_fixture.c', 'node/loss_workload.c', 'node/test_loss.c', 'node/test_loss_transactions.c', 'node/test_repeated_damage.c'],
  'damage_matrix': ['node/damage_fixture.c', 'node/test_damage_matrix.c', 'node/test_lost_partition.c', 'node/test_lost_wal.c', 'node/test_mirror.c',
    'node/shared_loss_fixture.c', 'node/test_salvage.c',
    'node/test_shared_loss.c', 'node/test_shared_loss_new_disk.c', 'node/test_shared_loss_transactions.c',
    'node/test_wal_dir.c'],
  'many_partitions': ['node/test_many_partitions.c'],
  'large_cluster': ['node/test_add_nodes.c', 'node/test_large_cluster.c'],
  'admin': ['node/test_admin.c', 'node/test_feature_level.c', 'node/test_leader_call.c', 'kafka/test_kafka_admin.c'],
  'access': ['node/access_fixture.c', 'node/test_access.c', 'node/test_access_rights.c'],
  'service': ['node/test_service.c', 'node/test_isolation.c', 'node/test_background.c', 'node/test_features.c',
    'node/test_producer_memory.c', 'node/test_segment_memory.c',
    'node/test_memory.c', 'node/test_catch_up_memory.c'],

  'kafka_metadata': ['kafka/test_kafka_metadata.c'],
  'kafka_cluster': ['kafka/test_kafka_cluster.c'],
  'kafka_records': ['kafka/test_kafka_records.c'],
  'kafka_fuzz': ['kafka/test_kafka_fuzz.c'],

  'groups': ['group/test_groups.c', 'group/test_group_fuzz.c', 'group/test_time_lag.c', 'node/test_long_poll.c'],
  'kafka_group_apis': ['group/test_kafka_groups.c'],
  'coordinator_memory': ['group/test_coordinator_memory.c'],
  'group_invariants': ['group/test_group_invariants.c'],

  'share_invariants': ['share/test_share_invariants.c'],

  'txn_host': ['txn/test_txn_host.c', 'txn/test_txn_partition.c'],
  'kafka_transactions': ['txn/test_kafka_transactions.c'],
  'transactions_sim': ['txn/test_transactions.c'],

  'table_host': ['table/table_fixture.c', 'table/test_table_host.c', 'table/test_table_sharing.c', 'table/test_table_storage.c',
    'table/test_table_transactions.c', 'table/test_schema_validation.c'],

  'tier_upload': ['tier/test_tier_upload.c'],
  'tier_read': ['tier/test_tier_read.c'],
  'tier_attach': ['tier/test_tier_attach.c'],
  'tier_faults': ['tier/test_tier_faults.c'],
}
slow_scenarios = {
  'healing': ['sim', 'slow'],
  'large_cluster': ['sim', 'slow'],
  'many_partitions': ['scale', 'slow'],
  'tier_attach': ['sim', 'slow'],
  'tier_faults': ['sim', 'slow'],
}

scenario_programs = []
foreach name, sources : scenarios
  program = executable('test_' + name, sources, implicit_include_directories: false,
    dependencies: [cluster_clients_dep, cluster_fuzz_dep, case_dep, inspect_dep])
  test(name, program, kwargs: sim_test + (name in slow_scenarios ? {'suite': slow_scenarios[name]} : {}))
  scenario_programs += program
endforeach

test('task_scopes', python, args: [files('test_task_scopes.py'), meson.current_build_dir()], depends: scenario_programs,
  kwargs: sim_test + {'suite': ['sim', 'slow']})

# The sanitizers replace memcpy themselves.
counts_copies = not has_sanitizer
test('costs', executable('test_costs', 'node/test_costs.c',
  c_args: ['-DCOSTS_TABLE="@0@"'.format(meson.current_source_dir() / 'node/costs.txt'),
    '-DCOUNTS_COPIES=@0@'.format(counts_copies.to_int())],
  link_args: counts_copies ? ['-Wl,--wrap=memcpy'] : [],
  dependencies: [cluster_clients_dep, optimized_case_dep]), kwargs: sim_test)
