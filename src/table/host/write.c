/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_TABLE_WRITE on the leader, and deletes expired keys.
 *
 * The leader evaluates a write against its whole log, and appends the resulting records as one
 * batch of the client's idempotent producer. A retry is thus recognized on any later leader, and is
 * not evaluated again. A write that is rejected or changes nothing appends a rejection entry
 * instead (TBL-3). That keeps a delayed earlier attempt from succeeding after the client has been
 * told of a failure. Its commit also proves that the verdict came from the current leader and from
 * committed data.
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "kv/replay.h"
#include "node/data/produce.h"
#include "node/shard/metadata_view.h"
#include "record/public_record.h"
#include "table/host/table.h"

enum {
    /* Validating a range visits each of its keys, which must not stall the shard. */
    SEEN_KEYS_MAX = 100000,
    SWEEP_STEPS = 64,     /* Maximum number of sweeps before the shard does other work. */
    SWEEP_RETRY_MS = 100, /* Delay of the next sweep if the log takes no tombstones. */
    KEY_PRINT_BYTES_MAX = 40,
};

/* -- Evaluating -- */

static enum pyr_err check_read_set(struct table_host *table,
                                   const struct wire_table_write *args,
                                   struct pyr_error *reterr)
{
    struct kv_engine *engine = &table->engine;
    uint64_t keys_left = SEEN_KEYS_MAX;
    uint64_t skips_left = SEEN_KEYS_MAX;

    for (uint32_t index = 0; index < args->seen_key_count; index++) {
        const struct wire_table_seen_key *seen = &args->seen_keys[index];
        TRY(kv_engine_check_key(engine, seen->key, seen->version, reterr));
    }
    for (uint32_t index = 0; index < args->seen_range_count; index++) {
        const struct wire_table_seen_range *seen = &args->seen_ranges[index];
        const struct kv_seen_range range = {seen->first, seen->end, seen->key_count,
                                            seen->version_end, &skips_left};
        if (seen->key_count > keys_left) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "a transaction on a served table may scan at most %d keys",
                           SEEN_KEYS_MAX);
        }
        if (seen->version_end < table->history_version) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "transaction conflict: the leader has reloaded the table since the "
                           "transaction scanned it; start again");
        }
        keys_left -= seen->key_count;
        table->work_left -= (int64_t)seen->key_count;
        TRY(kv_engine_check_range(engine, &range, reterr));
    }
    return PYR_OK;
}

static const void *data_of(struct bytes bytes)
{
    return bytes.count > 0 ? (const void *)bytes.data : "";
}

/* Return whether the user of @op may find out which keys the table has. */
static bool may_read_table(const struct table_host *table, const struct op *op)
{
    struct broker_shard *broker = table->hosted->broker;
    int32_t partition = 0;
    const struct topic_id id = cluster_log_topic(&op->log, &partition);
    const struct view_topic *topic = view_topic_by_id(service_metadata(broker), &id);

    return topic &&
           session_may(op->session, broker, (struct acl_action){ACL_READ, ACL_TOPIC, topic->name});
}

static enum pyr_err stage_change(struct table_host *table,
                                 struct table_write_op *write,
                                 const struct wire_table_change *row,
                                 struct pyr_error *reterr)
{
    bool is_event = row->kind == WIRE_CHANGE_EVENT;
    bool has_value = is_event || row->kind == WIRE_CHANGE_PUT;
    enum pyr_kv_change_kind kind = row->kind == WIRE_CHANGE_DELETE ? PYR_KV_DELETE : PYR_KV_PUT;
    const struct pyr_kv_change change = {.key = is_event ? nullptr : data_of(row->key),
                                         .key_bytes = is_event ? 0 : row->key.count,
                                         .value = has_value ? data_of(row->value) : nullptr,
                                         .value_bytes = has_value ? row->value.count : 0,
                                         .ttl_ms = row->ttl_ms,
                                         .condition = (enum pyr_kv_condition)row->condition,
                                         .version = row->version,
                                         .kind = is_event ? PYR_KV_EVENT : kind};

