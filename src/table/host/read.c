/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_TABLE_READ, OP_TABLE_SCAN and OP_TABLE_STAT.
 *
 * A read first meets its consistency level, as a fetch does. It then waits until the table has
 * published the commit offset of that moment and the client's minimum version. The result is copied
 * out in one go, so it is a snapshot, and the node keeps nothing between the pages of a scan.
 */
#include <inttypes.h>

#include "base/mutant.h"
#include "base/time_units.h"
#include "node/data/fetch.h"
#include "node/service/backlog.h"
#include "node/service/fetch_result.h"
#include "partition/cleanup/cleanup.h"
#include "table/host/table.h"

enum {
    PAGE_BYTES_MAX = 1 << 20, /* A result ends with the entry that reaches this size. */
    /* Smaller results are charged with their connection. */
    CHARGED_BYTES_MIN = 4 << 10,
    PAGE_SKIPS_MAX = 4096, /* A page ends after this many expired, deleted or uncommitted keys. */
};

static_assert(WIRE_TABLE_ROWS_MAX * sizeof(struct wire_table_entry) <= BROKER_ROWS_BYTES,
              "the entries of a page fit the shard's buffer");

/* -- Results -- */

/* Copy the value of @entry into the results of @read, or leave a hole for it. */
static struct bytes value_copy(struct table_read_op *read, const struct kv_entry *entry)
{
    read->bytes += kv_entry_value_bytes(entry);
    return entry->is_on_disk ? table_value_defer(read, entry)
                             : region_copy(&read->op.results, kv_entry_value(entry));
}

static bool has_space(const struct table_read_op *read, size_t bytes_max)
{
    return read->bytes < bytes_max && (!read->loads || read->loads->count < TABLE_LOADS_MAX);
}

static void read_keys(struct table_host *table, struct table_read_op *read)
{
    const struct wire_table_read *args = &read->args.table_read;
    struct wire_table_entry *rows = region_alloc(&read->op.results, args->key_count, sizeof *rows);
    uint32_t count = 0;

    for (; rows && count < args->key_count && has_space(read, PAGE_BYTES_MAX); count++) {
        const struct kv_entry *entry =
            kv_table_get(table->engine.table, table->slot, args->keys[count].key);
        rows[count].version = -1;
        if (entry) {
            rows[count].version = kv_entry_offset(entry);
            rows[count].value = value_copy(read, entry);
            rows[count].ttl_ms =
                entry->has_expiry ? kv_table_ttl_ms(table->engine.table, entry) : -1;
        }
    }
    kv_table_release(table->slot);
    read->result.table_entries.rows = rows;
    read->result.table_entries.row_count = count;
    read->result.table_entries.has_more = count < args->key_count;
}

static void read_page(struct table_host *table, struct table_read_op *read, struct kv_scan *scan)
{
    const struct wire_table_scan *args = &read->args.table_scan;
    struct wire_table_entries *result = &read->result.table_entries;
    struct region *region = &read->op.results;
    struct wire_table_entry *rows = (void *)table->hosted->broker->rows;
    bool has_row_limit = args->rows_max > 0 && args->rows_max < WIRE_TABLE_ROWS_MAX;
    bool has_byte_limit = args->bytes_max > 0 && args->bytes_max < PAGE_BYTES_MAX;
    const struct kv_entry *entry = kv_scan_next(scan);

    while (entry && result->row_count < (has_row_limit ? args->rows_max : WIRE_TABLE_ROWS_MAX) &&
           has_space(read, has_byte_limit ? args->bytes_max : PAGE_BYTES_MAX)) {
        struct wire_table_entry *row = &rows[result->row_count++];
        *row = (struct wire_table_entry){.key = region_copy(region, kv_entry_key(entry)),
                                         .version = kv_entry_offset(entry)};
        if (args->index.count > 0) {
            row->position = region_copy(region, kv_scan_position(scan));
        }
        if (!args->is_keys_only) {
            row->value = value_copy(read, entry);
        }
        read->bytes += row->key.count + row->position.count;
        result->resume = args->index.count > 0 ? row->position : row->key;
        entry = kv_scan_next(scan);
    }
    result->has_more = scan->is_active;
    if (!entry && scan->is_active) {
        result->resume = region_copy(region, kv_scan_position(scan));
    }
    struct bytes page = {(const uint8_t *)rows, result->row_count * sizeof *rows};
    result->rows = (const void *)region_copy(region, page).data;
}

