/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches a served table with a consumer of all its partitions. The consumer follows failovers, and
 * fails if compaction has purged a tombstone that it has not read.
 *
 * The watch reads committed data until it has caught up with a partition. It then reads unfiltered,
 * which includes uncommitted records and transaction markers, so that an open Kafka transaction
 * does not stop it. It holds back the changes that must wait for a transaction to end (held.h). Its
 * resume position is the oldest held change, so a resumed watch misses none.
 *
 * If the held changes exceed their limit, or compaction may have removed their marker, the watch
 * reads committed data again from its position, and skips the changes that it has returned.
 *
 * A watch may start from a snapshot in which transactions were open. It then first replays the log,
 * unfiltered, from the start of those transactions to the snapshot's end. It returns nothing
 * meanwhile, and ends up holding back the writes of those transactions. If the replay fails, the
 * watch returns all changes from that start instead.
 */
#include <inttypes.h>

#include "base/time_units.h"
#include "client/consumer/internal.h"
#include "client/table/held.h"
#include "client/table/served.h"
#include "io/io.h"

struct watched_partition {
    struct held_changes held; /* The changes that wait for a transaction to end. */
    /* Every change below this offset has been read. It was then returned to the application,
     * dropped as aborted, or put into `held`. */
    int64_t read_end;
    /* After falling back to reading only committed data, the watch must reach this offset before it
     * reads uncommitted records again. */
    int64_t filtered_end;
    /* The partition is being read with uncommitted records and transaction markers included. */
    bool is_unfiltered;
    /* The watch started from a snapshot in which transactions were open, and is still rereading the
     * log to collect the writes of those transactions. */
    bool is_replaying;
    /* The snapshot of the table that the application already has. The watch returns the changes
     * since then. */
    struct served_snapshot snapshot;
    /* The partition's leader epoch when the watch began to reread the transactions that were open
     * in `snapshot`; -1 if it does not reread them. */
    int32_t epoch;
};

struct served_watch {
    struct served_table *table;
    struct pyr_consumer *consumer;
    int64_t *positions;     /* The caller's array of resume positions, one for each partition. */
    struct pyr_batch batch; /* The records that the watch's consumer returned from its last poll. */
    uint32_t started_count; /* The partitions whose start position has been applied. */
    size_t returned;        /* The number of records of `batch` that have been processed. */
    /* The change that was last removed from the held-back changes. It stays allocated, because the
     * application may still be using it. */
    struct held_change *change;
    /* How much more memory the watch may use for changes that it holds back until their transaction
     * ends. */
    size_t held_bytes_left;
    /* The request that checks, at the end of a replay, whether its partition was left intact. */
    struct client_call check;
    bool is_checking;        /* `check` was started, and its result is not handled yet. */
    bool is_check_in_flight; /* Guarded by the consumer's lock. */
    struct watched_partition partitions[];
};

static struct client_reader *reader_of(const struct served_watch *watch, uint32_t partition)
{
    ASSERT(watch->consumer->sources[partition].number == partition);
    return watch->consumer->sources[partition].reader;
}

/* Return the leader epoch of @partition from the response in @call, and release that. Return -1
 * instead if the request has failed, or if the leader may have compacted records of the
 * transactions that were open when the watch's snapshot was taken. The watch cannot reread those
 * transactions then, because a compacted record no longer shows which transaction wrote it. */
static int32_t uncompacted_epoch(const struct served_watch *watch,
                                 uint32_t partition,
                                 struct client_call *call)
{
    const struct wire_table_stat_response *stat = &call->response.as.table_stat_response;
    bool has_stat = call->error.code == PYR_OK && call->response.kind == WIRE_TABLE_STAT_RESPONSE;
    bool is_intact = has_stat && stat->compacted_end <= watch->partitions[partition].snapshot.start;
    int32_t epoch = is_intact ? stat->epoch : -1;

