# SPDX-License-Identifier: Apache-2.0
transport_lib = static_library('transport',
  'address.c',
  'connection.c',
  'frame_reader.c',
  'housekeeper.c',
  'listener.c',
  'send_queue.c',
  'peers.c',
  'poller.c',
  'buffer_pool.c',
  'socket_address.c',
  'socket_dial.c',
  'socket_memory.c',
  'socket_stream.c',
  'stream.c',
  'tls_stream.c',
  'transport.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, io_dep, security_dep, dep_threads], kwargs: module)
# A separate library, so that libpyralog can link nng_stub.c instead.
transport_nng_lib = static_library('transport_nng', 'http_client.c', 'nng_stream.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, io_dep, security_dep, dep_nng, dep_curl_on_demand],
  link_with: transport_lib, kwargs: module)
transport_no_nng_lib = static_library('transport_no_nng', 'nng_stub.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, io_dep], kwargs: module)
transport_dep = declare_dependency(link_with: [transport_lib, transport_nng_lib], include_directories: includes,
  dependencies: [base_dep, io_dep, security_dep, dep_threads, dep_nng])
