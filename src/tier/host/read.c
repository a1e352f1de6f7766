/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/read.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/grow.h"
#include "io/object_store.h"
#include "partition/replica/tier.h"
#include "tier/host/attach.h"
#include "tier/host/cache.h"
#include "tier/host/state.h"

#define LOG_INTERVAL_NS (10 * NS_PER_S)

/* How long a read waits for the object store before the client is told to retry. */
#define STORE_WAIT_NS (3 * NS_PER_S)

/* A block that a reader has pinned. */
struct pinned_block {
    struct tier_entry entry;
    struct bytes data;
    struct bytes aborted; /* The aborted transactions of its object. */
};

/* An offset lookup that is using the cache, or waits in its partition's list. */
struct remote_lookup {
    struct list_node link;
    struct find_offset_op *find;
    struct tier_reader reader;
};

/* -- The start of the log -- */

/* After a restart, the replica's state may be behind its local start. It must not conclude from
 * that state that older records are gone (TIR-7). */
static bool is_start_known(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = replica_tier_mark(hosted->replica);
    uint32_t phase = tier_settings_of(hosted).phase;

    if (tier_mode_of(phase) == TIER_NEVER_ON) {
        return mark || hosted->is_confirmed || !hosted->broker->node->remote.store;
    }
    const struct replica_status status = replica_status(hosted->replica);
    bool is_current = status.role == CONSENSUS_LEADER && status.committed > status.epoch_start;
    return mark && (is_current || tier_mode_of(mark->phase) == TIER_ON || mark->phase >= phase);
}

static enum log_start_state find_start_state(const struct hosted_partition *hosted)
{
    if (tier_is_attaching(hosted)) {
        return LOG_START_ATTACHING;
    }
    return is_start_known(hosted) ? LOG_START_KNOWN : LOG_START_UNKNOWN;
}

/* Return whether the committed manifest has all records before the local start. */
static bool mark_covers_evicted(const struct hosted_partition *hosted)
{
    const struct tier_mark *mark = hosted_remote_mark(hosted);

    return mark && mark->end >= replica_local_start(hosted->replica).value;
}

/* The replica announces no event when it has rebuilt its state, so look again soon. */
static enum tier_result wait_for_mark(struct tier_reader *reader)
{
    tier_reader_release(reader);
    hosted_wake_at(reader->hosted, reader->broker->now_ns + (NS_PER_S / 4));
    return TIER_WAITING;
}

/* -- Searching the index -- */

/* Like tier_find, in a committed manifest that has all records before the local start. */
static enum tier_result find_entry(struct tier_reader *reader,
                                   struct tier_query query,
                                   struct tier_entry *ret_entry)
{
    const struct tier_mark *mark = hosted_remote_mark(reader->hosted);
    char key[OBJECT_KEY_BYTES];

    if (!mark || !mark_covers_evicted(reader->hosted)) {
        return wait_for_mark(reader);
    }
    if (query.field != TIER_BY_OFFSET) {
        return tier_find(reader, mark->manifest, query, ret_entry);
    }
    const struct tier_stamp manifest = tier_manifest_for(reader, mark, query.from);
    enum tier_result result = tier_find(reader, manifest, query, ret_entry);
    if (result == TIER_NO_MATCH || (result == TIER_OK && ret_entry->first > query.from)) {
        tier_key_manifest(key, &reader->hosted->id, manifest);
        err_fill(&reader->error, PYR_ERR_CORRUPT, "manifest '%s' lacks offset %" PRId64, key,
                 query.from); /* TIR-7 */
        return TIER_FAILED;
    }
    return result;
}

/* Like hosted_epoch_end, for an epoch that is remote. */
static enum tier_result load_epoch_end(struct tier_reader *reader,
                                       int32_t epoch,
                                       struct epoch_end *ret_end)
{
    const struct record_offset local = replica_local_start(reader->hosted->replica);
    struct tier_entry entry = {0};
    enum tier_result result =
        find_entry(reader, (struct tier_query){.field = TIER_BY_EPOCH, .above = epoch}, &entry);

