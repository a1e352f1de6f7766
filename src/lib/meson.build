# SPDX-License-Identifier: Apache-2.0
# The installed library: the embedded engine and the cluster client, as a shared object and as a static archive. Both
# export only pyr_* symbols.
library_modules = [base_lib, record_lib, quorum_lib, io_lib, stats_lib, replication_lib, wal_lib, segment_lib, partition_lib,
  kv_lib, embed_lib, wire_lib, security_lib, transport_lib, transport_no_nng_lib, client_lib, profile_lib, trace_lib, sql_lib,
  assign_lib, schema_codec_lib, schema_client_lib, arrow_lib]
library_requires = [dep_uring, dep_lz4, dep_isal, dep_zlib, dep_ssl]
library_flags = ['-pthread', '-lm']
if dep_zstd.found()
  library_requires += dep_zstd
endif
if dep_sqlite.found()
  library_requires += dep_sqlite
endif
if dep_snappy.found()
  library_flags += '-lsnappy'
endif

# The soname changes only if programs that use the stable API must be recompiled (README.md).
pyralog_shared = shared_library('pyralog', link_whole: library_modules,
  dependencies: library_requires + [dep_threads, dep_snappy, dep_math],
  link_args: '-Wl,--version-script=' + meson.current_source_dir() / 'pyralog.map',
  link_depends: 'pyralog.map', soversion: '1', install: true)

# A plain archive would expose every internal symbol to the application. For cross builds, the cross file provides
# objcopy and ar.
pyralog_static = custom_target('pyralog_static', input: library_modules, output: 'libpyralog.a',
  command: [find_program('join.sh'), '@OUTPUT@', '@INPUT@', '--', cc.cmd_array()],
  env: {'OBJCOPY': find_program('objcopy').full_path(), 'AR': find_program('ar').full_path()},
  build_by_default: true, install: true, install_dir: get_option('libdir'))
alias_target('library', pyralog_shared, pyralog_static)

# The SQLite extension. It stays mapped after dlclose, because a thread in the resolver may outlive its client.
sql_extension = []
if dep_sqlite.found()
  sql_extension = shared_module('pyralog_sql', sql_vtab_sources, '../sql/extension.c', include_directories: includes,
    link_with: [client_lib, embed_lib, schema_client_lib], link_whole: transport_no_nng_lib,
    dependencies: [dep_sqlite.partial_dependency(compile_args: true), dep_threads],
    link_args: ['-Wl,-z,nodelete', '-Wl,--version-script=' + meson.current_source_dir() / '../sql/extension.map'],
    link_depends: '../sql/extension.map', gnu_symbol_visibility: 'hidden', install: true)
endif

pyralog_dep = declare_dependency(link_with: pyralog_shared,
  include_directories: include_directories('../../include'))

install_headers('../../include/pyralog.h')
public_headers = files('../../include/pyralog/arrow.h', '../../include/pyralog/base.h', '../../include/pyralog/client.h',
  '../../include/pyralog/consumer.h', '../../include/pyralog/group.h', '../../include/pyralog/kv.h',
  '../../include/pyralog/log.h', '../../include/pyralog/producer.h', '../../include/pyralog/profile.h',
  '../../include/pyralog/sql.h', '../../include/pyralog/table.h')
install_headers(public_headers, subdir: 'pyralog')
import('pkgconfig').generate(name: 'pyralog', filebase: 'pyralog',
  description: 'An append-only log, embedded or replicated by a cluster', libraries: '-L${libdir} -lpyralog',
  requires_private: library_requires, libraries_private: library_flags)
foreach name : ['pyralog-config.cmake', 'pyralog-config-version.cmake']
  configure_file(input: name + '.in', output: name, format: 'cmake@', install_dir: get_option('libdir') / 'cmake' / 'pyralog',
    configuration: {'version': meson.project_version(), 'soname': 'libpyralog.so.1',
      'libdir': get_option('prefix') / get_option('libdir'), 'includedir': get_option('prefix') / get_option('includedir')})
endforeach
