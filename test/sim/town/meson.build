# SPDX-License-Identifier: Apache-2.0
# Whole nodes in one process, and storms over them.
town_lib = static_library('town', 'town.c', 'town_links.c',
  implicit_include_directories: false, dependencies: [node_dep, sim_dep])
town_dep = declare_dependency(link_with: town_lib, dependencies: [node_dep, sim_dep])
storm_lib = static_library('storm',
  'storm.c',
  'storm_admins.c',
  'storm_calls.c',
  'storm_disks.c',
  'storm_haste.c',
  'storm_judge.c',
  'storm_model.c',
  'storm_moves.c',
  'storm_ruin.c',
  'storm_writers.c',
  implicit_include_directories: false, dependencies: town_dep)
storm_dep = declare_dependency(link_with: storm_lib, dependencies: town_dep)
executable('storm', 'storm_main.c', dependencies: storm_dep)
if dep_cmocka.found()
  test('groups', executable('test_groups', 'readers.c', 'test_groups.c', 'test_strangers.c', 'test_waits.c',
    dependencies: [town_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('town', executable('test_town', 'asking.c', 'test_town.c', 'test_haste.c', 'test_metadata.c', 'test_moves.c',
    dependencies: [town_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
  test('storm', executable('test_storm', 'test_storm.c', dependencies: [storm_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
endif
