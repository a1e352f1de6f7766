/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each producer has one entry in a chained hash table. Adding a producer scans all entries to find
 * the least recently used one. New producers are rare and the table is bounded, so this is cheap.
 */
#include "partition/state/producers.h"

#include "base/endian.h"
#include "base/mutant.h"

/* Sequences count modulo this: INT32_MAX is followed by 0. */
#define SEQUENCE_MASK ((uint32_t)INT32_MAX)

/* A sequence number at most this far behind the expected one is PRODUCER_OLD. Sequence numbers
 * wrap, so any other mismatch is PRODUCER_GAP. */
#define SEQUENCES_BEHIND_MAX (INT32_MAX / 2)

enum {
    STATE_VERSION = 1,
    STATE_HEADER_BYTES = 56,
    STATE_ROW_BYTES = 24,
    STATE_ENTRY_BYTES = 40,
    REFUSAL_MAX = 2,
};

static int32_t sequence_after(int32_t sequence, int32_t count)
{
    ASSERT(sequence >= 0);
    ASSERT(count >= 0);
    return (int32_t)(((uint32_t)sequence + (uint32_t)count) & SEQUENCE_MASK);
}

/* -- Rows and chains -- */

static int32_t *head_of(const struct producers *producers, int64_t id)
{
    ASSERT(id > PRODUCER_NO_ID);
    ASSERT(producers->row_count > 0);
    /* Fibonacci hashing spreads ids that are allocated in blocks. */
    uint64_t mixed = ((uint64_t)id * UINT64_C(0x9e3779b97f4a7c15)) >> 32;
    return &producers->heads[mixed % (uint64_t)producers->row_count];
}

static int32_t row_find(const struct producers *producers, int64_t id)
{
    ASSERT(id > PRODUCER_NO_ID);

    int32_t row = producers->row_count > 0 ? *head_of(producers, id) : PRODUCER_NO_ROW;
    while (row != PRODUCER_NO_ROW && producers->rows[row].id != id) {
        ASSERT(row < producers->row_count);
        row = producers->rows[row].chain;
    }
    return row;
}

/* Give entry @row of the producer table to the producer @id, and update the hash chains. The old or
 * the new id may be PRODUCER_NO_ID. */
static void row_assign(struct producers *producers, int32_t row, int64_t id)
{
    ASSERT(row >= 0);
    ASSERT(row < producers->row_count);
    struct producer_row *renamed = &producers->rows[row];
    if (renamed->id != PRODUCER_NO_ID) {
        int32_t *link = head_of(producers, renamed->id);
        while (*link != row) {
            link = &producers->rows[*link].chain;
        }
        *link = renamed->chain;
    }
    renamed->id = id;
    if (id != PRODUCER_NO_ID) {
        int32_t *head = head_of(producers, id);
        renamed->chain = *head;
        *head = row;
    }
}

static const struct producer_entry *entry_newest(const struct producer_row *row)
{
    ASSERT(row->count > 0);
    ASSERT(row->next_slot < PRODUCER_BATCHES_REMEMBERED);
    return &row->entries[(row->next_slot + PRODUCER_BATCHES_REMEMBERED - 1) %
                         PRODUCER_BATCHES_REMEMBERED];
}

/* Return the @index-th oldest batch of @row. */
static const struct producer_entry *entry_at(const struct producer_row *row, int index)
{
    ASSERT(index < row->count);
    ASSERT(row->count <= PRODUCER_BATCHES_REMEMBERED);
    return &row->entries[(row->next_slot + PRODUCER_BATCHES_REMEMBERED - row->count + index) %
                         PRODUCER_BATCHES_REMEMBERED];
}

static bool is_expired(const struct producers *producers, const struct producer_row *row)
{
    ASSERT(row->stamp_ms <= producers->clock.stamp_ms);
    return producers->expiry_ms > 0 && row->stamp_ms >= 0 &&
           producers->clock.stamp_ms - row->stamp_ms > producers->expiry_ms;
}

/* Choose where in the producer table to store a new producer. Replace the least recently used
 * producer if it has expired or the table is full; otherwise use an empty entry. That producer is
 * always the first to expire, so no other needs checking. */
