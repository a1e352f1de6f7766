/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/backup.h"

#include <inttypes.h>
#include <string.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "cli/commands.h"
#include "cli/common/json.h"
#include "cli/common/terminal.h"
#include "cli/data/consume.h"
#include "io/io.h"

enum { PROGRESS_MS = 200, BAR_COLUMNS = 20 };

enum pyr_err backup_fetch(struct backup *backup,
                          struct client_partition *partition,
                          struct wire_fetch fetch,
                          struct client_call *ret_call,
                          struct pyr_error *reterr)
{
    fetch.log = client_partition_log(backup->reach.client, partition);
    fetch.level = WIRE_LEVEL_LEADER;
    struct wire_message message = {.kind = WIRE_FETCH, .as.fetch = fetch};
    *ret_call = (struct client_call){.target = CLIENT_LEADER,
                                     .partition = partition,
                                     .is_idempotent = true};
    return client_call_sync(backup->reach.client, ret_call, &message, NULL, reterr);
}

bool backup_is_selected(const struct backup *backup, const char *name)
{
    const struct args_list *names = &backup->options.topics;
    bool is_selected = names->count == 0;
    for (size_t index = 0; index < names->count; index++) {
        is_selected |= strcmp(names->texts[index], name) == 0;
    }
    return is_selected;
}

/* -- Output -- */

