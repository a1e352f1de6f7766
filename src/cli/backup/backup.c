/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog backup create`, `list`, `verify`, `restore` and `fill`, built on admin/backup/backup.h.
 */
#include "admin/backup/backup.h"

#include <string.h>

#include "admin/format.h"
#include "admin/listing.h"
#include "base/json.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"
#include "cli/data/consume.h"
#include "io/io.h"
#include "metadata/topics.h"

enum { BACKUP_PROGRESS_MS = 200, BACKUP_BAR_COLUMNS = 20 };

struct backup_arguments {
    struct backup_options options;
    struct args_list topics;
    const char *until;
};

struct backup_printer {
    struct cli_session *session;
    struct listing runs; /* Of `backup list`. */
    uint64_t progress_due_ns;
};

static const char *const activity_verbs[] = {
    [BACKUP_COPYING] = "copying",
    [BACKUP_WAITING] = "waiting for",
    [BACKUP_VERIFYING] = "verifying",
    [BACKUP_RESTORING] = "restoring",
};

static const char *const action_verbs[] = {
    [BACKUP_COPIED] = "copied",
    [BACKUP_VERIFIED] = "verified",
    [BACKUP_RESTORED] = "restored",
    [BACKUP_RESUMED] = "restored the remaining",
    [BACKUP_RESTORED_OFFSETS] = "restored the group offsets and",
    [BACKUP_LISTED] = "listed",
    [BACKUP_FILLED] = "filled in",
};

/* -- Printing -- */

static void print_backup_progress(void *ctx, const void *report)
{
    struct backup_printer *printer = ctx;
    const struct backup_progress *progress = report;
    uint64_t now_ns = io_now_mono_ns(printer->session->io);

    if (now_ns >= printer->progress_due_ns && terminal_can_redraw(stderr)) {
        printer->progress_due_ns = now_ns + (BACKUP_PROGRESS_MS * NS_PER_MS);
        (void)fprintf(
            stderr, "\r%s %.32s: %s [%-*s]\x1b[K", activity_verbs[progress->activity],
            progress->topic, format_bytes(progress->bytes).text, BACKUP_BAR_COLUMNS,
            format_bar((double)progress->done, (double)progress->total, BACKUP_BAR_COLUMNS).text);
    }
}

static void progress_clear(void)
{
    (void)fputs(terminal_can_redraw(stderr) ? "\r\x1b[K" : "", stderr);
}

static void print_backup_topic(const struct backup_topic_result *topic,
                               const char *verb,
                               bool is_json)
{
    progress_clear();
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", topic->name);
        json_put_uint(&json, "partitions", topic->partition_count);
        json_put_uint(&json, "records", topic->totals.records);
        json_put_uint(&json, "bytes", topic->totals.bytes);
        json_put_int(&json, "time_ms", topic->time_ms);
        json_finish(&json);
    } else {
        (void)printf("%s: %s %s (%s) in %s\n", topic->name, verb,
                     plural(topic->totals.records, "record").text,
                     format_bytes(topic->totals.bytes).text,
                     plural(topic->partition_count, "partition").text);
    }
    (void)fflush(stdout);
}

static void print_backup_access(const struct backup_access_result *access,
                                const char *verb,
                                bool is_json)
{
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_uint(&json, "credentials", access->credential_count);
        json_put_uint(&json, "quotas", access->quota_count);
        json_put_uint(&json, "acls", access->acl_count);
        json_finish(&json);
    } else {
        (void)printf(
            "%s %s, %s and %s\n", verb, plural(access->credential_count, "credential").text,
            plural(access->quota_count, "quota").text, plural(access->acl_count, "ACL").text);
    }
}

static void print_backup_run(const struct listing *listing, const struct backup_run_result *run)
{
    LISTING_ROW(
        listing, {.number = run->number},
        {.number = run->time_ms, .text = run->time_ms > 0 ? format_time(run->time_ms).text : "-"},
        {.number = run->topic_count});
}

static void print_backup_result(void *ctx, const void *report)
{
    const struct backup_printer *printer = ctx;
    const struct backup_result *result = report;
    const char *verb = action_verbs[result->action];

    switch (result->kind) {
    case BACKUP_RESULT_TOPIC:
        print_backup_topic(&result->as.topic, verb, printer->session->is_json);
        break;
    case BACKUP_RESULT_ACCESS:
        print_backup_access(&result->as.access, verb, printer->session->is_json);
        break;
    case BACKUP_RESULT_RUN:
        print_backup_run(&printer->runs, &result->as.run);
        break;
    }
}

static void print_backup_notice(void *ctx, enum notice_kind kind, const struct pyr_error *notice)
{
    const struct backup_printer *printer = ctx;

    progress_clear();
    int status = args_fail(printer->session->command, notice);
    if (kind == NOTICE_FAILURE) {
        printer->session->status = status;
    }
}

/* -- The commands -- */

/* Check @arguments, and complete their `options`. */
static enum pyr_err complete_backup_options(struct backup_arguments *arguments,
                                            const char *url,
                                            struct pyr_error *reterr)
{
    struct backup_options *options = &arguments->options;

    options->store.url = url;
    options->topics = (struct name_list){arguments->topics.texts, arguments->topics.count};
    options->until_ms = INT64_MAX;
    if (options->new_name && options->topics.count != 1) {
        return err_set(reterr, PYR_ERR_INVALID, "--as needs exactly one --topic");
    }
    if (options->new_name) {
        TRY_WRAP(cluster_topic_name_check(options->new_name, reterr), reterr, "--as");
    }
    if (strlen(url) > DIR_PATH_BYTES_MAX || url[0] == '\0') {
        return err_set(reterr, PYR_ERR_INVALID, "the directory's path must have 1 to %d bytes",
                       DIR_PATH_BYTES_MAX);
    }
    if (arguments->until && !consume_parse_time(arguments->until, &options->until_ms)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--until: invalid time '%s'; use a time such as 2026-12-22T17:00:00Z",
                       arguments->until);
    }
    return PYR_OK;
}

static enum pyr_err list_runs(struct backup *backup,
                              struct backup_printer *printer,
                              struct pyr_error *reterr)
{
    static const struct listing_column columns[] = {
        {"run", "RUN", 6, CELL_NUMBER},
        {"time_ms", "COMPLETED", 25, CELL_NUMBER},
        {"topics", "TOPICS", 7, CELL_COUNT},
        {0},
    };

    printer->runs = listing_begin(stdout, cli_json(printer->session), "runs", columns);
    enum pyr_err err = backup_list(backup, reterr);
    listing_end(&printer->runs);
    return err;
}

static enum pyr_err run_on_store(struct cli_session *session,
                                 const struct backup_options *options,
                                 struct pyr_error *reterr)
{
    struct backup_printer printer = {.session = session};
    const struct reporter reporter = {.ctx = &printer,
                                      .on_notice = print_backup_notice,
                                      .on_progress = print_backup_progress,
                                      .on_result = print_backup_result};
    struct backup *backup = nullptr;
    enum pyr_err err;

    TRY(backup_open(session->io, options, reporter, &backup, reterr));
    if (session->command == &backup_create_command) {
        err = backup_create(backup, session->api, reterr);
    } else if (session->command == &backup_list_command) {
        err = list_runs(backup, &printer, reterr);
    } else if (session->command == &backup_verify_command) {
        err = backup_verify_runs(backup, reterr);
    } else if (session->command == &backup_fill_command) {
        err = backup_fill(backup, session->client, reterr);
    } else {
        err = backup_restore(backup, session->api, reterr);
    }
    backup_close(backup);
    progress_clear();
    return err;
}

static enum pyr_err backup_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct backup_arguments *arguments = session->options;
    bool is_offline =
        session->command == &backup_verify_command || session->command == &backup_list_command;

    TRY(complete_backup_options(arguments, session->args.operands[0], reterr));
    TRY(is_offline ? io_create(&io_options, &session->io, reterr) : cli_connect(session, reterr));
    enum pyr_err err = run_on_store(session, &arguments->options, reterr);
    if (is_offline) {
        io_destroy(session->io);
    }
    return err;
}

#define FIELD(name) .field = offsetof(struct backup_arguments, name)
#define JSON_HELP   "print a JSON object for each topic"
/* clang-format off */
#define STORE_ROWS \
    {"endpoint", "URL", nullptr, "address of the S3 service", ARGS_TEXT, \
     FIELD(options.store.endpoint)}, \
    {"region", "NAME", nullptr, "region of the bucket", ARGS_TEXT, FIELD(options.store.region)}
#define RUN_ROW(help) \
    {"run", "N", nullptr, help "; see pyralog backup list", \
     ARGS_NUMBER, FIELD(options.run), .range = {1, INT32_MAX}}
/* clang-format on */

static const struct args_option create_table[] = {
    {"topic", "TOPIC", nullptr, "back up only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"replace", nullptr, nullptr,
     "if a topic no longer continues its copy in the backup, for example because it was recreated, "
     "discard that copy and make a new one",
     ARGS_FLAG, FIELD(options.may_replace)},
    {"repair", nullptr, nullptr, "reread the backup, and replace each damaged copy of a topic",
     ARGS_FLAG, FIELD(options.may_repair)},
    {"file-size", "SIZE", "32MiB", "start a new data file at this size", ARGS_BYTES,
     FIELD(options.file_bytes), .range = {1024, INT64_C(1) << 30}},
    {"parallel", "N", "4", "copy this many partitions at once; each buffers one data file",
     ARGS_NUMBER, FIELD(options.thread_count), .range = {1, BACKUP_THREADS_MAX}},
    {"txn-wait", "TIME", "70s",
     "how long to wait for open transactions to end; after that, the backup leaves out the records "
     "that they hold back",
     ARGS_DURATION, FIELD(options.txn_wait_ns), .range = {0, INT64_C(3600000000000)}},
    {"keep", "N", nullptr,
     "from now on, keep the last N runs, and remove the topics and records that the cluster had "
     "deleted before the oldest of those runs",
     ARGS_NUMBER, FIELD(options.keep_count), .range = {1, INT32_MAX}},
    STORE_ROWS,
    CONNECT_ROWS_STREAM(JSON_HELP),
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
    OPTIONS(create_table, struct backup_arguments),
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
    OPTIONS(backup_list_table, struct backup_arguments),
    .operand = "DIR",
    .examples = LINES("pyralog backup list s3://backups/prod"),
    .run = backup_run,
};

static const struct args_option backup_verify_table[] = {
    {"topic", "TOPIC", nullptr, "verify only this topic or table; may be repeated", ARGS_LIST,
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
    OPTIONS(backup_verify_table, struct backup_arguments),
    .operand = "DIR",
    .examples = LINES("pyralog backup verify /mnt/backup"),
    .run = backup_run,
};

static const struct args_option restore_table[] = {
    {"topic", "TOPIC", nullptr, "restore only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"until", "TIME", nullptr,
     "end each partition before its first batch with a timestamp after this time, such as "
     "2026-12-22T17:00:00Z",
     ARGS_TEXT, FIELD(until)},
    {"replicas", "N", nullptr,
     "replication factor of the restored topics; by default as in the backup, but at most the "
     "number of nodes",
     ARGS_NUMBER, FIELD(options.replicas), .range = {1, REPLICATION_FACTOR_MAX}},
    {"include-deleted", nullptr, nullptr,
     "also restore topics and old records that were deleted after they were backed up", ARGS_FLAG,
     FIELD(options.includes_deleted)},
    {"resume", nullptr, nullptr, "continue an interrupted restore; give the same options again",
     ARGS_FLAG, FIELD(options.may_resume)},
    {"keep-attached", nullptr, nullptr,
     "restore only the group offsets of the topics that pyralog cluster attach recovered",
     ARGS_FLAG, FIELD(options.keeps_attached)},
    {"without-schemas", nullptr, nullptr,
     "only reserve the records' schema ids; a schema that already has one of them shows wrong "
     "values",
     ARGS_FLAG, FIELD(options.skips_schemas)},
    {"reuse-schema-ids", nullptr, nullptr,
     "let the backup's schemas take the ids of schemas that this cluster has deleted permanently",
     ARGS_FLAG, FIELD(options.may_reuse_schema_ids)},
    {"as", "NAME", nullptr, "restore the topic that --topic selects under this name", ARGS_TEXT,
     FIELD(options.new_name)},
    RUN_ROW("use this run instead of the last one"),
    STORE_ROWS,
    CONNECT_ROWS_STREAM(JSON_HELP),
};

const struct args_command backup_restore_command = {
    .words = "pyralog backup restore",
    .summary = "restore topics from a backup",
    .usage = LINES("pyralog backup restore [options] DIR"),
    .about =
        LINES("Verifies a backup, and then creates its topics and tables in a cluster of any size.",
              "Records keep their offsets, and keys their versions. The topics must not exist yet.",
              "Without --topic, it also restores the users, quotas and ACLs."),
    OPTIONS(restore_table, struct backup_arguments),
    .operand = "DIR",
    .examples = LINES("pyralog backup restore /mnt/backup",
                      "pyralog backup restore -t orders --as=old-orders s3://backups/prod",
                      "pyralog backup restore -t orders --until=2026-12-22T17:00:00Z /mnt/backup"),
    .run = backup_run,
};

static const struct args_option fill_table[] = {
    {"topic", "TOPIC", nullptr, "repair only this topic or table; may be repeated", ARGS_LIST,
     FIELD(topics), .short_name = 't'},
    {"accept-loss", nullptr, nullptr,
     "if the backup has only some of a segment's damaged records, drop the others", ARGS_FLAG,
     FIELD(options.accepts_loss)},
    RUN_ROW("use this run instead of the last one"),
    STORE_ROWS,
    CONNECT_ROWS_STREAM(JSON_HELP),
};

const struct args_command backup_fill_command = {
    .words = "pyralog backup fill",
    .summary = "replace damaged records with their copies in a backup",
    .usage = LINES("pyralog backup fill [options] DIR"),
    .about = LINES(
        "Takes the damaged records that pyralog why reports from a backup, and puts them back at",
        "their offsets while the node runs. Newer records stay. The node needs free disk space",
        "for a copy of the damaged segment. The compacted part of a topic or table cannot be "
        "filled."),
    OPTIONS(fill_table, struct backup_arguments),
    .operand = "DIR",
    .examples = LINES("pyralog backup fill --topic=orders /mnt/backup"),
    .run = backup_run,
};

#undef FIELD
