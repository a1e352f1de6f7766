# SPDX-License-Identifier: Apache-2.0
# A target is fuzz_<name>.c, with its corpus in corpus/<name>. Add a line to the table for a new one.
# Every build replays the corpus with seeded mutations. -Dfuzz=true (tools/meson/fuzz.ini) also builds fuzz_<name> with libFuzzer.
subdir('fake')
script_dep = declare_dependency(dependencies: cluster_sim_dep, link_with: static_library('fuzz_script',
  'script.c', 'script_cluster.c', 'snapshot.c', '../unit/protocol/generate.c', dependencies: cluster_sim_dep))
fuzz_targets = {
  'backup': [fake_command_dep, fake_table_dep],
  'batch': record_dep,
  'config': config_dep,
  'handlers': script_dep,
  'http': declare_dependency(dependencies: [http_dep, embed_dep, fake_cluster_dep], link_args: '-Wl,--wrap=relay_open'),
  'index': segment_dep,
  'jwt': jwt_dep,
  'kafka': kafka_codec_dep,
  # These sources instead of the HTTP library, which would add the whole client to the fuzz build.
  'login': declare_dependency(dependencies: [metadata_dep, io_dep, dep_cjson], sources: files(
    '../../src/protocol/http/authorization.c', '../../src/protocol/http/body.c', '../../src/protocol/http/route.c')),
  'peers': script_dep,
  'regex': [group_dep, sim_dep, dep_pcre2],
  'registry': declare_dependency(dependencies: [schema_registry_dep, schema_protobuf_dep, fake_cluster_dep, fake_table_dep],
    link_args: '-Wl,--wrap=worker_call_run'),
  'replica': [partition_dep, sim_dep],
  's3': [objstore_dep, sim_dep],
  'schema': [arrow_dep, schema_parse_dep, schema_protobuf_dep, sim_dep],
  'segment': [segment_dep, sim_dep],
  'sql': sql_dep,
  'table': kv_dep,
  'tier': declare_dependency(dependencies: [fake_command_dep, tier_feature_dep],
    link_args: '-Wl,--wrap=hosted_wake,--wrap=health_on_job'),
  # Two sources instead of the transport's library, which the fuzz build would otherwise not need.
  'tls': declare_dependency(dependencies: [io_dep, security_dep],
    sources: files('../../src/transport/socket_address.c', '../../src/transport/tls_stream.c',
      '../../src/transport/socket_memory.c', '../../src/server/connection/socket_set.c')),
  'wal': [wal_dep, sim_dep],
  'wire': wire_dep,
}
# Mutations of each file in a full run, for the targets that are too slow for replay.c's default.
fuzz_mutations = {'backup': 50, 'handlers': 5, 'http': 50, 'jwt': 50, 'peers': 5, 'regex': 100, 'registry': 100, 's3': 100,
  'schema': 100, 'sql': 10, 'tier': 30, 'tls': 10}
fuzzers = []
if get_option('fuzz')
  fuzz_args = ['-fsanitize=fuzzer']
  program_canary_fuzz = executable('canary_fuzz', 'canary_fuzz.c', c_args: fuzz_args, link_args: fuzz_args)
endif
fuzz_includes = include_directories('..')
replay_lib = static_library('replay', 'replay.c', include_directories: fuzz_includes, dependencies: base_dep)
# A replay finds most bugs only under a sanitizer, so the other builds leave it out of the default suite.
replay_suites = has_sanitizer ? ['fuzz'] : ['fuzz', 'slow']
foreach name, dependency : fuzz_targets
  test('fuzz_' + name, executable('replay_' + name, 'fuzz_' + name + '.c', link_whole: replay_lib, link_args: fast_linker,
    include_directories: fuzz_includes, implicit_include_directories: false, dependencies: [base_dep, dependency]),
    args: [meson.current_source_dir() / 'corpus' / name] + (name in fuzz_mutations ? [fuzz_mutations[name].to_string()] : []),
    protocol: 'tap', suite: replay_suites)
  if get_option('fuzz')
    fuzzers += executable('fuzz_' + name, 'fuzz_' + name + '.c', c_args: fuzz_args, link_args: fuzz_args + fast_linker,
      include_directories: fuzz_includes, implicit_include_directories: false, dependencies: [base_dep, dependency])
  endif
endforeach

# Corpus generator.
if has_zstd and dep_snappy.found()
  executable('corpus_batch', 'corpus_batch.c', '../unit/record/pack.c', build_by_default: false,
    include_directories: [fuzz_includes, include_directories('../unit')], implicit_include_directories: false,
    dependencies: [record_dep, case_dep, dep_lz4, dep_zlib, dep_zstd, dep_snappy])
endif
