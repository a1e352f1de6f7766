/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds a table as of an earlier version (a log offset), by replaying its log up to that offset.
 *
 * Compaction may have dropped a record that the version needs, because its key was written again
 * after the version. The rebuild therefore succeeds only if the replayed offsets have no gaps, or
 * if compaction has not gone past the version. Compaction's progress before the table was opened is
 * unknown, so it is assumed to have reached the offset at which the log ended at that time.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/replay.h"

/* Progress of the replay. */
struct replay {
    int64_t version;    /* Replay stops at this version. */
    int64_t offset_end; /* End offset of the records replayed so far. */
    bool is_gapless;    /* The records replayed so far have consecutive offsets. */
};

static void check_for_gaps(struct replay *replay, struct bytes batches)
{
    size_t taken = 0;
    int64_t at = replay->offset_end;
    while (taken < batches.count && at < replay->version) {
        struct batch_header header;
        struct bytes rest = {batches.data + taken, batches.count - taken};
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK); /* The reader has validated the batch. */
        replay->is_gapless = replay->is_gapless && header.base_offset == at &&
                             header.record_count == header.last_offset_delta + 1;
        taken += header.bytes;
        at = batch_offset_end(&header);
    }
}

static enum pyr_err replay_log(struct pyr_kv *kv, struct replay *replay, struct pyr_error *reterr)
{
    struct pyr_reader *reader = NULL;
    enum pyr_err err = pyr_reader_open(kv->log, replay->offset_end, &reader, reterr);
    while (err == PYR_OK && replay->offset_end < replay->version) {
        const void *data = NULL;
        size_t bytes = 0;
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
        if (err == PYR_OK) {
            struct bytes batches = {data, bytes};
            check_for_gaps(replay, batches);
            err = kv_engine_replay(&kv->engine, batches, replay->version, &replay->offset_end,
                                   reterr);
        }
    }
    pyr_reader_close(reader);
    /* A read timeout means that the reader reached the end of the log. */
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

/* Fail if compaction may have removed a record that the requested version needs. */
static enum pyr_err check_not_compacted(const struct pyr_kv *kv,
                                        const struct replay *replay,
                                        struct pyr_error *reterr)
{
    store_lock(kv->log->store);
    int64_t thinned_to = kv->log->partition->thinned_to;
    store_unlock(kv->log->store);
    int64_t opened_at = kv->opened_at;
    if (replay->is_gapless || (replay->version >= thinned_to && replay->version >= opened_at)) {
        return PYR_OK;
    }
    return err_set(
        reterr, PYR_ERR_OUT_OF_RANGE,
        "the log has been compacted, so the table can no longer be rebuilt as of version %" PRId64,
        replay->version);
}

/* Check that the log still starts at offset 0, and that the requested version of the key-value
 * table (a log offset) lies within the log. */
static enum pyr_err check_version_range(struct pyr_kv *kv,
                                        struct replay *replay,
                                        struct pyr_error *reterr)
{
    store_lock(kv->log->store);
    replay->offset_end = kv->log->partition->offset_start;
    store_unlock(kv->log->store);
    int64_t visible_end = kv_table_visible_end(kv->table);
    if (replay->offset_end == 0 && replay->version >= 0 && replay->version <= visible_end) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "cannot open the table as of version %" PRId64
                   ": all records below that offset are needed, but the log has offsets %" PRId64
                   " to %" PRId64,
                   replay->version, replay->offset_end, visible_end);
}

enum pyr_err pyr_kv_open_as_of(struct pyr_kv *kv,
                               int64_t version,
                               const struct pyr_kv_options *options,
                               struct pyr_kv **ret_view,
                               struct pyr_error *reterr)
{
    if (kv->served) {
        return err_set(
            reterr, PYR_ERR_UNSUPPORTED,
            "a served table has no historical views; read its topic with a consumer instead");
    }
    struct io *io = kv->log->store->io;
    struct pyr_kv_options defaults;
    pyr_kv_options_init(&defaults);
    const struct pyr_kv_options *effective = options ? options : &defaults;
    const struct kv_table_options table_options = {.io = io,
                                                   .seed = io_random_seed(io),
                                                   .bytes_max = effective->memory_max_size,
                                                   .is_ordered = effective->is_ordered};
    struct replay replay = {.version = version, .is_gapless = true};
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK) {
        err = check_version_range(kv, &replay, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct pyr_kv *view = io_alloc(io, sizeof *view, _Alignof(struct pyr_kv));
    if (!view) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a table");
    }
    view->log = kv->log;
    view->is_historical = true;
    io_mutex_init(&view->lock, io, USAGE_SITE_TABLE);
    (void)pthread_mutex_init(&view->snapshot_lock, NULL);
    err = kv_engine_init(&view->engine, &table_options, effective->indexes, effective->index_count,
                         reterr);
    view->table = view->engine.table;
    if (err == PYR_OK) {
        err = replay_log(view, &replay, reterr);
    }
    if (err == PYR_OK) {
        err = check_not_compacted(kv, &replay, reterr);
    }
    if (err != PYR_OK) {
        pyr_kv_close(view);
        return err;
    }
    view->offset_end = replay.offset_end;
    *ret_view = view;
    return PYR_OK;
}
