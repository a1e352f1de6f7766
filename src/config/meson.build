# SPDX-License-Identifier: Apache-2.0
config_lib = static_library('config', files(
  'items.c',
  'keys.c',
  'listeners.c',
  'nodes.c',
  'override.c',
  'docgen.c',
  'document.c',
  'errors.c',
  'read.c',
  'validate.c',
  'validate_node.c',
  'value.c'), implicit_include_directories: false, include_directories: includes,
  dependencies: base_dep, kwargs: cold_module)
config_dep = declare_dependency(link_with: config_lib, include_directories: includes,
  dependencies: base_dep)
