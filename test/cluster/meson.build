# SPDX-License-Identifier: Apache-2.0
# Real processes, as a user starts them.
programs_env = environment({
  'PYRALOG_PROGRAMS': meson.project_build_root() / 'src' / 'cli',
  'PYRALOG_SOURCE': meson.project_source_root()})
# Their files lie in memory, if there is room (tools/suite.py): they are about what people and programs see.
in_memory = {'PYRALOG_SCRATCH': 'memory'}
programs = [program_pyralog, program_load, program_sim]
program_lib = static_library('program', 'program.c', include_directories: [includes, include_directories('..')],
  dependencies: dep_cmocka)
test('tools', executable('test_tools', 'test_commands.c', 'test_compare.c', 'test_config.c', 'test_load.c', 'test_log.c',
  'test_serve.c', 'test_sim.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka, embed_dep]), env: programs_env, depends: programs,
  protocol: 'tap', suite: 'cluster', timeout: 120)
test('kill', executable('test_kill', 'test_kill.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka]), env: programs_env, depends: programs,
  protocol: 'tap', suite: 'cluster', timeout: 120)
test('members', executable('test_members', 'test_programs.c', 'test_members.c',
  dependencies: [server_dep, client_dep, case_dep]), env: in_memory, protocol: 'tap', suite: ['cluster', 'threads'], timeout: 300,
  priority: 1)
# Many seeds of the simulator: a part of the suite of its own, in the release build and under the sanitizers.
test('seeds', executable('test_seeds', 'test_seeds.c', link_with: program_lib,
  dependencies: [base_dep, case_dep, dep_cmocka]), env: programs_env, depends: [program_sim],
  protocol: 'tap', suite: 'seeds', timeout: 900, is_parallel: false)
# The checkers of histories and files, which share no code with the server, against what they must reject.
cluster_runner = [files('run.py')]
test('checker', python, args: [cluster_runner, 'checker'], protocol: 'tap', suite: 'cluster')
test('faults', python, args: [cluster_runner, 'faults'], protocol: 'tap', suite: 'cluster')
test('torture', python, args: [cluster_runner, 'torture'], env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('proxy', python, args: [cluster_runner, 'proxy'], protocol: 'tap', suite: 'cluster', timeout: 120)
test('docs', python, args: [cluster_runner, 'docs', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
test('failover', python, args: [cluster_runner, 'failover', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
foreach name : ['behind', 'disk']
  test(name, python, args: [cluster_runner, name, meson.project_build_root()], depends: programs,
    protocol: 'tap', suite: 'cluster', timeout: 300)
endforeach
test('care', python, args: [cluster_runner, 'care', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
foreach name : ['keys', 'loss', 'mishaps']
  test(name, python, args: [cluster_runner, name, meson.project_build_root()], depends: programs,
    env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
endforeach
test('nodes', python, args: [cluster_runner, 'nodes', meson.project_build_root()], depends: programs,
  protocol: 'tap', suite: 'cluster', timeout: 300)
test('load', python, args: [cluster_runner, 'load', meson.project_build_root()], depends: programs,
  env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