static struct pyr_kv_key kv_key_of(struct bytes bytes)
{
    return (struct pyr_kv_key){bytes.count > 0 ? (const void *)bytes.data : "", bytes.count};
}

static enum pyr_err read_range(struct table_host *table,
                               struct table_read_op *read,
                               struct pyr_error *reterr)
{
    const struct wire_table_scan *args = &read->args.table_scan;
    char index[WIRE_NAME_BYTES_MAX + 1];
    struct kv_scan scan = {0};
    const struct pyr_kv_range range = {.prefix = kv_key_of(args->prefix),
                                       .first = kv_key_of(args->first),
                                       .end = kv_key_of(args->end),
                                       .after = args->has_after ? kv_key_of(args->after)
                                                                : (struct pyr_kv_key){0},
                                       .is_backward = args->is_backward,
                                       .index = args->index.count > 0 ? index : nullptr};

    string_copy(args->index, index, sizeof index);
    table->slot->skips_left = PAGE_SKIPS_MAX;
    enum pyr_err err = kv_scan_begin(&scan, &table->engine, table->slot, &range, reterr);
    if (err == PYR_OK && args->is_estimate) {
        read->result.table_entries.estimate = kv_scan_estimate(&scan);
    } else if (err == PYR_OK) {
        read_page(table, read, &scan);
    }
    kv_scan_end(&scan);
    kv_table_release(table->slot);
    return err;
}

/* Let compaction drop the events below @version. */
static enum pyr_err release_events(const struct table_host *table,
                                   int64_t version,
                                   struct pyr_error *reterr)
{
    struct partition *partition = table->hosted->partition;

    if (version < 0 || version > table->published.version) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "cannot mark events as processed below version %" PRId64
                       ": the table's versions end at %" PRId64,
                       version, table->published.version);
    }
    int64_t raw = partition_raw_floor(partition, (struct record_offset){version});
    partition_drop_keyless(partition, MIN(raw, table->published.raw));
    return PYR_OK;
}

/* Return a version that compaction has not passed. `readable_from` covers the compactions before a
 * restart, and those of replicas whose segments were copied. */
static int64_t compacted_end(const struct table_host *table)
{
    const struct partition *partition = table->hosted->partition;
    int64_t raw =
        MAX(replica_status(table->hosted->replica).cleaned->thinned_to, table->readable_from);

    return raw < table->published.raw ? partition_record_offset(partition, raw).value
                                      : table->published.version;
}

static void read_stat(const struct table_host *table, struct table_read_op *read)
{
    /* A watch that started beyond an open transaction would miss its records. */
    int64_t stable = kv_pending_stable(&table->engine, table->published).version;
    int64_t compacted = compacted_end(table);
    struct kv_table_stat stat;

    kv_table_stat(table->engine.table, &stat);
    read->result.table_stat_response =
        (struct wire_table_stat_response){.version_end = stable,
                                          .open_span = table->published.version - stable,
                                          .compacted_end = MIN(compacted, stable),
                                          .epoch = hosted_leader_epoch(table->hosted),
                                          .keys = stat.keys,
                                          .bytes = stat.bytes,
                                          .bytes_max = table->memory.bytes_max,
                                          .hits = stat.hits,
                                          .snapshot_version = table->snapshot_version,
                                          .misses = stat.misses,
                                          .changes_accepted = table->changes_accepted,
                                          .changes_rejected = table->changes_rejected,
                                          .values_on_disk = stat.values_on_disk,
                                          .values_evicted = stat.evicted,
                                          .values_admitted = stat.values_admitted};
}

