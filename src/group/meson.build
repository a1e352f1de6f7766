# SPDX-License-Identifier: Apache-2.0
group_lib = static_library('group',
  'classic.c',
  'group_record.c',
  'member_record.c',
  'members.c',
  'membership.c',
  'mixed.c',
  'offsets.c',
  'offsets_write.c',
  'offsets_key.c',
  'pending.c',
  'rebalance.c',
  'reconcile.c',
  'share_record.c',
  'stall.c',
  'target.c',
  'topic_regex.c',
  include_directories: includes, implicit_include_directories: false,
  dependencies: [base_dep, record_dep, assign_dep, io_dep, kv_dep, metadata_dep, dep_pcre2], kwargs: module)
group_dep = declare_dependency(link_with: group_lib, include_directories: includes,
  dependencies: [base_dep, record_dep, assign_dep, io_dep, kv_dep, metadata_dep])

group_feature_lib = static_library('group_feature',
  'host/config_expiry.c', 'host/coordinator.c', 'host/feature.c', 'host/lag.c', 'host/members.c',
  'host/config_list.c', 'host/mixed.c', 'host/offset_requests.c', 'host/requests.c', 'host/reset_log.c', 'host/time_lag.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [group_dep, txn_feature_dep], kwargs: module)
group_feature_dep = declare_dependency(link_with: group_feature_lib, dependencies: [group_dep, txn_feature_dep])
