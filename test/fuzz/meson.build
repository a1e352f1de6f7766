# SPDX-License-Identifier: Apache-2.0
# A target is fuzz_<name>.c, with its corpus in corpus/<name>. Add a line to the table for a new one.
# Every build replays the corpus with seeded changes; -Dfuzz=true (clang, tools/meson/fuzz.ini) also builds fuzz_<name>
# with libFuzzer: `fuzz_batch -max_total_time=10 test/fuzz/corpus/batch`.
subdir('fake')
script_dep = declare_dependency(dependencies: cluster_sim_dep, link_with: static_library('fuzz_script',
  'script.c', 'script_cluster.c', 'snapshot.c', '../unit/protocol/generate.c', dependencies: cluster_sim_dep))
fuzz_targets = {
  'backup': fake_command_dep,
  'batch': record_dep,
  'config': config_dep,
  'http': [http_dep, embed_dep, fake_cluster_dep],
  'handlers': script_dep,
  'index': segment_dep,
  'jwt': jwt_dep,
  'kafka': kafka_codec_dep,
  # These sources instead of the HTTP library, which would add the whole client to the fuzz build.
  'login': declare_dependency(dependencies: [metadata_dep, io_dep, dep_cjson], sources: files(
    '../../src/protocol/http/authorization.c', '../../src/protocol/http/body.c', '../../src/protocol/http/route.c')),
  'regex': [group_dep, sim_dep, dep_pcre2],
  'peers': script_dep,
  'replica': [partition_dep, sim_dep],
  's3': [store_dep, sim_dep],
  'segment': [segment_dep, sim_dep],
  'sql': sql_dep,
  'table': kv_dep,
  'tier': declare_dependency(dependencies: fake_command_dep,
    link_args: '-Wl,--wrap=hosted_find,--wrap=hosted_wake,--wrap=hosted_wake_at,--wrap=health_on_job'),
  # Two sources instead of the transport's library, which the fuzz build would otherwise not need.
  'tls': declare_dependency(dependencies: [io_dep, security_dep],
    sources: files('../../src/transport/socket_address.c', '../../src/transport/tls_stream.c')),
  'wal': [wal_dep, sim_dep],
  'wire': wire_dep,
}
# Mutations of each file, for the targets that are too slow for the default.
fuzz_mutations = {'backup': ['20'], 'handlers': ['1'], 'http': ['20'], 'jwt': ['20'], 'peers': ['1'], 'regex': ['30'], 's3': ['30'], 'sql': ['3'], 'tier': ['10'], 'tls': ['5']}
# CI runs libFuzzer only on these, because the others would need one more build of the whole program. It replays all under ASan.
fuzzed_in_ci = ['batch', 'config', 'index', 'kafka', 'login', 'replica', 'segment', 'table', 'tls', 'wal', 'wire']
ci_fuzzers = []
if get_option('fuzz')
  fuzz_args = ['-fsanitize=fuzzer']
  program_canary_fuzz = executable('canary_fuzz', 'canary_fuzz.c', c_args: fuzz_args, link_args: fuzz_args)
endif
fuzz_includes = include_directories('..')
replay_lib = static_library('replay', 'replay.c', include_directories: fuzz_includes, dependencies: base_dep)
foreach name, dependency : fuzz_targets
  test('fuzz_' + name, executable('replay_' + name, 'fuzz_' + name + '.c', link_whole: replay_lib,
    include_directories: fuzz_includes, implicit_include_directories: false, dependencies: [base_dep, dependency]),
    args: [meson.current_source_dir() / 'corpus' / name] + fuzz_mutations.get(name, []),
    protocol: 'tap', suite: 'fuzz')
  if get_option('fuzz')
    fuzzer = executable('fuzz_' + name, 'fuzz_' + name + '.c', c_args: fuzz_args, link_args: fuzz_args,
      include_directories: fuzz_includes, implicit_include_directories: false, dependencies: [base_dep, dependency])
    ci_fuzzers += name in fuzzed_in_ci ? [fuzzer] : []
  endif
endforeach

# Corpus generator.
if has_zstd and dep_snappy.found()
  executable('corpus_batch', 'corpus_batch.c', '../unit/record/pack.c', build_by_default: false,
    include_directories: [fuzz_includes, include_directories('../unit')], implicit_include_directories: false,
    dependencies: [record_dep, case_dep, dep_lz4, dep_zlib, dep_zstd, dep_snappy])
endif