    client_call_release(watch->table->client->client, call);
    return epoch;
}

static void check_done(struct client_call *call)
{
    struct served_watch *watch = call->ctx;
    struct pyr_consumer *consumer = watch->consumer;

    (void)pthread_mutex_lock(&consumer->lock);
    watch->is_check_in_flight = false;
    consumer_notify_locked(consumer);
    (void)pthread_mutex_unlock(&consumer->lock);
}

/* Ask the leader of @partition for what uncompacted_epoch() needs. */
static void check_start(struct served_watch *watch, uint32_t partition)
{
    struct client *client = watch->table->client->client;
    struct wire_message message = served_stat_request(watch->table, partition, PYR_LEVEL_LEADER);
    ASSERT(!watch->is_checking);

    watch->is_checking = true;
    if (served_call_init(watch->table, partition, &watch->check, nullptr) != PYR_OK) {
        return;
    }
    watch->check.done = check_done;
    watch->check.ctx = watch;
    watch->is_check_in_flight = true;
    if (client_call_start(client, &watch->check, &message, nullptr, nullptr) != PYR_OK) {
        watch->is_check_in_flight = false;
    }
}

/* Wait until the check has ended, and return false if @deadline_ns passes first. */
static bool check_wait(struct served_watch *watch, uint64_t deadline_ns)
{
    struct pyr_consumer *consumer = watch->consumer;

    for (;;) {
        (void)pthread_mutex_lock(&consumer->lock);
        bool is_in_flight = watch->is_check_in_flight;
        uint64_t seen = consumer->event_count;
        (void)pthread_mutex_unlock(&consumer->lock);

        if (!is_in_flight) {
            watch->is_checking = false;
            return true;
        }
        if (!consumer_wait(consumer, &consumer->poll_notifier, seen, IO_TIME_NEVER, deadline_ns)) {
            return false;
        }
    }
}

/* Start @partition at its position, which the consumer has looked up. PYR_ERR_TIMEOUT: call
 * again. */
static enum pyr_err partition_start(struct served_watch *watch,
                                    uint32_t partition,
                                    uint64_t deadline_ns,
                                    struct pyr_error *reterr)
{
    struct watched_partition *state = &watch->partitions[partition];

    if (watch->positions[partition] == PYR_READ_END) {
        watch->positions[partition] = client_reader_offset(reader_of(watch, partition));
    }
    state->snapshot = served_snapshot_decode(watch->positions[partition]);
    int64_t start = state->snapshot.start;
    state->epoch = -1;
    bool has_open_transactions = start < state->snapshot.end;
    if (has_open_transactions) {
        if (!watch->is_checking) {
            check_start(watch, partition);
        }
        if (!check_wait(watch, deadline_ns)) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out opening the watch");
        }
        state->epoch = uncompacted_epoch(watch, partition, &watch->check);
    }
    if (state->epoch >= 0) {
        state->is_replaying = true;
        state->is_unfiltered = true;
        state->read_end = start;
        client_reader_set_unfiltered(reader_of(watch, partition), true, start);
    }
    return PYR_OK;
}

/* Finish opening @watch, unless that is done. After an error, the next call continues. */
static enum pyr_err watch_start(struct served_watch *watch,
                                int64_t timeout_ms,
                                struct pyr_error *reterr)
{
    struct pyr_consumer *consumer = watch->consumer;
    uint32_t count = watch->table->partition_count;
    if (watch->started_count == count) {
        return PYR_OK;
    }
    TRY(api_check_fork(consumer->client, reterr));
    uint64_t deadline_ns = api_deadline_ns(consumer->client, timeout_ms);

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        source->is_awaited = !client_reader_is_resolved(source->reader); /* Repeat a failed one. */
    }
    TRY(assignments_wait(consumer, &consumer->poll_notifier, deadline_ns, reterr));
    if (consumer->source_count != count) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "table '%s' was deleted", watch->table->name);
    }
    for (; watch->started_count < count; watch->started_count++) {
        TRY(partition_start(watch, watch->started_count, deadline_ns, reterr));
    }
    return PYR_OK;
}

