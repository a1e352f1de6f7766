/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Observes the fuzzer's table, and checks its history.
 *
 * A watcher follows every partition with fetches, as the client library does. It moves between
 * nodes, and sometimes pauses until tombstones are purged. At the end, every replica is read by key
 * and by index, and those reads join the history.
 */
#include "node/controller/metadata_manager.h"
#include "record/iterator.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

/* The clock leaves a gap after each event, so that the changes of one fetch get distinct times. */
enum { CLOCK_STEP = 1000, FETCH_BYTES = 8192, PAUSE_ONE_IN = 60, READ_TIMEOUT_MS = 5000 };

#define ATTEMPT_TIMEOUT_NS (1500 * NS_PER_MS)
#define FINAL_READ_NS      (30 * NS_PER_S)

int64_t table_clock(struct fuzz *fuzz)
{
    fuzz->table.clock += CLOCK_STEP;
    return fuzz->table.clock;
}

void table_record(struct fuzz *fuzz, const struct history_op *op)
{
    char line[HISTORY_LINE_BYTES];
    history_append(&fuzz->table.history, op);
    if (fuzz->options->history) {
        fuzz_trace(fuzz, "table: %s", history_format(op, line));
    }
}

/* -- The watcher -- */

static void watch_begin(struct fuzz *fuzz, struct table_watch *watch)
{
    watch->partition = (watch->partition + 1) % fuzz->options->table_partitions;
    watch->is_final = fuzz->is_draining;
    /* The final pass stays on one replica. Replicas compact at different times, so a watch that
     * changes replicas with every request may have to start over forever (CMP-1). */
    watch->level = watch->is_final ? WIRE_LEVEL_LEADER
                                   : (uint8_t)prng_below(&fuzz->prng, WIRE_LEVEL_QUORUM + 1);
    watch->begin = table_clock(fuzz);
    watch->call.client = CLIENT_TABLE_WATCH;
    call_open(fuzz, &watch->call, ATTEMPT_TIMEOUT_NS);
    watch->call.node = NO_NODE;
}

void table_watch_step(struct fuzz *fuzz)
{
    struct table_watch *watch = &fuzz->table.watch;
    watch->finished = fuzz->is_draining ? watch->finished : 0;
    bool is_due = fuzz->is_draining ? table_clients_are_done(fuzz) && !table_is_settled(fuzz)
                                    : watch->next_ns <= cluster_sim_now_ns(fuzz->cluster);
    if (fuzz->table.is_known && !watch->call.is_open && is_due) {
        watch_begin(fuzz, watch);
    }
    struct wire_message request = {.kind = WIRE_FETCH,
                                   .shard = fuzz->table.keys[watch->partition],
                                   .as.fetch = {.log = fuzz->table.logs[watch->partition],
                                                .offset = watch->offsets[watch->partition],
                                                .cleaned_to = watch->cleaned_to[watch->partition],
                                                .bytes_max = FETCH_BYTES,
                                                .level = watch->level}};
    call_send(fuzz, &watch->call, &request);
}

bool table_is_settled(const struct fuzz *fuzz)
{
    const struct table_watch *watch = &fuzz->table.watch;
    bool has_finished =
        (uint32_t)__builtin_popcount(watch->finished) == fuzz->options->table_partitions;
    return table_clients_are_done(fuzz) && !watch->call.is_open &&
           (has_finished || !fuzz->table.is_known);
}

static void watch_record(struct fuzz *fuzz, struct history_op *op, const struct record_view *record)
{
    const struct table_watch *watch = &fuzz->table.watch;
    uint32_t key = 0;
    if (record->offset < watch->offsets[watch->partition] ||
        !workload_parse_key(record->key, &op->group, &key)) {
        return;
    }
    op->step_count = 0;
    workload_set_value(op->group, history_add_step(op, HISTORY_WRITE, key, 0), record->value,
                       record->offset);
    table_record(fuzz, op);
    fuzz_count(fuzz, FUZZ_COUNT_table_changes);
    op->begin++;
}

/* Record the changes in @batches. @op is the template for their events. */
static void watch_deliver(struct fuzz *fuzz, struct history_op *op, struct bytes batches)
{
    const struct table_watch *watch = &fuzz->table.watch;
    while (batches.count > 0) {
        struct batch_header header;
        struct record_iter walk;
        struct record_view record;
        enum pyr_err err = batch_header_read(batches, &header, nullptr);
        ASSERT(err == PYR_OK);
        record_iter_init(&walk, &header, batch_records(batches, &header));
        while (!batch_is_control(&header) && record_iter_next(&walk, &record)) {
            watch_record(fuzz, op, &record);
        }
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    ASSERT(op->begin < watch->begin + CLOCK_STEP);
}

static void watch_advance(struct fuzz *fuzz, const struct wire_message *message)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    struct table_watch *watch = &fuzz->table.watch;
    uint32_t partition = watch->partition;
    struct history_op op = {.kind = HISTORY_WATCH,
                            .client = WORKLOAD_CLIENTS_MAX + watch->restarts[partition],
                            .begin = watch->begin,
                            .end = table_clock(fuzz)};
    watch_deliver(fuzz, &op, message->payload);
    if (response->offset_next > watch->offsets[partition]) {
        watch->offsets[partition] = response->offset_next;
        watch->cleaned_to[partition] = response->cleaned_to;
    }
    if (watch->level == WIRE_LEVEL_LOCAL || response->offset_next < response->offset_committed) {
        return;
    }
    op.step_count = 0;
    for (op.group = 0; op.group < fuzz->options->table_groups; op.group++) {
        if (table_partition_of(fuzz, workload_key(op.group, 0)) == partition) {
            table_record(fuzz, &op);
        }
    }
    watch->finished |= (uint32_t)watch->is_final << partition;
}

