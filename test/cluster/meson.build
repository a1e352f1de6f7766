# SPDX-License-Identifier: Apache-2.0
# Tests that run clusters of real nodes.
test('client_api', executable('test_client_api', 'test_client_api.c', 'test_consumer_groups.c',
  dependencies: [server_dep, client_dep, case_dep]), env: in_memory, protocol: 'tap', suite: ['cluster', 'threads'],
  timeout: 300, priority: 1)
test('table_api', executable('test_table_api', 'test_table_api.c', dependencies: [server_dep, embed_dep, case_dep]),
  env: in_memory, protocol: 'tap', suite: ['cluster', 'threads'], timeout: 300)
foreach name : ['catch_up', 'disk_replace', 'protocol']
  test(name, python, args: [python_runner, name, meson.project_build_root()], depends: programs,
    protocol: 'tap', suite: 'cluster', timeout: 300)
endforeach
foreach name : ['attach', 'auth', 'backup', 'compaction', 'config_effects', 'connect', 'data_loss', 'diagnostics', 'disk_errors', 'failover', 'group_members', 'group_tools', 'health', 'kafka', 'kafka_admin', 'kafka_groups', 'kafka_limits', 'kv_cli', 'listeners', 'load', 'network',
    'http_api', 'http_auth', 'init', 'membership', 'metrics', 'offsets', 'profiler', 'queues', 'requests', 'share_sessions', 'soak', 'socket_calls', 'table_requests', 'tier_reads', 'tls', 'topic_settings', 'tracing', 'transactions', 'tuning', 'upgrade']
  test(name, python, args: [python_runner, name, meson.project_build_root()], depends: programs,
    env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
endforeach
table_view = executable('table_view', 'table_view.c', dependencies: embed_dep)
test('table_watch', python, args: [python_runner, 'table_watch', meson.project_build_root()], depends: [programs, table_view],
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
# It checks that no timer expires, so no other cluster runs beside it.
test('ordinary_life', python, args: [python_runner, 'ordinary_life', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300, is_parallel: false)
test('users_cli', python, args: [python_runner, 'users_cli', meson.project_build_root()], depends: [programs, sql_extension],
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('object_store', python, args: [python_runner, 'object_store', meson.project_build_root()], depends: [programs, store_tests],
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('doctor', python, args: [python_runner, 'doctor', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'doctor', timeout: 300)
if dep_rdkafka.found()
  test('migrate', python, args: [python_runner, 'migrate', meson.project_build_root()], depends: programs,
    env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
endif
if dep_sqlite.found()
  test('sql_http', python, args: [python_runner, 'sql_http', meson.project_build_root()], depends: programs,
    env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
  test('sql', python, args: [python_runner, 'sql', meson.project_build_root()], depends: [programs, sql_extension],
    env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
endif
