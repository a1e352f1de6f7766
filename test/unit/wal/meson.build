# SPDX-License-Identifier: Apache-2.0
# The WAL tests, once per I/O backend.
wal_tests = files(
  'wal_case.c',
  'test_flush.c',
  'test_format.c',
  'test_grow.c',
  'test_inspect.c',
  'test_replay.c',
  'test_prealloc.c',
  'test_dual_copy_file.c',
  'test_wal.c')
foreach implementation : ['posix', 'uring', 'sim']
  test('wal_' + implementation, executable('test_wal_' + implementation,
    wal_tests, '../io/backend.c', '../io/backend_' + implementation + '.c',
    dependencies: [wal_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
endforeach

# Tests that need the simulated disk's fault injection.
test('wal_fault', executable('test_wal_fault', 'test_crash.c', 'test_replay_reader.c',
  dependencies: [wal_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
