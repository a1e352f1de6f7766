/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the cluster commands against one real node. Their behavior
 * during node failures is tested in cluster/test_failover.py.
 *
 * With cluster/test_kv_cli.py, covers cli/data/kv.c.
 * With cluster/test_doctor.py, covers admin/health/findings.c, admin/health/readings.c and
 * cli/cluster/bundle.c.
 *
 * install/test_archive.py covers cli/static_start.c.
 * cluster/test_backup.py covers cli/backup/backup.c, admin/backup/create.c, admin/backup/runs.c,
 * admin/backup/directory.c, admin/backup/restore.c, admin/backup/access.c and admin/engine.c.
 * It also covers admin/backup/backup.c, admin/import/import.c and admin/import/topics.c.
 *
 * cluster/test_init.py covers cli/cluster/init.c, admin/setup/setup.c and security/certificate.c.
 *
 * cluster/test_attach.py covers cli/cluster/attach.c and admin/attach/attach.c.
 * cluster/test_membership.py covers admin/rebalance/execute.c, and cluster/test_diagnostics.py
 * covers admin/rebalance/transfer.c.
 *
 * cluster/test_migrate.py covers cli/migrate/command.c, admin/migrate/acls.c, admin/migrate/copy.c,
 * admin/migrate/groups.c, admin/migrate/migration.c, admin/migrate/source.c, admin/migrate/topics.c
 * and admin/migrate/verify.c, as well as cli/migrate/run.c.
 *
 * cluster/test_schemas.py covers cli/data/schema.c, cli/data/schemas.c, cli/http_worker.c,
 * admin/migrate/registry.c, protocol/http/schemas.c, protocol/http/worker.c, sql/decode.c,
 * schema/client/documents.c, schema/client/remote.c, schema/parse/protobuf_loader.c,
 * protocol/registry/delete.c, protocol/registry/read.c, protocol/registry/register.c,
 * protocol/registry/routes.c, protocol/registry/settings.c, protocol/registry/storage.c and
 * protocol/registry/versions.c.
 *
 * cluster/test_txn_tools.py covers cli/data/txn.c, admin/transactions.c and
 * admin/health/consumers.c. cluster/test_whole_transactions.py covers admin/txn_cut.c,
 * admin/backup/commits.c, admin/backup/cut.c, admin/attach/scan.c and admin/attach/hide.c.
 *
 * cluster/test_users_cli.py covers admin/user_state.c, admin/users.c,
 * cli/access/acl.c, cli/access/user.c,
 * client/admin/access.c, client/login.c and client/profile.c.
 *
 * Covers cli/common/connect.c, admin/snapshot.c, cli/cluster/status.c, cli/data/topic.c,
 * cli/data/topic_trim.c, cli/data/topic_list.c, cli/common/topic_print.c, cli/data/produce.c,
 * cli/data/produce_input.c, cli/common/interrupt.c, cli/data/consume.c,
 * cli/common/session.c, cli/data/consume_print.c, cli/data/group.c, load/target_cluster.c and
 * load/target_embedded.c; and with cluster/test_diagnostics.py cli/cluster/why.c,
 * admin/health/diagnosis.c, admin/health/nodes.c, admin/health/partitions.c, admin/rates.c,
 * cli/cluster/check.c, cli/cluster/add.c, cli/cluster/reassignments.c, cli/cluster/force_elect.c,
 * cli/cluster/transfer.c, cli/cluster/rebalance.c, cli/cluster/remove.c, cli/cluster/top.c,
 * cli/cluster/top_render.c, monitor/host/memory_holders.c, cli/common/terminal.c and
 * admin/describe.c; with cluster/test_http_api.py protocol/http/api.c, protocol/http/body.c,
 * protocol/http/records.c and protocol/http/tables.c; and with cluster/test_http_auth.py
 * protocol/http/login.c, protocol/http/users.c and client/http_auth.c. cluster/test_http_api.py
 * also covers client/admin/call.c and cli/cluster/admin.c. cluster/test_upgrade.py covers
 * cli/cluster/upgrade.c.
 */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/case.h"
#include "program.h"

enum { LOG_BYTES = 1 << 16 };

/* -- Without a node -- */

/* Check that @program failed with @status and the one line @message. */
static void check_failed(struct program *program, int status, const char *message)
{
    CHECK_TEXT(program->err, message);
    CHECK_TEXT(program->out, "");
    CHECK_INT(program->status, status);
    free(program);
}

