# SPDX-License-Identifier: Apache-2.0
table_feature_lib = static_library('table_feature',
  'memory.c', 'host/evicted_values.c', 'host/feature.c', 'host/pinned_reads.c', 'host/read.c', 'host/snapshot.c', 'host/table.c',
  'host/write.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [node_dep], kwargs: module)
table_feature_dep = declare_dependency(link_with: table_feature_lib, dependencies: [node_dep])
