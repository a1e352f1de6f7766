/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A topic as a virtual table. A scan reads one partition after another, each from the start offset
 * that it had when the statement began (starts.h), up to the end offset that it had when the scan
 * reached it. It fails if records are deleted after the statement has read others, because the
 * result would have a hole.
 *
 * Producers choose timestamps, so a later record may be older. A lower bound on the time skips to
 * the first record that satisfies it. At the first record beyond an upper bound, the scan asks the
 * leader where the last match can be (kv/time_search.h).
 */
#include <math.h>

#include "base/time_units.h"
#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "io/io.h"
#include "sql/starts.h"

enum { PARTITION, OFFSET, TIMESTAMP, RECORD_KEY, RECORD_VALUE, RECORD_HEADERS };

enum { SHORT_SCAN_ROWS = 1000, SHORT_FETCH_BYTES = 64 << 10 };

/* An inclusive range. */
struct interval {
    int64_t first;
    int64_t last;
};

struct topic_scan {
    /* Indexed by column. bounds[PARTITION].first is the next partition to read. */
    struct interval bounds[RECORD_KEY];
    struct pyr_consumer *consumer;
    /* By partition, the first offset to read. NULL in the discovery of fields, which looks it up
     * when it reaches the partition. */
    int64_t *firsts;
    int64_t offset_last; /* The last offset to read in the current partition. */
    bool has_more;       /* The current partition has records beyond `batch`. */
    bool is_unbounded;   /* offset_last is the last stable record of the current partition. */
    bool has_time_end;   /* find_time_end has run for the current partition. */
    struct pyr_batch batch;
    size_t next;
};

static void narrow(struct interval *interval, int64_t first, int64_t last)
{
    interval->first = MAX(first, interval->first);
    interval->last = MIN(last, interval->last);
}

static void read_bounds(struct sql_vtab *vtab, const struct sql_plan *plan, struct interval *bounds)
{
    uint32_t partitions = client_topic_partitions(vtab->catalog->client->client, vtab->topic);

    bounds[PARTITION] = (struct interval){0, (int64_t)partitions - 1};
    bounds[OFFSET] = bounds[TIMESTAMP] = (struct interval){0, INT64_MAX};
    for (int slot = 0; slot < SQL_LIMIT; slot++) {
        int type = plan->values[slot] ? sqlite3_value_type(plan->values[slot]) : SQLITE_NULL;
        bool is_number = type == SQLITE_INTEGER || type == SQLITE_FLOAT;
        double number = is_number ? sqlite3_value_double(plan->values[slot]) : 0;
        if (!is_number || fabs(number) > 1e15) { /* Larger integers are not exact as doubles. */
            continue;
        }
        int64_t below = (int64_t)number - (number < (double)(int64_t)number);
        int64_t above = below + (number > (double)below);
        const struct interval allowed[SQL_COMPARISONS] = {[SQL_GT] = {below + 1, INT64_MAX},
                                                          [SQL_GE] = {above, INT64_MAX},
                                                          [SQL_LT] = {0, above - 1},
                                                          [SQL_LE] = {0, below},
                                                          [SQL_EQ] = {above, below}};
        const struct interval *limits = &allowed[slot % SQL_COMPARISONS];
        narrow(&bounds[slot / SQL_COMPARISONS], limits->first, limits->last);
    }
}

/* Get the first offset in partition @number that can satisfy the lower bound on the time, or a
 * negative number if there is none. */
static enum pyr_err find_first(struct sql_vtab *vtab,
                               int64_t number,
                               const struct interval *bounds,
                               int64_t *ret_first,
                               struct pyr_error *reterr)
{
    struct client *client = vtab->catalog->client->client;
    int64_t time_ms = bounds[TIMESTAMP].first;

    if (time_ms <= 0 && vtab->catalog->level == PYR_LEVEL_LOCAL) {
        *ret_first = 0;
        return PYR_OK;
    }
    return client_find_offset(client, client_topic_partition(client, vtab->topic, (uint32_t)number),
                              time_ms > 0 ? CLIENT_POSITION_TIME : CLIENT_POSITION_START, time_ms,
                              ret_first, reterr);
}

/* Get the range of offsets in partition @number, narrowed to @bounds. @firsts may be NULL. */
static enum pyr_err find_offsets(struct sql_vtab *vtab,
                                 int64_t number,
                                 const struct interval *bounds,
                                 const int64_t *firsts,
                                 struct interval *ret_offsets,
                                 struct pyr_error *reterr)
{
    struct client *client = vtab->catalog->client->client;
    struct client_partition *partition =
        client_topic_partition(client, vtab->topic, (uint32_t)number);
    bool is_local = vtab->catalog->level == PYR_LEVEL_LOCAL;
    int64_t first = firsts ? firsts[number] : 0;
    int64_t end = 0;

