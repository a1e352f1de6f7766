# SPDX-License-Identifier: Apache-2.0
# Tests of the chaos test itself: the checker must reject bad histories, and the faults must have an effect.
test('checker', python, args: [python_runner, 'checker'], protocol: 'tap', suite: 'cluster')
test('kafka_load', python, args: [python_runner, 'kafka_load'], protocol: 'tap', suite: 'cluster')
test('faults', python, args: [python_runner, 'faults'], protocol: 'tap', suite: 'cluster')
test('chaos', python, args: [python_runner, 'chaos'], env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
program_table_client = executable('table_client', 'table_client.c', dependencies: [pyralog_dep, history_dep, dep_threads])
test('table_load', python, args: [python_runner, 'table_load', meson.project_build_root()],
  depends: [program_pyralog, program_table_client, program_check_history],
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('tiering', python, args: [python_runner, 'tiering', meson.project_build_root()], depends: program_pyralog,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
