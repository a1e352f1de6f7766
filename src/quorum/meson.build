# SPDX-License-Identifier: Apache-2.0
quorum_lib = static_library('quorum',
  'commit.c',
  'config.c',
  'epoch.c',
  'lease.c',
  'log_position.c',
  'sizes.c',
  'joint.c',
  'votes.c',
  include_directories: includes, implicit_include_directories: false, dependencies: base_dep, kwargs: module)
quorum_dep = declare_dependency(link_with: quorum_lib, include_directories: includes, dependencies: base_dep)