/* A wrong address fails quickly, without waiting for --timeout. */
TEST(connect, fails_fast_on_refused_connection)
{
    check_failed(PROGRAM("pyralog", "topic", "list", "--server=127.0.0.1:1", "--timeout=1h"), 1,
                 "pyralog: topic list: --server: no node can be reached: connect to "
                 "'127.0.0.1:1': Connection refused\n");
    check_failed(PROGRAM("pyralog", "produce", "--server=127.0.0.1:1", "orders"), 1,
                 "pyralog: produce: --server: no node can be reached: connect to "
                 "'127.0.0.1:1': Connection refused\n");
}

/* No TCP connection can be made to the broadcast address, so the error shows the port tried. */
TEST(connect, uses_the_client_port_by_default)
{
    struct program *program = PROGRAM("pyralog", "topic", "list", "--server=255.255.255.255");
    CHECK_INT(program->status, 1);
    CHECK(strstr(program->err, "connect to '255.255.255.255:9192'") != nullptr);
    free(program);
}

/* A malformed address is a usage error. */
TEST(connect, rejects_malformed_address)
{
    check_failed(PROGRAM("pyralog", "cluster", "status", "--server=no where"), 2,
                 "pyralog: cluster status: --server: the host of 'no where:9192' is neither a name "
                 "nor a number such as 127.0.0.1 or [::1]\n");
    CHECK_INT(setenv("PYRALOG_SERVER", "no where", 1), 0);
    check_failed(PROGRAM("pyralog", "cluster", "status"), 2,
                 "pyralog: cluster status: PYRALOG_SERVER: the host of 'no where:9192' is neither "
                 "a name nor a number such as 127.0.0.1 or [::1]\n");
    CHECK_INT(unsetenv("PYRALOG_SERVER"), 0);
    check_failed(PROGRAM("pyralog", "consume", "--from", "start"), 2,
                 "pyralog: consume: TOPIC is missing: pyralog consume TOPIC\n");
}

/* -- With one node -- */

/* A running node. */
struct test_node {
    pid_t node;
    int log;
    char server[64]; /* --server=... */
};

/* Start a node on free ports in the test's directory. */
static struct test_node start_node(void)
{
    static const char started[] = "node_started clients=";
    static const char *const words[] = {"pyralog",
                                        "serve",
                                        "--set=node.data_dir=data",
                                        "--set=storage.wal.file_bytes=1MiB",
                                        "--set=storage.wal.files_max=8",
                                        "--set=storage.cache_config.max_size=1MiB",
                                        "--set=network.client_address=127.0.0.1:0",
                                        "--set=network.peer_address=127.0.0.1:0",
                                        "--set=network.http_address=127.0.0.1:0",
                                        "--set=network.kafka_address=127.0.0.1:0",
                                        "--set=log.file=/dev/stdout",
                                        nullptr};
    struct test_node test_node = {.log = -1};
    char *text = calloc(1, LOG_BYTES);
    const char *at = nullptr;
    size_t count = 0;
    CHECK_INT(chdir(case_dir()), 0);
    test_node.node = program_start(words, &test_node.log);
    while (!at || !strchr(at, ' ')) {
        ssize_t more = read(test_node.log, text + count, LOG_BYTES - 1 - count);
        if (more <= 0) {
            CHECK_TEXT(text, started);
        }
        count += (size_t)more;
        at = strstr(text, started);
        at = at ? at + sizeof started - 1 : nullptr;
    }
    (void)snprintf(test_node.server, sizeof test_node.server, "--server=%.*s",
                   (int)strcspn(at, " "), at);
    free(text);
    return test_node;
}

static void kill_node(struct test_node *test_node)
{
    CHECK_INT(kill(test_node->node, SIGKILL), 0);
    CHECK_INT(program_wait(test_node->node), 128 + SIGKILL);
    (void)close(test_node->log);
}

/* Make @text the standard input of programs started from now on. */
static void set_stdin(const char *text)
{
    FILE *file = tmpfile();
    CHECK(file != nullptr);
    CHECK(fputs(text, file) >= 0);
    CHECK_INT(fflush(file), 0);
    rewind(file);
    CHECK_INT(dup2(fileno(file), STDIN_FILENO), STDIN_FILENO);
    (void)fclose(file);
}

/* Check that @program succeeded and that its output contains @part. */
static void check_prints(struct program *program, const char *part)
{
    CHECK_TEXT(program->err, "");
    check_contains(program->out, part);
    CHECK_INT(program->status, 0);
    free(program);
}

