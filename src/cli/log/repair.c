/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log repair`: reports what truncating a corrupt WAL would lose, and truncates it on
 * request.
 *
 * A node refuses to start if its WAL is corrupt below a point known to be durable, because
 * acknowledged data is unreadable. Only an operator can decide to continue without it. The WAL is
 * truncated at the corruption. Later flushes are lost even if intact, since they would leave gaps
 * in the logs.
 *
 * A cluster member must not continue with a truncated WAL: its vote could elect a leader that also
 * lacks the lost records, although another disk still has them. Its data directory is therefore
 * moved aside, and the node rejoins as if it had a new disk.
 *
 * Invariants:
 *   FIX-1  Nothing is written without --yes.
 *   FIX-2  `pyralog log repair` never truncates a WAL that other nodes depend on, unless the
 *          operator passes --accept-loss.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/inspect/datadir.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/commands.h"
#include "node/identity.h"

struct repair_options {
    bool is_dry_run;
    bool is_confirmed;
    bool accepts_loss;
};

struct outcome {
    uint32_t damaged; /* Number of corrupt WALs. */
    /* The repair moves the data to another directory instead of truncating the WAL. */
    bool moves_aside;
    bool is_done;
    char aside[PATH_BYTES_MAX]; /* Path to which the damaged data was moved. */
};

/* What one log loses by the truncation. */
struct loss {
    const struct offline_log *log;
    /* End offset of the readable records that the repair will discard; -1 if none. Truncations
     * recorded later in the WAL are taken into account. */
    int64_t offset_end;
    uint64_t batches; /* Readable batches after the corruption. */
    uint64_t records;
    uint64_t unreadable; /* Missing entries, inferred from gaps in the entry numbers. */
    /* Sequence number of this log's last readable WAL entry after the corruption. */
    uint64_t number;
    uint64_t truncates; /* Number of lost WAL entries that recorded a truncation. */
};

/* Add one WAL entry that follows the corruption to @loss, the tally of what a repair discards. */
static void loss_count(struct loss *loss, const struct wal_inspect_entry *view)
{
    const struct wal_entry *entry = &view->entry;
    struct batch_header header;
    if (!loss->log) {
        return;
    }
    uint64_t before = loss->number ? loss->number : loss->log->entry_number;
    if (view->is_repeat || entry->number <= before) {
        return;
    }
    loss->unreadable += entry->number - before - 1;
    loss->number = entry->number;
    if (entry->kind == WAL_ENTRY_TRUNCATE) {
        loss->truncates++;
        loss->offset_end = MIN(entry->offset, loss->offset_end);
    }
    if (entry->kind == WAL_ENTRY_APPEND_INDIRECT) {
        int64_t end = entry->segment.offset_end;
        loss->batches++;
        loss->records += (uint64_t)end - (uint64_t)entry->offset;
        loss->offset_end = MAX(end, loss->offset_end);
    }
    if (entry->kind == WAL_ENTRY_APPEND &&
        batch_header_read(entry->parts[0], &header, NULL) == PYR_OK) {
        loss->batches++;
        loss->records += (uint64_t)header.record_count;
        int64_t end = batch_offset_end(&header);
        loss->offset_end = MAX(end, loss->offset_end);
    }
}

/* Scan the WAL writes that follow the corruption in @wal, and add their contents to @losses. */
static enum pyr_err losses_read(const struct offline *offline,
                                const struct offline_wal *wal,
                                struct loss *losses,
                                uint64_t *flushes,
                                struct pyr_error *reterr)
{
    const struct wal_flush_header *header = NULL;
    TRY(wal_inspect_next_lost(wal->inspect, &header, reterr));
    while (header) {
        struct wal_inspect_entry entry;
        ++*flushes;
        while (wal_inspect_entry(wal->inspect, &entry)) {
            const struct offline_log *log = offline_log_find(offline, NULL, &entry.entry.log);
            /* The extra last element collects entries of unknown logs. */
            size_t index = log ? (size_t)(log - offline->logs) : offline->log_count;
            loss_count(&losses[index], &entry);
        }
        TRY(wal_inspect_next_lost(wal->inspect, &header, reterr));
    }
    return PYR_OK;
}

/* -- Output -- */

static void loss_print(const struct loss *loss)
{
    int64_t end = offline_record_offset(loss->log, loss->log->offset_end);
    (void)printf("  %s: will end at offset %" PRId64, loss->log->name, end);
    if (loss->offset_end > loss->log->offset_end) {
        (void)printf("; offsets %" PRId64 " to %" PRId64 " are lost", end,
                     offline_record_offset(loss->log, loss->offset_end) - 1);
    }
    (void)printf("\n    %s (%s) still readable after the damage\n",
                 plural(loss->batches, "batch").text, plural(loss->records, "record").text);
    if (loss->unreadable > 0) {
        (void)printf("    unreadable entries: %s\n", format_count(loss->unreadable).text);
    }
    if (loss->truncates > 0) {
        (void)printf("    %s lost: the truncated records reappear%s\n",
                     plural(loss->truncates, "truncation").text,
                     loss->log->is_replicated ? " until the leader truncates them again" : "");
    }
}

static void losses_print(const struct offline *offline,
                         uint32_t index,
                         const struct loss *losses,
                         uint64_t flushes)
{
    const struct offline_wal *wal = &offline->wals[index];

    (void)printf("WAL %" PRIu32 " (%s) is damaged:\n  %s\n", index, wal->dir, wal->end.reason);
    (void)printf("A repair truncates the WAL at position %" PRIu64 " (in file %" PRIu32
                 ", at byte %" PRId64 ") and discards the %s after that:\n",
                 wal->end.position, wal->end.slot, wal->end.in_file, plural(flushes, "flush").text);
    bool has_any = false;
    for (size_t log = 0; log < offline->log_count; log++) {
        bool has_loss = losses[log].number > 0;
        has_any |= has_loss;
        if (has_loss) {
            loss_print(&losses[log]);
        }
    }
    if (!has_any) {
        (void)printf("  no entry after the damage is readable\n");
    }
    (void)printf("  The damaged region may also have held records of other logs.\n");
}

static void losses_json(struct json *json,
                        const struct offline *offline,
                        uint32_t index,
                        const struct loss *losses)
{
    const struct offline_wal *wal = &offline->wals[index];

    json_begin_object(json, NULL);
    json_put_uint(json, "shard", index);
    json_put_uint(json, "position", wal->end.position);
    json_put_uint(json, "file", wal->end.slot);
    json_put_int(json, "position_in_file", wal->end.in_file);
    json_put_text(json, "reason", wal->end.reason);
    json_begin_array(json, "lost");
    for (size_t log = 0; log < offline->log_count; log++) {
        const struct loss *loss = &losses[log];
        if (loss->number == 0) {
            continue;
        }
        json_begin_object(json, NULL);
        json_put_text(json, "log", loss->log->name);
        json_put_int(json, "offset_first", offline_record_offset(loss->log, loss->log->offset_end));
        json_put_int(json, "offset_end", offline_record_offset(loss->log, loss->offset_end));
        json_put_uint(json, "batches", loss->batches);
        json_put_uint(json, "records", loss->records);
        json_put_uint(json, "entries_unreadable", loss->unreadable);
        json_put_uint(json, "truncates", loss->truncates);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

/* -- The command -- */

/* Return whether other nodes may depend on this data. Assumes so if the identity file is
 * unreadable. */
static bool has_peers(const struct offline *offline)
{
    struct identity identity = {0};

    return identity_load(&offline->dir, &identity, NULL) != PYR_OK || identity.has_peers;
}

/* Print what truncating the WAL of shard @index would lose. */
static enum pyr_err report_losses(const struct offline *offline,
                                  uint32_t index,
                                  struct json *json,
                                  struct pyr_error *reterr)
{
    const struct offline_wal *wal = &offline->wals[index];
    struct loss *losses = calloc(offline->log_count + 1, sizeof *losses);
    uint64_t flushes = 0;
    if (!losses) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the loss report");
    }
    for (size_t log = 0; log < offline->log_count; log++) {
        losses[log] = (struct loss){.log = &offline->logs[log], .offset_end = -1};
    }
    enum pyr_err err = losses_read(offline, wal, losses, &flushes, reterr);
    if (err == PYR_OK && json) {
        losses_json(json, offline, index, losses);
    } else if (err == PYR_OK) {
        losses_print(offline, index, losses, flushes);
    }
    free(losses);
    return err;
}

/* Truncate each corrupt WAL. If outcome->moves_aside is set, move the node's data to another
 * directory instead. */
static enum pyr_err repair_do(const struct repair_options *options,
                              struct offline *offline,
                              struct outcome *outcome,
                              struct pyr_error *reterr)
{
    ASSERT(options->is_confirmed); /* FIX-1 */
    ASSERT(!options->is_dry_run);

    if (outcome->moves_aside) { /* FIX-2 */
        return dir_quarantine_store(&offline->dir, outcome->aside, reterr);
    }
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        if (offline->wals[index].end.is_corrupt) {
            TRY(wal_inspect_repair(offline->wals[index].inspect, reterr));
        }
    }
    return PYR_OK;
}

static void outcome_print(const struct outcome *outcome)
{
    if (outcome->damaged == 0) {
        (void)printf("Nothing to repair: the WAL is intact.\n");
    } else if (outcome->moves_aside && outcome->is_done) {
        (void)printf(
            "This node is in a cluster, where truncating its WAL could lose committed records.\n"
            "Instead, its data was moved to\n"
            "  %s\n"
            "Start the node: it will replicate from the others. Remove that directory once\n"
            "'pyralog cluster check' passes.\n",
            outcome->aside);
    } else if (outcome->moves_aside) {
        (void)printf(
            "Nothing was changed. This node is in a cluster: if its WAL is truncated, it could\n"
            "help elect a leader that lacks committed records. Move this node's data aside and\n"
            "let it replicate from the others:\n"
            "  pyralog log repair --yes DIR\n"
            "Truncate only if it has data that no other node has, such as a single-replica topic:\n"
            "  pyralog log repair --yes --accept-loss DIR\n");
    } else if (outcome->is_done) {
        (void)printf("Repaired: the data directory can be opened again.\n");
    } else {
        (void)printf(
            "Nothing was changed. Back up the directory, then run: pyralog log repair --yes DIR\n");
    }
}

static enum pyr_err repair_all(struct cli_session *session,
                               struct offline *offline,
                               struct pyr_error *reterr)
{
    const struct repair_options *options = session->options;
    struct outcome outcome = {.moves_aside = !options->accepts_loss && has_peers(offline)};
    enum pyr_err err = PYR_OK;
    struct json *json = cli_json(session);
    if (json) {
        json_put_text(json, "program", "pyralog log repair");
        json_put_int(json, "format", 1);
        json_begin_array(json, "wals");
    }
    for (uint32_t index = 0; index < offline->wal_count && err == PYR_OK; index++) {
        if (offline->wals[index].end.is_corrupt) {
            err = report_losses(offline, index, json, reterr);
            outcome.damaged++;
        }
    }
    if (err == PYR_OK && outcome.damaged > 0 && options->is_confirmed) {
        err = repair_do(options, offline, &outcome, reterr);
        outcome.is_done = err == PYR_OK;
    }
    if (json) {
        json_end(json);
        if (outcome.is_done && outcome.moves_aside) {
            json_put_text(json, "set_aside", outcome.aside);
        }
        json_put_bool(json, "is_repaired", outcome.is_done);
        json_finish(json);
    } else if (err == PYR_OK) {
        outcome_print(&outcome);
    }
    session->status =
        outcome.damaged > 0 && !options->is_confirmed ? err_exit_status(PYR_ERR_CORRUPT) : 0;
    return err;
}

static enum pyr_err repair_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct repair_options *options = session->options;
    if (options->is_confirmed && options->is_dry_run) {
        return err_set(reterr, PYR_ERR_INVALID, "use either --dry-run or --yes, not both");
    }
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));
    enum pyr_err err = repair_all(session, &offline, reterr);
    offline_close(&offline);
    return err;
}

#define FIELD(name) .field = offsetof(struct repair_options, name)

static const struct args_option repair_table[] = {
    {"dry-run", NULL, NULL, "only report what would be lost (the default)", ARGS_FLAG,
     FIELD(is_dry_run)},
    {"yes", NULL, NULL, "perform the repair", ARGS_FLAG, FIELD(is_confirmed)},
    {"accept-loss", NULL, NULL,
     "truncate the WAL even on a cluster node; the cluster may lose acknowledged records",
     ARGS_FLAG, FIELD(accepts_loss)},
    JSON_ROW("print one JSON object"),
};

const struct args_command log_repair_command = {
    .words = "pyralog log repair",
    .summary = "truncate a corrupt WAL and report what is lost",
    .usage = LINES("pyralog log repair [--dry-run|--yes] [--accept-loss] [--json] DIR"),
    .about = LINES(
        "Repairs a data directory that cannot be opened because its WAL is corrupt. Reports which",
        "records are lost by truncating the WAL at the damage, and truncates it with --yes. On a",
        "cluster node, the data is moved aside instead, and replicated again from the other nodes.",
        "Exit status 3 means that damage was found and not repaired. This command does not repair",
        "segment files; check those with pyralog log verify."),
    OPTIONS(repair_table, struct repair_options),
    .operand = "DIR",
    .examples = LINES("pyralog log repair ./data", "pyralog log repair --yes ./data"),
    .run = repair_run,
};

#undef FIELD
