/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/table_host.h"

#include <inttypes.h>
#include <string.h>

#include "base/mutant.h"
#include "kv/replay.h"
#include "metadata/topic_config.h"

enum {
    /* A table applies this much of its log per event loop iteration, which takes a few ms. */
    TURN_BYTES_MAX = 256 << 10,
    /* A replica gets at least this much memory, however many tables share the node. */
    SHARE_BYTES_MIN = 2 << 20,
    /* The memory limit of a node that has none configured, as in the simulator. */
    POOL_BYTES_DEFAULT = 256 << 20,
};

/* -- Memory -- */

static uint32_t local_replica_count(const struct view_topic *topic, struct node_id self)
{
    uint32_t count = 0;

    for (int32_t number = 0; number < topic->topic.partition_count; number++) {
        const struct view_partition *partition = &topic->partitions[number];
        for (int index = 0; index < partition->replica_count + partition->removing_count; index++) {
            count += node_id_equal(partition->replicas[index], self);
        }
    }
    return count;
}

/* Return what the table replicas of the whole node ask for, according to the cluster metadata. */
static const struct table_demand *node_demand(struct broker_shard *broker)
{
    const struct metadata_view *view = service_metadata(broker);
    struct table_demand *demand = &broker->table_demand;

    if (demand->applied_end == view->applied_end) {
        return demand;
    }
    *demand = (struct table_demand){.applied_end = view->applied_end};
    for (uint32_t index = 0; index < view->topic_count; index++) {
        struct topic_table options = topic_config_table(&view->topics[index]->topic);
        uint32_t count = options.is_enabled
                             ? local_replica_count(view->topics[index], broker->node->self.node)
                             : 0;
        demand->fixed_bytes += (double)options.memory_bytes * count;
        demand->flexible_count += options.memory_bytes == 0 ? count : 0;
    }
    return demand;
}

/* Return the memory limit of @table. Replicas whose topic sets no limit share equally what the
 * others leave of the node's limit. If that is not enough, all get proportionally less. */
static uint64_t memory_share(const struct table_host *table)
{
    struct broker_shard *broker = table->hosted->broker;
    const struct table_demand *demand = node_demand(broker);
    uint64_t configured = broker->node->table_bytes_max;
    double pool = (double)(configured > 0 ? configured : POOL_BYTES_DEFAULT);
    double flexible =
        (pool - demand->fixed_bytes) / (demand->flexible_count > 0 ? demand->flexible_count : 1);

    flexible = flexible > SHARE_BYTES_MIN ? flexible : SHARE_BYTES_MIN;
    double total = demand->fixed_bytes + (flexible * demand->flexible_count);
    double share = table->settings.bytes_max > 0 ? (double)table->settings.bytes_max : flexible;
    share = total > pool ? share * pool / total : share;
    share = share < pool ? share : pool;
    return share > SHARE_BYTES_MIN ? (uint64_t)share : SHARE_BYTES_MIN;
}

void table_use_headroom(struct table_host *table, bool is_used)
{
    kv_table_set_limit(table->engine.table, table->bytes_max, is_used ? table->bytes_max / 4 : 0);
}

/* An overwrite or a deletion needs memory until it commits. The leader gives it only half of the
 * headroom, so that the change also fits on a replica whose memory is laid out differently. */
enum pyr_err table_limit_change(struct table_host *table, struct bytes key, bool has_value)
{
    struct kv_table *keys = table->engine.table;
    bool is_new = has_value && !kv_table_newest(keys, key);

    kv_table_set_limit(keys, table->bytes_max, is_new ? 0 : table->bytes_max / 8);
    /* New keys must not take over the headroom that earlier overwrites have allocated and freed. */
    return is_new && kv_table_key_bytes(keys) >= table->bytes_max ? PYR_ERR_NO_MEMORY : PYR_OK;
}

enum pyr_err table_fail_full(const struct table_host *table,
                             enum pyr_err code,
                             struct pyr_error *reterr)
{
    return err_set(reterr, code,
                   "table '%s' is full: the write does not fit in its memory limit of %" PRIu64
                   " bytes; delete keys, write fewer at a time, or raise the limit with 'pyralog "
                   "topic alter --table-memory' (within the node's limits.table_bytes)",
                   table->hosted->partition->name, table->bytes_max);
}