/* Like check_prints, for a change that leaves other settings without effect. */
static void check_warns(struct program *program, const char *part)
{
    check_contains(program->err, "has no effect without cleanup.policy=");
    program->err[0] = '\0';
    check_prints(program, part);
}

/* Check that @program succeeded and printed exactly @text. */
static void check_out(struct program *program, const char *text)
{
    CHECK_TEXT(program->err, "");
    CHECK_TEXT(program->out, text);
    CHECK_INT(program->status, 0);
    free(program);
}

/* The error's advice recovers "orders", which has 4 partitions, after its name was reused. */
static void check_restores_by_id(const char *server)
{
    char id[sizeof "--id=" + 32];

    check_prints(PROGRAM("pyralog", "topic", "delete", "orders", server), "deleted");
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", server), "topic orders");
    struct program *refused = PROGRAM("pyralog", "topic", "restore", "orders", server);
    CHECK(strstr(refused->err, "--id="));
    (void)snprintf(id, sizeof id, "%s", strstr(refused->err, "--id="));
    free(refused);

    check_prints(PROGRAM("pyralog", "topic", "delete", "orders", server), "deleted");
    check_prints(PROGRAM("pyralog", "topic", "restore", id, "orders", server), "restored");
    check_prints(PROGRAM("pyralog", "topic", "list", "--json", server), "\"partition_count\":4");
}

TEST(topic, create_alter_delete_restore)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;

    check_prints(PROGRAM("pyralog", "topic", "list", server), "no topics");
    check_prints(PROGRAM("pyralog", "topic", "create", "--partitions=3", "orders", server),
                 "replicas      1\n  write quorum  1 on stable storage");
    check_failed(PROGRAM("pyralog", "topic", "create", "orders", server), 1,
                 "pyralog: topic create: topic 'orders' already exists\n");
    check_failed(PROGRAM("pyralog", "topic", "create", "--replicas=2", "more", server), 2,
                 "pyralog: topic create: topic 'more': 2 replicas need as many nodes, but the "
                 "cluster has only 1; add nodes or lower the replication factor\n");
    check_prints(PROGRAM("pyralog", "topic", "alter", "--segment-bytes=8MiB", "orders", server),
                 "segment size  8.0 MiB");
    check_prints(PROGRAM("pyralog", "topic", "alter", "--retention-ms=2h", "--retention-bytes=1GiB",
                         "orders", server),
                 "retention     2 h or 1.0 GiB per partition\n");
    check_prints(PROGRAM("pyralog", "topic", "alter", "--compact", "orders", server),
                 "per partition, compacted\n");
    check_warns(PROGRAM("pyralog", "topic", "alter", "--cleanup-policy=compact",
                        "--min-cleanable-dirty-ratio=0.2", "--min-compaction-lag-ms=1s",
                        "--max-compaction-lag-ms=2h", "--delete-retention-ms=3d", "orders", server),
                "retention     compacted (latest record per key)\n"
                "  compaction    when 20% of a partition is uncompacted or after 2 h, "
                "but not before 1 s\n"
                "  tombstones    kept for 3 d\n");
    check_failed(PROGRAM("pyralog", "topic", "alter", "--retention-ms=1h", "orders", server), 2,
                 "pyralog: topic alter: topic 'orders': cleanup policy 'compact' allows no "
                 "retention limit; remove "
                 "the limit or use 'compact,delete'\n");
    check_warns(PROGRAM("pyralog", "topic", "alter", "--keep-all", "orders", server),
                "retention     unlimited\n");
    check_failed(PROGRAM("pyralog", "topic", "alter", "orders", server), 2,
                 "pyralog: topic alter: no setting to change; see pyralog topic alter --help\n");
    check_failed(PROGRAM("pyralog", "group", "reset", "billing", server), 2,
                 "pyralog: group reset: TOPIC is missing: pyralog group reset GROUP TOPIC\n");
    check_prints(PROGRAM("pyralog", "topic", "list", server), "\norders ");
    check_prints(PROGRAM("pyralog", "topic", "alter", "--sync=batch", "--sync-interval-ms=20ms",
                         "--json", "orders", server),
                 "\"sync_interval_ms\":20");
    check_prints(PROGRAM("pyralog", "topic", "alter", "--partitions=4", "orders", server),
                 "partitions    4");
    check_failed(
        PROGRAM("pyralog", "topic", "alter", "--partitions=3", "orders", server), 1,
        "pyralog: topic alter: topic 'orders': it has 4 partitions, and the partition count "
        "cannot be reduced\n");
    check_prints(PROGRAM("pyralog", "topic", "list", "--json", server), "\"partition_count\":4");

    check_prints(PROGRAM("pyralog", "topic", "delete", "orders", server),
                 "deleted topic 'orders'\n");
    check_failed(PROGRAM("pyralog", "topic", "describe", "orders", server), 1,
                 "pyralog: topic describe: topic 'orders' not found; see pyralog topic list\n");
    check_out(PROGRAM("pyralog", "topic", "restore", "orders", server),
              "restored topic 'orders'\n");
    check_prints(PROGRAM("pyralog", "topic", "describe", "orders", server), "topic orders\n");
    check_restores_by_id(server);

    kill_node(&test_node);
}