static int32_t row_for_new_producer(const struct producers *producers)
{
    ASSERT(producers->row_count > 0);
    int32_t idle = PRODUCER_NO_ROW;
    int32_t empty = PRODUCER_NO_ROW;
    int64_t idle_end = INT64_MAX;
    for (int32_t row = 0; row < producers->row_count; row++) {
        const struct producer_row *seen = &producers->rows[row];
        if (seen->id == PRODUCER_NO_ID) {
            empty = empty == PRODUCER_NO_ROW ? row : empty;
        } else if (entry_newest(seen)->offset_end < idle_end) {
            idle = row;
            idle_end = entry_newest(seen)->offset_end;
        }
    }
    ASSERT(idle != PRODUCER_NO_ROW || empty != PRODUCER_NO_ROW);
    bool is_over = idle != PRODUCER_NO_ROW && is_expired(producers, &producers->rows[idle]);
    return is_over || empty == PRODUCER_NO_ROW ? idle : empty;
}

bool producers_wants_row(const struct producers *producers, int64_t id)
{
    if (row_find(producers, id) != PRODUCER_NO_ROW) {
        return false;
    }
    if (producers->row_count == 0) {
        return true;
    }
    const struct producer_row *row = &producers->rows[row_for_new_producer(producers)];
    return row->id != PRODUCER_NO_ID && !is_expired(producers, row);
}

/* -- Setting up -- */

/* Clear the producer table's entries from index @first onward, and empty all its hash buckets. */
static void rows_clear(struct producers *producers, int32_t first)
{
    ASSERT(first <= producers->row_count);

    for (int32_t row = first; row < producers->row_count; row++) {
        producers->rows[row] = (struct producer_row){.id = PRODUCER_NO_ID, .stamp_ms = -1};
    }
    for (int32_t row = 0; row < producers->row_count; row++) {
        producers->heads[row] = PRODUCER_NO_ROW;
    }
}

void producers_reset(struct producers *producers, int64_t offset_start)
{
    ASSERT(offset_start >= 0);

    rows_clear(producers, 0);
    producers->undo_first = 0;
    producers->undo_count = 0;
    producers->undo_start = offset_start;
    producers->offset_end = offset_start;
    producers->evicted = (struct producer_evicted){.id = PRODUCER_NO_ID};
    producers->clock = (struct producer_clock){.stamp_ms = -1};
}

void producers_init(struct producers *producers,
                    const struct producers_options *options,
                    int64_t offset_start)
{
    ASSERT(options->row_count >= 0);
    ASSERT(options->expiry_ms >= 0);

    *producers = (struct producers){
        .rows = options->rows,
        .row_count = options->row_count,
        .heads = options->heads,
        .undos = options->undos,
        .undo_count_max = options->undo_count,
        .expiry_ms = options->expiry_ms,
        .committed = offset_start,
    };
    producers_reset(producers, offset_start);
}

/* -- Moving and copying -- */

/* Rebuild the hash chains for the first @row_count entries of the producer table, and clear the
 * other entries. */
static void rows_chain(struct producers *producers, int32_t row_count)
{
    ASSERT(row_count <= producers->row_count);
    ASSERT(producers->row_count == 0 || producers->heads);

    rows_clear(producers, row_count);
    for (int32_t row = 0; row < row_count; row++) {
        struct producer_row *chained = &producers->rows[row];
        if (chained->id != PRODUCER_NO_ID) {
            int32_t *head = head_of(producers, chained->id);
            chained->chain = *head;
            *head = row;
        }
    }
}

void producers_move_rows(struct producers *producers,
                         struct producer_row *rows,
                         int32_t *heads,
                         int32_t row_count)
{
    ASSERT(row_count >= producers->row_count);
    ASSERT(rows != producers->rows);

    int32_t count = producers->row_count;
    if (count > 0) {
        memcpy(rows, producers->rows, (size_t)count * sizeof *rows);
    }
    producers->rows = rows;
    producers->heads = heads;
    producers->row_count = row_count;
    rows_chain(producers, count);
}

