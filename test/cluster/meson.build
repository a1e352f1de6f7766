# SPDX-License-Identifier: Apache-2.0
# Tests that run clusters of real nodes.
test('client_api', executable('test_client_api', 'api_fixture.c', 'test_client_api.c', 'test_client_waiter.c', 'test_consumer_groups.c',
  dependencies: [server_dep, client_dep, case_dep]), env: in_memory, suite: ['cluster', 'threads'], kwargs: cluster_test)
test('table_api', executable('test_table_api', 'test_polled_table.c', 'test_table_api.c',
  dependencies: [server_dep, embed_dep, case_dep]),
  env: in_memory, suite: ['cluster', 'threads'], kwargs: cluster_test)

# Each Python module, with the cases that the default suite runs: a few cheap ones for the main features. CI runs the others too,
# except those that harness.nightly or harness.margin marks.
modules = {
  'auth': ['WithTls.test_certificate', 'WithTls.test_kcat'],
  'backup': ['Backup.test_damage', 'Backup.test_point_in_time'],
  'bad_sectors': [],
  'catch_up': [],
  'compaction': [],
  'confirm': ['Confirm.test_question', 'Confirm.test_reset'],
  'connect': [],
  'data_loss': [],
  'deleted_files': [],
  'diagnostics': ['Diagnostics.test_top'],
  'disk_budget': [],
  'event_loop': [],
  'everyday_damage': [],
  'failover': ['Failover.test_leader'],
  'group_members': [],
  'group_tools': ['Tools.test_consumer', 'Tools.test_share'],
  'health': [],
  'http_api': ['HttpApi.test_cluster', 'HttpApi.test_records', 'HttpApi.test_table_keys', 'HttpApi.test_topics'],
  'http_auth': ['HttpAuth.test_acls', 'HttpAuth.test_every_route_needs_a_permission', 'HttpAuth.test_sessions'],
  'init': ['Init.test_dev', 'Init.test_hosts'],
  'kafka': ['ThreeNodes.test_codecs', 'ThreeNodes.test_fields', 'ThreeNodes.test_native_clients'],
  'kafka_admin': ['KafkaAdmin.test_both_views', 'KafkaAdmin.test_topics'],
  'kafka_settings': [],
  'kafka_groups': ['Groups.test_eager', 'Groups.test_mixed_with_kafka_leader'],
  'kafka_limits': [],
  'kv_cli': ['Tables.test_conditions', 'Tables.test_counters_and_expiry', 'Tables.test_export_and_import', 'Tables.test_scan',
    'Tables.test_watch'],
  'listeners': [],
  'load': [],
  'membership': ['Membership.test_leaders'],
  'metrics': ['Metrics.test_1_produce', 'Metrics.test_2_group_lag'],
  'network': ['SmallNode.test_requests_behind_unread_responses'],
  'object_store': [],
  'offsets': [],
  'protocol': [],
  'requests': [],
  'share_groups': ['Queues.test_crash'],
  'share_sessions': [],
  'slow_disks': [],
  'soak': [],
  'socket_calls': [],
  'table_requests': [],
  'table_watch': [],
  'tier_reads': ['TierReads.test_native'],
  'tls': ['Mutual.test_reload'],
  'topic_settings': [],
  'tracing': [],
  'txn_tools': ['Transactions.test_outcomes'],
  'tuning': [],
  'upgrade': ['UpgradeWithSchemas.test_backup', 'UpgradeWithSchemas.test_data_directory'],
  'users_cli': [],
  'wal_damage': [],
  'wal_dir': [],
  'whole_transactions': [],
}
# Only the nightly run has time for these.
nightly_modules = ['attach', 'causes', 'config_effects', 'deployment', 'disk_errors', 'disk_replace', 'doctor', 'fill_compacted', 'owners', 'profiler']
if dep_rdkafka.found()
  nightly_modules += 'migrate'
  modules += {'forward': ['Forward.test_records'], 'schema_copies': [], 'settings_kept': []}
