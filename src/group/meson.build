# SPDX-License-Identifier: Apache-2.0
group_lib = static_library('group',
  'coordinator.c',
  'group_record.c',
  'members.c',
  'offsets.c',
  'pending.c',
  'rebalance.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: [base_dep, record_dep, io_dep, kv_dep, metadata_dep], pic: true, gnu_symbol_visibility: 'hidden')
group_dep = declare_dependency(link_with: group_lib, include_directories: includes,
  dependencies: [base_dep, record_dep, io_dep, kv_dep, metadata_dep])
