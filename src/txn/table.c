/* SPDX-License-Identifier: Apache-2.0 */
#include "txn/table.h"

#include "base/endian.h"
#include "base/macros.h"
#include "io/budget.h"
#include "kv/replay.h"
#include "record/builder.h"

/* The positions of the fields in a record's value. The owner's name and the client follow the
 * partitions. */
enum {
    AT_STATE = 1,
    AT_FLAGS = 2,
    AT_EPOCH = 4,
    AT_LAST_EPOCH = 6,
    AT_PRODUCER = 8,
    AT_LAST_PRODUCER = 16,
    AT_NEXT_PRODUCER = 24,
    AT_NUMBER = 32,
    AT_START = 40,
    AT_START_WALL = 48,
    AT_UPDATED = 56,
    AT_CONNECTION = 64,
    AT_CONNECTION_EPOCH = 72,
    AT_TIMEOUT = 76,
    AT_OWNER = 80,
    AT_PARTITION_COUNT = 88,
    AT_DROPPED_NUMBER = 92,
    AT_USED = 100,
    AT_OWNER_NAME_BYTES = 108,
    AT_PARTITIONS = 109,
};

enum {
    VERSION = 1,
    FLAG_FORCED = 1,
    INDEX_HEAD_BYTES = 1 + 8,
};

static_assert(sizeof(struct wire_txn_partition) == LOG_ID_BYTES &&
                  alignof(struct wire_txn_partition) == 1,
              "the partition list is read in place from the encoded record");

/* -- Records -- */

/* The first byte of a record's key. The id follows. */
enum txn_key_kind { TXN_KEY_ID = 1, TXN_KEY_REMAINDER = 2 };

enum { TXN_KEY_BYTES_MAX = 1 + WIRE_TXN_ID_BYTES_MAX };

static enum txn_key_kind key_kind_of(const struct txn *txn)
{
    return txn->is_remainder ? TXN_KEY_REMAINDER : TXN_KEY_ID;
}

static struct bytes encode_key(uint8_t data[TXN_KEY_BYTES_MAX],
                               enum txn_key_kind kind,
                               struct bytes id)
{
    ASSERT(id.count <= WIRE_TXN_ID_BYTES_MAX);

    data[0] = (uint8_t)kind;
    if (id.count > 0) {
        memcpy(data + 1, id.data, id.count);
    }
    return (struct bytes){data, 1 + id.count};
}

static bool find_record(const struct kv_map *map,
                        enum txn_key_kind kind,
                        struct bytes id,
                        struct kv_view *ret_view)
{
    uint8_t key[TXN_KEY_BYTES_MAX];

    return kv_map_get(map, encode_key(key, kind, id), ret_view);
}

static size_t value_bytes(const struct txn *txn)
{
    if (txn->producer < 0) {
        return 0;
    }
    return AT_PARTITIONS + ((size_t)txn->partition_count * LOG_ID_BYTES) + txn->owner_name.count +
           txn->client.count;
}

static void encode_value(const struct txn *txn, uint8_t *data)
{
    size_t partition_bytes = (size_t)txn->partition_count * LOG_ID_BYTES;

    data[0] = VERSION;
    data[AT_STATE] = txn->state;
    put_le16(data + AT_FLAGS, txn->is_forced ? FLAG_FORCED : 0);
    put_le16(data + AT_EPOCH, (uint16_t)txn->epoch);
    put_le16(data + AT_LAST_EPOCH, (uint16_t)txn->last_epoch);
    put_le64(data + AT_PRODUCER, (uint64_t)txn->producer);
    put_le64(data + AT_LAST_PRODUCER, (uint64_t)txn->last_producer);
    put_le64(data + AT_NEXT_PRODUCER, (uint64_t)txn->next_producer);
    put_le64(data + AT_NUMBER, (uint64_t)txn->number);
    put_le64(data + AT_DROPPED_NUMBER, (uint64_t)txn->dropped_number);
    put_le64(data + AT_START, (uint64_t)txn->start_ms);
    put_le64(data + AT_START_WALL, (uint64_t)txn->start_wall_ms);
    put_le64(data + AT_UPDATED, (uint64_t)txn->updated_ms);
    put_le64(data + AT_USED, (uint64_t)txn->used_ms);
    put_le64(data + AT_CONNECTION, txn->connection.opened_ns);
    put_le32(data + AT_CONNECTION_EPOCH, (uint32_t)txn->connection.coordinator_epoch);
    put_le32(data + AT_TIMEOUT, (uint32_t)txn->timeout_ms);
    put_le64(data + AT_OWNER, txn->owner);
    put_le32(data + AT_PARTITION_COUNT, txn->partition_count);
    if (partition_bytes > 0) {
        memcpy(data + AT_PARTITIONS, txn->partitions, partition_bytes);
    }
    uint8_t *names = data + AT_PARTITIONS + partition_bytes;
    data[AT_OWNER_NAME_BYTES] = (uint8_t)txn->owner_name.count;
    if (txn->owner_name.count > 0) {
        memcpy(names, txn->owner_name.data, txn->owner_name.count);
    }
    if (txn->client.count > 0) {
        memcpy(names + txn->owner_name.count, txn->client.data, txn->client.count);
    }
}

