# SPDX-License-Identifier: Apache-2.0
test('cli', executable('test_cli',
  'test_args.c',
  'test_diagnosis.c',
  'test_diagnosis_outage.c',
  'test_listing.c',
  'test_format.c',
  dependencies: [cli_dep, case_dep]), protocol: 'tap', suite: 'unit')
