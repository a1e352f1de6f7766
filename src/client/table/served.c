/* SPDX-License-Identifier: Apache-2.0 */
#include "client/table/served.h"

#include <poll.h>

#include "client/internal.h"
#include "io/io.h"
#include "record/partitioner.h"
#include "wire/topic_row.h"

/* -- Calls -- */

static void table_notify(void *ctx)
{
    struct served_table *table = ctx;

    (void)pthread_mutex_lock(&table->lock);
    notifier_raise(&table->notifier);
    (void)pthread_mutex_unlock(&table->lock);
}

static void calls_on_done(struct client_call *call)
{
    struct served_calls *calls = call->ctx;
    struct served_table *table = calls->table;

    if (!table->is_polled) {
        client_waiter_post(&calls->done);
        return;
    }
    /* The post lets the application free @calls, but served_close waits for the lock. */
    (void)pthread_mutex_lock(&table->lock);
    client_waiter_post(&calls->done);
    notifier_raise(&table->notifier);
    (void)pthread_mutex_unlock(&table->lock);
}

void served_calls_init(struct served_calls *calls, struct served_table *table)
{
    *calls = (struct served_calls){.table = table};
    client_waiter_init(&calls->done, table->client->client);
}

void served_calls_start(struct served_calls *calls,
                        struct client_call *call,
                        struct wire_message *message)
{
    struct client *client = calls->table->client->client;

    calls->count++;
    call->done = calls_on_done;
    call->ctx = calls;
    if (!message || client_call_start(client, call, message, nullptr, &call->error) != PYR_OK) {
        calls_on_done(call);
    }
}

void served_calls_drain(struct served_calls *calls)
{
    for (; calls->count > 0; calls->count--) {
        (void)client_waiter_wait(&calls->done, IO_TIME_NEVER);
    }
}

bool served_calls_wait(struct served_calls *calls)
{
    if (!calls->table->is_polled) {
        served_calls_drain(calls);
    }
    while (calls->count > 0 && client_waiter_wait(&calls->done, 0)) {
        calls->count--;
    }
    return calls->count == 0;
}

enum pyr_err served_read_result(const struct served_table *table,
                                const struct client_call *call,
                                struct pyr_error *reterr)
{
    enum pyr_err err = client_result(&call->error, reterr);

    if (err == PYR_ERR_TIMEOUT && table->is_polled) {
        return err_recode(reterr, PYR_ERR_UNREACHABLE);
    }
    return err;
}

/* -- Connecting and closing -- */

/* Take the partitions and the definition of @table from its open @topic, whose metadata is @row. */
static enum pyr_err table_define(struct served_table *table,
                                 struct client_topic *topic,
                                 const struct wire_topic *row,
                                 struct pyr_error *reterr)
{
    struct client *client = table->client->client;
    uint32_t count = client_topic_partitions(client, topic);
    if (!topic_is_table(row)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "topic '%s' is not a table; a compacted topic becomes one with `pyralog "
                       "topic alter %s --table`",
                       table->name, table->name);
    }
    if (count != row->partition_count) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the partitions of table '%s' have just changed; retry", table->name);
    }
    const struct topic_setting indexes = topic_setting_of(row, TOPIC_CONFIG_TABLE_INDEXES);
    TRY(table_indexes_parse(bytes_of_text(indexes.value.text), &table->indexes, reterr));
    table->partitions = CLIENT_NEW(table->client->io, struct served_partition, count);
    if (!table->partitions) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory connecting to table '%s'",
                       table->name);
    }
    table->topic = topic;
    table->partitioner =
        (enum table_partitioner)topic_number_of(row, TOPIC_CONFIG_TABLE_PARTITIONER);
    table->partition_count = count;
    for (uint32_t index = 0; index < count; index++) {
        struct served_partition *partition = &table->partitions[index];
        partition->route = client_topic_partition(client, topic, index);
        partition->log = client_partition_log(client, partition->route);
    }
    return PYR_OK;
}

