# SPDX-License-Identifier: Apache-2.0
wal_lib = static_library('wal',
  'checkpoint.c',
  'files.c',
  'flush.c',
  'format.c',
  'buffered_append.c',
  'inspect.c',
  'open.c',
  'replay.c',
  'prealloc.c',
  'sync.c',
  'dual_copy_file.c',
  'wal.c',
  'replay_reader.c',
  include_directories: includes, dependencies: [base_dep, io_dep], pic: true,
  gnu_symbol_visibility: 'hidden')
wal_dep = declare_dependency(link_with: wal_lib, include_directories: includes,
  dependencies: [base_dep, io_dep])