/* Assign all partitions to the consumer of @watch, without waiting. */
static enum pyr_err partitions_assign(struct served_watch *watch, struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < watch->table->partition_count; index++) {
        int64_t start = served_snapshot_decode(watch->positions[index]).start;
        watch->consumer->needs_tombstones = start != PYR_READ_FIRST;
        enum pyr_err err = pyr_consumer_assign(watch->consumer, watch->table->name, (int32_t)index,
                                               start, 0, reterr);
        TRY(err == PYR_ERR_TIMEOUT ? PYR_OK : err);
    }
    return PYR_OK;
}

enum pyr_err served_watch_open(struct served_table *table,
                               int64_t *positions,
                               struct served_watch **ret_watch,
                               struct pyr_error *reterr)
{
    struct served_watch *watch = io_alloc(
        table->client->io, sizeof *watch + (table->partition_count * sizeof *watch->partitions),
        alignof(struct served_watch));
    if (!watch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a watch");
    }
    watch->table = table;
    watch->positions = positions;
    watch->held_bytes_left = CLIENT_WATCH_BYTES_MAX;
    struct pyr_consumer_options options = {.level = table->level};
    enum pyr_err err = pyr_consumer_open(table->client, &options, &watch->consumer, reterr);
    if (err == PYR_OK) {
        err = partitions_assign(watch, reterr);
    }
    if (err == PYR_OK && !table->is_polled) {
        err = watch_start(watch, client_wait_ms(table->client->client, table->timeout_ms), reterr);
    }
    if (err != PYR_OK) {
        served_watch_close(watch);
        return err;
    }
    *ret_watch = watch;
    return PYR_OK;
}

void served_watch_set_budget(struct served_watch *watch, const struct reader_budget *budget)
{
    watch->consumer->budget = *budget;
    /* The changes that are held back until their transaction ends do not count against @budget, but
     * have their own limit. If they could use up @budget, the watch could never read the commit or
     * abort marker that releases them. */
    watch->held_bytes_left = CLIENT_NODE_WATCH_BYTES_MAX;
}

enum pyr_err served_watch_descriptor(struct served_watch *watch,
                                     int *ret_fd,
                                     struct pyr_error *reterr)
{
    return pyr_consumer_descriptor(watch->consumer, ret_fd, reterr);
}

void served_watch_close(struct served_watch *watch)
{
    if (watch) {
        if (watch->is_checking) {
            client_call_cancel(watch->table->client->client, &watch->check);
            (void)check_wait(watch, IO_TIME_NEVER);
            client_call_release(watch->table->client->client, &watch->check);
        }
        IGNORE_ERROR(pyr_consumer_close(watch->consumer, nullptr), "it has nothing to commit");
        for (uint32_t index = 0; index < watch->table->partition_count; index++) {
            held_deinit(&watch->partitions[index].held, watch->table->client->io);
        }
        io_free(watch->table->client->io, watch->change);
        io_free(watch->table->client->io, watch);
    }
}

/* -- Reading -- */

static struct held_change *oldest_held(const struct watched_partition *state)
{
    return LIST_FRONT(&state->held.order, struct held_change, order_link);
}

static int64_t position_of(const struct watched_partition *state)
{
    const struct held_change *oldest = oldest_held(state);
    return oldest ? oldest->record.offset : state->read_end;
}

/* Remove @change from the changes that @watch is holding back. Its memory stays valid until the
 * next call of this function. */
static void change_take(struct served_watch *watch, struct held_change *change)
{
    held_remove(change);
    watch->held_bytes_left += change->bytes;
    io_free(watch->table->client->io, watch->change);
    watch->change = change;
}

