# SPDX-License-Identifier: Apache-2.0
server_deps = [base_dep, io_dep, stats_dep, profile_dep, settings_dep, wire_dep, transport_dep, partition_dep, features_dep, native_dep, kafka_dep,
  http_dep, schema_registry_dep, jwt_dep, objstore_dep, embed_dep, console_dep, dep_threads, dep_microhttpd]
server_lib = static_library('server', files(
  # These come first, so that an optimized build compiles them as one unit.
  'connection/channel.c',
  'connection/channel_input.c',
  'connection/channel_output.c',
  'connection/channel_stream.c',
  'connection/channel_timeouts.c',
  'connection/channel_tls.c',
  'connection/memory_release.c',
  'connection/named_listeners.c',
  'connection/reclaim.c',
  'connection/request_pool.c',
  'connection/socket_server.c',
  'connection/socket_set.c',
  'access_setup.c',
  'certificates.c',
  'dev_cluster.c',
  'dispatch.c',
  'http_setup.c',
  'oauth.c',
  'server.c',
  'shard_thread.c',
  'turn_monitor.c',
  'http/http.c',
  'http/http_memory.c',
  'http/pages.c',
  'http/profiler.c',
  'http/tls_relay.c',
  'http/tracer.c',
  'process/free_port.c',
  'process/host_facts.c',
  'process/logger.c',
  'process/map_guard.c',
  'process/memory_plan.c',
  'process/process_memory.c',
  'process/resources.c',
  'process/sandbox.c',
  'process/sd_notify.c',
  'process/signals.c'),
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