endif
if dep_sqlite.found()
  modules += {
    'schemas': ['Access.test_acls', 'Records.test_avro', 'Records.test_validation', 'Registry.test_deletion', 'Registry.test_versions'],
    'sql': ['Sql.test_errors', 'Sql.test_formats', 'Sql.test_pushdown', 'Sql.test_times'],
    'sql_http': [],
    'whole_results': [],
  }
endif

takes_long = ['data_loss', 'forward', 'membership', 'txn_tools'] # These start first, so that none runs alone at the end.
needs_real_disk = ['catch_up', 'causes', 'disk_replace', 'protocol']
is_randomized = ['bad_sectors', 'disk_budget', 'event_loop', 'http_api', 'http_auth', 'protocol', 'requests', 'schema_copies', 'sql', 'tls'] # These call harness.seed().
# event_loop.c notices calls of these functions.
sleep_wrappers = []
foreach name : ['pthread_cond_wait', 'pthread_cond_timedwait', 'pthread_join', 'sem_wait', 'poll', 'clock_nanosleep', 'getaddrinfo']
  sleep_wrappers += '-Wl,--wrap=' + name
endforeach
# These use harness.nightly.
has_nightly_cases = ['connect', 'data_loss', 'diagnostics', 'everyday_damage', 'forward', 'group_tools',
  'health', 'http_api', 'membership', 'schema_copies', 'schemas', 'slow_disks', 'txn_tools']
helpers = {
  'event_loop': [example_programs.get('service', []),
    executable('event_loop', 'event_loop.c', dependencies: [embed_dep, fixture_dep, slow_resolver_dep], link_args: sleep_wrappers)],
  'object_store': [objstore_tests],
  'settings_kept': [executable('topic_calls', 'topic_calls.c', dependencies: embed_dep)],
  'sql': [sql_extension],
  'table_watch': [executable('table_view', 'table_view.c', dependencies: embed_dep)],
  'users_cli': [sql_extension],
  'whole_results': [sql_extension],
}
foreach name, cases : modules
  test(name, python, args: [python_runner, name], depends: programs + helpers.get(name, []),
    env: (name in needs_real_disk ? {} : in_memory) + {'PYRALOG_SHORT_CASES': ' '.join(cases)},
    suite: ['cluster'] + (cases.length() == 0 ? ['slow'] : []) + (name in is_randomized ? ['random'] : []) +
      (name in has_nightly_cases ? ['nightly'] : []), kwargs: cluster_test + (name in takes_long ? {'priority': 2} : {}))
endforeach

# The nodes of `causes` have a real-time priority, and would starve those of other tests.
foreach name : nightly_modules
  test(name, python, args: [python_runner, name], depends: programs, env: name in needs_real_disk ? {} : in_memory,
    suite: ['nightly', 'slow'], is_parallel: name != 'causes', kwargs: cluster_test)
endforeach

# It checks that no timer expires, so no other cluster runs beside it.
test('ordinary_life', python, args: [python_runner, 'ordinary_life'], depends: programs, env: in_memory,
  protocol: 'tap', suite: 'soak', is_parallel: false)

# The checks of margins of time and memory also run alone. A sanitizer would multiply both.
if not has_sanitizer
  test('margins', python, args: [python_runner, 'margins'], depends: programs, env: in_memory,
    protocol: 'tap', suite: 'margins', is_parallel: false)
  test('memory', python, args: [python_runner, 'memory'], depends: programs + [weak_user_program],
    protocol: 'tap', suite: 'margins', is_parallel: false)
endif

# This needs libfaketime.
test('shifted_clocks', python, args: [python_runner, 'shifted_clocks'], depends: programs, env: in_memory,
  suite: 'clocks', kwargs: cluster_test)

# These need Chromium and Prometheus.
test('console', python, args: [python_runner, 'console'], depends: programs, suite: 'web', kwargs: cluster_test + {'priority': 2})
test('monitoring', python, args: [python_runner, 'monitoring'], depends: programs, env: in_memory, suite: 'web', kwargs: cluster_test)
