# SPDX-License-Identifier: Apache-2.0
admin_deps = [client_http_dep, config_dep, metadata_dep, quorum_dep, stats_dep, dep_cjson]
admin_lib = static_library('admin',
  'acl_rule.c',
  'describe.c',
  'format.c',
  'forwarders.c',
  'group_reset.c',
  'group_rewind.c',
  'health/consumers.c',
  'health/delays.c',
  'health/diagnosis.c',
  'health/durability.c',
  'health/findings.c',
  'health/nodes.c',
  'health/partitions.c',
  'health/readings.c',
  'health/remedies.c',
  'health/uploads.c',
  'listing.c',
  'rates.c',
  'redrive.c',
  'snapshot.c',
  'topic_json.c',
  'transactions.c',
  'user_state.c',
  'users.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: admin_deps, kwargs: cold_module)
admin_dep = declare_dependency(link_with: admin_lib, include_directories: includes, dependencies: admin_deps)

# What the engines in the subdirectories share. Each engine is a library of its own, which a node does not link.
engine_dep = declare_dependency(dependencies: admin_dep, link_with: static_library('engine', 'engine.c', 'txn_cut.c',
  implicit_include_directories: false, dependencies: admin_dep, kwargs: cold_module))
