# SPDX-License-Identifier: Apache-2.0
embed_sources = files(
  'append.c',
  'backup.c',
  'catalog.c',
  'delete.c',
  'disk_space.c',
  'find_time.c',
  'kv_disk.c',
  'kv_open.c',
  'kv_as_of.c',
  'kv_delete_range.c',
  'kv_polled.c',
  'kv_read.c',
  'kv_read_only.c',
  'kv_read_set.c',
  'kv_snapshot.c',
  'kv_scan.c',
  'kv_txn.c',
  'kv_values.c',
  'kv_watch.c',
  'kv_write.c',
  'open.c',
  'compress.c',
  'reader.c',
  'repair.c',
  'store_shards.c',
  'stat.c',
  'store.c',
  'version.c',
  'wait.c')
# The git commit for pyr_version_details. It is checked on every build; the header is rewritten only if it changed.
embed_commit = vcs_tag(command: ['sh', meson.current_source_dir() / 'commit.sh'],
  input: 'commit.h.in', output: 'commit.h', fallback: 'unknown')
libraries = []
foreach library : [['liburing', dep_uring], ['lz4', dep_lz4], ['isal', dep_isal], ['xxhash', dep_xxhash],
    ['zlib', dep_zlib], ['zstd', dep_zstd]]
  libraries += library[0] + ' ' + (library[1].found() ? library[1].version() : 'not built in')
endforeach
# Snappy is detected as a plain library, so its version is known only if it also has a pkg-config file.
snappy_version = dependency('snappy', method: 'pkg-config', required: false).version()
libraries += 'snappy ' + (dep_snappy.found() ? snappy_version : 'not built in')
version_args = ['-DEMBED_COMPILER="@0@ @1@"'.format(cc.get_id(), cc.version()),
  '-DEMBED_LIBRARIES="@0@"'.format(', '.join(libraries))]
embed_lib = static_library('embed', embed_sources, embed_commit, include_directories: includes,
  c_args: version_args, dependencies: [partition_dep, kv_dep, client_dep, profile_dep, trace_dep, dep_threads], kwargs: module)
embed_dep = declare_dependency(link_with: embed_lib, include_directories: includes,
  dependencies: [partition_dep, kv_dep, client_dep, profile_dep, trace_dep, dep_threads])
