/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/inspect/repair.h"

#include <stdlib.h>

#include "base/assert.h"
#include "node/shard/identity.h"

/* Add one WAL entry that follows the corruption to @loss, the tally of what a repair discards. */
static void loss_count(struct repair_loss *loss, const struct wal_inspect_entry *view)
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
                                struct repair_loss *losses,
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

/* Return whether other nodes may depend on this data. Assumes so if the identity file is
 * unreadable. */
static bool has_peers(const struct offline *offline)
{
    struct identity identity = {0};

    return identity_load(&offline->dir, &identity, NULL) != PYR_OK || identity.has_peers;
}

/* Report what truncating the WAL of shard @index would lose. */
static enum pyr_err report_losses(const struct offline *offline,
                                  uint32_t index,
                                  const struct reporter *reporter,
                                  struct pyr_error *reterr)
{
    const struct offline_wal *wal = &offline->wals[index];
    struct repair_loss *losses = calloc(offline->log_count + 1, sizeof *losses);
    uint64_t flushes = 0;
    if (!losses) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the loss report");
    }
    for (size_t log = 0; log < offline->log_count; log++) {
        losses[log] = (struct repair_loss){.log = &offline->logs[log], .offset_end = -1};
    }
    enum pyr_err err = losses_read(offline, wal, losses, &flushes, reterr);
    if (err == PYR_OK) {
        const struct repair_result result = {.shard = index,
                                             .wal = wal,
                                             .flush_count = flushes,
                                             .losses = losses,
                                             .loss_count = offline->log_count};
        reporter_result(reporter, &result);
    }
    free(losses);
    return err;
}

/* Truncate each corrupt WAL. If outcome->moves_aside is set, move the node's data to another
 * directory instead. */
static enum pyr_err repair_do(const struct repair_options *options,
                              struct offline *offline,
                              struct repair_outcome *outcome,
                              struct pyr_error *reterr)
{
    ASSERT(options->is_confirmed); /* FIX-1 */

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

enum pyr_err offline_repair(struct offline *offline,
                            const struct repair_options *options,
                            struct reporter reporter,
                            struct repair_outcome *outcome,
                            struct pyr_error *reterr)
{
    *outcome = (struct repair_outcome){.moves_aside = !options->accepts_loss && has_peers(offline)};
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        if (offline->wals[index].end.is_corrupt) {
            outcome->damaged++;
            TRY(report_losses(offline, index, &reporter, reterr));
        }
    }
    if (outcome->damaged > 0 && options->is_confirmed) {
        TRY(repair_do(options, offline, outcome, reterr));
        outcome->is_done = true;
    }
    return PYR_OK;
}
