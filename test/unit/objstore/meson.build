# SPDX-License-Identifier: Apache-2.0
objstore_tests = executable('test_objstore', 'test_objstore.c', dependencies: [objstore_dep, case_dep])
test('objstore', objstore_tests, protocol: 'tap', suite: ['unit', 'threads'])
