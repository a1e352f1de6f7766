# SPDX-License-Identifier: Apache-2.0
paper = static_library('paper',
  'paper.c',
  'paper_config.c',
  'paper_reads.c',
  'paper_twin.c',
  'paper_walk.c',
  dependencies: [replication_dep, case_dep])
paper_dep = declare_dependency(link_with: paper, dependencies: [replication_dep, case_dep])

test('replication', executable('test_replication', files(
  'scripted.c',
  'test_conditions.c',
  'test_epochs.c',
  'test_head.c',
  'test_members.c',
  'test_peers.c',
  'test_producers.c',
  'test_reads.c',
  'test_bury.c',
  'test_recall.c',
  'test_scenarios.c',
  'test_suspect.c',
  'test_voter.c'),
  dependencies: paper_dep), protocol: 'tap', suite: 'unit', timeout: 120)

# Twenty seconds of walks through all weathers: not in the inner loop.
test('replication_walk', executable('test_replication_walk',
  'test_walk.c',
  dependencies: paper_dep), protocol: 'tap', suite: 'fault', timeout: 600)
