# SPDX-License-Identifier: Apache-2.0
# The codec is a library of its own, so that its tests and its fuzzer do not link a node.
kafka_codec_lib = static_library('kafka_codec', 'decode.c', 'encode.c', 'layout.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [base_dep, io_dep], kwargs: module)
kafka_codec_dep = declare_dependency(link_with: kafka_codec_lib, include_directories: includes,
  dependencies: [base_dep, io_dep])

# Connections. Their test links them without the handlers.
kafka_session_lib = static_library('kafka_session', 'call.c', 'errors.c', 'handshake.c', 'hash_set.c', 'sasl.c', 'session.c',
  include_directories: includes, implicit_include_directories: false, dependencies: [kafka_codec_dep, features_dep], kwargs: module)

kafka_lib = static_library('kafka',
  'route.c',

  # Records.
  'fetch.c',
  'fetch_session.c',
  'offsets.c',
  'produce.c',

  # The cluster.
  'broker_facts.c',
  'cluster.c',
  'metadata.c',

  # Consumer groups.
  'consumer_offsets.c',
  'groups.c',
  'groups_admin.c',
  'groups_heartbeat.c',
  'groups_members.c',
  'groups_offsets.c',
  'share_fetch.c',
  'share_offsets.c',

  # Transactions.
  'transactions.c',
  'transactions_admin.c',

  # Administration.
  'access.c',
  'admin.c',
  'configs.c',
  'replicas.c',
  'topics.c',

  objects: kafka_session_lib.extract_all_objects(recursive: false),
  include_directories: includes, implicit_include_directories: false, dependencies: [kafka_codec_dep, features_dep], kwargs: module)
kafka_dep = declare_dependency(link_with: kafka_lib, include_directories: includes,
  dependencies: [kafka_codec_dep, features_dep])
