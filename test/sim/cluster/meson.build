# SPDX-License-Identifier: Apache-2.0
# The cluster simulator (complete nodes in one process), and clients for its tests.
cluster_sim_lib = static_library('cluster_sim', 'check_bucket.c', 'check_views.c', 'cluster.c', 'connection.c', 'end_tasks.c', 'kafka_client.c', 'kafka_fuzzer.c', 'member_client.c', 'network.c', 'snapshot.c', 'topic_request.c', 'txn_client.c',
  implicit_include_directories: false, dependencies: [kafka_dep, native_dep, sim_dep])
cluster_sim_dep = declare_dependency(link_with: cluster_sim_lib, dependencies: [kafka_dep, native_dep, sim_dep])
if dep_cmocka.found()
  kafka_generate_lib = static_library('kafka_generate', '../../unit/protocol/generate.c',
    dependencies: [kafka_codec_dep, fixture_dep])
  cluster_clients_lib = static_library('cluster_clients', 'client.c', 'group_clients.c', 'member_fixture.c', 'tier_fixture.c',
    dependencies: [cluster_sim_dep, fixture_dep])
  cluster_clients_dep = declare_dependency(link_with: [cluster_clients_lib, kafka_generate_lib], dependencies: cluster_sim_dep)
endif
