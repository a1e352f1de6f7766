/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a table that has no readers yet from its whole log, about as fast as from a snapshot.
 *
 * A record replaces the previous entry of its key at once, and the hash lookups of several records
 * overlap. The ordered index and the secondary indexes are built last, from the keys that remain.
 */
#include <limits.h>

#include "base/endian.h"
#include "io/grow.h"
#include "kv/engine.h"
#include "kv/internal.h"
#include "kv/replay.h"

enum {
    PREFIX_BYTES = sizeof(uint64_t),
    DIGIT_COUNT = UINT8_MAX + 1,
    INSERTION_ROWS_MAX = 40, /* A smaller range is sorted faster by insertion than by digits. */
};

/* -- Sorting the keys -- */

/* Rows whose keys agree in their first `depth` bytes, if short keys are padded with zeros. */
struct sort_range {
    size_t first;
    size_t count;
    size_t depth;
};

/* The ranges that a radix sort has yet to sort. */
struct sort_stack {
    struct io *io;
    struct sort_range *ranges;
    size_t count;
    size_t capacity;
};

/* Set the prefixes of @rows to their keys' bytes from @depth on. Return false if all keys end
 * before that. */
static bool load_prefixes(struct kv_order_row *rows, size_t count, size_t depth)
{
    bool has_bytes = false;
    for (size_t index = 0; index < count; index++) {
        if (index + KV_GROUP < count) {
            __builtin_prefetch(rows[index + KV_GROUP].entry->data);
        }
        struct bytes key = kv_entry_key(rows[index].entry);
        uint8_t padded[PREFIX_BYTES] = {0};
        if (key.count >= depth + PREFIX_BYTES) {
            memcpy(padded, key.data + depth, PREFIX_BYTES);
        } else if (key.count > depth) {
            memcpy(padded, key.data + depth, key.count - depth);
        }
        rows[index].prefix = get_be64(padded);
        has_bytes = has_bytes || key.count > depth;
    }
    return has_bytes;
}

static bool is_row_before(const struct kv_order_row *left, const struct kv_order_row *right)
{
    if (left->prefix != right->prefix) {
        return left->prefix < right->prefix;
    }
    return kv_compare(kv_entry_key(left->entry), kv_entry_key(right->entry)) < 0;
}

static void sort_by_insertion(struct kv_order_row *rows, size_t count)
{
    for (size_t index = 1; index < count; index++) {
        struct kv_order_row row = rows[index];
        size_t at = index;
        for (; at > 0 && is_row_before(&row, &rows[at - 1]); at--) {
            rows[at] = rows[at - 1];
        }
        rows[at] = row;
    }
}

static size_t digit_of(struct kv_order_row row, size_t depth)
{
    return (uint8_t)(row.prefix >> (CHAR_BIT * (PREFIX_BYTES - 1 - depth % PREFIX_BYTES)));
}

/* Swap each row from @first to @end with the row at the next place for its digit, which @nexts
 * holds. The rows that come back in exchange need another call. */
static void swap_into_place(struct kv_order_row *rows,
                            size_t first,
                            size_t end,
                            size_t depth,
                            size_t *nexts)
{
    for (size_t index = first; index < end; index++) {
        struct kv_order_row row = rows[index];
        size_t place = nexts[digit_of(row, depth)]++;
        rows[index] = rows[place];
        rows[place] = row;
    }
}

/* Order @rows by their keys' byte at @depth, in place, and store where each value ends in @ends. */
static void sort_by_digit(struct kv_order_row *rows, size_t count, size_t depth, size_t *ends)
{
    size_t nexts[DIGIT_COUNT];
    memset(ends, 0, DIGIT_COUNT * sizeof *ends);
    for (size_t index = 0; index < count; index++) {
        ends[digit_of(rows[index], depth)]++;
    }
    for (size_t digit = 0; digit < DIGIT_COUNT; digit++) {
        nexts[digit] = digit > 0 ? ends[digit - 1] : 0;
        ends[digit] += nexts[digit];
    }
    for (size_t digit = 0; digit < DIGIT_COUNT; digit++) {
        while (nexts[digit] < ends[digit]) {
            swap_into_place(rows, nexts[digit], ends[digit], depth, nexts);
        }
    }
}

/* Sort @range of @all by one more byte, and push the parts that remain unsorted onto @stack. */
static bool sort_step(struct kv_order_row *all, struct sort_range range, struct sort_stack *stack)
{
    struct kv_order_row *rows = all + range.first;
    bool needs_prefixes = range.depth % PREFIX_BYTES == 0;
    bool have_keys_ended = needs_prefixes && !load_prefixes(rows, range.count, range.depth);
    if (have_keys_ended || range.count <= INSERTION_ROWS_MAX) {
        sort_by_insertion(rows, range.count);
        return true;
    }
    if (!IO_RESERVE(stack->io, &stack->ranges, &stack->capacity, stack->count + DIGIT_COUNT)) {
        return false;
    }
    size_t ends[DIGIT_COUNT];
    sort_by_digit(rows, range.count, range.depth, ends);
    size_t first = 0;
    for (size_t digit = 0; digit < DIGIT_COUNT; first = ends[digit++]) {
        if (ends[digit] - first > 1) {
            stack->ranges[stack->count++] =
                (struct sort_range){range.first + first, ends[digit] - first, range.depth + 1};
        }
    }
    return true;
}

