/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log repair`: calls pyr_log_repair() for each log of an embedded store, or gives up the
 * lost WAL directory of a node.
 */
#include <inttypes.h>
#include <pyralog/log.h>
#include <stdlib.h>
#include <string.h>

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"
#include "partition/datadir/wal_dir.h"
#include "partition/offline/offline.h"

struct log_names {
    char (*rows)[LOG_NAME_BYTES_MAX];
    size_t count;
};

/* List the logs of the embedded store @offline. The caller must free @ret_names->rows. */
static enum pyr_err list_store_logs(const struct offline *offline,
                                    struct log_names *ret_names,
                                    struct pyr_error *reterr)
{
    if (offline->dir.is_node) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "'%s' belongs to a node, which repairs itself while it runs; start the "
                       "node, and run 'pyralog why'",
                       offline->dir.path);
    }
    struct log_names names = {.rows = calloc(offline->log_count + 1, sizeof *names.rows)};
    for (size_t index = 0; names.rows && index < offline->log_count; index++) {
        if (!offline->logs[index].is_deleted) {
            memcpy(names.rows[names.count++], offline->logs[index].name, sizeof *names.rows);
        }
    }
    *ret_names = names;
    return names.rows ? PYR_OK : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory");
}

static enum pyr_err give_up_wal_dir(const struct cli_session *session,
                                    struct dir *dir,
                                    struct pyr_error *reterr)
{
    const struct pyr_repair_options *options = session->options;
    const struct wal_dir lost = dir->wal_dir;

    if (!options->accept_loss) {
        return err_set(reterr, dir->wal_dir_error.code, "%s", dir->wal_dir_error.message);
    }
    TRY(wal_dir_give_up(dir, reterr));
    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "lost_wal_dir", lost.path);
        json_put_bool(&json, "is_rolled_back", dir->is_older_than_wal);
        json_finish(&json);
        return PYR_OK;
    }
    (void)printf(
        "gave up the WAL in %s\nStart the node with an empty directory in storage.wal.dir, or "
        "without that setting.\n%s\n",
        lost.path,
        dir->is_older_than_wal ? "This data directory is an old one. A single node has lost all "
                                 "later records, and will use their\noffsets again. In a cluster, "
                                 "give the node an empty data directory instead."
                               : "Then run 'pyralog why' to see whether records are lost.");
    return PYR_OK;
}

static void print_repair(const char *name, const struct pyr_repair *repair, bool is_json)
{
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "log", name);
        json_put_int(&json, "records_filled", repair->records_filled);
        json_put_int(&json, "records_lost", repair->records_lost);
        json_put_int(&json, "first", repair->offset_first);
        json_put_int(&json, "end", repair->offset_end);
        json_finish(&json);
        return;
    }
    if (repair->records_filled > 0) {
        (void)printf("%s: filled in %s from the backup\n", name,
                     plural((uint64_t)repair->records_filled, "record").text);
    }
    if (repair->records_lost > 0) {
        (void)printf("%s: dropped %s from offset %" PRId64 " to %" PRId64 "\n", name,
                     plural((uint64_t)repair->records_lost, "damaged record").text,
                     repair->offset_first, repair->offset_end - 1);
    }
}

static enum pyr_err repair_store_log(struct cli_session *session,
                                     struct pyr_store *store,
                                     const char *name,
                                     struct pyr_error *reterr)
{
    const struct pyr_log_options options = {.for_repair = true};
    const char *dash = strrchr(name, '-');
    char topic[LOG_NAME_BYTES_MAX];
    struct pyr_log *log = nullptr;
    struct pyr_repair repair = {0};
    ASSERT(dash);

    (void)snprintf(topic, sizeof topic, "%.*s", (int)(dash - name), name);
    TRY(pyr_store_open_log(store, topic, (uint32_t)strtoul(dash + 1, nullptr, 10), &options, &log,
                           reterr));
    enum pyr_err err = pyr_log_repair(log, session->options, &repair, reterr);
    IGNORE_ERROR(pyr_log_close(log, nullptr), "nothing was appended");

    print_repair(name, &repair, session->is_json);
    if (err == PYR_OK && !session->is_json) {
        (void)printf("%s: all records can be read\n", name);
    }
    (void)fflush(stdout);
    return err;
}

static enum pyr_err log_repair_run(struct cli_session *session, struct pyr_error *reterr)
{
    const char *path = session->args.operands[0];
    struct log_names names = {0};
    struct pyr_store *store = nullptr;
    struct offline offline;

    TRY(offline_open(path, &offline, reterr));
    bool has_lost_wal_dir = offline.dir.wal_dir_error.code != PYR_OK;
    enum pyr_err err = has_lost_wal_dir ? give_up_wal_dir(session, &offline.dir, reterr)
                                        : list_store_logs(&offline, &names, reterr);
    offline_close(&offline);
    if (err == PYR_OK && !has_lost_wal_dir) {
        err = pyr_store_open(path, nullptr, &store, reterr);
    }
    for (size_t index = 0; err == PYR_OK && index < names.count; index++) {
        struct pyr_error error;
        if (repair_store_log(session, store, names.rows[index], &error) != PYR_OK) {
            session->status = args_fail(session->command, &error);
        }
    }
    IGNORE_ERROR(pyr_store_close(store, nullptr), "no log is open");
    free(names.rows);
    return err;
}

static const struct args_option log_repair_table[] = {
    {"backup", "DIR", nullptr, "take damaged records from this backup of the store", ARGS_TEXT,
     .field = offsetof(struct pyr_repair_options, backup)},
    {"accept-loss", nullptr, nullptr, "drop the damaged records of which there is no copy",
     ARGS_FLAG, .field = offsetof(struct pyr_repair_options, accept_loss)},
    JSON_ROW("print a JSON object for each log"),
};

const struct args_command log_repair_command = {
    .words = "pyralog log repair",
    .summary = "repair an embedded store, or give up a lost WAL device",
    .usage = LINES("pyralog log repair [--backup=DIR] [--accept-loss] DIR"),
    .about = LINES(
        "Reads each log and table of the embedded store in DIR, which must not be in use. Damaged",
        "records are taken from a backup, or dropped. All other records keep their offsets, and",
        "the damaged bytes are moved to the log's quarantine directory. Without options, it lists",
        "the first damaged offsets of each log. For a node, see pyralog topic accept-loss.",
        "",
        "If DIR belongs to a node whose storage.wal.dir is missing or stale, --accept-loss",
        "gives up that WAL, so that the node can start again."),
    OPTIONS(log_repair_table, struct pyr_repair_options),
    .operand = "DIR",
    .examples = LINES("pyralog log repair --backup=/mnt/backup ./data",
                      "pyralog log repair --accept-loss ./data"),
    .run = log_repair_run,
};
