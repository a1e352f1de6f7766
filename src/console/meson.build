# SPDX-License-Identifier: Apache-2.0
# Systems without Debian's package can install dygraphs with npm.
dygraphs = get_option('dygraphs')
foreach prefix : ['/usr/local', '/usr']
  if not import('fs').is_file(dygraphs)
    dygraphs = prefix / 'lib/node_modules/dygraphs/dist/dygraph.min.js'
  endif
endforeach
if not import('fs').is_file(dygraphs)
  warning('the web console will have no charts: cannot find', get_option('dygraphs'),
    '(install libjs-dygraphs, or set -Ddygraphs=FILE)')
endif
console_lib = static_library('console', 'assets.c', c_args: '-DDYGRAPHS_PATH="@0@"'.format(meson.current_source_dir() / dygraphs),
  implicit_include_directories: false, dependencies: base_dep, kwargs: module)
console_dep = declare_dependency(link_with: console_lib, dependencies: base_dep)