    if (result == TIER_NO_MATCH) { /* The next epoch begins with the local log. */
        TIER_TRY(find_entry(reader, (struct tier_query){.from = local.value - 1}, &entry));
        *ret_end = (struct epoch_end){entry.epoch, local};
        return TIER_OK;
    }
    TIER_TRY(result);
    bool is_known = entry.epoch_before > 0 && entry.epoch_before <= epoch;
    *ret_end = (struct epoch_end){is_known ? entry.epoch_before : EPOCH_NONE, {entry.first}};
    return TIER_OK;
}

static enum tier_result load_block_of_object(struct tier_reader *reader,
                                             const struct tier_entry *object,
                                             struct record_offset offset,
                                             struct pinned_block *ret_block)
{
    struct tier_index index = {0};

    TIER_TRY(find_entry(reader, (struct tier_query){.from = offset.value}, &ret_block->entry));
    if (object->level == TIER_BLOCK) { /* The manifest lists a block that is in no object. */
        err_fill(&reader->error, PYR_ERR_CORRUPT, "its index is missing");
        return TIER_FAILED;
    }
    TIER_TRY(tier_load_index(reader, object, &index));
    ret_block->aborted = index.tail;
    return tier_load_block(reader, &ret_block->entry, &ret_block->data);
}

static bool is_lost(const struct pyr_error *error)
{
    return error->code == PYR_ERR_CORRUPT || error->code == PYR_ERR_NOT_FOUND;
}

/* Get the block that holds the remote @offset. Unless the reader @may_wait, it also learns of a
 * failure that no other reader has seen. */
static enum tier_result load_block_at(struct tier_reader *reader,
                                      struct record_offset offset,
                                      bool may_wait,
                                      struct pinned_block *ret_block)
{
    const struct tier_query query = {.from = offset.value, .level = TIER_OBJECT};
    struct tier_entry object = {0};
    enum tier_result result = find_entry(reader, query, &object);
    bool has_object = result == TIER_OK;

    if (has_object) {
        result = load_block_of_object(reader, &object, offset, ret_block);
    }
    if (result == TIER_WAITING && !may_wait && tier_reader_take_failure(reader)) {
        result = TIER_FAILED;
    }
    if (result == TIER_FAILED && has_object && is_lost(&reader->error)) {
        err_wrap(&reader->error, "the object that ends before offset %" PRId64, object.end);
    } else if (result == TIER_OK) {
        health_on_job(reader->broker, nullptr, "remote_read_stalled", nullptr);
    }
    return result;
}

/* Get the first block from the remote offset @from on that may have a record at or after
 * @timestamp_ms. Return TIER_NO_MATCH if only the local log can have one. */
static enum tier_result load_block_at_time(struct tier_reader *reader,
                                           struct record_offset from,
                                           int64_t timestamp_ms,
                                           struct pinned_block *ret_block)
{
    const struct tier_mark *mark = hosted_remote_mark(reader->hosted);
    struct tier_entry *entry = &ret_block->entry;

    if (mark && timestamp_ms > mark->evicted_ms) {
        return TIER_NO_MATCH;
    }
    /* Descend one level at a time, so that a recent time needs no request to the store. */
    for (entry->level = UINT32_MAX; entry->level > TIER_BLOCK;) {
        const struct tier_query query = {TIER_BY_TIME, from.value,
                                         MAX(timestamp_ms, INT64_MIN + 1) - 1, entry->level - 1};
        TIER_TRY(find_entry(reader, query, entry));
        if (entry->first >= replica_local_start(reader->hosted->replica).value) {
            return TIER_NO_MATCH;
        }
    }
    return tier_load_block(reader, entry, &ret_block->data);
}

/* -- Reads that do not succeed -- */

