# SPDX-License-Identifier: Apache-2.0
# One runner program per directory of src/. Add a line here when a module gets its tests.
foreach module : [
  'base',
  'record',
  'quorum',
  'replication',
  'wire',
  'config',
  'io',
  'stats',
  'trace',
  'profile',
  'wal',
  'segment',
  'security',
  'transport',
  'partition',
  'kv',
  'metadata',
  'group',
  'txn',
  'node',
  'protocol',
  'client',
  'embed',
  'sql',
  'server',
  'cli',
  'load',
]
  subdir(module)
endforeach
