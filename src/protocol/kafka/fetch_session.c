/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/fetch_session.h"

#include "base/endian.h"
#include "config/config_limits.h"
#include "node/service/client_memory.h"
#include "node/shard/metadata_view.h"

static struct io *io_of(const struct kafka_session *connection)
{
    return io_loop_io(connection->loop);
}

static struct fetch_session_cache *cache_of(const struct kafka_session *connection)
{
    return service_fetch_sessions(connection->service.broker);
}

/* Bring the charge of @session up to date. */
static void charge(struct fetch_session *session)
{
    budget_charge(io_of(session->connection), session->account, MEMORY_SESSIONS,
                  (int64_t)session->bytes - (int64_t)session->charged_bytes);
    session->charged_bytes = session->bytes;
}

/* -- Watches -- */

/* Return the incremental fetch that is waiting for idle partitions on @connection, or NULL. */
static struct call_state *waiting_fetch(struct kafka_session *connection)
{
    struct call_state *first = LIST_FRONT(&connection->calls, struct call_state, link);

    return first && first->header.key == KAFKA_API_Fetch && first->sleep.is_started ? first
                                                                                    : nullptr;
}

static void move_to_back(struct fetch_entry *entry, bool is_idle)
{
    struct fetch_session *session = entry->connection->fetch_session;

    entry->is_idle = is_idle;
    list_remove(&entry->link);
    list_push_back(is_idle ? &session->idle : &session->active, &entry->link);
}

static void activate(struct fetch_entry *entry)
{
    if (entry->is_idle) {
        move_to_back(entry, false);
        service_cancel(&entry->watch.op);
    }
}

static void on_watch_done(struct op *op)
{
    struct fetch_entry *entry = op->ctx;
    struct kafka_session *connection = entry->connection;
    struct call_state *waiting = waiting_fetch(connection);
    struct watch_result result = {.entry = entry, .watch = entry->watch};

    op->done = nullptr;
    connection->watch_count--;
    if (!list_is_linked(&entry->link)) {
        io_free(io_of(connection), entry);
    } else if (entry->is_idle) {
        move_to_back(entry, false);
        if (waiting) {
            call_notify(waiting, fetch_on_watch, &result);
        }
    }
    if (!result.is_adopted) {
        service_release(&result.watch.op);
    }
    kafka_session_advance(connection);
}

void fetch_session_allow_reads(struct kafka_session *connection, int64_t bytes)
{
    atomic_store(&connection->watch_budget.has_records, true); /* No batch may exceed the limit. */
    atomic_store(&connection->watch_budget.bytes_left, bytes);
}

/* Fill in a watch for changes since @read, but do not start it. */
static void prepare_watch(struct fetch_entry *entry, const struct fetch_op *read)
{
    entry->watch = (struct fetch_op){.op = {.kind = OP_FETCH,
                                            .ctx = entry,
                                            .log = read->op.log,
                                            .shard_key = read->op.shard_key,
                                            .timeout_ms = REQUEST_MS_MAX},
                                     .level = read->level,
                                     .isolation = read->isolation,
                                     .bytes_min = 1,
                                     .budget = &entry->connection->watch_budget,
                                     .is_watch = true,
                                     .cleaned_to = INT64_MAX,
                                     .stable = read->stable,
                                     .bounds = read->bounds};
    entry->is_prepared = true;
}

static void start_watch(struct fetch_entry *entry)
{
    struct op *op = &entry->watch.op;
    ASSERT(entry->is_prepared && !op->done);

    op->done = on_watch_done;
    op->leader_epoch = entry->wanted.current_leader_epoch;
    op->has_leader_epoch = op->leader_epoch != -1;
    entry->watch.offset.value = entry->wanted.fetch_offset;
    entry->watch.bytes_max = (uint32_t)MAX(entry->wanted.partition_max_bytes, 0);
    entry->is_prepared = false;
    move_to_back(entry, true);
    entry->connection->watch_count++;
    service_submit(&entry->connection->service, op);
}

bool fetch_session_try_idle(struct fetch_entry *entry)
{
    if (!entry->is_prepared || entry->wanted.fetch_offset != fetch_readable_end(&entry->watch)) {
        return false;
    }
    start_watch(entry);
    return true;
}

