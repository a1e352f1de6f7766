# SPDX-License-Identifier: Apache-2.0
import_deps = [client_dep, embed_dep, schema_codec_dep]
import_dep = declare_dependency(dependencies: import_deps, link_with: static_library('import', 'import.c', 'registry.c', 'topics.c',
  implicit_include_directories: false, dependencies: import_deps, kwargs: cold_module))
