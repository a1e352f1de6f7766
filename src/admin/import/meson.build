# SPDX-License-Identifier: Apache-2.0
import_dep = declare_dependency(dependencies: client_dep, link_with: static_library('import', 'import.c', 'topics.c',
  implicit_include_directories: false, dependencies: client_dep, kwargs: cold_module))
