/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The pending writes are rows of a second table. Like a secondary index, it shares the memory limit
 * of the main table, and is pruned and rolled back with it. It exists only while it has rows.
 *
 *     key of the row                           value
 *     ROW_TRANSACTION, producer id             struct table_position: where the transaction starts
 *     ROW_WRITE, transaction's version, key    the transaction's latest value for the key
 *     ROW_KEY, 0, key                          struct key_state
 *
 * A row's version is the offset of the record that wrote it. A ROW_WRITE names its transaction by
 * the version of the ROW_TRANSACTION, so a marker never has to skip the producer's deleted rows.
 */
#include "kv/pending.h"

#include "base/mutant.h"
#include "kv/internal.h"

enum row_kind { ROW_KEY, ROW_WRITE, ROW_TRANSACTION };

enum {
    PREFIX_BYTES = 1 + sizeof(int64_t),
    EXPIRY_OF_DELETION = -1, /* Marks a ROW_WRITE that deletes its key. */
};

struct key_state {
    int64_t writer_count;  /* Open transactions that have written the key. */
    int64_t superseded_to; /* Their writes below this offset have been overwritten. */
};

/* -- Rows -- */

/* Return the key of a row, which is valid until the next call. */
static struct bytes row_key(const struct kv_engine *engine,
                            enum row_kind kind,
                            int64_t number,
                            struct bytes key)
{
    uint8_t *out = engine->pending_key;

    out[0] = (uint8_t)kind;
    put_be64(out + 1, (uint64_t)number);
    if (key.count > 0) {
        memcpy(out + PREFIX_BYTES, key.data, key.count);
    }
    return (struct bytes){out, PREFIX_BYTES + key.count};
}

static const struct kv_entry *row_find(const struct kv_engine *engine,
                                       enum row_kind kind,
                                       int64_t number,
                                       struct bytes key)
{
    if (!engine->pending || key.count > KV_KEY_BYTES_MAX) {
        return nullptr;
    }
    const struct kv_entry *row =
        kv_table_newest(engine->pending, row_key(engine, kind, number, key));
    return row && !row->is_deleted ? row : nullptr;
}

static enum pyr_err row_write(struct kv_engine *engine,
                              const struct kv_change *change,
                              int64_t version,
                              struct pyr_error *reterr)
{
    struct kv_entry *row = nullptr;

    TRY(kv_table_stage(engine->pending, change, &row, reterr));
    kv_table_confirm(engine->pending, row, version);
    return PYR_OK;
}

static enum pyr_err row_delete(struct kv_engine *engine,
                               const struct kv_entry *row,
                               int64_t version,
                               struct pyr_error *reterr)
{
    const struct kv_change change = {.key = kv_entry_key(row), .is_deletion = true};

    return row_write(engine, &change, version, reterr);
}

static struct key_state key_state_read(const struct kv_engine *engine, struct bytes key)
{
    const struct kv_entry *row = row_find(engine, ROW_KEY, 0, key);
    struct key_state state = {0};

    if (row) {
        memcpy(&state, kv_entry_value(row).data, sizeof state);
    }
    return state;
}

static enum pyr_err key_state_write(struct kv_engine *engine,
                                    struct bytes key,
                                    struct key_state state,
                                    int64_t version,
                                    struct pyr_error *reterr)
{
    const struct kv_change change = {.key = row_key(engine, ROW_KEY, 0, key),
                                     .value = {(const uint8_t *)&state, sizeof state},
                                     .is_deletion = state.writer_count == 0};

    return row_write(engine, &change, version, reterr);
}

/* -- Records -- */

static enum pyr_err create_rows(struct kv_engine *engine, struct pyr_error *reterr)
{
    const struct kv_table_options options = {.io = engine->io,
                                             .seed = engine->table->seed,
                                             .bytes_max = engine->table->pool.bytes_max,
                                             .is_ordered = true,
                                             .kind = KV_TABLE_INDEX,
                                             .primary = engine->table};

    kv_pending_free(engine);
    engine->pending_key = io_alloc_raw(engine->io, PREFIX_BYTES + KV_KEY_BYTES_MAX, 1);
    if (!engine->pending_key) {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory for the writes of a transaction");
        return PYR_ERR_NO_MEMORY;
    }
    return kv_table_create(&options, &engine->pending, reterr);
}

void kv_pending_free(struct kv_engine *engine)
{
    kv_table_destroy(engine->pending);
    io_free(engine->io, engine->pending_key);
    engine->pending = nullptr;
    engine->pending_key = nullptr;
}

enum pyr_err kv_pending_add(struct kv_engine *engine,
                            int64_t producer_id,
                            struct table_position batch_start,
                            const struct record_view *record,
                            int64_t version,
                            struct pyr_error *reterr)
{
    const struct bytes no_key = {0};
    struct kv_change change;