    if (row->kind > WIRE_CHANGE_EVENT || row->condition > PYR_KV_IF_VERSION) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a change has kind %u and condition %u, but both must be 0 to 3", row->kind,
                       row->condition);
    }
    if (table->admit_change) {
        TRY(table->admit_change(table, row, reterr));
    }
    enum pyr_err err = table_memory_limit_change(&table->memory, table->engine.table, row->key,
                                                 !is_event && row->kind != WIRE_CHANGE_DELETE);
    if (err == PYR_OK) {
        if (row->kind == WIRE_CHANGE_ADD) {
            err = kv_engine_stage_add(&table->engine, &change, row->amount, &write->sum, reterr);
        } else if (row->kind == WIRE_CHANGE_DELETE && !may_read_table(table, &write->produce.op)) {
            err = kv_engine_stage_blind(&table->engine, &change, reterr);
        } else {
            err = kv_engine_stage(&table->engine, &change, reterr);
        }
    }
    table_memory_lift_limit(&table->memory, table->engine.table);
    table_count_work(table, row->key.count + row->value.count);
    if (err == PYR_ERR_NO_MEMORY) {
        table->needs_prune = true; /* KV-20 */
        return table_fail_full(table, err, reterr);
    }
    return err;
}

/* Encode the engine's staged records into *@ret_batch, which the caller must free with io_free. */
static enum pyr_err batch_build(const struct table_host *table,
                                const struct batch_identity *identity,
                                struct bytes_mut *ret_batch,
                                struct pyr_error *reterr)
{
    const struct kv_engine_write *staged = &table->engine.write;
    const struct public_record_limit limit = {BATCH_BYTES_MAX, "write fewer or smaller changes"};
    struct bytes_mut memory = {0};
    struct builder builder;

    TRY(public_record_check(staged->records, staged->record_count, &limit, &memory.count, reterr));
    memory.data = io_alloc_raw(table->engine.io, memory.count, 1);
    if (!memory.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory encoding a write; retry");
    }
    builder_init(&builder, memory);
    for (size_t index = 0; index < staged->record_count; index++) {
        enum pyr_err err =
            public_record_add(&builder, &staged->records[index], staged->now_ms, nullptr);
        ASSERT(err == PYR_OK);
    }
    *ret_batch = builder_seal(&builder, identity);
    return PYR_OK;
}

static struct batch_identity identity_of(const struct wire_table_write *args)
{
    return (struct batch_identity){.producer_id = args->producer,
                                   .producer_epoch = (int16_t)args->epoch,
                                   .base_sequence = args->sequence,
                                   .epoch = -1};
}

/* Stage the changes of @write, and encode their records, if there are any, into *@ret_batch. */
static enum pyr_err evaluate(struct table_host *table,
                             struct table_write_op *write,
                             struct bytes_mut *ret_batch,
                             struct pyr_error *reterr)
{
    const struct wire_table_write *args = &write->args;
    const struct batch_identity identity = identity_of(args);
    uint32_t bytes_max = table->hosted->limits.batch_bytes_max;
    TRY(check_read_set(table, args, reterr));

    for (uint32_t index = 0; index < args->change_count; index++) {
        TRY(stage_change(table, write, &args->changes[index], reterr));
    }
    if (table->engine.write.record_count > 0) {
        TRY(batch_build(table, &identity, ret_batch, reterr));
    }
    if (ret_batch->count > bytes_max) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the write has %zu bytes, but the topic's max.message.bytes is %" PRIu32
                       "; write less at a time or raise the limit",
                       ret_batch->count, bytes_max);
    }
    return PYR_OK;
}

/* -- Waiting for Kafka transactions -- */

/* Return whether an open transaction has written a key that @write changes, and say so in @reterr.
 * The write would follow that record in the log, so its result depends on whether the record
 * commits. A key that @write has only read needs no wait: the write is then serialized before the
 * transaction. */
static bool is_blocked(struct table_host *table,
                       const struct table_write_op *write,
                       struct pyr_error *reterr)
{
    for (uint32_t index = 0; table->engine.pending && index < write->args.change_count; index++) {
        const struct wire_table_change *row = &write->args.changes[index];
        table->work_left--;
        if (row->kind != WIRE_CHANGE_EVENT && kv_pending_has_key(&table->engine, row->key)) {
            err_fill(reterr, PYR_ERR_BUSY,
                     "an open Kafka transaction has written key '%.*s' of table '%s'; retry, "
                     "or see 'pyralog txn list'",
                     (int)MIN(row->key.count, KEY_PRINT_BYTES_MAX), (const char *)data_of(row->key),
                     table->hosted->name);
            return true;
        }
    }
    return false;
}

/* Move the blocked @op out of the way of later writes, unless its time is up. */
static void set_aside(struct table_host *table, struct op *op)
{
    if (op->deadline_ns > table->hosted->broker->now_ns) {
        queue_remove(op);
        queue_push(&table->blocked, op);
    }
}

