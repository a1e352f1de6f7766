# SPDX-License-Identifier: Apache-2.0
# Tests of the library as its users see it: documentation, examples and the installed files.
example_binaries = []
foreach name, program : example_programs
  example_binaries += program
endforeach
test('pages', python, args: [python_runner, 'pages'], depends: [man_pages, pyralog_shared, pyralog_static],
  protocol: 'tap', suite: ['unit', 'slow'])
test('examples', python, args: [python_runner, 'examples'], depends: [pyralog_shared, example_binaries],
  env: {'PYRALOG_SHORT_CASES': 'Examples.test_append_reads_the_previous_run Examples.test_kv_keeps_a_table'},
  suite: 'cluster', kwargs: cluster_test)
test('client_programs', python, args: [python_runner, 'client'], depends: [pyralog_shared, example_binaries, programs],
  env: {'PYRALOG_SHORT_CASES': 'Client.test_account_is_never_overdrawn Client.test_outbox_announces_each_order'},
  suite: 'cluster', kwargs: cluster_test)
test('installed', python, args: [python_runner, 'tree'],
  depends: [man_pages, completions, pyralog_shared, pyralog_static, sql_extension, programs], suite: ['cluster', 'slow'], kwargs: cluster_test)
test('python', python, args: [python_runner, 'python'], depends: [pyralog_static, programs],
  suite: ['cluster', 'slow'], kwargs: cluster_test)
# The test compiles this program for the baseline of the API. It is a target only so that the linters check it.
executable('old_program', 'old_program.c', dependencies: pyralog_dep, build_by_default: false)
test('growth', python, args: [python_runner, 'growth'], depends: [pyralog_shared, programs],
  suite: ['nightly', 'slow'], kwargs: cluster_test)
