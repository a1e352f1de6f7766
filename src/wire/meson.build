# SPDX-License-Identifier: Apache-2.0
wire_lib = static_library('wire',
  'decode.c',
  'encode.c',
  'frame.c',
  'schema.c',
  'text.c',
  'topic_config.c',
  'topic_row.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, record_dep], kwargs: module)
wire_dep = declare_dependency(link_with: wire_lib, include_directories: includes, dependencies: [base_dep, record_dep])
