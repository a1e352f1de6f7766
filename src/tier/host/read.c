/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/read.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "io/grow.h"
#include "io/object_store.h"
#include "node/internal.h"
#include "partition/replica/tier.h"
#include "tier/host/attach.h"
#include "tier/host/cache.h"
#include "tier/host/state.h"

#define LOG_INTERVAL_NS (10 * NS_PER_S)

/* How long a read waits for the object store before the client is told to retry. */
#define TIER_WAIT_NS UINT64_C(3000000000)

/* A cached block, valid until the next call into the cache. */
struct tier_block {
    struct tier_entry entry;
    struct bytes data;
    struct bytes aborted; /* The aborted transactions of its object. */
};

/* -- The start of the log -- */

/* After a restart, the replica's state may be behind its local start. It must not conclude from
 * that state that older records are gone (TIR-7). */
static bool is_start_known(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    if (tier_settings_of(hosted).phase == 0) {
        return mark || hosted->is_confirmed || !hosted->broker->node->remote.store;
    }
    const struct replica_status status = replica_status(hosted->replica);
    bool is_current = status.role == CONSENSUS_LEADER && status.committed > status.epoch_start;

    return mark && (is_current || tier_mode_of(mark->phase) == TIER_ON ||
                    mark->phase >= tier_settings_of(hosted).phase);
}

static enum pyr_err wait_for_mark(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    hosted_wake_at(hosted, hosted->broker->now_ns + (NS_PER_S / 4));
    return err_set(reterr, PYR_ERR_BUSY,
                   "this replica does not know yet which records are in the object store");
}

static enum log_start_state find_start_state(const struct hosted_partition *hosted)
{
    if (tier_is_attaching(hosted)) {
        return LOG_START_ATTACHING;
    }
    return is_start_known(hosted) ? LOG_START_KNOWN : LOG_START_UNKNOWN;
}

/* -- Lookups -- */

static bool mark_covers_evicted(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    return mark && mark->end >= replica_local_start(hosted->replica).value;
}

/* Like tier_find(), in a committed manifest that has all records before the local start. */
static enum pyr_err find_entry(struct hosted_partition *hosted,
                               struct tier_query query,
                               struct tier_entry *ret_entry,
                               struct pyr_error *reterr)
{
    const struct tier_mark *mark = hosted_remote_mark(hosted);

    if (!mark || !mark_covers_evicted(hosted)) {
        return wait_for_mark(hosted, reterr);
    }
    const struct tier_stamp manifest = query.field == TIER_BY_OFFSET
                                           ? tier_manifest_for(hosted, mark, query.from)
                                           : mark->manifest;
    enum pyr_err err = tier_find(hosted, manifest, query, ret_entry, reterr);
    if (query.field == TIER_BY_OFFSET &&
        (err == PYR_ERR_OUT_OF_RANGE || (err == PYR_OK && ret_entry->first > query.from))) {
        char key[OBJECT_KEY_BYTES];
        tier_key_manifest(key, &hosted->id, manifest);
        return err_set(reterr, PYR_ERR_CORRUPT, "manifest '%s' lacks offset %" PRId64, key,
                       query.from); /* TIR-7 */
    }
    return err;
}

static enum pyr_err tier_epoch_end(struct hosted_partition *hosted,
                                   int32_t epoch,
                                   struct epoch_end *ret_end,
                                   struct pyr_error *reterr)
{
    const struct record_offset local = replica_local_start(hosted->replica);
    struct tier_entry entry = {0};
    enum pyr_err err = find_entry(
        hosted, (struct tier_query){.field = TIER_BY_EPOCH, .above = epoch}, &entry, reterr);

    if (err == PYR_OK) {
        bool is_known = entry.epoch_before > 0 && entry.epoch_before <= epoch;
        *ret_end = (struct epoch_end){is_known ? entry.epoch_before : EPOCH_NONE, {entry.first}};
    } else if (err == PYR_ERR_OUT_OF_RANGE) { /* The next epoch begins with the local log. */
        TRY(find_entry(hosted, (struct tier_query){.from = local.value - 1}, &entry, reterr));
        *ret_end = (struct epoch_end){entry.epoch, local};
        return PYR_OK;
    }
    return err;
}

static enum pyr_err load_block(struct hosted_partition *hosted,
                               const struct tier_entry *object,
                               const struct fetch_op *fetch,
                               struct tier_block *ret_block,
                               struct pyr_error *reterr)
{
    struct tier_index index = {0};

