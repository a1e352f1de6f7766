# SPDX-License-Identifier: Apache-2.0
peer_lib = static_library('peer', 'bundle.c', 'codec.c', 'failure_detector.c', 'heartbeat_list.c', 'log_map.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [kv_dep, partition_dep, wire_dep], kwargs: module)
peer_dep = declare_dependency(link_with: peer_lib, include_directories: includes, dependencies: [kv_dep, partition_dep, wire_dep])
