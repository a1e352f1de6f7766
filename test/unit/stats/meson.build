# SPDX-License-Identifier: Apache-2.0
test('stats', executable('test_stats', 'test_node_status.c', 'test_report.c', 'test_snapshot.c',
  dependencies: [stats_dep, dep_cjson, case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('stats_docgen', python, protocol: 'tap', suite: 'unit',
  args: [files('docgen.py'), 'check', executable('metrics_docgen', 'metrics_docgen.c', dependencies: stats_dep)])