    enum pyr_err err = client_find_offset(
        client, partition, is_local ? CLIENT_POSITION_END_LOCAL : CLIENT_POSITION_END, 0, &end,
        reterr);
    if (err == PYR_OK && !firsts) {
        err = find_first(vtab, number, bounds, &first, reterr);
    }
    *ret_offsets = (struct interval){first < 0 ? end : first, end - 1};
    narrow(ret_offsets, bounds[OFFSET].first, bounds[OFFSET].last);
    return err;
}

static double topic_estimate(struct sql_vtab *vtab, const struct sql_plan *plan)
{
    struct interval bounds[RECORD_KEY];
    double rows = 0;

    read_bounds(vtab, plan, bounds);
    for (int64_t number = bounds[PARTITION].first; number <= bounds[PARTITION].last; number++) {
        struct interval offsets;
        if (find_offsets(vtab, number, bounds, nullptr, &offsets, nullptr) != PYR_OK) {
            break; /* The scan will report the error. */
        }
        rows += offsets.first <= offsets.last ? (double)(offsets.last - offsets.first + 1) : 0;
    }
    return rows;
}

static struct sql_plan topic_plan(struct sql_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_plan plan = {.method = "topic scan"};
    struct interval bounds[RECORD_KEY];

    for (int column = 0; column < RECORD_KEY; column++) {
        (void)sql_plan_add_column(vtab, &plan, info, column);
    }
    read_bounds(vtab, &plan, bounds);
    plan.rows = topic_estimate(vtab, &plan);
    for (int slot = 0; slot < SQL_LIMIT; slot++) { /* Guess for values that are not known yet. */
        bool is_equality = slot % SQL_COMPARISONS == SQL_EQ && slot != SQL_EQ;
        plan.rows /= !plan.terms[slot] || plan.values[slot] ? 1 : is_equality ? 1000 : 4;
    }
    plan.cost = 3 * SQL_REQUEST_COST + plan.rows;

    /* The rows are ordered by partition and offset, and so by offset within one partition. */
    int column = PARTITION;
    plan.is_sorted = info->nOrderBy > 0;
    for (int index = 0; index < info->nOrderBy; index++, column++) {
        const struct sqlite3_index_orderby *order = &info->aOrderBy[index];
        if (column == PARTITION && order->iColumn == OFFSET && plan.values[SQL_EQ] &&
            bounds[PARTITION].first == bounds[PARTITION].last) {
            column++;
        }
        plan.is_sorted &= order->iColumn == column && column <= OFFSET && !order->desc;
    }
    return plan;
}

bool sql_topic_fix_starts(struct sql_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_plan plan = {.column = 0};
    struct interval bounds[RECORD_KEY];

    (void)sql_plan_add_column(vtab, &plan, info, PARTITION);
    read_bounds(vtab, &plan, bounds);
    return sql_fix_starts(vtab, bounds[PARTITION].first, bounds[PARTITION].last, nullptr) == PYR_OK;
}

static void note_deletion(const struct sql_vtab *vtab)
{
    struct sql_catalog *catalog = vtab->catalog;

    if (catalog->trimmed_topic[0]) {
        return;
    }
    sqlite3_snprintf(sizeof catalog->trimmed_topic, catalog->trimmed_topic, "%s", vtab->name);
    if (!catalog->options) {
        sqlite3_log(SQLITE_WARNING, "pyralog: " SQL_NOTE_DELETED, vtab->name);
    }
}

/* Skip the records of partition @number that are known to be before the lower bound on the time. */
static enum pyr_err skip_to_time(struct sql_cursor *cursor,
                                 int64_t number,
                                 struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    struct client *client = cursor->vtab->catalog->client->client;
    struct client_time_start start;

    TRY(client_find_time_start(
        client, client_topic_partition(client, cursor->vtab->topic, (uint32_t)number),
        scan->bounds[TIMESTAMP].first, false, &start, reterr));
    if (!start.follows_deletion) {
        scan->firsts[number] = start.offset;
    } else if (start.offset > scan->bounds[OFFSET].first) {
        note_deletion(cursor->vtab);
    }
    return PYR_OK;
}

