# SPDX-License-Identifier: Apache-2.0
deploy_deps = [engine_dep, schema_remote_dep, schema_parse_dep]
deploy_dep = declare_dependency(dependencies: deploy_deps, link_with: static_library('deploy',
  'apply.c',
  'read_access.c',
  'read_schemas.c',
  'read_topics.c',
  'reader.c',
  implicit_include_directories: false, dependencies: deploy_deps, kwargs: cold_module))
