/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetch: a long poll over many partitions, which may be on different shards.
 *
 * Each partition gets an operation that waits for its first records. The operations share one
 * budget of bytes. When the records together reach the request's min_bytes, or a partition fails,
 * the other operations are canceled. Until then, a partition that has returned records gets another
 * operation, which continues where the last one ended.
 *
 * As in Kafka, the first partition of the request that has records returns at least one batch,
 * even if that batch exceeds the size limits. The operations run concurrently, so a later partition
 * may take the available bytes first and leave that partition with nothing. In that case, the
 * partition is read again.
 *
 * An incremental fetch reads the active partitions of its session (fetch_session.h) instead of
 * those in the request, and any partition that becomes active while it waits.
 */
#include <stdlib.h>

#include "base/limits.h"
#include "config/config_limits.h"
#include "group/offsets.h"
#include "node/broker_shard.h"
#include "node/service/partition_ops.h"
#include "node/service/settings.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/consumer_offsets.h"
#include "protocol/kafka/fetch_session.h"
#include "record/batch.h"

enum { FETCH_VERSION_STORAGE_ERROR = 6, FETCH_VERSION_FROM_FOLLOWER = 11 };

/* A Fetch that is short of min_bytes reads again as each new batch arrives, and each read takes
 * memory. After this many extra reads, a read waits for all the missing bytes instead, so that tiny
 * batches cannot make the request's memory grow without limit. */
enum { EXACT_READS_MAX = 1024 };

/* How much the watches of a session may read for one fetch. The records are dropped if the fetch
 * has responded in the meantime, and beyond this size an ordinary read costs little more. */
enum { WATCH_BYTES_MAX = 256 << 10 };

static_assert(CLUSTER_PARTITIONS_MAX < LONG_POLLS_MAX, "one fetch cannot take all long polls");

struct fetch {
    struct fetch_budget budget;
    struct fetch_budget no_records; /* An exhausted budget, to check an offset without reading. */
    int64_t bytes_missing;          /* How many more bytes are needed to reach min_bytes. */
    /* The initial read of the first partition in the request that has records, or NULL. `first_row`
     * is that partition's entry in the response. */
    const struct partition_read *first;
    struct kafka_fetch_response_partition *first_row;
    struct partition_read *reads; /* The initial read of each partition, in order. */
    struct partition_read **reads_end;
    uint32_t partition_count;
    uint32_t continued_count;
    bool is_ready; /* The response is due as soon as the pending operations have completed. */
};

/* One read of a partition. A Fetch request may read the same partition several times. */
struct partition_read {
    struct fetch_op fetch;
    struct partition_read *previous; /* The read of the same partition that this one continues. */
    struct node_id nearer;           /* The replica to send the client to, or 0. */
    uint32_t position; /* The partition's index in the request; set only if `previous` is NULL. */

    /* Set only in the list that starts at fetch.reads. */
    struct partition_read *next;
    struct kafka_fetch_response_partition *row;
    struct fetch_entry *entry; /* Valid while the call has a session. */
};

static void on_read(struct kafka_call *call, struct op *op, void *ctx);

/* -- Results -- */

/* Return the Kafka error code for a failed read. Clients treat most codes as fatal in a fetch, so
 * all but a few are replaced with the retriable NOT_LEADER_OR_FOLLOWER. */
static int16_t fetch_error(const struct kafka_call *call, const struct fetch_op *read)
{
    int16_t code = kafka_error_of(read->op.status);
    switch (code) {
    case KAFKA_OFFSET_OUT_OF_RANGE:
        /* A follower may only be lagging, so it must not make a client reset its position. */
        return read->level == READ_LOCAL ? KAFKA_NOT_LEADER_OR_FOLLOWER : KAFKA_OFFSET_OUT_OF_RANGE;
    case KAFKA_CORRUPT_MESSAGE:
    case KAFKA_FENCED_LEADER_EPOCH:
    case KAFKA_UNKNOWN_LEADER_EPOCH:
    case KAFKA_TOPIC_AUTHORIZATION_FAILED:
        return code;
    case KAFKA_KAFKA_STORAGE_ERROR:
        return call->version >= FETCH_VERSION_STORAGE_ERROR ? KAFKA_KAFKA_STORAGE_ERROR
                                                            : KAFKA_NOT_LEADER_OR_FOLLOWER;
    default:
        return KAFKA_NOT_LEADER_OR_FOLLOWER;
    }
}

