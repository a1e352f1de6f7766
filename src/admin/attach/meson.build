# SPDX-License-Identifier: Apache-2.0
attach_deps = [engine_dep, import_dep, objstore_dep, tier_dep]
attach_dep = declare_dependency(dependencies: attach_deps, link_with: static_library('attach',
  'attach.c',
  'hide.c',
  'saved_topics.c',
  'scan.c',
  implicit_include_directories: false, dependencies: attach_deps, kwargs: cold_module))
