/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/fetch.h"

#include <inttypes.h>

#include "node/internal.h"
#include "node/service/backlog.h"
#include "node/service/client_memory.h"
#include "node/service/fetch_result.h"
#include "partition/replica/transactions.h"

/* How long a fetch waits for a repair, and how often it retries in that time. */
#define REPAIR_WAIT_NS UINT64_C(2000000000)

enum {
    REPAIR_RETRIES = 20,
    /* Maximum unfinished segment reads per shard; further fetches wait. This keeps the disk queue
     * to a few seconds of work, which bounds how long a new read or the closing of a replica must
     * wait. */
    SEGMENT_READS_MAX = 1024,
};

/* -- Completing -- */

void read_check_end(struct hosted_partition *hosted, struct read_check *check)
{
    if (check->read) {
        replica_read_end(hosted->replica, check->read);
        io_free(hosted->broker->io, check->read);
        check->read = nullptr;
    }
}

/* Return the last stable offset, both as clients see it and as a raw offset, which also counts the
 * log's internal entries. Both are -1 if it is unknown. */
static struct offset_pair stable_offset(const struct hosted_partition *hosted)
{
    struct offset_pair stable;

    return replica_stable_offset(hosted->replica, &stable) ? stable
                                                           : (struct offset_pair){-1, {-1}};
}

void fetch_complete(struct hosted_partition *hosted, struct fetch_op *fetch, enum status status)
{
    read_check_end(hosted, &fetch->check);
    if (fetch->remote_state) {
        hosted->broker->remote_log->end_fetch(fetch);
    }
    fetch->bounds = hosted_bounds(hosted);
    fetch->stable = replica_reported_stable_offset(hosted->replica);
    if (fetch->offset_next.value == fetch->offset.value) {
        fetch->cleaned_to = fetch->cleaned_to_given;
    }
    if (status != STATUS_OK) {
        fetch->op.leader = hosted_leader(hosted);
    }
    if (fetch->on_read) {
        fetch->on_read(hosted, fetch, status);
    } else {
        op_complete(hosted->broker, &fetch->op, status);
    }
}

/* Return whether the consumer of @fetch has read records that this log does not have. @end is where
 * the consumer's last leader epoch ends in this log. */
static bool contradicts(const struct fetch_op *fetch, struct epoch_end end)
{
    return fetch->offset.value > end.offset.value ||
           (end.epoch != EPOCH_NONE && end.epoch != fetch->last_epoch);
}

static enum pyr_err divergence_error(const struct fetch_op *fetch, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "log diverged: some records that this consumer read before offset %" PRId64
                   " were lost in disk failures, and their offsets have been reused",
                   fetch->offset.value);
}

enum pyr_err fetch_check_divergence(struct fetch_op *fetch,
                                    struct epoch_end end,
                                    struct pyr_error *reterr)
{
    fetch->divergence = end;
    fetch->has_diverged = contradicts(fetch, end);
    return fetch->has_diverged ? divergence_error(fetch, reterr) : PYR_OK;
}

/* Return whether the consumer has read records that this log does not have. That can happen after
 * an operator has forced an election that lost committed records. */
static bool has_diverged(const struct hosted_partition *hosted,
                         const struct fetch_op *fetch,
                         struct record_bounds bounds)
{
    if (fetch->last_epoch <= 0 || fetch->offset.value < bounds.start.value ||
        MUTANT(reader_by_offset_alone)) {
        return false;
    }
    if (fetch->offset.value > bounds.committed.value && fetch->level == READ_LOCAL) {
        /* The consumer is past this replica's commit offset, which may only mean that the replica
         * is lagging. The two have certainly diverged only if this replica has already committed a
         * batch from a newer epoch than the last batch that the consumer read. */
        const struct replica_status status = replica_status(hosted->replica);
        return epochs_before(status.epochs, status.committed) > fetch->last_epoch;
    }
    return contradicts(fetch, hosted_epoch_end(hosted, fetch->last_epoch));
}

