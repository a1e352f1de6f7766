# SPDX-License-Identifier: Apache-2.0
cluster_fuzz_lib = static_library('cluster_fuzz',
  'fuzz.c',
  'workload_admin.c',
  'retry.c',
  'fault_disk.c',
  'fault_memory.c',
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
  'fault_snapshot.c',
  'fault_txn.c',
  'workload_classic.c', 'workload_members.c',
  'workload_share.c',
  'workload_tier.c',
  implicit_include_directories: false, dependencies: [cluster_sim_dep, history_dep], override_options: off_data_path)
cluster_fuzz_dep = declare_dependency(link_with: cluster_fuzz_lib, dependencies: [cluster_sim_dep, history_dep])
if dep_cmocka.found()
  test('cluster_fuzz', executable('test_cluster_fuzz', 'test_fuzz.c', dependencies: [cluster_fuzz_dep, case_dep]), kwargs: sim_test)
endif
