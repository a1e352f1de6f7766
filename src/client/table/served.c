/* SPDX-License-Identifier: Apache-2.0 */
#include "client/table/served.h"

#include "io/io.h"
#include "record/partitioner.h"
#include "wire/topic_row.h"

/* Create a handle for the open @topic, whose metadata is @row. */
static enum pyr_err served_create(struct pyr_client *client,
                                  struct client_topic *topic,
                                  const struct wire_topic *row,
                                  struct served_table **ret_table,
                                  struct pyr_error *reterr)
{
    const char *name = client_topic_name(topic);
    uint32_t count = client_topic_partitions(client->client, topic);
    if (!topic_is_table(row)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "topic '%s' is not a table; a compacted topic becomes one with `pyralog "
                       "topic alter %s --table`",
                       name, name);
    }
    if (count != row->partition_count) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "the partitions of table '%s' have just changed; retry", name);
    }
    struct served_table *table =
        io_alloc(client->io, sizeof *table + (count * sizeof table->partitions[0]),
                 alignof(struct served_table));
    if (!table) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory connecting to table '%s'", name);
    }
    table->client = client;
    table->topic = topic;
    table->partitioner =
        (enum pyr_table_partitioner)topic_number_of(row, TOPIC_CONFIG_TABLE_PARTITIONER);
    table->partition_count = count;
    for (uint32_t index = 0; index < count; index++) {
        struct served_partition *partition = &table->partitions[index];
        partition->route = client_topic_partition(client->client, topic, index);
        partition->log = client_partition_log(client->client, partition->route);
    }
    const struct topic_setting indexes = topic_setting_of(row, TOPIC_CONFIG_TABLE_INDEXES);
    enum pyr_err err =
        table_indexes_parse(bytes_of_text(indexes.value.text), &table->indexes, reterr);
    if (err != PYR_OK) {
        io_free(client->io, table);
        return err;
    }
    *ret_table = table;
    return PYR_OK;
}

enum pyr_err served_connect(struct pyr_client *client,
                            const char *name,
                            enum pyr_level level,
                            struct served_table **ret_table,
                            struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    struct client_call call;
    TRY(api_check_fork(client, reterr));
    TRY(api_check_topic(name, reterr));
    enum pyr_err err = client_topic_open_fresh(client->client, name, &call, &topic, reterr);
    if (err == PYR_OK) {
        err = served_create(client, topic, call.response.as.metadata_response.topics, ret_table,
                            reterr);
    }
    client_call_release(client->client, &call);
    if (err != PYR_OK) {
        client_topic_close(client->client, topic);
        if (err == PYR_ERR_NOT_FOUND) {
            return err_set(reterr, err, "there is no table '%s'", name);
        }
        return err;
    }
    (*ret_table)->level = level;
    return PYR_OK;
}

void served_close(struct served_table *table)
{
    client_topic_close(table->client->client, table->topic);
    io_free(table->client->io, table);
}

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
        table->partitioner == PYR_TABLE_TAGGED && partitioner_tag(shared).count < shared.count;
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
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "table '%s' was deleted and created again; connect to the new table",
                       client_topic_name(table->topic));
    }
    *ret_call = (struct client_call){.target = CLIENT_LEADER,
                                     .partition = target->route,
                                     .is_idempotent = true};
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
