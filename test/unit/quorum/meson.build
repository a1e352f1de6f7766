# SPDX-License-Identifier: Apache-2.0
test('quorum', executable('test_quorum', files(
  'generate.c',
  'test_commit.c',
  'test_config.c',
  'test_epoch.c',
  'test_lease.c',
  'test_log_position.c',
  'test_rank.c',
  'test_sizes.c',
  'test_joint.c',
  'test_theorems.c',
  'test_votes.c'),
  c_args: '-DRECOVERY_PAGE="@0@"'.format(meson.project_source_root() / 'docs/reference/recovery.md'),
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [quorum_dep, optimized_case_dep]), protocol: 'tap', suite: 'unit')