static enum pyr_err connect_finish(struct served_table *table, struct pyr_error *reterr)
{
    struct client *client = table->client->client;
    struct client_topic *topic = nullptr;
    TRY(served_read_result(table, &table->connect, reterr));

    enum pyr_err err = client_topic_open_from(client, table->name, &table->connect, &topic, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "there is no table '%s'", table->name);
    }
    TRY(err);
    err = table_define(table, topic, table->connect.response.as.metadata_response.topics, reterr);
    if (err != PYR_OK) {
        client_topic_close(client, topic);
    }
    return err;
}

enum pyr_err served_connect(struct served_table *table, struct pyr_error *reterr)
{
    struct client *client = table->client->client;
    if (table->topic) {
        return PYR_OK;
    }
    TRY(api_check_fork(table->client, reterr));

    if (table->connecting.count == 0) {
        const struct wire_topic_name row = {bytes_of_text(table->name)};
        struct wire_message message = {.kind = WIRE_METADATA,
                                       .as.metadata = {.topics = &row, .topic_count = 1}};
        table->connect =
            (struct client_call){.target = CLIENT_CONTROLLER,
                                 .is_idempotent = true,
                                 .deadline_ns = client_deadline_ns(client, table->timeout_ms)};
        served_calls_start(&table->connecting, &table->connect, &message);
    }
    if (!served_calls_wait(&table->connecting)) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "table '%s' is still connecting; repeat the call after pyr_kv_poll",
                       table->name);
    }
    enum pyr_err err = connect_finish(table, reterr);
    client_call_release(client, &table->connect);
    return err;
}

enum pyr_err served_open(struct pyr_client *client,
                         const char *name,
                         const struct pyr_kv_options *options,
                         struct served_table **ret_table,
                         struct pyr_error *reterr)
{
    TRY(api_check_fork(client, reterr));
    TRY(api_check_topic(name, reterr));
    struct served_table *table = CLIENT_NEW(client->io, struct served_table, 1);
    if (!table) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory connecting to table '%s'", name);
    }
    table->client = client;
    memcpy(table->name, name, strlen(name));
    if (options) {
        table->level = options->level;
        table->timeout_ms = options->timeout_ms;
        table->is_polled = options->is_polled;
    }
    served_calls_init(&table->connecting, table);
    (void)pthread_mutex_init(&table->lock, nullptr);

    enum pyr_err err = table->is_polled ? notifier_open(&table->notifier, &(int){0}, reterr)
                                        : served_connect(table, reterr);
    if (err != PYR_OK) {
        served_close(table);
        return err;
    }
    table->handle = (struct api_handle){.kind = "table",
                                        .name = table->name,
                                        .on_cancel = table_notify,
                                        .ctx = table};
    api_handle_add(client, &table->handle);
    *ret_table = table;
    return PYR_OK;
}

void served_close(struct served_table *table)
{
    struct pyr_client *client = table->client;

    table->is_closing = true;
    served_writes_advance(table);
    if (table->connecting.count > 0) {
        client_call_cancel(client->client, &table->connect);
        served_calls_drain(&table->connecting);
        client_call_release(client->client, &table->connect);
    }
    client_topic_close(client->client, table->topic);
    api_handle_remove(client, &table->handle);

    (void)pthread_mutex_lock(&table->lock);
    notifier_close(&table->notifier);
    (void)pthread_mutex_unlock(&table->lock);
    (void)pthread_mutex_destroy(&table->lock);
    io_free(client->io, table->partitions);
    io_free(client->io, table);
}

/* -- Polled tables -- */

enum pyr_err served_check_blocking(const struct served_table *table,
                                   const char *action,
                                   struct pyr_error *reterr)
{
    if (table->is_polled) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot %s on the polled table '%s', because that would block", action,
                       table->name);
    }
    return PYR_OK;
}