/* @value is empty, or has passed check_record. */
static struct txn decode_value(struct bytes id, struct bytes value)
{
    const uint8_t *data = value.data;
    if (value.count == 0) {
        return (struct txn){.id = id, .producer = -1, .last_epoch = -1, .next_producer = -1};
    }
    uint32_t count = get_le32(data + AT_PARTITION_COUNT);
    const struct bytes names = bytes_after(value, AT_PARTITIONS + ((size_t)count * LOG_ID_BYTES));
    return (struct txn){.id = id,
                        .state = data[AT_STATE],
                        .is_forced = (get_le16(data + AT_FLAGS) & FLAG_FORCED) != 0,
                        .epoch = (int16_t)get_le16(data + AT_EPOCH),
                        .last_epoch = (int16_t)get_le16(data + AT_LAST_EPOCH),
                        .producer = (int64_t)get_le64(data + AT_PRODUCER),
                        .last_producer = (int64_t)get_le64(data + AT_LAST_PRODUCER),
                        .next_producer = (int64_t)get_le64(data + AT_NEXT_PRODUCER),
                        .number = (int64_t)get_le64(data + AT_NUMBER),
                        .dropped_number = (int64_t)get_le64(data + AT_DROPPED_NUMBER),
                        .start_ms = (int64_t)get_le64(data + AT_START),
                        .start_wall_ms = (int64_t)get_le64(data + AT_START_WALL),
                        .updated_ms = (int64_t)get_le64(data + AT_UPDATED),
                        .used_ms = (int64_t)get_le64(data + AT_USED),
                        .connection = {(int32_t)get_le32(data + AT_CONNECTION_EPOCH),
                                       get_le64(data + AT_CONNECTION)},
                        .timeout_ms = (int32_t)get_le32(data + AT_TIMEOUT),
                        .owner = get_le64(data + AT_OWNER),
                        .partition_count = count,
                        .partitions = (const void *)(data + AT_PARTITIONS),
                        .owner_name = {names.data, data[AT_OWNER_NAME_BYTES]},
                        .client = bytes_after(names, data[AT_OWNER_NAME_BYTES])};
}

static struct txn decode_record(struct bytes key, struct bytes value)
{
    struct txn txn = decode_value(bytes_after(key, 1), value);

    txn.is_remainder = key.data[0] == TXN_KEY_REMAINDER;
    return txn;
}

static enum pyr_err check_record(struct bytes key, struct bytes value, struct pyr_error *reterr)
{
    const uint8_t *data = value.data;

    if (value.count > 0 && data[0] > VERSION) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "transaction record has version %d, but this build supports only up to %d; "
                       "upgrade this node",
                       data[0], VERSION);
    }
    bool is_valid = value.count == 0 ||
                    (value.count >= AT_PARTITIONS && data[AT_STATE] < TXN_STATE_COUNT &&
                     get_le64(data + AT_PRODUCER) <= INT64_MAX &&
                     (get_le64(data + AT_START) | get_le64(data + AT_UPDATED)) <= INT64_MAX / 2 &&
                     get_le64(data + AT_USED) <= INT64_MAX / 2 &&
                     ((uint64_t)get_le32(data + AT_PARTITION_COUNT) * LOG_ID_BYTES) +
                             data[AT_OWNER_NAME_BYTES] <=
                         value.count - AT_PARTITIONS);
    bool is_key_valid = key.count > 1 && key.count <= TXN_KEY_BYTES_MAX &&
                        (key.data[0] == TXN_KEY_ID || key.data[0] == TXN_KEY_REMAINDER);
    if (!is_valid || !is_key_valid) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "malformed transaction record with a key of %zu and a value of %zu bytes",
                       key.count, value.count);
    }
    return PYR_OK;
}