/* -- The engine -- */

static void engine_destroy(struct table_host *table)
{
    table_snapshot_cancel(table);
    kv_engine_deinit(&table->engine);
}

/* Replace the engine with an empty one that starts at @start. Sets table->failure. */
static void engine_create(struct table_host *table, struct table_position start)
{
    struct broker_shard *broker = table->hosted->broker;
    struct table_indexes indexes;
    const struct kv_table_options options = {.io = broker->io,
                                             .seed = prng_next(&broker->prng),
                                             .bytes_max = table->bytes_max,
                                             .is_ordered = true,
                                             .can_discard = true,
                                             .is_larger_than_memory = true,
                                             .name = table->hosted->partition->name};

    engine_destroy(table);
    table->applied = start;
    table->published = start;
    table->needs_discard = false;
    table->failure.code = PYR_OK;
    if (table_indexes_parse(string_bytes(table->settings.indexes), &indexes, &table->failure) !=
            PYR_OK ||
        kv_engine_init(&table->engine, &options, indexes.items, indexes.count, &table->failure) !=
            PYR_OK) {
        engine_destroy(table);
        return;
    }
    table->slot = kv_table_add_reader(table->engine.table);
    kv_engine_publish(&table->engine, start.version);
}

/* Give up the unpublished changes. The engine discards them before it is next changed. */
static void rewind_to_published(struct table_host *table)
{
    table->applied = table->published;
    table->needs_discard = true;
}

/* Publish the applied batches that are committed. */
static void publish_committed(struct table_host *table)
{
    const struct partition *partition = table->hosted->partition;
    struct table_position end = table->applied;

    if (end.raw > partition->offset_committed && !MUTANT(table_publishes_uncommitted)) {
        end.raw = partition->offset_committed; /* TBL-1 */
        end.version = partition_record_offset(partition, end.raw);
    }
    if (end.raw > table->published.raw) {
        table->published = end;
        kv_engine_publish(&table->engine, end.version);
        kv_engine_prune(&table->engine);
    }
}

/* -- Applying the log -- */

static enum pyr_err apply_record(struct table_host *table,
                                 const struct record_view *record,
                                 int64_t version,
                                 struct pyr_error *reterr)
{
    int64_t ttl_ms = 0;
    bool is_deletion = record_is_null(record->value) || record_ttl_ms(record, &ttl_ms);

    table_note_record(table, version, record->key,
                      is_deletion && !MUTANT(table_pin_misses_deletion)); /* TBL-4 */
    return kv_engine_apply(&table->engine, record, version, reterr);
}

/* Apply the records of @batch, before which the log has @internal_count internal entries. */
static enum pyr_err apply_batch(struct table_host *table,
                                struct bytes batch,
                                int64_t internal_count)
{
    struct kv_replay replay;
    struct record_view record;
    int64_t end = 0;
    enum pyr_err err = PYR_OK;

    table_use_headroom(table, true);
    kv_replay_begin(&replay, table->engine.io, batch, table->applied.raw);
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        err = apply_record(table, &record, record.offset - internal_count, &table->failure);
    }
    enum pyr_err end_err = kv_replay_end(&replay, &end, err == PYR_OK ? &table->failure : NULL);
    table_use_headroom(table, false);
    if (err != PYR_OK || end_err != PYR_OK) {
        return table->failure.code;
    }
    table->applied =
        (struct table_position){end, end - internal_count - batch_internal_count(batch.data)};
    return PYR_OK;
}

static void apply_failed(struct table_host *table)
{
    bool is_full = table->failure.code == PYR_ERR_NO_MEMORY;

    err_wrap(&table->failure, "table '%s' cannot apply its log%s", table->hosted->partition->name,
             is_full ? " (raise the table's memory limit or the node's limits.table_bytes)" : "");
    rewind_to_published(table);
    applier_fail(&table->applier, &table->failure);
}

/* Make the shard poll @table again without sleeping first. */
static void continue_soon(struct table_host *table)
{
    hosted_wake(table->hosted);
    table->hosted->broker->service.needs_step = true;
}