/* Complete @read with its result, or with @error unless that is NULL. */
static void read_complete(struct hosted_partition *hosted,
                          struct table_read_op *read,
                          const struct pyr_error *error)
{
    struct op *op = &read->op;

    read_check_end(hosted, &read->check);
    if (error) {
        op_fail(hosted->broker, op, error, hosted_leader(hosted));
        return;
    }
    bool is_charged = op->results.bytes >= CHARGED_BYTES_MIN;
    if (is_charged) {
        read->charge = fetch_result_reserve(hosted->broker, op, op->results.bytes);
    }
    bool has_memory = (!is_charged || read->charge) && !op->results.has_failed;
    if (has_memory && read->loads) {
        table_values_load(hosted, read);
    } else {
        op_complete(hosted->broker, op, has_memory ? STATUS_OK : STATUS_NO_MEMORY);
    }
}

/* -- Waiting -- */

/* Return whether @read, whose consistency level is met, must wait. If so, say why in @reterr. */
static bool read_must_wait(struct table_host *table,
                           const struct table_read_op *read,
                           struct pyr_error *reterr)
{
    struct hosted_partition *hosted = table->hosted;
    int64_t version_min = read->args.table_read.query.version_min;
    int64_t compacted = replica_status(hosted->replica).cleaned->end;
    int64_t consistent_from = MAX(table->consistent_from, table->readable_from);

    if (table->published.raw < read->committed || table->state != TABLE_RUNNING) {
        err_fill(reterr, PYR_ERR_TIMEOUT, "table '%s' is still applying its log", hosted->name);
    } else if (table->published.raw < MAX(compacted, consistent_from) &&
               !MUTANT(table_reads_compacted_prefix)) { /* TBL-1 */
        err_fill(reterr, PYR_ERR_TIMEOUT,
                 "this replica of table '%s' has not caught up with its leader since it "
                 "started or copied compacted segments",
                 hosted->name);
    } else if (table->published.version < version_min) {
        err_fill(reterr, PYR_ERR_TIMEOUT,
                 "this replica of table '%s' is at version %" PRId64
                 ", but the read needs version %" PRId64,
                 hosted->name, table->published.version, version_min);
    } else if (fetch_memory_available(hosted->broker, &read->op) == 0) {
        hosted->broker->fetch_memory.has_waiting = true;
        err_fill(reterr, PYR_ERR_TIMEOUT,
                 "this user's requests and unsent responses hold all of its memory");
    } else {
        return false;
    }
    return true;
}

enum read_readiness { READ_IS_READY, READ_MUST_WAIT, READ_HAS_FAILED };

/* Unless @read is ready, set @reterr to the error with which it fails now or at its deadline. */
static enum read_readiness read_check_ready(struct hosted_partition *hosted,
                                            struct table_read_op *read,
                                            struct pyr_error *reterr)
{
    enum read_level level = (enum read_level)read->args.table_read.query.level;

    if (table_advance(hosted, reterr) != PYR_OK) {
        return READ_HAS_FAILED;
    }
    enum pyr_err err = read_check_poll(hosted, &read->op, level, &read->check, reterr);
    if (err == PYR_ERR_BUSY) {
        err_fill(reterr, PYR_ERR_TIMEOUT, "a quorum has not confirmed the read of table '%s'",
                 hosted->name);
        return READ_MUST_WAIT;
    }
    if (err != PYR_OK) {
        return READ_HAS_FAILED;
    }
    if (!read->check.is_allowed) {
        read->check.is_allowed = true;
        read->committed = replica_status(hosted->replica).committed;
    }
    return read_must_wait(table_of(hosted), read, reterr) ? READ_MUST_WAIT : READ_IS_READY;
}

static uint64_t read_deadline_ns(const struct hosted_partition *hosted,
                                 const struct table_read_op *read)
{
    const struct wire_table_query *query = &read->args.table_read.query;
    const struct op *op = &read->op;
    struct node_id leader = hosted_leader(hosted);
    bool is_follower = leader.value != 0 && !node_id_equal(leader, hosted->broker->node->self.node);
    uint64_t early_ns = op->since_ns + (query->follower_wait_ms * NS_PER_MS);

    if (query->follower_wait_ms == 0 && query->level == READ_LOCAL) {
        return op->deadline_ns;
    }
    bool is_early = query->follower_wait_ms > 0 && is_follower && early_ns < op->deadline_ns;
    return is_early ? early_ns : hosted_deadline_ns(hosted, op);
}

