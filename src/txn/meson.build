# SPDX-License-Identifier: Apache-2.0
txn_lib = static_library('txn',
  'table.c',
  'transaction.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: [base_dep, record_dep, io_dep, kv_dep], kwargs: module)
txn_dep = declare_dependency(link_with: txn_lib, include_directories: includes,
  dependencies: [base_dep, record_dep, io_dep, kv_dep])
