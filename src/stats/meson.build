# SPDX-License-Identifier: Apache-2.0
stats_lib = static_library('stats', 'history.c', 'metrics.c', 'report.c', 'snapshot.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, io_dep], kwargs: module)
stats_dep = declare_dependency(link_with: stats_lib, include_directories: includes, dependencies: [base_dep, io_dep])
