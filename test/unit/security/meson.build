# SPDX-License-Identifier: Apache-2.0
test('security', executable('test_security', 'test_access.c', 'test_pacer.c', 'test_scram.c',
  implicit_include_directories: false, dependencies: [security_dep, case_dep]), protocol: 'tap', suite: 'unit')
