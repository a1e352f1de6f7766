/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the new records of one partition into a backup. It reads like a consumer that remembers
 * its position.
 *
 * The manifest keeps the offset, leader epoch and compaction progress of the last fetch. The leader
 * thus tells the next run, as it tells any consumer, if the log no longer continues what was read.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/backup/commits.h"
#include "admin/backup/create.h"
#include "admin/backup/internal.h"

enum {
    READ_BYTES_MAX = 4 << 20,
    TXN_POLL_MS = 50,
    /* The interval between saves of the manifest, as a multiple of the time that a save takes. */
    SAVE_INTERVAL_FACTOR = 10,
};

/* -- Partitions -- */

/* Write the fetched batches to a data file, and record in the manifest how far the copy got. */
static enum pyr_err copy_flush(struct creation *creation,
                               struct copy *copy,
                               struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    struct bytes_mut batches = copy->pending;
    /* The next backup resumes at the fetch offset, so that must lie past all batches saved here. */
    ASSERT(batches.count == 0 || copy->fetch.offset >= copy->batch_end);

    if (batches.count > 0) {
        TRY(backup_file_write(backup, copy->entry, batches, copy->fetch.offset, reterr));
    }
    copy->pending.count = 0;
    if (copy->has_transactions) {
        commits_expect(copy->entry);
    }
    manifest_set_number(copy->entry, "start", copy->log_start);
    manifest_set_number(copy->entry, "end", copy->fetch.offset);
    manifest_set_number(copy->entry, "epoch", copy->fetch.epoch);
    manifest_set_number(copy->entry, "cleaned_to", copy->fetch.cleaned_to);
    uint64_t start_ns = io_now_mono_ns(backup->io);
    if (batches.count > 0 && start_ns >= creation->save_due_ns) {
        TRY(manifest_save(backup, BACKUP_PARTIAL, false, reterr));
        creation->save_due_ns =
            start_ns + (SAVE_INTERVAL_FACTOR * (io_now_mono_ns(backup->io) - start_ns));
    }
    return PYR_OK;
}

/* After an out-of-range fetch, skip to the log start. Fail if the log and the backup diverge. */
static enum pyr_err copy_out_of_range(struct backup *backup,
                                      struct copy *copy,
                                      const struct wire_fetch_response *response,
                                      struct pyr_error *reterr)
{
    int64_t offset = copy->fetch.offset;
    if (offset >= response->offset_start) {
        bool is_truncated = response->has_diverged || offset > response->offset_end;
        if (is_truncated) {
            return err_set(
                reterr, PYR_ERR_CONDITION,
                "the log was truncated, and lost records that the backup has below offset %" PRId64,
                offset);
        }
        return err_set(reterr, PYR_ERR_CONDITION,
                       "compaction removed tombstones after offset %" PRId64
                       " before they were backed up",
                       offset);
    }
    if (offset == 0) {
        manifest_set_number(copy->entry, "first", response->offset_start);
    } else {
        struct pyr_error warning;
        err_fill(&warning, PYR_ERR_OUT_OF_RANGE,
                 "%s-%" PRIu32 ": offsets %" PRId64 " to %" PRId64
                 " were deleted before they were backed up",
                 copy->topic, copy->row->number, offset, response->offset_start - 1);
        backup_warn(backup, &warning, false);
    }
    copy->fetch.offset = response->offset_start;
    copy->fetch.epoch = 0;
    copy->fetch.cleaned_to = INT64_MAX;
    return PYR_OK;
}

/* Return whether @batches may belong to transactions. Compaction clears the transactional flag of a
 * batch, but keeps its producer id. */
static bool may_have_transactions(const struct copy *copy, struct bytes batches)
{
    while (batches.count > 0) {
        const struct batch_header header = batch_header_of(batches);
        if (batch_is_transactional(&header) || (copy->is_compacted && header.producer_id >= 0)) {
            return true;
        }
        batches = bytes_after(batches, header.bytes);
    }
    return false;
}

/* Verify the batches in the fetch response @message, and add them to copy->pending. No lock
 * needed. */
static enum pyr_err copy_accept(struct copy *copy,
                                const struct wire_message *message,
                                struct pyr_error *reterr)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    struct bytes_mut *pending = &copy->pending;
    struct batch_header last = {0};
    TRY(backup_check_batches(&copy->totals, message->payload, &copy->batch_end, &last, reterr));
    if (may_have_transactions(copy, message->payload)) {
        copy->has_transactions = true;
    }
    if (message->payload.count > 0) {
        uint8_t *grown = realloc(pending->data, pending->count + message->payload.count);
        ASSERT(grown);
        memcpy(grown + pending->count, message->payload.data, message->payload.count);
        pending->data = grown;
        pending->count += message->payload.count;
    }
    int64_t next = MAX(response->offset_next, copy->batch_end);
    if (next > copy->fetch.offset) {
        copy->fetch.offset = next;
        copy->fetch.epoch = next == copy->batch_end ? last.epoch : 0;
        copy->fetch.cleaned_to = response->cleaned_to;
    }
    /* Compaction may have removed a record in favor of one that was appended during this backup. So
     * keep reading a compacted log until one response reaches its current last stable offset. */
    if (!copy->has_target || copy->is_compacted) {
        copy->has_target = true;
        copy->target = response->offset_committed;
        copy->log_end = response->offset_end;
    }
    copy->log_start = MIN(response->offset_start, copy->fetch.offset);
    return PYR_OK;
}

