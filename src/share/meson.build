# SPDX-License-Identifier: Apache-2.0
share_lib = static_library('share', 'partition.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, io_dep], kwargs: module)
share_dep = declare_dependency(link_with: share_lib, include_directories: includes, dependencies: [base_dep, io_dep])

share_feature_lib = static_library('share_feature',
  'host/dead_letters.c', 'host/feature.c', 'host/fetch.c', 'host/leader.c', 'host/sessions.c', 'host/stored_state.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [share_dep, group_feature_dep], kwargs: module)
share_feature_dep = declare_dependency(link_with: share_feature_lib, dependencies: [share_dep, group_feature_dep])
