/* SPDX-License-Identifier: Apache-2.0 */
#include "table/host/table.h"

#include <inttypes.h>
#include <string.h>

#include "base/mutant.h"
#include "base/time_units.h"
#include "kv/replay.h"
#include "node/data/produce.h"
#include "node/service/backlog.h"
#include "record/marker.h"

enum {
    RUN_BYTES = 256 << 10, /* A table reads this much of its log at a time, or one larger batch. */
    /* A table changes this many entries per event loop iteration, which takes a few ms. It changes
     * fewer if other work has already used up the iteration's time. */
    TURN_WORK = 4096,
    LATE_TURN_WORK = 256,
    BYTES_PER_WORK = 256, /* Copying or parsing this much takes as long as changing an entry. */
    PENDING_WORK = 2,     /* The extra rows that a transactional write changes (kv/pending.c). */
    /* An idle table checks this often whether others need the memory of its cached values. */
    MEMORY_CHECK_MS = 250,
    IDLE_VALUE_BYTES = 256 << 10, /* Less is not worth a check: it may be a single page. */
    ENGINE_BYTES = 256 << 10,     /* About the size of an empty engine. */
};

/* Where the batches of a run come from. */
enum run_source {
    RUN_COMMITTED,
    RUN_UNCOMMITTED, /* They are in the leader's log, which may lose them (TBL-2). */
    RUN_PRODUCED,    /* The only batch is not in the log yet, so it may be refused. */
};

enum run_progress {
    RUN_FINISHED,
    RUN_PAUSED, /* The rest follows in a later event loop iteration, and the table is woken. */
    RUN_FAILED,
};

/* A copy of consecutive batches, which a table applies over several event loop iterations. Readers
 * see nothing of a batch before its end, because only whole batches are published (TBL-1). */
struct table_run {
    enum run_source source;
    struct decompression *decompression; /* The task that the run waits for, or NULL. */
    struct bytes batch; /* The batch that `replay` iterates over; empty between batches. */
    struct bytes rest;  /* The batches after it. */
    struct kv_replay replay;
    struct batch_header header; /* The header of `batch`. */
    struct kv_marker marker;    /* Done at once unless `batch` is a marker. */
    int64_t internal_count;     /* The internal entries of the log before `batch`. */
    int64_t version;            /* For the next record of a produced batch. */
    int64_t append_time_ms;     /* The append time of a produced batch. */
    uint8_t data[];
};

/* Clients recognize the start of these messages; see code_for_caller(). */
enum pyr_err table_fail_full(const struct table_host *table,
                             enum pyr_err code,
                             struct pyr_error *reterr)
{
    const struct table_memory *memory = &table->memory;
    bool is_own = memory->topic_bytes_max > 0 && memory->topic_bytes_max <= memory->bytes_max;
    const char *limit = is_own ? "the limit with 'pyralog topic alter --table-memory-bytes'"
                               : "limits.memory on the node that has the least";

    if (kv_pending_bytes(&table->engine) > table_memory_pending_max(memory)) {
        return err_set(reterr, code,
                       "table '%s' is full: open transactions may use %" PRIu64
                       " bytes of its memory; commit more often, or raise %s",
                       table->hosted->name, table_memory_pending_max(memory), limit);
    }
    return err_set(reterr, code,
                   "table '%s' is full: the write does not fit in its memory limit of %" PRIu64
                   " bytes; delete keys, write fewer at a time, or raise %s",
                   table->hosted->name, memory->bytes_max, limit);
}

enum pyr_err table_fail_busy(const struct table_host *table, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_BUSY,
                   "table '%s' is still applying its log or other writes; retry",
                   table->hosted->name);
}

enum pyr_err table_fail_missing(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_BUSY,
                   hosted->limits.is_migrating
                       ? "'%s' is a copy, which is served as a table only after 'pyralog migrate "
                         "--cutover' or '--promote'"
                       : "log '%s' is not a table on this node; see 'pyralog topic alter --table'",
                   hosted->name);
}

/* -- The engine -- */

/* The task that decompresses a large batch of a run. If it is stopped early, it takes the run away
 * from the table and frees it, because its job may still be using the run. */
struct decompression {
    struct task task;
    struct table_host *table;
    struct table_run *run; /* NULL once the table can continue it. */
};

