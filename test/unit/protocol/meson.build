# SPDX-License-Identifier: Apache-2.0
test('kafka_codec', executable('test_kafka_codec', 'test_kafka_codec.c', link_with: kafka_generate_lib,
  c_args: '-DTESTDATA="@0@"'.format(meson.current_source_dir() / 'testdata'),
  implicit_include_directories: false, dependencies: [kafka_codec_dep, case_dep]), protocol: 'tap', suite: 'unit')

# The session, with stand-ins for the service and for most handlers.
test('kafka_session', executable('test_kafka_session', 'test_kafka_session.c',
  '../../../src/node/service/client_memory.c', link_with: kafka_generate_lib,
  objects: kafka_session_lib.extract_all_objects(recursive: false),
  implicit_include_directories: false, dependencies: [kafka_codec_dep, security_dep, sim_dep, wire_dep, case_dep]), protocol: 'tap', suite: 'unit')

# Checks that the reference page is current.
kafka_pages = executable('kafka_pages', 'kafka_docgen.c', implicit_include_directories: false,
  dependencies: kafka_codec_dep)
test('kafka_pages', python, args: [files('docgen.py'), 'check', kafka_pages], protocol: 'tap', suite: 'unit')
