# SPDX-License-Identifier: Apache-2.0
rebalance_deps = [engine_dep, partition_dep]
rebalance_dep = declare_dependency(dependencies: rebalance_deps, link_with: static_library('rebalance',
  'execute.c',
  'plan.c',
  'transfer.c',
  implicit_include_directories: false, dependencies: rebalance_deps, kwargs: cold_module))
