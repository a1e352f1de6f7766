# SPDX-License-Identifier: Apache-2.0
coordinator_lib = static_library('coordinator', 'host.c',
  include_directories: includes, implicit_include_directories: false, dependencies: node_dep, kwargs: module)
coordinator_dep = declare_dependency(link_with: coordinator_lib, dependencies: node_dep)
