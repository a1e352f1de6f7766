/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/repair - pyralog log repair: say what a cut would lose, and make it if told to.
 *
 * A start refuses a journal with damage below what is known to have been durable: something that
 * was acknowledged cannot be read. Only a person can decide to go on without it. The journal is cut
 * where its chain ends; what lies behind is lost, although most of it may be whole, since entries
 * without those before them would leave a hole in a log.
 *
 *     good flush <- good flush <- DAMAGED    good flush    good flush
 *                               ^ the cut    \______ listed, then lost ______/
 *
 * A node of a cluster must not go on so. Others counted on what it loses, and with its vote one who
 * lacks that, too, is elected: then records are gone although a disk has them. So its store is set
 * aside as it is, and the node comes back as one with a new disk, which the others fill.
 *
 * Invariants:
 *   FIX-1  Nothing is written without --yes.
 *   FIX-2  No journal that other nodes counted on is cut without --accept-loss.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/format.h"
#include "cli/common/json.h"
#include "cli/log/datadir.h"
#include "node/identity.h"

struct repair_options {
    bool is_dry_run;
    bool is_agreed;
    bool accepts_loss;
    bool is_json;
};

/* What was found, and done. */
struct outcome {
    uint32_t damaged; /* Journals. */
    bool goes_aside;  /* The store does, instead of being cut, */
    bool is_done;
    char aside[PATH_BYTES_MAX]; /* to here. */
};

/* What one log loses. */
struct loss {
    const struct offline_log *log;
    int64_t offset_end; /* One past the last lost record that can be read, and that was not cut
                           later; -1: none can. */
    uint64_t batches;   /* That can still be read, behind the cut. */
    uint64_t records;
    uint64_t unreadable; /* Entries that its running numbers say are missing. */
    uint64_t number;     /* Of the last entry seen behind the cut. */
    uint64_t truncates;  /* Truncations that are forgotten. */
};

/* Count an entry that lies behind the cut. */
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
        loss->offset_end = entry->offset < loss->offset_end ? entry->offset : loss->offset_end;
    }
    if (entry->kind == WAL_ENTRY_APPEND &&
        batch_header_read(entry->parts[0], &header, NULL) == PYR_OK) {
        loss->batches++;
        loss->records += (uint64_t)header.record_count;
        int64_t end = batch_offset_end(&header);
        loss->offset_end = end > loss->offset_end ? end : loss->offset_end;
    }
}

/* Read what lies behind the end of @journal's chain. */
static enum pyr_err losses_read(const struct offline *offline,
                                const struct offline_journal *journal,
                                struct loss *losses,
                                uint64_t *ret_flushes,
                                struct pyr_error *reterr)
{
    const struct wal_flush_header *header = NULL;
    uint64_t flushes = 0;
    enum pyr_err err = wal_inspect_rest(journal->inspect, &header, reterr);
    while (err == PYR_OK && header) {
        struct wal_inspect_entry entry;
        flushes++;
        while (wal_inspect_entry(journal->inspect, &entry)) {
            const struct offline_log *log = offline_log_find(offline, NULL, &entry.entry.log);
            /* Behind the logs there is a place for entries of none. */
            size_t index = log ? (size_t)(log - offline->logs) : offline->log_count;
            loss_count(&losses[index], &entry);
        }
        err = wal_inspect_rest(journal->inspect, &header, reterr);
    }
    ASSERT(err != PYR_OK || header == NULL);
    *ret_flushes = flushes;
    return err;
}

/* -- Telling -- */

static void loss_print(const struct loss *loss)
{
    ASSERT(loss->log != NULL);

    (void)printf("  %s: it will end at offset %" PRId64, loss->log->name, loss->log->offset_end);
    if (loss->offset_end > loss->log->offset_end) {
        (void)printf("; offsets %" PRId64 " to %" PRId64 " are lost", loss->log->offset_end,
                     loss->offset_end - 1);
    }
    (void)printf("\n    %s batches with %s records can still be read behind the damage\n",
                 show_count(loss->batches).text, show_count(loss->records).text);
    if (loss->unreadable > 0) {
        (void)printf("    %s entries cannot be read at all\n", show_count(loss->unreadable).text);
    }
    if (loss->truncates > 0) {
        (void)printf("    %s truncations are forgotten: what they cut comes back%s\n",
                     show_count(loss->truncates).text,
                     loss->log->is_replicated ? ", until its leader cuts it again" : "");
    }
}

