# SPDX-License-Identifier: Apache-2.0
test('client', executable('test_client',
  'fake.c',
  'test_assign.c', 'test_client.c', 'test_subscription.c', 'test_trail.c',
  dependencies: [client_dep, partition_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_program', executable('test_client_program',
  'fake.c',
  'test_program.c',
  dependencies: [client_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_guest', executable('test_client_guest', 'test_guest.c',
  dependencies: [client_dep, case_dep, dep_threads]), protocol: 'tap', suite: 'unit')
