# SPDX-License-Identifier: Apache-2.0
test('metadata', executable('test_metadata', files(
  'metadata_case.c',
  'test_leader_balance.c',
  'test_records.c',
  'test_group_config.c',
  'test_history.c',
  'test_image.c',
  'test_reassignment.c',
  'test_placement.c',
  'test_topic_config.c',
  'test_topics.c'),
  c_args: '-DPAGE_PATH="' + meson.project_source_root() / 'docs/reference/topic-configuration.md' + '"',
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [metadata_dep, case_dep]), protocol: 'tap', suite: 'unit')