static enum pyr_err fix_firsts(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    const struct interval numbers = scan->bounds[PARTITION];

    if (numbers.first > numbers.last || cursor->is_discovering) {
        return PYR_OK;
    }
    /* The topic may have more partitions than when the statement began. */
    TRY(sql_fix_starts(cursor->vtab, numbers.first, numbers.last, reterr));
    scan->firsts = sqlite3_malloc64((uint64_t)(numbers.last + 1) * sizeof *scan->firsts);
    if (!scan->firsts) {
        return sql_no_memory(reterr);
    }
    for (int64_t number = numbers.first; number <= numbers.last; number++) {
        scan->firsts[number] = *sql_start_of(cursor->vtab, number);
        if (scan->bounds[TIMESTAMP].first > 0) {
            TRY(skip_to_time(cursor, number, reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err topic_start(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    struct pyr_consumer_options options = {0};

    sqlite3_free(scan->firsts);
    *scan = (struct topic_scan){.consumer = scan->consumer};
    read_bounds(cursor->vtab, &cursor->plan, scan->bounds);
    TRY(fix_firsts(cursor, reterr));
    if (scan->consumer) {
        return PYR_OK;
    }
    options.level = cursor->vtab->catalog->level;
    if ((cursor->limit > 0 && cursor->limit < SHORT_SCAN_ROWS) ||
        scan->bounds[OFFSET].last - SHORT_SCAN_ROWS < scan->bounds[OFFSET].first) {
        options.fetch_bytes = SHORT_FETCH_BYTES;
    }
    return pyr_consumer_open(cursor->vtab->catalog->client, &options, &scan->consumer, reterr);
}

static enum pyr_err start_partition(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    int64_t number = scan->bounds[PARTITION].first++;
    struct interval offsets;

    pyr_consumer_unassign(scan->consumer, cursor->vtab->name, PYR_PARTITION_ALL);
    TRY(find_offsets(cursor->vtab, number, scan->bounds, scan->firsts, &offsets, reterr));
    struct client *client = cursor->vtab->catalog->client->client;
    int64_t local = 0;
    if (cursor->skips_remote && offsets.first <= offsets.last) {
        TRY(client_find_offset(
            client, client_topic_partition(client, cursor->vtab->topic, (uint32_t)number),
            CLIENT_POSITION_DISK_START, 0, &local, reterr));
        cursor->has_skipped |= local > offsets.first;
        narrow(&offsets, local, INT64_MAX);
    }
    cursor->integers[PARTITION] = number;
    scan->offset_last = offsets.last;
    scan->is_unbounded = offsets.last < scan->bounds[OFFSET].last;
    scan->has_time_end = false;
    scan->has_more = offsets.first <= offsets.last;
    if (!scan->has_more) {
        return PYR_OK;
    }
    return pyr_consumer_assign(scan->consumer, cursor->vtab->name, (int32_t)number, offsets.first,
                               -1, reterr);
}

static enum pyr_err handle_gap(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    const struct pyr_batch *batch = &scan->batch;
    struct interval offsets;

    if (batch->gap == PYR_GAP_LOST) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "partition %u lost records during the scan; run the query again",
                       batch->partition);
    }
    if (cursor->vtab->catalog->has_read_rows && !cursor->is_discovering) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offsets %lld to %lld of partition %u were deleted during the query, so the "
                       "result is incomplete; run the query again, and leave out the records that "
                       "are about to expire with a condition on timestamp or offset",
                       (long long)batch->gap_first,
                       (long long)MIN(batch->offset_next - 1, scan->offset_last), batch->partition);
    }
    /* Go on as if the statement had begun now. Compaction may have copied the deleted records to
     * the end of the log. */
    if (!cursor->is_discovering) {
        *sql_start_of(cursor->vtab, batch->partition) = batch->offset_next;
    }
    TRY(find_offsets(cursor->vtab, batch->partition, scan->bounds, nullptr, &offsets, reterr));
    scan->offset_last = offsets.last;
    scan->is_unbounded = offsets.last < scan->bounds[OFFSET].last;
    return PYR_OK;
}

static enum pyr_err fetch_batch(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    struct pyr_client *client = cursor->vtab->catalog->client;
    uint64_t wait_ns = client_deadline_ns(client->client, 0) - io_now_mono_ns(client->io);

    scan->next = 0;
    TRY(pyr_consumer_poll(scan->consumer, (int64_t)(wait_ns / NS_PER_MS), &scan->batch, reterr));
    bool has_gap = scan->batch.gap != PYR_GAP_NONE;
    if (has_gap) {
        TRY(handle_gap(cursor, reterr));
    }
    bool is_at_end = scan->batch.is_partition_end && !has_gap; /* A gap moves the end. */
    scan->has_more = scan->batch.offset_next <= scan->offset_last && !is_at_end;
    return PYR_OK;
}

/* Lower the last offset to read by the upper bound on the time. The leader does limited work per
 * request, so repeat it while that is cheaper than reading. If it cannot answer, read on. */
static enum pyr_err find_time_end(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;
    struct sql_catalog *catalog = cursor->vtab->catalog;
    struct client *client = catalog->client->client;
    struct client_partition *partition =
        client_topic_partition(client, cursor->vtab->topic, (uint32_t)cursor->integers[PARTITION]);
    int64_t rows = scan->offset_last - cursor->integers[OFFSET];
    int64_t end = INT64_MAX;
    bool can_ask = catalog->level != PYR_LEVEL_LOCAL;

    scan->has_time_end = true;
    scan->is_unbounded = false;
    for (; can_ask && end == INT64_MAX && rows > 0; rows -= SHORT_SCAN_ROWS) {
        TRY(sql_report_progress(catalog, 1, (uint64_t)rows, reterr));
        can_ask = client_find_offset(client, partition, CLIENT_POSITION_TIME_END,
                                     scan->bounds[TIMESTAMP].last, &end, nullptr) == PYR_OK;
    }
    scan->offset_last = MIN(scan->offset_last, end - 1);
    scan->has_more &= scan->batch.offset_next <= scan->offset_last;
    return PYR_OK;
}

/* At the end of a partition, record whether an open transaction hides later records. This takes a
 * request, so the repeated scans of a join leave it out. */
static void check_held_back(struct sql_cursor *cursor)
{
    const struct topic_scan *scan = cursor->state;
    struct sql_catalog *catalog = cursor->vtab->catalog;
    struct client *client = catalog->client->client;
    int64_t end = 0;

    if (!scan->is_unbounded || !cursor->scan || cursor->scan->starts > 1 ||
        cursor->scan->is_held_back || catalog->level == PYR_LEVEL_LOCAL) {
        return;
    }
    struct client_partition *partition =
        client_topic_partition(client, cursor->vtab->topic, (uint32_t)cursor->integers[PARTITION]);
    /* Ordinary records that arrived during the scan would have moved the last stable offset. */
    cursor->scan->is_held_back =
        client_find_offset(client, partition, client_position_for(CLIENT_POSITION_END, true), 0,
                           &end, nullptr) == PYR_OK &&
        end > scan->offset_last + 1 &&
        client_find_offset(client, partition, CLIENT_POSITION_END, 0, &end, nullptr) == PYR_OK &&
        end == scan->offset_last + 1;
    catalog->versions.is_complete &= !cursor->scan->is_held_back; /* The cache keeps no notice. */
    if (cursor->scan->is_held_back && !catalog->options) {
        sqlite3_log(SQLITE_WARNING, "pyralog: %s: " SQL_NOTE_HELD_BACK, cursor->vtab->name);
    }
}

static enum pyr_err topic_next(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct topic_scan *scan = cursor->state;

    while (scan->next == scan->batch.record_count ||
           scan->batch.records[scan->next].offset > scan->offset_last) {
        scan->next = scan->batch.record_count;
        if (scan->has_more) {
            TRY(fetch_batch(cursor, reterr));
            continue;
        }
        check_held_back(cursor);
        if (scan->bounds[PARTITION].first > scan->bounds[PARTITION].last) {
            cursor->is_end = true;
            return PYR_OK;
        }
        TRY(start_partition(cursor, reterr));
    }
    const struct pyr_record *record = &scan->batch.records[scan->next++];
    cursor->integers[OFFSET] = record->offset;
    cursor->integers[TIMESTAMP] = record->timestamp_ms;
    cursor->record = record;
    cursor->key = (struct bytes){record->key, record->key_bytes};
    cursor->value = (struct bytes){record->value, record->value_bytes};
    if (record->timestamp_ms > scan->bounds[TIMESTAMP].last && !scan->has_time_end) {
        return find_time_end(cursor, reterr);
    }
    return PYR_OK;
}

static void topic_end(struct sql_cursor *cursor)
{
    struct topic_scan *scan = cursor->state;

    IGNORE_ERROR(pyr_consumer_close(scan->consumer, nullptr), "it has nothing to commit");
    sqlite3_free(scan->firsts);
}

static bool topic_version(struct sql_vtab *vtab, uint64_t *ret_sum)
{
    bool is_known = !vtab->is_compacted; /* Compaction removes records but changes no offset. */
    struct interval bounds[RECORD_KEY];

    read_bounds(vtab, &(struct sql_plan){.column = 0}, bounds);
    *ret_sum = 0;
    for (int64_t number = 0; number <= bounds[PARTITION].last && is_known; number++) {
        struct interval offsets;
        is_known = find_offsets(vtab, number, bounds, nullptr, &offsets, nullptr) == PYR_OK;
        *ret_sum += (uint64_t)offsets.first + (uint64_t)(offsets.last + 1);
    }
    return is_known;
}

const struct sql_source sql_topic_source = {
    .columns = (const char *const[]){"partition", "offset", "timestamp", "key", "value", "headers",
                                     nullptr},
    .key_column = RECORD_KEY,
    .headers_column = RECORD_HEADERS,
    .primary_key = "\"partition\", \"offset\"",
    .state_bytes = sizeof(struct topic_scan),
    .plan = topic_plan,
    .estimate = topic_estimate,
    .start = topic_start,
    .next = topic_next,
    .end = topic_end,
    .version = topic_version,
};