static void losses_print(const struct offline *offline,
                         uint32_t index,
                         const struct loss *losses,
                         uint64_t flushes)
{
    const struct offline_journal *journal = &offline->journals[index];
    ASSERT(journal->end.is_corrupt);

    (void)printf("journal %" PRIu32 " (%s) is damaged:\n  %s\n", index, journal->folder,
                 journal->end.reason);
    (void)printf("A repair cuts it at position %" PRIu64 " (file %" PRIu32 ", position %" PRId64
                 "). %s flushes behind that are lost:\n",
                 journal->end.position, journal->end.slot, journal->end.in_file,
                 show_count(flushes).text);
    bool has_any = false;
    for (size_t log = 0; log < offline->log_count; log++) {
        bool has_loss = losses[log].number > 0;
        has_any |= has_loss;
        if (has_loss) {
            loss_print(&losses[log]);
        }
    }
    if (!has_any) {
        (void)printf("  no entry behind the damage can be read\n");
    }
    (void)printf("  The damaged place itself may have held records of other logs, too.\n");
}

static void losses_json(const struct offline *offline, uint32_t index, const struct loss *losses)
{
    const struct offline_journal *journal = &offline->journals[index];
    ASSERT(journal->end.is_corrupt);

    (void)printf("{\"shard\":%" PRIu32 ",\"position\":%" PRIu64 ",\"file\":%" PRIu32
                 ",\"position_in_file\":%" PRId64,
                 index, journal->end.position, journal->end.slot, journal->end.in_file);
    json_field(true, "reason", journal->end.reason);
    (void)printf(",\"lost\":[");
    bool is_next = false;
    for (size_t log = 0; log < offline->log_count; log++) {
        const struct loss *loss = &losses[log];
        if (loss->number == 0) {
            continue;
        }
        (void)printf("%s{", is_next ? "," : "");
        json_field(false, "log", loss->log->name);
        (void)printf(",\"offset_first\":%" PRId64 ",\"offset_end\":%" PRId64 ",\"batches\":%" PRIu64
                     ",\"records\":%" PRIu64 ",\"entries_unreadable\":%" PRIu64
                     ",\"truncates\":%" PRIu64 "}",
                     loss->log->offset_end, loss->offset_end, loss->batches, loss->records,
                     loss->unreadable, loss->truncates);
        is_next = true;
    }
    (void)printf("]}");
}

/* -- The command -- */

/* Return whether other nodes may have counted on the store; also if that cannot be read. */
static bool is_counted_on(const struct offline *offline)
{
    struct identity identity = {0};
    ASSERT(offline->folder.lock);

    return identity_load(&offline->folder, &identity, NULL) != PYR_OK || identity.has_company;
}

/* Look at journal @index, and tell what a cut loses. */
static enum pyr_err journal_tell(const struct repair_options *options,
                                 const struct offline *offline,
                                 uint32_t index,
                                 bool is_next,
                                 struct pyr_error *reterr)
{
    const struct offline_journal *journal = &offline->journals[index];
    struct loss *losses = calloc(offline->log_count + 1, sizeof *losses);
    uint64_t flushes = 0;
    if (!losses) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for the list of losses");
    }
    for (size_t log = 0; log < offline->log_count; log++) {
        losses[log] = (struct loss){.log = &offline->logs[log], .offset_end = -1};
    }
    enum pyr_err err = losses_read(offline, journal, losses, &flushes, reterr);
    if (err == PYR_OK && options->is_json) {
        (void)printf("%s", is_next ? "," : "");
        losses_json(offline, index, losses);
    } else if (err == PYR_OK) {
        losses_print(offline, index, losses, flushes);
    }
    free(losses);
    return err;
}

/* Cut the damaged journals, or set the store aside. */
static enum pyr_err repair_do(const struct repair_options *options,
                              struct offline *offline,
                              struct outcome *outcome,
                              struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(options->is_agreed); /* FIX-1 */
    ASSERT(!options->is_dry_run);

    if (outcome->goes_aside) { /* FIX-2 */
        return folder_set_aside(&offline->folder, outcome->aside, reterr);
    }
    for (uint32_t index = 0; index < offline->journal_count && err == PYR_OK; index++) {
        if (offline->journals[index].end.is_corrupt) {
            err = wal_inspect_repair(offline->journals[index].inspect, reterr);
        }
    }
    return err;
}

static void outcome_print(const struct outcome *outcome)
{
    ASSERT(outcome->damaged > 0 || !outcome->is_done);

    if (outcome->damaged == 0) {
        (void)printf("Nothing to repair: a start would accept the journals.\n");
    } else if (outcome->goes_aside && outcome->is_done) {
        (void)printf("Other nodes counted on this one, so nothing was cut: its store is in\n  %s\n"
                     "Start the node: it is filled by the others. Remove that folder once\n"
                     "'pyralog cluster check' passes.\n",
                     outcome->aside);
    } else if (outcome->goes_aside) {
        (void)printf(
            "Nothing was changed. Other nodes counted on this one: with a cut journal its vote\n"
            "could lose records that one of them still has. Set its store aside, and let them\n"
            "fill it anew:\n  pyralog log repair --yes DIR\n"
            "Only if it has what no other node has, as of a topic with one copy, cut it:\n"
            "  pyralog log repair --yes --accept-loss DIR\n");
    } else if (outcome->is_done) {
        (void)printf("Repaired: a start will accept the journals.\n");
    } else {
        (void)printf("Nothing was changed. Copy the folder away, then repair with: pyralog log "
                     "repair --yes DIR\n");
    }
}

