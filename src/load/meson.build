# SPDX-License-Identifier: Apache-2.0
# The HTML report's template, embedded in the program.
load_page = custom_target('load-page', input: 'report.html', output: 'load_page.c',
  command: [python, embed_script, '@OUTPUT@', 'load/report_files.h', 'load_pages', '@INPUT@'])
load_lib = static_library('load', load_page,
  'ack_log.c',
  'compare.c',
  'crash_demo.c',
  'json.c',
  'kv_mix.c',
  'kv_workload.c',
  'options.c',
  'preset.c',
  'progress.c',
  'reader.c',
  'record.c',
  'report.c',
  'report_files.c',
  'run.c',
  'sizes.c',
  'soak.c',
  'stats.c',
  'suite.c',
  'target_cluster.c',
  'target_embedded.c',
  'topic.c',
  'tune.c',
  'tune_search.c',
  'verify.c',
  'workers.c',
  'writer.c',
  implicit_include_directories: false, dependencies: cli_common_dep, kwargs: module)
load_dep = declare_dependency(link_with: load_lib, dependencies: cli_common_dep)
load_main = files('main.c')
