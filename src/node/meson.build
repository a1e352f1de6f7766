# SPDX-License-Identifier: Apache-2.0
# A library of its own, so that the replica simulator can use it without the rest of a node.
peer_codec_lib = static_library('peer_codec', 'peer/codec.c', include_directories: includes,
  dependencies: [partition_dep, wire_dep], pic: true, gnu_symbol_visibility: 'hidden')
peer_codec_dep = declare_dependency(link_with: peer_codec_lib, include_directories: includes,
  dependencies: [partition_dep, wire_dep])

node_lib = static_library('node',
  'applier.c',
  'broker_shard.c',
  'collect_stats.c',
  'hosted_partition.c',
  'identity.c',
  'leadership.c',
  'reassignment.c',
  'replica_manager.c',
  'controller/bootstrap.c',
  'controller/controller.c',
  'controller/metadata_manager.c',
  'controller/producer_ids.c',
  'peer/failure_detector.c',
  'peer/heartbeat.c',
  'peer/heartbeat_list.c',
  'peer/rpc.c',
  'service/backlog.c',
  'service/fetch.c',
  'service/group_host.c',
  'service/groups.c',
  'service/list_offsets.c',
  'service/metadata.c',
  'service/produce.c',
  'service/request.c',
  'service/status.c',
  'service/validator.c',
  include_directories: includes, dependencies: [partition_dep, peer_codec_dep, wire_dep, kv_dep, metadata_dep, group_dep, stats_dep],
  pic: true, gnu_symbol_visibility: 'hidden')
node_dep = declare_dependency(link_with: node_lib, include_directories: includes,
  dependencies: [partition_dep, peer_codec_dep, wire_dep, kv_dep, metadata_dep, group_dep, stats_dep])
