# SPDX-License-Identifier: Apache-2.0
test('load_unit', executable('test_load',
  'test_ack_log.c',
  'test_compare.c',
  'test_kv_mix.c',
  'test_options.c',
  'test_record.c',
  'test_sizes.c',
  'test_stats.c',
  'test_tune_search.c',
  dependencies: [load_dep, case_dep]), protocol: 'tap', suite: 'unit')