void backup_progress(struct backup *backup, const char *verb, const char *topic, uint64_t done)
{
    uint64_t now_ns = io_now_mono_ns(backup->reach.io);
    backup->progress_done += done;
    if (now_ns >= backup->progress_due_ns && terminal_can_redraw(stderr)) {
        backup->progress_due_ns = now_ns + (PROGRESS_MS * NS_PER_MS);
        (void)fprintf(
            stderr, "\r%s %.32s: %s [%-*s]\x1b[K", verb, topic, format_bytes(backup->bytes).text,
            BAR_COLUMNS,
            format_bar((double)backup->progress_done, (double)backup->progress_total, BAR_COLUMNS)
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
    if (backup->options.reach.is_json) {
        json_open_object(stdout, "topic", topic->string);
        (void)printf(",\"partitions\":%d,\"records\":%" PRIu64 ",\"bytes\":%" PRIu64
                     ",\"time_ms\":%" PRId64 "}\n",
                     partitions, backup->records, backup->bytes, manifest_number(topic, "time_ms"));
    } else {
        (void)printf("%s: %s %s (%s) in %s\n", topic->string, verb,
                     plural(backup->records, "record").text, format_bytes(backup->bytes).text,
                     plural((uint64_t)partitions, "partition").text);
    }
    (void)fflush(stdout);
    backup->records = backup->bytes = 0;
}

void backup_warn(struct backup *backup, const struct pyr_error *error, bool is_failure)
{
    progress_clear();
    int status = args_fail(backup->command, error);
    backup->status = is_failure ? status : backup->status;
}

/* -- Commands -- */

static enum pyr_err check_options(struct backup *backup, struct pyr_error *reterr)
{
    const char *until = backup->options.until;
    if (strlen(backup->dir) > DIR_PATH_BYTES_MAX || backup->dir[0] == '\0') {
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

static int backup_run(const struct args_command *command, int argc, char **argv)
{
    struct backup backup = {.command = command, .until_ms = INT64_MAX};
    struct args_found found;
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    int status = args_parse_or_help(command, argc, argv, &backup.options, &found);
    if (status >= 0) {
        return status;
    }
    backup.dir = found.operands[0];
    if (check_options(&backup, &error) != PYR_OK) {
        return args_fail(command, &error);
    }
    if (command == &backup_verify_command) {
        const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
        err = io_create(&options, &backup.reach.io, &error);
        err = err == PYR_OK ? backup_verify(&backup, true, &error) : err;
        io_destroy(backup.reach.io);
    } else {
        status = connect_open(command, &backup.options.reach, &backup.reach);
        if (status >= 0) {
            return status;
        }
        err = command == &backup_create_command ? backup_create(&backup, &error)
                                                : backup_restore(&backup, &error);
        connect_close(&backup.reach);
    }
    cJSON_Delete(backup.manifest);
    progress_clear();
    return err == PYR_OK ? backup.status : args_fail(command, &error);
}

#define FIELD(name) offsetof(struct backup_options, name)
#define JSON_HELP   "print a JSON object for each topic"
#define TOPIC_ROW(verb)                                                                   \
    {                                                                                     \
        .name = "topic", .short_name = 't', .value = "TOPIC", .kind = ARGS_LIST,          \
        .field = FIELD(topics), .help = verb " only this topic or table; may be repeated" \
    }

static const struct args_option create_table[] = {
    TOPIC_ROW("back up"),
    {.name = "replace",
     .kind = ARGS_FLAG,
     .field = FIELD(may_replace),
     .help = "if a topic no longer continues its copy in the backup, for example because it was "
             "recreated, discard that copy and make a new one"},
    {.name = "file-size",
     .value = "SIZE",
     .default_value = "32MiB",
     .kind = ARGS_BYTES,
     .field = FIELD(file_bytes),
     .range = {1024, INT64_C(1) << 30},
     .help = "start a new data file at this size"},
    CONNECT_ROWS(FIELD(reach), JSON_HELP),
};

static const char *const create_usage[] = {"pyralog backup create [options] DIR", NULL};
static const char *const create_about[] = {
    "Copies the records, settings and group offsets of all topics and tables to a directory,",
    "while the cluster keeps running. If the directory already holds a backup, or an",
    "interrupted one, only the missing records are copied. Without --topic, a superuser's",
    "backup also has the users, quotas and ACLs.", NULL};
static const char *const create_examples[] = {
    "pyralog backup create /mnt/backup", "pyralog backup create --topic=orders /mnt/orders", NULL};

const struct args_command backup_create_command = {
    .words = "pyralog backup create",
    .summary = "back up a cluster, or update a backup",
    .usage = create_usage,
    .about = create_about,
    .options = create_table,
    .option_count = COUNT_OF(create_table),
    .operand = "DIR",
    .operands_min = 1,
    .operands_max = 1,
    .examples = create_examples,
    .run = backup_run,
};

static const struct args_option verify_table[] = {
    TOPIC_ROW("verify"),
    {.name = "json", .kind = ARGS_FLAG, .field = FIELD(reach.is_json), .help = JSON_HELP},
};

static const char *const verify_usage[] = {"pyralog backup verify [options] DIR", NULL};
static const char *const verify_about[] = {
    "Reads a whole backup, checks its checksums, and names each damaged or missing file.",
    "It needs no cluster.", NULL};
static const char *const verify_examples[] = {"pyralog backup verify /mnt/backup", NULL};

const struct args_command backup_verify_command = {
    .words = "pyralog backup verify",
    .summary = "check that a backup is intact",
    .usage = verify_usage,
    .about = verify_about,
    .options = verify_table,
    .option_count = COUNT_OF(verify_table),
    .operand = "DIR",
    .operands_min = 1,
    .operands_max = 1,
    .examples = verify_examples,
    .run = backup_run,
};

static const struct args_option restore_table[] = {
    TOPIC_ROW("restore"),
    {.name = "until",
     .value = "TIME",
     .kind = ARGS_TEXT,
     .field = FIELD(until),
     .help = "end each partition before its first batch with a timestamp after this time, such as "
             "2026-12-22T17:00:00Z"},
    {.name = "replicas",
     .value = "N",
     .kind = ARGS_NUMBER,
     .field = FIELD(replicas),
     .range = {1, REPLICATION_FACTOR_MAX},
     .help = "replication factor of the restored topics; by default as in the backup, but at most "
             "the number of nodes"},
    {.name = "include-deleted",
     .kind = ARGS_FLAG,
     .field = FIELD(includes_deleted),
     .help = "also restore topics and old records that were deleted after they were backed up"},
    {.name = "resume",
     .kind = ARGS_FLAG,
     .field = FIELD(may_resume),
     .help = "continue an interrupted restore; give the same options again"},
    CONNECT_ROWS(FIELD(reach), JSON_HELP),
};

static const char *const restore_usage[] = {"pyralog backup restore [options] DIR", NULL};
static const char *const restore_about[] = {
    "Verifies a backup, and then creates its topics and tables in a cluster of any size.",
    "Records keep their offsets, and keys their versions. The topics must not exist yet.",
    "Without --topic, it also restores the users, quotas and ACLs.", NULL};
static const char *const restore_examples[] = {
    "pyralog backup restore /mnt/backup",
    "pyralog backup restore -t orders --until=2026-12-22T17:00:00Z /mnt/backup", NULL};

const struct args_command backup_restore_command = {
    .words = "pyralog backup restore",
    .summary = "restore topics from a backup",
    .usage = restore_usage,
    .about = restore_about,
    .options = restore_table,
    .option_count = COUNT_OF(restore_table),
    .operand = "DIR",
    .operands_min = 1,
    .operands_max = 1,
    .examples = restore_examples,
    .run = backup_run,
};
