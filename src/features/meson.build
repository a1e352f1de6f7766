# SPDX-License-Identifier: Apache-2.0
features_lib = static_library('features', 'features.c', include_directories: includes,
  implicit_include_directories: false, dependencies: feature_deps, kwargs: module)
features_dep = declare_dependency(link_with: features_lib, dependencies: feature_deps)
