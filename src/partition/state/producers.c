/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/state/producers.h"

#include "base/mutant.h"
#include "partition/state/producers_internal.h"

/* A sequence number at most this far behind the expected one is PRODUCER_OLD. Sequence numbers
 * wrap, so any other mismatch is PRODUCER_GAP. */
#define SEQUENCES_BEHIND_MAX (INT32_MAX / 2)

/* -- Reading -- */

struct producer_row producers_find(const struct producers *producers, int64_t id)
{
    return producer_table_row(&producers->table, producer_table_find(&producers->table, id));
}

struct producer_row producers_oldest_open(const struct producers *producers)
{
    return producer_table_row(&producers->table, producer_table_oldest_open(&producers->table));
}

/* Return the @position-th oldest of the recent batches of the producer @row, which is at @index of
 * the table. */
static struct producer_entry entry_at(const struct producers *producers,
                                      uint32_t index,
                                      const struct producer_row *row,
                                      int position)
{
    return producer_table_entry(&producers->table, index, producer_slot(row, position));
}

int32_t producers_last_sequence(const struct producers *producers, int64_t id)
{
    uint32_t index = producer_table_find(&producers->table, id);
    const struct producer_row row = producer_table_row(&producers->table, index);
    if (row.count == 0) {
        return -1;
    }
    const struct producer_entry newest = entry_at(producers, index, &row, row.count - 1);
    return sequence_after(newest.sequence_first, newest.sequence_count - 1);
}

/* -- Setting up -- */

void producers_reset(struct producers *producers, int64_t offset_start)
{
    ASSERT(offset_start >= 0);

    producer_table_clear(&producers->table);
    producers->undo_first = 0;
    producers->undo_count = 0;
    producers->undo_start = offset_start;
    producers->expiry_end = 0;
    producers->gap_end = 0;
    producers->header = (struct producers_header){.offset_end = offset_start,
                                                  .evicted.id = PRODUCER_NO_ID,
                                                  .clock.stamp_ms = -1,
                                                  .account = ACCOUNT_PRODUCERS};
}

void producers_init(struct producers *producers, struct io *io, uint64_t seed, int64_t offset_start)
{
    *producers = (struct producers){.table = {.io = io, .seed = seed}, .committed = offset_start};
    producers_reset(producers, offset_start);
}

/* Return the @position-th oldest undo record. */
static struct producer_undo *undo_at(const struct producers *producers, uint32_t position)
{
    return &producers->undos[(producers->undo_first + position) % producers->undo_count_max];
}

void producers_move_undos(struct producers *producers,
                          struct producer_undo *undos,
                          uint32_t undo_count)
{
    ASSERT(undo_count >= producers->undo_count);
    ASSERT(undos != producers->undos || undo_count == 0);

    for (uint32_t index = 0; index < producers->undo_count; index++) {
        undos[index] = *undo_at(producers, index);
    }
    producers->undos = undos;
    producers->undo_count_max = undo_count;
    producers->undo_first = 0;
}

/* -- Validation -- */

/* Validate a batch whose producer is not in the producer table. */
static struct producer_response check_unknown(const struct producers *producers,
                                              const struct batch_sequence *batch)
{
    const struct producer_evicted *evicted = &producers->header.evicted;
    bool may_repeat = batch->id <= evicted->id && batch->resume_position < evicted->offset_end;
    bool may_overtake = batch->sequence_first != 0 && batch->resume_position <= 0 &&
                        !MUTANT(producer_begins_anywhere);
    if (batch->is_strict && (may_repeat || may_overtake)) { /* PRD-5, PRD-6 */
        return (struct producer_response){.result = PRODUCER_UNKNOWN};
    }
    /* A new transactional producer must start at sequence 0. Otherwise its first batch is missing,
     * perhaps only because the coordinator was unavailable, and the producer will retry that
     * batch. */
    const struct producer_txns *txns = &producers->header.txns;
    bool may_be_forgotten = txns->is_used && batch->id <= txns->forgotten_id;
    if (batch->is_transactional && batch->sequence_first != 0 && !may_be_forgotten) {
        return (struct producer_response){.result = PRODUCER_UNKNOWN};
    }
    return (struct producer_response){.result = PRODUCER_ACCEPTED};
}

