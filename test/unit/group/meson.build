# SPDX-License-Identifier: Apache-2.0
test('group', executable('test_group', files(
  'test_classic.c', 'test_membership.c', 'test_offsets.c'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [group_dep, case_dep]), protocol: 'tap', suite: 'unit')
