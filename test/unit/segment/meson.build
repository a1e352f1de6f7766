# SPDX-License-Identifier: Apache-2.0
# The segment tests run once per I/O backend.
log_case_lib = static_library('log_case', 'log_case.c', dependencies: [segment_dep, fixture_dep])
segment_tests = static_library('segment_tests',
  'test_bounds.c',
  'test_compact.c',
  'test_data_writer.c',
  'test_kafka_tools.c',
  'test_log.c',
  'test_scrub.c',
  dependencies: [segment_dep, unoptimized_dep])
foreach implementation : ['posix', 'sim']
  test('segment_' + implementation, executable('test_segment_' + implementation,
    link_whole: [segment_tests, backend_libs[implementation]], link_with: log_case_lib,
    dependencies: [segment_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit',
    env: ['PYRALOG_JUDGE=' + meson.project_source_root() / 'test/compat/read_segment.py'])
endforeach
test('segment_crash', executable('test_segment_crash',
  'test_crash.c', 'test_damage.c', 'test_gap.c', 'test_install.c', 'test_jobs.c', 'test_read.c',
  'test_reconstruct.c', 'test_faults.c', 'test_filter.c', 'test_forged.c', 'test_leftovers.c',
  'test_refusals.c', 'gap_case.c',
  link_with: log_case_lib,
  dependencies: [segment_dep, sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
