# SPDX-License-Identifier: Apache-2.0
# The shared I/O tests, once per backend. Backends with threads are also in the `threads` suite, which runs under the
# thread sanitizer.
backend_common = static_library('backend', 'backend.c', dependencies: [io_dep, fixture_dep])
backend_libs = {}
foreach implementation : ['posix', 'uring', 'sim']
  backend_libs += {implementation: [backend_common, static_library('backend_' + implementation,
    'backend_' + implementation + '.c', dependencies: [sim_dep, dep_uring, fixture_dep])]}
endforeach

io_tests = static_library('io_tests', 'test_files.c', 'test_loop.c', dependencies: [io_dep, unoptimized_dep])
real_io_tests = static_library('real_io_tests', 'test_flush.c', 'test_real.c', dependencies: [io_dep, unoptimized_dep])
foreach implementation, sources : {'posix': ['test_timers.c'], 'uring': ['test_uring.c'], 'sim': []}
  test('io_' + implementation, executable('test_io_' + implementation, sources,
    link_whole: [io_tests, implementation == 'sim' ? [] : real_io_tests, backend_libs[implementation]],
    dependencies: [base_dep, io_dep, sim_dep, case_dep, dep_threads, dep_uring]),
    protocol: 'tap', suite: implementation == 'sim' ? ['unit'] : ['unit', 'threads'])
endforeach
test('budget', executable('test_budget', 'test_account.c', 'test_budget.c', 'test_memory_parts.c', dependencies: [sim_dep, case_dep]),
  protocol: 'tap', suite: 'unit')
test('mirror', executable('test_mirror', 'test_mirror.c', dependencies: [sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('region', executable('test_region', 'test_region.c', dependencies: [sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('usage', executable('test_usage', 'test_usage.c', dependencies: [io_dep, case_dep]), protocol: 'tap',
  suite: ['unit', 'threads'])
