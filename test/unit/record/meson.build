# SPDX-License-Identifier: Apache-2.0
record_test_sources = files(
  'test_adaptive_compress.c',
  'test_batch.c',
  'test_builder.c',
  'test_control.c',
  'test_partitioner.c',
  'test_iterator.c')

# The codec tests compare every codec with its reference library.
if has_zstd and dep_snappy.found()
  record_test_sources += files('pack.c', 'test_compress.c', 'test_marker.c', 'test_validate.c')
endif
test('record', executable('test_record', record_test_sources,
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [record_dep, optimized_case_dep, dep_lz4, dep_xxhash, dep_zlib, dep_zstd, dep_snappy]), protocol: 'tap', suite: 'unit')

# Interoperability with librdkafka, through its mock broker.
dep_rdkafka = dependency('rdkafka', required: false, include_type: 'system')
if dep_rdkafka.found() and has_zstd and dep_snappy.found()
  test('record_rdkafka', executable('test_record_rdkafka', files('broker.c', 'test_rdkafka.c'),
    include_directories: include_directories('..'), implicit_include_directories: false,
    dependencies: [record_dep, optimized_case_dep, dep_rdkafka]), protocol: 'tap', suite: 'unit')
endif

# An independent decoder in Python, written only from docs/reference/formats/batch.md.
test('record_judge', python,
  args: [files('check_batch.py'), 'check',
    executable('judge_make', files('make_batches.c'), include_directories: include_directories('..'),
      implicit_include_directories: false, dependencies: [record_dep, optimized_case_dep]),
    meson.current_source_dir() / 'testdata', meson.project_source_root() / 'test' / 'fuzz' / 'corpus' / 'batch'],
  protocol: 'tap', suite: ['unit', 'slow'])
