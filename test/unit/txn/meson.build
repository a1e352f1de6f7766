# SPDX-License-Identifier: Apache-2.0
test('txn', executable('test_txn', files(
  'test_txn.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [txn_dep, case_dep]), protocol: 'tap', suite: 'unit')
