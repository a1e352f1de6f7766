# SPDX-License-Identifier: Apache-2.0
# The linker sends the calls of each wrapped function to its replacement; see replace.h.
fake_cluster_dep = declare_dependency(sources: files('cluster.c'), dependencies: [client_dep, metadata_dep],
  link_args: '-Wl,--wrap=client_call_start,--wrap=client_topic_open,--wrap=client_topic_await_leaders')
