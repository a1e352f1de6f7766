# SPDX-License-Identifier: Apache-2.0
http_lib = static_library('http', 'api.c', 'authorization.c', 'body.c', 'login.c', 'queue.c', 'record_filter.c', 'records.c', 'route.c', 'tables.c',
  'schemas.c', 'sql.c', 'users.c', 'worker.c', include_directories: includes, implicit_include_directories: false, dependencies: [admin_dep, schema_remote_dep],
  kwargs: cold_module)
http_dep = declare_dependency(link_with: http_lib, include_directories: includes, dependencies: [admin_dep, schema_remote_dep])