bool table_writes_poll(struct table_host *table)
{
    struct hosted_partition *hosted = table->hosted;
    const struct op *last = table->blocked.last;
    bool has_new_marker = table->has_new_marker;

    table->has_new_marker = false; /* A write that is retried may apply another marker. */
    for (bool is_over = !last; !is_over;) {
        struct op *op = queue_pop(&table->blocked);
        bool is_due = has_new_marker || op->deadline_ns <= hosted->broker->now_ns ||
                      !table->settings.is_enabled || !replica_leads(hosted->replica, nullptr);
        is_over = op == last;
        if (is_due) {
            produce_enqueue(hosted, op);
            hosted->broker->service.needs_step = true;
        } else {
            queue_push(&table->blocked, op);
        }
    }
    return last != nullptr;
}

/* -- Starting and canceling -- */

void table_write_start(struct hosted_partition *hosted, struct op *op)
{
    struct table_write_op *write = (struct table_write_op *)op;
    const struct wire_table_write *args = &write->args;
    uint32_t index = 0;

    while (index < args->change_count && args->changes[index].kind == WIRE_CHANGE_DELETE) {
        index++;
    }
    write->produce.only_deletes = index == args->change_count;
    produce_start(hosted, op);
}

void table_write_cancel(struct hosted_partition *hosted, struct op *op)
{
    const struct table_host *table = table_of(hosted);

    if (table && op->queue == &table->blocked) {
        queue_remove(op);
        op_complete(hosted->broker, op, STATUS_CANCELED);
    } else {
        produce_cancel(hosted, op);
    }
}

/* -- Appending -- */

/* Append @batch for @write. Unless @is_accepted, the log appends a rejection entry in its place. */
static enum pyr_err append_batch(struct hosted_partition *hosted,
                                 struct table_write_op *write,
                                 struct bytes_mut batch,
                                 bool is_accepted,
                                 struct pyr_error *reterr)
{
    struct produce_op *produce = &write->produce;

    const struct bytes sealed = {batch.data, batch.count};
    TRY(batch_header_read(sealed, &produce->validation.header, reterr));
    produce->batch = sealed;
    produce->token = CONDITION_NONE;
    produce->expected_end.value = is_accepted ? CONDITION_NONE : INT64_MAX;
    produce->is_strict = true;
    produce->resume_position = write->args.resume_position;
    enum pyr_err err = produce_append(hosted, produce, reterr);
    produce->batch.data = nullptr; /* Its size is still needed for statistics. */
    return err;
}

/* Use up the sequence number of @write, which changes nothing and has the result @verdict. */
static enum pyr_err append_rejection(struct hosted_partition *hosted,
                                     struct table_write_op *write,
                                     const struct pyr_error *verdict,
                                     struct pyr_error *reterr)
{
    const struct batch_identity identity = identity_of(&write->args);
    uint8_t memory[2 * BATCH_HEADER_BYTES];
    struct builder builder;

    if (MUTANT(table_rejection_unlogged) && verdict->code == PYR_ERR_CONDITION) {
        return err_set(reterr, verdict->code, "%s", verdict->message);
    }
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    TRY(builder_add(&builder, &(struct record){0}, reterr));
    TRY(append_batch(hosted, write, builder_seal(&builder, &identity), false, reterr));
    write->produce.batch.count = 0;
    write->verdict = status_of(verdict->code);
    if (verdict->code != PYR_OK) {
        op_set_message(&write->produce.op, verdict->message);
    }
    if (verdict->code == PYR_ERR_NO_MEMORY) {
        table_of(hosted)->changes_rejected += write->args.change_count;
    }
    return PYR_OK;
}

static enum pyr_err evaluate_and_append(struct table_host *table,
                                        struct table_write_op *write,
                                        struct pyr_error *reterr)
{
    struct kv_engine *engine = &table->engine;
    const struct replica_response *response = &write->produce.response;
    struct pyr_error verdict = {0};
    struct bytes_mut batch = {0};

    TRY(table_prepare_write(table->hosted, reterr));
    if (table->work_left <= 0) {
        return table_fail_busy(table, reterr);
    }
    if (is_blocked(table, write, reterr)) {
        set_aside(table, &write->produce.op);
        return PYR_ERR_BUSY;
    }
    TRY(kv_engine_begin(engine, write->args.change_count, io_now_wall_ms(engine->io), reterr));
    bool is_accepted = evaluate(table, write, &batch, &verdict) == PYR_OK && batch.data;
    enum pyr_err err;
    if (is_accepted) {
        err = append_batch(table->hosted, write, batch, true, reterr);
    } else {
        err = append_rejection(table->hosted, write, &verdict, reterr);
    }
    if (err == PYR_OK && response->result == REPLICA_APPENDED) {
        table->changes_accepted += engine->write.record_count;
        table_confirm(table, response);
    } else {
        kv_engine_rollback(engine);
    }
    io_free(engine->io, batch.data);
    return err;
}

