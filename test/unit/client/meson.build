# SPDX-License-Identifier: Apache-2.0
fake_node_lib = static_library('fake_node', 'fake_node.c', dependencies: [client_dep, fixture_dep])
test('client', executable('test_client',
  'test_client.c', 'test_consumer_protocol.c', 'test_epoch_history.c',
  link_with: fake_node_lib, dependencies: [client_dep, partition_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_program', executable('test_client_program',
  'test_api.c', 'test_event_loop.c', 'test_relay.c',
  link_with: fake_node_lib, dependencies: [client_dep, case_dep, slow_resolver_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('client_guest', executable('test_client_guest', 'test_host_process.c',
  dependencies: [client_dep, case_dep, dep_threads]), protocol: 'tap', suite: 'unit')
