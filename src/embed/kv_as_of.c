/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds a table as of an earlier version (a log offset), by replaying its log up to that offset.
 *
 * Compaction may have dropped a record that the version needs, because its key was written again
 * after the version. The rebuild therefore succeeds only if the replayed offsets have no gaps, or
 * if compaction has not gone past the version. Compaction's progress before the table was opened is
 * unknown, so it is assumed to have reached the offset at which the log ended at that time.
 *
 * A view of a served table is an embedded table without a log. The client fetches the records from
 * the leader, and then asks the same leader how far it has compacted.
 * Like a replica, it applies a Kafka transaction at its marker.
 */
#include <inttypes.h>

#include "base/reserved.h"
#include "client/consumer/fetcher.h"
#include "embed/kv.h"
#include "io/memory.h"
#include "kv/pending.h"
#include "kv/replay.h"

/* Progress of the replay. */
struct replay {
    uint32_t partition;
    int64_t version;    /* Replay stops at this version. */
    int64_t offset_end; /* End offset of the records replayed so far. */
    bool is_gapless;    /* The records replayed so far have consecutive offsets. */
};

/* The state of the log that is replayed. */
struct source_log {
    int64_t start;
    int64_t visible_end;
    int64_t compacted_end; /* Compaction has not gone beyond this version. */
    int32_t epoch;
};

/* Hold back the records of the transactional @batch. */
static enum pyr_err hold_batch(struct kv_engine *engine,
                               struct bytes batch,
                               struct pyr_error *reterr)
{
    const struct batch_header header = batch_header_of(batch);
    const struct table_position start = {header.base_offset, header.base_offset};
    struct kv_replay records;
    struct record_view record;
    enum pyr_err err = PYR_OK;
    int64_t end = 0;

    kv_replay_begin(&records, engine->io, batch, header.base_offset);
    while (err == PYR_OK && kv_replay_next(&records, &record)) {
        err = kv_pending_add(engine, header.producer_id, start, &record, record.offset, reterr);
    }
    enum pyr_err end_err = kv_replay_end(&records, &end, err == PYR_OK ? reterr : nullptr);
    return err == PYR_OK ? end_err : err;
}

/* Replay @batch, which is a marker or has records of a transaction. */
static enum pyr_err replay_transactional(struct kv_engine *engine,
                                         struct replay *replay,
                                         struct bytes batch,
                                         struct pyr_error *reterr)
{
    struct batch_header header;
    struct marker marker;

    TRY(batch_read_verified(batch, &header, reterr));
    if (marker_read(batch, &header, &marker)) {
        struct kv_marker progress = {.producer_id = marker.producer_id,
                                     .version = header.base_offset,
                                     .is_commit = marker.is_commit};
        while (!progress.is_done) {
            TRY(kv_pending_resolve_next(engine, &progress, reterr));
        }
    } else {
        TRY(hold_batch(engine, batch, reterr));
    }
    replay->offset_end = MIN(batch_offset_end(&header), replay->version);
    kv_engine_publish(engine, replay->offset_end);
    kv_engine_prune(engine);
    return PYR_OK;
}

/* Skip the offsets below @offset that compaction has removed. Fail if the marker of a transaction
 * that the replay has begun may be among them. */
static enum pyr_err replay_skip_to(const struct kv_engine *engine,
                                   struct replay *replay,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    const struct table_position end = {replay->offset_end, replay->offset_end};

    if (MIN(offset, replay->version) <= end.version) {
        return PYR_OK;
    }
    if (kv_pending_stable(engine, end).version < end.version) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the table's log was compacted while a historical view was read; retry");
    }
    replay->is_gapless = false;
    replay->offset_end = MIN(offset, replay->version);
    return PYR_OK;
}

static enum pyr_err replay_batches(struct pyr_kv *view,
                                   struct replay *replay,
                                   struct bytes batches,
                                   struct pyr_error *reterr)
{
    struct batch_iter iter = {.rest = batches};
    int64_t at = replay->offset_end;
    while (at < replay->version && batch_iter_next(&iter)) {
        replay->is_gapless = replay->is_gapless && iter.header.base_offset == at &&
                             iter.header.record_count - 1 == iter.header.last_offset_delta;
        at = batch_offset_end(&iter.header);
    }
    return kv_engine_replay(&view->engine, batches, replay->version, &replay->offset_end, reterr);
}