static bool sort_rows(struct io *io, struct kv_order_row *rows, size_t count)
{
    struct sort_stack stack = {.io = io};
    bool has_memory = sort_step(rows, (struct sort_range){.count = count}, &stack);
    while (has_memory && stack.count > 0) {
        stack.count--;
        has_memory = sort_step(rows, stack.ranges[stack.count], &stack);
    }
    io_free(io, stack.ranges);
    return has_memory;
}

/* Fill the empty ordered index of @table. Return false if out of memory. */
static bool build_order(struct kv_table *table)
{
    if (table->index.count == 0) {
        return true;
    }
    struct kv_order_row *rows =
        io_alloc_raw(table->io, table->index.count * sizeof *rows, alignof(struct kv_order_row));
    if (!rows) {
        return false;
    }
    struct kv_index_iter iter = {.is_done = false};
    struct kv_entry *entries[KV_ITER_STEP_MAX];
    size_t count = 0;
    while (!iter.is_done) {
        size_t found = kv_index_iter_next(&table->index, &iter, entries);
        ASSERT(count + found <= table->index.count); /* KV-13 */
        for (size_t index = 0; index < found; index++) {
            rows[count++].entry = entries[index];
        }
    }
    bool is_built = sort_rows(table->io, rows, count) && kv_order_build(&table->order, rows, count);
    io_free(table->io, rows);
    return is_built;
}

/* -- Applying the records -- */

/* A record that is about to be applied. */
struct load_row {
    struct kv_change change;
    int64_t version;
    uint64_t hash;
};

static bool load_row(struct kv_table *table, const struct load_row *row)
{
    if (table->values) {
        kv_table_publish(table, row->version); /* Only visible values can be evicted. */
    }
    if (!kv_table_forget(table, row->hash, row->change.key)) {
        return false;
    }
    return row->change.is_deletion ||
           kv_table_restore(table, row->hash, &row->change, row->version) == PYR_OK;
}

static bool load_rows(struct kv_engine *engine, const struct load_row *rows, size_t count)
{
    struct kv_table *table = engine->table;

    for (size_t index = 0; index < count; index++) {
        const struct load_row *row = &rows[index];
        __builtin_prefetch(kv_index_first_candidate(&table->index, row->hash, row->change.key));
    }
    for (size_t index = 0; index < count; index++) {
        if (!load_row(table, &rows[index])) {
            return false;
        }
    }
    kv_engine_prune(engine); /* Values that change their size leave holes. */
    return true;
}

void kv_bulk_load_begin(struct kv_engine *engine)
{
    struct kv_table *table = engine->table;
    ASSERT(table->index.count == 0);

    /* A table that evicts would give the memory of the ordered index to its values. */
    table->is_order_deferred = table->is_ordered && !kv_table_evicts(table);
    if (table->is_order_deferred) {
        table->is_ordered = false;
    }
}

enum pyr_err kv_bulk_load(struct kv_engine *engine,
                          struct bytes batches,
                          int64_t *offset_end,
                          struct pyr_error *reterr)
{
    struct kv_table *table = engine->table;
    struct load_row rows[KV_GROUP];
    struct kv_replay replay;
    struct record_view record;
    size_t count = 0;
    bool has_memory = true;

    kv_replay_begin(&replay, table->io, batches, *offset_end);
    replay.is_verified = true;
    while (has_memory && kv_replay_next(&replay, &record)) {
        struct load_row *row = &rows[count];
        if (kv_change_of_record(engine, &record, &row->change)) {
            row->version = record.offset;
            row->hash = kv_hash(table->seed, record.key);
            kv_index_prefetch(&table->index, row->hash);
            count++;
        }
        if (count == KV_GROUP || kv_replay_frees_record(&replay)) {
            has_memory = load_rows(engine, rows, count);
            count = 0;
        }
    }
    has_memory = has_memory && load_rows(engine, rows, count);
    TRY(kv_replay_end(&replay, offset_end, reterr));
    return has_memory ? PYR_OK : kv_table_fail_full(table, reterr);
}

enum pyr_err kv_bulk_load_finish(struct kv_engine *engine,
                                 int64_t offset_end,
                                 struct pyr_error *reterr)
{
    struct kv_table *table = engine->table;

    kv_table_publish(table, offset_end);
    kv_epochs_collect(&table->epochs, true);
    if (table->is_order_deferred) {
        if (!build_order(table)) {
            return kv_table_fail_full(table, reterr);
        }
        table->is_order_deferred = false;
        table->is_ordered = true;
    }
    return kv_engine_build_indexes(engine, reterr);
}
