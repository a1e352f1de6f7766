# SPDX-License-Identifier: Apache-2.0
test('cli', executable('test_cli',
  'test_args.c',
  'test_diagnosis.c',
  'test_listing.c',
  'test_format.c',
  'test_rebalance_plan.c',
  dep_rdkafka.found() ? 'test_migrate_acls.c' : [],
  dependencies: [cli_dep, case_dep, dep_rdkafka.partial_dependency(compile_args: true)]), protocol: 'tap', suite: 'unit')