static enum pyr_err repair_all(const struct repair_options *options,
                               struct offline *offline,
                               uint32_t *ret_damaged,
                               struct pyr_error *reterr)
{
    struct outcome outcome = {.goes_aside = !options->accepts_loss && is_counted_on(offline)};
    enum pyr_err err = PYR_OK;
    ASSERT(offline->io != NULL);
    if (options->is_json) {
        (void)printf("{\"program\":\"pyralog log repair\",\"format\":1,\"journals\":[");
    }
    for (uint32_t index = 0; index < offline->journal_count && err == PYR_OK; index++) {
        if (offline->journals[index].end.is_corrupt) {
            err = journal_tell(options, offline, index, outcome.damaged > 0, reterr);
            outcome.damaged++;
        }
    }
    if (err == PYR_OK && outcome.damaged > 0 && options->is_agreed) {
        err = repair_do(options, offline, &outcome, reterr);
        outcome.is_done = err == PYR_OK;
    }
    if (options->is_json) {
        (void)printf("]");
        if (outcome.is_done && outcome.goes_aside) {
            json_field(true, "set_aside", outcome.aside);
        }
        (void)printf(",\"is_repaired\":%s}\n", outcome.is_done ? "true" : "false");
    } else if (err == PYR_OK) {
        outcome_print(&outcome);
    }
    *ret_damaged = outcome.damaged;
    return err;
}

static int repair_run(const struct args_command *command, int argc, char **argv)
{
    struct repair_options options = {.is_json = false};
    struct args_found found;
    struct offline offline = {.io = NULL};
    struct pyr_error error;
    uint32_t damaged = 0;
    int status = args_begin(command, argc, argv, &options, &found);
    if (status >= 0) {
        return status;
    }
    ASSERT(found.operand_count == 1);
    enum pyr_err err = options.is_agreed && options.is_dry_run
                           ? err_set(&error, PYR_ERR_INVALID, "--dry-run or --yes, not both")
                           : offline_open(found.operands[0], &offline, &error);
    if (err != PYR_OK) {
        return args_fail(command, &error);
    }
    err = repair_all(&options, &offline, &damaged, &error);
    bool is_left = damaged > 0 && !options.is_agreed;
    status = err != PYR_OK ? args_fail(command, &error)
             : is_left     ? err_exit_status(PYR_ERR_CORRUPT)
                           : 0;
    offline_close(&offline);
    return status;
}

static const struct args_option repair_table[] = {
    {.name = "dry-run",
     .kind = ARGS_FLAG,
     .field = offsetof(struct repair_options, is_dry_run),
     .help = "only say what would be lost; this is what it does without --yes, too"},
    {.name = "yes",
     .kind = ARGS_FLAG,
     .field = offsetof(struct repair_options, is_agreed),
     .help = "say it, and do it"},
    {.name = "accept-loss",
     .kind = ARGS_FLAG,
     .field = offsetof(struct repair_options, accepts_loss),
     .help = "cut the journal of a cluster's node, too; others may lose records by its vote"},
    {.name = "json",
     .kind = ARGS_FLAG,
     .field = offsetof(struct repair_options, is_json),
     .help = "print one JSON object"},
};

static const char *const repair_usage[] = {
    "pyralog log repair [--dry-run|--yes] [--accept-loss] [--json] DIR", NULL};
static const char *const repair_about[] = {
    "For a store that refuses to start because its journal is damaged where it was durable: says",
    "exactly which records are lost if the journal is cut there, and cuts it with --yes. The",
    "store of a cluster's node is set aside instead, and the others fill it anew. Exit",
    "status 3 means that there is damage, and it was left. Damage in segments is not repaired",
    "here: pyralog log verify finds it.",
    NULL};
static const char *const repair_examples[] = {"pyralog log repair ./data",
                                              "pyralog log repair --yes ./data", NULL};

const struct args_command log_repair_command = {
    .words = "pyralog log repair",
    .summary = "cut a damaged journal, having said what is lost",
    .usage = repair_usage,
    .about = repair_about,
    .options = repair_table,
    .option_count = sizeof repair_table / sizeof *repair_table,
    .operand = "DIR",
    .operands_min = 1,
    .operands_max = 1,
    .examples = repair_examples,
    .run = repair_run,
};
