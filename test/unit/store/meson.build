# SPDX-License-Identifier: Apache-2.0
store_tests = executable('test_store', 'test_store.c', dependencies: [store_dep, case_dep])
test('store', store_tests, protocol: 'tap', suite: ['unit', 'threads'])
