/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes to a served table, exactly once.
 *
 * The client core resends a request unchanged until it gets a final result. This file starts a new
 * request only if the leader has declared that no earlier attempt can take effect.
 */
#include <inttypes.h>

#include "client/internal.h"
#include "client/producer/partition_producer.h"
#include "client/result_arena.h"
#include "client/table/served.h"
#include "io/io.h"
#include "kv/engine.h"

/* -- Sessions -- */

/* Take the most recently used idle session (a producer ID with its next sequence number) for @log
 * from the client's pool. Return false if there is none. */
static bool session_take(struct pyr_client *client,
                         struct log_id log,
                         struct table_session *ret_session)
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
    return end > 0;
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
    bool is_tagged = placement->table->partitioner == PARTITIONER_TAGGED;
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

/* A write, from its start to its result. */
struct table_write {
    struct served_calls calls;
    struct client_call call; /* Requests a producer ID first, unless an idle session is at hand. */
    struct wire_message message;
    uint32_t partition;
    uint64_t deadline_ns;
    bool has_session;
    struct table_session session;

    struct pyr_error error;
    struct pyr_receipt receipt;
    int64_t sum;

    /* For a polled table. */
    pyr_delivered *delivered;
    void *ctx;
    uint64_t number;
    void *copies; /* The keys and values that `message` points to. */
    struct list_node node;

    struct wire_table_change rows[];
};

/* Start the next request of @write. */
static void write_send(struct table_write *write)
{
    const struct served_table *table = write->calls.table;
    struct wire_table_write *request = &write->message.as.table_write;

    write->call = (struct client_call){.deadline_ns = write->deadline_ns};
    if (!write->has_session) {
        struct wire_message message = client_producer_id_prepare(&write->call);
        served_calls_start(&write->calls, &write->call, &message);
        return;
    }
    write->call.target = CLIENT_LEADER;
    write->call.partition = table->partitions[write->partition].route;
    write->call.is_idempotent = true;
    request->log = write->session.log;
    request->timeout_ms = client_request_timeout_ms(table->client->client);
    request->producer = write->session.producer;
    request->epoch = write->session.epoch;
    request->sequence = write->session.sequence;
    served_calls_start(&write->calls, &write->call, &write->message);
}

/* Handle the response with a producer ID. Return whether @write goes on. */
static bool write_on_id(struct table_write *write)
{
    const struct served_table *table = write->calls.table;
    struct client_producer_id id = {0};

    write->has_session = client_producer_id_finish(table->client->client, &write->call, &id,
                                                   &write->error) == PYR_OK;
    write->session = (struct table_session){.log = table->partitions[write->partition].log,
                                            .producer = id.producer,
                                            .epoch = id.epoch};
    return write->has_session;
}

/* Handle the result of the request to write. Return whether it must be sent again. */
static bool write_on_result(struct table_write *write)
{
    struct served_table *table = write->calls.table;
    const struct wire_table_write_response *result = &write->call.response.as.table_write_response;
    bool has_result = write->call.response.kind == WIRE_TABLE_WRITE_RESPONSE;
    bool is_final = has_result && result->sequence_next >= 0;
    enum pyr_err err = client_result(&write->call.error, &write->error);

    err = served_recode_deleted(err, &write->error);
    write->error.code = err;
    if (is_final) {
        write->session.sequence = result->sequence_next;
        served_observe(table, write->partition, result->offset_end);
    }
    if (err == PYR_OK) {
        write->sum = result->sum;
        write->receipt = (struct pyr_receipt){.offset = result->offset,
                                              .offset_end = result->offset_end,
                                              .epoch = result->epoch,
                                              .replicas_in_memory = result->replicas_in_memory,
                                              .replicas_durable = result->replicas_durable,
                                              .partition = write->partition};
    }
    /* A PYR_ERR_BUSY response means that no attempt of this write has had an effect (CLI-2), so it
     * is safe to send the write as a new request. The leader responds so if it has recorded this
     * sequence number as rejected, or if it has forgotten the producer (PRD-5). */
    bool is_pending =
        has_result && err == PYR_ERR_BUSY && io_now_mono_ns(table->client->io) < write->deadline_ns;
    write->message.as.table_write.resume_position =
        is_pending && !is_final ? result->resume_position : 0;
    client_call_release(table->client->client, &write->call);
    if (is_final && !is_pending) { /* CLI-4 */
        session_return(table->client, &write->session);
    }
    return is_pending;
}

/* Continue @write until the leader gives a final result or time runs out. Return false if that has
 * to wait, and the table is polled. */
static bool write_advance(struct table_write *write)
{
    while (served_calls_wait(&write->calls)) {
        if (write->message.as.table_write.change_count == 0) {
            return true;
        }
        bool is_pending = write->has_session ? write_on_result(write) : write_on_id(write);
        if (!is_pending) {
            return true;
        }
        if (write->calls.table->is_closing) {
            err_fill(&write->error, PYR_ERR_CANCELED, "the table was closed");
            return true;
        }
        write_send(write);
    }
    return false;
}

static void write_free(struct table_write *write)
{
    struct io *io = write->calls.table->client->io;

    io_free(io, write->copies);
    io_free(io, write);
}

void served_writes_advance(struct served_table *table)
{
    struct list_node *node = list_first(&table->writes);

    /* The writes that the callbacks start wait for the next call. */
    for (uint32_t left = table->write_count; left > 0; left--) {
        struct table_write *write = container_of(node, struct table_write, node);
        node = list_next(&table->writes, node);
        if (table->is_closing) {
            client_call_cancel(table->client->client, &write->call);
            served_calls_drain(&write->calls);
        }
        if (write_advance(write)) {
            list_remove(&write->node);
            table->write_count--;
            table->newest_write_done = MAX(table->newest_write_done, write->number);
            table->is_delivering = true;
            write->delivered(write->ctx, &write->receipt, &write->error);
            table->is_delivering = false;
            write_free(write);
        }
    }
}

