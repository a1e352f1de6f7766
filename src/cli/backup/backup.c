/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "admin/backup/internal.h"
#include "admin/format.h"
#include "base/json.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "cli/data/consume.h"
#include "io/io.h"
#include "metadata/topics.h"

enum { BACKUP_PROGRESS_MS = 200, BACKUP_BAR_COLUMNS = 20 };

void backup_progress(struct backup *backup, const char *verb, const char *topic, uint64_t done)
{
    uint64_t now_ns = io_now_mono_ns(backup->session->io);
    backup->progress_done += done;
    if (now_ns >= backup->progress_due_ns && terminal_can_redraw(stderr)) {
        backup->progress_due_ns = now_ns + (BACKUP_PROGRESS_MS * NS_PER_MS);
        (void)fprintf(stderr, "\r%s %.32s: %s [%-*s]\x1b[K", verb, topic,
                      format_bytes(backup->totals.bytes).text, BACKUP_BAR_COLUMNS,
                      format_bar((double)backup->progress_done, (double)backup->progress_total,
                                 BACKUP_BAR_COLUMNS)
                          .text);
    }
}

static void progress_clear(void)
{
    (void)fputs(terminal_can_redraw(stderr) ? "\r\x1b[K" : "", stderr);
}

void backup_report(struct backup *backup, const char *verb, const cJSON *topic)
{
    int partitions = cJSON_GetArraySize(manifest_get(topic, "partitions"));
    progress_clear();
    if (backup->session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", topic->string);
        json_put_int(&json, "partitions", partitions);
        json_put_uint(&json, "records", backup->totals.records);
        json_put_uint(&json, "bytes", backup->totals.bytes);
        json_put_int(&json, "time_ms", manifest_number(topic, "time_ms"));
        json_finish(&json);
    } else {
        (void)printf("%s: %s %s (%s) in %s\n", topic->string, verb,
                     plural(backup->totals.records, "record").text,
                     format_bytes(backup->totals.bytes).text,
                     plural((uint64_t)partitions, "partition").text);
    }
    (void)fflush(stdout);
    backup->totals = (struct backup_totals){0};
}

void backup_warn(struct backup *backup, const struct pyr_error *error, bool is_failure)
{
    progress_clear();
    int status = args_fail(backup->session->command, error);
    backup->session->status = is_failure ? status : backup->session->status;
}

static enum pyr_err check_options(struct backup *backup, struct pyr_error *reterr)
{
    const char *until = backup->options.until;
    const char *url = backup->options.store.url;
    if (backup->options.new_name && backup->options.topics.count != 1) {
        return err_set(reterr, PYR_ERR_INVALID, "--as needs exactly one --topic");
    }
    if (backup->options.new_name) {
        TRY_WRAP(cluster_topic_name_check(backup->options.new_name, reterr), reterr, "--as");
    }
    if (strlen(url) > DIR_PATH_BYTES_MAX || url[0] == '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "the directory's path must have 1 to %d bytes",
                       DIR_PATH_BYTES_MAX);
    }
    if (until && !consume_parse_time(until, &backup->until_ms)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--until: invalid time '%s'; use a time such as 2026-12-22T17:00:00Z",
                       until);
    }
    return PYR_OK;
}

static enum pyr_err run_on_store(struct backup *backup, struct pyr_error *reterr)
{
    const struct args_command *command = backup->session->command;
    TRY(object_store_open(backup->session->io, &backup->options.store, &backup->store, reterr));
    backup->is_s3 = strncmp(backup->options.store.url, "s3://", strlen("s3://")) == 0;
    enum pyr_err err = command == &backup_create_command   ? backup_create(backup, reterr)
                       : command == &backup_list_command   ? backup_list(backup, reterr)
                       : command == &backup_verify_command ? backup_verify_runs(backup, reterr)
                                                           : backup_restore(backup, reterr);
    object_store_close(backup->store);
    return err;
}

static enum pyr_err backup_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    bool is_offline =
        session->command == &backup_verify_command || session->command == &backup_list_command;
    struct backup backup = {.options = *(struct backup_options *)session->options,
                            .session = session,
                            .lock = PTHREAD_MUTEX_INITIALIZER,
                            .until_ms = INT64_MAX};
    backup.options.store.url = session->args.operands[0];
    TRY(check_options(&backup, reterr));
    TRY(is_offline ? io_create(&options, &session->io, reterr) : cli_connect(session, reterr));
    enum pyr_err err = run_on_store(&backup, reterr);
    if (is_offline) {
        io_destroy(session->io);
    }
    cJSON_Delete(backup.manifest);
    progress_clear();
    return err;
}

#define FIELD(name) .field = offsetof(struct backup_options, name)
#define JSON_HELP   "print a JSON object for each topic"
/* clang-format off */
#define STORE_ROWS \
    {"endpoint", "URL", NULL, "address of the S3 service", ARGS_TEXT, FIELD(store.endpoint)}, \
    {"region", "NAME", NULL, "region of the bucket", ARGS_TEXT, FIELD(store.region)}
#define RUN_ROW(help) \
    {"run", "N", NULL, help "; see pyralog backup list", \
     ARGS_NUMBER, FIELD(run), .range = {1, INT32_MAX}}
/* clang-format on */

