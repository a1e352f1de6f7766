# SPDX-License-Identifier: Apache-2.0
# Not part of libpyralog.
objstore_deps = [io_dep, transport_dep, dep_ssl, dep_cjson]
objstore_dep = declare_dependency(dependencies: objstore_deps, link_with: static_library('objstore',
  'aws.c', 'directory.c', 's3.c', 'objstore.c', sigv4_sources, dependencies: objstore_deps,
  implicit_include_directories: false, include_directories: includes, kwargs: module))