/* The maximum lag makes the idle log roll and compact its only segment. The test polls for that. */
SLOW_TEST(topic, keeps_the_newest_of_each_key)
{
    struct test_node test_node = start_node();
    static char text[8192];
    size_t used = 0;
    for (int number = 0; number < 600; number++) {
        used +=
            (size_t)snprintf(text + used, sizeof text - used, "%c=%d\n", "ab"[number % 2], number);
    }
    check_prints(PROGRAM("pyralog", "topic", "create", "--compact", "--max-compaction-lag-ms=1s",
                         "states", test_node.server),
                 "retention     compacted (latest record per key)");
    set_stdin("no key\n");
    check_failed(PROGRAM("pyralog", "produce", "states", test_node.server), 2,
                 "pyralog: produce: line 1 of the input: not appended: invalid batch: record 0 has "
                 "no key, but a compacted topic requires one\n");
    set_stdin(text);
    check_prints(PROGRAM("pyralog", "produce", "--key-delimiter==", "states", test_node.server),
                 "states-0: 600 records");

    bool is_done = false;
    for (int round = 0; !is_done; round++) {
        CHECK(round < 200);
        (void)usleep(100000);
        struct program *consume =
            PROGRAM("pyralog", "consume", "--key-delimiter==", "states", test_node.server);
        CHECK_INT(consume->status, 0);
        is_done = strcmp(consume->out, "a=598\nb=599\n") == 0;
        free(consume);
    }
    kill_node(&test_node);
}

TEST(records, round_trip)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", server), "partitions    1");

    set_stdin("one\ntwo\n\nlast");
    check_prints(PROGRAM("pyralog", "produce", "orders", server), "orders-0: 4 records, offsets ");
    set_stdin("k=v=w\nplain\n");
    check_prints(PROGRAM("pyralog", "produce", "--key-delimiter==", "--receipts", "--json",
                         "orders", server),
                 "\"replicas_durable\":1}\n");

    check_out(PROGRAM("pyralog", "consume", "orders", server), "one\ntwo\n\nlast\nv=w\nplain\n");
    check_out(PROGRAM("pyralog", "consume", "--count=2", "orders", server), "one\ntwo\n");
    check_out(PROGRAM("pyralog", "consume", "--from=end", "orders", server), "");
    check_out(PROGRAM("pyralog", "consume", "--follow", "--count=6",
                      "--key-delimiter=: ", "--level=quorum", "orders", server),
              "one\ntwo\n\nlast\nk: v=w\nplain\n");
    check_prints(PROGRAM("pyralog", "consume", "--from=1h", "--json", "orders", server),
                 "\"key\":\"k\",\"value\":\"v=w\"}\n");
    check_failed(PROGRAM("pyralog", "consume", "--partition=1", "orders", server), 2,
                 "pyralog: consume: --partition: topic 'orders' has partitions 0 to 0\n");
    check_failed(PROGRAM("pyralog", "produce", "nothing", server), 1,
                 "pyralog: produce: topic 'nothing' not found; see pyralog topic list\n");

    kill_node(&test_node);
}