static void fetch_fail(struct hosted_partition *hosted,
                       struct fetch_op *fetch,
                       const struct pyr_error *error)
{
    if (error->code == PYR_ERR_OUT_OF_RANGE && has_diverged(hosted, fetch, hosted_bounds(hosted))) {
        fetch->has_diverged = true;
        fetch->divergence = hosted_epoch_end(hosted, fetch->last_epoch);
    }
    op_set_message(&fetch->op, error->message);

    enum status status = status_of(error->code);
    if (error->code == PYR_ERR_NOT_FOUND) {
        /* Only this node's replica is gone. The partition may still exist on other nodes. */
        status = STATUS_NOT_LEADER;
    } else if (error->code == PYR_ERR_CORRUPT && hosted->replica &&
               replica_damage(hosted->replica).loss.record_count > 0) {
        /* The damaged records have no intact copy on any replica. Report a status that Kafka
         * clients pass on to the application; they would silently retry an ordinary storage
         * error. */
        status = STATUS_RECORDS_DAMAGED;
    }
    fetch_complete(hosted, fetch, status);
}

/* -- Consistency levels -- */

/* Start or continue asking a quorum of voters where their logs end, which makes a read
 * linearizable. Returns PYR_ERR_BUSY until the read may proceed. */
static enum pyr_err quorum_read_poll(struct hosted_partition *hosted,
                                     struct read_check *check,
                                     struct pyr_error *reterr)
{
    struct io *io = hosted->broker->io;
    struct replica_read *read = check->read;
    if (!read) {
        read = io_alloc(io, sizeof *read, alignof(struct replica_read));
        if (!read) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting a quorum read");
        }
        enum pyr_err err = replica_read_start(hosted->replica, read, reterr);
        if (err != PYR_OK) {
            io_free(io, read);
            return err;
        }
        check->read = read;
    }
    if (replica_read_step(hosted->replica, read) != QUORUM_READ_DONE) {
        if (read->retry_ns > hosted->broker->now_ns) {
            hosted_wake_at(hosted, read->retry_ns);
        }
        return PYR_ERR_BUSY;
    }
    read_check_end(hosted, check);
    return PYR_OK;
}

/* Return whether this node is sure to still be the leader, and has committed every write that was
 * acknowledged before the read @op arrived. (A write may be acknowledged before its fsync, and so
 * before it commits.) */
static bool is_newest(struct hosted_partition *hosted,
                      const struct op *op,
                      const struct read_check *check)
{
    const struct replica_status status = replica_status(hosted->replica);
    bool is_committed =
        status.committed >= check->relaxed_ack_end || status.committed == status.end;
    return is_committed && (replica_lease_holds(hosted->replica) ||
                            replica_barrier_holds(hosted->replica, op->since_ns));
}

enum pyr_err read_check_poll(struct hosted_partition *hosted,
                             const struct op *op,
                             enum read_level level,
                             struct read_check *check,
                             struct pyr_error *reterr)
{
    if (level == READ_LEADER && !replica_leads(hosted->replica, nullptr)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                       hosted->name);
    }
    if (check->is_allowed || level == READ_LOCAL) {
        return PYR_OK;
    }
    if (level == READ_QUORUM) {
        return quorum_read_poll(hosted, check, reterr);
    }
    return is_newest(hosted, op, check) ? PYR_OK : PYR_ERR_BUSY;
}

/* -- Size limits -- */

void fetch_budget_take(struct fetch_op *fetch, size_t wanted)
{
    struct fetch_budget *budget = fetch->budget;
    int64_t granted = (int64_t)wanted;

    if (budget) {
        int64_t left = atomic_load(&budget->bytes_left);
        do {
            granted = left > 0 ? (int64_t)MIN((size_t)left, wanted) : 0;
        } while (!atomic_compare_exchange_weak(&budget->bytes_left, &left, left - granted));
    }
    fetch->bytes_granted = (size_t)granted;
    if (!fetch->may_exceed) {
        /* Several fetches may share one size limit, as the partitions of a Kafka Fetch request do.
         * Only the first of them that finds records may exceed the limit. */
        fetch->may_exceed = !budget || !atomic_exchange(&budget->has_records, true);
    }
}

void fetch_budget_settle(const struct fetch_op *fetch)
{
    if (fetch->budget) {
        atomic_fetch_add(&fetch->budget->bytes_left,
                         (int64_t)fetch->bytes_granted - (int64_t)fetch->bytes);
    }
}

/* -- Reading -- */

/* Make @fetch wait until the corrupt data that it found is repaired from another replica, or until
 * the replica's state is rebuilt. Return false if it has waited too long. */
