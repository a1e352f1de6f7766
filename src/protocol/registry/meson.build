# SPDX-License-Identifier: Apache-2.0
schema_registry_deps = [http_dep, node_dep, embed_dep, schema_parse_dep]
schema_registry_dep = declare_dependency(dependencies: schema_registry_deps, link_with: static_library('schema_registry',
  'compiler.c', 'delete.c', 'owners.c', 'read.c', 'referrers.c', 'register.c', 'routes.c', 'settings.c', 'storage.c', 'versions.c',
  implicit_include_directories: false, dependencies: schema_registry_deps, kwargs: cold_module))
