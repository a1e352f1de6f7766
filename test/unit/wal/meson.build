# SPDX-License-Identifier: Apache-2.0
# The WAL tests, once per I/O backend.
wal_tests = static_library('wal_tests',
  'wal_case.c',
  'test_check.c',
  'test_compress.c',
  'test_flush.c',
  'test_format.c',
  'test_grow.c',
  'test_holes.c',
  'test_inspect.c',
  'test_replay.c',
  'test_dual_copy_file.c',
  'test_wal.c',
  dependencies: [wal_dep, unoptimized_dep])
foreach implementation : ['posix', 'uring', 'sim']
  test('wal_' + implementation, executable('test_wal_' + implementation,
    link_whole: [wal_tests, backend_libs[implementation]],
    dependencies: [wal_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
endforeach

# Tests that need the simulated disk's fault injection.
test('wal_fault', executable('test_wal_fault', 'test_crash.c', 'test_io_errors.c', 'test_replay_reader.c', 'wal_case.c',
  link_whole: backend_libs['sim'],
  dependencies: [wal_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