/* Return an empty batch that ends at @offset_end. A Kafka consumer advances only over batches, so
 * without one it would never get past offsets whose batches compaction has removed. */
static struct kafka_records empty_batch(struct kafka_call *call, int64_t offset_end)
{
    const struct batch_header header = {.base_offset = offset_end - 1,
                                        .epoch = -1,
                                        .base_timestamp = -1,
                                        .max_timestamp = -1,
                                        .producer_id = BATCH_PRODUCER_NONE,
                                        .producer_epoch = BATCH_PRODUCER_NONE,
                                        .base_sequence = BATCH_PRODUCER_NONE};
    struct bytes_mut batch = {KAFKA_NEW(call, uint8_t, BATCH_HEADER_BYTES), BATCH_HEADER_BYTES};
    struct bytes *piece = KAFKA_NEW(call, struct bytes, 1);

    batch_seal(batch, &header);
    *piece = (struct bytes){batch.data, batch.count};
    return (struct kafka_records){piece, 1};
}

/* Fill @row, one partition of a Fetch response, with the records from all reads of that partition.
 * The reads form a linked list, of which @last is the newest. */
static void collect_records(struct kafka_call *call,
                            const struct partition_read *last,
                            struct kafka_fetch_response_partition *row)
{
    row->records = (struct kafka_records){last->fetch.pieces, last->fetch.piece_count};
    if (!last->previous && last->fetch.bytes == 0 &&
        last->fetch.offset_next.value > last->fetch.offset.value) {
        row->records = empty_batch(call, last->fetch.offset_next.value);
    }
    if (!last->previous) {
        return;
    }
    uint32_t count = 0;
    for (const struct partition_read *read = last; read; read = read->previous) {
        count += read->fetch.piece_count;
    }
    struct bytes *pieces = KAFKA_NEW(call, struct bytes, count);
    row->records = (struct kafka_records){pieces, count};
    for (const struct partition_read *read = last; read; read = read->previous) {
        for (uint32_t index = read->fetch.piece_count; index > 0; index--) {
            pieces[--count] = read->fetch.pieces[index - 1];
        }
    }
}

static int compare_aborted(const void *left, const void *right)
{
    const struct kafka_aborted_transaction *one = left;
    const struct kafka_aborted_transaction *other = right;

    return (one->first_offset > other->first_offset) - (one->first_offset < other->first_offset);
}

/* Like collect_records, for the aborted transactions. One that overlaps several reads must be
 * listed only once, or a client would also drop the producer's next transaction. */
static void collect_aborted(struct kafka_call *call,
                            const struct partition_read *last,
                            struct kafka_fetch_response_partition *row)
{
    uint32_t count = 0;
    for (const struct partition_read *read = last; read; read = read->previous) {
        count += read->fetch.aborted_count;
    }
    struct kafka_aborted_transaction *rows = KAFKA_RESERVE(call, row, aborted_transactions, count);
    if (count == 0) {
        return;
    }
    struct kafka_aborted_transaction *next = rows;
    for (const struct partition_read *read = last; read; read = read->previous) {
        for (uint32_t index = 0; index < read->fetch.aborted_count; index++, next++) {
            next->producer_id = read->fetch.aborted[index].producer_id;
            next->first_offset = read->fetch.aborted[index].offset_first;
        }
    }
    qsort(rows, count, sizeof *rows, compare_aborted);
    for (uint32_t index = 0; index < count; index++) {
        if (index == 0 || rows[index].first_offset != rows[index - 1].first_offset) {
            rows[row->aborted_transactions_count++] = rows[index];
        }
    }
}

