# SPDX-License-Identifier: Apache-2.0
# The replica simulator: the library and its test. pyralog-sim runs seeds by hand.
replica_sim_lib = static_library('replica_sim',
  'sim.c',
  'clients.c',
  'disk.c',
  'faults.c',
  'check_state.c',
  'check_relaxed_ack.c',
  'fault_disjoint_corruption.c',
  'trace.c',
  'check_crash_image.c',
  'check_logs.c',
  'check_offsets.c',
  'fault_reconfigure.c',
  'network.c',
  'node.c',
  'options.c',
  'idempotent_clients.c',
  'check_durability.c',
  'log_reader.c',
  'check_linearizable.c',
  'check_leaks.c',
  'fault_rollback.c',
  'check_kv.c',
  'codec_roundtrip.c',
  implicit_include_directories: false, override_options: unity,
  dependencies: [kv_dep, node_dep, partition_dep, replication_dep, sim_dep])
replica_sim_dep = declare_dependency(link_with: replica_sim_lib,
  dependencies: [kv_dep, node_dep, partition_dep, replication_dep, sim_dep])
if dep_cmocka.found()
  test('replica_sim', executable('test_replica_sim', 'test_sim.c', dependencies: [replica_sim_dep, case_dep]),
    kwargs: sim_test)
endif