static void run_free(struct io *io, struct table_run *run)
{
    int64_t end = 0;

    if (run && run->batch.count > 0) {
        IGNORE_ERROR(kv_replay_end(&run->replay, &end, nullptr), "the run is abandoned");
    }
    io_free(io, run);
}

static void run_end(struct table_host *table)
{
    if (table->run && table->run->decompression) {
        task_cancel(&table->run->decompression->task);
    }
    run_free(table->hosted->broker->io, table->run);
    table->run = nullptr;
}

static void engine_destroy(struct table_host *table)
{
    run_end(table);
    table_snapshot_cancel(table);
    kv_engine_deinit(&table->engine);
    table_memory_update(&table->memory, nullptr);
    if (table->state == TABLE_RUNNING) {
        table->state = TABLE_OUTDATED;
    }
}

/* Even an empty engine takes memory, and a topic can have many partitions. A replica whose log has
 * no records is therefore new state, which the budget may refuse. */
static enum pyr_err admit_engine(const struct table_host *table, struct pyr_error *reterr)
{
    const struct table_memory *memory = &table->memory;
    bool is_empty = partition_record_bounds(table->hosted->partition).end.value == 0;
    bool fits = is_empty ? budget_admits(memory->io, memory->account, MEMORY_TABLES, ENGINE_BYTES)
                         : memory->apply_bytes_max >= ENGINE_BYTES;

    /* Every reader of the table gets this message, so it must not name the user. */
    return fits ? PYR_OK
                : err_set(reterr, PYR_ERR_NO_MEMORY,
                          "the user who created table '%s' has no memory left for it",
                          table->hosted->name);
}

/* Replace the engine with an empty one that starts at @start. Sets table->failure. */
static void engine_create(struct table_host *table, struct table_position start)
{
    struct broker_shard *broker = table->hosted->broker;
    struct table_indexes indexes;
    const struct kv_table_options options = {
        .io = broker->io,
        .seed = prng_next(&broker->prng),
        .bytes_max = MAX(table->memory.bytes_max, TABLE_MEMORY_BYTES_MIN),
        .is_ordered = true,
        .kind = KV_TABLE_SERVED,
        .name = table->hosted->name,
        .log = table->hosted->partition->id};

    engine_destroy(table);
    table->applied = start;
    table->published = start;
    table->needs_discard = false;
    table->failure.code = PYR_OK;
    if (admit_engine(table, &table->failure) != PYR_OK ||
        table_indexes_parse(bytes_of_text(table->settings.indexes), &indexes, &table->failure) !=
            PYR_OK ||
        kv_engine_init(&table->engine, &options, indexes.items, indexes.count, &table->failure) !=
            PYR_OK) {
        engine_destroy(table);
        return;
    }
    table_memory_accept_all(&table->memory);
    table_memory_refresh(&table->memory, table->engine.table);
    table->slot = kv_table_add_reader(table->engine.table);
    kv_engine_publish(&table->engine, start.version);
    table->state = TABLE_RUNNING;
}

/* Give up the changes after @position. The engine discards them before it is next changed. */
static void rewind_to(struct table_host *table, struct table_position position)
{
    ASSERT(position.raw >= table->published.raw); /* Readers may have seen anything before. */

    run_end(table);
    table->applied = position;
    table->needs_discard = true;
}

/* Publish the applied batches that are committed. */
static void publish_committed(struct table_host *table)
{
    const struct partition *partition = table->hosted->partition;
    const struct replica_status status = replica_status(table->hosted->replica);
    struct table_position end = table->applied;

    if (end.raw > status.committed && !MUTANT(table_publishes_uncommitted)) {
        end.raw = status.committed; /* TBL-1 */
        end.version = partition_record_offset(partition, end.raw).value;
    }
    if (table->published.raw < MAX(status.cleaned->end, status.cleaned->thinned_to)) {
        table->consistent_from = status.committed;
    }
    if (end.raw > table->published.raw) {
        if (table->published.raw < MAX(table->consistent_from, table->readable_from)) {
            table->history_version = end.version;
        }
        table->published = end;
        kv_engine_publish(&table->engine, end.version);
        table->needs_prune = true;
    }
    ASSERT(table->published.raw <= table->applied.raw);
    if (table->needs_prune) {
        kv_engine_prune_some(&table->engine, &table->work_left);
        table->needs_prune = table->work_left <= 0;
    }
}