bool fetch_session_record(struct fetch_entry *entry,
                          const struct fetch_op *read,
                          const struct kafka_fetch_response_partition *row)
{
    int32_t epoch = entry->connection->fetch_session->epoch;
    bool has_records = row->records.piece_count > 0;
    bool is_refused = row->error_code != KAFKA_NONE || row->preferred_read_replica >= 0 ||
                      row->diverging_epoch_count > 0;
    bool has_moved = row->high_watermark != entry->high_watermark ||
                     row->last_stable_offset != entry->last_stable_offset ||
                     row->log_start_offset != entry->log_start_offset;

    entry->is_prepared = false;
    if (!is_refused && row->high_watermark < 0) { /* The read was cut short. */
        return false;
    }
    entry->high_watermark = row->high_watermark;
    entry->last_stable_offset = row->last_stable_offset;
    entry->log_start_offset = row->log_start_offset;
    /* Watches start only after the first incremental fetch, which some clients never send. */
    bool may_watch = epoch > 1 && !entry->watch.op.done && !is_refused;
    if (has_records) {
        /* After records in two responses in a row, the next read will probably find more. */
        if (may_watch && entry->records_epoch != epoch - 1) {
            prepare_watch(entry, read);
        }
        entry->records_epoch = epoch;
        move_to_back(entry, false);
    } else if (may_watch && entry->wanted.fetch_offset >= fetch_readable_end(read)) {
        prepare_watch(entry, read);
        start_watch(entry);
    }
    return has_records || is_refused || has_moved;
}

/* After a change of the metadata, activate the partitions that the client can no longer read. */
static void check_idle_entries(struct kafka_call *call, struct fetch_session *session)
{
    const struct metadata_view *view = service_metadata(call->broker);

    if (session->metadata_end == view->applied_end) {
        return;
    }
    session->metadata_end = view->applied_end;
    LIST_FOREACH (link, &session->idle) {
        struct fetch_entry *entry = container_of(link, struct fetch_entry, link);
        int32_t number = 0;
        const struct topic_id id = cluster_log_topic(&entry->watch.op.log, &number);
        const struct view_topic *topic = view_topic_by_id(view, &id);
        if (!topic || !kafka_may(call, OP_FETCH, topic->name)) {
            activate(entry);
        }
    }
}

/* -- The table of entries -- */

static uint64_t mix(uint64_t hash)
{
    hash *= UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ (hash >> 32);
}

/* Return the link that points to the entry for @partition of @topic, or the NULL link that ends its
 * bucket. The client chooses the keys, so the hash has a seed and, unlike a CRC, is not linear. */
static struct fetch_entry **place_of(const struct fetch_session *session,
                                     struct bytes topic,
                                     int32_t partition)
{
    uint64_t hash = session->hash_seed ^ (uint32_t)partition;
    size_t at = 0;

    for (; at + sizeof hash <= topic.count; at += sizeof hash) {
        hash = mix(hash) ^ get_le64(topic.data + at);
    }
    for (; at < topic.count; at++) {
        hash = mix(hash) ^ topic.data[at];
    }
    hash = mix(mix(hash));
    struct fetch_entry **place = &session->buckets[hash & (session->bucket_count - 1)];
    while (*place &&
           ((*place)->wanted.partition != partition || !bytes_equal((*place)->topic, topic))) {
        place = &(*place)->bucket_next;
    }
    return place;
}

struct fetch_entry *fetch_session_find(const struct fetch_session *session,
                                       struct bytes topic,
                                       int32_t partition)
{
    return session->buckets ? *place_of(session, topic, partition) : nullptr;
}

static bool grow_table(struct fetch_session *session)
{
    struct fetch_entry **old = session->buckets;
    uint32_t old_count = session->bucket_count;
    uint32_t count = old_count > 0 ? 2 * old_count : 8;
    void *buckets = io_alloc(io_of(session->connection), count * sizeof(void *), alignof(void *));

    if (!buckets) {
        return false;
    }
    session->buckets = buckets;
    session->bucket_count = count;
    for (uint32_t index = 0; old && index < old_count; index++) {
        while (old[index]) {
            struct fetch_entry *entry = old[index];
            old[index] = entry->bucket_next;
            entry->bucket_next = nullptr;
            *place_of(session, entry->topic, entry->wanted.partition) = entry;
        }
    }
    io_free(io_of(session->connection), old);
    session->bytes += (count - old_count) * sizeof(void *);
    return true;
}