/* -- The index -- */

struct index_key {
    uint8_t data[INDEX_HEAD_BYTES + TXN_KEY_BYTES_MAX];
};

static struct bytes make_key(struct index_key *key,
                             enum txn_order order,
                             int64_t position,
                             const struct txn *txn)
{
    key->data[0] = (uint8_t)order;
    put_be64(key->data + 1, (uint64_t)position);
    size_t bytes = encode_key(key->data + INDEX_HEAD_BYTES, key_kind_of(txn), txn->id).count;
    return (struct bytes){key->data, INDEX_HEAD_BYTES + bytes};
}

static struct bytes make_producer_key(struct index_key *key, const struct txn *txn)
{
    enum txn_order order = txn->is_remainder ? TXN_ORDER_REMAINDERS : TXN_ORDER_ALL;

    return make_key(key, order, txn->producer, txn);
}

/* Return the key for the coordinator's next task for @txn, whose record is at @offset. */
static struct bytes make_task_key(struct index_key *key, const struct txn *txn, int64_t offset)
{
    if (txn->state == TXN_ONGOING) {
        return make_key(key, TXN_ORDER_TIMEOUT, txn->start_ms + txn->timeout_ms, txn);
    }
    return txn_state_is_prepared(txn->state)
               ? make_key(key, TXN_ORDER_PREPARED, offset, txn)
               : make_key(key, TXN_ORDER_EXPIRY, txn->used_ms + TXN_IDLE_MS, txn);
}

struct txn_charge txn_charge_of(const struct txn *txn)
{
    enum {
        ENTRIES = 4, /* One in `rows`, and up to three in `index`. */
        PARTITIONS_MIN = 4,
        PARTITION_BYTES = LOG_ID_BYTES + 40, /* The leader also tracks the partition's marker. */
        CLIENT_BYTES_MIN = 64,
    };

    if (txn->producer < 0) {
        return (struct txn_charge){0};
    }
    size_t extra_partitions =
        MAX((size_t)txn->partition_count, (size_t)PARTITIONS_MIN) - PARTITIONS_MIN;
    return (struct txn_charge){
        .id_bytes = (ENTRIES * (KV_MAP_ENTRY_BYTES + txn->id.count)) + AT_PARTITIONS +
                    MAX(txn->owner_name.count + txn->client.count, (size_t)CLIENT_BYTES_MIN) +
                    ((size_t)PARTITIONS_MIN * PARTITION_BYTES),
        .open_bytes = extra_partitions * PARTITION_BYTES};
}

/* Charge the owner of @txn for it if @sign is 1, or release that charge if @sign is -1. */
static void charge_owner(struct io *io, const struct txn *txn, int64_t sign)
{
    const struct txn_charge charge = txn_charge_of(txn);

    budget_charge(io, txn->owner, MEMORY_TRANSACTIONS, sign * (int64_t)charge.id_bytes);
    budget_charge(io, txn->owner, MEMORY_OPEN_TRANSACTIONS, sign * (int64_t)charge.open_bytes);
}

/* Charge for @after instead of @before. */
static void charge_change(struct txn_table *table,
                          const struct txn *before,
                          const struct txn *after)
{
    const struct txn_charge freed = txn_charge_of(before);
    const struct txn_charge added = txn_charge_of(after);

    if (before->owner != after->owner || freed.id_bytes != added.id_bytes ||
        freed.open_bytes != added.open_bytes) {
        charge_owner(table->rows.io, after, 1);
        charge_owner(table->rows.io, before, -1);
    }
    if (before->owner != after->owner) {
        budget_name_account(table->rows.io, after->owner, after->owner_name);
    }
}

