# SPDX-License-Identifier: Apache-2.0
migrate_deps = [engine_dep, import_dep, schema_remote_dep, librdkafka_dep]
migrate_dep = []
if dep_rdkafka.found()
  migrate_dep = declare_dependency(dependencies: migrate_deps, link_with: static_library('migrate',
    'acls.c',
    'copy.c',
    'groups.c',
    'migration.c',
    'registry.c',
    'schema_ids.c',
    'source.c',
    'topics.c',
    'verify.c',
    implicit_include_directories: false, dependencies: migrate_deps, kwargs: cold_module))
endif
