# SPDX-License-Identifier: Apache-2.0
# pyralog-sim: runs both simulators over one seed or many.
sim_runner_lib = static_library('sim_runner', embed_commit,
  'options.c',
  'report.c',
  'resume.c',
  'seed_options.c',
  'single_seed.c',
  'sweep.c',
  'totals.c',
  'workers.c',
  implicit_include_directories: false, dependencies: [load_dep, config_dep, replica_sim_dep, cluster_repair_dep],
  gnu_symbol_visibility: 'hidden', override_options: off_data_path)
sim_runner_dep = declare_dependency(link_with: sim_runner_lib,
  dependencies: [load_dep, config_dep, replica_sim_dep, cluster_repair_dep])
sim_runner_main = files('main.c')
if dep_cmocka.found()
  test('sim_runner', executable('test_sim_runner', 'test_resume.c', 'test_seed_options.c',
    dependencies: [sim_runner_dep, case_dep]), protocol: 'tap', suite: 'unit')
endif