/* Add or update an entry, and make it active. Return false if memory runs out. */
static bool put_entry(struct fetch_session *session,
                      struct bytes topic,
                      const struct kafka_fetch_request_partition *wanted)
{
    struct fetch_entry *entry = fetch_session_find(session, topic, wanted->partition);
    size_t bytes = sizeof *entry + topic.count;

    if (entry) {
        entry->wanted = *wanted;
        activate(entry);
        return true;
    }
    if ((!session->buckets || session->entry_count == session->bucket_count) &&
        !grow_table(session)) {
        return false;
    }
    entry = io_alloc(io_of(session->connection), bytes, alignof(struct fetch_entry));
    if (!entry) {
        return false;
    }
    entry->connection = session->connection;
    entry->wanted = *wanted;
    entry->records_epoch = -1;
    entry->high_watermark = entry->last_stable_offset = entry->log_start_offset = -1;
    entry->topic = (struct bytes){memcpy(entry + 1, topic.data, topic.count), topic.count};
    *place_of(session, topic, wanted->partition) = entry;
    list_push_back(&session->active, &entry->link);
    session->entry_count++;
    cache_of(session->connection)->partition_count++;
    session->bytes += bytes;
    return true;
}

/* Remove the entry that *@place points to, if any. */
static void remove_entry(struct fetch_session *session, struct fetch_entry **place)
{
    struct fetch_entry *entry = *place;

    if (!entry) {
        return;
    }
    *place = entry->bucket_next;
    list_remove(&entry->link);
    session->entry_count--;
    cache_of(session->connection)->partition_count--;
    session->bytes -= sizeof *entry + entry->topic.count;
    if (entry->watch.op.done) {
        service_cancel(&entry->watch.op);
    } else {
        io_free(io_of(session->connection), entry);
    }
}

/* -- The cache -- */

static void open_session(struct kafka_call *call)
{
    struct kafka_session *connection = call_state_of(call)->session;
    struct fetch_session_cache *cache = cache_of(connection);
    struct fetch_session *session =
        io_alloc(io_of(connection), sizeof *session, alignof(struct fetch_session));

    if (!session) {
        return;
    }
    *session = (struct fetch_session){.id = (int32_t)(cache->opened_count++ % INT32_MAX) + 1,
                                      .connection = connection,
                                      .account = session_account(call->session),
                                      .bytes = sizeof *session,
                                      .hash_seed = call_state_of(call)->start_ns,
                                      .has_topic_ids = call->version >= FETCH_VERSION_TOPIC_IDS};
    cache->session_count++;
    connection->fetch_session = session;
}

void fetch_session_close(struct kafka_session *connection)
{
    struct fetch_session *session = connection->fetch_session;
    struct call_state *waiting = waiting_fetch(connection);

    if (!session) {
        return;
    }
    if (waiting) { /* Make it respond, but not from inside this function. */
        waiting->call.is_interrupted = true;
        kafka_cancel_ops(&waiting->call);
        kafka_sleep(&waiting->call, 0, waiting->step);
    }
    for (uint32_t index = 0; index < session->bucket_count; index++) {
        while (session->buckets[index]) {
            remove_entry(session, &session->buckets[index]);
        }
    }
    session->bytes = 0;
    charge(session);
    cache_of(connection)->session_count--;
    connection->fetch_session = nullptr;
    io_free(io_of(connection), session->buckets);
    io_free(io_of(connection), session);
}

void fetch_session_evict(struct kafka_session *connection)
{
    if (connection->fetch_session) {
        cache_of(connection)->evicted_count++;
        fetch_session_close(connection);
    }
}

