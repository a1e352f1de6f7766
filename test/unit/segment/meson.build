# SPDX-License-Identifier: Apache-2.0
# The segment tests run once per I/O backend.
segment_tests = files(
  'log_case.c',
  'test_bounds.c',
  'test_compact.c',
  'test_data_writer.c',
  'test_kafka_tools.c',
  'test_log.c',
  'test_scrub.c')
foreach implementation : ['posix', 'sim']
  test('segment_' + implementation, executable('test_segment_' + implementation,
    segment_tests, '../io/backend.c', '../io/backend_' + implementation + '.c',
    dependencies: [segment_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit',
    env: ['PYRALOG_JUDGE=' + meson.project_source_root() / 'test/compat/read_segment.py'])
endforeach
test('segment_crash', executable('test_segment_crash',
  'log_case.c', 'test_crash.c', 'test_damage.c', 'test_read.c',
  dependencies: [segment_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit', timeout: 120)