/* -- Applying the log -- */

void table_count_work(struct table_host *table, size_t bytes)
{
    table->work_left -= (int64_t)((1 + (bytes / BYTES_PER_WORK)) * (1 + table->engine.index_count));
}

/* Like apply_record, for a record of a transaction. Its commit cannot be refused, so the leader
 * checks now that the table has space for a new key. */
static enum pyr_err hold_record(struct table_host *table,
                                const struct record_view *record,
                                int64_t version,
                                struct pyr_error *reterr)
{
    struct kv_engine *engine = &table->engine;

    table_note_record(table, version, record->key, false);
    table_memory_accept_all(&table->memory);
    table->work_left -= PENDING_WORK;
    enum pyr_err err = kv_pending_add(engine, table->run->header.producer_id, table->applied,
                                      record, version, reterr);
    if (table->run->source != RUN_PRODUCED) {
        return err;
    }
    bool fits = err == PYR_OK &&
                kv_pending_bytes(engine) <= table_memory_pending_max(&table->memory) &&
                (record_is_null(record->value) || kv_table_newest(engine->table, record->key) ||
                 kv_table_key_bytes(engine->table) < table->memory.bytes_max);
    return fits ? PYR_OK : PYR_ERR_TOO_LARGE;
}

/* Apply or drop one write of the transaction whose marker is the current batch. */
static enum pyr_err marker_continue(struct table_host *table, struct pyr_error *reterr)
{
    struct kv_marker *marker = &table->run->marker;
    const struct kv_change *change = &marker->change;
    TRY(kv_pending_resolve_next(&table->engine, marker, reterr));

    table_count_work(table, change->key.count + change->value.count);
    table->work_left -= PENDING_WORK;
    table_note_record(table, marker->version, change->key,
                      marker->is_applied && (change->is_deletion || change->expiry_ms != 0));
    table_memory_accept_all(&table->memory);
    table->marker_version = MAX(table->marker_version, marker->version);
    table->has_new_marker |= marker->is_done;
    return PYR_OK;
}

/* Returns PYR_ERR_TOO_LARGE if a produced @record does not fit. */
static enum pyr_err apply_record(struct table_host *table,
                                 const struct record_view *record,
                                 struct pyr_error *reterr)
{
    struct table_run *run = table->run;
    int64_t version = record->offset - run->internal_count;
    if (run->source == RUN_PRODUCED) {
        version = run->version++;
    }
    int64_t ttl_ms = 0;
    bool has_value = !record_is_null(record->value);
    bool is_deletion = !has_value || record_ttl_ms(record, &ttl_ms);

    table_count_work(table, record->key.count + record->value.count);
    if (batch_is_transactional(&run->header)) {
        return hold_record(table, record, version, reterr);
    }
    table_note_record(table, version, record->key,
                      is_deletion && !MUTANT(table_pin_misses_deletion)); /* TBL-4 */
    if (run->source != RUN_PRODUCED) {
        table_memory_accept_all(&table->memory);
        return kv_engine_apply(&table->engine, record, version, reterr);
    }
    bool fits = table_memory_limit_change(&table->memory, table->engine.table, record->key,
                                          has_value) == PYR_OK &&
                kv_engine_apply(&table->engine, record, version, nullptr) == PYR_OK;
    table_memory_lift_limit(&table->memory, table->engine.table);
    return fits ? PYR_OK : PYR_ERR_TOO_LARGE;
}

static void run_decompression(struct task *task)
{
    (void)kv_replay_open_batch(&((struct decompression *)task)->run->replay);
}

static enum task_result start_decompression(struct task *task)
{
    task->job.is_urgent = true;
    return task_job(task, run_decompression);
}

static enum task_result return_run(struct task *task)
{
    struct decompression *work = (struct decompression *)task;

    work->run->decompression = nullptr;
    work->run = nullptr;
    hosted_wake(task->hosted);
    return TASK_DONE;
}

/* The engine has seen nothing of the current batch, so the table can start it again later. */
static void stop_decompression(struct task *task)
{
    struct decompression *work = (struct decompression *)task;

    if (work->run) {
        ASSERT(work->table->run == work->run);
        work->table->run = nullptr;
    }
}