/* Return whether there is memory for the partitions that @call adds to @session. */
static bool reserve(struct kafka_call *call, const struct fetch_session *session)
{
    const struct kafka_fetch_request *request = &call->request.fetch;
    struct io *io = io_of(session->connection);
    size_t bytes = 0;

    for (uint32_t t = 0; t < request->topics_count; t++) {
        const struct kafka_fetch_request_topic *topic = &request->topics[t];
        struct bytes key = fetch_topic_key(call, topic->topic, &topic->topic_id);
        for (uint32_t p = 0; p < topic->partitions_count; p++) {
            bool is_new = !fetch_session_find(session, key, topic->partitions[p].partition);
            bytes += is_new ? sizeof(struct fetch_entry) + key.count + (2 * sizeof(void *)) : 0;
        }
    }
    /* The reads of the new partitions take as much again, and the account must not become short. */
    if (bytes == 0 || budget_admits(io, session->account, MEMORY_SESSIONS,
                                    2 * (bytes + client_usual_bytes(io)))) {
        return true;
    }
    cache_of(session->connection)->refused_count++;
    return false;
}

/* -- Requests -- */

/* Return whether @request has a name that no topic can have, and that would be slow to hash. */
static bool has_long_name(const struct kafka_fetch_request *request)
{
    bool is_long = false;

    for (uint32_t t = 0; t < request->topics_count; t++) {
        is_long |= request->topics[t].topic.count > UINT8_MAX;
    }
    for (uint32_t t = 0; t < request->forgotten_topics_data_count; t++) {
        is_long |= request->forgotten_topics_data[t].topic.count > UINT8_MAX;
    }
    return is_long;
}

/* Apply the request @call to @session. Return false if its partitions do not fit. */
static bool update(struct kafka_call *call, struct fetch_session *session)
{
    const struct kafka_fetch_request *request = &call->request.fetch;
    uint32_t forgotten_count = session->buckets ? request->forgotten_topics_data_count : 0;

    session->epoch = (session->epoch % INT32_MAX) + 1;
    bool fits = !has_long_name(request) && reserve(call, session);
    for (uint32_t t = 0; t < request->topics_count; t++) {
        const struct kafka_fetch_request_topic *topic = &request->topics[t];
        struct bytes key = fetch_topic_key(call, topic->topic, &topic->topic_id);
        for (uint32_t p = 0; fits && p < topic->partitions_count; p++) {
            fits = put_entry(session, key, &topic->partitions[p]);
        }
    }
    for (uint32_t t = 0; fits && t < forgotten_count; t++) {
        const struct kafka_forgotten_topic *topic = &request->forgotten_topics_data[t];
        struct bytes key = fetch_topic_key(call, topic->topic, &topic->topic_id);
        for (uint32_t p = 0; p < topic->partitions_count; p++) {
            remove_entry(session, place_of(session, key, topic->partitions[p]));
        }
    }
    charge(session);
    return fits;
}

int16_t fetch_session_begin(struct kafka_call *call)
{
    const struct kafka_fetch_request *request = &call->request.fetch;
    struct kafka_session *connection = call_state_of(call)->session;
    struct fetch_session *session = connection->fetch_session;
    bool is_known = session && session->id == request->session_id;

    if (request->session_epoch == -1) {
        if (is_known) {
            fetch_session_close(connection);
        }
        return KAFKA_NONE;
    }
    if (request->session_epoch == 0) {
        fetch_session_close(connection);
        open_session(call);
        session = connection->fetch_session;
    } else if (!is_known) {
        return KAFKA_FETCH_SESSION_ID_NOT_FOUND;
    } else if (request->session_epoch != session->epoch) {
        return KAFKA_INVALID_FETCH_SESSION_EPOCH;
    } else if (session->has_topic_ids != (call->version >= FETCH_VERSION_TOPIC_IDS)) {
        return KAFKA_FETCH_SESSION_TOPIC_ID_ERROR;
    }
    bool fits = session && update(call, session);
    if (fits && session->entry_count > 0) {
        check_idle_entries(call, session);
        call->response.fetch.session_id = session->id;
    } else {
        fetch_session_close(connection);
    }
    return fits || request->session_epoch == 0 ? KAFKA_NONE : KAFKA_FETCH_SESSION_ID_NOT_FOUND;
}

struct fetch_session *fetch_session_of(struct kafka_call *call)
{
    return call->response.fetch.session_id != 0 ? call_state_of(call)->session->fetch_session
                                                : nullptr;
}
