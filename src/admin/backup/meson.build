# SPDX-License-Identifier: Apache-2.0
backup_deps = [engine_dep, import_dep, objstore_dep, segment_dep]
backup_dep = declare_dependency(dependencies: backup_deps, link_with: static_library('backup',
  'access.c',
  'backup.c',
  'commits.c',
  'copy.c',
  'create.c',
  'cut.c',
  'directory.c',
  'fill.c',
  'restore.c',
  'runs.c',
  'schemas.c',
  'settings.c',
  implicit_include_directories: false, dependencies: backup_deps, kwargs: cold_module))
