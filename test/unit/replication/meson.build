# SPDX-License-Identifier: Apache-2.0
model = static_library('model',
  'model.c',
  'model_config.c',
  'model_reads.c',
  'model_twin.c',
  'model_walk.c',
  dependencies: [replication_dep, fixture_dep])
model_dep = declare_dependency(link_with: model, dependencies: [replication_dep, case_dep])

test('replication', executable('test_replication', files(
  'scripted.c',
  'test_epoch_cache.c',
  'test_install_snapshot.c',
  'test_invalid_messages.c',
  'test_leader.c',
  'test_reconfigure.c',
  'test_peers.c',
  'test_quorum_read.c',
  'test_force_reconfigure.c',
  'test_forgotten_epochs.c',
  'test_rollback_check.c',
  'test_scenarios.c',
  'test_recovering.c',
  'test_voter.c'),
  dependencies: model_dep), protocol: 'tap', suite: 'unit')

test('replication_walk', executable('test_replication_walk',
  'test_walk.c',
  dependencies: model_dep), kwargs: fault_test)