static bool wait_for_repair(struct hosted_partition *hosted, struct fetch_op *fetch)
{
    uint64_t now_ns = hosted->broker->now_ns;

    if (fetch->repair_deadline_ns == 0) {
        fetch->repair_deadline_ns = now_ns + REPAIR_WAIT_NS;
    }
    if (now_ns >= fetch->repair_deadline_ns) {
        return false;
    }
    queue_push(&hosted->fetching, &fetch->op);
    hosted_wake_at(hosted, now_ns + REPAIR_WAIT_NS / REPAIR_RETRIES);
    return true;
}

/* Return how much memory is reserved for @fetch while it reads from a segment. */
static int64_t read_charge(const struct fetch_op *fetch)
{
    return (int64_t)(fetch->bytes_granted + BLOCK_BYTES);
}

/* Complete, retry or fail @fetch after its segment @read. @aborts may be NULL. */
static void segment_read_finish(struct hosted_partition *hosted,
                                struct log_read *read,
                                const struct abort_search *aborts)
{
    struct fetch_op *fetch = read->ctx;

    fetch_memory_promise(hosted->broker, fetch, -read_charge(fetch));
    /* A read always returns its first batch whole, so the result may be far larger than the memory
     * that was reserved for it. If so, and the client has used up its share of the node's memory,
     * retry the read later. */
    if (read->err == PYR_OK && read->reader.run.data.count > (size_t)read_charge(fetch) &&
        !session_memory_is_ready(hosted->broker->io, fetch->op.session)) {
        read->err = PYR_ERR_BUSY;
    }
    bool has_result = read->err == PYR_OK &&
                      fetch_result_from_segment(hosted->broker, fetch, &read->reader, aborts);
    bool may_heal =
        read->err == PYR_ERR_CORRUPT || read->err == PYR_ERR_IO || read->err == PYR_ERR_TIMEOUT;

    fetch_budget_settle(fetch);
    if (read->err == PYR_ERR_BUSY) { /* Memory is short, or the segment has changed; retry. */
        queue_push(&hosted->fetching, &fetch->op);
        hosted_wake(hosted);
    } else if (read->err == PYR_OK) {
        fetch_complete(hosted, fetch, has_result ? STATUS_OK : STATUS_NO_MEMORY);
    } else if (!may_heal || !wait_for_repair(hosted, fetch)) {
        fetch_fail(hosted, fetch, &read->error);
    }
}

/* A finished segment read that waits for a lookup of which of its transactions were aborted. */
struct outcome_lookup {
    struct io_job job;
    struct hosted_partition *hosted;
    struct log_read read;
    struct abort_search search;
};

static void outcomes_read(struct io_job *job)
{
    abort_search_run(&((struct outcome_lookup *)job->ctx)->search);
}

/* The outcome of transactions is known only below @end, a raw offset (one that also counts the
 * log's internal entries). Truncate @run, the batches read from a segment, before the first
 * transactional batch at or after @end. Return whether any batch remains that is visible to
 * clients. */
static bool keep_settled_batches(struct segment_run *run, int64_t end)
{
    struct batch_iter iter = {.rest = run->data};
    bool has_records = false;

    while (batch_iter_next(&iter)) {
        enum batch_kind kind = batch_kind(&iter.header);
        if (kind == BATCH_DATA && batch_is_transactional(&iter.header) &&
            iter.header.base_offset >= end) {
            run->data.count = iter.position;
            run->offset_next = iter.header.base_offset;
            /* The stored next offset no longer applies. With 0, the fetch derives it from the last
             * batch that remains. */
            run->record_next = 0;
            break;
        }
        if (kind != BATCH_INTERNAL) {
            has_records = true;
        }
    }
    return has_records;
}