static void clear_decompression(struct task *task)
{
    run_free(task->broker->io, ((struct decompression *)task)->run);
}

static const struct task_kind decompression_task = {
    .activity = "decompressing a table's batch",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct decompression),
    .steps = {start_decompression, return_run},
    .stop = stop_decompression,
    .clear = clear_decompression,
};

static enum pyr_err batch_begin(struct table_host *table, struct pyr_error *reterr)
{
    struct table_run *run = table->run;
    struct batch_header header;
    TRY(batch_header_read(run->rest, &header, reterr));

    run->batch = (struct bytes){run->rest.data, header.bytes};
    run->rest = bytes_after(run->rest, header.bytes);
    run->header = header;
    run->marker.is_done = true;
    struct marker marker;
    if (batch_kind(&header) == BATCH_MARKER && marker_read(run->batch, &header, &marker)) {
        run->marker = (struct kv_marker){.producer_id = marker.producer_id,
                                         .version = header.base_offset - run->internal_count,
                                         .is_commit = marker.is_commit};
    }
    table->work_left--;
    kv_replay_begin(&run->replay, table->engine.io, run->batch,
                    run->source == RUN_PRODUCED ? 0 : table->applied.raw);
    if (kv_replay_is_slow(run->batch)) { /* Without memory for a task, the shard decompresses. */
        run->decompression = task_start(&decompression_task, table->hosted);
    }
    if (run->decompression) {
        run->decompression->table = table;
        run->decompression->run = run;
    }
    return PYR_OK;
}

static enum pyr_err batch_end(struct table_host *table, struct pyr_error *reterr)
{
    struct table_run *run = table->run;
    int64_t end = 0;
    enum pyr_err err = kv_replay_end(&run->replay, &end, reterr);

    if (err == PYR_OK && run->source != RUN_PRODUCED) {
        run->internal_count += batch_internal_count(run->batch.data);
        table->applied = (struct table_position){end, end - run->internal_count};
        table->unsaved_bytes += run->batch.count;
        publish_committed(table);
    }
    run->batch.count = 0;
    return err;
}

/* Copy the first of @batches, and further ones up to RUN_BYTES, into a new table->run. */
static enum pyr_err run_begin(struct table_host *table,
                              enum run_source source,
                              struct bytes batches,
                              struct pyr_error *reterr)
{
    size_t bytes = 0;
    ASSERT(!table->run);

    while (bytes < batches.count && bytes < RUN_BYTES) {
        struct batch_header header;
        TRY(batch_header_read(bytes_after(batches, bytes), &header, reterr));
        bytes += header.bytes;
    }
    struct table_run *run =
        io_alloc_raw(table->engine.io, sizeof *run + bytes, alignof(struct table_run));
    if (!run) {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory copying %zu bytes of batches", bytes);
        return PYR_ERR_NO_MEMORY;
    }
    *run = (struct table_run){.source = source,
                              .rest = {run->data, bytes},
                              .internal_count = table->applied.raw - table->applied.version,
                              .version = table->applied.version};
    memcpy(run->data, batches.data, bytes);
    table->run = run;
    return PYR_OK;
}

/* Apply as much of table->run as this event loop iteration allows. */
static enum run_progress run_continue(struct table_host *table, struct pyr_error *reterr)
{
    struct table_run *run = table->run;
    struct record_view record;
    enum pyr_err err = PYR_OK;
    ASSERT(table->engine.table);

    while (err == PYR_OK && run->batch.count + run->rest.count > 0 && !run->decompression &&
           table->work_left > 0) {
        if (run->batch.count == 0) {
            err = batch_begin(table, reterr);
        } else if (kv_replay_next(&run->replay, &record)) {
            err = apply_record(table, &record, reterr);
        } else if (!run->marker.is_done) {
            err = marker_continue(table, reterr);
        } else {
            err = batch_end(table, reterr);
        }
    }
    table_memory_update(&table->memory, table->engine.table);
    if (err != PYR_OK) {
        reterr->code = err; /* A record that does not fit has no message yet. */
        return RUN_FAILED;
    }
    return run->batch.count + run->rest.count > 0 ? RUN_PAUSED : RUN_FINISHED;
}

