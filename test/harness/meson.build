# SPDX-License-Identifier: Apache-2.0
# Shared by the tests that start real processes: test/cli, test/cluster, test/chaos and test/install.
programs = [program_pyralog, program_load, program_sim, executable('modeled_disk', 'modeled_disk.c', dependencies: base_dep)]
python_runner = files('run.py')
# These tests mostly wait, so their priority starts them before the tests that compute.
cluster_test = {'protocol': 'tap', 'priority': 1}

test('proxy', python, args: [python_runner, 'proxy'], suite: ['cluster', 'slow'], kwargs: cluster_test)
test('health_rules', python, args: [python_runner, 'health_rules'], suite: ['cluster', 'slow'], kwargs: cluster_test)
