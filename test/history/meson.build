# SPDX-License-Identifier: Apache-2.0
# The checks for table histories, and the workload that produces them.
history_includes = [includes, include_directories('..')]
history_lib = static_library('history', 'history.c', 'linearizable.c', 'versions.c', 'workload.c',
  implicit_include_directories: false, include_directories: history_includes, dependencies: base_dep)
history_dep = declare_dependency(link_with: history_lib, include_directories: history_includes, dependencies: base_dep)
program_check_history = executable('check_history', 'main.c', dependencies: history_dep)