/* Return whether @batch is a retry of the batch @entry of the producer @row, as far as the producer
 * state can tell. It does not know their records. */
static bool is_retry_of(const struct producer_row *row,
                        const struct producer_entry *entry,
                        const struct batch_sequence *batch)
{
    bool has_same_count = entry->sequence_count == batch->sequence_count ||
                          batch->sequence_count == PRODUCER_ANY_COUNT;
    if (entry->sequence_first != batch->sequence_first || !has_same_count) {
        return false;
    }
    bool is_in_open_txn = row->txn.is_open && entry->offset_first >= row->txn.first.raw;
    return !batch->is_transactional || is_in_open_txn || MUTANT(txn_ended_repeated); /* PRD-11 */
}

/* Validate a batch in the current epoch of the producer @row, which is at @index. */
static struct producer_response check_known(const struct producers *producers,
                                            uint32_t index,
                                            const struct producer_row *row,
                                            const struct batch_sequence *batch)
{
    const struct producer_entry newest = entry_at(producers, index, row, row->count - 1);
    int32_t next = sequence_after(newest.sequence_first, newest.sequence_count);
    if (batch->sequence_first == next) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    for (int position = 0; position < row->count; position++) {
        const struct producer_entry entry = entry_at(producers, index, row, position);
        if (is_retry_of(row, &entry, batch)) { /* PRD-1 */
            return (struct producer_response){
                .result = MUTANT(retry_appended_again) ? PRODUCER_ACCEPTED : PRODUCER_DUPLICATE,
                .entry = entry,
                .offset_end = entry.offset_end};
        }
    }
    uint32_t behind = ((uint32_t)next - (uint32_t)batch->sequence_first) & SEQUENCE_MASK;
    ASSERT(behind > 0);
    if (behind > SEQUENCES_BEHIND_MAX) {
        return (struct producer_response){.result = PRODUCER_GAP, .offset_end = newest.offset_end};
    }
    /* A client treats PRODUCER_OLD as success, and would commit its transaction without the
     * batch. */
    return (struct producer_response){.result =
                                          batch->is_transactional ? PRODUCER_REUSED : PRODUCER_OLD,
                                      .offset_end = row->offset_end};
}

/* Validate the epoch and sequence of a batch whose producer @row is at @index. */
static struct producer_response check_sequence(const struct producers *producers,
                                               uint32_t index,
                                               const struct producer_row *row,
                                               const struct batch_sequence *batch)
{
    if (batch->epoch == row->epoch && row->count > 0) {
        return check_known(producers, index, row, batch);
    }
    if (batch->epoch >= row->epoch && batch->sequence_first == 0) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    /* For this producer epoch, the log has a transaction marker but no batches. A marker without a
     * coordinator epoch was written by the leader itself, for a producer that it did not know. So
     * treat the producer as unknown. */
    if (batch->is_transactional && batch->epoch == row->epoch && row->txn.coordinator_epoch < 0) {
        return check_unknown(producers, batch);
    }
    /* For this producer epoch, the log has only a transaction marker, and so knows no sequence
     * number. */
    if (batch->is_transactional && batch->epoch == row->epoch) {
        return (struct producer_response){.result = PRODUCER_UNKNOWN,
                                          .offset_end = row->offset_end};
    }
    return (struct producer_response){.result = batch->epoch < row->epoch ? PRODUCER_FENCED
                                                                          : PRODUCER_GAP,
                                      .offset_end = row->offset_end};
}

/* Validate @batch against the transaction of its producer @row. */
static enum producer_result check_txn(const struct producer_row *row,
                                      const struct batch_sequence *batch)
{
    bool is_open = row->txn.is_open;
    if (!batch->is_transactional) {
        return is_open ? PRODUCER_WRONG_TXN : PRODUCER_ACCEPTED;
    }
    bool has_ended = batch->txn_number > 0 && batch->txn_number <= row->txn.number;
    if (has_ended && !MUTANT(txn_void_ignored)) { /* PRD-7 */
        return PRODUCER_WRONG_TXN;
    }
    /* The marker of an earlier transaction of this producer is missing, because it was truncated or
     * forgotten. A transaction that began now would be mistaken for that earlier one. */
    if (batch->txn_dropped_number > row->txn.number) {
        return PRODUCER_WRONG_TXN;
    }
    if (is_open && batch->epoch == row->epoch) {
        return PRODUCER_ACCEPTED;
    }
    if (batch->txn_number <= 0 && !MUTANT(txn_unverified)) { /* PRD-7 */
        return PRODUCER_UNVERIFIED;
    }
    return is_open ? PRODUCER_UNVERIFIED : PRODUCER_ACCEPTED;
}

