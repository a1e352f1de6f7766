# SPDX-License-Identifier: Apache-2.0
monitor_feature_lib = static_library('monitor_feature',
  'host/collect_stats.c', 'host/feature.c', 'host/memory_holders.c', 'host/status.c',
  dependencies: node_dep, kwargs: module)
monitor_feature_dep = declare_dependency(link_with: monitor_feature_lib, dependencies: node_dep)