/* Translate the records of __consumer_offsets in @row, of which @last is the newest read. */
static void translate_records(struct kafka_call *call,
                              const struct partition_read *last,
                              struct kafka_fetch_response_partition *row)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct partition_read *first = last;

    while (first->previous) {
        first = first->previous;
    }
    /* With old metadata, a new topic would seem to be deleted. The client asks again. */
    if (!view->is_current || view->applied_end < view->received_end) {
        row->error_code = KAFKA_NOT_LEADER_OR_FOLLOWER;
        row->records.piece_count = 0;
        return;
    }
    consumer_offsets_translate(call, &row->records, first->fetch.offset.value,
                               first->fetch.bytes_max);
    if (row->records.piece_count == 0) {
        row->records = empty_batch(call, last->fetch.offset_next.value);
    }
}

static void fill_row(struct kafka_call *call,
                     const struct partition_read *read,
                     struct kafka_fetch_response_partition *row)
{
    row->high_watermark = read->fetch.bounds.committed.value;
    row->last_stable_offset = read->fetch.stable.value;
    row->log_start_offset = read->fetch.bounds.start.value;
    row->preferred_read_replica = read->nearer.value > 0 ? read->nearer.value : -1;
    if (read->fetch.isolation == ISOLATION_COMMITTED) {
        collect_aborted(call, read, row);
    }
    collect_records(call, read, row);
    if (read->fetch.isolation == ISOLATION_FILTERED && row->records.piece_count > 0) {
        translate_records(call, read, row);
    }
}

/* -- Waiting for min_bytes -- */

static void set_ready(struct kafka_call *call)
{
    struct fetch *fetch = call->state;

    if (!fetch->is_ready) {
        fetch->is_ready = true;
        kafka_cancel_ops(call);
    }
}

/* Return a read of one batch that starts where @done has ended, and does not wait. */
static struct partition_read *read_after(struct kafka_call *call, const struct fetch_op *done)
{
    struct partition_read *next = KAFKA_NEW(call, struct partition_read, 1);

    next->fetch = (struct fetch_op){.op = {.kind = OP_FETCH,
                                           .log = done->op.log,
                                           .shard_key = done->op.shard_key,
                                           .leader_epoch = done->op.leader_epoch,
                                           .has_leader_epoch = done->op.has_leader_epoch},
                                    .offset = done->offset_next,
                                    .level = done->level,
                                    .isolation = done->isolation,
                                    .has_strict_timeout = true,
                                    .cleaned_to = INT64_MAX};
    return next;
}

/* Start a read that continues @read. Return false instead if the response is due, or if @read
 * returned nothing or reached its size limit. */
static bool continue_read(struct kafka_call *call, struct partition_read *read, void *row)
{
    struct fetch *fetch = call->state;
    const struct fetch_op *done = &read->fetch;
    uint32_t wait_ms = kafka_remaining_ms(call, call->request.fetch.max_wait_ms);

    if (fetch->is_ready || call->is_interrupted || wait_ms == 0 || done->bytes == 0 ||
        done->bytes >= done->bytes_max) {
        return false;
    }
    struct partition_read *next = read_after(call, done);
    bool is_exact = fetch->continued_count++ < EXACT_READS_MAX;
    next->previous = read;
    next->fetch.op.timeout_ms = wait_ms;
    next->fetch.bytes_min = is_exact ? 1 : (uint32_t)fetch->bytes_missing;
    next->fetch.bytes_max = done->bytes_max - (uint32_t)done->bytes;
    next->fetch.budget = &fetch->budget;
    kafka_submit(call, &next->fetch.op, on_read, row);
    return true;
}