/* Log @error, but not often, because Kafka's responses have no message. */
static void log_read_failure(const struct hosted_partition *hosted,
                             const char *event,
                             const struct pyr_error *error)
{
    struct broker_shard *broker = hosted->broker;
    struct tier_shard *shard = tier_shard_of(broker);
    uint32_t hash = is_lost(error) ? checksum_crc32c(0, bytes_of_text(error->message)) : 0;
    uint64_t *log_ns = &shard->read_log_ns[hash % COUNT_OF(shard->read_log_ns)];

    if (broker->now_ns >= *log_ns) {
        *log_ns = broker->now_ns + LOG_INTERVAL_NS;
        broker_log_warning(
            broker, event, "log '%s': %s; %s", hosted->name, error->message,
            is_lost(error) ? "restore the object, or delete its records and all older ones with "
                             "pyralog topic trim --before=OFFSET"
                           : "check the store with pyralog why --deep");
    }
}

/* Return the status of @op, whose @reader is waiting or has failed. Put the message for the client
 * into reader->error, and tell the operator. Only with STATUS_REMOTE_UNAVAILABLE does it help to
 * wait. */
static enum status report_read(struct tier_reader *reader,
                               const struct op *op,
                               enum tier_result result)
{
    struct hosted_partition *hosted = reader->hosted;
    struct replica *replica = hosted->replica;
    struct pyr_error *error = &reader->error;
    ASSERT(result == TIER_WAITING || result == TIER_FAILED);

