# SPDX-License-Identifier: Apache-2.0
if dep_sqlite.found()
  test('sql_embedded', executable('test_sql', 'test_session.c', 'test_profile.c', dependencies: [sql_dep, case_dep]), protocol: 'tap',
    suite: 'unit')
endif
test('sql_unavailable', executable('test_sql_unavailable', 'test_unavailable.c', '../../../src/sql/unavailable.c',
  dependencies: [base_dep, case_dep]), protocol: 'tap', suite: 'unit')
