# SPDX-License-Identifier: Apache-2.0
arrow_lib = static_library('arrow', 'builder.c', 'cell.c', 'columns.c', 'export.c', 'learner.c', 'open.c', 'prepare.c', 'reader.c',
  'scan.c', 'source.c', implicit_include_directories: false, dependencies: [client_dep, embed_dep, schema_client_dep], kwargs: module)
arrow_dep = declare_dependency(link_with: arrow_lib, dependencies: [client_dep, embed_dep, schema_client_dep])