static enum pyr_err copy_step(struct creation *creation,
                              struct copy *copy,
                              struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    struct client_call call;
    (void)pthread_mutex_unlock(&backup->lock);
    enum pyr_err err = backup_fetch(backup, copy->partition, copy->fetch, &call, reterr);
    struct log_id log = client_partition_log(backup->client, copy->partition);
    if (err == PYR_ERR_NOT_FOUND || !log_id_equal(&log, &copy->row->log)) {
        err = err_set(reterr, PYR_ERR_NOT_FOUND, "the topic was deleted during the backup");
    } else if (err == PYR_OK) {
        err = copy_accept(copy, &call.response, reterr);
    }
    (void)pthread_mutex_lock(&backup->lock);
    if (err == PYR_ERR_OUT_OF_RANGE && call.response.kind == WIRE_FETCH_RESPONSE) {
        err = copy_out_of_range(backup, copy, &call.response.as.fetch_response, reterr);
    }
    backup->totals.bytes += call.response.payload.count; /* For the progress bar. */
    client_call_release(backup->client, &call);
    return err;
}

/* Warn that an open transaction has kept @copy from reaching the partition's high watermark. */
static void warn_held_back(struct backup *backup, const struct copy *copy)
{
    struct pyr_error warning;
    err_fill(&warning, PYR_ERR_BUSY,
             "%s-%" PRIu32 ": stopped at an open transaction; offsets %" PRId64 " to %" PRId64
             " are not backed up yet; see pyralog txn list",
             copy->topic, copy->row->number, copy->fetch.offset, copy->goal - 1);
    backup_warn(backup, &warning, false);
}

static enum pyr_err copy_to_stable_offset(struct creation *creation,
                                          struct copy *copy,
                                          struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    uint64_t deadline_ns = client_deadline_ns(backup->client, 0);

    copy->has_target = false;
    while (!copy->has_target || copy->fetch.offset < copy->target) {
        int64_t before = copy->fetch.offset;
        if (io_now_mono_ns(backup->io) > deadline_ns) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out fetching offset %" PRId64, before);
        }
        if (creation->error.code != PYR_OK) {
            return err_set(reterr, PYR_ERR_CLOSED,
                           "stopped because another partition could not be copied");
        }
        TRY(copy_step(creation, copy, reterr));
        if (copy->pending.count >= (size_t)backup->options.file_bytes) {
            TRY(copy_flush(creation, copy, reterr));
        }
        if (copy->fetch.offset > before) {
            deadline_ns = client_deadline_ns(backup->client, 0);
        }
        bool is_waiting = copy->fetch.offset == before && before < copy->log_end;
        backup_advance(backup, is_waiting ? BACKUP_WAITING : BACKUP_COPYING, copy->topic, 0);
    }
    return PYR_OK;
}

/* Wait for open transactions to end, and copy up to copy->goal. An open transaction may hide later,
 * committed output of a stream job whose input offsets are already in the backup. */
static enum pyr_err await_transactions(struct creation *creation,
                                       struct copy *copy,
                                       struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    for (int attempt = 0;
         copy->fetch.offset < copy->goal && io_now_mono_ns(backup->io) < creation->txn_deadline_ns;
         attempt++) {
        if (attempt > 0) {
            (void)pthread_mutex_unlock(&backup->lock);
            engine_sleep(backup->client, TXN_POLL_MS);
            (void)pthread_mutex_lock(&backup->lock);
        }
        TRY(copy_to_stable_offset(creation, copy, reterr));
    }
    if (copy->fetch.offset < copy->goal) {
        warn_held_back(backup, copy);
        creation->search.offsets_may_be_ahead = true;
    }
    return PYR_OK;
}

enum pyr_err backup_copy_partition(struct creation *creation,
                                   struct copy *copy,
                                   struct pyr_error *reterr)
{
    struct backup *backup = creation->backup;
    size_t file_bytes = (size_t)backup->options.file_bytes;

    copy->batch_end = manifest_number(copy->entry, "end");
    copy->fetch = (struct wire_fetch){
        .offset = copy->batch_end,
        .epoch = (int32_t)manifest_number(copy->entry, "epoch"),
        .cleaned_to = copy->batch_end > 0 ? manifest_number(copy->entry, "cleaned_to") : INT64_MAX,
        .bytes_max = file_bytes < READ_BYTES_MAX ? (uint32_t)file_bytes : READ_BYTES_MAX};
    if (copy->fetch.epoch == 0 && copy->batch_end == manifest_number(copy->entry, "start")) {
        /* The previous backup ended at the log start offset, which may lie inside a batch. */
        copy->batch_end = 0;
    }
    TRY(copy_to_stable_offset(creation, copy, reterr));
    if (copy->goal < 0) {
        copy->goal = copy->log_end;
    }
    TRY(await_transactions(creation, copy, reterr));
    backup_advance(backup, BACKUP_COPYING, copy->topic, 1);
    return copy_flush(creation, copy, reterr);
}
