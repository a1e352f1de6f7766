# SPDX-License-Identifier: Apache-2.0
server_deps = [base_dep, io_dep, stats_dep, profile_dep, config_dep, wire_dep, transport_dep, partition_dep, features_dep, native_dep, kafka_dep,
  http_dep, schema_registry_dep, jwt_dep, objstore_dep, embed_dep, console_dep, dep_threads, dep_microhttpd]
server_lib = static_library('server', files(
  'access_setup.c',
  'certificates.c',
  'channel.c',
  'channel_stream.c',
  'reclaim.c',
  'request_pool.c',
  'socket_server.c',
  'socket_set.c',
  'dev_cluster.c',
  'resources.c',
  'host_facts.c',
  'http.c',
  'http_memory.c',
  'http_setup.c',
  'kafka_variables.c',
  'named_listeners.c',
  'oauth.c',
  'pages.c',
  'logger.c',
  'map_guard.c',
  'memory_plan.c',
  'process_memory.c',
  'memory_release.c',
  'dispatch.c',
  'sandbox.c',
  'sd_notify.c',
  'free_port.c',
  'server.c',
  'load_config.c',
  'signals.c',
  'tls_relay.c',
  'tracer.c',
  'turn_monitor.c',
  'profiler.c',
  'shard_thread.c'),
  include_directories: includes, implicit_include_directories: false,
  dependencies: server_deps, kwargs: module)
server_dep = declare_dependency(link_with: server_lib, include_directories: includes,
  dependencies: server_deps)
# systemd also searches this directory under /usr/local.
foreach unit : ['pyralog.service', 'pyralog-forward.service']
  configure_file(input: unit + '.in', output: unit,
    configuration: {'bindir': get_option('prefix') / get_option('bindir')},
    install: true, install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system')
endforeach
