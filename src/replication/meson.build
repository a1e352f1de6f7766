# SPDX-License-Identifier: Apache-2.0
replication_lib = static_library('replication',
  'force_reconfigure.c',
  'candidate.c',
  'epoch_cache.c',
  'follower.c',
  'leader.c',
  'peers.c',
  'progress.c',
  'quorum_read.c',
  'rollback_check.c',
  'consensus.c',
  'slow_disk.c',
  'step.c',
  'recovering.c',
  'voter.c',
  include_directories: includes, dependencies: [base_dep, record_dep, quorum_dep], kwargs: module)
replication_dep = declare_dependency(link_with: replication_lib, include_directories: includes,
  dependencies: [base_dep, record_dep, quorum_dep])