    if (result == TIER_WAITING) {
        bool has_mark = mark_covers_evicted(hosted);
        err_fill(error, PYR_ERR_TIMEOUT, "cannot read tiered records: %s",
                 has_mark ? "the object store has not responded yet"
                          : "this replica does not know yet which records are in the object store");
        if (has_mark) { /* Any response of the store ends this series. */
            health_on_failure(reader->broker, "remote_read_stalled", CAUSE_REMOTE_READ,
                              error->message);
        }
        return STATUS_REMOTE_UNAVAILABLE;
    }
    err_wrap(error, "cannot read tiered records");
    /* Only the current leader can be sure that no newer manifest has replaced the object. */
    if (error->code == PYR_ERR_NOT_FOUND && !replica_leads(replica, nullptr)) {
        return STATUS_NOT_LEADER;
    }
    if (error->code == PYR_ERR_NOT_FOUND && !replica_lease_holds(replica) &&
        !replica_barrier_holds(replica, op->since_ns)) {
        return STATUS_REMOTE_UNAVAILABLE;
    }
    if (is_lost(error)) { /* The request fails, which health reports with its partition. */
        log_read_failure(hosted, "remote_object_lost", error);
        return STATUS_REMOTE_LOST;
    }
    health_on_failure(reader->broker, "remote_read_failed", CAUSE_REMOTE_READ, error->message);
    log_read_failure(hosted, "remote_read_failed", error);
    return STATUS_REMOTE_UNAVAILABLE;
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

/* Set the result of @fetch from @block. Return false if memory runs out. */
static bool copy_from_block(struct broker_shard *broker,
                            struct fetch_op *fetch,
                            const struct pinned_block *block)
{
    struct batch_iter iter = {.rest = block->data};
    int64_t internal_count = block->entry.internal_count;
    bool is_found = false;

    while (!is_found && batch_iter_next(&iter)) {
        internal_count += batch_internal_count(iter.data.data);
        is_found = batch_kind(&iter.header) != BATCH_INTERNAL &&
                   batch_offset_end(&iter.header) - internal_count > fetch->offset.value;
    }
    if (!is_found) { /* Compaction removed the rest of the block before the topic was tiered. */
        fetch->offset_next.value = block->entry.end;
        return true;
    }
    struct bytes batches = bytes_after(block->data, iter.position);
    struct abort_search aborts = {.io = broker->io,
                                  .offset = iter.header.base_offset,
                                  .range_end = batches_limit(&batches, fetch->bytes_granted)};
    bool has_result = (fetch->isolation == ISOLATION_UNCOMMITTED || MUTANT(tier_ignores_aborts) ||
                       select_aborted(&aborts, block->aborted)) &&
                      fetch_result_copy(broker, fetch, batches, internal_count, &aborts);
    io_free(aborts.io, aborts.rows);
    return has_result;
}

/* Complete @fetch with at most @bytes_max of @block, and read ahead. */
static void complete_from_block(struct tier_reader *reader,
                                struct fetch_op *fetch,
                                const struct pinned_block *block,
                                size_t bytes_max)
{
    struct hosted_partition *hosted = reader->hosted;
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    ASSERT(mark);

    fetch_budget_take(fetch, MIN(MIN(fetch->bytes_max, FETCH_BYTES_MAX), bytes_max));
    bool has_result = copy_from_block(hosted->broker, fetch, block);
    fetch_budget_settle(fetch);
    if (fetch->offset_next.value > fetch->offset.value) {
        int64_t end = replica_local_start(hosted->replica).value;
        tier_cache_note_use(reader, &block->entry,
                            fetch->offset_next.value >= MIN(block->entry.end, end));
        tier_read_ahead(reader, mark, block->entry.end, end);
    }
    fetch_complete(hosted, fetch, has_result ? STATUS_OK : STATUS_NO_MEMORY);
}

/* Fail, and set fetch->has_diverged, if the consumer's last epoch does not lead up to its offset in
 * @block. */
static enum tier_result check_last_epoch(struct tier_reader *reader,
                                         struct fetch_op *fetch,
                                         const struct tier_entry *block)
{
    int32_t epoch = fetch->offset.value > block->first ? block->epoch : block->epoch_before;
    if (fetch->last_epoch <= 0 || fetch->last_epoch == epoch) {
        return TIER_OK;
    }
    struct epoch_end end = hosted_epoch_end(reader->hosted, fetch->last_epoch);
    if (hosted_is_epoch_remote(reader->hosted, fetch->last_epoch)) {
        TIER_TRY(load_epoch_end(reader, fetch->last_epoch, &end));
    }
    return fetch_check_divergence(fetch, end, &reader->error) == PYR_OK ? TIER_OK : TIER_FAILED;
}

/* Serve @fetch with at most @bytes_max, or let it wait. With a strict timeout, even a lasting error
 * is reported only at the deadline, because Kafka's clients would retry it at once. */
static enum fetch_progress read_remote_block(struct tier_reader *reader,
                                             struct fetch_op *fetch,
                                             size_t bytes_max)
{
    struct hosted_partition *hosted = reader->hosted;
    struct op *op = &fetch->op;
    uint64_t now_ns = hosted->broker->now_ns;
    bool is_strict = fetch->has_strict_timeout || op->is_canceled;
    uint64_t deadline_ns = is_strict ? op_timeout_ns(op) : op->since_ns + STORE_WAIT_NS;
    struct pinned_block block = {0};

    enum tier_result result = load_block_at(reader, fetch->offset, now_ns < deadline_ns, &block);
    if (result == TIER_OK) {
        result = check_last_epoch(reader, fetch, &block.entry);
    }
    if (result == TIER_OK) {
        complete_from_block(reader, fetch, &block, bytes_max);
        return FETCH_DONE;
    }
    enum status status =
        fetch->has_diverged ? STATUS_OFFSET_OUT_OF_RANGE : report_read(reader, op, result);
    if (now_ns < deadline_ns &&
        (status == STATUS_REMOTE_UNAVAILABLE || (is_strict && status == STATUS_REMOTE_LOST))) {
        /* Health forgets a stall unless a long wait reports it again. */
        hosted_wake_at(hosted, MIN(deadline_ns, now_ns + STORE_WAIT_NS));
        return FETCH_LOADS;
    }
    if (is_strict && result == TIER_WAITING && hosted_remote_mark(hosted)) {
        status = STATUS_OK; /* The load continues, and the next fetch finds the block. */
    } else {
        op_set_message(op, reader->error.message);
    }
    fetch_complete(hosted, fetch, status);
    return FETCH_DONE;
}

static void end_remote_fetch(struct fetch_op *fetch)
{
    struct tier_reader *reader = fetch->remote_state;

    tier_reader_release(reader);
    io_free(reader->broker->io, reader);
    fetch->remote_state = nullptr;
}

static enum fetch_progress try_remote_fetch(struct hosted_partition *hosted,
                                            struct fetch_op *fetch,
                                            bool is_late)
{
    struct fetch_budget *budget = fetch->budget;
    struct tier_reader *reader = fetch->remote_state;
    size_t space = fetch_memory_available(hosted->broker, &fetch->op);
    bool is_spent = budget && !fetch->may_exceed && atomic_load(&budget->has_records) &&
                    atomic_load(&budget->bytes_left) <= 0;

    if (space == 0 && !is_late) {
        if (reader) { /* A client that does not read its responses must not pin the cache. */
            tier_reader_release(reader);
        }
        hosted->broker->fetch_memory.has_waiting = true;
        return FETCH_RETRIES;
    }
    if (space == 0 || is_spent) {
        fetch_complete(hosted, fetch, STATUS_OK);
        return FETCH_DONE;
    }
    if (!reader) {
        if (!IO_RESIZE(hosted->broker->io, &reader, 0, 1)) {
            fetch_complete(hosted, fetch, STATUS_NO_MEMORY);
            return FETCH_DONE;
        }
        *reader = tier_reader_of(hosted);
        reader->session = fetch->op.session->id;
        reader->account = fetch->op.account;
        fetch->remote_state = reader;
    }
    return read_remote_block(reader, fetch, space);
}

/* -- Offset lookups -- */

/* Return a lookup for @find. If memory runs out, fail @find and return NULL. */
static struct remote_lookup *lookup_create(struct hosted_partition *hosted,
                                           struct find_offset_op *find)
{
    struct remote_lookup *lookup = nullptr;

