# SPDX-License-Identifier: Apache-2.0
record_sources = files(
  'adaptive_compress.c',
  'batch.c',
  'builder.c',
  'codec_gzip.c',
  'codec_lz4.c',
  'compress.c',
  'control.c',
  'public_record.c',
  'partitioner.c',
  'iterator.c',
  'marker.c',
  'table_indexes.c',
  'schema_id.c',
  'validate.c')
record_dependencies = [base_dep, dep_lz4, dep_zlib]

# The zstd decoder needs zstd's static API to run in caller-provided memory. Without it, zstd is disabled.
has_zstd = dep_zstd.found() and cc.has_function('ZSTD_initStaticDCtx', dependencies: dep_zstd,
  prefix: '#define ZSTD_STATIC_LINKING_ONLY\n#include <zstd.h>')
if has_zstd
  record_sources += files('codec_zstd.c')
  record_dependencies += dep_zstd
else
  record_sources += files('codec_zstd_none.c')
endif
if dep_snappy.found()
  record_sources += files('codec_snappy.c')
  record_dependencies += dep_snappy
else
  record_sources += files('codec_snappy_none.c')
endif

record_lib = static_library('record', record_sources, include_directories: includes,
  implicit_include_directories: false, dependencies: record_dependencies, kwargs: module)
record_dep = declare_dependency(link_with: record_lib, include_directories: includes,
  dependencies: record_dependencies)
