# SPDX-License-Identifier: Apache-2.0
# Linking every object of the node shows that it needs no feature.
test('node', executable('test_node',
  'test_disk_forecast.c',
  'test_failure_detector.c',
  'test_heartbeat.c',
  'test_identity.c',
  'test_log_map.c',
  link_whole: node_lib, dependencies: [node_dep, case_dep]),
  protocol: 'tap', suite: 'unit')
