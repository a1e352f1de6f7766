# SPDX-License-Identifier: Apache-2.0
case_lib = static_library('case', 'case.c', include_directories: [includes, include_directories('..')],
  dependencies: dep_cmocka)
case_dep = declare_dependency(link_whole: case_lib, include_directories: [includes, include_directories('..')],
  dependencies: dep_cmocka)

# Programs that must fail. tools/canary.py checks that the runner and the sanitizers detect that.
executable('fail_always', 'fail_always.c', dependencies: case_dep)
executable('canary', 'canary.c', dependencies: dep_threads)
