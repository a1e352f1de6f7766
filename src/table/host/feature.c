/* SPDX-License-Identifier: Apache-2.0 */
#include "table/host/feature.h"

#include "table/host/table.h"

/* -- Operations -- */

/* Return whether the result of @write reveals something about the table. */
static bool reads_table(const struct wire_table_write *write)
{
    bool reads = write->seen_key_count > 0 || write->seen_range_count > 0;
    for (uint32_t index = 0; index < write->change_count; index++) {
        const struct wire_table_change *change = &write->changes[index];
        reads = reads || change->kind == WIRE_CHANGE_ADD || change->condition != 0;
    }
    return reads;
}

static enum status authorize_table_write(const struct op *op,
                                         struct acl_action action,
                                         struct pyr_error *reterr)
{
    enum status status = op_check_acl(op, action, reterr);

    if (status != STATUS_OK || !reads_table(&((const struct table_write_op *)op)->args)) {
        return status;
    }
    action.operation = ACL_READ;
    return op_check_acl(op, action, reterr);
}

static struct query_result table_read_result(struct op *op)
{
    struct table_read_op *read = (struct table_read_op *)op;

    return (struct query_result){.bytes = read->bytes,
                                 .label = read->args.table_read.query.label,
                                 .charge = &read->charge};
}

#define READS_TABLE \
    .start_on = table_read_start, .cancel = table_read_cancel, .query_result = table_read_result

static const struct op_handler table_handlers[] = {
    {OP_TABLE_READ, READS_TABLE},
    {OP_TABLE_SCAN, READS_TABLE},
    {OP_TABLE_STAT, READS_TABLE},
    {OP_TABLE_WRITE, .start_on = table_write_start, .cancel = table_write_cancel,
     .append = table_write_append, .complete = table_write_complete,
     .authorize = authorize_table_write},
};

/* -- Partitions -- */

/* The copy that a migration is writing is not served, because a table takes no restored batches. */
static enum pyr_err configure_table(struct hosted_partition *hosted,
                                    const struct cluster_topic *topic,
                                    int32_t,
                                    struct pyr_error *reterr)
{
    struct table_settings settings = {
        .is_enabled =
            topic_config_number(topic, TOPIC_CONFIG_TABLE) != 0 && !topic_is_migrating(topic),
        .bytes_max = (uint64_t)topic_config_number(topic, TOPIC_CONFIG_TABLE_MEMORY),
        .account = topic_account(topic)};

    string_copy(bytes_of_text(topic_config_value(topic, TOPIC_CONFIG_TABLE_INDEXES).text),
                settings.indexes, sizeof settings.indexes);
    return table_configure(hosted, &settings, reterr);
}

static bool poll_table(struct hosted_partition *, void *state)
{
    return table_poll(state);
}

static void stop_table(struct hosted_partition *hosted, void *state)
{
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER, .message = "the replica is closed"};
    struct table_host *table = state;

    queue_fail_all(hosted->broker, &table->blocked, STATUS_NOT_LEADER, error.message,
                   (struct node_id){0});
    table_reads_fail(table, &error);
}

static void close_table(struct hosted_partition *, void *state)
{
    table_close(state);
}

static bool append_to_table(struct hosted_partition *hosted,
                            void *state,
                            struct produce_op *produce,
                            enum status *ret_status,
                            struct pyr_error *reterr)
{
    const struct table_host *table = state;

    if (!table->settings.is_enabled) { /* The state lasts until its reads have ended. */
        return false;
    }
    *ret_status = table_produce(hosted, produce, reterr);
    return true;
}

/* -- Statistics -- */

static void report_table(const struct hosted_partition *hosted,
                         const void *state,
                         struct stats_summary *summary)
{
    const struct table_host *table = state;
    int64_t committed = partition_record_bounds(hosted->partition).committed.value;
    struct kv_table_stat stat = {0};

    if (table->engine.table) {
        kv_table_stat(table->engine.table, &stat);
    }
    summary->table_keys += stat.keys;
    summary->table_values_on_disk += stat.values_on_disk;
    summary->table_bytes += stat.bytes;
    summary->table_backlog += (uint64_t)(committed - table->published.version);
    summary->tables_stalled += table->failure.code != PYR_OK;
}

static int64_t measure_snapshot_space(const void *state)
{
    return table_snapshot_space_bytes(state);
}

const struct feature table_feature = {
    .handlers = table_handlers,
    .handler_count = COUNT_OF(table_handlers),
    .partition_bytes = sizeof(struct table_host),
    .configure = configure_table,
    .poll = poll_table,
    .stop = stop_table,
    .close = close_table,
    .report = report_table,
    .snapshot_space_bytes = measure_snapshot_space,
    .append_batch = append_to_table,
};
