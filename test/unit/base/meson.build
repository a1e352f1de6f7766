# SPDX-License-Identifier: Apache-2.0
test('base', executable('test_base',
  'test_checksum.c',
  'test_err.c',
  'test_histogram.c',
  'test_json.c',
  'test_list.c',
  'test_mutant.c',
  'test_parse.c',
  'test_prng.c',
  'test_mpsc_queue.c',
  'test_strbuf.c',
  'test_varint.c',
  dependencies: [base_dep, optimized_case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