static enum pyr_err read_execute(struct table_host *table,
                                 struct table_read_op *read,
                                 struct pyr_error *reterr)
{
    trace_enter(&read->op.timer, TRACE_READ, table->hosted->broker->now_ns);
    read->result.table_entries.version_end = table->published.version;
    if (read->op.kind == OP_TABLE_READ) {
        if (read->args.table_read.events_done != 0) {
            TRY(release_events(table, read->args.table_read.events_done, reterr));
        }
        if (read->args.table_read.key_count == 0) {
            read->result.table_entries.open_span =
                table->published.version -
                kv_pending_stable(&table->engine, table->published).version;
        }
        read_keys(table, read);
    } else if (read->op.kind == OP_TABLE_SCAN) {
        TRY(read_range(table, read, reterr));
    } else {
        read_stat(table, read);
    }
    return table_check_pinned(table, read, reterr);
}

/* Return whether @read asks for a table, or for a version of it, that does not exist. */
static bool asks_too_early(const struct hosted_partition *hosted, const struct table_read_op *read)
{
    const struct table_host *table = table_of(hosted);

    return !table || !table->settings.is_enabled ||
           read->args.table_read.query.version_min >
               partition_record_bounds(hosted->partition).committed.value;
}

/* Complete @read, or return false if it has to wait. */
static bool read_try(struct hosted_partition *hosted, struct table_read_op *read)
{
    struct pyr_error error;
    enum read_readiness readiness = read_check_ready(hosted, read, &error);

    read->op.is_delay_expected = readiness != READ_IS_READY && asks_too_early(hosted, read);
    if (readiness == READ_MUST_WAIT) {
        if (read_deadline_ns(hosted, read) > hosted->broker->now_ns && !read->op.is_canceled) {
            return false;
        }
        err_wrap(&error, "the read timed out");
    }
    bool has_result =
        readiness == READ_IS_READY && read_execute(table_of(hosted), read, &error) == PYR_OK;
    read_complete(hosted, read, has_result ? nullptr : &error);
    return true;
}

void table_read_start(struct hosted_partition *hosted, struct op *op)
{
    struct table_read_op *read = (struct table_read_op *)op;

    trace_enter(&op->timer, TRACE_QUEUE, hosted->broker->now_ns);
    op->deadline_ns = op_timeout_ns(op);
    read->check.relaxed_ack_end = replica_relaxed_ack_end(hosted->replica);
    if (!read_try(hosted, read)) {
        queue_push(&table_of(hosted)->reading, op);
        hosted_wake(hosted);
    }
}

void table_read_cancel(struct hosted_partition *hosted, struct op *op)
{
    const struct pyr_error error = {
        .code = PYR_ERR_BUSY,
        .message = "the read was canceled because too many requests were waiting; retry"};
    const struct table_host *table = table_of(hosted);

    if (table && op->queue == &table->reading) {
        queue_remove(op);
        read_complete(hosted, (struct table_read_op *)op, &error);
    }
}

bool table_reads_poll(struct table_host *table)
{
    const struct op *last = table->reading.last;

    /* Stop at @last, because reads that must keep waiting are queued again behind it. */
    for (bool is_over = !last; !is_over;) {
        struct op *op = queue_pop(&table->reading);
        is_over = op == last;
        if (read_try(table->hosted, (struct table_read_op *)op)) {
            is_over = is_over || backlog_slice_is_over(table->hosted->broker);
        } else {
            queue_push(&table->reading, op);
        }
    }
    return table->reading.first != nullptr;
}

void table_reads_fail(struct table_host *table, const struct pyr_error *error)
{
    while (table->reading.first) {
        read_complete(table->hosted, (struct table_read_op *)queue_pop(&table->reading), error);
    }
}
