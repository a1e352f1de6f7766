# SPDX-License-Identifier: Apache-2.0
tier_lib = static_library('tier', 'index.c', 'txn_summary.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, record_dep], kwargs: module)
tier_dep = declare_dependency(link_with: tier_lib, include_directories: includes, dependencies: [base_dep, record_dep])