struct producer_response producers_check(const struct producers *producers,
                                         const struct batch_sequence *batch)
{
    /* batch_check_produced() ensures that the producer fields are all set. */
    ASSERT(batch->epoch >= 0);
    ASSERT(batch->sequence_first >= 0);

    uint32_t index = producer_table_find(&producers->table, batch->id);
    const struct producer_row row = producer_table_row(&producers->table, index);
    struct producer_response response = index != 0 ? check_sequence(producers, index, &row, batch)
                                                   : check_unknown(producers, batch);
    enum producer_result result = check_txn(&row, batch);
    if (result == PRODUCER_ACCEPTED || response.result == PRODUCER_DUPLICATE ||
        response.result == PRODUCER_REUSED || response.result == PRODUCER_FENCED) {
        return response;
    }
    return (struct producer_response){.result = result, .offset_end = row.offset_end};
}

struct producer_response producers_check_marker(const struct producers *producers,
                                                const struct marker *marker)
{
    const struct producer_row row = producers_find(producers, marker->producer_id);
    if (row.id == PRODUCER_NO_ID) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    struct producer_response response = {.offset_end = row.offset_end};
    bool is_fenced = marker->producer_epoch < row.epoch;
    if (marker->number > 0) {
        /* The marker identifies its transaction by number, so its coordinator epoch does not
         * matter: old and new coordinators send the same outcome for that transaction. */
        bool is_repeat = marker->number <= row.txn.number && !MUTANT(txn_marker_repeated);
        response.result =
            is_repeat || is_fenced ? PRODUCER_DUPLICATE : PRODUCER_ACCEPTED; /* PRD-8 */
    } else if (is_fenced) {
        response.result = PRODUCER_FENCED;
    } else if (row.txn.is_used && marker->coordinator_epoch < row.txn.coordinator_epoch) {
        response.result = PRODUCER_OLD;
    }
    return response;
}

void producers_fill_marker(const struct producers *producers,
                           struct marker *marker,
                           struct offset_pair end)
{
    const struct producer_table *table = &producers->table;
    uint32_t index = producer_table_find(table, marker->producer_id);
    const struct producer_row row = producer_table_row(table, index);
    uint32_t oldest = producer_table_oldest_open(table);

    if (oldest != 0 && oldest == index) {
        oldest = producer_table_newer(table, oldest);
    }
    marker->first = row.txn.is_open ? row.txn.first : (struct offset_pair){-1, {-1}};
    marker->stable = oldest != 0 ? producer_table_row(table, oldest).txn.first : end;
}

const struct producer_txns *producers_committed_txns(const struct producers *producers)
{
    if (!producers->header.txns.is_used || MUTANT(txn_stable_early)) {
        return &producers->header.txns;
    }
    if (producers->undo_start > producers->committed) {
        return nullptr;
    }
    return producers->undo_count > 0 ? &producers->undos[producers->undo_first].header.txns
                                     : &producers->header.txns;
}

bool producers_may_lack_markers(const struct producers *producers)
{
    if (producers->gap_end == 0) {
        return false;
    }
    const struct producer_txns *txns = producers_committed_txns(producers);
    return !txns || (txns->open_count > 0 && txns->oldest.raw < producers->gap_end);
}

/* -- Applying batches -- */