void producers_move_undos(struct producers *producers,
                          struct producer_undo *undos,
                          uint32_t undo_count)
{
    ASSERT(undo_count >= producers->undo_count);
    ASSERT(undos != producers->undos || undo_count == 0);

    for (uint32_t index = 0; index < producers->undo_count; index++) {
        undos[index] =
            producers->undos[(producers->undo_first + index) % producers->undo_count_max];
    }
    producers->undos = undos;
    producers->undo_count_max = undo_count;
    producers->undo_first = 0;
}

void producers_copy(const struct producers *producers,
                    struct producer_row *rows,
                    int32_t *heads,
                    struct producers *ret_copy)
{
    ASSERT(ret_copy != producers);
    ASSERT(producers->row_count == 0 || rows != producers->rows);

    size_t count = (size_t)producers->row_count;
    *ret_copy = *producers;
    ret_copy->rows = rows;
    ret_copy->heads = heads;
    if (count > 0) {
        memcpy(rows, producers->rows, count * sizeof *rows);
        memcpy(heads, producers->heads, count * sizeof *heads);
    }
}

/* -- Validation -- */

/* Validate a batch whose producer is not in the producer table. */
static struct producer_response check_unknown(const struct producers *producers,
                                              const struct batch_sequence *batch)
{
    const struct producer_evicted *evicted = &producers->evicted;
    bool may_repeat = batch->id <= evicted->id && batch->resume_position < evicted->offset_end;
    bool may_overtake = batch->sequence_first != 0 && batch->resume_position <= 0 &&
                        !MUTANT(producer_begins_anywhere);
    if (batch->is_strict && (may_repeat || may_overtake)) { /* PRD-5, PRD-6 */
        return (struct producer_response){.result = PRODUCER_UNKNOWN};
    }
    if (producers->row_count == 0) {
        return (struct producer_response){.result = PRODUCER_FULL};
    }
    const struct producer_row *row = &producers->rows[row_for_new_producer(producers)];
    if (row->id != PRODUCER_NO_ID && !is_expired(producers, row) &&
        entry_newest(row)->offset_end > producers->committed) {
        return (struct producer_response){.result = PRODUCER_FULL};
    }
    return (struct producer_response){.result = PRODUCER_ACCEPTED};
}

/* Return the producer's recent batch that has the same sequence numbers as @batch, or NULL. */
static const struct producer_entry *entry_find(const struct producer_row *row,
                                               const struct batch_sequence *batch)
{
    for (int index = 0; index < row->count; index++) {
        const struct producer_entry *entry = entry_at(row, index);
        if (entry->sequence_first == batch->sequence_first &&
            (entry->sequence_count == batch->sequence_count ||
             batch->sequence_count == PRODUCER_ANY_COUNT)) {
            return entry;
        }
    }
    return NULL;
}

/* Validate a batch in the producer's current epoch. */
static struct producer_response check_known(const struct producer_row *row,
                                            const struct batch_sequence *batch)
{
    const struct producer_entry *newest = entry_newest(row);
    const struct producer_entry *entry = entry_find(row, batch);
    if (MUTANT(retry_appended_again) && entry) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    if (entry) { /* PRD-1 */
        return (struct producer_response){.result = PRODUCER_DUPLICATE,
                                          .entry = *entry,
                                          .offset_end = entry->offset_end};
    }
    int32_t next = sequence_after(newest->sequence_first, newest->sequence_count);
    if (batch->sequence_first == next) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    uint32_t behind = ((uint32_t)next - (uint32_t)batch->sequence_first) & SEQUENCE_MASK;
    ASSERT(behind > 0);
    return (struct producer_response){.result = behind <= SEQUENCES_BEHIND_MAX ? PRODUCER_OLD
                                                                               : PRODUCER_GAP,
                                      .offset_end = newest->offset_end};
}

struct producer_response producers_check(const struct producers *producers,
                                         const struct batch_sequence *batch)
{
    /* batch_check_produced() ensures that the producer fields are all set. */
    ASSERT(batch->epoch >= 0);
    ASSERT(batch->sequence_first >= 0);

    int32_t index = row_find(producers, batch->id);
    if (index == PRODUCER_NO_ROW) {
        return check_unknown(producers, batch);
    }
    const struct producer_row *row = &producers->rows[index];
    /* An expired producer may start at any sequence number, like an unknown one. But if it asked
     * for strict duplicate detection, the batch is still checked against its stored epoch and
     * sequence. */
    if (is_expired(producers, row) && !batch->is_strict) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    if (batch->epoch == row->epoch) {
        return check_known(row, batch);
    }
    if (batch->epoch > row->epoch && batch->sequence_first == 0) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    return (struct producer_response){.result = batch->epoch < row->epoch ? PRODUCER_FENCED
                                                                          : PRODUCER_GAP,
                                      .offset_end = entry_newest(row)->offset_end};
}

