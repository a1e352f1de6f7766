# SPDX-License-Identifier: Apache-2.0
test('peer', executable('test_peer',
  'test_failure_detector.c',
  'test_heartbeat.c',
  'test_log_map.c',
  dependencies: [peer_dep, case_dep]),
  protocol: 'tap', suite: 'unit')
