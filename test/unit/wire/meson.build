# SPDX-License-Identifier: Apache-2.0
test('wire', executable('test_wire',
  'generate.c',
  'test_frame.c',
  'test_messages.c',
  'test_print.c',
  'test_schema.c',
  include_directories: include_directories('..'), implicit_include_directories: false,
  dependencies: [wire_dep, case_dep]), protocol: 'tap', suite: 'unit')

# Checks that the reference page is current and that the golden samples still decode.
test('wire_pages', python,
  args: [files('docgen.py'), 'check', executable('wire_pages', 'wire_docgen.c', dependencies: wire_dep)],
  protocol: 'tap', suite: 'unit')