/* -- Applying batches -- */

static void undo_drop_oldest(struct producers *producers)
{
    producers->undo_start = producers->undos[producers->undo_first].offset_end;
    producers->undo_first = (producers->undo_first + 1) % producers->undo_count_max;
    producers->undo_count--;
}

/* Save an undo record for the producer at index @row, before the batch that ends at @offset_end
 * changes that producer's state. */
static void undo_push(struct producers *producers, int32_t row, int64_t offset_end)
{
    ASSERT(offset_end > producers->offset_end);
    ASSERT(producers->undo_count <= producers->undo_count_max);

    if (offset_end <= producers->committed) {
        producers->undo_start = offset_end;
        return;
    }
    ASSERT(producers->undo_count_max > 0);
    if (producers->undo_count == producers->undo_count_max) {
        undo_drop_oldest(producers);
    }
    uint32_t slot = (producers->undo_first + producers->undo_count) % producers->undo_count_max;
    struct producer_undo *undo = &producers->undos[slot];
    *undo = (struct producer_undo){.offset_end = offset_end,
                                   .before = producers->offset_end,
                                   .row = row,
                                   .evicted = producers->evicted,
                                   .clock = producers->clock};
    if (row != PRODUCER_NO_ROW) {
        const struct producer_row *changed = &producers->rows[row];
        undo->id = changed->id;
        undo->stamp_ms = changed->stamp_ms;
        undo->epoch = changed->epoch;
        undo->count = changed->count;
        undo->entry = changed->entries[changed->next_slot];
    }
    producers->undo_count++;
}

/* Record the eviction of the producer in @row, unless it has expired. */
static void row_evict(struct producers *producers, const struct producer_row *row)
{
    if (row->id == PRODUCER_NO_ID || is_expired(producers, row)) {
        return;
    }
    struct producer_evicted *evicted = &producers->evicted;
    evicted->id = MAX(row->id, evicted->id);
    /* This assignment never lowers evicted->offset_end: producers are evicted in the order of their
     * last writes, so this producer's last batch is newer than those of any evicted before. */
    evicted->offset_end = entry_newest(row)->offset_end;
}

void producers_append(struct producers *producers, const struct batch_sequence *batch)
{
    ASSERT(batch->epoch >= 0);
    ASSERT(batch->sequence_count > 0);
    ASSERT(batch->offset_first >= producers->offset_end);
    ASSERT(batch->offset_end > batch->offset_first);

    if (MUTANT(producers_not_rebuilt) && batch->offset_end <= producers->committed) {
        return;
    }
    int32_t index = row_find(producers, batch->id);
    bool is_new = index == PRODUCER_NO_ROW;
    if (is_new) {
        index = row_for_new_producer(producers);
    }
    undo_push(producers, index, batch->offset_end);

    struct producer_row *row = &producers->rows[index];
    if (is_new) {
        row_evict(producers, row);
        row_assign(producers, index, batch->id);
        row->count = 0;
    } else if (row->epoch != batch->epoch || is_expired(producers, row)) {
        row->count = 0;
    } else {
        const struct producer_entry *newest = entry_newest(row);
        int32_t next = sequence_after(newest->sequence_first, newest->sequence_count);
        row->count = batch->sequence_first == next ? row->count : 0; /* PRD-2 */
    }
    row->epoch = batch->epoch;
    row->stamp_ms = producers->clock.stamp_ms;
    row->entries[row->next_slot] = (struct producer_entry){.offset_first = batch->offset_first,
                                                           .record_offset = batch->record_offset,
                                                           .offset_end = batch->offset_end,
                                                           .sequence_first = batch->sequence_first,
                                                           .sequence_count = batch->sequence_count,
                                                           .refusal = batch->refusal};
    row->next_slot = (uint8_t)((row->next_slot + 1) % PRODUCER_BATCHES_REMEMBERED);
    row->count = (uint8_t)MIN(row->count + 1, PRODUCER_BATCHES_REMEMBERED);
    producers->offset_end = batch->offset_end;
}

