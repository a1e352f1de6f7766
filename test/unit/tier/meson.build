# SPDX-License-Identifier: Apache-2.0
test('tier_index', executable('test_tier_index', files('test_index.c', 'test_txn_summary.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [tier_dep, case_dep]), protocol: 'tap', suite: 'unit')