    kv_values_make_space(engine->table, 0);
    if (!engine->pending) {
        TRY(create_rows(engine, reterr));
    }
    const struct kv_entry *transaction = row_find(engine, ROW_TRANSACTION, producer_id, no_key);
    int64_t first = transaction ? kv_entry_version(transaction) : version;
    if (!transaction) {
        change = (struct kv_change){.key = row_key(engine, ROW_TRANSACTION, producer_id, no_key),
                                    .value = {(const uint8_t *)&batch_start, sizeof batch_start}};
        TRY(row_write(engine, &change, version, reterr));
    }
    if (!kv_change_of_record(engine, record, &change)) {
        return PYR_OK;
    }
    if (!row_find(engine, ROW_WRITE, first, record->key)) {
        struct key_state state = key_state_read(engine, record->key);
        state.writer_count++;
        TRY(key_state_write(engine, record->key, state, version, reterr));
    }
    if (change.is_deletion) {
        change = (struct kv_change){.expiry_ms = EXPIRY_OF_DELETION};
    } else if (change.expiry_ms == EXPIRY_OF_DELETION) {
        change.expiry_ms--; /* Both times are long past. */
    }
    change.key = row_key(engine, ROW_WRITE, first, record->key);
    return row_write(engine, &change, version, reterr);
}

enum pyr_err kv_pending_supersede(struct kv_engine *engine,
                                  struct bytes key,
                                  int64_t version,
                                  struct pyr_error *reterr)
{
    struct key_state state = key_state_read(engine, key);

    if (state.writer_count == 0) {
        return PYR_OK;
    }
    state.superseded_to = version;
    return key_state_write(engine, key, state, version, reterr);
}

/* -- Markers -- */

/* Remove the ROW_WRITE @row. Its memory stays valid until the marker is published. */
static enum pyr_err resolve_write(struct kv_engine *engine,
                                  struct kv_marker *marker,
                                  const struct kv_entry *row,
                                  struct pyr_error *reterr)
{
    int64_t expiry_ms = row->has_expiry ? kv_entry_expiry_ms(row) : 0;
    bool is_deletion = expiry_ms == EXPIRY_OF_DELETION;
    struct kv_change *change = &marker->change;

    *change = (struct kv_change){.key = bytes_after(kv_entry_key(row), PREFIX_BYTES),
                                 .value = kv_entry_value(row),
                                 .is_deletion = is_deletion,
                                 .expiry_ms = is_deletion ? 0 : expiry_ms,
                                 .has_offset = true,
                                 .offset = kv_entry_version(row)};
    struct key_state state = key_state_read(engine, change->key);
    ASSERT(state.writer_count > 0);
    state.writer_count--;
    bool is_latest = change->offset >= state.superseded_to || MUTANT(kv_last_commit_wins);
    marker->is_applied = (marker->is_commit || MUTANT(kv_applies_aborted)) && is_latest; /* KV-31 */
    if (marker->is_applied) {
        state.superseded_to = change->offset;
        TRY(kv_engine_apply_change(engine, change, marker->version, reterr));
    }
    TRY(key_state_write(engine, change->key, state, marker->version, reterr));
    return row_delete(engine, row, marker->version, reterr);
}

enum pyr_err kv_pending_resolve_next(struct kv_engine *engine,
                                     struct kv_marker *marker,
                                     struct pyr_error *reterr)
{
    const struct kv_entry *transaction =
        row_find(engine, ROW_TRANSACTION, marker->producer_id, (struct bytes){0});
    struct kv_cursor cursor;

    marker->is_applied = false;
    marker->is_done = !transaction;
    if (!transaction) {
        return PYR_OK;
    }
    struct bytes from =
        row_key(engine, ROW_WRITE, kv_entry_version(transaction), marker->change.key);
    kv_order_seek(&engine->pending->order, from,
                  marker->has_started ? KV_SEEK_AFTER : KV_SEEK_AT_OR_AFTER, &cursor);
    marker->has_started = true;
    if (cursor.entry && memcmp(cursor.entry->data, from.data, PREFIX_BYTES) == 0) {
        return resolve_write(engine, marker, cursor.entry, reterr);
    }
    marker->is_done = true;
    return row_delete(engine, transaction, marker->version, reterr);
}

/* -- Queries -- */

bool kv_pending_has_key(const struct kv_engine *engine, struct bytes key)
{
    return row_find(engine, ROW_KEY, 0, key) && !MUTANT(kv_ignores_pending_keys);
}

struct table_position kv_pending_stable(const struct kv_engine *engine,
                                        struct table_position published)
{
    struct table_position stable = published;
    struct kv_cursor cursor;

    if (!engine->pending) {
        return stable;
    }
    /* The rows of the transactions come last. */
    kv_order_seek(&engine->pending->order, row_key(engine, ROW_TRANSACTION, 0, (struct bytes){0}),
                  KV_SEEK_AT_OR_AFTER, &cursor);
    for (; cursor.entry; kv_order_step(&engine->pending->order, &cursor, false)) {
        const struct kv_entry *row =
            kv_table_visible_version(engine->pending, cursor.entry, published.version);
        struct table_position start = published;
        if (row) {
            memcpy(&start, kv_entry_value(row).data, sizeof start);
        }
        stable = start.raw < stable.raw ? start : stable;
    }
    return stable;
}

uint64_t kv_pending_bytes(const struct kv_engine *engine)
{
    return engine->pending ? kv_table_key_bytes(engine->pending) : 0;
}
