# SPDX-License-Identifier: Apache-2.0
setup_deps = [admin_dep, settings_dep]
setup_dep = declare_dependency(dependencies: setup_deps, link_with: static_library('setup',
  'setup.c',
  implicit_include_directories: false, dependencies: setup_deps, kwargs: cold_module))
