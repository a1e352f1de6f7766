# SPDX-License-Identifier: Apache-2.0
settings_deps = [config_dep, metadata_dep]
settings_dep = declare_dependency(dependencies: settings_deps, link_with: static_library('settings', 'kafka_variables.c', 'load_config.c',
  implicit_include_directories: false, dependencies: settings_deps, kwargs: cold_module))
