/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches a served table with a consumer of all its partitions. The consumer follows failovers, and
 * fails if compaction has purged a tombstone that it has not read.
 */
#include <inttypes.h>

#include "client/consumer/internal.h"
#include "client/table/served.h"
#include "io/io.h"

struct served_watch {
    struct served_table *table;
    struct pyr_consumer *consumer;
    int64_t *positions;
    struct pyr_batch batch; /* The result of the last poll. */
    size_t returned;        /* Records of `batch` that have been returned. */
};

enum pyr_err served_watch_open(struct served_table *table,
                               int64_t *positions,
                               struct served_watch **ret_watch,
                               struct pyr_error *reterr)
{
    struct served_watch *watch =
        io_alloc(table->client->io, sizeof *watch, _Alignof(struct served_watch));
    if (!watch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a watch");
    }
    watch->table = table;
    watch->positions = positions;
    struct pyr_consumer_options options;
    pyr_consumer_options_init(&options);
    options.level = table->level;
    enum pyr_err err = pyr_consumer_open(table->client, &options, &watch->consumer, reterr);
    for (uint32_t index = 0; index < table->partition_count && err == PYR_OK; index++) {
        if (positions[index] == PYR_READ_END) {
            err = client_find_offset(table->client->client, table->partitions[index].route,
                                     CLIENT_POSITION_END, 0, &positions[index], reterr);
        }
        if (err == PYR_OK) {
            watch->consumer->needs_tombstones = positions[index] != PYR_READ_FIRST;
            err = pyr_consumer_assign(watch->consumer, client_topic_name(table->topic),
                                      (int32_t)index, positions[index], reterr);
        }
    }
    if (err != PYR_OK) {
        served_watch_close(watch);
        return err;
    }
    *ret_watch = watch;
    return PYR_OK;
}

void served_watch_set_budget(struct served_watch *watch, const struct reader_budget *budget)
{
    watch->consumer->budget = *budget;
}

void served_watch_close(struct served_watch *watch)
{
    if (watch) {
        pyr_consumer_close(watch->consumer);
        io_free(watch->table->client->io, watch);
    }
}

enum pyr_err served_watch_next(struct served_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               uint32_t *ret_partition,
                               struct pyr_error *reterr)
{
    struct pyr_batch *batch = &watch->batch;
    /* A poll returns no records only once each time that it reaches the end of a partition. */
    while (watch->returned == batch->record_count && batch->gap == PYR_GAP_NONE) {
        struct client_call unused;
        TRY(pyr_consumer_poll(watch->consumer, timeout_ms, batch, reterr));
        /* The consumer would follow the name to a new topic, whose versions are unrelated. */
        enum pyr_err err = served_call_init(watch->table, 0, &unused, reterr);
        if (err != PYR_OK) {
            watch->returned = batch->record_count;
            return err;
        }
        watch->returned = 0;
    }
    if (batch->gap != PYR_GAP_NONE) {
        return err_set(
            reterr, PYR_ERR_OUT_OF_RANGE,
            "the watch of table '%s' cannot continue at version %" PRId64 " of partition %" PRIu32
            ": that version is not in the log; read the table again, and watch from there",
            batch->topic, watch->positions[batch->partition], batch->partition);
    }
    *ret_change = batch->records[watch->returned++];
    *ret_partition = batch->partition;
    watch->positions[batch->partition] = ret_change->offset + 1;
    served_observe(watch->table, batch->partition, ret_change->offset + 1);
    return PYR_OK;
}
