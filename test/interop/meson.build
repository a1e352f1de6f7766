# SPDX-License-Identifier: Apache-2.0
# Other people's clients, tools and test suites. Each script first downloads its programs. --nightly runs the suite `clients`.
interop_test = {'protocol': 'tap', 'depends': program_pyralog}

test('librdkafka_quick', python, args: files('librdkafka_quick.py'), env: in_memory, suite: 'clients', kwargs: interop_test)
foreach name : ['confluent_python', 'kafkajs']
  test(name, python, args: files(name + '.py'), env: in_memory, suite: ['clients', 'interop'], kwargs: interop_test)
endforeach

foreach name : ['iceberg', 'librdkafka_noautocreate', 'otlp', 'reused_sequences', 'rskafka', 'sentry', 'spark']
  test(name, python, args: files(name + '.py'), suite: 'interop', kwargs: interop_test)
endforeach
test('arrow_readers', python, args: files('arrow_readers.py'), depends: [program_pyralog, pyralog_static, protobuf_parser],
  protocol: 'tap', suite: 'interop')
test('message_layouts', python, args: [files('message_layouts.py'), kafka_pages], suite: 'interop', kwargs: interop_test)
foreach name, helpers : {
  'porcupine': [program_sim, program_table_client, program_check_history],
  'pprof': [program_planted],
  's3_client': [objstore_tests]}
  test(name, python, args: files(name + '.py'), depends: [program_pyralog] + helpers, protocol: 'tap', suite: 'interop')
endforeach

# These measure time, or need the whole machine.
exclusive_test = interop_test + {'suite': 'interop', 'is_parallel': false}
foreach name : ['differential', 'franz_go', 'java', 'librdkafka', 'librdkafka_kip848', 'librdkafka_secure', 'librdkafka_timing']
  test(name, python, args: files(name + '.py'), kwargs: exclusive_test)
endforeach
foreach name : ['schema_apicurio', 'schema_clients']
  test(name, python, args: files(name + '.py'), env: in_memory, kwargs: exclusive_test)
endforeach
test('schema_codecs', python, args: files('schemas.py'), env: in_memory, kwargs: exclusive_test)
test('librdkafka_share', python, args: files('librdkafka_share.py'), env: in_memory, kwargs: exclusive_test)
# TestShareGroupETL has a fixed time limit. With more records, 20 shards on two slow cores can exceed it.
test('franz_go_5x4', python, args: [files('franz_go.py'), '--nodes=5', '--shards=4'], env: {'KGO_TEST_RECORDS': '30000'},
  kwargs: exclusive_test)
test('java_5x4', python, args: [files('java.py'), '--nodes=5', '--shards=4', 'tool', 'streams'], kwargs: exclusive_test)
# It builds the Python package in the same directory as arrow_readers and pip do.
test('quick_starts', python, args: files('quick_starts.py'),
  kwargs: exclusive_test + {'depends': [program_pyralog, pyralog_shared, pyralog_static]})
test('kafka_tests', python, args: files('kafka_tests.py'), env: in_memory, kwargs: exclusive_test)
test('migrate_kafka', python, args: files('migrate.py'), kwargs: exclusive_test)
test('forward_kafka', python, args: files('forward.py'), kwargs: exclusive_test)
foreach name : ['old_cluster', 'rolling_upgrade']
  test(name, python, args: files('../compat' / name + '.py'), kwargs: exclusive_test + {'suite': 'upgrade'})
endforeach
foreach version : ['0.4.0', '0.5.0']
  test('rolling_upgrade_from_' + version.underscorify(), python, args: [files('../compat/rolling_upgrade.py'), version],
    kwargs: exclusive_test + {'suite': 'upgrade'})
endforeach
test('s3_chaos', python, args: [files('../chaos/chaos.py'), '--store=s3', '--topics=orders,news,payments', '--pause-ms=5'],
  kwargs: exclusive_test + {'protocol': 'exitcode'})

# The packages. The chroot tests need root, and download a minimal Debian 12.
test('pip', python, args: [python_runner, 'pip'], suite: 'interop', kwargs: interop_test)
foreach name : ['packages', 'archive', 'containers', 'kafka_image', 'chart', 'wheel']
  test(name, python, args: [python_runner, name], kwargs: exclusive_test)
endforeach
