# SPDX-License-Identifier: Apache-2.0
http_lib = static_library('http', 'route.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [admin_dep],
  gnu_symbol_visibility: 'hidden')
http_dep = declare_dependency(link_with: http_lib, include_directories: includes, dependencies: [admin_dep])