static void outcomes_continue(struct io_job *job)
{
    struct outcome_lookup *lookup = job->ctx;
    struct hosted_partition *hosted = lookup->hosted;
    struct partition *partition = hosted->partition;
    struct log_read *read = &lookup->read;
    const struct fetch_op *fetch = read->ctx;

    if (abort_search_next(&lookup->search, partition->segments)) {
        *job = (struct io_job){.run = outcomes_read,
                               .done = outcomes_continue,
                               .ctx = lookup,
                               .is_urgent = true};
        io_job_start(hosted->broker->loop, job);
        return;
    }
    read->error = lookup->search.error;
    read->err = read->error.code;
    if (partition_record_bounds(partition).start.value > fetch->offset.value) {
        /* A transaction marker may have been removed since the batches were read, so read again. */
        read->err = PYR_ERR_BUSY;
    } else if (segment_error_is_damage(read->err) || read->err == PYR_ERR_IO) {
        partition_report_damage(partition, lookup->search.offset);
        bool has_rest = keep_settled_batches(&read->reader.run, lookup->search.settled_end);
        read->err = has_rest ? PYR_OK : err_recode(&read->error, PYR_ERR_CORRUPT);
    }
    hosted_unpin(hosted);
    hosted->broker->reads.count--;
    segment_read_finish(hosted, read, &lookup->search);
    abort_search_deinit(&lookup->search, partition->segments);
    log_reader_deinit(&read->reader);
    io_free(hosted->broker->io, lookup);
}

/* Take ownership of the batches that @read has read from a segment, and start looking up which of
 * their transactions were aborted. The fetch completes when that is known. */
static enum pyr_err outcomes_start(struct hosted_partition *hosted, struct log_read *read)
{
    struct io *io = hosted->broker->io;
    const struct fetch_op *fetch = read->ctx;
    const struct segment_run run = read->reader.run;

    if (fetch->stable.value < 0 && replica_damage(hosted->replica).loss.record_count > 0) {
        return err_set(&read->error, PYR_ERR_CORRUPT,
                       "log '%s' cannot tell which transactions have committed until its damaged "
                       "records are repaired or given up; run 'pyralog why'",
                       hosted->name);
    }
    if (fetch->stable.value < 0) {
        return err_set(&read->error, PYR_ERR_TIMEOUT,
                       "log '%s' is still loading its open transactions; retry", hosted->name);
    }
    struct outcome_lookup *lookup = io_alloc(io, sizeof *lookup, alignof(struct outcome_lookup));
    if (!lookup) {
        return err_set(&read->error, PYR_ERR_NO_MEMORY, "out of memory reading log '%s'",
                       hosted->name);
    }
    *lookup = (struct outcome_lookup){.job.ctx = lookup,
                                      .hosted = hosted,
                                      .read = {.reader = read->reader, .ctx = read->ctx},
                                      .search = {.io = io,
                                                 .offset = run.offset_next,
                                                 .range_end = run.offset_next,
                                                 .rewrite_id = fetch->rewrite_id}};
    read->reader = (struct log_reader){0};
    if (abort_search_add(&lookup->search, run.data)) {
        partition_search_cached_aborts(hosted->partition, &lookup->search);
    }
    hosted_pin(hosted);
    hosted->broker->reads.count++;
    outcomes_continue(&lookup->job);
    return PYR_OK;
}

static void on_segment_read(struct hosted_partition *hosted, struct log_read *read)
{
    struct fetch_op *fetch = read->ctx;

    if (read->err == PYR_OK) {
        int64_t raw = fetch->offset.value + read->reader.run.internal_count_wanted;
        read->err = partition_check_purged(hosted->partition, fetch->marks, raw, &fetch->cleaned_to,
                                           &read->error);
    }
    bool needs_outcomes = read->err == PYR_OK && read->reader.run.has_transactions &&
                          fetch->isolation != ISOLATION_UNCOMMITTED;

    if (needs_outcomes) {
        read->err = outcomes_start(hosted, read);
    }
    if (!needs_outcomes || read->err != PYR_OK) {
        segment_read_finish(hosted, read, nullptr);
    }
}

/* Set the result of @fetch from the cached batches in @view, which start at the raw offset @raw.
 * Return false if memory runs out. */
static bool fetch_cached(struct hosted_partition *hosted,
                         struct fetch_op *fetch,
                         const struct partition_view *view,
                         int64_t raw)
{
    struct partition *partition = hosted->partition;
    int64_t internal_count = raw - fetch->offset.value;

    if (fetch->isolation == ISOLATION_UNCOMMITTED ||
        !replica_may_have_transactions(hosted->replica)) {
        return fetch_result_from_cache(hosted->broker, fetch, view, internal_count, nullptr);
    }
    struct abort_search search = {.io = hosted->broker->io,
                                  .offset = raw,
                                  .range_end = fetch_cached_end(fetch, view)};
    partition_search_cached_aborts(partition, &search);
    bool needs_segments = abort_search_next(&search, partition->segments);
    ASSERT(!needs_segments); /* The cache extends to the end of the log. */
    bool has_result = search.error.code == PYR_OK &&
                      fetch_result_from_cache(hosted->broker, fetch, view, internal_count, &search);
    abort_search_deinit(&search, partition->segments);
    return has_result;
}

