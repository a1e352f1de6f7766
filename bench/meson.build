# SPDX-License-Identifier: Apache-2.0
# The benchmark programs, which bench/run starts. See bench/README.md.
dep_rocksdb = dependency('rocksdb', required: get_option('rocksdb'))

bench_lib = static_library('bench', 'bench.c', 'budget.c', 'device.c', 'team.c',
  dependencies: [base_dep, dep_threads])
bench_dep = declare_dependency(link_with: bench_lib, dependencies: [base_dep, dep_threads])

executable('bench_placement', 'bench_placement.c', dependencies: [bench_dep, metadata_dep])
executable('bench_device', 'bench_device.c', dependencies: [bench_dep, dep_uring])
executable('bench_memory', 'bench_memory.c', dependencies: bench_dep)
executable('bench_transport', 'bench_transport.c', dependencies: [bench_dep, io_dep, transport_dep])
executable('bench_validate', 'bench_validate.c', dependencies: [bench_dep, record_dep])
executable('bench_wire', 'bench_wire.c', dependencies: [bench_dep, wire_dep])
executable('bench_node', 'bare.c', 'bench_node.c', dependencies: [bench_dep, record_dep, wire_dep])
executable('bench_served', 'bench_served.c', dependencies: [bench_dep, wire_dep])
executable('bench_fetch', 'bench_fetch.c', dependencies: [bench_dep, client_dep, io_dep])
executable('bench_replica', 'bench_replica.c', dependencies: [bench_dep, replication_dep])
executable('peer_stream', 'peers/nats.c', 'peers/rabbit.c', 'peers/redis.c', 'peers/stream.c', dependencies: bench_dep,
  include_directories: include_directories('.'))
dep_peer_rdkafka = dependency('rdkafka', required: false, include_type: 'system')
if dep_peer_rdkafka.found()
  executable('peer_kafka', 'peers/kafka.c', dependencies: [bench_dep, dep_peer_rdkafka], include_directories: include_directories('.'))
endif
contender_lib = static_library('bench_contender', 'contender.c', dependencies: [bench_dep, dep_math])
contender_dep = declare_dependency(link_with: contender_lib, dependencies: [bench_dep, dep_math])
executable('peer_hash', 'peer_hash.c', dependencies: contender_dep)
dep_lmdb = dependency('lmdb', required: get_option('lmdb'))
if dep_lmdb.found()
  executable('peer_lmdb', 'peer_lmdb.c', dependencies: [contender_dep, dep_lmdb])
endif
if dep_rocksdb.found()
  executable('peer_rocksdb_kv', 'peer_rocksdb_kv.c', dependencies: [contender_dep, dep_rocksdb])
  executable('peer_rocksdb', 'peer_rocksdb.c', dependencies: [bench_dep, dep_rocksdb])
endif

# Benchmarks of the embedded log.
if is_variable('embed_dep')
  embedded_lib = static_library('bench_embedded', 'embedded.c', dependencies: [bench_dep, embed_dep])
  embedded_dep = declare_dependency(link_with: embedded_lib, dependencies: [bench_dep, embed_dep])
  foreach name : ['append', 'large', 'partitions', 'read', 'recovery', 'rotation', 'scrub']
    executable('bench_' + name, 'bench_' + name + '.c', dependencies: embedded_dep)
  endforeach
  executable('bench_kv', 'bench_kv.c', dependencies: [contender_dep, embed_dep])
  executable('bench_keys', 'bench_keys.c', 'trial.c', dependencies: embedded_dep)
endif

# `meson test --benchmark` runs all benchmarks in sequence.
benchmark('all', find_program('run'), args: ['--all'], timeout: 0)