/* -- Starting -- */

/* Make @write independent of the caller's memory. */
static enum pyr_err write_copy_arguments(struct table_write *write, struct pyr_error *reterr)
{
    struct wire_table_write *request = &write->message.as.table_write;
    struct wire_table_seen_key *keys = nullptr;
    struct wire_table_seen_range *ranges = nullptr;
    size_t bytes = wire_head_bytes(&write->message) + (request->seen_key_count * sizeof *keys) +
                   (request->seen_range_count * sizeof *ranges);

    write->copies = io_alloc_raw(write->calls.table->client->io, bytes, alignof(max_align_t));
    if (!write->copies) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while copying a write");
    }
    struct result_arena arena = {write->copies, (uint8_t *)write->copies + bytes};
    keys = result_arena_alloc(&arena, request->seen_key_count, sizeof *keys);
    ranges = result_arena_alloc(&arena, request->seen_range_count, sizeof *ranges);
    for (uint32_t index = 0; index < request->change_count; index++) {
        write->rows[index].key = result_arena_bytes(&arena, write->rows[index].key);
        write->rows[index].value = result_arena_bytes(&arena, write->rows[index].value);
    }
    for (uint32_t index = 0; index < request->seen_key_count; index++) {
        keys[index] = request->seen_keys[index];
        keys[index].key = result_arena_bytes(&arena, keys[index].key);
    }
    for (uint32_t index = 0; index < request->seen_range_count; index++) {
        ranges[index] = request->seen_ranges[index];
        ranges[index].first = result_arena_bytes(&arena, ranges[index].first);
        ranges[index].end = result_arena_bytes(&arena, ranges[index].end);
    }
    request->seen_keys = keys;
    request->seen_ranges = ranges;
    return PYR_OK;
}

/* Build the message for @call in the new @write, and start its first request. */
static enum pyr_err write_start(struct table_write *write,
                                const struct kv_write_call *call,
                                struct pyr_error *reterr)
{
    struct served_table *table = write->calls.table;
    const struct kv_read_set reads = call->reads ? *call->reads : (struct kv_read_set){0};
    struct placement placement = {.table = table};

    if (call->count == 0) { /* The commit of a read-only transaction needs only its callback. */
        served_calls_start(&write->calls, &write->call, nullptr);
        return PYR_OK;
    }
    write->message =
        (struct wire_message){.kind = WIRE_TABLE_WRITE,
                              .version = WIRE_VERSION_MIN,
                              .as.table_write = {.changes = write->rows,
                                                 .change_count = (uint32_t)call->count,
                                                 .seen_keys = reads.keys,
                                                 .seen_key_count = (uint32_t)reads.key_count,
                                                 .seen_ranges = reads.ranges,
                                                 .seen_range_count = (uint32_t)reads.range_count}};
    TRY(encode_changes(&placement, call, write->rows, reterr));
    if (wire_head_bytes(&write->message) > FRAME_FIELDS_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the keys and values of a write exceed %" PRIu32
                       " bytes; write less at a time",
                       FRAME_FIELDS_BYTES_MAX);
    }
    TRY(served_call_init(table, placement.partition, &write->call, reterr));
    if (table->is_polled) {
        TRY(write_copy_arguments(write, reterr));
    }
    write->partition = placement.partition;
    write->deadline_ns = write->call.deadline_ns;
    write->has_session =
        session_take(table->client, table->partitions[write->partition].log, &write->session);
    write_send(write);
    return PYR_OK;
}

static enum pyr_err check_write(struct served_table *table,
                                const struct kv_write_call *call,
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
    if (!call->delivered) {
        return served_check_blocking(table, "wait for a write", reterr);
    }
    if (table->is_closing) {
        return err_set(reterr, PYR_ERR_CANCELED, "the table is being closed");
    }
    /* A commit could not be repeated, because it frees its transaction. */
    if (table->write_count >= CLIENT_TABLE_WRITES_MAX && !call->reads) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "table '%s' has %" PRIu32 " writes in progress; retry after pyr_kv_poll",
                       table->name, table->write_count);
    }
    TRY(client_check_aborted(table->client->client, reterr));
    return served_connect(table, reterr);
}

enum pyr_err served_write(struct served_table *table,
                          const struct kv_write_call *call,
                          struct pyr_receipt *ret_receipt,
                          struct pyr_error *reterr)
{
    TRY(check_write(table, call, reterr));
    struct table_write *write =
        io_alloc(table->client->io, sizeof *write + (call->count * sizeof *write->rows),
                 alignof(struct table_write));
    if (!write) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while encoding a write");
    }
    served_calls_init(&write->calls, table);

    enum pyr_err err = write_start(write, call, reterr);
    if (err == PYR_OK && call->delivered) {
        write->delivered = call->delivered;
        write->ctx = call->ctx;
        write->number = ++table->writes_started;
        list_push_back(&table->writes, &write->node);
        table->write_count++;
        return PYR_OK;
    }
    if (err == PYR_OK) {
        (void)write_advance(write);
        err = client_result(&write->error, reterr);
    }
    if (err == PYR_OK && call->sum) {
        *call->sum = write->sum;
    }
    if (err == PYR_OK && ret_receipt) {
        *ret_receipt = write->receipt;
    }
    write_free(write);
    return err;
}