static void apply_failed(struct table_host *table)
{
    bool is_full = table->failure.code == PYR_ERR_NO_MEMORY;

    err_wrap(&table->failure, "table '%s' cannot apply its log%s", table->hosted->name,
             is_full ? " (raise limits.memory, or delete or move tables)" : "");
    rewind_to(table, table->published);
    applier_fail(&table->applier, &table->failure);
}

/* Start applying @batches of the log. Return whether there is now a table->run. */
static bool log_run_begin(struct table_host *table, enum run_source source, struct bytes batches)
{
    if (table->failure.code == PYR_OK && batches.count > 0 &&
        run_begin(table, source, batches, &table->failure) != PYR_OK) {
        apply_failed(table);
    }
    return table->run;
}

/* Continue table->run, whose batches are in the log. Return whether all of them are applied. */
static bool log_run_continue(struct table_host *table)
{
    enum run_progress progress = run_continue(table, &table->failure);

    if (progress == RUN_FINISHED) {
        run_end(table);
    } else if (progress == RUN_FAILED) {
        apply_failed(table);
    }
    return progress == RUN_FINISHED;
}

static void on_committed_batches(void *ctx, struct bytes batches)
{
    struct table_host *table = ctx;

    if (log_run_begin(table, RUN_COMMITTED, batches) && table->applier.internal_count >= 0) {
        table->run->internal_count = table->applier.internal_count;
    }
}

static void apply_log(struct table_host *table)
{
    publish_committed(table);
    do {
        if (!table->run && table->work_left > 0 &&
            table->applied.raw < replica_status(table->hosted->replica).committed) {
            applier_step(&table->applier);
        }
    } while (table->run && table->run->source != RUN_PRODUCED && log_run_continue(table));
}

static int64_t table_applied_end(void *ctx)
{
    const struct table_host *table = ctx;

    return table->applied.raw;
}

static void restart_at(void *ctx, int64_t offset)
{
    struct table_host *table = ctx;

    engine_create(table,
                  (struct table_position){
                      offset, partition_record_bounds(table->hosted->partition).start.value});
}

/* Return whether the uncommitted batches that @table has applied are certain to be in the log. */
static bool tail_is_valid(const struct table_host *table)
{
    int32_t epoch = 0;

    return replica_leads(table->hosted->replica, &epoch) && epoch == table->tail_epoch;
}

/* Return whether @table must wait for its owner's share to grow before it starts over. A table that
 * does not fit serves no request, so it frees its memory meanwhile. One that has failed far below
 * its share may have met only a brief shortage, and simply continues. */
static bool awaits_larger_share(struct table_host *table)
{
    struct table_memory *memory = &table->memory;

    if (!memory->is_unadmitted || table->failure.code != PYR_ERR_NO_MEMORY) {
        return false;
    }
    if (table->engine.table && memory->key_bytes >= memory->apply_bytes_max / 2) {
        engine_destroy(table);
        table->short_share = memory->apply_bytes_max;
    }
    return !table->engine.table &&
           memory->apply_bytes_max <= table->short_share + (table->short_share / 16);
}

/* Prepare the engine for the next batch, or set table->failure. */
static void engine_prepare(struct table_host *table)
{
    bool is_new = table->state == TABLE_NEW;
    ASSERT(table->state != TABLE_LOADING);

    if (awaits_larger_share(table)) {
        applier_fail(&table->applier, &table->failure);
        return;
    }
    table->failure.code = PYR_OK;
    table_memory_update(&table->memory, table->engine.table);
    if (table->state != TABLE_RUNNING) {
        engine_create(table, (struct table_position){0});
    }
    if (table->failure.code != PYR_OK) {
        apply_failed(table);
        return;
    }
    if (is_new && replica_status(table->hosted->replica).end > 0) {
        table_snapshot_load(table);
        return;
    }
    const struct produce_op *first = produce_next(table->hosted);
    bool has_tail = table->applied.raw > table->published.raw ||
                    (table->run && table->run->source != RUN_COMMITTED);
    if (has_tail && !tail_is_valid(table) && !MUTANT(table_keeps_uncommitted)) {
        rewind_to(table, table->published); /* TBL-2 */
    } else if (table->run && table->run->source == RUN_PRODUCED && !(first && first->is_applying)) {
        rewind_to(table, table->applied); /* The request has failed, for example by timing out. */
    }
    if (table->needs_discard) {
        if (kv_engine_discard(&table->engine, table->applied.version, &table->work_left,
                              &table->failure) != PYR_OK) {
            apply_failed(table);
            return;
        }
        table->needs_discard = table->work_left <= 0;
    }
    if (!table->is_shrinking) { /* Evict only once per event loop iteration. */
        table->is_shrinking = kv_values_shrink(table->engine.table);
    }
}

