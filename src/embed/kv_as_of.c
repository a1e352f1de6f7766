/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds a table as of an earlier version, by replaying its log up to that version.
 *
 * This is correct only if the log still has the record that was newest for each key at that
 * version. That holds if there are no gaps in the offsets. If compaction has left gaps, it holds if
 * compaction has only processed offsets below the version. Compaction progress from before the
 * table was opened is unknown, so it is assumed to have reached the log's end at that time.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/replay.h"

/* Progress of the replay. */
struct past {
    int64_t version;    /* Replay stops at this version. */
    int64_t offset_end; /* End offset of the records replayed so far. */
    bool is_whole;      /* No gaps in the offsets so far. */
};

static void look_for_gaps(struct past *past, struct bytes run)
{
    ASSERT(run.count > 0);
    size_t taken = 0;
    int64_t at = past->offset_end;
    while (taken < run.count && at < past->version) {
        struct batch_header header;
        struct bytes rest = {run.data + taken, run.count - taken};
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK); /* The reader has validated the batch. */
        past->is_whole = past->is_whole && header.base_offset == at &&
                         header.record_count == header.last_offset_delta + 1;
        taken += header.bytes;
        at = batch_offset_end(&header);
    }
}

static enum pyr_err fold(struct pyr_kv *kv, struct past *past, struct pyr_error *reterr)
{
    ASSERT(kv->table);
    struct pyr_reader *reader = NULL;
    enum pyr_err err = pyr_reader_open(kv->log, past->offset_end, &reader, reterr);
    while (err == PYR_OK && past->offset_end < past->version) {
        const void *data = NULL;
        size_t bytes = 0;
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
        if (err == PYR_OK) {
            struct bytes run = {data, bytes};
            look_for_gaps(past, run);
            err = kv_table_replay_below(kv->table, run, past->version, &past->offset_end, reterr);
        }
    }
    pyr_reader_close(reader);
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err; /* A timeout means the end of the log. */
}

/* Fail if compaction may have removed a record that the requested version needs. */
static enum pyr_err past_check(const struct pyr_kv *kv,
                               const struct past *past,
                               struct pyr_error *reterr)
{
    store_lock(kv->log->store);
    int64_t thinned_to = kv->log->partition->thinned_to;
    store_unlock(kv->log->store);
    int64_t opened_at = kv->opened_at;
    if (past->is_whole || (past->version >= thinned_to && past->version >= opened_at)) {
        return PYR_OK;
    }
    return err_set(
        reterr, PYR_ERR_OUT_OF_RANGE,
        "the log has been compacted, so the table can no longer be rebuilt as of version %" PRId64,
        past->version);
}

/* Check that the log still starts at offset 0, and that the requested version exists. */
static enum pyr_err begin(struct pyr_kv *kv, struct past *past, struct pyr_error *reterr)
{
    store_lock(kv->log->store);
    past->offset_end = kv->log->partition->offset_start;
    store_unlock(kv->log->store);
    int64_t shown = kv_table_shown(kv->table);
    if (past->offset_end == 0 && past->version >= 0 && past->version <= shown) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "cannot open the table as of version %" PRId64
                   ": the log must start at 0 and include that version, but has offsets %" PRId64
                   " to %" PRId64,
                   past->version, past->offset_end, shown);
}

enum pyr_err pyr_kv_open_past(struct pyr_kv *kv,
                              int64_t version,
                              const struct pyr_kv_options *options,
                              struct pyr_kv **ret_past,
                              struct pyr_error *reterr)
{
    struct io *io = kv->log->store->io;
    struct pyr_kv_options defaults;
    pyr_kv_options_init(&defaults);
    const struct pyr_kv_options *given = options ? options : &defaults;
    const struct kv_table_options table_options = {.io = io,
                                                   .seed = io_random_seed(io),
                                                   .bytes_max = given->memory_max_size,
                                                   .is_ordered = given->is_ordered};
    struct past past = {.version = version, .is_whole = true};
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK) {
        err = begin(kv, &past, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct pyr_kv *made = io_alloc(io, sizeof *made, _Alignof(struct pyr_kv));
    if (!made) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a table");
    }
    made->log = kv->log;
    made->is_past = true;
    (void)pthread_mutex_init(&made->lock, NULL);
    (void)pthread_mutex_init(&made->save_lock, NULL);
    err = kv_table_create(&table_options, &made->table, reterr);
    if (err == PYR_OK) {
        err = fold(made, &past, reterr);
    }
    if (err == PYR_OK) {
        err = past_check(kv, &past, reterr);
    }
    if (err == PYR_OK) {
        made->offset_end = past.offset_end;
        err = kv_indexes_open(made, given, reterr);
    }
    if (err != PYR_OK) {
        pyr_kv_close(made);
        return err;
    }
    *ret_past = made;
    return PYR_OK;
}