void producers_apply_clock(struct producers *producers, int64_t stamp_ms, int64_t offset_end)
{
    ASSERT(stamp_ms >= 0);

    undo_push(producers, PRODUCER_NO_ROW, offset_end);
    if (stamp_ms > producers->clock.stamp_ms) {
        producers->clock = (struct producer_clock){stamp_ms, offset_end};
    }
    producers->offset_end = offset_end;
}

void producers_commit(struct producers *producers, int64_t offset_end)
{
    ASSERT(offset_end >= producers->committed);
    ASSERT(producers->undo_first == 0 || producers->undo_first < producers->undo_count_max);

    producers->committed = offset_end;
    while (producers->undo_count > 0 &&
           producers->undos[producers->undo_first].offset_end <= offset_end) {
        undo_drop_oldest(producers);
    }
}

static void undo_apply(struct producers *producers, const struct producer_undo *undo)
{
    ASSERT(undo->offset_end == producers->offset_end);
    ASSERT(undo->offset_end > producers->committed);

    producers->evicted = undo->evicted;
    producers->clock = undo->clock;
    producers->offset_end = undo->before;
    if (undo->row == PRODUCER_NO_ROW) {
        return;
    }
    struct producer_row *row = &producers->rows[undo->row];
    if (row->id != undo->id) {
        row_assign(producers, undo->row, undo->id);
    }
    row->stamp_ms = undo->stamp_ms;
    row->epoch = undo->epoch;
    row->count = undo->count;
    row->next_slot =
        (uint8_t)((row->next_slot + PRODUCER_BATCHES_REMEMBERED - 1) % PRODUCER_BATCHES_REMEMBERED);
    row->entries[row->next_slot] = undo->entry;
}

bool producers_truncate(struct producers *producers, int64_t offset_end)
{
    ASSERT(offset_end >= producers->committed);

    if (offset_end < producers->undo_start) {
        return false;
    }
    while (producers->offset_end > offset_end && producers->undo_count > 0) {
        uint32_t newest =
            (producers->undo_first + producers->undo_count - 1) % producers->undo_count_max;
        undo_apply(producers, &producers->undos[newest]);
        producers->undo_count--;
    }
    ASSERT(producers->offset_end <= offset_end); /* PRD-3 */
    return true;
}

/* -- Comparing -- */

static bool entry_equal(const struct producer_entry *left, const struct producer_entry *right)
{
    return left->record_offset.value == right->record_offset.value &&
           left->offset_first == right->offset_first && left->offset_end == right->offset_end &&
           left->sequence_first == right->sequence_first &&
           left->sequence_count == right->sequence_count && left->refusal == right->refusal;
}

static bool row_equal(const struct producer_row *left, const struct producer_row *right)
{
    bool is_equal = left->epoch == right->epoch && left->stamp_ms == right->stamp_ms &&
                    left->count == right->count;
    for (int index = 0; is_equal && index < left->count; index++) {
        is_equal = entry_equal(entry_at(left, index), entry_at(right, index));
    }
    return is_equal;
}

static int32_t rows_used(const struct producers *producers)
{
    int32_t count = 0;
    for (int32_t row = 0; row < producers->row_count; row++) {
        count += producers->rows[row].id != PRODUCER_NO_ID;
    }
    return count;
}

bool producers_equal(const struct producers *left, const struct producers *right)
{
    bool is_equal = left->offset_end == right->offset_end &&
                    left->clock.stamp_ms == right->clock.stamp_ms &&
                    left->clock.offset_end == right->clock.offset_end &&
                    left->evicted.id == right->evicted.id &&
                    left->evicted.offset_end == right->evicted.offset_end &&
                    rows_used(left) == rows_used(right);
    for (int32_t row = 0; is_equal && row < left->row_count; row++) {
        const struct producer_row *mine = &left->rows[row];
        int32_t other = mine->id == PRODUCER_NO_ID ? row : row_find(right, mine->id);
        is_equal = mine->id == PRODUCER_NO_ID ||
                   (other != PRODUCER_NO_ROW && row_equal(mine, &right->rows[other]));
    }
    return is_equal;
}

