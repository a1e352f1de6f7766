# SPDX-License-Identifier: Apache-2.0
# The shared I/O tests, once per backend. Backends with threads are also in the `threads` suite, which runs under the
# thread sanitizer.
backend_tests = files('backend.c', 'test_files.c', 'test_loop.c')
backend_tests_of = {
  'posix': files('backend_posix.c', 'test_flush.c', 'test_real.c', 'test_timers.c'),
  'uring': files('backend_uring.c', 'test_flush.c', 'test_real.c', 'test_uring.c'),
  'sim': files('backend_sim.c'),
}
foreach implementation, extra : backend_tests_of
  test('io_' + implementation, executable('test_io_' + implementation,
    backend_tests, extra, dependencies: [base_dep, io_dep, sim_dep, case_dep, dep_threads, dep_uring]),
    protocol: 'tap', suite: implementation == 'sim' ? ['unit'] : ['unit', 'threads'])
endforeach
test('region', executable('test_region', 'test_region.c', dependencies: [sim_dep, case_dep]), protocol: 'tap', suite: 'unit')
test('usage', executable('test_usage', 'test_usage.c', dependencies: [io_dep, case_dep]), protocol: 'tap',
  suite: ['unit', 'threads'])
