# SPDX-License-Identifier: Apache-2.0
# The simulated I/O backend, for tests that need a virtual disk and clock.
sim_lib = static_library('sim',
  'io/file_content.c',
  'io/crash.c',
  'io/damage.c',
  'io/disk.c',
  'io/file_ops.c',
  'io/image.c',
  'io/io.c',
  'io/loop.c',
  'io/object_store.c',
  'io/sweep.c',
  'io/directory.c',
  c_args: cc.get_supported_arguments('-mstringop-strategy=libcall'), # gcc's inline memcpy is slower.
  implicit_include_directories: false, override_options: unity,
  include_directories: [includes, include_directories('..')], dependencies: [base_dep, io_dep])
sim_dep = declare_dependency(link_with: sim_lib,
  include_directories: [includes, include_directories('..')], dependencies: [base_dep, io_dep])
if dep_cmocka.found()
  test('sim', executable('test_sim', 'io/test_disk.c', implicit_include_directories: false,
    dependencies: [sim_dep, case_dep]),
    protocol: 'tap', suite: 'unit')
endif
subdir('replica')
subdir('cluster')
subdir('cluster_fuzz')
subdir('cluster_repair')
if dep_cmocka.found()
  subdir('scenarios')
  subdir('year')
endif
subdir('runner')