const struct producer_undo *producers_undo_after(const struct producers *producers, int64_t offset)
{
    uint32_t low = 0;
    uint32_t high = producers->undo_count;

    while (low < high) {
        uint32_t middle = low + ((high - low) / 2);
        if (undo_at(producers, middle)->offset_end > offset) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low < producers->undo_count ? undo_at(producers, low) : nullptr;
}

static void undo_drop_oldest(struct producers *producers)
{
    producers->undo_start = producers->undos[producers->undo_first].offset_end;
    producers->undo_first = (producers->undo_first + 1) % producers->undo_count_max;
    producers->undo_count--;
}

/* Begin to apply the batch that ends at @offset_end. Return its undo record, or NULL if the batch
 * is committed already. */
static struct producer_undo *begin_batch(struct producers *producers, int64_t offset_end)
{
    struct producer_undo *undo = nullptr;
    ASSERT(offset_end > producers->header.offset_end);

    if (offset_end <= producers->committed) {
        producers->undo_start = offset_end;
    } else {
        ASSERT(producers->undo_count_max > 0);
        if (producers->undo_count == producers->undo_count_max) {
            undo_drop_oldest(producers);
        }
        undo = undo_at(producers, producers->undo_count++);
        *undo = (struct producer_undo){.offset_end = offset_end,
                                       .header = producers->header,
                                       .id = PRODUCER_NO_ID};
    }
    producers->header.offset_end = offset_end;
    return undo;
}

/* Like begin_batch(), for a batch or a marker of the producer @id. @index is the producer's index
 * in the table, or 0 if it is new. Return the producer's state, updated with the epoch, the time
 * and the end offset of the batch. */
static struct producer_row begin_write(struct producers *producers,
                                       uint32_t index,
                                       int64_t id,
                                       int16_t epoch,
                                       int64_t offset_end,
                                       bool has_entry)
{
    const struct producer_table *table = &producers->table;
    struct producer_row row = producer_table_row(table, index);
    struct producer_undo *undo = begin_batch(producers, offset_end);

    if (undo) {
        undo->id = id;
        undo->row = row;
    }
    if (undo && index != 0) {
        undo->older_id = producer_table_older_id(table, index);
        undo->has_entry = has_entry;
        undo->entry = producer_table_entry(table, index, row.next_slot);
    }
    if (index == 0) {
        row.account = producers->header.account;
    }
    row.id = id;
    if (row.epoch != epoch) {
        row.count = 0;
    }
    row.epoch = epoch;
    row.stamp_s = producer_stamp_of(producers->header.clock.stamp_ms);
    row.offset_end = offset_end;
    return row;
}

/* Note that the producer in @row uses transactions. */
static void txn_use(struct producer_txns *txns, struct producer_row *row)
{
    if (!txns->is_used) {
        *txns = (struct producer_txns){.is_used = true, .forgotten_id = PRODUCER_NO_ID};
    }
    if (!row->txn.is_used) {
        row->txn = (struct producer_txn){.is_used = true, .coordinator_epoch = -1};
    }
}

void producers_update_oldest(struct producers *producers)
{
    producers->header.txns.oldest = producers_oldest_open(producers).txn.first;
}

bool producers_append(struct producers *producers, const struct batch_sequence *batch)
{
    struct producers_header *header = &producers->header;
    ASSERT(batch->epoch >= 0);
    ASSERT(batch->sequence_count > 0);
    ASSERT(batch->offset_first >= header->offset_end);
    ASSERT(batch->offset_end > batch->offset_first);

    if (MUTANT(producers_not_rebuilt) && batch->offset_end <= producers->committed) {
        return true;
    }
    uint32_t index = producer_table_find(&producers->table, batch->id);
    struct producer_row row =
        begin_write(producers, index, batch->id, batch->epoch, batch->offset_end, true);
    if (row.count > 0) {
        const struct producer_entry newest = entry_at(producers, index, &row, row.count - 1);
        int32_t next = sequence_after(newest.sequence_first, newest.sequence_count);
        if (batch->sequence_first != next) { /* PRD-2 */
            row.count = 0;
        }
    }
    /* Open transactions are queued by their first offset, so a producer that has one keeps its
     * place. Any other producer moves to the end of its queue. */
    int64_t older_id =
        row.txn.is_open ? producer_table_older_id(&producers->table, index) : PRODUCER_AFTER_ALL;
    if (batch->is_transactional && !row.txn.is_open) {
        txn_use(&header->txns, &row);
        row.txn.first = (struct offset_pair){batch->offset_first, batch->record_offset};
        row.txn.start_ms = MAX(header->clock.stamp_ms, 0);
        row.txn.is_open = true;
        if (header->txns.open_count == 0) {
            header->txns.oldest = row.txn.first;
        }
        header->txns.open_count++;
    }
    const struct producer_entry entry = {.offset_first = batch->offset_first,
                                         .record_offset = batch->record_offset,
                                         .offset_end = batch->offset_end,
                                         .sequence_first = batch->sequence_first,
                                         .sequence_count = batch->sequence_count,
                                         .refusal = batch->refusal};
    uint8_t slot = row.next_slot;
    row.next_slot = (uint8_t)((slot + 1) % PRODUCER_BATCHES_REMEMBERED);
    row.count = (uint8_t)MIN(row.count + 1, PRODUCER_BATCHES_REMEMBERED);
    if (producer_lacks_account(&row)) {
        row.account = header->account;
    }
    return producer_table_put(&producers->table, &row, &entry, slot, older_id);
}

/* Close the transactions that seem open, but whose batches all lie below @stable, the last stable
 * offset that a later marker has recorded. They must have ended, so their own markers were among
 * corrupt batches. Returns false if out of memory. */
static bool close_ended_in_gap(struct producers *producers, int64_t stable)
{
    struct producer_table *table = &producers->table;
    bool has_closed = false;

    for (uint32_t index = producer_table_oldest_open(table); index != 0;) {
        struct producer_row row = producer_table_row(table, index);
        if (!producers_may_lack_marker(producers, &row)) {
            break;
        }
        if (row.offset_end > stable) {
            index = producer_table_newer(table, index);
            continue;
        }
        row.txn.is_open = false;
        producers->header.txns.open_count--;
        if (!producer_table_put(table, &row, nullptr, 0, PRODUCER_AFTER_ALL)) {
            return false;
        }
        has_closed = true;
        index = producer_table_oldest_open(table);
    }
    if (has_closed) {
        /* These producers have not written just now, so they do not belong at the queue's end. */
        producer_table_sort(table);
    }
    return true;
}

bool producers_apply_marker(struct producers *producers,
                            const struct marker *marker,
                            int64_t offset_end)
{
    uint32_t index = producer_table_find(&producers->table, marker->producer_id);
    struct producer_row row = begin_write(producers, index, marker->producer_id,
                                          marker->producer_epoch, offset_end, false);

    txn_use(&producers->header.txns, &row);
    if (row.txn.is_open) {
        producers->header.txns.open_count--;
    }
    row.txn.is_open = false;
    row.txn.number = MAX(marker->number, row.txn.number);
    row.txn.coordinator_epoch = marker->coordinator_epoch;
    if (!producer_table_put(&producers->table, &row, nullptr, 0, PRODUCER_AFTER_ALL)) {
        return false;
    }
    /* If corrupt batches were skipped, this marker's last stable offset can reveal that other
     * producers' transactions have ended. Close those only if the marker is committed, because a
     * truncation could not reopen them. */
    bool is_committed = offset_end <= producers->committed;
    if (producers->gap_end > 0 && is_committed &&
        !close_ended_in_gap(producers, marker->stable.raw)) {
        return false;
    }
    producers_update_oldest(producers);
    return true;
}

void producers_apply_clock(struct producers *producers, int64_t stamp_ms, int64_t offset_end)
{
    ASSERT(stamp_ms >= 0);

    (void)begin_batch(producers, offset_end);
    if (stamp_ms > producers->header.clock.stamp_ms) {
        producers->header.clock = (struct producer_clock){stamp_ms, offset_end};
    }
}

void producers_apply_account(struct producers *producers, uint64_t account, int64_t offset_end)
{
    (void)begin_batch(producers, offset_end);
    producers->header.account = account;
}

void producers_note_forgotten(struct producers_header *header, const struct producer_row *row)
{
    if (row->txn.is_used) {
        header->txns.forgotten_id = MAX(row->id, header->txns.forgotten_id);
    }
    if (header->clock.stamp_ms - producer_stamp_ms(row) < PRODUCER_EXPIRY_MS) { /* PRD-5 */
        header->evicted.id = MAX(row->id, header->evicted.id);
        header->evicted.offset_end = MAX(row->offset_end, header->evicted.offset_end);
    }
}

/* Forget the producers of the memory account @account that last wrote before @limit_ms. Producers
 * with an open transaction are not in the account's queue, so they stay (PRD-9). */
static void expire_account(struct producers *producers, uint64_t account, int64_t limit_ms)
{
    struct producer_table *table = &producers->table;

    for (;;) {
        uint32_t index = MUTANT(txn_open_evicted) ? producer_table_oldest_open(table)
                                                  : producer_table_oldest(table, account);
        const struct producer_row row = producer_table_row(table, index);
        if (index == 0 || producer_stamp_ms(&row) >= limit_ms) {
            return;
        }
        producers_note_forgotten(&producers->header, &row);
        producer_table_remove(table, index);
    }
}

void producers_apply_expiry(struct producers *producers,
                            uint64_t account,
                            int64_t limit_ms,
                            int64_t offset_end)
{
    (void)begin_batch(producers, offset_end);
    producers->expiry_end = offset_end;
    expire_account(producers, account, limit_ms);
    expire_account(producers, ACCOUNT_PRODUCERS, limit_ms);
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

static bool undo_apply(struct producers *producers, const struct producer_undo *undo)
{
    struct producer_table *table = &producers->table;
    ASSERT(undo->offset_end == producers->header.offset_end);
    ASSERT(undo->offset_end > producers->committed);

    producers->header = undo->header;
    if (undo->id == PRODUCER_NO_ID) {
        return true;
    }
    if (undo->row.id == PRODUCER_NO_ID) {
        producer_table_remove(table, producer_table_find(table, undo->id));
        return true;
    }
    return producer_table_put(table, &undo->row, undo->has_entry ? &undo->entry : nullptr,
                              undo->row.next_slot, undo->older_id);
}

bool producers_truncate(struct producers *producers, int64_t offset_end)
{
    ASSERT(offset_end >= producers->committed);

    if (offset_end < producers->undo_start || offset_end < producers->expiry_end) {
        return false;
    }
    while (producers->header.offset_end > offset_end) { /* PRD-3 */
        ASSERT(producers->undo_count > 0);
        if (!undo_apply(producers, undo_at(producers, --producers->undo_count))) {
            return false;
        }
    }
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

static bool header_equal(const struct producers_header *left, const struct producers_header *right)
{
    return left->offset_end == right->offset_end && left->account == right->account &&
           left->clock.stamp_ms == right->clock.stamp_ms &&
           left->clock.offset_end == right->clock.offset_end &&
           left->evicted.id == right->evicted.id &&
           left->evicted.offset_end == right->evicted.offset_end &&
           left->txns.is_used == right->txns.is_used &&
           left->txns.forgotten_id == right->txns.forgotten_id &&
           left->txns.open_count == right->txns.open_count &&
           left->txns.oldest.raw == right->txns.oldest.raw;
}

/* Return whether the producer at @index of @left has the same state in @right. Also returns true if
 * there is no producer at @index. */
static bool has_same_row(const struct producers *left,
                         uint32_t index,
                         const struct producers *right)
{
    const struct producer_row row = producer_table_row(&left->table, index);
    uint32_t other_index = producer_table_find(&right->table, row.id);
    const struct producer_row other = producer_table_row(&right->table, other_index);
    if (row.id == PRODUCER_NO_ID || other_index == 0) {
        return row.id == PRODUCER_NO_ID;
    }
    bool is_equal = row.epoch == other.epoch && row.stamp_s == other.stamp_s &&
                    row.account == other.account && row.count == other.count &&
                    row.offset_end == other.offset_end && txn_equal(&row.txn, &other.txn) &&
                    producer_table_older_id(&left->table, index) ==
                        producer_table_older_id(&right->table, other_index);
    for (int position = 0; is_equal && position < row.count; position++) {
        const struct producer_entry entry = entry_at(left, index, &row, position);
        const struct producer_entry other_entry = entry_at(right, other_index, &other, position);
        is_equal = entry_equal(&entry, &other_entry);
    }
    return is_equal;
}

bool producers_equal(const struct producers *left, const struct producers *right)
{
    bool is_equal = header_equal(&left->header, &right->header) &&
                    left->table.producer_count == right->table.producer_count;
    for (uint32_t index = 1; is_equal && index < left->table.cell_count; index++) {
        is_equal = has_same_row(left, index, right);
    }
    return is_equal;
}
