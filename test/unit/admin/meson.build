# SPDX-License-Identifier: Apache-2.0
test('admin_engines', executable('test_admin',
  'test_forward.c',
  'test_rebalance_plan.c',
  dep_rdkafka.found() ? 'test_migrate_acls.c' : [],
  dependencies: [forward_window_dep, migrate_dep, rebalance_dep, case_dep]), protocol: 'tap', suite: 'unit')
