# SPDX-License-Identifier: Apache-2.0
test_transport = executable('test_transport', files(
  'raw_socket.c',
  'endpoint.c',
  'test_address.c',
  'test_frame_reader.c',
  'test_lanes.c',
  'test_nodes.c',
  'test_send_queue.c',
  'test_poller.c',
  'test_buffer_pool.c',
  'test_stress.c',
  'test_transport.c'),
  dependencies: [base_dep, io_dep, transport_dep, case_dep, dep_threads])

# Run the same tests with each stream backend.
foreach carrier : ['nng', 'socket']
  test('transport_' + carrier, test_transport, env: {'PYRALOG_TEST_CARRIER': carrier},
    protocol: 'tap', suite: ['unit', 'threads'])
endforeach

test('nng_start', executable('test_nng_start', 'test_nng_start.c',
    dependencies: [base_dep, io_dep, transport_dep, case_dep, dep_threads]),
  protocol: 'tap', suite: ['unit', 'threads'])
