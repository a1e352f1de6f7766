# SPDX-License-Identifier: Apache-2.0
inspect_deps = [engine_dep, kv_dep, node_dep]
inspect_dep = declare_dependency(dependencies: inspect_deps, link_with: static_library('inspect',
  'compare.c',
  'compare_keys.c',
  'cursor.c',
  'verify.c',
  implicit_include_directories: false, dependencies: inspect_deps, kwargs: cold_module))
