# SPDX-License-Identifier: Apache-2.0
# End-to-end tests of the executables.
program_lib = static_library('program', 'program.c', include_directories: [includes, include_directories('..')],
  dependencies: dep_cmocka)
test('commands', executable('test_commands', 'test_commands.c', 'test_compare.c', 'test_config.c', 'test_load.c',
  'test_log.c', 'test_serve.c', 'test_sim.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka, embed_dep]), env: programs_env, depends: programs,
  protocol: 'tap', suite: 'cluster', timeout: 120)
test('kill9', executable('test_kill9', 'test_kill9.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka]), env: programs_env, depends: programs,
  protocol: 'tap', suite: 'cluster', timeout: 120)
# Many simulator seeds. A suite of its own, which also runs under the sanitizers.
test('seeds', executable('test_seeds', 'test_sim_sweep.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka]), env: programs_env, depends: [program_sim],
  protocol: 'tap', suite: 'seeds', timeout: 900, is_parallel: false)
test('docs', python, args: [python_runner, 'docs', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('options', python, args: [python_runner, 'options', meson.project_build_root()], depends: programs + completions,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
