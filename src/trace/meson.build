# SPDX-License-Identifier: Apache-2.0
trace_lib = static_library('trace', 'query_log.c', 'slow_log.c', 'trace.c', include_directories: includes,
  implicit_include_directories: false, dependencies: [base_dep, io_dep, wire_dep], kwargs: module)
trace_dep = declare_dependency(link_with: trace_lib, include_directories: includes, dependencies: [base_dep, io_dep, wire_dep])