/* -- Encoding -- */

int32_t producers_encoded_rows(struct bytes data)
{
    if (data.count < STATE_HEADER_BYTES) {
        return -1;
    }
    uint64_t count = get_le32(data.data + 4);
    bool is_there = count * (STATE_ROW_BYTES + STATE_ENTRY_BYTES) <= data.count;
    return is_there ? (int32_t)count : -1;
}

size_t producers_encoded_bytes(const struct producers *producers)
{
    size_t bytes = STATE_HEADER_BYTES;
    for (int32_t row = 0; row < producers->row_count; row++) {
        const struct producer_row *counted = &producers->rows[row];
        if (counted->id != PRODUCER_NO_ID) {
            bytes += STATE_ROW_BYTES + (size_t)counted->count * STATE_ENTRY_BYTES;
        }
    }
    return bytes;
}

static uint8_t *row_encode(const struct producer_row *row, uint8_t *to)
{
    ASSERT(row->id > PRODUCER_NO_ID);
    ASSERT(row->count > 0);

    memset(to, 0, STATE_ROW_BYTES);
    put_le64(to, (uint64_t)row->id);
    put_le64(to + 8, (uint64_t)row->stamp_ms);
    put_le16(to + 16, (uint16_t)row->epoch);
    put_le16(to + 18, row->count);
    to += STATE_ROW_BYTES;
    for (int index = 0; index < row->count; index++) {
        const struct producer_entry *entry = entry_at(row, index);
        put_le64(to, (uint64_t)entry->offset_first);
        put_le64(to + 8, (uint64_t)entry->offset_end);
        put_le32(to + 16, (uint32_t)entry->sequence_first);
        put_le32(to + 20, (uint32_t)entry->sequence_count);
        put_le64(to + 24, entry->refusal);
        put_le64(to + 32, (uint64_t)entry->record_offset.value);
        to += STATE_ENTRY_BYTES;
    }
    return to;
}

void producers_encode(const struct producers *producers, struct bytes_mut data)
{
    ASSERT(data.count == producers_encoded_bytes(producers));

    uint32_t count = 0;
    uint8_t *to = data.data + STATE_HEADER_BYTES;
    for (int32_t row = 0; row < producers->row_count; row++) {
        if (producers->rows[row].id != PRODUCER_NO_ID) {
            to = row_encode(&producers->rows[row], to);
            count++;
        }
    }
    ASSERT(to == data.data + data.count);
    memset(data.data, 0, STATE_HEADER_BYTES);
    put_le32(data.data, STATE_VERSION);
    put_le32(data.data + 4, count);
    put_le64(data.data + 8, (uint64_t)producers->offset_end);
    put_le64(data.data + 16, (uint64_t)producers->clock.stamp_ms);
    put_le64(data.data + 24, (uint64_t)producers->clock.offset_end);
    put_le64(data.data + 32, (uint64_t)producers->evicted.id);
    put_le64(data.data + 40, (uint64_t)producers->evicted.offset_end);
}

static enum pyr_err header_decode(struct producers *producers, const uint8_t *from)
{
    if (get_le32(from) != STATE_VERSION) {
        return get_le32(from) > STATE_VERSION ? PYR_ERR_VERSION : PYR_ERR_CORRUPT;
    }
    if (get_le32(from + 4) > (uint32_t)producers->row_count) {
        return PYR_ERR_TOO_LARGE;
    }
    producers->offset_end = (int64_t)get_le64(from + 8);
    struct producer_clock clock = {(int64_t)get_le64(from + 16), (int64_t)get_le64(from + 24)};
    struct producer_evicted evicted = {(int64_t)get_le64(from + 32), (int64_t)get_le64(from + 40)};
    bool is_clock = clock.offset_end >= 0 && clock.offset_end <= producers->offset_end &&
                    clock.stamp_ms >= -1 && (clock.stamp_ms >= 0) == (clock.offset_end > 0);
    bool is_evicted = evicted.offset_end >= 0 && evicted.offset_end <= producers->offset_end &&
                      evicted.id >= PRODUCER_NO_ID && (evicted.id >= 0) == (evicted.offset_end > 0);
    if (!is_clock || !is_evicted || get_le64(from + 48) != 0) {
        return PYR_ERR_CORRUPT;
    }
    producers->clock = clock;
    producers->evicted = evicted;
    producers->undo_start = producers->offset_end;
    return PYR_OK;
}