/* Drop the held-back changes below @offset. They are no longer needed, because the watch now reads
 * only committed data and has reached @offset. Return the offset of the last change dropped. Return
 * -1 if none was dropped, or if the application's snapshot already includes that change. */
static int64_t drop_held(struct served_watch *watch,
                         struct watched_partition *state,
                         int64_t offset)
{
    int64_t last = -1;
    for (struct held_change *change = oldest_held(state); change && change->record.offset < offset;
         change = oldest_held(state)) {
        last = change->is_seen ? -1 : change->record.offset;
        change_take(watch, change);
    }
    return last;
}

/* Stop reading uncommitted records from @partition. Discard the current batch, and read only
 * committed data, starting at the oldest change that has not been returned. */
static void fall_back(struct served_watch *watch, uint32_t partition)
{
    struct watched_partition *state = &watch->partitions[partition];

    if (state->is_replaying) {
        (void)drop_held(watch, state, INT64_MAX);
        state->read_end = state->snapshot.start;
    }
    state->is_replaying = false;
    state->is_unfiltered = false;
    state->filtered_end = state->read_end + 1;
    client_reader_set_unfiltered(reader_of(watch, partition), false, position_of(state));
    watch->returned = watch->batch.record_count;
    watch->batch.is_partition_end = false;
}

/* Process @record, the next record of the current batch. Return true if it must be returned to the
 * application now. Return false if it was skipped, was held back until a transaction ends, or was a
 * transaction marker. */
static bool record_accept(struct served_watch *watch, const struct pyr_record *record)
{
    uint32_t partition = watch->batch.partition;
    struct watched_partition *state = &watch->partitions[partition];
    const struct reader_batch *batch = client_reader_batch(reader_of(watch, partition));
    bool follows_gap = record->offset > state->read_end;
    bool awaits_marker = oldest_held(state) || state->is_replaying;
    bool is_next = false;

    if (!state->is_unfiltered) {
        bool was_held = drop_held(watch, state, record->offset + 1) == record->offset;
        is_next = was_held || record->offset >= state->read_end;
    } else if (follows_gap && awaits_marker) {
        /* The offsets have a gap, so compaction may have removed a transaction marker that the
         * watch is waiting for. Go back to reading only committed data. */
        fall_back(watch, partition);
        return false;
    } else if (batch->is_marker) {
        held_resolve(&state->held, &batch->marker);
    } else if (batch->producer_id >= 0 || held_has_key(&state->held, record)) {
        size_t bytes = held_add(&state->held, watch->table->client->io, record, batch->producer_id,
                                watch->held_bytes_left);
        if (bytes == 0) {
            fall_back(watch, partition);
            return false;
        }
        watch->held_bytes_left -= bytes;
    } else {
        is_next = !state->is_replaying;
    }
    state->read_end = MAX(state->read_end, record->offset + 1);
    return is_next;
}

/* Update the resume position. A watch that started from a snapshot keeps that position until it has
 * read past the snapshot's end, or has switched to reading only committed data. */
static void position_update(struct served_watch *watch, uint32_t partition)
{
    const struct watched_partition *state = &watch->partitions[partition];

    if (!state->is_unfiltered || state->read_end > state->snapshot.end) {
        watch->positions[partition] = position_of(state);
    }
}

/* End the replay of the current batch's partition, once its check has ended. */
static enum pyr_err replay_finish(struct served_watch *watch,
                                  int64_t timeout_ms,
                                  struct pyr_error *reterr)
{
    uint32_t partition = watch->batch.partition;
    struct watched_partition *state = &watch->partitions[partition];

    if (!check_wait(watch, api_deadline_ns(watch->table->client, timeout_ms))) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "timed out waiting for records");
    }
    if (uncompacted_epoch(watch, partition, &watch->check) == state->epoch) {
        held_mark_seen(&state->held);
        state->is_replaying = false;
    } else {
        fall_back(watch, partition);
    }
    position_update(watch, partition);
    return PYR_OK;
}

