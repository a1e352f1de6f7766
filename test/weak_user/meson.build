# SPDX-License-Identifier: Apache-2.0
weak_user_deps = [cluster_sim_dep, case_dep]
weak_user_lib = static_library('weak_user', 'link.c', 'requests.c', 'settings.c', 'users.c',
  implicit_include_directories: false, dependencies: [cluster_sim_dep, fixture_dep])

test('weak_user', executable('test_weak_user', 'test_simulated.c', link_with: weak_user_lib, dependencies: weak_user_deps),
  kwargs: sim_test + {'suite': ['scale', 'slow']})

# test/cluster/test_memory.py runs it.
weak_user_program = executable('weak_user', 'real_nodes.c', link_with: weak_user_lib, dependencies: weak_user_deps + [dep_ssl])
