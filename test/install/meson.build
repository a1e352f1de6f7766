# SPDX-License-Identifier: Apache-2.0
# Tests of the library as its users see it: documentation, examples and the installed files.
install_runner = [files('run.py')]
example_binaries = []
foreach name, program : example_programs
  example_binaries += program
endforeach
test('pages', python, args: [install_runner, 'pages', meson.project_build_root()],
  depends: [man_pages, pyralog_shared, pyralog_static], protocol: 'tap', suite: 'unit')
test('examples', python, args: [install_runner, 'examples', meson.project_build_root()],
  depends: [pyralog_shared, example_binaries], protocol: 'tap', suite: 'cluster', timeout: 120)
test('client_programs', python, args: [install_runner, 'client', meson.project_build_root()],
  depends: [pyralog_shared, example_binaries, programs], protocol: 'tap', suite: 'cluster', timeout: 300)
test('installed', python, args: [install_runner, 'tree', meson.project_build_root()],
  depends: [man_pages, pyralog_shared, pyralog_static, sql_extension, programs], protocol: 'tap', suite: 'cluster', timeout: 180)