/* Replace @read, which found only offsets that compaction has removed, with a read of the next
 * segment. Some clients do not advance over an empty batch. */
static void skip_gap(struct kafka_call *call, const struct partition_read *read, void *row)
{
    struct partition_read *next = read_after(call, &read->fetch);

    next->position = read->position;
    next->fetch.bytes_max = read->fetch.bytes_max;
    next->fetch.budget = read->fetch.budget;
    next->fetch.may_exceed = read->fetch.may_exceed;
    kafka_submit(call, &next->fetch.op, on_read, row);
}

static void fill_failed_row(struct kafka_call *call,
                            struct partition_read *read,
                            struct kafka_fetch_response_partition *row)
{
    const struct fetch *fetch = call->state;
    const struct op *op = &read->fetch.op;

    /* A read may time out or be canceled only because the Fetch response is already due. The
     * client then gets no records for this partition, but no error either. */
    bool is_cut_short = (op->status == STATUS_TIMEOUT || op->status == STATUS_CANCELED) &&
                        (fetch->is_ready || call->is_interrupted);
    if (read->previous) { /* Return the data read so far; the next Fetch hits the error. */
        fill_row(call, read->previous, row);
    } else if (read->fetch.has_diverged && read->fetch.divergence.epoch != EPOCH_NONE) {
        *KAFKA_ROWS(call, row, diverging_epoch, 1) = (struct kafka_diverging_epoch){
            read->fetch.divergence.epoch, read->fetch.divergence.offset.value};
    } else if (!is_cut_short) {
        row->error_code = fetch_error(call, &read->fetch);
        row->current_leader =
            kafka_leader_hint(call, op, row->error_code, &call->response.fetch.node_endpoints,
                              &call->response.fetch.node_endpoints_count);
        row->current_leader_count = row->current_leader != nullptr;
    }
}

static void on_read(struct kafka_call *call, struct op *op, void *ctx)
{
    struct partition_read *read = container_of(op, struct partition_read, fetch.op);
    struct kafka_fetch_response_partition *row = ctx;
    struct fetch *fetch = call->state;

    if (op->status != STATUS_OK) {
        fill_failed_row(call, read, row);
        set_ready(call);
        return;
    }
    bool has_skipped =
        read->fetch.bytes == 0 && read->fetch.offset_next.value > read->fetch.offset.value;
    if (has_skipped && !read->previous &&
        read->fetch.offset_next.value < fetch_readable_end(&read->fetch)) {
        skip_gap(call, read, row);
        return;
    }
    if (!read->previous && read->nearer.value == 0 &&
        read->fetch.offset.value < fetch_readable_end(&read->fetch) &&
        (!fetch->first || read->position < fetch->first->position)) {
        fetch->first = read;
        fetch->first_row = row;
    }
    fetch->bytes_missing -= (int64_t)read->fetch.bytes;
    bool is_full = read->fetch.bytes > 0 && atomic_load(&fetch->budget.bytes_left) <= 0;
    /* A remote read is not continued: its producer ids may be those of another cluster. */
    is_full = is_full || (read->fetch.bytes > 0 && read->fetch.is_remote);
    if (fetch->bytes_missing <= 0 || is_full || has_skipped || read->nearer.value > 0) {
        set_ready(call);
    }
    if (!continue_read(call, read, row)) {
        fill_row(call, read, row);
    }
}

/* -- Sessions -- */

/* Add @row of the topic with @key to an incremental response. The rows are adjacent in memory. */
static void add_row(struct kafka_call *call,
                    struct bytes key,
                    struct kafka_fetch_response_partition *row)
{
    struct kafka_fetch_response *response = &call->response.fetch;
    struct kafka_fetch_response_topic *topic = &response->responses[response->responses_count];