/* Start reading up to @bytes_max for @fetch. @view is a reference to the segment to read; this
 * function takes ownership of it. */
static void fetch_segment(struct hosted_partition *hosted,
                          struct fetch_op *fetch,
                          struct partition_view *view,
                          size_t bytes_max)
{
    struct pyr_error error;

    fetch_budget_take(fetch, MIN(bytes_max, view->segment.info.end.position));
    if (fetch->bytes_granted == 0 && !fetch->may_exceed) {
        partition_view_release(hosted->partition, view);
        fetch_complete(hosted, fetch, STATUS_OK);
        return;
    }
    const struct log_read read = {.ctx = fetch,
                                  .reader = {.is_for_client = true},
                                  .view = view->segment,
                                  .want = {.offset = fetch->offset.value,
                                           .is_record_offset = true,
                                           .drops_behind = true,
                                           .offset_end = view->offset_end,
                                           .bytes_max = fetch->bytes_granted}};
    fetch->rewrite_id = segment_log_rewrite_id(hosted->partition->segments);
    fetch->marks = partition_compaction_marks(hosted->partition, &view->segment);
    fetch->marks.purged_to -= fetch->marks.marker_span; /* A consumer needs no markers. */
    fetch_memory_promise(hosted->broker, fetch, read_charge(fetch));
    if (hosted_read(hosted, &read, on_segment_read, &error) != PYR_OK) {
        fetch_memory_promise(hosted->broker, fetch, -read_charge(fetch));
        fetch_budget_settle(fetch);
        fetch_fail(hosted, fetch, &error);
    }
}

/* Locate the data at the offset of @fetch, and store a reference to its cache chunk or segment in
 * @ret_view. *@ret_raw receives the matching raw offset, which also counts the log's internal
 * entries. If the data is in the object store, only set fetch->is_remote. Returns PYR_ERR_BUSY
 * until the consistency level of @fetch is satisfied. */
static enum pyr_err fetch_view(struct hosted_partition *hosted,
                               struct fetch_op *fetch,
                               struct partition_view *ret_view,
                               int64_t *ret_raw,
                               struct pyr_error *reterr)
{
    struct partition *partition = hosted->partition;
    TRY(read_check_poll(hosted, &fetch->op, fetch->level, &fetch->check, reterr));

    struct record_offset offset = fetch->offset;
    struct record_bounds bounds = hosted_bounds(hosted);
    fetch->is_remote = hosted_is_remote(hosted, offset);
    if (!fetch->is_remote && has_diverged(hosted, fetch, bounds)) {
        return divergence_error(fetch, reterr);
    }
    fetch->check.is_allowed = true;
    if (fetch->is_remote) {
        return PYR_OK;
    }
    if (offset.value < bounds.start.value || offset.value > bounds.end.value) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " is out of range: log '%s' starts at %" PRId64
                       ", and its high watermark is %" PRId64,
                       offset.value, hosted->name, bounds.start.value, bounds.committed.value);
    }
    /* A consumer whose offset is past the high watermark may have read from a replica that is ahead
     * of this one. Let the fetch wait as if it were at the end of the log, because an error would
     * make the consumer reset its position. */
    *ret_raw = offset.value < bounds.committed.value ? partition_raw_floor(partition, offset)
                                                     : replica_status(hosted->replica).committed;
    if (fetch->cleaned_to_given <= 0 && offset.value == bounds.start.value) {
        /* A consumer that begins at the log start has read no records yet, so it needs none of the
         * tombstones that compaction removed. Disable the check for missed tombstones. */
        fetch->cleaned_to_given = INT64_MAX;
    }
    /* Reset `cleaned_to`, the compaction point used to detect missed tombstones, to the value that
     * the client sent. An earlier attempt at this fetch may have changed it without returning any
     * records. */
    fetch->cleaned_to = fetch->cleaned_to_given;
    TRY(partition_view_acquire(partition, *ret_raw, &(struct cache_cursor){0}, ret_view, reterr));
    if (ret_view->kind != PARTITION_VIEW_CACHE) {
        return PYR_OK; /* In a segment, only the read finds the exact raw offset for the check. */
    }
    return partition_check_purged(partition, (struct compaction_marks){0}, *ret_raw,
                                  &fetch->cleaned_to, reterr);
}

