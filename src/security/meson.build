# SPDX-License-Identifier: Apache-2.0
security_lib = static_library('security', 'access.c', 'certificate.c', 'credential.c', 'pacer.c', 'scram.c', 'tls_context.c',
  'tls_session.c',
  implicit_include_directories: false, include_directories: includes,
  dependencies: [base_dep, dep_ssl, dep_threads], pic: true, gnu_symbol_visibility: 'hidden')
security_dep = declare_dependency(link_with: security_lib, include_directories: includes,
  dependencies: [base_dep, dep_ssl, dep_threads])
