/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog log repair`, built on admin/inspect/repair.h.
 */
#include "admin/inspect/repair.h"

#include <inttypes.h>

#include "admin/format.h"
#include "base/json.h"
#include "cli/commands.h"

struct repair_arguments {
    struct repair_options options;
    bool is_dry_run;
};

/* -- Output -- */

static void loss_print(const struct repair_loss *loss)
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

static void losses_print(const struct repair_result *result)
{
    const struct offline_wal *wal = result->wal;
    const struct repair_loss *losses = result->losses;

    (void)printf("WAL %" PRIu32 " (%s) is damaged:\n  %s\n", result->shard, wal->dir,
                 wal->end.reason);
    (void)printf("A repair truncates the WAL at position %" PRIu64 " (in file %" PRIu32
                 ", at byte %" PRId64 ") and discards the %s after that:\n",
                 wal->end.position, wal->end.slot, wal->end.in_file,
                 plural(result->flush_count, "flush").text);
    bool has_any = false;
    for (size_t log = 0; log < result->loss_count; log++) {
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

static void losses_json(struct json *json, const struct repair_result *result)
{
    const struct offline_wal *wal = result->wal;

    json_begin_object(json, NULL);
    json_put_uint(json, "shard", result->shard);
    json_put_uint(json, "position", wal->end.position);
    json_put_uint(json, "file", wal->end.slot);
    json_put_int(json, "position_in_file", wal->end.in_file);
    json_put_text(json, "reason", wal->end.reason);
    json_begin_array(json, "lost");
    for (size_t log = 0; log < result->loss_count; log++) {
        const struct repair_loss *loss = &result->losses[log];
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

/* @ctx is the open JSON array, or NULL for text. */
static void print_repair_result(void *ctx, const void *result)
{
    if (ctx) {
        losses_json(ctx, result);
    } else {
        losses_print(result);
    }
}

static void outcome_print(const struct repair_outcome *outcome)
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

/* -- The command -- */

static enum pyr_err repair_all(struct cli_session *session,
                               struct offline *offline,
                               struct pyr_error *reterr)
{
    const struct repair_options *options =
        &((const struct repair_arguments *)session->options)->options;
    struct json *json = cli_json(session);
    const struct reporter reporter = {.ctx = json, .on_result = print_repair_result};
    struct repair_outcome outcome;

    if (json) {
        json_put_text(json, "program", "pyralog log repair");
        json_put_int(json, "format", 1);
        json_begin_array(json, "wals");
    }
    enum pyr_err err = offline_repair(offline, options, reporter, &outcome, reterr);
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
    const struct repair_arguments *arguments = session->options;
    if (arguments->options.is_confirmed && arguments->is_dry_run) {
        return err_set(reterr, PYR_ERR_INVALID, "use either --dry-run or --yes, not both");
    }
    struct offline offline;
    TRY(offline_open(session->args.operands[0], &offline, reterr));
    enum pyr_err err = repair_all(session, &offline, reterr);
    offline_close(&offline);
    return err;
}

#define FIELD(name) .field = offsetof(struct repair_arguments, name)

static const struct args_option repair_table[] = {
    {"dry-run", NULL, NULL, "only report what would be lost (the default)", ARGS_FLAG,
     FIELD(is_dry_run)},
    {"yes", NULL, NULL, "perform the repair", ARGS_FLAG, FIELD(options.is_confirmed)},
    {"accept-loss", NULL, NULL,
     "truncate the WAL even on a cluster node; the cluster may lose acknowledged records",
     ARGS_FLAG, FIELD(options.accepts_loss)},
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
    OPTIONS(repair_table, struct repair_arguments),
    .operand = "DIR",
    .examples = LINES("pyralog log repair ./data", "pyralog log repair --yes ./data"),
    .run = repair_run,
};

#undef FIELD