void table_watch_on_response(struct fuzz *fuzz, const struct wire_message *message)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    struct table_watch *watch = &fuzz->table.watch;
    int64_t offset = watch->offsets[watch->partition];
    if (!call_matches(&watch->call, message)) {
        return;
    }
    if (call_is_retriable(fuzz, response->error)) {
        call_retry(fuzz, &watch->call, response->leader);
        return;
    }
    bool is_out_of_range = response->error == PYR_ERR_OUT_OF_RANGE;
    if (response->error == PYR_OK) {
        watch_advance(fuzz, message);
    } else if (is_out_of_range && offset > 0 && offset <= response->offset_committed &&
               fuzz->options->table_tombstone_ms > 0) {
        watch->offsets[watch->partition] = 0; /* The watch has missed a tombstone, and was told. */
        watch->cleaned_to[watch->partition] = 0;
        watch->restarts[watch->partition]++;
        fuzz_count(fuzz, FUZZ_COUNT_table_watch_restarts);
    } else if (!is_out_of_range || watch->level != WIRE_LEVEL_LOCAL) {
        fuzz_violate(fuzz, "a watch cannot resume at version %lld: %s", (long long)offset,
                     err_name(response->error));
    }
    watch->call.is_open = false;
    watch->next_ns = cluster_sim_now_ns(fuzz->cluster);
    if (response->offset_next >= response->offset_committed) {
        bool pauses = prng_chance(&fuzz->prng, 1, PAUSE_ONE_IN);
        watch->next_ns +=
            prng_below(&fuzz->prng, pauses ? 6 * NS_PER_S : fuzz->options->table_think_ns);
    }
}

/* -- The final checks -- */

/* Read @group on node @number with @task. No write is pending, so the result must be current. */
static void read_replica(struct fuzz *fuzz, int32_t number, uint32_t group, enum workload_task task)
{
    uint32_t partition = table_partition_of(fuzz, workload_key(group, 0));
    struct table_request request = {.task = task};
    const struct wire_table_query query = {.log = fuzz->table.logs[partition],
                                           .version_min = fuzz->table.watch.offsets[partition],
                                           .timeout_ms = READ_TIMEOUT_MS};
    struct wire_table_key keys[HISTORY_KEYS];
    struct wire_message response = {.as.table_entries.error = PYR_ERR_BUSY};
    const struct wire_table_entries *entries = &response.as.table_entries;
    uint64_t end_ns = cluster_sim_now_ns(fuzz->cluster) + FINAL_READ_NS;
    workload_read_group(WORKLOAD_CLIENTS_MAX - 1 - (uint32_t)number, group,
                        task == WORKLOAD_INDEX_SCAN ? WORKLOAD_COUNTER : HISTORY_KEYS, &request.op);
    request.op.begin = table_clock(fuzz);
    while (entries->error != PYR_OK && cluster_sim_now_ns(fuzz->cluster) < end_ns) {
        struct wire_message message = {.shard = fuzz->table.keys[partition]};
        table_read_request(&request, &query, keys, &message);
        if (!cluster_sim_request(fuzz->cluster, number, &message, FINAL_READ_NS, &response)) {
            response.as.table_entries.error = PYR_ERR_TIMEOUT;
        }
        if (entries->error != PYR_OK) {
            cluster_sim_run(fuzz->cluster, NS_PER_S / 10);
        }
    }
    if (entries->error != PYR_OK || !table_take_entries(&request, entries)) {
        fuzz_violate(fuzz, "node %d: the final read of group %u failed: %s", number + 1, group,
                     entries->error != PYR_OK ? err_name(entries->error) : "wrong keys");
    }
    request.op.end = table_clock(fuzz);
    table_record(fuzz, &request.op);
}

void checker_verify_table(struct fuzz *fuzz)
{
    const struct metadata_image *meta = cluster_sim_broker(fuzz->cluster, 0, 0)->manager->meta;
    struct pyr_error error;
    for (uint32_t group = 0; fuzz->table.is_known && group < fuzz->options->table_groups; group++) {
        struct cluster_partition partition;
        const struct log_id *log =
            &fuzz->table.logs[table_partition_of(fuzz, workload_key(group, 0))];
        bool is_found = metadata_image_partition_by_log(meta, log, &partition);
        ASSERT(is_found);
        for (int32_t replica = 0; replica < partition.replica_count && !fuzz->result->is_violated;
             replica++) {
            read_replica(fuzz, partition.replicas[replica].node.value - 1, group, WORKLOAD_GET);
            read_replica(fuzz, partition.replicas[replica].node.value - 1, group,
                         WORKLOAD_INDEX_SCAN);
        }
    }
    /* A node whose disk is full rolls and compacts even large segments. */
    bool is_compacted =
        fuzz->options->table_segment_bytes > 0 || fuzz->result->faults[FUZZ_FAULT_full_disk] > 0;
    if (history_check(&fuzz->table.history, is_compacted, &error) != PYR_OK) {
        fuzz_violate(fuzz, "table: %s", error.message);
    }
}