/* TBL-1: segments that were copied from other replicas, perhaps before a restart, may lack records
 * whose successors this replica has not received yet. The leader's commit offset is past those. */
static void update_readable_from(struct table_host *table)
{
    const struct hosted_partition *hosted = table->hosted;
    uint64_t installs = replica_counts(hosted->replica)->installs;

    if (table->readable_from != TABLE_NOT_READABLE && table->installs == installs) {
        return;
    }
    table->installs = installs;
    if (replica_compacted_end(hosted->replica) == 0) {
        table->readable_from = 0;
    } else {
        table->readable_from = replica_is_caught_up(hosted->replica)
                                   ? replica_status(hosted->replica).committed
                                   : TABLE_NOT_READABLE;
    }
}

/* Build the table again after its log has dropped damaged records, which may hold its values. */
static void forget_lost_records(struct table_host *table)
{
    uint64_t generation = replica_loss_generation(table->hosted->replica);

    if (table->loss_generation != generation && !table->applier.is_reading) {
        table->loss_generation = generation;
        engine_destroy(table);
    }
}

enum pyr_err table_advance(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    struct table_host *table = table_of(hosted);
    struct broker_shard *broker = hosted->broker;

    if (!table || !table->settings.is_enabled) {
        return table_fail_missing(hosted, reterr);
    }
    if (hosted->is_closing) { /* Start no further segment reads. */
        return err_set(reterr, PYR_ERR_NOT_LEADER, "the replica is closed");
    }
    update_readable_from(table);
    forget_lost_records(table);
    if (table->turn != broker->turns) {
        table->turn = broker->turns;
        table->is_shrinking = false;
        table->memory.is_unadmitted &=
            table->state != TABLE_RUNNING || table->applied.raw < table->unadmitted_end;
        table_memory_refresh(&table->memory, table->engine.table); /* Others may have grown. */
        table->work_left = backlog_slice_is_over(broker) ? LATE_TURN_WORK : TURN_WORK;
    }
    if (table->applier.retry_ns > broker->now_ns) {
        hosted_wake_at(hosted, table->applier.retry_ns);
    } else if (!table->applier.is_reading && table->state != TABLE_LOADING) {
        engine_prepare(table);
        if (table->failure.code == PYR_OK && table->state == TABLE_RUNNING) {
            apply_log(table);
        }
    }
    if (table->work_left <= 0 || table->is_shrinking) {
        hosted_wake(hosted);
    }
    if (table->failure.code != PYR_OK) {
        return err_set(reterr, table->failure.code, "%s", table->failure.message);
    }
    const struct segment_loss loss = replica_damage(hosted->replica).loss;
    if (loss.record_count > 0 && table->state == TABLE_RUNNING &&
        table->applied.version < loss.end.value) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "table '%s' cannot be loaded, because its records from offset %" PRId64
                       " are damaged; run 'pyralog why'",
                       hosted->name, loss.first.value);
    }
    return PYR_OK;
}

/* Like table_advance, but also fail unless @hosted leads. */
static enum pyr_err advance_as_leader(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (!replica_leads(hosted->replica, nullptr)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of table '%s'",
                       hosted->name);
    }
    return table_advance(hosted, reterr);
}

/* Apply the leader's uncommitted batches. Return whether @table now reflects the whole log. */
static bool apply_tail(struct table_host *table)
{
    struct hosted_partition *hosted = table->hosted;
    const struct replica_status status = replica_status(hosted->replica);
    int32_t epoch = 0;
    bool is_ready = replica_leads(hosted->replica, &epoch) && table->state == TABLE_RUNNING &&
                    !table->is_shrinking && !table->run && !table->needs_discard &&
                    !table->applier.is_reading && table->applier.retry_ns <= hosted->broker->now_ns;

    /* The cache holds everything from the commit offset on. */
    while (is_ready && table->applied.raw >= status.committed && table->applied.raw < status.end &&
           log_run_begin(table, RUN_UNCOMMITTED,
                         partition_cached_batches(hosted->partition, table->applied.raw))) {
        table->tail_epoch = epoch;
        is_ready = log_run_continue(table);
    }
    if (!is_ready || table->applied.raw < status.end) {
        return false;
    }
    table->tail_epoch = epoch;
    return true;
}

