# SPDX-License-Identifier: Apache-2.0
# The linker sends the calls of each wrapped function to its replacement; see replace.h.
fake_cluster_dep = declare_dependency(sources: files('cluster.c'), dependencies: [client_dep, metadata_dep],
  link_args: '-Wl,--wrap=client_call_start,--wrap=client_topic_open,--wrap=client_topic_await_leaders')
fake_command_dep = declare_dependency(sources: files('command.c'), dependencies: [cli_dep, fake_cluster_dep],
  link_args: ['-Wl,--wrap=cli_connect,--wrap=cli_open_view,--wrap=api_client_close',
    '-Wl,--wrap=object_store_open,--wrap=object_store_call,--wrap=object_store_close'])
fake_table_dep = declare_dependency(sources: files('table.c'), link_args: [
  '-Wl,--wrap=pyr_kv_connect,--wrap=pyr_kv_close,--wrap=pyr_kv_reader_open,--wrap=pyr_kv_reader_close,--wrap=pyr_kv_write',
  '-Wl,--wrap=pyr_kv_get_many,--wrap=pyr_kv_scan,--wrap=pyr_kv_next,--wrap=pyr_kv_scan_error'])
