# SPDX-License-Identifier: Apache-2.0
# Without implicit includes: <assert.h> of a system header must not find base/assert.h.
io_lib = static_library('io',
  'file_posix.c',
  'dir_posix.c',
  'fork_guard.c',
  'io.c',
  'memory.c',
  'mutex.c',
  'usage.c',
  'system.c',
  'loop.c',
  'mailbox.c',
  'job_pool.c',
  'posix.c',
  'process.c',
  'region.c',
  'timers.c',
  'full_io.c',
  'uring.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, dep_threads, dep_uring], pic: true, gnu_symbol_visibility: 'hidden')
io_dep = declare_dependency(link_with: io_lib, include_directories: includes,
  dependencies: [base_dep, dep_threads, dep_uring])
