# SPDX-License-Identifier: Apache-2.0
test('profile', executable('test_profile', 'test_cpu.c', 'test_report.c',
  dependencies: [profile_dep, optimized_case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
program_planted = executable('planted', 'planted.c', dependencies: profile_dep, build_by_default: false)
