# SPDX-License-Identifier: Apache-2.0
base_sources = files(
  'assert.c',
  'err.c',
  'histogram.c',
  'json.c',
  'json_node.c',
  'own_topics.c',
  'parse.c',
  'prng.c',
  'mpsc_queue.c',
  'roll_bytes.c',
  'sha256.c',
  'strbuf.c',
  'timer_heap.c',
  'varint.c')
base_sources += files({'x86_64': 'checksum_x86.c', 'aarch64': 'checksum_arm64.c'}.get(host_machine.cpu_family(), 'checksum_other.c'))
if get_option('mutants')
  base_sources += files('mutant.c')
endif
# XXH3 runs at 32 GB/s with -O3 but 18 GB/s with gcc's -O2, and the WAL hashes every byte.
hot_lib = static_library('base_hot', 'checksum.c', implicit_include_directories: false,
  include_directories: includes, dependencies: [dep_xxhash], pic: true,
  gnu_symbol_visibility: 'hidden', override_options: ['optimization=3'])
# Without this, <assert.h> of a system header would find base/assert.h.
base_lib = static_library('base', base_sources, objects: hot_lib.extract_all_objects(recursive: false),
  implicit_include_directories: false, include_directories: includes, dependencies: [dep_xxhash, dep_isal], kwargs: module)
base_dep = declare_dependency(link_with: base_lib, include_directories: includes,
  dependencies: [dep_xxhash, dep_isal])
