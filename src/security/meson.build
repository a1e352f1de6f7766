# SPDX-License-Identifier: Apache-2.0
security_lib = static_library('security', 'access.c', 'certificate.c', 'credential.c', 'pacer.c', 'scram.c', 'tls_context.c',
  'tls_memory.c', 'tls_session.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, dep_ssl, dep_threads], kwargs: module)
security_dep = declare_dependency(link_with: security_lib, include_directories: includes,
  dependencies: [base_dep, dep_ssl, dep_threads])
# Only the server verifies tokens, so libpyralog does not depend on cJSON.
jwt_deps = [base_dep, dep_ssl, dep_cjson]
jwt_dep = declare_dependency(dependencies: jwt_deps, link_with: static_library('jwt', 'jwt.c', dependencies: jwt_deps,
  implicit_include_directories: false, include_directories: includes, kwargs: module))
sigv4_sources = files('sigv4.c')