    if (response->responses_count > 0 &&
        bytes_equal(fetch_topic_key(call, topic[-1].topic, &topic[-1].topic_id), key)) {
        topic[-1].partitions_count++;
        return;
    }
    if (call->version >= FETCH_VERSION_TOPIC_IDS) {
        memcpy(topic->topic_id.value, key.data, sizeof topic->topic_id.value);
    } else {
        topic->topic = kafka_copy(call, key);
    }
    topic->partitions = row;
    topic->partitions_count = 1;
    response->responses_count++;
}

/* Record the results in the session, and build the response if the fetch is incremental. */
static void update_session(struct kafka_call *call)
{
    const struct fetch *fetch = call->state;
    struct kafka_fetch_response *response = &call->response.fetch;
    struct kafka_fetch_response_partition *rows = nullptr;
    bool is_incremental = fetch_is_incremental(&call->request.fetch);

    fetch_session_allow_reads(call_state_of(call)->session, 0);
    if (!fetch_session_of(call)) {
        if (is_incremental) { /* The session was evicted while the fetch waited. */
            *response =
                (struct kafka_fetch_response){.error_code = KAFKA_FETCH_SESSION_ID_NOT_FOUND};
        }
        return;
    }
    if (is_incremental) {
        rows = KAFKA_NEW(call, struct kafka_fetch_response_partition, fetch->partition_count);
        KAFKA_RESERVE(call, response, responses, fetch->partition_count);
    }
    for (const struct partition_read *read = fetch->reads; read; read = read->next) {
        if (fetch_session_record(read->entry, &read->fetch, read->row) && rows) {
            *rows = *read->row;
            add_row(call, read->entry->topic, rows++);
        }
    }
}

/* -- Progress for the first partition -- */

/* Take the size of @records from *@bytes_left, or remove the records if they do not fit. */
static void keep_if_fitting(struct kafka_records *records, int64_t *bytes_left)
{
    int64_t bytes = 0;

    for (uint32_t index = 0; index < records->piece_count; index++) {
        bytes += (int64_t)records->pieces[index].count;
    }
    if (bytes > *bytes_left) {
        records->piece_count = 0;
    } else {
        *bytes_left -= bytes;
    }
}

static int64_t response_bytes_max(struct kafka_call *call)
{
    int64_t allowed = service_setting(call->broker, CLUSTER_CONFIG_FETCH_BYTES);

    return MIN(call->request.fetch.max_bytes, allowed);
}

static void on_first_batch(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct partition_read *read = container_of(op, struct partition_read, fetch.op);
    const struct fetch *fetch = call->state;
    int64_t bytes_left = response_bytes_max(call) - (int64_t)read->fetch.bytes;

    if (op->status != STATUS_OK) {
        return; /* The client's next request will find the error. */
    }
    for (const struct partition_read *one = fetch->reads; one && read->fetch.bytes > 0;
         one = one->next) {
        keep_if_fitting(&one->row->records, &bytes_left);
    }
    fill_row(call, read, ctx);
}

static void ensure_progress(struct kafka_call *call)
{
    const struct fetch *fetch = call->state;

    kafka_then(call, update_session);
    if (fetch->first && fetch->first->fetch.offset_next.value == fetch->first->fetch.offset.value) {
        kafka_submit(call, &read_after(call, &fetch->first->fetch)->fetch.op, on_first_batch,
                     fetch->first_row);
    }
}

/* -- Choosing a replica -- */

static bool is_in_rack(struct kafka_call *call, struct node_id id, struct bytes rack)
{
    const struct cluster_node *node = view_node(service_metadata(call->broker), id);

    return node && kafka_node_is_listed(call, node) && bytes_equal(bytes_of_text(node->rack), rack);
}

/* Apply KIP-392 (fetch from follower). A follower serves the client itself. If the client names its
 * rack, a leader in another rack redirects it to an in-sync replica there. */
static void choose_replica(struct kafka_call *call,
                           const struct view_partition *partition,
                           struct partition_read *read)
{
    struct bytes rack = call->request.fetch.rack_id;
    struct node_id self = broker_node_of(call->broker)->self.node;
    struct view_leader leader = view_leader(partition);