/* Return the offset of the first transactional batch among the cached batches in @view, or the end
 * of @view if there is none. The result is a raw offset, which also counts the log's internal
 * entries. */
static int64_t plain_end(const struct partition_view *view)
{
    for (struct batch_iter iter = {.rest = view->data}; batch_iter_next(&iter);) {
        if (batch_is_transactional(&iter.header)) {
            return iter.header.base_offset;
        }
    }
    return view->offset_next;
}

/* If @fetch has the isolation level read_committed, make @view, the range of the log to read, end
 * at the last stable offset. @view starts at @raw, a raw offset (one that also counts the log's
 * internal entries). */
static void view_isolate(struct hosted_partition *hosted,
                         struct fetch_op *fetch,
                         struct partition_view *view,
                         int64_t raw)
{
    bool is_cached = view->kind == PARTITION_VIEW_CACHE;
    if (fetch->isolation == ISOLATION_UNCOMMITTED || view->kind == PARTITION_VIEW_NONE) {
        return;
    }
    if (is_cached && !replica_may_have_transactions(hosted->replica)) {
        return;
    }
    const struct offset_pair stable = stable_offset(hosted);
    int64_t end = stable.record.value > fetch->offset.value ? stable.raw : raw;

    fetch->stable = stable.record;
    if (stable.raw < 0) {
        /* The last stable offset is not known yet, so the fetch must not return any transactional
         * batch. Cached batches are cut off here. Batches in a segment are not read yet, so
         * outcomes_start() rejects the read if it contains such a batch, and the fetch is retried
         * for a short time. */
        end = is_cached ? plain_end(view) : view->offset_end;
    }
    if (end >= view->offset_end || MUTANT(fetch_past_stable)) {
        return;
    }
    view->offset_end = end;
    if (end <= raw) {
        partition_view_release(hosted->partition, view);
    } else if (is_cached) {
        view->data = cache_chunk_slice(view->chunk, raw, end, &(struct cache_cursor){0});
    }
}

/* Update the deadline of @fetch, and return when it must stop waiting. The deadline is extended by
 * FETCH_READ_INDEX_NS while the fetch is still confirming with other replicas that this one is up
 * to date. The returned time may be earlier than the deadline if the fetch needs a leader (at any
 * consistency level but `local`) and none is known. */
static uint64_t fetch_deadline_ns(const struct hosted_partition *hosted, struct fetch_op *fetch)
{
    struct op *op = &fetch->op;

    op->deadline_ns = op_timeout_ns(op) + (fetch->check.is_allowed ? 0 : FETCH_READ_INDEX_NS);
    return fetch->level == READ_LOCAL ? op->deadline_ns : hosted_deadline_ns(hosted, op);
}

/* Serve @fetch from @view, a reference to the cached batches or the segment to read, and take
 * ownership of @view. It starts at @raw, a raw offset (one that also counts the log's internal
 * entries). @is_late means that the fetch must not wait for more data. */
static enum fetch_progress fetch_read(struct hosted_partition *hosted,
                                      struct fetch_op *fetch,
                                      struct partition_view *view,
                                      int64_t raw,
                                      bool is_late)
{
    struct broker_shard *broker = hosted->broker;
    bool is_cached = view->kind == PARTITION_VIEW_CACHE;
    size_t space = fetch_memory_available(broker, &fetch->op);
    size_t bytes_min = MIN(fetch->bytes_min, FETCH_BYTES_MAX);
    size_t bytes_max = MIN(MIN(fetch->bytes_max, FETCH_BYTES_MAX), space);
    size_t cached = is_cached ? fetch_cached_bytes(view, MAX(bytes_min, bytes_max)) : 0;
    bool awaits_more_bytes = is_cached && cached < bytes_min && !is_late;
    enum fetch_progress progress = FETCH_DONE;

    if (view->kind == PARTITION_VIEW_NONE || awaits_more_bytes) {
        progress = FETCH_SLEEPS;
    } else if (space == 0 || (!is_cached && broker->reads.count >= SEGMENT_READS_MAX)) {
        broker->fetch_memory.has_waiting = true;
        progress = FETCH_RETRIES;
    } else if (is_cached) {
        fetch_budget_take(fetch, MIN(bytes_max, cached));
        bool has_result = fetch_cached(hosted, fetch, view, raw);
        fetch_budget_settle(fetch);
        fetch_complete(hosted, fetch, has_result ? STATUS_OK : STATUS_NO_MEMORY);
    } else {
        fetch_segment(hosted, fetch, view, bytes_max);
        return FETCH_DONE;
    }
    partition_view_release(hosted->partition, view);
    if (progress != FETCH_DONE && is_late) {
        fetch_complete(hosted, fetch, STATUS_OK);
        return FETCH_DONE;
    }
    return progress;
}