    TRY(find_entry(hosted, (struct tier_query){.from = fetch->offset.value}, &ret_block->entry,
                   reterr));
    TRY(tier_load_index(hosted, object, &index, reterr));
    ret_block->aborted = index.tail; /* Loading a block evicts no index. */
    return tier_load(hosted, &fetch->op, &ret_block->entry, &ret_block->data, reterr);
}

static enum pyr_err tier_block_at(struct hosted_partition *hosted,
                                  const struct fetch_op *fetch,
                                  struct tier_block *ret_block,
                                  struct pyr_error *reterr)
{
    const struct tier_query query = {.from = fetch->offset.value, .level = TIER_OBJECT};
    struct tier_entry object = {0};

    TRY(find_entry(hosted, query, &object, reterr));
    enum pyr_err err = load_block(hosted, &object, fetch, ret_block, reterr);
    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_NOT_FOUND) {
        err_wrap(reterr, "the object that ends before offset %" PRId64, object.end);
    } else if (err == PYR_OK) {
        health_on_job(hosted->broker, NULL, "remote_read_stalled", NULL);
    }
    return err;
}

static enum pyr_err tier_block_at_time(struct hosted_partition *hosted,
                                       struct record_offset from,
                                       int64_t timestamp_ms,
                                       struct tier_block *ret_block,
                                       struct pyr_error *reterr)
{
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    struct tier_entry *entry = &ret_block->entry;

    if (mark && timestamp_ms > mark->evicted_ms) {
        return PYR_ERR_OUT_OF_RANGE;
    }
    /* Descend one level at a time, so that a recent time needs no request to the store. */
    for (entry->level = UINT32_MAX; entry->level > TIER_BLOCK;) {
        const struct tier_query query = {TIER_BY_TIME, from.value,
                                         MAX(timestamp_ms, INT64_MIN + 1) - 1, entry->level - 1};
        TRY(find_entry(hosted, query, entry, reterr));
        if (entry->first >= replica_local_start(hosted->replica).value) {
            return PYR_ERR_OUT_OF_RANGE;
        }
    }
    return tier_load(hosted, NULL, entry, &ret_block->data, reterr);
}

/* -- Fetches -- */

/* Add the encoded @rows that overlap the raw offsets of @aborts. Return false if out of memory. */
static bool select_aborted(struct abort_search *aborts, struct bytes rows)
{
    for (; rows.count >= TIER_ABORTED_BYTES; rows = bytes_after(rows, TIER_ABORTED_BYTES)) {
        const size_t step = sizeof(int64_t);
        const struct aborted_txn row = {
            (int64_t)get_le64(rows.data), (int64_t)get_le64(rows.data + step),
            (int64_t)get_le64(rows.data + (2 * step)), (int64_t)get_le64(rows.data + (3 * step))};
        if (row.raw_first >= aborts->range_end || row.raw_marker < aborts->offset) {
            continue;
        }
        if (!IO_RESERVE(aborts->io, &aborts->rows, &aborts->capacity, aborts->count + 1)) {
            return false;
        }
        aborts->rows[aborts->count++] = row;
    }
    return true;
}

static bool tier_fetch(struct hosted_partition *hosted,
                       struct fetch_op *fetch,
                       const struct tier_block *block)
{
    struct batch_iter iter = {.rest = block->data};
    int64_t internal_count = block->entry.internal_count;
    bool is_found = false;
    bool has_result = true;

    while (!is_found && batch_iter_next(&iter)) {
        internal_count += batch_internal_count(iter.data.data);
        is_found = batch_kind(&iter.header) != BATCH_INTERNAL &&
                   batch_offset_end(&iter.header) - internal_count > fetch->offset.value;
    }
    if (is_found) {
        struct bytes batches = bytes_after(block->data, iter.position);
        struct abort_search aborts = {.io = hosted->broker->io,
                                      .offset = iter.header.base_offset,
                                      .range_end = batches_limit(&batches, fetch->bytes_granted)};
        has_result = (fetch->isolation == ISOLATION_UNCOMMITTED || MUTANT(tier_ignores_aborts) ||
                      select_aborted(&aborts, block->aborted)) &&
                     fetch_result_copy(hosted->broker, fetch, batches, internal_count, &aborts);
        io_free(aborts.io, aborts.rows);
    } else { /* Compaction removed the rest of the block before the topic was tiered. */
        fetch->offset_next.value = block->entry.end;
    }
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    if (mark && fetch->offset_next.value > fetch->offset.value) {
        int64_t end = replica_local_start(hosted->replica).value;
        tier_cache_release(hosted, &fetch->op, &block->entry,
                           fetch->offset_next.value >= MIN(block->entry.end, end));
        tier_read_ahead(hosted, &fetch->op, tier_manifest_for(hosted, mark, block->entry.end),
                        block->entry.end, end);
    }
    return has_result;
}

