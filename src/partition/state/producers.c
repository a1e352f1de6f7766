/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each producer has one entry in a chained hash table. Adding a producer scans all entries to find
 * the least recently used one. New producers are rare and the table is bounded, so this is cheap.
 */
#include "partition/state/producers.h"

#include "base/mutant.h"
#include "partition/state/producers_internal.h"

/* A sequence number at most this far behind the expected one is PRODUCER_OLD. Sequence numbers
 * wrap, so any other mismatch is PRODUCER_GAP. */
#define SEQUENCES_BEHIND_MAX (INT32_MAX / 2)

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

void producers_assign_row(struct producers *producers, int32_t row, int64_t id)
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

const struct producer_row *producers_find(const struct producers *producers, int64_t id)
{
    int32_t row = row_find(producers, id);
    ASSERT(row == PRODUCER_NO_ROW || producers->rows);
    return row == PRODUCER_NO_ROW ? NULL : &producers->rows[row];
}

int32_t producers_last_sequence(const struct producer_row *row)
{
    if (row->count == 0) {
        return -1;
    }
    return sequence_after(entry_newest(row)->sequence_first, entry_newest(row)->sequence_count - 1);
}

/* Return the row with the oldest open transaction of any producer but @except_id. */
static int32_t row_oldest_open(const struct producers *producers, int64_t except_id)
{
    int32_t oldest = PRODUCER_NO_ROW;
    int64_t first = INT64_MAX;
    for (int32_t row = 0; row < producers->row_count; row++) {
        const struct producer_row *seen = &producers->rows[row];
        if (seen->txn.is_open && seen->id != except_id && seen->txn.first.raw < first) {
            oldest = row;
            first = seen->txn.first.raw;
        }
    }
    ASSERT(oldest != PRODUCER_NO_ROW);
    return oldest;
}

static bool is_pinned(const struct producer_row *row)
{
    return row->txn.is_open && !MUTANT(txn_open_evicted); /* PRD-9 */
}

static bool is_expired(const struct producers *producers, const struct producer_row *row)
{
    ASSERT(row->stamp_ms <= producers->clock.stamp_ms);
    return producers->expiry_ms > 0 && row->stamp_ms >= 0 &&
           producers->clock.stamp_ms - row->stamp_ms > producers->expiry_ms && !is_pinned(row);
}

/* Choose where in the producer table to store a new producer. Replace the least recently used
 * producer if it has expired or the table is full; otherwise use an empty entry. That producer is
 * always the first to expire, so no other needs checking. Open transactions are chosen last. */