/* Decode one entry and add it to @row. */
static bool entry_decode(struct producer_row *row, int64_t offset_end, const uint8_t *from)
{
    ASSERT(row->count < PRODUCER_BATCHES_REMEMBERED);

    struct producer_entry entry = {.offset_first = (int64_t)get_le64(from),
                                   .offset_end = (int64_t)get_le64(from + 8),
                                   .sequence_first = (int32_t)get_le32(from + 16),
                                   .sequence_count = (int32_t)get_le32(from + 20),
                                   .refusal = from[24],
                                   .record_offset = {(int64_t)get_le64(from + 32)}};
    if (entry.offset_first < 0 || entry.offset_end <= entry.offset_first ||
        entry.offset_end > offset_end || entry.sequence_first < 0 || entry.sequence_count < 1 ||
        entry.record_offset.value < 0 || entry.record_offset.value > entry.offset_first ||
        get_le64(from + 24) > REFUSAL_MAX) {
        return false;
    }
    if (row->count > 0) {
        const struct producer_entry *before = &row->entries[row->count - 1];
        int32_t next = sequence_after(before->sequence_first, before->sequence_count);
        if (entry.offset_first < before->offset_end || entry.sequence_first != next) { /* PRD-2 */
            return false;
        }
    }
    row->entries[row->count++] = entry;
    return true;
}

/* Decode one producer's state from the front of @data into element @index of the producer table.
 * Returns the bytes consumed, or 0 if the data is invalid. */
static size_t row_decode(struct producers *producers, int32_t index, struct bytes data)
{
    ASSERT(index < producers->row_count);
    if (data.count < STATE_ROW_BYTES) {
        return 0;
    }
    int64_t id = (int64_t)get_le64(data.data);
    int64_t stamp_ms = (int64_t)get_le64(data.data + 8);
    int16_t epoch = (int16_t)get_le16(data.data + 16);
    size_t count = get_le16(data.data + 18);
    size_t bytes = STATE_ROW_BYTES + count * STATE_ENTRY_BYTES;
    if (id < 0 || row_find(producers, id) != PRODUCER_NO_ROW || stamp_ms < -1 ||
        stamp_ms > producers->clock.stamp_ms || epoch < 0 || count < 1 ||
        count > PRODUCER_BATCHES_REMEMBERED || bytes > data.count ||
        get_le32(data.data + 20) != 0) {
        return 0;
    }
    struct producer_row *row = &producers->rows[index];
    row_assign(producers, index, id);
    row->stamp_ms = stamp_ms;
    row->epoch = epoch;
    for (size_t entry = 0; entry < count; entry++) {
        const uint8_t *from = data.data + STATE_ROW_BYTES + entry * STATE_ENTRY_BYTES;
        if (!entry_decode(row, producers->offset_end, from)) {
            return 0;
        }
    }
    row->next_slot = (uint8_t)(row->count % PRODUCER_BATCHES_REMEMBERED);
    ASSERT(row->count == count);
    return bytes;
}

static enum pyr_err table_decode(struct producers *producers, struct bytes data)
{
    if (data.count < STATE_HEADER_BYTES) {
        return PYR_ERR_CORRUPT;
    }
    TRY(header_decode(producers, data.data));
    int32_t count = (int32_t)get_le32(data.data + 4);
    data = bytes_after(data, STATE_HEADER_BYTES);
    for (int32_t row = 0; row < count; row++) {
        size_t bytes = row_decode(producers, row, data);
        if (bytes == 0) {
            return PYR_ERR_CORRUPT;
        }
        data = bytes_after(data, bytes);
    }
    return data.count == 0 ? PYR_OK : PYR_ERR_CORRUPT;
}

enum pyr_err producers_decode(struct producers *producers, struct bytes data)
{
    producers_reset(producers, 0);
    enum pyr_err err = table_decode(producers, data);
    if (err != PYR_OK) {
        producers_reset(producers, 0);
    }
    return err;
}
