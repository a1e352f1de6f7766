# SPDX-License-Identifier: Apache-2.0
test('schema', executable('test_schema', 'fixture.c', 'test_codec.c', 'test_compare.c', 'test_decoder.c',
  dep_protobuf.found() ? 'test_protobuf.c' : [], dependencies: [schema_parse_dep, schema_client_dep, schema_protobuf_dep, case_dep]),
  protocol: 'tap', suite: 'unit')
