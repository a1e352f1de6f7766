# SPDX-License-Identifier: Apache-2.0
test('trace', executable('test_trace', 'test_trace.c', dependencies: [trace_dep, case_dep, dep_cjson]),
  protocol: 'tap', suite: 'unit')
