# SPDX-License-Identifier: Apache-2.0
cli_lib = static_library('cli',
  'commands.c',
  'complete.c',
  'complete_zsh.c',
  'config.c',
  'dev.c',
  'serve.c',
  'cluster/bundle.c',
  'cluster/check.c',
  'cluster/doctor.c',
  'cluster/force_elect.c',
  'cluster/reassignments.c',
  'cluster/rebalance.c',
  'cluster/rebalance_plan.c',
  'cluster/remove.c',
  'cluster/profile.c',
  'cluster/slow.c',
  'cluster/status.c',
  'cluster/top.c',
  'cluster/top_render.c',
  'cluster/transfer.c',
  'cluster/view.c',
  'cluster/why.c',
  'data/consume.c',
  'data/consume_group.c',
  'data/consume_print.c',
  'data/group.c',
  'data/produce.c',
  'data/produce_input.c',
  'data/produce_receipt.c',
  'data/topic.c',
  'data/topic_list.c',
  'data/topic_trim.c',
  'log/compare.c',
  'log/compare_keys.c',
  'log/datadir.c',
  'log/dump.c',
  'log/dump_batch.c',
  'log/repair.c',
  'log/replay.c',
  'log/cursor.c',
  'log/stat.c',
  'log/verify.c',
  dependencies: [cli_common_dep, dep_zlib], gnu_symbol_visibility: 'hidden')
cli_dep = declare_dependency(link_with: cli_lib, dependencies: cli_common_dep)

# All three programs are linked here, so that one directory of the build holds them.
program_pyralog = executable('pyralog', 'pyralog.c', dependencies: cli_dep, install: true)
program_load = executable('pyralog-load', load_main, dependencies: load_dep, install: true)
program_sim = executable('pyralog-sim', sim_runner_main, dependencies: sim_runner_dep, install: true)

subdir('completion')