enum pyr_err table_prepare_write(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    TRY(advance_as_leader(hosted, reterr));
    return apply_tail(table_of(hosted)) ? PYR_OK : table_fail_busy(table_of(hosted), reterr);
}

void table_confirm(struct table_host *table, const struct replica_response *response)
{
    int64_t count = (int64_t)table->engine.write.record_count;
    ASSERT(response->record_offset.value == table->applied.version);

    for (int64_t index = 0; index < count; index++) {
        const struct pyr_record *record = &table->engine.write.records[index];
        table_note_record(table, response->record_offset.value + index,
                          (struct bytes){record->key, record->key_bytes},
                          !record->value || record->header_count > 0);
    }
    table->unsaved_bytes += table->engine.write.bytes;
    kv_engine_confirm(&table->engine, response->record_offset.value);
    table->applied = (struct table_position){response->proposal.offset_end,
                                             response->record_offset.value + count};
}

/* -- Ordinary producers -- */

/* Refuse the batch of @produce, unless it repeats a batch that is in the log already. */
static enum status refuse_batch(struct table_host *table,
                                struct produce_op *produce,
                                struct pyr_error *reterr)
{
    struct hosted_partition *hosted = table->hosted;
    const struct batch_header *header = &produce->validation.header;
    const struct batch_sequence batch = {.id = header->producer_id,
                                         .epoch = header->producer_epoch,
                                         .sequence_first = header->base_sequence,
                                         .sequence_count = header->record_count};
    struct replica_response response;
    enum pyr_err err = replica_check_producer(hosted->replica, &batch, &response, reterr);

    if (err != PYR_OK) {
        return status_of(err);
    }
    if (response.result == REPLICA_REPEATED || response.result == REPLICA_OLD) {
        return status_of(produce_append(hosted, produce, reterr));
    }
    table->changes_rejected += (uint64_t)header->record_count;
    IGNORE_ERROR(table_fail_full(table, PYR_ERR_TOO_LARGE, reterr), "only its message is needed");
    broker_log_warning(hosted->broker, "table_full", "%s",
                       reterr->message); /* Some clients hide it. */
    return STATUS_TABLE_FULL;
}

/* Make the batch of @produce table->run, unless an earlier call has done so. */
static enum pyr_err produced_run_begin(struct table_host *table,
                                       struct produce_op *produce,
                                       struct pyr_error *reterr)
{
    TRY(advance_as_leader(table->hosted, reterr));
    if (table->run && table->run->source == RUN_PRODUCED && produce->is_applying) {
        return PYR_OK;
    }
    if (!apply_tail(table) || table->published.raw < MIN(table->applied.raw, table->retry_raw) ||
        run_begin(table, RUN_PRODUCED, produce->batch, reterr) != PYR_OK) {
        return table_fail_busy(table, reterr);
    }
    struct table_run *run = table->run;
    produce_set_time(table->hosted, produce, (struct bytes_mut){run->data, run->rest.count});
    run->append_time_ms = produce->append_time_ms;
    produce->is_applying = true;
    return PYR_OK;
}

enum status table_produce(struct hosted_partition *hosted,
                          struct produce_op *produce,
                          struct pyr_error *reterr)
{
    struct table_host *table = table_of(hosted);
    const struct replica_response *response = &produce->response;
    ASSERT(table && table->settings.is_enabled);

