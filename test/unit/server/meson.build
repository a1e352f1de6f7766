# SPDX-License-Identifier: Apache-2.0
test('server', executable('test_server',
  'test_resources.c',
  'test_http.c',
  'test_logger.c',
  'test_map_guard.c', 'test_memory_plan.c', 'test_memory_release.c',
  'test_process_memory.c',
  'test_sandbox.c',
  'test_sd_notify.c',
  'test_free_port.c',
  'test_load_config.c',
  'test_signals.c',
  'test_socket_server.c',
  dependencies: [server_dep, case_dep, dep_threads, dep_cjson]), protocol: 'tap', suite: ['unit', 'threads'])
