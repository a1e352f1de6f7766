# SPDX-License-Identifier: Apache-2.0
profile_deps = [base_dep, io_dep, dep_zlib]
profile_lib = static_library('profile',
  'budget_report.c',
  'cpu.c',
  'flame_graph.c',
  'pprof.c',
  'report.c',
  'resources.c',
  'sampler.c',
  'stacks.c',
  'symbols.c',
  'wait_charts.c',
  include_directories: includes, implicit_include_directories: false, dependencies: profile_deps, kwargs: module)
profile_dep = declare_dependency(link_with: profile_lib, include_directories: includes, dependencies: profile_deps)
