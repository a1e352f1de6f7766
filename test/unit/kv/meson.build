# SPDX-License-Identifier: Apache-2.0
test('kv', executable('test_kv', files(
  'test_engine.c',
  'test_field.c',
  'test_skiplist.c',
  'test_ordered_index.c',
  'test_pending.c',
  'test_replay.c',
  'test_local_table.c',
  'test_table.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [kv_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('kv_readers', executable('test_kv_readers', files('test_readers.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [kv_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('kv_snapshot', executable('test_kv_snapshot', files('test_snapshot.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [kv_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('kv_values', executable('test_kv_values', files('test_values.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [kv_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('kv_defragment', executable('test_kv_defragment', files('test_defragment.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [kv_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