    if (leader.node.value != 0 && !node_id_equal(leader.node, self)) {
        /* A client with an earlier epoch may take this node for the leader. The replica does not
         * fence it if the replica has missed the election too, or has stopped. */
        const struct op *op = &read->fetch.op;
        bool is_outdated = op->has_leader_epoch && op->leader_epoch < leader.epoch;
        read->fetch.level = is_outdated ? READ_LEADER : READ_LOCAL;
        return;
    }
    if (leader.node.value == 0 || rack.count == 0) {
        return;
    }
    const struct metadata_view *view = service_metadata(call->broker);
    for (uint32_t at = 0; at < partition->replica_count && !is_in_rack(call, self, rack); at++) {
        struct node_id replica = partition->replicas[at];
        if ((leader.in_sync >> at & 1) && view_node_is_serving(view, replica) &&
            is_in_rack(call, replica, rack)) {
            /* This replica is in the client's rack, so redirect the client to it. The leader still
             * checks the fetch offset first; otherwise a client whose offset is out of range would
             * bounce between the replica and the leader. */
            read->nearer = replica;
            read->fetch.budget = &((struct fetch *)call->state)->no_records;
            read->fetch.op.timeout_ms = 0;
            return;
        }
    }
}

/* -- The request -- */

/* Return the topic with @key (see fetch_topic_key), or NULL. */
static const struct view_topic *find_topic(struct kafka_call *call, struct bytes key)
{
    struct topic_id id;

    if (call->version < FETCH_VERSION_TOPIC_IDS) {
        return view_topic_by_name(service_metadata(call->broker), key);
    }
    memcpy(id.value, key.data, TOPIC_ID_BYTES);
    return view_topic_by_id(service_metadata(call->broker), &id);
}

/* Like kafka_route_to, but *@topic is a key, which is replaced with the topic's name. Sets
 * *@ret_partition on success. */
static int16_t route(struct kafka_call *call,
                     struct op *op,
                     struct bytes *topic,
                     int32_t index,
                     const struct view_partition **ret_partition)
{
    const struct view_topic *known = find_topic(call, *topic);

    if (call->version >= FETCH_VERSION_TOPIC_IDS) {
        const struct metadata_view *view = service_metadata(call->broker);
        if (!known) {
            return view_is_ready(view) && view->is_current ? KAFKA_UNKNOWN_TOPIC_ID
                                                           : KAFKA_NOT_LEADER_OR_FOLLOWER;
        }
        *topic = known->name;
    }
    *ret_partition = view_partition(known, index);
    return kafka_route_to(call, op, *topic, *ret_partition);
}

/* Return how much longer @call may wait for records. */
static uint32_t wait_left_ms(const struct kafka_call *call)
{
    const struct kafka_fetch_request *request = &call->request.fetch;
    const struct fetch *fetch = call->state;
    bool may_wait = request->min_bytes > 0 && !call->is_interrupted && !fetch->is_ready;

    return may_wait ? kafka_remaining_ms(call, MIN(request->max_wait_ms, REQUEST_MS_MAX)) : 0;
}

static enum isolation isolation_of(const struct kafka_call *call)
{
    return call->request.fetch.isolation_level == KAFKA_READ_COMMITTED ? ISOLATION_COMMITTED
                                                                       : ISOLATION_UNCOMMITTED;
}

/* Add the first read of @partition to the list of @call, and return it. */
static struct partition_read *add_read(struct kafka_call *call,
                                       int32_t partition,
                                       struct fetch_entry *entry,
                                       struct kafka_fetch_response_partition *row)
{
    struct fetch *shared = call->state;
    struct partition_read *read = KAFKA_NEW(call, struct partition_read, 1);

    read->position = shared->partition_count++;
    read->row = row;
    read->entry = entry;
    *shared->reads_end = read;
    shared->reads_end = &read->next;
    row->partition_index = partition;
    return read;
}

