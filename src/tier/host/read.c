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

#define LOG_INTERVAL_NS (10 * NS_PER_S)

/* -- The start of the log -- */

const struct tier_mark *tier_active_mark(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);

    return mark && tier_phase_is_on(mark->phase) ? mark : NULL;
}

/* After a restart, the replica's state may be behind its local start. It must not conclude from
 * that state that older records are gone (TIR-7). */
static bool is_start_known(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    if (hosted->tier.phase == 0) {
        return mark || hosted->is_confirmed || !hosted->broker->node->tier.store;
    }
    const struct replica_status status = replica_status(hosted->replica);
    bool is_current = status.role == CONSENSUS_LEADER && status.committed > status.epoch_start;

    return mark && !tier_is_attaching(hosted) &&
           (is_current || tier_phase_is_on(mark->phase) || mark->phase >= hosted->tier.phase);
}

static enum pyr_err wait_for_mark(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    hosted_wake_at(hosted, hosted->broker->now_ns + (NS_PER_S / 4));
    return err_set(reterr, PYR_ERR_BUSY,
                   "this replica does not know yet which records are in the object store");
}

enum pyr_err tier_check_start(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    return is_start_known(hosted) ? PYR_OK : wait_for_mark(hosted, reterr);
}

struct record_bounds hosted_bounds(const struct hosted_partition *hosted)
{
    struct record_bounds bounds = partition_record_bounds(hosted->partition);
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);

    if (!is_start_known(hosted)) {
        bounds.start.value = 0;
    } else if (mark && (tier_phase_is_on(mark->phase) || mark->start > bounds.start.value)) {
        bounds.start.value = mark->start;
    }
    return bounds;
}

bool tier_is_remote(const struct hosted_partition *hosted, struct record_offset offset)
{
    const struct tier_mark *mark = tier_active_mark(hosted);

    return (mark ? offset.value >= mark->start : !is_start_known(hosted)) &&
           (offset.value < replica_local_start(hosted->replica).value || tier_is_attaching(hosted));
}

/* -- Lookups -- */

static bool mark_covers_evicted(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = tier_active_mark(hosted);
    return mark && mark->end >= replica_local_start(hosted->replica).value;
}

/* Like tier_find(), in a committed manifest that has all records before the local start. */
static enum pyr_err find_entry(struct hosted_partition *hosted,
                               struct tier_query query,
                               struct tier_entry *ret_entry,
                               struct pyr_error *reterr)
{
    const struct tier_mark *mark = tier_active_mark(hosted);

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

bool tier_epoch_is_remote(const struct hosted_partition *hosted, int32_t epoch)
{
    if (!tier_active_mark(hosted) && is_start_known(hosted)) {
        return false;
    }
    const struct replica_status status = replica_status(hosted->replica);
    const struct quorum_position end = epochs_end_of(status.epochs, epoch);
    return end.epoch == EPOCH_NONE || end.end < status.start;
}

enum pyr_err tier_epoch_end(struct hosted_partition *hosted,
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

enum pyr_err tier_block_at(struct hosted_partition *hosted,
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

enum pyr_err tier_block_at_time(struct hosted_partition *hosted,
                                struct record_offset from,
                                int64_t timestamp_ms,
                                struct tier_block *ret_block,
                                struct pyr_error *reterr)
{
    const struct tier_mark *mark = tier_active_mark(hosted);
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

bool tier_fetch(struct hosted_partition *hosted,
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
    const struct tier_mark *mark = tier_active_mark(hosted);
    if (mark && fetch->offset_next.value > fetch->offset.value) {
        int64_t end = replica_local_start(hosted->replica).value;
        tier_cache_release(hosted, &fetch->op, &block->entry,
                           fetch->offset_next.value >= MIN(block->entry.end, end));
        tier_read_ahead(hosted, &fetch->op, tier_manifest_for(hosted, mark, block->entry.end),
                        block->entry.end, end);
    }
    return has_result;
}

enum status tier_read_status(struct hosted_partition *hosted,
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
    uint64_t *log_ns = &broker->tier_log_ns[hash % COUNT_OF(broker->tier_log_ns)];
    if (!is_lost) {
        health_on_failure(broker, event, CAUSE_REMOTE_READ, error->message);
    }
    if (broker->now_ns >= *log_ns) { /* Kafka's responses have no message. */
        *log_ns = broker->now_ns + LOG_INTERVAL_NS;
        broker_log_warning(
            broker, event, "log '%s': %s; %s", hosted->name, error->message,
            is_lost ? "restore the object, or delete its records and all older ones with "
                      "pyralog topic trim --before=OFFSET"
                    : "check the store with pyralog doctor");
    }
    return is_lost ? STATUS_REMOTE_LOST : STATUS_REMOTE_UNAVAILABLE;
}