/* A consumer that starts in the trimmed range gets a warning. */
TEST(records, are_deleted_by_trim)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "--partitions=2", "orders", server), "2");
    set_stdin("a\nb\nc\n");
    check_prints(PROGRAM("pyralog", "produce", "-p1", "orders", server), "offsets 0 to 2;");

    check_failed(PROGRAM("pyralog", "topic", "trim", "--before=2", "orders", server), 2,
                 "pyralog: topic trim: --before: a numeric offset requires a single partition, "
                 "such as orders-0\n");
    check_failed(PROGRAM("pyralog", "topic", "trim", "--before=9", "orders-1", server), 1,
                 "pyralog: topic trim: log 'orders-1': offset 9 is past the high watermark 3\n");
    check_out(PROGRAM("pyralog", "topic", "trim", "--before=2", "orders-1", server),
              "orders-1: now starts at offset 2\n");
    check_out(PROGRAM("pyralog", "topic", "trim", "--before=24h", "--json", "orders", server),
              "{\"log\":\"orders-0\",\"start\":0}\n{\"log\":\"orders-1\",\"start\":2}\n");

    struct program *consume = PROGRAM("pyralog", "consume", "--from=0", "-p1", "orders", server);
    CHECK_INT(consume->status, 1);
    CHECK_TEXT(consume->out, "c\n");
    CHECK_TEXT(
        consume->err,
        "pyralog: consume: orders-1: offsets 0 to 1 were deleted before they could be read\n");
    free(consume);
    kill_node(&test_node);
}

/* Formats, headers, input files, --last and partition lists. */
TEST(records, support_kcat_options)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "--partitions=3", "more", server), "3");
    FILE *file = fopen("pairs", "w");
    CHECK(file != nullptr);
    CHECK(fputs("a:1\nb", file) >= 0);
    CHECK_INT(fclose(file), 0);
    set_stdin("c:\n");

    check_prints(PROGRAM("pyralog", "produce", "-K:", "-H", "from=here", "-H", "x=", "-p2",
                         "--rate=1000000", "more", "pairs", "-", server),
                 "more-2: 3 records, offsets 0 to 2;");
    check_failed(PROGRAM("pyralog", "produce", "more", "pairs", "nowhere", server), 1,
                 "pyralog: produce: open 'nowhere': No such file or directory\n");
    check_failed(PROGRAM("pyralog", "produce", "-H", "x", "more", server), 2,
                 "pyralog: produce: --header: 'x' is not NAME=VALUE\n");

    check_out(PROGRAM("pyralog", "consume", "-p", "0,2", "-f", "%t-%p:%o %K %k=%S %s\\t{%h}\\x0a%%",
                      "more", server),
              "more-2:0 1 a=1 1\t{from=here,x=}\n%more-2:1 -1 =1 b\t{from=here,x=}\n%"
              "more-2:2 1 c=0 \t{from=here,x=}\n%");
    check_out(PROGRAM("pyralog", "consume", "--last=2", "-c1", "more", server), "b\n");
    check_out(PROGRAM("pyralog", "consume", "--from=2100-01-01T00:00:00Z", "more", server), "");
    check_out(PROGRAM("pyralog", "consume", "--from=2020-01-01", "-K=", "more", server),
              "a=1\nb\nc=\n");
    check_prints(
        PROGRAM("pyralog", "consume", "--count=1", "--json", "more", server),
        "\"headers\":[{\"key\":\"from\",\"value\":\"here\"},{\"key\":\"x\",\"value\":\"\"}]}\n");
    check_failed(PROGRAM("pyralog", "consume", "-f", "%s%", "more", server), 2,
                 "pyralog: consume: --format: unknown directive '%'; use %s %k %t %p %o %T %h %S "
                 "%K %% or \\n \\t \\r \\\\ \\0 \\xNN\n");
    kill_node(&test_node);
}

