/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes to a served table, exactly once.
 *
 * The client core resends a request unchanged until it gets a final result. This file starts a new
 * request only if the leader has declared that no earlier attempt can take effect.
 */
#include <inttypes.h>

#include "client/producer/partition_producer.h"
#include "client/table/served.h"
#include "io/io.h"
#include "kv/engine.h"

/* -- Sessions -- */

/* Get a session (a producer ID with its next sequence number) for a write to @log. Take the most
 * recently used idle one from the client's pool, or else request a new producer ID. */
static enum pyr_err session_take(struct pyr_client *client,
                                 struct log_id log,
                                 struct table_session *ret_session,
                                 struct pyr_error *reterr)
{
    (void)pthread_mutex_lock(&client->lock);
    size_t end = client->session_count;
    while (end > 0 && !log_id_equal(&client->sessions[end - 1].log, &log)) {
        end--;
    }
    if (end > 0) {
        *ret_session = client->sessions[end - 1];
        memmove(&client->sessions[end - 1], &client->sessions[end],
                (client->session_count - end) * sizeof *ret_session);
        client->session_count--;
    }
    (void)pthread_mutex_unlock(&client->lock);
    if (end > 0) {
        return PYR_OK;
    }
    struct client_producer_id id = {0};
    enum pyr_err err = client_producer_id_request(client->client, 0, &id, reterr);
    *ret_session = (struct table_session){.log = log, .producer = id.producer, .epoch = id.epoch};
    return err;
}

/* Return @session to the pool. A full pool forgets its least recently used session. */
static void session_return(struct pyr_client *client, const struct table_session *session)
{
    (void)pthread_mutex_lock(&client->lock);
    if (client->session_count == TABLE_SESSIONS_MAX) {
        client->session_count--;
        memmove(client->sessions, client->sessions + 1, client->session_count * sizeof *session);
    }
    client->sessions[client->session_count++] = *session;
    (void)pthread_mutex_unlock(&client->lock);
}

/* -- Building the request -- */

/* The partition to which an atomic write goes. All its keys must be in that partition. */
struct placement {
    const struct served_table *table;
    struct bytes first_key; /* The key that chose the partition. */
    /* The partition of the write's keys; 0 if the write has only events (records without a key). */
    uint32_t partition;
    bool has_key;
};

/* Add @key to the atomic write that @placement describes. Fail if the key is not in the same
 * partition as the write's earlier keys. */
static enum pyr_err place_key(struct placement *placement,
                              struct bytes key,
                              struct pyr_error *reterr)
{
    if (key.count == 0) {
        key.data = (const uint8_t *)"";
    }
    uint32_t partition = served_partition(placement->table, key);
    if (!placement->has_key) {
        *placement = (struct placement){placement->table, key, partition, true};
    }
    if (partition == placement->partition) {
        return PYR_OK;
    }
    struct bytes first = placement->first_key;
    bool is_tagged = placement->table->partitioner == PYR_TABLE_TAGGED;
    return err_set(reterr, PYR_ERR_INVALID,
                   "an atomic write or transaction must stay within one partition, but key '%.*s' "
                   "is in partition %" PRIu32 " and key '%.*s' is in partition %" PRIu32 "%s",
                   (int)MIN(first.count, 64), (const char *)first.data, placement->partition,
                   (int)MIN(key.count, 64), (const char *)key.data, partition,
                   is_tagged ? "; give the keys the same {tag}" : "");
}

/* Convert the changes of @call to the request's format in @rows. Also choose the partition in
 * @placement, and fail unless all keys that @call writes or has read are in that partition. */
static enum pyr_err encode_changes(struct placement *placement,
                                   const struct kv_write_call *call,
                                   struct wire_table_change *rows,
                                   struct pyr_error *reterr)
{
    uint64_t bytes = 0;
    for (size_t index = 0; index < call->count; index++) {
        const struct pyr_kv_change *write = &call->writes[index];
        TRY(kv_change_validate(write, reterr));
        if (write->value_bytes > BATCH_BYTES_MAX - bytes) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "the values of a write exceed %lld bytes; write fewer or smaller values",
                           (long long)BATCH_BYTES_MAX);
        }
        bytes += write->value_bytes;
        uint8_t kind = WIRE_CHANGE_DELETE;
        if (call->sum) {
            kind = WIRE_CHANGE_ADD;
        } else if (write->kind == PYR_KV_EVENT) {
            kind = WIRE_CHANGE_EVENT;
        } else if (write->kind == PYR_KV_PUT) {
            kind = WIRE_CHANGE_PUT;
        }
        rows[index] = (struct wire_table_change){.kind = kind,
                                                 .key = {write->key, write->key_bytes},
                                                 .value = {write->value, write->value_bytes},
                                                 .amount = call->amount,
                                                 .ttl_ms = write->ttl_ms,
                                                 .condition = (uint8_t)write->condition,
                                                 .version = write->version};
        if (write->kind != PYR_KV_EVENT) {
            TRY(place_key(placement, rows[index].key, reterr));
        }
    }
    for (size_t index = 0; call->reads && index < call->reads->key_count; index++) {
        TRY(place_key(placement, call->reads->keys[index].key, reterr));
    }
    for (size_t index = 0; call->reads && index < call->reads->range_count; index++) {
        TRY(place_key(placement, call->reads->ranges[index].first, reterr));
    }
    return PYR_OK;
}