    if (!feature_create_state(hosted, &tier_feature, nullptr) ||
        !IO_RESIZE(hosted->broker->io, &lookup, 0, 1)) {
        op_fail_as(hosted->broker, &find->op, STATUS_REMOTE_UNAVAILABLE,
                   "out of memory looking up a tiered offset");
        return nullptr;
    }
    *lookup = (struct remote_lookup){.find = find, .reader = tier_reader_of(hosted)};
    lookup->reader.account = find->op.account;
    return lookup;
}

static void lookup_free(struct remote_lookup *lookup)
{
    tier_reader_release(&lookup->reader);
    io_free(lookup->reader.broker->io, lookup);
}

/* Park @lookup after @result, or fail and free it if more waiting does not help. */
static void lookup_wait(struct remote_lookup *lookup, enum tier_result result)
{
    struct hosted_partition *hosted = lookup->reader.hosted;
    struct op *op = &lookup->find->op;
    enum status status = report_read(&lookup->reader, op, result);
    uint64_t deadline_ns = op->since_ns + STORE_WAIT_NS;

    if (status == STATUS_REMOTE_UNAVAILABLE && hosted->broker->now_ns < deadline_ns &&
        !hosted->is_closing) {
        list_push_back(&tier_partition_of(hosted)->lookups, &lookup->link);
        hosted_wake_at(hosted, deadline_ns);
        return;
    }
    op_fail_as(hosted->broker, op, status, lookup->reader.error.message);
    lookup_free(lookup);
}

static void await_log_start(struct hosted_partition *hosted, struct find_offset_op *find)
{
    struct remote_lookup *lookup = lookup_create(hosted, find);

    if (lookup) {
        lookup_wait(lookup, wait_for_mark(&lookup->reader));
    }
}

static bool find_remote_epoch_end(struct hosted_partition *hosted,
                                  struct find_offset_op *find,
                                  struct epoch_end *ret_end)
{
    struct remote_lookup *lookup = lookup_create(hosted, find);
    if (!lookup) {
        return false;
    }
    enum tier_result result = load_epoch_end(&lookup->reader, find->epoch, ret_end);
    if (result != TIER_OK) {
        lookup_wait(lookup, result);
        return false;
    }
    lookup_free(lookup);
    return true;
}

/* The search runs on the job pool, and so gets a copy of @block. */
static enum tier_result copy_for_search(struct tier_reader *reader,
                                        const struct pinned_block *block,
                                        struct remote_batches *ret_batches)
{
    uint8_t *copy = io_alloc_raw(reader->broker->io, block->data.count, sizeof(uint64_t));
    if (!copy) {
        err_fill(&reader->error, PYR_ERR_NO_MEMORY, "out of memory for a search by time");
        return TIER_FAILED;
    }
    memcpy(copy, block->data.data, block->data.count);
    *ret_batches = (struct remote_batches){.data = {copy, block->data.count},
                                           .internal_count = block->entry.internal_count,
                                           .end = {block->entry.end},
                                           .epoch = block->entry.epoch};
    tier_cache_note_use(reader, &block->entry, false);
    return TIER_OK;
}

static enum remote_search find_remote_time(struct hosted_partition *hosted,
                                           struct find_offset_op *find,
                                           struct record_offset from,
                                           struct remote_batches *ret_batches)
{
    struct remote_lookup *lookup = lookup_create(hosted, find);
    struct pinned_block block = {0};
    if (!lookup) {
        return REMOTE_SEARCH_TAKEN;
    }
    enum tier_result result = load_block_at_time(&lookup->reader, from, find->guess_ms, &block);
    if (result == TIER_OK) {
        result = copy_for_search(&lookup->reader, &block, ret_batches);
    }
    if (result == TIER_WAITING || result == TIER_FAILED) {
        lookup_wait(lookup, result);
        return REMOTE_SEARCH_TAKEN;
    }
    lookup_free(lookup);
    return result == TIER_OK ? REMOTE_SEARCH_FOUND : REMOTE_SEARCH_LOCAL;
}

static struct remote_lookup *take_oldest_lookup(struct list *lookups)
{
    struct list_node *link = list_pop_front(lookups);
    ASSERT(link);

