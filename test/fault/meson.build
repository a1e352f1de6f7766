# SPDX-License-Identifier: Apache-2.0
# Fault injection tests: crashes, I/O errors and corruption, mostly on the simulated disk.
shard_case = static_library('shard_case', 'override.c', 'replica_case.c', 'replica_sweep.c', 'shard_case.c',
  c_args: '-ftree-vectorize', dependencies: [partition_dep, sim_dep, fixture_dep])
shard_case_dep = declare_dependency(link_with: shard_case,
  dependencies: [partition_dep, sim_dep, case_dep])

test('crash', executable('test_crash',
  'test_crash_points.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('crash_log', executable('test_crash_log',
  'test_crash_log.c',
  dependencies: [shard_case_dep, inspect_dep]), kwargs: fault_test)

test('bypass', executable('test_bypass',
  'test_bypass.c',
  dependencies: [shard_case_dep, inspect_dep]), kwargs: fault_test)

test('replica', executable('test_replica',
  'test_replica.c',
  'test_replica_guards.c',
  'test_replica_messages.c',
  'test_replica_observers.c',
  'test_replica_turns.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_reconfigure', executable('test_replica_reconfigure',
  'test_replica_reconfigure.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_validate', executable('test_replica_validate',
  'test_replica_validate.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_repair', executable('test_replica_repair',
  'repair_case.c',
  'test_replica_loss.c',
  'test_replica_repair.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_peer_acks', executable('test_replica_peer_acks',
  'test_replica_peer_acks.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_lost_tail', executable('test_replica_lost_tail',
  'test_replica_lost_tail.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_log_start', executable('test_replica_log_start',
  'test_replica_log_start.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('replica_compaction', executable('test_replica_compaction',
  'compaction_case.c',
  'test_replica_compaction.c',
  'test_replica_copy.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('fault', executable('test_fault',
  'test_failing.c',
  'test_full.c',
  'test_shortage.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('reshard', executable('test_reshard',
  'test_reshard.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('damage', executable('test_damage',
  'test_damage.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('wal_holes', executable('test_wal_holes',
  'test_replica_holes.c',
  'test_wal_holes.c',
  dependencies: shard_case_dep), kwargs: fault_test)

test('threads', executable('test_threads',
  'test_threads.c',
  dependencies: [embed_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['fault', 'threads'])

test('full_disk', executable('test_full_real',
  'test_full_real.c',
  dependencies: [embed_dep, case_dep]), protocol: 'tap', suite: 'fault')

test('crash_kv', executable('test_crash_kv',
  'test_crash_kv.c',
  dependencies: [shard_case_dep, kv_dep]), kwargs: fault_test)
