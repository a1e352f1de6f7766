# SPDX-License-Identifier: Apache-2.0
cluster_repair_lib = static_library('cluster_repair', 'copies.c', 'damage.c', 'faults.c',
  'operator.c', 'oracle.c', 'profile.c', 'workload.c',
  implicit_include_directories: false, dependencies: [cluster_fuzz_dep, inspect_dep], override_options: off_data_path)
cluster_repair_dep = declare_dependency(link_with: cluster_repair_lib, dependencies: [cluster_fuzz_dep, inspect_dep])
if dep_cmocka.found()
  test('cluster_repair', executable('test_cluster_repair', 'test_repair.c',
    dependencies: [cluster_repair_dep, case_dep]), kwargs: sim_test + {'suite': ['sim', 'slow']})
endif