static enum status tier_read_status(struct hosted_partition *hosted,
                                    const struct op *op,
                                    struct pyr_error *error)
{
    struct broker_shard *broker = hosted->broker;
    struct replica *replica = hosted->replica;
    bool is_missing = error->code == PYR_ERR_NOT_FOUND;
    bool is_lost = is_missing || error->code == PYR_ERR_CORRUPT;

    err_wrap(error, "cannot read tiered records");
    /* Only the current leader can be sure that no newer manifest has replaced the object. */
    if (is_missing && !replica_leads(replica, NULL)) {
        return STATUS_NOT_LEADER;
    }
    if (error->code == PYR_ERR_BUSY && mark_covers_evicted(hosted)) {
        /* Any response of the store ends this series. */
        health_on_failure(broker, "remote_read_stalled", CAUSE_REMOTE_READ, error->message);
    }
    if (error->code == PYR_ERR_BUSY || (is_missing && !replica_lease_holds(replica) &&
                                        !replica_barrier_holds(replica, op->since_ns))) {
        return STATUS_REMOTE_UNAVAILABLE;
    }
    /* A lost object fails the request, which is reported with its partition. */
    const char *event = is_lost ? "remote_object_lost" : "remote_read_failed";
    uint32_t hash = is_lost ? checksum_crc32c(0, bytes_of_text(error->message)) : 0;
    uint64_t *log_ns =
        &tier_shard_of(broker)->read_log_ns[hash % COUNT_OF(tier_shard_of(broker)->read_log_ns)];
    if (!is_lost) {
        health_on_failure(broker, event, CAUSE_REMOTE_READ, error->message);
    }
    if (broker->now_ns >= *log_ns) { /* Kafka's responses have no message. */
        *log_ns = broker->now_ns + LOG_INTERVAL_NS;
        broker_log_warning(
            broker, event, "log '%s': %s; %s", hosted->name, error->message,
            is_lost ? "restore the object, or delete its records and all older ones with "
                      "pyralog topic trim --before=OFFSET"
                    : "check the store with pyralog why --deep");
    }
    return is_lost ? STATUS_REMOTE_LOST : STATUS_REMOTE_UNAVAILABLE;
}

/* Get the block for @fetch. Returns PYR_ERR_OUT_OF_RANGE if the consumer has diverged. */
static enum pyr_err remote_load(struct hosted_partition *hosted,
                                struct fetch_op *fetch,
                                struct tier_block *ret_block,
                                struct pyr_error *reterr)
{
    const struct tier_entry *entry = &ret_block->entry;
    TRY(tier_block_at(hosted, fetch, ret_block, reterr));

    int32_t epoch = fetch->offset.value > entry->first ? entry->epoch : entry->epoch_before;
    if (fetch->last_epoch <= 0 || fetch->last_epoch == epoch) {
        return PYR_OK;
    }
    struct epoch_end end = hosted_epoch_end(hosted, fetch->last_epoch);
    if (hosted_is_epoch_remote(hosted, fetch->last_epoch)) {
        /* If this succeeds, it has loaded nothing, so the block is still valid. */
        TRY(tier_epoch_end(hosted, fetch->last_epoch, &end, reterr));
    }
    return fetch_check_divergence(fetch, end, reterr);
}

/* Let the remote @fetch wait after @error, or complete it. With a strict timeout, even a lasting
 * error is reported only at the deadline, because Kafka's clients would retry it at once. */
static enum fetch_progress remote_wait(struct hosted_partition *hosted,
                                       struct fetch_op *fetch,
                                       struct pyr_error *error)
{
    struct op *op = &fetch->op;
    bool is_strict = fetch->has_strict_timeout || op->is_canceled;
    enum status status =
        fetch->has_diverged ? STATUS_OFFSET_OUT_OF_RANGE : tier_read_status(hosted, op, error);
    uint64_t deadline_ns = is_strict ? op_timeout_ns(op) : op->since_ns + TIER_WAIT_NS;

    if (hosted->broker->now_ns < deadline_ns &&
        (status == STATUS_REMOTE_UNAVAILABLE || (is_strict && status == STATUS_REMOTE_LOST))) {
        hosted_wake_at(hosted, deadline_ns);
        return FETCH_LOADS;
    }
    if (is_strict && error->code == PYR_ERR_BUSY && hosted_remote_mark(hosted)) {
        status = STATUS_OK; /* The load continues, and the next fetch finds the block. */
    } else {
        op_set_message(op, error->message);
    }
    fetch_complete(hosted, fetch, status);
    return FETCH_DONE;
}

