# SPDX-License-Identifier: Apache-2.0
# The examples use only the public header. Like the header, they are C99.
example_programs = {}
foreach name : ['account', 'append', 'batch', 'config', 'consume', 'counter', 'group', 'kv', 'lag', 'lock', 'outbox', 'people',
  'produce', 'tail', 'wal']
  example_programs += {name: executable('example_' + name, name + '.c',
    dependencies: [pyralog_dep, dep_threads], override_options: ['c_std=c99'])}
endforeach
executable('example_quick_start', 'quick-start/c/quick_start.c', dependencies: pyralog_dep, override_options: ['c_std=c99'])

dep_uv = dependency('libuv', required: false, method: 'pkg-config', include_type: 'system')
if dep_uv.found()
  example_programs += {'service': executable('example_service', 'service.c', dependencies: [pyralog_dep, dep_uv],
    override_options: ['c_std=c99'])}
endif
