# SPDX-License-Identifier: Apache-2.0
txn_lib = static_library('txn',
  'table.c',
  'transaction.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: [base_dep, record_dep, io_dep, kv_dep], kwargs: module)
txn_dep = declare_dependency(link_with: txn_lib, include_directories: includes,
  dependencies: [base_dep, record_dep, io_dep, kv_dep])

txn_feature_lib = static_library('txn_feature',
  'host/completion.c', 'host/coordinator.c', 'host/feature.c', 'host/loss.c', 'host/partition.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [txn_dep, coordinator_dep], kwargs: module)
txn_feature_dep = declare_dependency(link_with: txn_feature_lib, dependencies: [txn_dep, coordinator_dep])