static const struct args_option create_table[] = {
    {"topic", "TOPIC", NULL, "back up only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"replace", NULL, NULL,
     "if a topic no longer continues its copy in the backup, for example because it was recreated, "
     "discard that copy and make a new one",
     ARGS_FLAG, FIELD(may_replace)},
    {"repair", NULL, NULL, "reread the backup, and replace each damaged copy of a topic", ARGS_FLAG,
     FIELD(may_repair)},
    {"file-size", "SIZE", "32MiB", "start a new data file at this size", ARGS_BYTES,
     FIELD(file_bytes), .range = {1024, INT64_C(1) << 30}},
    {"parallel", "N", "4", "copy this many partitions at once; each buffers one data file",
     ARGS_NUMBER, FIELD(thread_count), .range = {1, BACKUP_THREADS_MAX}},
    {"txn-wait", "TIME", "70s", "how long each phase waits for open transactions to end",
     ARGS_DURATION, FIELD(txn_wait_ns), .range = {0, INT64_C(3600000000000)}},
    {"keep", "N", NULL,
     "from now on, keep the last N runs, and remove the topics and records that the cluster had "
     "deleted before the oldest of those runs",
     ARGS_NUMBER, FIELD(keep_count), .range = {1, INT32_MAX}},
    STORE_ROWS,
    CONNECT_ROWS(JSON_HELP),
};

const struct args_command backup_create_command = {
    .words = "pyralog backup create",
    .summary = "back up a cluster, or update a backup",
    .usage = LINES("pyralog backup create [options] DIR"),
    .about = LINES(
        "Copies the records, settings and group offsets of all topics and tables to a directory,",
        "while the cluster keeps running. If the directory already holds a backup, or an",
        "interrupted one, only the missing records are copied. Without --topic, a superuser's",
        "backup also has the users, quotas and ACLs. DIR may be s3://BUCKET/PREFIX."),
    OPTIONS(create_table, struct backup_options),
    .operand = "DIR",
    .examples = LINES("pyralog backup create /mnt/backup",
                      "pyralog backup create --topic=orders /mnt/orders",
                      "pyralog backup create --keep=7 s3://backups/prod"),
    .run = backup_run,
};

static const struct args_option backup_list_table[] = {STORE_ROWS,
                                                       JSON_ROW("print one JSON object")};

const struct args_command backup_list_command = {
    .words = "pyralog backup list",
    .summary = "list the runs that a backup keeps",
    .usage = LINES("pyralog backup list [options] DIR"),
    .about = LINES("Lists the runs of pyralog backup create that can be restored with --run."),
    OPTIONS(backup_list_table, struct backup_options),
    .operand = "DIR",
    .examples = LINES("pyralog backup list s3://backups/prod"),
    .run = backup_run,
};

static const struct args_option backup_verify_table[] = {
    {"topic", "TOPIC", NULL, "verify only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    RUN_ROW("verify only this run"),
    STORE_ROWS,
    JSON_ROW(JSON_HELP),
};

const struct args_command backup_verify_command = {
    .words = "pyralog backup verify",
    .summary = "check that a backup is intact",
    .usage = LINES("pyralog backup verify [options] DIR"),
    .about =
        LINES("Reads a whole backup, checks its checksums, and names each damaged or missing file.",
              "It needs no cluster."),
    OPTIONS(backup_verify_table, struct backup_options),
    .operand = "DIR",
    .examples = LINES("pyralog backup verify /mnt/backup"),
    .run = backup_run,
};

static const struct args_option restore_table[] = {
    {"topic", "TOPIC", NULL, "restore only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"until", "TIME", NULL,
     "end each partition before its first batch with a timestamp after this time, such as "
     "2026-12-22T17:00:00Z",
     ARGS_TEXT, FIELD(until)},
    {"replicas", "N", NULL,
     "replication factor of the restored topics; by default as in the backup, but at most the "
     "number of nodes",
     ARGS_NUMBER, FIELD(replicas), .range = {1, REPLICATION_FACTOR_MAX}},
    {"include-deleted", NULL, NULL,
     "also restore topics and old records that were deleted after they were backed up", ARGS_FLAG,
     FIELD(includes_deleted)},
    {"resume", NULL, NULL, "continue an interrupted restore; give the same options again",
     ARGS_FLAG, FIELD(may_resume)},
    {"keep-attached", NULL, NULL,
     "restore only the group offsets of the topics that pyralog cluster attach recovered",
     ARGS_FLAG, FIELD(keeps_attached)},
    {"as", "NAME", NULL, "restore the topic that --topic selects under this name", ARGS_TEXT,
     FIELD(new_name)},
    RUN_ROW("use this run instead of the last one"),
    STORE_ROWS,
    CONNECT_ROWS(JSON_HELP),
};

const struct args_command backup_restore_command = {
    .words = "pyralog backup restore",
    .summary = "restore topics from a backup",
    .usage = LINES("pyralog backup restore [options] DIR"),
    .about =
        LINES("Verifies a backup, and then creates its topics and tables in a cluster of any size.",
              "Records keep their offsets, and keys their versions. The topics must not exist yet.",
              "Without --topic, it also restores the users, quotas and ACLs."),
    OPTIONS(restore_table, struct backup_options),
    .operand = "DIR",
    .examples = LINES("pyralog backup restore /mnt/backup",
                      "pyralog backup restore -t orders --as=old-orders s3://backups/prod",
                      "pyralog backup restore -t orders --until=2026-12-22T17:00:00Z /mnt/backup"),
    .run = backup_run,
};

#undef FIELD
