# SPDX-License-Identifier: Apache-2.0
test('arrow', executable('test_arrow', 'test_columns.c', '../schema/fixture.c',
  dependencies: [arrow_dep, schema_parse_dep, schema_protobuf_dep, case_dep]), protocol: 'tap', suite: 'unit')
