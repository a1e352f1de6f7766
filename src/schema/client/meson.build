# SPDX-License-Identifier: Apache-2.0
schema_client_lib = static_library('schema_client', 'decoder.c',
  implicit_include_directories: false, dependencies: [schema_codec_dep, client_dep], kwargs: module)
schema_client_dep = declare_dependency(link_with: schema_client_lib, dependencies: [schema_codec_dep, client_dep])

# Only the programs have these.
schema_remote_dep = declare_dependency(dependencies: [schema_client_dep, client_http_dep], link_with: static_library('schema_remote',
  'documents.c', 'remote.c', implicit_include_directories: false, dependencies: [schema_client_dep, client_http_dep], kwargs: cold_module))