/* Start the first read of a partition. @topic is a key; see fetch_topic_key. @entry is NULL without
 * a session. */
static void start_read(struct kafka_call *call,
                       struct bytes topic,
                       const struct kafka_fetch_request_partition *wanted,
                       struct fetch_entry *entry,
                       struct kafka_fetch_response_partition *row)
{
    const struct view_partition *partition = nullptr;
    struct fetch *shared = call->state;
    struct partition_read *read = add_read(call, wanted->partition, entry, row);
    struct fetch_op *fetch = &read->fetch;

    fetch->op.kind = OP_FETCH;
    row->error_code = route(call, &fetch->op, &topic, wanted->partition, &partition);
    if (row->error_code != KAFKA_NONE) {
        set_ready(call);
        return;
    }
    fetch->op.timeout_ms = wait_left_ms(call);
    fetch->op.leader_epoch = wanted->current_leader_epoch;
    fetch->op.has_leader_epoch = wanted->current_leader_epoch != -1;
    fetch->offset.value = wanted->fetch_offset;
    fetch->last_epoch = MAX(wanted->last_fetched_epoch, 0);
    fetch->level = READ_LEADER;
    fetch->isolation = isolation_of(call);
    fetch->bytes_min = 1;
    fetch->has_strict_timeout = true;
    fetch->bytes_max = wanted->partition_max_bytes > 0 ? (uint32_t)wanted->partition_max_bytes : 0;
    fetch->budget = &shared->budget;
    fetch->cleaned_to = INT64_MAX;
    if (bytes_equal(view_kafka_name(topic), bytes_of_text(OFFSETS_KAFKA_TOPIC))) {
        fetch->isolation = ISOLATION_FILTERED; /* This also makes fill_row translate the records. */
        fetch->bytes_max = MIN(fetch->bytes_max, CONSUMER_OFFSETS_FETCH_BYTES_MAX);
    }
    if (call->version >= FETCH_VERSION_FROM_FOLLOWER) {
        choose_replica(call, partition, read);
    }
    kafka_submit(call, &fetch->op, on_read, row);
}

static struct kafka_fetch_response_partition *create_row(struct kafka_call *call)
{
    return kafka_alloc_rows(call, KAFKA_STRUCT_fetch_response_partition, 1);
}

/* If the records of @watch belong in the response to @call, take their size from its budget. */
static bool admit_watch(struct kafka_call *call, const struct fetch_op *watch)
{
    struct fetch_budget *budget = &((struct fetch *)call->state)->budget;
    int64_t bytes = (int64_t)watch->bytes;

    if (watch->op.status != STATUS_OK || bytes == 0 || watch->isolation != isolation_of(call)) {
        return false;
    }
    if (atomic_fetch_sub(&budget->bytes_left, bytes) < bytes) {
        atomic_fetch_add(&budget->bytes_left, bytes);
        return false;
    }
    atomic_store(&budget->has_records, true);
    return true;
}

void fetch_on_watch(struct kafka_call *call, struct op *, void *ctx)
{
    struct watch_result *result = ctx;
    struct fetch_entry *entry = result->entry;

    if (!admit_watch(call, &result->watch)) {
        start_read(call, entry->topic, &entry->wanted, entry, create_row(call));
        return;
    }
    struct partition_read *read = add_read(call, entry->wanted.partition, entry, create_row(call));
    read->fetch = result->watch;
    kafka_adopt(call, &read->fetch.op, on_read, read->row);
    result->is_adopted = true;
}