static void remove_from_index(struct txn_table *table, const struct txn *txn, int64_t offset)
{
    struct index_key key;

    table->open_count -=
        kv_map_delete(&table->index, make_key(&key, TXN_ORDER_OPEN, txn->producer, txn));
    (void)kv_map_delete(&table->index, make_producer_key(&key, txn));
    (void)kv_map_delete(&table->index, make_task_key(&key, txn, offset));
}

/* Replace the row of the id of @txn by @record, and remove the old one from the index. */
static enum pyr_err replace_row(struct txn_table *table,
                                const struct txn *txn,
                                const struct record_view *record,
                                struct pyr_error *reterr)
{
    struct kv_view view = {0};
    bool exists = kv_map_get(&table->rows, record->key, &view);
    const struct txn before = decode_record(record->key, view.value);

    if (exists) {
        remove_from_index(table, &before, view.version);
    }
    if (txn->producer < 0) {
        (void)kv_map_delete(&table->rows, record->key);
    } else {
        TRY(kv_map_put(&table->rows, record->key, record->value, record->offset, reterr));
    }
    charge_change(table, &before, txn);
    return PYR_OK;
}

static enum pyr_err apply_record(struct txn_table *table,
                                 const struct record_view *record,
                                 uint64_t now_ns,
                                 struct pyr_error *reterr)
{
    const struct bytes none = {0};
    struct index_key key;
    struct kv_view pending;

    TRY(check_record(record->key, record->value, reterr));
    const struct txn txn = decode_record(record->key, record->value);
    bool is_own = kv_map_get(&table->pending, record->key, &pending);
    if (is_own && pending.version <= record->offset + 1) {
        (void)kv_map_delete(&table->pending, record->key);
    }
    TRY(replace_row(table, &txn, record, reterr));
    if (txn.producer < 0) {
        return PYR_OK;
    }
    if (!is_own) { /* The leader's clock would otherwise lose the time that each commit takes. */
        table->clock_offset_ms = txn.updated_ms - (int64_t)(now_ns / NS_PER_MS);
    }
    if (txn_state_is_open(txn.state) && !txn.is_remainder) {
        table->open_count++;
        TRY(kv_map_put(&table->index, make_key(&key, TXN_ORDER_OPEN, txn.producer, &txn), none, 0,
                       reterr));
    }
    TRY(kv_map_put(&table->index, make_producer_key(&key, &txn), none, 0, reterr));
    return kv_map_put(&table->index, make_task_key(&key, &txn, record->offset), none, 0, reterr);
}

/* -- The committed state -- */

void txn_table_init(struct txn_table *table, struct io *io, uint64_t seed)
{
    memset(table, 0, sizeof *table);
    kv_map_init(&table->rows, io, seed, UINT64_MAX);
    kv_map_init(&table->pending, io, seed, UINT64_MAX);
    kv_map_init(&table->index, io, seed, UINT64_MAX);
}

void txn_table_reset(struct txn_table *table, int64_t offset)
{
    struct kv_view row;

    for (bool has_row = kv_map_seek(&table->rows, (struct bytes){0}, &row); has_row;
         has_row = kv_map_next(&table->rows, &row)) {
        const struct txn txn = decode_record(row.key, row.value);
        charge_change(table, &txn, &(struct txn){.producer = -1});
    }
    kv_map_clear(&table->rows);
    kv_map_clear(&table->index);
    txn_table_drop_pending(table, 0);
    table->offset_end = offset;
    table->open_count = 0;
}

enum pyr_err txn_table_apply(struct txn_table *table,
                             struct bytes batches,
                             uint64_t now_ns,
                             struct pyr_error *reterr)
{
    struct kv_replay replay;
    struct record_view record;
    enum pyr_err err = PYR_OK;

    kv_replay_begin(&replay, table->rows.io, batches, table->offset_end);
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        err = apply_record(table, &record, now_ns, reterr);
    }
    enum pyr_err end_err =
        kv_replay_end(&replay, &table->offset_end, err == PYR_OK ? reterr : nullptr);
    return err == PYR_OK ? end_err : err;
}

int64_t txn_table_now_ms(const struct txn_table *table, uint64_t now_ns)
{
    return (int64_t)(now_ns / NS_PER_MS) + table->clock_offset_ms;
}

struct txn txn_table_committed(const struct txn_table *table, struct bytes id)
{
    struct kv_view view;