/* -- Running -- */

/* A Kafka fetch session keeps a background fetch, @watch, waiting on an idle partition. Complete it
 * with the partition's new records. Return false if those records are not in the cache, or if no
 * Fetch request from the client is waiting for them. */
static bool watch_read(struct hosted_partition *hosted, struct fetch_op *watch)
{
    struct partition_view view = {.kind = PARTITION_VIEW_NONE};
    int64_t raw = 0;

    if (atomic_load(&watch->budget->bytes_left) <= 0 ||
        fetch_view(hosted, watch, &view, &raw, nullptr) != PYR_OK || watch->is_remote) {
        return false;
    }
    view_isolate(hosted, watch, &view, raw);
    if (view.kind != PARTITION_VIEW_CACHE) {
        partition_view_release(hosted->partition, &view);
        return false;
    }
    /* For statistics and traces, the read starts now. */
    watch->op.since_ns = hosted->broker->now_ns;
    watch->op.timer = (struct trace_timer){.start_ns = watch->op.since_ns};
    trace_enter(&watch->op.timer, TRACE_READ, watch->op.since_ns);
    return fetch_read(hosted, watch, &view, raw, true) == FETCH_DONE;
}

/* A Kafka fetch session keeps a background fetch, @watch, waiting on an idle partition. Return
 * whether the partition's offsets are unchanged since that fetch began. @bounds has their current
 * values. */
static bool watch_is_current(struct hosted_partition *hosted,
                             const struct fetch_op *watch,
                             struct record_bounds bounds)
{
    if (bounds.start.value != watch->bounds.start.value ||
        bounds.committed.value != watch->bounds.committed.value) {
        return false;
    }
    return watch->isolation == ISOLATION_UNCOMMITTED ||
           stable_offset(hosted).record.value == watch->stable.value;
}

/* A Kafka fetch session keeps a background fetch, @watch, waiting on an idle partition. Complete it
 * if the partition has changed or the fetch has timed out. */
static enum fetch_progress watch_try(struct hosted_partition *hosted, struct fetch_op *watch)
{
    struct record_bounds bounds = hosted_bounds(hosted);

    /* Skip the check of the leader's lease, which the fetch session's first read of this partition
     * has passed. An ordinary long poll also checks the lease only once, when it starts. */
    watch->check.is_allowed = true;
    bool is_unchanged = watch_is_current(hosted, watch, bounds) &&
                        (watch->level != READ_LEADER || replica_leads(hosted->replica, nullptr));
    if (is_unchanged && fetch_deadline_ns(hosted, watch) > hosted->broker->now_ns) {
        return FETCH_SLEEPS;
    }
    if (!watch_read(hosted, watch)) {
        op_complete(hosted->broker, &watch->op, STATUS_OK);
    }
    return FETCH_DONE;
}

/* Try to serve @fetch now: complete it from the cache, or start reading its segment. The result
 * says whether it must wait instead. */
static enum fetch_progress fetch_try(struct hosted_partition *hosted, struct fetch_op *fetch)
{
    struct pyr_error error;
    struct partition_view view;
    int64_t raw = 0;