/* Apply @batches, or as many of them as this event loop iteration allows. */
static void apply_batches(struct table_host *table, struct bytes batches, int64_t internal_count)
{
    struct batch_header header;

    while (batches.count > 0 && table->failure.code == PYR_OK &&
           table->turn_bytes < TURN_BYTES_MAX) {
        if (batch_header_read(batches, &header, &table->failure) != PYR_OK ||
            apply_batch(table, (struct bytes){batches.data, header.bytes}, internal_count) !=
                PYR_OK) {
            apply_failed(table);
            return;
        }
        publish_committed(table);
        internal_count += batch_internal_count(batches.data);
        table->turn_bytes += header.bytes;
        table->unsaved_bytes += header.bytes;
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    if (table->turn_bytes >= TURN_BYTES_MAX) {
        continue_soon(table);
    }
}

static void apply_committed(void *ctx, struct bytes batches)
{
    struct table_host *table = ctx;
    int64_t internal_count = table->applier.internal_count;

    if (internal_count < 0) {
        apply_batches(table, batches, table->applied.raw - table->applied.version);
        return;
    }
    table->turn_bytes = 0; /* Waste nothing that was read from disk, but then end the turn. */
    apply_batches(table, batches, internal_count);
    table->turn_bytes = TURN_BYTES_MAX;
    continue_soon(table);
}

static int64_t applied_end(void *ctx)
{
    const struct table_host *table = ctx;

    return table->applied.raw;
}

static void restart_at(void *ctx, int64_t offset)
{
    struct table_host *table = ctx;

    engine_create(table, (struct table_position){offset, table->hosted->partition->record_start});
}

/* Return whether the uncommitted batches that @table has applied are certain to be in the log. */
static bool tail_is_valid(const struct table_host *table)
{
    int32_t epoch = 0;

    return replica_leads(table->hosted->replica, &epoch) && epoch == table->tail_epoch;
}

/* Prepare the engine for the next batch, or set table->failure. */
static void engine_prepare(struct table_host *table)
{
    table->failure.code = PYR_OK;
    table->bytes_max = memory_share(table);
    if (table->is_outdated || !table->engine.table) {
        table->is_outdated = false;
        engine_create(table, (struct table_position){0});
    }
    if (table->failure.code != PYR_OK) {
        apply_failed(table);
        return;
    }
    if (!table->has_tried_snapshot && table->hosted->partition->offset_end > 0) {
        table_use_headroom(table, true); /* The snapshot of a full table needs it. */
        table_snapshot_load(table);
    }
    table->has_tried_snapshot = true;
    if (!table->engine.table) {
        return;
    }
    if (table->applied.raw > table->published.raw && !tail_is_valid(table) &&
        !MUTANT(table_keeps_uncommitted)) {
        rewind_to_published(table); /* TBL-2 */
    }
    table_use_headroom(table, true);
    if (table->needs_discard && kv_engine_discard(&table->engine, &table->failure) != PYR_OK) {
        apply_failed(table);
    }
    table_use_headroom(table, false);
    table->needs_discard = table->failure.code != PYR_OK;
    table->is_shrinking = kv_values_shrink(table->engine.table);
    if (table->is_shrinking) {
        continue_soon(table);
    }
}

/* TBL-1: segments that were copied from other replicas, perhaps before a restart, may lack records
 * whose successors this replica has not received yet. The leader's commit offset is past those. */
static void update_readable_from(struct table_host *table)
{
    const struct hosted_partition *hosted = table->hosted;
    uint64_t installs = replica_counts(hosted->replica)->installs;

    if (table->readable_from < INT64_MAX && table->installs == installs) {
        return;
    }
    table->installs = installs;
    if (segment_log_cleaned_end(hosted->partition->segments) == 0) {
        table->readable_from = 0;
    } else {
        table->readable_from =
            replica_is_caught_up(hosted->replica) ? hosted->partition->offset_committed : INT64_MAX;
    }
}

enum pyr_err table_advance(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    struct table_host *table = hosted->table;
    struct broker_shard *broker = hosted->broker;

    if (!table || !table->settings.is_enabled) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s' is not a table on this node; see 'pyralog topic alter --table'",
                       hosted->partition->name);
    }
    if (hosted->is_closing) { /* Start no further segment reads. */
        return err_set(reterr, PYR_ERR_NOT_LEADER, "the replica is closed");
    }
    update_readable_from(table);
    table->turn_bytes = table->turn == broker->turns ? table->turn_bytes : 0;
    table->turn = broker->turns;
    if (table->applier.retry_ns > broker->now_ns) {
        hosted_wake_at(hosted, table->applier.retry_ns);
    } else if (!table->applier.is_reading && !table_snapshot_is_loading(table)) {
        engine_prepare(table);
        bool is_ready = table->failure.code == PYR_OK && table->engine.table;
        if (is_ready) {
            publish_committed(table);
        }
        if (is_ready && !table->is_shrinking && table->turn_bytes < TURN_BYTES_MAX &&
            table->applied.raw < hosted->partition->offset_committed) {
            applier_step(&table->applier);
        }
    }
    return table->failure.code == PYR_OK
               ? PYR_OK
               : err_set(reterr, table->failure.code, "%s", table->failure.message);
}