    return container_of(link, struct remote_lookup, link);
}

void tier_resume_lookups(struct hosted_partition *hosted)
{
    struct list *lookups = &tier_partition_of(hosted)->lookups;
    const struct list_node *last = list_is_empty(lookups) ? nullptr : list_last(lookups);

    /* An operation that must wait again gets a new lookup, behind @last. The old one keeps its pins
     * until then. */
    for (bool is_last = !last; !is_last;) {
        struct remote_lookup *lookup = take_oldest_lookup(lookups);
        is_last = &lookup->link == last;
        list_offsets_resume(hosted, &lookup->find->op);
        lookup_free(lookup);
    }
}

void tier_drop_lookups(struct hosted_partition *hosted)
{
    struct list *lookups = &tier_partition_of(hosted)->lookups;

    while (!list_is_empty(lookups)) {
        struct remote_lookup *lookup = take_oldest_lookup(lookups);
        lookup->find->op.leader = (struct node_id){0};
        op_fail_as(hosted->broker, &lookup->find->op, STATUS_NOT_LEADER, "the replica is closed");
        lookup_free(lookup);
    }
}

const struct remote_log tier_remote_log = {
    .start_state = find_start_state,
    .fetch = try_remote_fetch,
    .end_fetch = end_remote_fetch,
    .await_start = await_log_start,
    .find_epoch_end = find_remote_epoch_end,
    .find_time = find_remote_time,
};
