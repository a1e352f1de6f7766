# SPDX-License-Identifier: Apache-2.0
# End-to-end tests of the executables.
program_lib = static_library('program', 'program.c', dependencies: unoptimized_dep)
test('commands', executable('test_commands', 'test_commands.c', 'test_compare.c', 'test_config.c', 'test_load.c',
  'test_log.c', 'test_serve.c', 'test_sim.c', 'test_sql_store.c', link_with: program_lib, dependencies: [base_dep, case_dep, embed_dep]),
  depends: programs, suite: ['cluster', 'slow'], kwargs: cluster_test + {'priority': 2})
test('kill9', executable('test_kill9', 'test_kill9.c', link_with: program_lib, dependencies: [base_dep, case_dep]),
  depends: programs, suite: ['cluster', 'random'], kwargs: cluster_test)
test('seeds', executable('test_seeds', 'test_sim_sweep.c', link_with: program_lib, dependencies: [base_dep, case_dep]),
  depends: program_sim, env: fast_malloc, protocol: 'tap', suite: ['scale', 'slow'])

# As in test/cluster, the lists are the cases that the default suite runs.
foreach name, cases : {
  'docs': ['Docs.test_getting_started', 'Docs.test_tiered_storage'],
  'options': ['Options.test_delimiters', 'Options.test_offsets', 'Options.test_tombstone']}
  test(name, python, args: [python_runner, name], depends: programs + completions + [pyralog_shared],
    env: in_memory + {'PYRALOG_SHORT_CASES': ' '.join(cases)}, suite: 'cluster', kwargs: cluster_test)
endforeach
test('recipes', python, args: [python_runner, 'recipes'], depends: programs + [pyralog_shared], env: in_memory,
  suite: ['cluster', 'slow', 'nightly'], kwargs: cluster_test)
