# SPDX-License-Identifier: Apache-2.0
cli_deps = [cli_common_dep, attach_dep, backup_dep, deploy_dep, forward_dep, inspect_dep, migrate_dep, rebalance_dep, setup_dep, schema_parse_dep]
cli_lib = static_library('cli',
  'commands.c',
  'complete.c',
  'config.c',
  'deployer.c',
  'dev.c',
  'http_worker.c',
  'serve.c',
  'access/acl.c',
  'access/user.c',
  'access/user_schemas.c',
  'backup/backup.c',
  'cluster/bundle.c',
  'cluster/check.c',
  'cluster/force_elect.c',
  'cluster/init.c',
  'cluster/ready.c',
  'cluster/reassignments.c',
  'cluster/add.c',
  'cluster/admin.c',
  'cluster/attach.c',
  'cluster/rebalance.c',
  'cluster/remove.c',
  'cluster/upgrade.c',
  'cluster/profile.c',
  'cluster/settings.c',
  'cluster/slow.c',
  'cluster/status.c',
  'cluster/top.c',
  'cluster/top_render.c',
  'cluster/transfer.c',
  'cluster/why.c',
  'cluster/why_group.c',
  'data/consume.c',
  'data/consume_print.c',
  'data/group.c',
  'data/kv.c',
  'data/kv_index.c',
  'data/produce.c',
  'data/produce_input.c',
  'data/schema.c',
  'data/schemas.c',
  'data/sql.c',
  'data/sql_store.c',
  'data/sql_worker.c',
  'data/topic.c',
  'data/topic_list.c',
  'data/topic_accept_loss.c',
  'data/topic_trim.c',
  'data/txn.c',
  'forward/command.c',
  dep_rdkafka.found() ? 'forward/run.c' : [],
  'log/compare.c',
  'log/dump.c',
  'log/dump_batch.c',
  'log/repair.c',
  'log/stat.c',
  'log/verify.c',
  'migrate/command.c',
  dep_rdkafka.found() ? 'migrate/run.c' : [],
  c_args: dep_rdkafka.found() ? [] : '-DWITHOUT_RDKAFKA',
  dependencies: [cli_deps, sql_dep, dep_zlib], kwargs: cold_module)
cli_dep = declare_dependency(link_with: cli_lib, dependencies: cli_deps)

# All three programs are linked here, so that one directory of the build holds them.
static_dep = []
if is_static
  static_dep = declare_dependency(sources: 'static_start.c', link_args: ['-static-pie', '-Wl,--gc-sections'])
endif
program_pyralog = executable('pyralog', 'pyralog.c', dependencies: [cli_dep, static_dep], install: true,
  link_depends: protobuf_parser) # The program loads it on demand, so it must be built too.
program_load = executable('pyralog-load', load_main, dependencies: [load_dep, static_dep], install: true)
program_sim = executable('pyralog-sim', sim_runner_main, dependencies: sim_runner_dep, install: true)
alias_target('simulator', program_sim)

subdir('completion')