static int32_t row_for_new_producer(const struct producers *producers)
{
    ASSERT(producers->row_count > 0);
    int32_t idle = PRODUCER_NO_ROW;
    int32_t empty = PRODUCER_NO_ROW;
    int64_t idle_end = INT64_MAX;
    for (int32_t row = 0; row < producers->row_count; row++) {
        const struct producer_row *seen = &producers->rows[row];
        int64_t end = is_pinned(seen) ? INT64_MAX - 1 : seen->offset_end;
        if (seen->id == PRODUCER_NO_ID) {
            empty = empty == PRODUCER_NO_ROW ? row : empty;
        } else if (end < idle_end) {
            idle = row;
            idle_end = end;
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
    producers->txns = (struct producer_txns){0};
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

/* Check that the table can take a new producer. */
static struct producer_response check_space(const struct producers *producers)
{
    if (producers->row_count == 0) {
        return (struct producer_response){.result = PRODUCER_FULL};
    }
    const struct producer_row *row = &producers->rows[row_for_new_producer(producers)];
    if (row->id != PRODUCER_NO_ID && !is_expired(producers, row) &&
        (row->offset_end > producers->committed || is_pinned(row))) {
        return (struct producer_response){.result = PRODUCER_FULL};
    }
    return (struct producer_response){.result = PRODUCER_ACCEPTED};
}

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
    /* The producer's first batch may have failed only because the coordinator was unavailable. */
    bool may_be_forgotten = producers->txns.is_used && batch->id <= producers->txns.forgotten_id;
    if (batch->is_transactional && batch->sequence_first != 0 && !may_be_forgotten) {
        return (struct producer_response){.result = PRODUCER_UNKNOWN};
    }
    return check_space(producers);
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
    /* PRODUCER_OLD counts as success, but a transaction must not commit without this batch. */
    bool is_old = behind <= SEQUENCES_BEHIND_MAX && !batch->is_transactional;
    return (struct producer_response){.result = is_old ? PRODUCER_OLD : PRODUCER_GAP,
                                      .offset_end = newest->offset_end};
}

/* Validate the epoch and sequence of a batch whose producer has the state @row. */
static struct producer_response check_sequence(const struct producers *producers,
                                               const struct producer_row *row,
                                               const struct batch_sequence *batch)
{
    /* An expired producer may start at any sequence number, like an unknown one. But a strict or
     * transactional batch is still checked against the stored epoch and sequence. */
    if (is_expired(producers, row) && !batch->is_strict && !batch->is_transactional) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    if (batch->epoch == row->epoch && row->count > 0) {
        return check_known(row, batch);
    }
    if (batch->epoch >= row->epoch && batch->sequence_first == 0) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    /* A leader's own marker for a producer that it did not know says nothing about sequences. */
    if (batch->is_transactional && batch->epoch == row->epoch && row->txn.coordinator_epoch < 0) {
        return check_unknown(producers, batch);
    }
    if (batch->is_transactional && batch->epoch == row->epoch) { /* The log has only a marker. */
        return (struct producer_response){.result = PRODUCER_UNKNOWN,
                                          .offset_end = row->offset_end};
    }
    return (struct producer_response){.result = batch->epoch < row->epoch ? PRODUCER_FENCED
                                                                          : PRODUCER_GAP,
                                      .offset_end = row->offset_end};
}

/* Validate @batch against the transaction of its producer, whose @row may be NULL. */
static enum producer_result check_txn(const struct producers *producers,
                                      const struct producer_row *row,
                                      const struct batch_sequence *batch)
{
    bool is_open = row && row->txn.is_open;
    if (!batch->is_transactional) {
        return is_open ? PRODUCER_WRONG_TXN : PRODUCER_ACCEPTED;
    }
    bool has_ended = row && batch->txn_number > 0 && batch->txn_number <= row->txn.number;
    if (has_ended && !MUTANT(txn_void_ignored)) { /* PRD-7 */
        return PRODUCER_WRONG_TXN;
    }
    /* That marker was truncated or evicted, so the transaction would be taken for a stale one. */
    if (batch->txn_dropped_number > (row ? row->txn.number : 0)) {
        return PRODUCER_WRONG_TXN;
    }
    if (is_open && batch->epoch == row->epoch) {
        return PRODUCER_ACCEPTED;
    }
    if (batch->txn_number <= 0 && !MUTANT(txn_unverified)) { /* PRD-7 */
        return PRODUCER_UNVERIFIED;
    }
    bool must_wait = is_open || producers->txns.open_count >= STATE_TRANSACTIONS_MAX;
    return must_wait ? PRODUCER_FULL : PRODUCER_ACCEPTED;
}

struct producer_response producers_check(const struct producers *producers,
                                         const struct batch_sequence *batch)
{
    /* batch_check_produced() ensures that the producer fields are all set. */
    ASSERT(batch->epoch >= 0);
    ASSERT(batch->sequence_first >= 0);

    const struct producer_row *row = producers_find(producers, batch->id);
    struct producer_response response =
        row ? check_sequence(producers, row, batch) : check_unknown(producers, batch);
    enum producer_result result = check_txn(producers, row, batch);
    if (result == PRODUCER_ACCEPTED || response.result == PRODUCER_DUPLICATE ||
        response.result == PRODUCER_FENCED) {
        return response;
    }
    return (struct producer_response){.result = result, .offset_end = row ? row->offset_end : 0};
}

struct producer_response producers_check_marker(const struct producers *producers,
                                                const struct marker *marker)
{
    const struct producer_row *row = producers_find(producers, marker->producer_id);
    if (!row) {
        return check_space(producers);
    }
    struct producer_response response = {.offset_end = row->offset_end};
    bool is_fenced = marker->producer_epoch < row->epoch;
    if (marker->number > 0) {
        /* The coordinator epoch does not matter: every coordinator sends the same outcome. */
        bool is_repeat = marker->number <= row->txn.number && !MUTANT(txn_marker_repeated);
        response.result =
            is_repeat || is_fenced ? PRODUCER_DUPLICATE : PRODUCER_ACCEPTED; /* PRD-8 */
    } else if (is_fenced) {
        response.result = PRODUCER_FENCED;
    } else if (row->txn.is_used && marker->coordinator_epoch < row->txn.coordinator_epoch) {
        response.result = PRODUCER_OLD;
    }
    return response;
}

void producers_fill_marker(const struct producers *producers,
                           struct marker *marker,
                           struct offset_pair end)
{
    const struct producer_txns *txns = &producers->txns;
    const struct producer_row *row = producers_find(producers, marker->producer_id);
    bool is_open = row && row->txn.is_open;

    marker->first = is_open ? row->txn.first : (struct offset_pair){-1, {-1}};
    if (txns->open_count == (is_open ? 1 : 0)) {
        marker->stable = end;
    } else if (marker->first.raw == txns->oldest.raw) {
        marker->stable = producers->rows[row_oldest_open(producers, marker->producer_id)].txn.first;
    } else {
        marker->stable = txns->oldest;
    }
}

const struct producer_txns *producers_committed_txns(const struct producers *producers)
{
    if (!producers->txns.is_used || MUTANT(txn_stable_early)) {
        return &producers->txns;
    }
    if (producers->undo_start > producers->committed) {
        return NULL;
    }
    return producers->undo_count > 0 ? &producers->undos[producers->undo_first].txns
                                     : &producers->txns;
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
                                   .txns = producers->txns,
                                   .evicted = producers->evicted,
                                   .clock = producers->clock};
    if (row != PRODUCER_NO_ROW) {
        const struct producer_row *changed = &producers->rows[row];
        undo->id = changed->id;
        undo->stamp_ms = changed->stamp_ms;
        undo->epoch = changed->epoch;
        undo->count = changed->count;
        undo->next_slot = changed->next_slot;
        undo->row_end = changed->offset_end;
        undo->txn = changed->txn;
        undo->entry = changed->entries[changed->next_slot];
    }
    producers->undo_count++;
}

/* Note that the producer in @row uses transactions. */
static void txn_use(struct producers *producers, struct producer_row *row)
{
    if (!producers->txns.is_used) {
        producers->txns = (struct producer_txns){.is_used = true, .forgotten_id = PRODUCER_NO_ID};
    }
    if (!row->txn.is_used) {
        row->txn = (struct producer_txn){.is_used = true, .coordinator_epoch = -1};
    }
}

void producers_open_txn(struct producers *producers, struct producer_row *row)
{
    struct producer_txns *txns = &producers->txns;

    row->txn.is_open = true;
    txns->open_count++;
    if (txns->open_count == 1 || row->txn.first.raw < txns->oldest.raw) {
        txns->oldest = row->txn.first;
        txns->oldest_row = (int32_t)(row - producers->rows);
    }
}

static void txn_close(struct producers *producers, struct producer_row *row)
{
    struct producer_txns *txns = &producers->txns;
    if (!row->txn.is_open) {
        return;
    }
    row->txn.is_open = false;
    txns->open_count--;
    if (txns->open_count > 0 && row == &producers->rows[txns->oldest_row]) {
        txns->oldest_row = row_oldest_open(producers, PRODUCER_NO_ID);
        txns->oldest = producers->rows[txns->oldest_row].txn.first;
    }
}

/* Record the eviction of the producer in @row, unless it has expired. */
static void row_evict(struct producers *producers, struct producer_row *row)
{
    if (row->txn.is_used) {
        txn_close(producers, row); /* It is open only if the leader did not validate the batch. */
        producers->txns.forgotten_id = MAX(row->id, producers->txns.forgotten_id);
        row->txn = (struct producer_txn){0};
    }
    if (row->id == PRODUCER_NO_ID || is_expired(producers, row)) {
        return;
    }
    struct producer_evicted *evicted = &producers->evicted;
    evicted->id = MAX(row->id, evicted->id);
    /* This assignment never lowers evicted->offset_end: producers are evicted in the order of their
     * last writes, so this producer's last batch is newer than those of any evicted before. */
    evicted->offset_end = row->offset_end;
}

/* Find or add the row of producer @id, for a batch or marker that ends at @offset_end. */
static struct producer_row *row_advance(struct producers *producers,
                                        int64_t id,
                                        int16_t epoch,
                                        int64_t offset_end)
{
    int32_t index = row_find(producers, id);
    bool is_new = index == PRODUCER_NO_ROW;
    if (is_new) {
        index = row_for_new_producer(producers);
    }
    undo_push(producers, index, offset_end);

    struct producer_row *row = &producers->rows[index];
    if (is_new) {
        row_evict(producers, row);
        producers_assign_row(producers, index, id);
        row->count = 0;
    } else if (row->epoch != epoch || (is_expired(producers, row) && !row->txn.is_used)) {
        row->count = 0;
    }
    row->epoch = epoch;
    row->stamp_ms = producers->clock.stamp_ms;
    row->offset_end = offset_end;
    producers->offset_end = offset_end;
    return row;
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
    struct producer_row *row = row_advance(producers, batch->id, batch->epoch, batch->offset_end);
    if (row->count > 0) {
        const struct producer_entry *newest = entry_newest(row);
        int32_t next = sequence_after(newest->sequence_first, newest->sequence_count);
        row->count = batch->sequence_first == next ? row->count : 0; /* PRD-2 */
    }
    if (batch->is_transactional && !row->txn.is_open) {
        txn_use(producers, row);
        row->txn.first = (struct offset_pair){batch->offset_first, batch->record_offset};
        row->txn.start_ms = MAX(row->stamp_ms, 0);
        producers_open_txn(producers, row);
    }
    row->entries[row->next_slot] = (struct producer_entry){.offset_first = batch->offset_first,
                                                           .record_offset = batch->record_offset,
                                                           .offset_end = batch->offset_end,
                                                           .sequence_first = batch->sequence_first,
                                                           .sequence_count = batch->sequence_count,
                                                           .refusal = batch->refusal};
    row->next_slot = (uint8_t)((row->next_slot + 1) % PRODUCER_BATCHES_REMEMBERED);
    row->count = (uint8_t)MIN(row->count + 1, PRODUCER_BATCHES_REMEMBERED);
}

void producers_apply_marker(struct producers *producers,
                            const struct marker *marker,
                            int64_t offset_end)
{
    struct producer_row *row =
        row_advance(producers, marker->producer_id, marker->producer_epoch, offset_end);

    txn_use(producers, row);
    txn_close(producers, row);
    row->txn.number = MAX(marker->number, row->txn.number);
    row->txn.coordinator_epoch = marker->coordinator_epoch;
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
    producers->txns = undo->txns;
    producers->offset_end = undo->before;
    if (undo->row == PRODUCER_NO_ROW) {
        return;
    }
    struct producer_row *row = &producers->rows[undo->row];
    if (row->id != undo->id) {
        producers_assign_row(producers, undo->row, undo->id);
    }
    row->stamp_ms = undo->stamp_ms;
    row->epoch = undo->epoch;
    row->count = undo->count;
    row->offset_end = undo->row_end;
    row->txn = undo->txn;
    row->next_slot = undo->next_slot;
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

static bool txn_equal(const struct producer_txn *left, const struct producer_txn *right)
{
    return left->first.raw == right->first.raw &&
           left->first.record.value == right->first.record.value &&
           left->start_ms == right->start_ms && left->number == right->number &&
           left->coordinator_epoch == right->coordinator_epoch && left->is_used == right->is_used &&
           left->is_open == right->is_open;
}

static bool txns_equal(const struct producer_txns *left, const struct producer_txns *right)
{
    return left->is_used == right->is_used && left->forgotten_id == right->forgotten_id &&
           left->open_count == right->open_count &&
           (left->open_count == 0 || left->oldest.raw == right->oldest.raw);
}

static bool row_equal(const struct producer_row *left, const struct producer_row *right)
{
    bool is_equal = left->epoch == right->epoch && left->stamp_ms == right->stamp_ms &&
                    left->count == right->count && left->offset_end == right->offset_end &&
                    txn_equal(&left->txn, &right->txn);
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
                    txns_equal(&left->txns, &right->txns) && rows_used(left) == rows_used(right);
    for (int32_t row = 0; is_equal && row < left->row_count; row++) {
        const struct producer_row *mine = &left->rows[row];
        int32_t other = mine->id == PRODUCER_NO_ID ? row : row_find(right, mine->id);
        is_equal = mine->id == PRODUCER_NO_ID ||
                   (other != PRODUCER_NO_ROW && row_equal(mine, &right->rows[other]));
    }
    return is_equal;
}