static enum pyr_err replay_into_view(struct pyr_kv *view,
                                     struct replay *replay,
                                     struct pyr_error *reterr)
{
    struct pyr_reader *reader = nullptr;
    enum pyr_err err = pyr_reader_open(view->log, 0, &reader, reterr);
    while (err == PYR_OK && replay->offset_end < replay->version) {
        const void *data = nullptr;
        size_t bytes = 0;
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
        if (err == PYR_OK) {
            err = replay_batches(view, replay, (struct bytes){data, bytes}, reterr);
        }
    }
    pyr_reader_close(reader);
    /* A read timeout means that the reader reached the end of the log. */
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

/* Like replay_batches, for the validated @batches of a fetch, which may have transactions. */
static enum pyr_err replay_fetched(struct pyr_kv *view,
                                   struct replay *replay,
                                   struct bytes batches,
                                   struct pyr_error *reterr)
{
    while (batches.count > 0) {
        const struct batch_header header = batch_header_of(batches);
        const struct bytes batch = {batches.data, header.bytes};
        if (header.base_offset >= replay->version) {
            break;
        }
        TRY(replay_skip_to(&view->engine, replay, header.base_offset, reterr));
        TRY(batch_is_transactional(&header)
                ? replay_transactional(&view->engine, replay, batch, reterr)
                : replay_batches(view, replay, batch, reterr));
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

static enum pyr_err replay_served(struct pyr_kv *view,
                                  struct replay *replay,
                                  struct pyr_error *reterr)
{
    const struct served_table *table = view->base->served;
    const struct client_reader_options options = {.partition =
                                                      table->partitions[replay->partition].route,
                                                  .offset_end = replay->version,
                                                  .reads_uncommitted = true};
    struct client_reader *reader = nullptr;
    enum pyr_err err = client_reader_open(table->client->client, &options, &reader, reterr);
    while (err == PYR_OK && client_reader_offset(reader) < replay->version) {
        struct bytes batches = {0};
        /* Each fetch ends with the client's timeout. */
        err = client_reader_batches(reader, UINT32_MAX, &batches, reterr);
        if (err == PYR_OK) {
            err = replay_fetched(view, replay, batches, reterr);
        }
    }
    client_reader_close(reader);
    if (err == PYR_OK) {
        err = replay_skip_to(&view->engine, replay, replay->version, reterr);
    }
    kv_pending_free(&view->engine);
    return err;
}

static enum pyr_err describe_log(const struct pyr_kv *kv,
                                 uint32_t partition,
                                 struct source_log *ret_state,
                                 struct pyr_error *reterr)
{
    if (kv->served) {
        struct wire_table_stat_response stat = {0};
        enum pyr_err err = served_stat(kv->served, partition, PYR_LEVEL_LEADER, &stat, reterr);
        *ret_state = (struct source_log){0, stat.version_end, stat.compacted_end, stat.epoch};
        return err;
    }
    store_lock(kv->log->store);
    int64_t thinned_to = kv->log->partition->cleaned.thinned_to;
    *ret_state = (struct source_log){.start = kv->log->partition->offset_start,
                                     .visible_end = kv_table_visible_end(kv->table),
                                     .compacted_end = MAX(thinned_to, kv->opened_at)};
    store_unlock(kv->log->store);
    return PYR_OK;
}

/* Extend @log, which ends at the oldest open transaction, to the high watermark. */
static enum pyr_err find_served_end(const struct served_table *table,
                                    uint32_t partition,
                                    struct source_log *log,
                                    struct pyr_error *reterr)
{
    struct client *client = table->client->client;
    return client_find_offset(client, table->partitions[partition].route,
                              client_position_for(CLIENT_POSITION_END, true), 0, &log->visible_end,
                              reterr);
}

/* Fill the empty @view. Fail if the log lacks a record that the requested version needs. */
static enum pyr_err view_fill(struct pyr_kv *view, struct replay *replay, struct pyr_error *reterr)
{
    struct source_log before;
    struct source_log after;
    TRY(describe_log(view->base, replay->partition, &before, reterr));
    if (view->base->served && replay->version > before.visible_end) {
        TRY(find_served_end(view->base->served, replay->partition, &before, reterr));
    }
    if (before.start != 0 || replay->version < 0 || replay->version > before.visible_end) {
        return err_set(
            reterr, PYR_ERR_OUT_OF_RANGE,
            "cannot open the table as of version %" PRId64
            ": all records below that offset are needed, but the log has offsets %" PRId64
            " to %" PRId64,
            replay->version, before.start, before.visible_end);
    }
    if (view->log) {
        TRY(replay_into_view(view, replay, reterr));
    } else {
        TRY(replay_served(view, replay, reterr));
    }
    TRY(describe_log(view->base, replay->partition, &after, reterr));
    if (replay->is_gapless && replay->offset_end >= replay->version) {
        return PYR_OK;
    }
    if (after.epoch != before.epoch) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the table's leader changed while a historical view was read; retry");
    }
    if (replay->version < after.compacted_end) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "the log has been compacted, so the table can no longer be rebuilt as of "
                       "version %" PRId64,
                       replay->version);
    }
    return PYR_OK;
}