struct bytes table_cached_batches(struct partition *partition, int64_t offset)
{
    struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
    struct cache_cursor cursor = {0};
    struct bytes batches = {0};

    if (chunk) {
        batches = cache_chunk_slice(chunk, offset, partition->offset_end, &cursor);
        cache_chunk_release(chunk);
    }
    return batches;
}

enum pyr_err table_prepare_write(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    struct partition *partition = hosted->partition;
    struct table_host *table = hosted->table;
    int32_t epoch = 0;

    if (!replica_leads(hosted->replica, &epoch)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of table '%s'",
                       partition->name);
    }
    enum pyr_err err = table_advance(hosted, reterr);
    if (err != PYR_OK) {
        return err;
    }
    bool is_ready = table->engine.table && !table->is_shrinking && !table->applier.is_reading &&
                    table->applier.retry_ns <= hosted->broker->now_ns;
    /* The cache holds everything from the commit offset on. */
    for (int64_t before = -1; is_ready && table->applied.raw > before &&
                              table->applied.raw >= partition->offset_committed &&
                              table->applied.raw < partition->offset_end;) {
        before = table->applied.raw;
        table->tail_epoch = epoch;
        apply_batches(table, table_cached_batches(partition, before),
                      before - table->applied.version);
    }
    if (!is_ready || table->applied.raw < partition->offset_end) {
        return err_set(reterr, PYR_ERR_BUSY, "table '%s' is still applying its log; retry",
                       partition->name);
    }
    table->tail_epoch = epoch;
    return PYR_OK;
}

void table_confirm(struct table_host *table, const struct replica_response *response)
{
    int64_t count = (int64_t)table->engine.write.record_count;
    ASSERT(response->record_offset == table->applied.version);

    for (int64_t index = 0; index < count; index++) {
        const struct pyr_record *record = &table->engine.write.records[index];
        table_note_record(table, response->record_offset + index,
                          (struct bytes){record->key, record->key_bytes},
                          !record->value || record->header_count > 0);
    }
    table->unsaved_bytes += table->engine.write.bytes;
    kv_engine_confirm(&table->engine, response->record_offset);
    table->applied =
        (struct table_position){response->proposal.offset_end, response->record_offset + count};
}

/* -- Ordinary producers -- */

/* Apply @batch, which is about to be appended. Returns PYR_ERR_TOO_LARGE if it does not fit. */
static enum pyr_err apply_produced(struct table_host *table,
                                   struct bytes batch,
                                   struct pyr_error *reterr)
{
    struct kv_replay replay;
    struct record_view record;
    int64_t version = table->applied.version;
    enum pyr_err err = PYR_OK;

    table->turn_bytes += batch.count;
    kv_replay_begin(&replay, table->engine.io, batch, 0);
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        err = table_limit_change(table, record.key, !record_is_null(record.value));
        err = err == PYR_OK ? apply_record(table, &record, version++, NULL) : err;
    }
    table_use_headroom(table, false);
    enum pyr_err end_err = kv_replay_end(&replay, &version, reterr);
    return err == PYR_OK ? end_err : PYR_ERR_TOO_LARGE;
}

