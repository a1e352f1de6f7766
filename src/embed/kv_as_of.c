/* SPDX-License-Identifier: Apache-2.0 */
/*
 * embed/kv_as_of - a table as it was: its log folded again, up to a version.
 *
 * That is right as long as the log still has what was the newest of each key then. It has where no
 * record is missing, which the offsets tell. Where compaction has dropped some, it has if all that
 * compactions have looked at is below that version: how far those went that were before this start
 * is not known, but not past where the log ended then.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/replay.h"

/* How far a fold is. */
struct past {
    int64_t version;    /* It ends here. */
    int64_t offset_end; /* Of what was folded. */
    bool is_whole;      /* No record was missing. */
};

/* Look for records that are missing in the batches of @run. */
static void look_for_gaps(struct past *past, struct bytes run)
{
    ASSERT(run.count > 0);
    size_t taken = 0;
    int64_t at = past->offset_end;
    while (taken < run.count && at < past->version) {
        struct batch_header header;
        struct bytes rest = {run.data + taken, run.count - taken};
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK); /* The reader has checked it. */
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
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err; /* The time-out is the log's end. */
}

/* Refuse a fold from which something may be missing. */
static enum pyr_err past_check(const struct pyr_kv *kv,
                               const struct past *past,
                               struct pyr_error *reterr)
{
    ASSERT(past->version >= 0);
    store_lock(kv->log->store);
    int64_t thinned_to = kv->log->partition->thinned_to;
    store_unlock(kv->log->store);
    int64_t opened_at = kv->opened_at;
    if (past->is_whole || (past->version >= thinned_to && past->version >= opened_at)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "the log was compacted: it no longer has the table of version %" PRId64,
                   past->version);
}

/* Begin at the log's start, if that is the table's, too, and not past the end. */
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
                   "version %" PRId64 ": the log has %" PRId64 " to %" PRId64, past->version,
                   past->offset_end, shown);
}

enum pyr_err pyr_kv_open_past(struct pyr_kv *kv,
                              int64_t version,
                              const struct pyr_kv_options *options,
                              struct pyr_kv **ret_past,
                              struct pyr_error *reterr)
{
    ASSERT(kv->log);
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
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a table");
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
