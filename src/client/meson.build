# SPDX-License-Identifier: Apache-2.0
client_deps = [record_dep, assign_dep, wire_dep, transport_dep, io_dep, trace_dep, kv_dep, dep_threads]

# The fuzzers replace functions of these files at link time, so they must not be compiled in one unit with their callers.
client_requests_lib = static_library('client_requests', 'metadata.c', 'request.c',
  include_directories: includes, dependencies: client_deps, gnu_symbol_visibility: 'hidden')

client_lib = static_library('client',
  'api.c',
  'client.c',
  'connections.c',
  'logger.c',
  'login.c',
  'pages.c',
  'profile.c',
  'relay.c',
  'response.c',
  'route.c',
  'waiter.c',
  'admin/access.c',
  'admin/call.c',
  'admin/groups.c',
  'admin/list_offsets.c',
  'admin/replicas.c',
  'admin/slow_queries.c',
  'admin/topics.c',
  'consumer/assign.c',
  'consumer/consumer.c',
  'consumer/consumer_commit.c',
  'consumer/consumer_group.c',
  'consumer/epoch_history.c',
  'consumer/fetcher.c',
  'consumer/group_commit.c',
  'consumer/group_leader.c',
  'consumer/group_member.c',
  'consumer/group_rebalance.c',
  'consumer/poll.c',
  'producer/accumulator.c',
  'producer/opening.c',
  'producer/partition_producer.c',
  'producer/producer.c',
  'table/held.c',
  'table/read.c',
  'table/served.c',
  'table/watch.c',
  'table/write.c',
  objects: client_requests_lib.extract_all_objects(recursive: false),
  include_directories: includes, dependencies: client_deps, kwargs: module)
client_dep = declare_dependency(link_with: client_lib, include_directories: includes, dependencies: client_deps)

# Only the programs have this, because it needs libcurl.
client_http_dep = declare_dependency(dependencies: client_dep, link_with: static_library('client_http', 'http_auth.c',
  implicit_include_directories: false, dependencies: client_dep, kwargs: cold_module))
