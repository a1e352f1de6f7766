# SPDX-License-Identifier: Apache-2.0
test('config', executable('test_config',
  'config_case.c',
  'test_keys.c',
  'test_nodes.c',
  'test_override.c',
  'test_read.c',
  'test_validate.c',
  'test_validate_node.c',
  'test_value.c',
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [config_dep, embed_dep, case_dep]), protocol: 'tap', suite: 'unit')

# Checks that the generated documentation is current and that the shipped configurations match the schema.
test('config_pages', python,
  args: [files('docgen.py'), 'check', executable('config_pages', 'config_docgen.c', dependencies: config_dep)],
  protocol: 'tap', suite: 'unit')
