# SPDX-License-Identifier: Apache-2.0
# Shared by pyralog, pyralog-load and pyralog-sim.
cli_common_lib = static_library('cli_common',
  'args.c',
  'completion.c',
  'config_args.c',
  'confirm.c',
  'connect.c',
  'interrupt.c', 'options_file.c',
  'session.c',
  'terminal.c',
  'topic_print.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: [embed_dep, server_dep, client_dep, dep_threads, dep_cjson, dep_math], kwargs: cold_module)
cli_common_dep = declare_dependency(link_with: cli_common_lib, include_directories: includes,
  dependencies: [embed_dep, server_dep, client_dep, dep_threads, dep_cjson, dep_math])