/* -- Sending -- */

/* Send the table write @message to @partition, and retry until the leader gives a final result or
 * time runs out. Sets *@ret_result only on success. */
static enum pyr_err write_send(struct served_table *table,
                               uint32_t partition,
                               struct wire_message *message,
                               struct wire_table_write_response *ret_result,
                               struct pyr_error *reterr)
{
    struct client *client = table->client->client;
    struct wire_table_write *request = &message->as.table_write;
    struct table_session session = {0};
    struct client_call blank;
    if (wire_head_bytes(message) > FRAME_FIELDS_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the keys and values of a write exceed %" PRIu32
                       " bytes; write less at a time",
                       FRAME_FIELDS_BYTES_MAX);
    }
    TRY(served_call_init(table, partition, &blank, reterr));
    blank.deadline_ns = client_deadline_ns(client, 0);
    TRY(session_take(table->client, table->partitions[partition].log, &session, reterr));

    enum pyr_err err = PYR_OK;
    bool is_final = false;
    for (bool is_pending = true; is_pending;) {
        request->log = session.log;
        request->timeout_ms = client_request_timeout_ms(client);
        request->producer = session.producer;
        request->epoch = session.epoch;
        request->sequence = session.sequence;
        struct client_call call = blank;
        err = client_call_sync(client, &call, message, nullptr, reterr);
        const struct wire_table_write_response *result = &call.response.as.table_write_response;
        bool has_result = call.response.kind == WIRE_TABLE_WRITE_RESPONSE;
        is_final = has_result && result->sequence_next >= 0;
        if (is_final) {
            session.sequence = result->sequence_next;
            served_observe(table, partition, result->offset_end);
        }
        if (err == PYR_OK) {
            *ret_result = *result;
        }
        /* A PYR_ERR_BUSY response means that no attempt of this write has had an effect (CLI-2), so
         * it is safe to send the write as a new request. The leader responds so if it has recorded
         * this sequence number as rejected, or if it has forgotten the producer (PRD-5). */
        is_pending = has_result && err == PYR_ERR_BUSY &&
                     io_now_mono_ns(table->client->io) < blank.deadline_ns;
        request->resume_position = is_pending && !is_final ? result->resume_position : 0;
        client_call_release(client, &call);
    }
    if (is_final) { /* CLI-4 */
        session_return(table->client, &session);
    }
    return err;
}

enum pyr_err served_write(struct served_table *table,
                          const struct kv_write_call *call,
                          struct pyr_receipt *ret_receipt,
                          struct pyr_error *reterr)
{
    const struct kv_read_set reads = call->reads ? *call->reads : (struct kv_read_set){0};
    if (call->count > WIRE_TABLE_CHANGES_MAX || reads.key_count > WIRE_TABLE_CHANGES_MAX ||
        reads.range_count > WIRE_TABLE_ROWS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "a write or transaction has %zu changes, %zu lookups and %zu scans, but a "
                       "served table allows %d, %d and %d",
                       call->count, reads.key_count, reads.range_count, WIRE_TABLE_CHANGES_MAX,
                       WIRE_TABLE_CHANGES_MAX, WIRE_TABLE_ROWS_MAX);
    }
    struct io *io = table->client->io;
    struct wire_table_change *rows =
        io_alloc_raw(io, (call->count * sizeof *rows) + 1, alignof(struct wire_table_change));
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while encoding a write");
    }
    struct wire_message message = {
        .kind = WIRE_TABLE_WRITE,
        .version = WIRE_VERSION_MIN,
        .as.table_write = {.changes = rows,
                           .change_count = (uint32_t)call->count,
                           .seen_keys = reads.keys,
                           .seen_key_count = (uint32_t)reads.key_count,
                           .seen_ranges = reads.ranges,
                           .seen_range_count = (uint32_t)reads.range_count}};
    struct placement placement = {.table = table};
    struct wire_table_write_response result = {0};
    enum pyr_err err = encode_changes(&placement, call, rows, reterr);
    if (err == PYR_OK) {
        err = write_send(table, placement.partition, &message, &result, reterr);
    }
    io_free(io, rows);
    TRY(err);
    if (call->sum) {
        *call->sum = result.sum;
    }
    if (ret_receipt) {
        *ret_receipt = (struct pyr_receipt){.offset = result.offset,
                                            .offset_end = result.offset_end,
                                            .epoch = result.epoch,
                                            .replicas_in_memory = result.replicas_in_memory,
                                            .replicas_durable = result.replicas_durable,
                                            .partition = placement.partition};
    }
    return PYR_OK;
}