/* Return the next change for the application, or NULL when the current batch is used up or a replay
 * awaits its check. The change is either a record of that batch, or an earlier record that was held
 * back until a transaction ended in that batch. */
static const struct pyr_record *batch_next_change(struct served_watch *watch)
{
    struct watched_partition *state = &watch->partitions[watch->batch.partition];
    const struct pyr_record *next = nullptr;

    while (!next && !watch->is_checking) {
        struct held_change *ready = LIST_FRONT(&state->held.ready, struct held_change, link);
        if (ready) {
            change_take(watch, ready);
            bool is_hidden = ready->is_aborted || ready->is_seen || state->is_replaying;
            next = is_hidden ? nullptr : &ready->record;
        } else if (state->is_replaying && state->read_end >= state->snapshot.end) {
            check_start(watch, watch->batch.partition);
        } else if (watch->returned < watch->batch.record_count) {
            const struct pyr_record *record = &watch->batch.records[watch->returned++];
            next = record_accept(watch, record) ? record : nullptr;
        } else {
            break;
        }
        position_update(watch, watch->batch.partition);
    }
    return next;
}

/* Call when the current batch is used up. If the watch has now read all committed data of the
 * batch's partition, make it read uncommitted records and transaction markers too. An open
 * transaction then does not block it. */
static void batch_finish(struct served_watch *watch)
{
    const struct pyr_batch *batch = &watch->batch;
    struct watched_partition *state = &watch->partitions[batch->partition];

    if (batch->is_partition_end && !state->is_unfiltered &&
        batch->offset_next >= state->filtered_end) {
        (void)drop_held(watch, state, batch->offset_next);
        state->is_unfiltered = true;
        state->read_end = batch->offset_next;
        client_reader_set_unfiltered(reader_of(watch, batch->partition), true, state->read_end);
    }
}

/* Poll the consumer for the next batch of changes, once the current batch is used up. */
static enum pyr_err batch_poll(struct served_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_error *reterr)
{
    struct pyr_batch *batch = &watch->batch;
    struct client_call unused;

    /* Fail for good if the table was deleted and created again. The consumer would continue in the
     * new topic, whose offsets are unrelated. */
    TRY(served_call_init(watch->table, 0, &unused, reterr));
    if (batch->gap != PYR_GAP_NONE) {
        return err_set(
            reterr, PYR_ERR_OUT_OF_RANGE,
            "the watch of table '%s' cannot continue at version %" PRId64 " of partition %" PRIu32
            ": that version is not in the log; read the table again, and watch from there",
            batch->topic, watch->positions[batch->partition], batch->partition);
    }
    batch_finish(watch);
    TRY(pyr_consumer_poll(watch->consumer, timeout_ms, batch, reterr));
    watch->returned = 0;
    return PYR_OK;
}

enum pyr_err served_watch_next(struct served_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               uint32_t *ret_partition,
                               struct pyr_error *reterr)
{
    struct io *io = watch->table->client->io;
    uint64_t start_ns = timeout_ms > 0 ? io_now_mono_ns(io) : 0;
    TRY(watch_start(watch, timeout_ms, reterr));
    const struct pyr_record *change = batch_next_change(watch);

    while (!change) {
        int64_t elapsed_ms = (int64_t)((io_now_mono_ns(io) - start_ns) / NS_PER_MS);
        int64_t wait_ms = timeout_ms;
        if (timeout_ms > 0) {
            wait_ms = MAX(timeout_ms - elapsed_ms, 0);
        }
        if (watch->is_checking) {
            TRY(replay_finish(watch, wait_ms, reterr));
        } else {
            TRY(batch_poll(watch, wait_ms, reterr));
        }
        change = batch_next_change(watch);
    }
    *ret_change = *change;
    *ret_partition = watch->batch.partition;
    served_observe(watch->table, *ret_partition, watch->partitions[*ret_partition].read_end);
    return PYR_OK;
}
