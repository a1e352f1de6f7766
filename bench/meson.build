# SPDX-License-Identifier: Apache-2.0
# The benchmark programs, which bench/run starts. See bench/README.md.
dep_rocksdb = dependency('rocksdb', required: get_option('rocksdb'), method: 'pkg-config')
dep_lmdb = dependency('lmdb', required: get_option('lmdb'), method: 'pkg-config')
dep_peer_rdkafka = dependency('rdkafka', required: false, include_type: 'system')

bench_lib = static_library('bench', 'common/bench.c', 'common/device.c', 'common/team.c', 'tables/contender.c',
  'tables/contender_disk.c', dependencies: [base_dep, dep_threads, dep_math])
bench_dep = declare_dependency(link_with: bench_lib, dependencies: [base_dep, dep_threads, dep_math])

executable('bench_log', 'log/bench_log.c', dependencies: [bench_dep, embed_dep])
executable('bench_device', 'log/bench_device.c', dependencies: bench_dep)
executable('bench_node', 'cluster/bare.c', 'cluster/bench_node.c', dependencies: [bench_dep, record_dep, wire_dep])
if cc.has_header('valgrind/callgrind.h')
  bench_instructions = executable('bench_instructions', 'cluster/bench_instructions.c', dependencies: cluster_sim_dep)
  # The expected count holds for the default build.
  is_default_build = is_for_users and get_option('buildtype') == 'debugoptimized' and not has_slow_assertions
  if dep_cmocka.found() and is_default_build and host_machine.cpu_family() == 'x86_64'
    test('instructions', python, args: [python_runner, 'instructions'], depends: bench_instructions, protocol: 'tap',
      suite: ['scale', 'slow'])
  endif
endif
executable('bench_kv', 'tables/bench_kv.c', dependencies: [bench_dep, embed_dep])
executable('bench_served', 'tables/bench_served.c', dependencies: [bench_dep, wire_dep])

if dep_peer_rdkafka.found()
  executable('peer_kafka', 'peers/kafka.c', dependencies: [bench_dep, dep_peer_rdkafka])
  executable('peer_client_cpu', 'peers/client_cpu.c', dependencies: [bench_dep, client_dep, dep_peer_rdkafka])
endif
if dep_lmdb.found()
  executable('peer_lmdb', 'tables/peer_lmdb.c', dependencies: [bench_dep, dep_lmdb])
endif
if dep_sqlite.found()
  executable('peer_sqlite', 'tables/peer_sqlite.c', dependencies: [bench_dep, dep_sqlite])
endif
if dep_rocksdb.found()
  executable('peer_rocksdb_kv', 'tables/peer_rocksdb_kv.c', dependencies: [bench_dep, dep_rocksdb])
  executable('peer_rocksdb', 'log/peer_rocksdb.c', dependencies: [bench_dep, dep_rocksdb])
endif

# `meson test --benchmark` runs all benchmarks in sequence.
benchmark('all', find_program('run'), args: ['--all'], timeout: 0)