/* Each run resumes from the group's committed offset. */
TEST(records, are_read_once_by_a_group)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", server), "partitions    1");
    set_stdin("one\ntwo\n");
    check_prints(PROGRAM("pyralog", "produce", "orders", server), "2 records");

    check_out(PROGRAM("pyralog", "group", "list", server),
              "no groups; create one with pyralog consume --group=NAME\n");
    check_out(PROGRAM("pyralog", "consume", "--group=billing", "-c1", "orders", server), "one\n");
    check_out(PROGRAM("pyralog", "consume", "--group=billing", "orders", server), "two\n");
    check_out(PROGRAM("pyralog", "consume", "--group=billing", "orders", server), "");
    check_prints(PROGRAM("pyralog", "group", "list", server), "\nbilling ");
    check_prints(PROGRAM("pyralog", "group", "describe", "--json", "billing", server),
                 "\"partitions\":[{\"log\":\"orders-0\",\"topic\":\"orders\",\"partition\":0,"
                 "\"offset\":2,\"end\":2,\"lag\":0,\"lag_ms\":0,"
                 "\"member\":\"\"}]}\n");
    check_prints(PROGRAM("pyralog", "group", "reset", "--to=1", "billing", "orders", server),
                 " 2             1  repeats 1 offset\n");
    check_out(PROGRAM("pyralog", "consume", "--group=billing", "orders", server), "two\n");
    check_prints(PROGRAM("pyralog", "group", "delete", "billing", server),
                 "deleted group 'billing'\n");
    check_failed(PROGRAM("pyralog", "group", "describe", "billing", server), 1,
                 "pyralog: group describe: group 'billing' not found; see pyralog group list\n");
    check_out(PROGRAM("pyralog", "consume", "--group=other", "--from=end", "orders", server), "");
    /* The start position was committed. */
    check_out(PROGRAM("pyralog", "consume", "--group=other", "orders", server), "");
    check_failed(PROGRAM("pyralog", "consume", "--group=x", "-p1", "orders", server), 2,
                 "pyralog: consume: --group cannot be combined with --partition or --last\n");
    kill_node(&test_node);
}

TEST(records, are_partitioned_by_key)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "--partitions=8", "keys", server),
                 "partitions    8");

    set_stdin("21:a\nfoobar:b\n21:c\n");
    check_prints(PROGRAM("pyralog", "produce", "--key-delimiter=:", "keys", server), "2 records");

    /* Same partitioning as Kafka's clients: murmur2 of "21" is -973932308, of "foobar"
     * -790332482. */
    check_out(PROGRAM("pyralog", "consume", "--partition=4", "keys", server), "a\nc\n");
    check_out(PROGRAM("pyralog", "consume", "--partition=6", "keys", server), "b\n");
    check_prints(
        PROGRAM("pyralog", "cluster", "status", server),
        "\nkeys                                      8        8        8              0\n");
    check_prints(PROGRAM("pyralog", "cluster", "status", "--json", server),
                 "\"is_up\":true,\"leads\":8,\"replicas\":8}");

    kill_node(&test_node);
}

/* The only node of a cluster is never reported as safe to stop. */
TEST(admin, commands_on_a_single_node)
{
    struct test_node test_node = start_node();
    const char *server = test_node.server;
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", server), "partitions    1");

    /* The node is configured with port 0 and advertises the port that it was given. */
    check_prints(PROGRAM("pyralog", "cluster", "status", server), strchr(server, '=') + 1);
    check_prints(PROGRAM("pyralog", "why", "orders-0", server),
                 "orders-0 is healthy: node 1 has led");
    check_failed(PROGRAM("pyralog", "why", "nothing", server), 1,
                 "pyralog: why: topic, partition or group 'nothing' not found; see pyralog topic "
                 "list and pyralog group list\n");
    struct program *check = PROGRAM("pyralog", "cluster", "check", "--json", "1", server);
    CHECK_TEXT(check->out, "{\"nodes\":[{\"node\":1,\"is_up\":true,\"is_safe\":false,"
                           "\"partitions\":1,\"without_leader\":2,\"without_appends\":0,"
                           "\"catching_up\":0,\"changing\":0}]}\n");
    CHECK_INT(check->status, 4);
    free(check);
    check_failed(PROGRAM("pyralog", "cluster", "check", "2", server), 1,
                 "pyralog: cluster check: the cluster has no node 2; pyralog cluster status lists "
                 "the nodes\n");
    check_failed(PROGRAM("pyralog", "cluster", "check", "one", server), 2,
                 "pyralog: cluster check: NODE: 'one' is not a whole number\n");
    check_failed(PROGRAM("pyralog", "cluster", "transfer", server), 2,
                 "pyralog: cluster transfer: nothing to transfer: name a topic, a partition, or "
                 "--from=NODE\n");
    struct program *transfer = PROGRAM("pyralog", "cluster", "transfer", "--from=1", server);
    CHECK_TEXT(transfer->out, "orders-0: leader is still node 1: no other replica is available\n");
    CHECK_INT(transfer->status, 1);
    free(transfer);
    check_failed(
        PROGRAM("pyralog", "cluster", "elect", server), 2,
        "pyralog: cluster elect: missing --without=NODE,NODE: name the permanently lost nodes\n");
    check_prints(PROGRAM("pyralog", "cluster", "elect", "--without=2,3", server),
                 "nothing to do: every partition has a leader");
    check_failed(PROGRAM("pyralog", "cluster", "remove", "1", server), 1,
                 "pyralog: cluster remove: node 1 cannot be decommissioned: "
                 "0 nodes would remain, but topic "
                 "'orders' needs 1 replica\n");
    check_failed(PROGRAM("pyralog", "cluster", "remove", "one", server), 2,
                 "pyralog: cluster remove: NODE: 'one' is not a whole number\n");
    check_failed(PROGRAM("pyralog", "cluster", "add", "2", "b:9193", server), 1,
                 "pyralog: cluster add: this node has no address for other nodes: list it in "
                 "node.cluster_nodes, and restart it\n");
    check_prints(PROGRAM("pyralog", "cluster", "rebalance", server),
                 "nothing to do: the cluster is balanced");

    kill_node(&test_node);
}

