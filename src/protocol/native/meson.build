# SPDX-License-Identifier: Apache-2.0
native_lib = static_library('native', 'arguments.c', 'metadata.c', 'results.c', 'session.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [features_dep], kwargs: module)
native_dep = declare_dependency(link_with: native_lib, include_directories: includes, dependencies: [features_dep])
