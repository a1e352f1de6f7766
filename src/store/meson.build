# SPDX-License-Identifier: Apache-2.0
# Not part of libpyralog.
store_deps = [io_dep, transport_dep, dep_ssl, dep_cjson]
store_dep = declare_dependency(dependencies: store_deps, link_with: static_library('store',
  'aws.c', 'directory.c', 's3.c', 'store.c', sigv4_sources, dependencies: store_deps,
  implicit_include_directories: false, include_directories: includes, kwargs: module))