/* Refuse the batch of @produce, unless it repeats a batch that is in the log already. */
static enum status refuse_batch(struct table_host *table,
                                struct produce_op *produce,
                                struct pyr_error *reterr)
{
    struct hosted_partition *hosted = table->hosted;
    const struct batch_header *header = &produce->validation.header;
    const struct producer_batch batch = {.id = header->producer_id,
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
    (void)table_fail_full(table, PYR_ERR_TOO_LARGE, reterr);
    broker_log(hosted->broker, "table_full", "%s", reterr->message); /* Some clients hide it. */
    return STATUS_TABLE_FULL;
}

enum status table_produce(struct table_host *table,
                          struct produce_op *produce,
                          struct pyr_error *reterr)
{
    struct hosted_partition *hosted = table->hosted;
    struct bytes batch = {0};
    enum pyr_err err = table_prepare_write(hosted, reterr);

    if (err != PYR_OK) {
        return err == PYR_ERR_NO_MEMORY ? refuse_batch(table, produce, reterr) : status_of(err);
    }
    bool has_tail = table->published.raw < table->applied.raw;
    if (table->turn_bytes >= TURN_BYTES_MAX) {
        continue_soon(table);
    }
    if (table->turn_bytes >= TURN_BYTES_MAX ||
        (has_tail && table->published.raw < table->retry_raw)) {
        return status_of(err_set(reterr, PYR_ERR_BUSY,
                                 "table '%s' is still applying earlier writes; retry",
                                 hosted->partition->name));
    }
    err = produce_reserve(hosted, produce, &batch, reterr);
    if (err != PYR_OK) {
        return status_of(err);
    }
    err = apply_produced(table, batch, reterr);
    bool is_full = err == PYR_ERR_TOO_LARGE;
    if (err == PYR_OK) {
        err = produce_submit(hosted, produce, batch, reterr);
    } else {
        replica_unreserve(hosted->replica);
    }
    const struct replica_response *response = &produce->response;
    if (err == PYR_OK && response->result == REPLICA_APPENDED) {
        ASSERT(response->record_offset == table->applied.version);
        table->applied.raw = response->proposal.offset_end;
        table->applied.version += produce->validation.header.record_count;
        table->unsaved_bytes += batch.count;
        return STATUS_OK;
    }
    rewind_to_published(table);
    if (is_full && has_tail) { /* Uncommitted changes hold memory, so try again without them. */
        table->retry_raw = hosted->partition->offset_end;
        return status_of(table_fail_full(table, PYR_ERR_BUSY, reterr));
    }
    return is_full ? refuse_batch(table, produce, reterr) : status_of(err);
}

/* -- Life cycle -- */

enum pyr_err table_configure(struct hosted_partition *hosted,
                             const struct table_settings *settings,
                             struct pyr_error *reterr)
{
    struct table_host *table = hosted->table;

    if (!table && !settings->is_enabled) {
        return PYR_OK;
    }
    if (!table) {
        table = io_alloc(hosted->broker->io, sizeof *table, _Alignof(struct table_host));
        if (!table) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening table '%s'",
                           hosted->partition->name);
        }
        table->hosted = hosted;
        table->readable_from = INT64_MAX;
        table->applier = (struct applier){.hosted = hosted,
                                          .error_event = "table_stalled",
                                          .bytes_max = TURN_BYTES_MAX,
                                          .ctx = table,
                                          .end = applied_end,
                                          .apply = apply_committed,
                                          .reset = restart_at};
        hosted->table = table;
    }
    table->is_outdated |= strcmp(table->settings.indexes, settings->indexes) != 0;
    table->settings = *settings;
    hosted_wake(hosted);
    return PYR_OK;
}

void table_close(struct hosted_partition *hosted)
{
    if (hosted->table) {
        ASSERT(!hosted->table->reading.first && !hosted->table->applier.is_reading);
        engine_destroy(hosted->table);
        io_free(hosted->broker->io, hosted->table);
        hosted->table = NULL;
    }
}

bool table_poll(struct hosted_partition *hosted)
{
    struct table_host *table = hosted->table;

    if (table_advance(hosted, NULL) == PYR_OK) {
        table_sweep(table);
        table_snapshot_save_if_due(table);
    }
    bool has_reads = table_reads_poll(table);
    if (!table->settings.is_enabled && !has_reads && !table->applier.is_reading) {
        table_close(hosted);
    }
    return has_reads;
}
