# SPDX-License-Identifier: Apache-2.0
test('assign', executable('test_assign', 'test_assignors.c', dependencies: [assign_dep, optimized_case_dep]),
  protocol: 'tap', suite: 'unit')
