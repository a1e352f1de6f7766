# SPDX-License-Identifier: Apache-2.0
test('share', executable('test_share', 'test_partition.c',
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [share_dep, case_dep]), protocol: 'tap', suite: 'unit')