    return decode_value(id, find_record(&table->rows, TXN_KEY_ID, id, &view) ? view.value
                                                                             : (struct bytes){0});
}

bool txn_table_next(const struct txn_table *table, struct txn_cursor *cursor)
{
    struct index_key key;
    struct kv_view view;
    struct bytes after = make_key(&key, cursor->order, cursor->position, &cursor->txn);

    if (!kv_map_after(&table->index, after, &view) || view.key.data[0] != cursor->order) {
        return false;
    }
    cursor->position = (int64_t)get_be64(view.key.data + 1);
    const struct bytes row_key = bytes_after(view.key, INDEX_HEAD_BYTES);
    bool has_row = kv_map_get(&table->rows, row_key, &view);
    ASSERT(has_row);
    cursor->txn = decode_record(row_key, view.value);
    return true;
}

bool txn_table_owes_marker(const struct txn_table *table,
                           int64_t producer,
                           const struct log_id *log)
{
    struct txn_cursor cursor = {.order = TXN_ORDER_REMAINDERS, .position = producer};

    while (txn_table_next(table, &cursor) && cursor.position == producer) {
        if (txn_has_partition(&cursor.txn, log)) {
            return true;
        }
    }
    return false;
}

/* -- The leader's records in flight -- */

void txn_table_drop_pending(struct txn_table *table, int64_t log_end)
{
    kv_map_clear(&table->pending);
    table->untracked_end = log_end;
}

bool txn_table_is_current(const struct txn_table *table)
{
    return table->offset_end >= table->untracked_end;
}

struct txn txn_table_latest(const struct txn_table *table, struct bytes id)
{
    struct kv_view view;
    ASSERT(txn_table_is_current(table));

    return find_record(&table->pending, TXN_KEY_ID, id, &view) ? decode_value(id, view.value)
                                                               : txn_table_committed(table, id);
}

int64_t txn_table_pending_end(const struct txn_table *table, struct bytes id)
{
    struct kv_view view;

    if (!txn_table_is_current(table)) {
        return table->untracked_end;
    }
    return find_record(&table->pending, TXN_KEY_ID, id, &view) ? view.version : 0;
}

bool txn_table_has_remainder(const struct txn_table *table, struct bytes id)
{
    struct kv_view view;
    ASSERT(txn_table_is_current(table));

    if (find_record(&table->pending, TXN_KEY_REMAINDER, id, &view)) {
        return view.value.count > 0;
    }
    return find_record(&table->rows, TXN_KEY_REMAINDER, id, &view);
}

bool txn_table_remainder_is_pending(const struct txn_table *table, struct bytes id)
{
    struct kv_view view;

    return !txn_table_is_current(table) ||
           find_record(&table->pending, TXN_KEY_REMAINDER, id, &view);
}

enum pyr_err txn_table_write(struct txn_table *table,
                             const struct txn *next,
                             int64_t wall_ms,
                             txn_append_fn *append,
                             void *ctx)
{
    enum { RECORD_OVERHEAD_BYTES = 64 };

    size_t bytes = value_bytes(next);
    size_t space = BATCH_HEADER_BYTES + RECORD_OVERHEAD_BYTES + next->id.count + bytes;
    uint8_t *memory = io_alloc_raw(table->rows.io, bytes + space, 1);
    uint8_t key[TXN_KEY_BYTES_MAX];
    struct record record = {.timestamp = wall_ms,
                            .key = encode_key(key, key_kind_of(next), next->id)};
    struct builder builder;
    int64_t end = 0;

    if (!memory) {
        return PYR_ERR_NO_MEMORY;
    }
    if (bytes > 0) {
        encode_value(next, memory);
        record.value = (struct bytes){memory, bytes};
    }
    builder_init(&builder, (struct bytes_mut){memory + bytes, space});
    enum pyr_err err = builder_add(&builder, &record, nullptr);
    ASSERT(err == PYR_OK); /* The buffer was sized for the record. */
    err = append(ctx, builder_seal(&builder, &BATCH_IDENTITY_NONE), &end);
    if (err == PYR_OK &&
        kv_map_put(&table->pending, record.key, record.value, end, nullptr) != PYR_OK) {
        table->untracked_end = end;
    }
    io_free(table->rows.io, memory);
    return err;
}
