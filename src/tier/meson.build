# SPDX-License-Identifier: Apache-2.0
tier_lib = static_library('tier', 'index.c', 'txn_summary.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, record_dep], kwargs: module)
tier_dep = declare_dependency(link_with: tier_lib, include_directories: includes, dependencies: [base_dep, record_dep])

tier_feature_lib = static_library('tier_feature',
  'host/attach.c', 'host/binding.c', 'host/cache.c', 'host/cache_load.c', 'host/cache_pool.c', 'host/collect.c', 'host/feature.c',
  'host/key_scan.c', 'host/object_builder.c', 'host/owner.c', 'host/purge.c', 'host/read.c', 'host/retention.c', 'host/round.c', 'host/tier.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [tier_dep, node_dep], kwargs: module)
tier_feature_dep = declare_dependency(link_with: tier_feature_lib, dependencies: [tier_dep, node_dep])