static void start_incremental_reads(struct kafka_call *call, const struct fetch_session *session)
{
    bool may_wait = wait_left_ms(call) > 0;

    LIST_FOREACH (link, &session->active) {
        struct fetch_entry *entry = container_of(link, struct fetch_entry, link);
        if (!may_wait || !fetch_session_try_idle(entry)) {
            start_read(call, entry->topic, &entry->wanted, entry, create_row(call));
        }
    }
    uint32_t wait_ms = wait_left_ms(call);
    if (wait_ms > 0 && !list_is_empty(&session->idle)) {
        /* Only a read can redirect the client to a replica in its rack. */
        const struct kafka_fetch_request *request = &call->request.fetch;
        int64_t bytes =
            request->rack_id.count > 0 ? 0 : MIN(response_bytes_max(call), WATCH_BYTES_MAX);
        fetch_session_allow_reads(call_state_of(call)->session, bytes);
        kafka_sleep(call, wait_ms, ensure_progress);
    }
}

static void start_topic_reads(struct kafka_call *call,
                              const struct kafka_fetch_request_topic *topic,
                              struct kafka_fetch_response_topic *response,
                              struct kafka_partition_set seen)
{
    struct bytes key = fetch_topic_key(call, topic->topic, &topic->topic_id);
    const struct fetch_session *session = fetch_session_of(call);
    bool may_repeat = call->request.fetch.topics_count > 1 || topic->partitions_count > 1;
    const struct view_topic *known = may_repeat ? find_topic(call, key) : nullptr;
    struct kafka_fetch_response_partition *rows =
        KAFKA_RESERVE(call, response, partitions, topic->partitions_count);

    response->topic = topic->topic;
    response->topic_id = topic->topic_id;
    for (uint32_t p = 0; p < topic->partitions_count; p++) {
        const struct kafka_fetch_request_partition *wanted = &topic->partitions[p];
        if (kafka_partition_set_add(seen, view_partition(known, wanted->partition))) {
            struct fetch_entry *entry =
                session ? fetch_session_find(session, key, wanted->partition) : nullptr;
            start_read(call, key, wanted, entry, &rows[response->partitions_count++]);
        }
    }
}

/* Start a read of every partition. As in Kafka, one that is named twice is answered once. */
static void start_reads(struct kafka_call *call)
{
    const struct kafka_fetch_request *request = &call->request.fetch;
    struct kafka_fetch_response_topic *topics =
        KAFKA_ROWS(call, &call->response.fetch, responses, request->topics_count);
    uint32_t count = 0;

    for (uint32_t t = 0; t < request->topics_count; t++) {
        count += request->topics[t].partitions_count;
    }
    struct kafka_partition_set seen = kafka_partition_set_create(call, count);
    for (uint32_t t = 0; t < request->topics_count; t++) {
        start_topic_reads(call, &request->topics[t], &topics[t], seen);
    }
}

void kafka_handle_fetch(struct kafka_call *call)
{
    const struct kafka_fetch_request *request = &call->request.fetch;

    call->response.fetch.error_code = fetch_session_begin(call);
    const struct fetch_session *session = fetch_session_of(call);
    bool is_incremental = fetch_is_incremental(request);
    if (is_incremental && !session) {
        return;
    }
    struct fetch *fetch = KAFKA_NEW(call, struct fetch, 1);
    int64_t bytes_max = MIN(response_bytes_max(call), (int64_t)FETCH_BYTES_MAX);
    /* Reads of this shard's partitions run as soon as they are submitted, before other shards
     * receive their reads. Hold back half of the budget until all are submitted, or the local
     * partitions could starve the others in every request. */
    int64_t held_back = broker_node_of(call->broker)->dir->shards > 1 ? bytes_max / 2 : 0;
    atomic_init(&fetch->budget.bytes_left, bytes_max - held_back);
    atomic_init(&fetch->no_records.has_records, true);
    fetch->bytes_missing = request->min_bytes;
    fetch->reads_end = &fetch->reads;
    call->state = fetch;
    call->is_interruptible = true;

    kafka_then(call, ensure_progress);
    if (is_incremental) {
        start_incremental_reads(call, session);
    } else {
        start_reads(call);
    }
    atomic_fetch_add(&fetch->budget.bytes_left, held_back);
}
