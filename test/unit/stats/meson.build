# SPDX-License-Identifier: Apache-2.0
test('stats', executable('test_stats', 'test_snapshot.c',
  dependencies: [stats_dep, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