enum pyr_err served_check_no_callback(const struct served_table *table,
                                      const char *action,
                                      struct pyr_error *reterr)
{
    if (table->is_delivering) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot %s table '%s' from a write's callback",
                       action, table->name);
    }
    return PYR_OK;
}

/* Return PYR_ERR_CANCELED if the client was canceled, and @table has reported all its writes. */
static enum pyr_err check_not_finished(const struct served_table *table, struct pyr_error *reterr)
{
    return table->write_count > 0 ? PYR_OK : client_check_aborted(table->client->client, reterr);
}

enum pyr_err served_poll(struct served_table *table, int64_t timeout_ms, struct pyr_error *reterr)
{
    struct pollfd descriptor = {.fd = table->notifier.fd, .events = POLLIN};
    TRY(served_check_no_callback(table, "poll", reterr));

    if (timeout_ms != 0 && check_not_finished(table, nullptr) == PYR_OK) {
        (void)poll(&descriptor, 1, timeout_ms < 0 ? -1 : (int)MIN(timeout_ms, INT32_MAX));
    }
    (void)pthread_mutex_lock(&table->lock);
    notifier_reset(&table->notifier, IO_TIME_NEVER);
    (void)pthread_mutex_unlock(&table->lock);
    served_writes_advance(table);
    return check_not_finished(table, reterr);
}

/* -- Partitions -- */

uint32_t served_partition(const struct served_table *table, struct bytes key)
{
    return (uint32_t)partitioner_table_partition(table->partitioner, key,
                                                 (int32_t)table->partition_count);
}

int32_t served_range_partition(const struct served_table *table, const struct pyr_kv_range *range)
{
    if (table->partition_count == 1) {
        return 0;
    }
    /* Find the longest prefix that all keys in the range have in common. It is either the range's
     * own `prefix`, or the common prefix of its lower and upper bounds. */
    struct bytes shared = {range->first.data, 0};
    const uint8_t *end = range->end.data;
    while (shared.count < range->first.bytes && shared.count < range->end.bytes &&
           shared.data[shared.count] == end[shared.count]) {
        shared.count++;
    }
    if (range->prefix.bytes > shared.count) {
        shared = (struct bytes){range->prefix.data, range->prefix.bytes};
    }
    bool has_tag =
        table->partitioner == PARTITIONER_TAGGED && partitioner_tag(shared).count < shared.count;
    return has_tag && !range->index ? (int32_t)served_partition(table, shared) : -1;
}

enum pyr_err served_call_init(const struct served_table *table,
                              uint32_t partition,
                              struct client_call *ret_call,
                              struct pyr_error *reterr)
{
    const struct served_partition *target = &table->partitions[partition];
    TRY(api_check_fork(table->client, reterr));
    struct log_id log = client_partition_log(table->client->client, target->route);
    if (!log_id_equal(&log, &target->log)) {
        return err_set(reterr, PYR_ERR_CLOSED,
                       "table '%s' was deleted and created again; connect to the new table",
                       client_topic_name(table->topic));
    }
    *ret_call = (struct client_call){
        .target = CLIENT_LEADER,
        .partition = target->route,
        .is_idempotent = true,
        .deadline_ns = client_deadline_ns(table->client->client, table->timeout_ms)};
    return PYR_OK;
}

void served_observe(struct served_table *table, uint32_t partition, int64_t version_end)
{
    _Atomic int64_t *seen = &table->partitions[partition].version_seen;
    int64_t before = atomic_load(seen);
    while (before < version_end && !atomic_compare_exchange_weak(seen, &before, version_end)) {
        /* Try again. The failed compare-and-exchange has stored the current value in `before`. */
    }
}

enum pyr_err served_check_key(size_t bytes, struct pyr_error *reterr)
{
    if (bytes > KV_KEY_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a key has %zu bytes, but the maximum is %zu",
                       bytes, KV_KEY_BYTES_MAX);
    }
    return PYR_OK;
}
