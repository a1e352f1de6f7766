# SPDX-License-Identifier: Apache-2.0
# Whole clusters in one process: the simulator's heart, a program to run seeds by hand, and a test.
world_lib = static_library('world',
  'world.c',
  'world_clients.c',
  'world_disk.c',
  'world_faults.c',
  'world_fold.c',
  'world_haste.c',
  'world_helix.c',
  'world_history.c',
  'world_image.c',
  'world_judge.c',
  'world_members.c',
  'world_network.c',
  'world_node.c',
  'world_options.c',
  'world_producers.c',
  'world_promises.c',
  'world_read.c',
  'world_reads.c',
  'world_rest.c',
  'world_rollback.c',
  'world_table.c',
  'world_wire.c',
  implicit_include_directories: false,
  dependencies: [kv_dep, letter_dep, partition_dep, replication_dep, sim_dep])
world_dep = declare_dependency(link_with: world_lib,
  dependencies: [kv_dep, letter_dep, partition_dep, replication_dep, sim_dep])
executable('world', 'world_main.c', dependencies: world_dep)
if dep_cmocka.found()
  test('world', executable('test_world', 'test_world.c', dependencies: [world_dep, case_dep]),
    protocol: 'tap', suite: 'sim', timeout: 600)
endif