    /* A restored batch can skip offsets, but the leader numbers its records consecutively. */
    if (produce->is_restored) {
        return status_of(err_set(reterr, PYR_ERR_INVALID,
                                 "cannot restore into '%s', which is already served as a table",
                                 hosted->name));
    }
    table_sweep(table); /* Busy producers may leave no other moment between two batches. */
    enum pyr_err err = produced_run_begin(table, produce, reterr);
    if (err != PYR_OK) {
        if (err == PYR_ERR_NO_MEMORY) {
            return refuse_batch(table, produce, reterr);
        }
        return status_of(err);
    }
    enum run_progress progress = run_continue(table, reterr);
    if (progress == RUN_PAUSED) {
        return status_of(table_fail_busy(table, reterr));
    }
    err = progress == RUN_FAILED ? reterr->code : PYR_OK;
    bool is_full = err == PYR_ERR_TOO_LARGE;
    if (err == PYR_OK) {
        produce->append_time_ms = table->run->append_time_ms; /* TTLs were computed from it. */
        err = produce_append(hosted, produce, reterr);
    }
    if (err == PYR_ERR_BUSY) { /* The cache is full. Keep the finished run for the next call. */
        return STATUS_BUSY;
    }
    if (err == PYR_OK && response->result == REPLICA_APPENDED) {
        ASSERT(response->record_offset.value == table->applied.version);
        table->applied =
            (struct table_position){response->proposal.offset_end, table->run->version};
        table->unsaved_bytes += produce->batch.count;
        run_end(table);
        return STATUS_OK;
    }
    bool has_tail = table->published.raw < table->applied.raw;
    rewind_to(table, table->applied);
    if (is_full && has_tail) { /* Uncommitted changes hold memory, so try again without them. */
        table->retry_raw = replica_status(hosted->replica).end;
        return status_of(table_fail_full(table, PYR_ERR_BUSY, reterr));
    }
    if (is_full) {
        return refuse_batch(table, produce, reterr);
    }
    return status_of(err);
}

/* -- Life cycle -- */

enum pyr_err table_configure(struct hosted_partition *hosted,
                             const struct table_settings *settings,
                             struct pyr_error *reterr)
{
    struct table_host *table = table_of(hosted);

    if (!table && !settings->is_enabled) {
        return PYR_OK;
    }
    if (!table) {
        table = feature_create_state(hosted, &table_feature, reterr);
        if (!table) {
            return PYR_ERR_NO_MEMORY;
        }
        table->hosted = hosted;
        table->memory.io = hosted->broker->io;
        table->memory.account = settings->account; /* TOP-4 */
        table->readable_from = TABLE_NOT_READABLE;
        table->applier = (struct applier){.hosted = hosted,
                                          .error_event = "table_stalled",
                                          .bytes_max = RUN_BYTES,
                                          .ctx = table,
                                          .end = table_applied_end,
                                          .apply = on_committed_batches,
                                          .reset = restart_at};
    }
    bool has_new_indexes = strcmp(table->settings.indexes, settings->indexes) != 0;
    if (table->state != TABLE_NEW && has_new_indexes) {
        table_snapshot_cancel(table);
        table->state = TABLE_OUTDATED;
    }
    /* A user's change must stay within its share. A replica that opens must load what it had. */
    if (hosted->is_configured && (has_new_indexes || !table->settings.is_enabled)) {
        table->memory.is_unadmitted = true;
        table->unadmitted_end = replica_status(hosted->replica).committed;
        table->short_share = 0;
    }
    table->settings = *settings;
    table->memory.topic_bytes_max = settings->bytes_max;
    table_memory_refresh(&table->memory, table->engine.table);
    hosted_wake(hosted);
    return PYR_OK;
}

void table_close(struct table_host *table)
{
    ASSERT(!table->reading.first && !table->blocked.first && !table->applier.is_reading);

    engine_destroy(table);
}

bool table_poll(struct table_host *table)
{
    struct hosted_partition *hosted = table->hosted;
    bool is_running = table_advance(hosted, nullptr) == PYR_OK;

    table_snapshot_update_mark(table);
    if (is_running) {
        table_sweep(table);
        table_snapshot_save_if_due(table);
    }
    bool has_reads = table_reads_poll(table);
    bool has_writes = table_writes_poll(table);
    if (is_running && (table->work_left <= 0 || table->is_shrinking)) {
        hosted_wake(hosted);
        hosted->broker->service.needs_step = true; /* Continue without sleeping. */
    } else if (is_running && table->memory.value_bytes > IDLE_VALUE_BYTES) {
        hosted_wake_at(hosted, hosted->broker->now_ns + (MEMORY_CHECK_MS * NS_PER_MS));
    }
    if (!table->settings.is_enabled && !has_reads && !table->applier.is_reading) {
        table_close(table);
        feature_free_state(hosted, &table_feature);
    }
    return has_reads || has_writes;
}
