# SPDX-License-Identifier: Apache-2.0
# Tests of the chaos test itself: the checker must reject bad histories, and the faults must have an effect.
foreach name : ['chaos', 'checker', 'faults', 'kafka_load']
  test(name, python, args: [python_runner, name], env: in_memory, suite: ['cluster', 'slow'], kwargs: cluster_test)
endforeach

# Short rounds of the chaos test.
program_table_client = executable('table_client', 'table_client.c', dependencies: [pyralog_dep, history_dep, dep_threads])
foreach name : ['table_load', 'tiering']
  test(name, python, args: [python_runner, name], depends: [program_pyralog, program_table_client, program_check_history],
    env: in_memory, suite: ['cluster', 'slow', 'random'], kwargs: cluster_test)
endforeach