static enum fetch_progress remote_read(struct hosted_partition *hosted,
                                       struct fetch_op *fetch,
                                       bool is_late)
{
    struct fetch_budget *budget = fetch->budget;
    size_t space = fetch_memory_available(hosted->broker, &fetch->op);
    bool is_spent = budget && !fetch->may_exceed && atomic_load(&budget->has_records) &&
                    atomic_load(&budget->bytes_left) <= 0;
    bool has_result = true;
    struct tier_block block = {0};
    struct pyr_error error;

    if (space == 0 && !is_late) {
        hosted->broker->fetch_memory.has_waiting = true;
        return FETCH_RETRIES;
    }
    if (space > 0 && !is_spent) {
        if (remote_load(hosted, fetch, &block, &error) != PYR_OK) {
            return remote_wait(hosted, fetch, &error);
        }
        fetch_budget_take(fetch, MIN(MIN(fetch->bytes_max, FETCH_BYTES_MAX), space));
        has_result = tier_fetch(hosted, fetch, &block);
        fetch_budget_settle(fetch);
    }
    fetch_complete(hosted, fetch, has_result ? STATUS_OK : STATUS_NO_MEMORY);
    return FETCH_DONE;
}

/* -- Offset lookups -- */

/* Park @find, whose remote read has met @error, or fail it if more waiting does not help. */
static void wait_for_store(struct hosted_partition *hosted,
                           struct find_offset_op *find,
                           struct pyr_error *error)
{
    enum status status = tier_read_status(hosted, &find->op, error);
    uint64_t deadline_ns = find->op.since_ns + TIER_WAIT_NS;
    struct tier_partition *tier = feature_create_state(hosted, &tier_feature, NULL);

    if (tier && status == STATUS_REMOTE_UNAVAILABLE && hosted->broker->now_ns < deadline_ns &&
        !hosted->is_closing) {
        queue_push(&tier->lookups, &find->op);
        hosted_wake_at(hosted, deadline_ns);
    } else {
        op_fail_as(hosted->broker, &find->op, status, error->message);
    }
}

static void await_start(struct hosted_partition *hosted, struct find_offset_op *find)
{
    struct pyr_error error;

    (void)wait_for_mark(hosted, &error);
    wait_for_store(hosted, find, &error);
}

static bool find_epoch_end(struct hosted_partition *hosted,
                           struct find_offset_op *find,
                           struct epoch_end *ret_end)
{
    struct pyr_error error;

    if (tier_epoch_end(hosted, find->epoch, ret_end, &error) != PYR_OK) {
        wait_for_store(hosted, find, &error);
        return false;
    }
    return true;
}

static enum remote_search find_time(struct hosted_partition *hosted,
                                    struct find_offset_op *find,
                                    struct record_offset from,
                                    struct remote_batches *ret_batches)
{
    struct tier_block block = {0};
    struct pyr_error error;
    enum pyr_err err = tier_block_at_time(hosted, from, find->guess_ms, &block, &error);

    if (err == PYR_ERR_OUT_OF_RANGE) {
        return REMOTE_SEARCH_LOCAL;
    }
    uint8_t *copy =
        err == PYR_OK ? io_alloc_raw(hosted->broker->io, block.data.count, sizeof(uint64_t)) : NULL;
    if (err == PYR_OK && !copy) {
        (void)err_set(&error, PYR_ERR_NO_MEMORY, "out of memory for a search by time");
    }
    if (!copy) {
        wait_for_store(hosted, find, &error);
        return REMOTE_SEARCH_TAKEN;
    }
    memcpy(copy, block.data.data, block.data.count);
    *ret_batches = (struct remote_batches){.data = {copy, block.data.count},
                                           .internal_count = block.entry.internal_count,
                                           .end = {block.entry.end},
                                           .epoch = block.entry.epoch};
    tier_cache_release(hosted, NULL, &block.entry, false);
    return REMOTE_SEARCH_FOUND;
}

void tier_resume_lookups(struct hosted_partition *hosted)
{
    struct tier_partition *tier = tier_partition_of(hosted);
    struct op_queue parked = tier->lookups;

    tier->lookups = (struct op_queue){0};
    while (parked.first) {
        list_offsets_resume(hosted, queue_pop(&parked));
    }
}

const struct remote_log tier_remote_log = {
    .start_state = find_start_state,
    .fetch = remote_read,
    .await_start = await_start,
    .find_epoch_end = find_epoch_end,
    .find_time = find_time,
};