enum status table_write_append(struct hosted_partition *hosted,
                               struct produce_op *produce,
                               struct pyr_error *reterr)
{
    struct table_write_op *write = (struct table_write_op *)produce;
    const struct wire_table_write *args = &write->args;
    const struct batch_sequence batch = {.id = args->producer,
                                         .epoch = (int16_t)args->epoch,
                                         .sequence_first = args->sequence,
                                         .sequence_count = PRODUCER_ANY_COUNT,
                                         .is_strict = true,
                                         .resume_position = args->resume_position};

    if (args->producer < 0 || args->epoch < 0 || args->epoch > INT16_MAX || args->sequence < 0) {
        return status_of(err_set(reterr, PYR_ERR_INVALID,
                                 "a write to a table needs a producer id, an epoch of at most %d "
                                 "and a sequence number, none of them negative",
                                 INT16_MAX));
    }
    if (!table_of(hosted)) { /* Fail at once, instead of holding up the produces in the queue. */
        IGNORE_ERROR(table_fail_missing(hosted, reterr), "only its message is needed");
        produce->op.is_delay_expected = true;
        return STATUS_NOT_A_TABLE;
    }
    /* If an earlier attempt turns out to have been rejected, its reason is not known. It had no
     * effect, so the client may as well have the write evaluated again. */
    write->verdict = STATUS_BUSY;
    enum pyr_err err =
        replica_check_producer(hosted->replica, &batch, &write->produce.response, reterr);
    if (err != PYR_OK || write->produce.response.result != REPLICA_APPENDED) {
        return status_of(err);
    }
    return status_of(evaluate_and_append(table_of(hosted), write, reterr));
}

/* -- Completing -- */

/* Complete the repeated increment @write with the sum that its first attempt wrote, which is in
 * @batches unless compaction has removed it. */
static void complete_with_sum(struct hosted_partition *hosted,
                              struct table_write_op *write,
                              struct bytes batches)
{
    int64_t offset = write->produce.response.proposal.offset_end - 1;
    struct kv_replay replay;
    struct record_view record;

    kv_replay_begin(&replay, hosted->broker->io, batches, offset);
    write->is_final = kv_replay_next(&replay, &record) && record.offset == offset &&
                      record.value.count == sizeof write->sum;
    write->sum = write->is_final ? (int64_t)get_be64(record.value.data) : 0;
    enum pyr_err err = kv_replay_end(&replay, &offset, nullptr);
    if (write->is_final || err != PYR_OK) {
        op_complete(hosted->broker, &write->produce.op, write->is_final ? STATUS_OK : STATUS_BUSY);
        return;
    }
    op_fail_as(hosted->broker, &write->produce.op, STATUS_NOT_FOUND,
               "the increment was applied, but compaction has since removed its sum from the log; "
               "read the counter instead");
}

/* The task that reads the batch of a repeated increment, and completes the write. */
struct sum_reader {
    struct task task;
    struct table_write_op *write; /* NULL once it is complete. */
};

static void fail_sum(struct sum_reader *reader, const char *message)
{
    op_fail_as(reader->task.broker, &reader->write->produce.op, STATUS_BUSY, message);
    reader->write = nullptr;
}

static void on_sum_read(struct task *task, const struct log_read *read)
{
    struct sum_reader *reader = (struct sum_reader *)task;

    if (read->err != PYR_OK) {
        fail_sum(reader, read->error.message);
        return;
    }
    complete_with_sum(task->hosted, reader->write, read->reader.run.data);
    reader->write = nullptr;
}

static enum task_result read_sum(struct task *task)
{
    struct sum_reader *reader = (struct sum_reader *)task;
    struct hosted_partition *hosted = task->hosted;
    int64_t end = reader->write->produce.response.proposal.offset_end;
    struct bytes cached = partition_cached_batches(hosted->partition, end - 1);
    struct log_read read = {.want = {.offset = end - 1, .offset_end = end, .bytes_max = 1}};
    struct pyr_error error;

    if (cached.count > 0 || end <= replica_status(hosted->replica).start) {
        complete_with_sum(hosted, reader->write, cached);
        reader->write = nullptr;
    } else if (segment_log_view(hosted->partition->segments, end - 1, &read.view, &error) !=
               PYR_OK) {
        fail_sum(reader, error.message);
    } else if (task_read(task, &read, on_sum_read) == TASK_FAILED) {
        fail_sum(reader, task->failure);
    }
    return TASK_NEXT;
}

