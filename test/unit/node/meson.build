# SPDX-License-Identifier: Apache-2.0
test('node', executable('test_node',
  'test_identity.c',
  dependencies: [node_dep, case_dep]),
  protocol: 'tap', suite: 'unit')