enum pyr_err kv_view_create(struct io *io,
                            struct pyr_kv *base,
                            struct pyr_kv **ret_view,
                            struct pyr_error *reterr)
{
    struct pyr_kv *view = io_alloc(io, sizeof *view, alignof(struct pyr_kv));
    if (!view) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a table");
    }
    enum pyr_err err = base ? PYR_OK : fork_guard_create(&view->fork_mark, reterr);
    if (err != PYR_OK) {
        io_free(io, view);
        return err;
    }

    view->is_view = true;
    view->io = io;
    view->base = base;
    kv_add_child(base, KV_CHILD_VIEW);
    view->log = base ? base->log : nullptr;
    io_mutex_init(&view->lock, io, USAGE_SITE_TABLE);
    (void)pthread_mutex_init(&view->snapshot_lock, nullptr);
    *ret_view = view;
    return PYR_OK;
}

enum pyr_err kv_view_init_engine(struct pyr_kv *view,
                                 const struct pyr_kv_options *options,
                                 struct log_id log,
                                 struct pyr_error *reterr)
{
    uint64_t bytes_max = options->memory_bytes_max;
    const struct kv_table_options table_options = {
        .io = view->io,
        .seed = io_random_seed(view->io),
        .bytes_max = bytes_max > 0 ? bytes_max : KV_TABLE_BYTES_DEFAULT,
        .is_ordered = options->is_ordered,
        .is_loading = true,
        .log = log};
    enum pyr_err err = kv_engine_init(&view->engine, &table_options, options->indexes,
                                      options->index_count, reterr);
    view->table = view->engine.table;
    return err;
}

enum pyr_err pyr_kv_open_as_of(struct pyr_kv *kv,
                               uint32_t partition,
                               int64_t version,
                               const struct pyr_kv_options *options,
                               struct pyr_kv **ret_view,
                               struct pyr_error *reterr)
{
    TRY(kv_check_partition(kv, partition, reterr));
    if (kv->is_view) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "cannot open a historical view of another view; pass the table itself");
    }
    const struct pyr_kv_options defaults = {0};
    const struct pyr_kv_options *effective = options ? options : &defaults;
    TRY(RESERVED_CHECK(effective, reterr));
    version = kv->served ? served_snapshot_decode(version).end : version;
    struct replay replay = {.partition = partition, .version = version, .is_gapless = true};
    struct pyr_kv *view = nullptr;
    TRY(kv_view_create(kv_io(kv), kv, &view, reterr));
    ASSERT(view);
    struct log_id log = {0};
    if (!kv->served) {
        log = kv->engine.log;
    }
    uint64_t failures = io_failed_allocations(view->io);
    enum pyr_err err = kv_view_init_engine(view, effective, log, reterr);
    if (err == PYR_OK) {
        err = view_fill(view, &replay, reterr);
    }
    if (err == PYR_OK) {
        err = kv_engine_end_load(&view->engine, reterr);
    }
    if (err != PYR_OK) {
        err = kv_explain_no_memory(view->io, failures, err, reterr);
        IGNORE_ERROR(pyr_kv_close(view, nullptr), "a view has no writes");
        return err;
    }
    kv_engine_publish(&view->engine, version);
    view->offset_end = version;
    *ret_view = view;
    return PYR_OK;
}
