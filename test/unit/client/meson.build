# SPDX-License-Identifier: Apache-2.0
test('client', executable('test_client',
  'fake_node.c',
  'test_assignors.c', 'test_client.c', 'test_consumer_protocol.c', 'test_epoch_history.c',
  dependencies: [client_dep, partition_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_program', executable('test_client_program',
  'fake_node.c',
  'test_api.c',
  dependencies: [client_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_guest', executable('test_client_guest', 'test_host_process.c',
  dependencies: [client_dep, case_dep, dep_threads]), protocol: 'tap', suite: 'unit')