    enum status status = op_check_epoch(hosted, &fetch->op);
    if (status != STATUS_OK) {
        fetch_complete(hosted, fetch, status);
        return FETCH_DONE;
    }
    if (fetch->is_watch) {
        return watch_try(hosted, fetch);
    }
    view.kind = PARTITION_VIEW_NONE;
    enum pyr_err err = fetch_view(hosted, fetch, &view, &raw, &error);
    bool is_late = fetch_deadline_ns(hosted, fetch) <= hosted->broker->now_ns;
    if (err == PYR_OK && fetch->is_remote) {
        return hosted->broker->remote_log->fetch(hosted, fetch, is_late);
    }
    if (err == PYR_OK) {
        view_isolate(hosted, fetch, &view, raw);
        return fetch_read(hosted, fetch, &view, raw, is_late);
    }
    if (err == PYR_ERR_BUSY && !is_late) {
        return FETCH_RETRIES;
    }
    if (err == PYR_ERR_BUSY && fetch->check.is_allowed) {
        error.code = PYR_ERR_TIMEOUT;
    } else if (err == PYR_ERR_BUSY) {
        err_fill(&error, PYR_ERR_TIMEOUT, "timed out waiting for a quorum to confirm the read");
    }
    fetch_fail(hosted, fetch, &error);
    return FETCH_DONE;
}

/* Try to serve @fetch, which is in no queue. If it must wait, add it to the partition's queue of
 * waiting fetches. */
static enum fetch_progress fetch_run(struct hosted_partition *hosted, struct fetch_op *fetch)
{
    trace_enter(&fetch->op.timer, TRACE_READ, hosted->broker->now_ns);
    enum fetch_progress progress = fetch_try(hosted, fetch);

    if (progress != FETCH_DONE) {
        queue_push(&hosted->fetching, &fetch->op);
    }
    if (progress == FETCH_SLEEPS || progress == FETCH_RETRIES) {
        hosted_wake_at(hosted, fetch_deadline_ns(hosted, fetch));
    }
    if (progress == FETCH_SLEEPS) {
        trace_enter(&fetch->op.timer, TRACE_WAIT, hosted->broker->now_ns);
    }
    return progress;
}

/* The leader may acknowledge records before their fsync, but they commit only after it. Make @fetch
 * wait until all acknowledged records have committed. Skip this for consumers of a topic with a
 * long interval between fsyncs, because each of their fetches would force an early fsync. They see
 * the records after the next regular fsync. */
static void require_acknowledged(struct hosted_partition *hosted, struct fetch_op *fetch)
{
    const struct partition *partition = hosted->partition;

    if (partition->options.has_long_interval && !fetch->is_query) {
        return;
    }
    fetch->check.relaxed_ack_end = replica_relaxed_ack_end(hosted->replica);
    if (fetch->level == READ_LEADER && fetch->check.relaxed_ack_end > partition->offset_committed) {
        partition_cut_interval_short(partition);
    }
}

void fetch_start(struct hosted_partition *hosted, struct op *op)
{
    struct fetch_op *fetch = (struct fetch_op *)op;

    fetch->offset_next = fetch->offset;
    fetch->cleaned_to_given = fetch->cleaned_to;
    require_acknowledged(hosted, fetch);
    if (fetch_run(hosted, fetch) == FETCH_RETRIES) {
        hosted_wake(hosted);
    }
}

void fetch_cancel(struct hosted_partition *hosted, struct op *op)
{
    if (op->queue == &hosted->fetching) {
        queue_remove(op);
        if (fetch_run(hosted, (struct fetch_op *)op) == FETCH_RETRIES) {
            hosted_wake(hosted);
        }
    }
}

bool fetch_poll(struct hosted_partition *hosted)
{
    const struct op *last = hosted->fetching.last;
    bool needs_poll = false;

    /* Run each queued fetch once. Stop at @last, because fetches that must keep waiting are queued
     * again behind it. */
    for (bool is_last = !last; !is_last;) {
        struct op *op = queue_pop(&hosted->fetching);
        is_last = op == last;
        enum fetch_progress progress = fetch_run(hosted, (struct fetch_op *)op);
        if (progress == FETCH_RETRIES) {
            needs_poll = true;
        }
        if (progress == FETCH_DONE && !is_last && backlog_slice_is_over(hosted->broker)) {
            return true;
        }
    }
    return needs_poll;
}

void fetch_drop(struct hosted_partition *hosted, const struct pyr_error *error)
{
    while (hosted->fetching.first) {
        fetch_fail(hosted, (struct fetch_op *)queue_pop(&hosted->fetching), error);
    }
}
