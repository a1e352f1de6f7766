# SPDX-License-Identifier: Apache-2.0
assign_lib = static_library('assign', 'assignors.c', 'consumer_protocol.c',
  include_directories: includes, implicit_include_directories: false, dependencies: base_dep, kwargs: module)
assign_dep = declare_dependency(link_with: assign_lib, include_directories: includes, dependencies: base_dep)