/* The error names the oversized line, and earlier lines are appended. */
TEST(records, have_a_maximum)
{
    enum { BYTES = 17 << 20 };
    struct test_node test_node = start_node();
    char *text = malloc(BYTES + 1);
    CHECK(text != nullptr);
    memset(text, 'x', BYTES);
    text[1] = '\n';
    text[BYTES] = '\0';
    set_stdin(text);
    free(text);
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", test_node.server),
                 "partitions    1");

    struct program *produce = PROGRAM("pyralog", "produce", "orders", test_node.server);
    CHECK_TEXT(
        produce->err,
        "pyralog: produce: line 2 of the input exceeds the maximum batch size of 16.0 MiB\n");
    CHECK_INT(produce->status, 1);
    free(produce);
    check_out(PROGRAM("pyralog", "consume", "orders", test_node.server), "x\n");
    kill_node(&test_node);
}

/* A cache full of already flushed data is normal and must not be reported. */
TEST(admin, why_ignores_a_flushed_cache)
{
    enum { BYTES = 4 << 20, LINE_BYTES = 1024 };
    struct test_node test_node = start_node();
    char *text = malloc(BYTES + 1);
    CHECK(text != nullptr);
    memset(text, 'x', BYTES);
    for (int end = LINE_BYTES; end <= BYTES; end += LINE_BYTES) {
        text[end - 1] = '\n';
    }
    text[BYTES] = '\0';
    set_stdin(text);
    free(text);
    check_prints(PROGRAM("pyralog", "topic", "create", "orders", test_node.server),
                 "partitions    1");
    check_prints(PROGRAM("pyralog", "produce", "orders", test_node.server), "4,096 records");

    check_prints(PROGRAM("pyralog", "why", test_node.server), "The cluster is healthy");
    kill_node(&test_node);
}

/* pyralog-load verifies the acknowledged records, both directly and later from its acknowledgement
 * file. */
TEST(load, verifies_against_a_cluster)
{
    struct test_node test_node = start_node();
    char cluster[80];
    (void)snprintf(cluster, sizeof cluster, "--cluster=%s", strchr(test_node.server, '=') + 1);

    check_prints(PROGRAM("pyralog-load", cluster, "--threads=3", "--batch=10", "--async=4",
                         "--partitions=2", "--count=2000", "--ack-file=acks", "--verify", "--json"),
                 "\"verify\":{\"passed\":true,\"interrupted\":false,\"records\":2000,");
    check_prints(PROGRAM("pyralog-load", cluster, "--partitions=2", "--verify-against=acks"),
                 "2,000 acknowledged: none missing, repeated, out of order or changed");
    check_prints(PROGRAM("pyralog-load", cluster, "--mode=mixed", "--count=100", "--verify"),
                 "100 acknowledged: none missing");
    check_prints(PROGRAM("pyralog-load", cluster, "--mode=read", "--json"), "\"records\":1");
    check_failed(PROGRAM("pyralog-load", cluster, "--sync=batch", "--count=1"), 2,
                 "pyralog-load: --sync: topic 'load' already has the policy always; remove --sync "
                 "or use another --topic\n");
    check_failed(PROGRAM("pyralog-load", cluster, "--sync=os"), 2,
                 "pyralog-load: --sync: a topic in a cluster supports only always or batch:TIME\n");
    check_failed(PROGRAM("pyralog-load", cluster, "--mmap"), 2,
                 "pyralog-load: --cluster cannot be combined with --embedded, --demo or storage "
                 "options such as --backend; those are set in the nodes' configuration\n");

    kill_node(&test_node);
}
