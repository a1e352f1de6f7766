# SPDX-License-Identifier: Apache-2.0
# The virtual tables are compiled twice. The library calls the SQLite that it links against (SQLITE_CORE). The
# extension links against none, and calls the SQLite of the program that loads it.
sql_vtab_sources = files('advisor.c', 'bytecode.c', 'bytecode_functions.c', 'bytecode_origins.c', 'columns.c', 'decode.c',
  'fields.c', 'join.c', 'starts.c', 'table.c', 'text.c', 'time_checks.c', 'times.c', 'topic.c', 'vtab.c')
sql_lib = static_library('sql', dep_sqlite.found() ? sql_vtab_sources + files('prepare.c', 'session.c', 'time_comparisons.c') :
  'unavailable.c',
  c_args: '-DSQLITE_CORE', dependencies: [client_dep, embed_dep, schema_client_dep, dep_sqlite], kwargs: module)
sql_dep = declare_dependency(link_with: sql_lib, dependencies: [client_dep, embed_dep, schema_client_dep, dep_sqlite])
