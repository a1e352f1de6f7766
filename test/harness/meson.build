# SPDX-License-Identifier: Apache-2.0
# Shared by the tests that start real processes: test/cli, test/cluster and test/chaos.
programs = [program_pyralog, program_load, program_sim]
programs_env = environment({
  'PYRALOG_PROGRAMS': meson.project_build_root() / 'src' / 'cli',
  'PYRALOG_SOURCE': meson.project_source_root()})
# Tests that do not need a real disk keep their files in memory if possible (tools/suite.py).
in_memory = {'PYRALOG_SCRATCH': 'memory'}
python_runner = files('run.py')

test('proxy', python, args: [python_runner, 'proxy'], protocol: 'tap', suite: 'cluster', timeout: 120)