static void stop_sum_reader(struct task *task)
{
    struct sum_reader *reader = (struct sum_reader *)task;

    if (reader->write) {
        fail_sum(reader, "the replica was closed before the sum of the increment was read; retry");
    }
}

static const struct task_kind sum_reader_task = {
    .activity = "reading the sum of an increment",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct sum_reader),
    .steps = {read_sum},
    .stop = stop_sum_reader,
};

static void find_sum(struct hosted_partition *hosted, struct table_write_op *write)
{
    struct sum_reader *reader = task_start(&sum_reader_task, hosted);

    if (reader) {
        reader->write = write;
    } else {
        op_fail_as(hosted->broker, &write->produce.op, STATUS_BUSY,
                   "out of memory reading the sum of an increment; retry");
    }
}

void table_write_complete(struct hosted_partition *hosted,
                          struct produce_op *produce,
                          enum status status)
{
    struct table_write_op *write = (struct table_write_op *)produce;
    const struct wire_table_write *args = &write->args;
    enum replica_append_result result = produce->response.result;
    int64_t count =
        result == REPLICA_REFUSED ? 1 : produce->offset_end.value - produce->offset.value;

    write->sequence_next = (int32_t)((args->sequence + count) & INT32_MAX);
    if (result == REPLICA_REPEATED && args->change_count > 0 &&
        args->changes[args->change_count - 1].kind == WIRE_CHANGE_ADD) {
        find_sum(hosted, write);
        return;
    }
    write->is_final =
        result == REPLICA_APPENDED || result == REPLICA_REPEATED || result == REPLICA_REFUSED;
    if (result == REPLICA_REFUSED) {
        status = write->verdict;
        produce->offset = produce->response.record_offset;
        produce->offset_end = produce->offset;
        produce->epoch = produce->response.proposal.epoch;
    } else if (!write->is_final) {
        /* Do not report these as PYR_ERR_CONDITION, which means a failed condition here. */
        bool may_retry = result == REPLICA_UNKNOWN || result == REPLICA_FULL;
        op_set_message(&produce->op, result == REPLICA_OLD
                                         ? "the producer has already used this sequence number"
                                         : status_text(status));
        status = may_retry ? STATUS_BUSY : STATUS_INVALID_REQUEST;
    }
    op_complete(hosted->broker, &produce->op, status);
}

/* -- Expiry -- */

/* Append the tombstones that a sweep has staged. Return false if the log does not take them. */
static bool sweep_append(struct table_host *table)
{
    const struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct replica_response response;
    struct bytes_mut batch = {0};
    bool is_appended = batch_build(table, &identity, &batch, nullptr) == PYR_OK &&
                       hosted_append(table->hosted, batch, -1, &response, nullptr) == PYR_OK;

    if (is_appended) {
        table_confirm(table, &response);
    } else {
        kv_engine_rollback(&table->engine);
    }
    io_free(table->engine.io, batch.data);
    return is_appended;
}

/* Run up to SWEEP_STEPS sweeps. Return false if the log does not take their tombstones. */
static bool sweep_steps(struct table_host *table)
{
    struct kv_engine *engine = &table->engine;

    for (int step = 0; step < SWEEP_STEPS && kv_table_sweep_delay_ms(engine->table) == 0; step++) {
        if (kv_engine_begin_sweep(engine, KV_SWEEP_GROUPS_IDLE) && !sweep_append(table)) {
            return false;
        }
    }
    return true;
}

void table_sweep(struct table_host *table)
{
    struct hosted_partition *hosted = table->hosted;
    uint64_t now_ns = hosted->broker->now_ns;

    if (table->run) {
        return; /* The table is polled again when it can continue. */
    }
    int64_t delay_ms = table->engine.table ? kv_table_sweep_delay_ms(table->engine.table) : -1;
    if (delay_ms < 0 || !replica_leads(hosted->replica, nullptr) || hosted_is_unconfirmed(hosted)) {
        return;
    }
    if (delay_ms == 0 && table->sweep_ns <= now_ns) {
        bool is_appended = table_prepare_write(hosted, nullptr) == PYR_OK && sweep_steps(table);
        table->sweep_ns = now_ns + (is_appended ? 0 : SWEEP_RETRY_MS * NS_PER_MS);
    }
    hosted_wake_at(hosted, MAX(table->sweep_ns, now_ns + ((uint64_t)delay_ms * NS_PER_MS)));
}
