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
  dygraphs = configure_file(output: 'dygraph.min.js', command: ['true'], capture: true)
endif
console_files = custom_target('console-files', output: 'console_files.c',
  input: ['index.html', 'console.css', 'logo.svg', dygraphs, 'api.js', 'chart.js', 'dom.js', 'flame.js',
    'form.js', 'format.js', 'groups.js', 'health.js', 'history.js', 'login.js', 'main.js', 'nodes.js', 'overview.js',
    'page.js', 'payload.js', 'profiler.js', 'records.js', 'schemas.js', 'settings.js', 'slow.js', 'table.js', 'tables.js', 'topics.js',
    'sql.js', 'transactions.js', 'users.js'],
  command: [python, embed_script, '@OUTPUT@', 'console/assets.h', 'console_files', '@INPUT@'])
console_lib = static_library('console', 'assets.c', console_files, implicit_include_directories: false,
  dependencies: base_dep, kwargs: module)
console_dep = declare_dependency(link_with: console_lib, dependencies: base_dep)
