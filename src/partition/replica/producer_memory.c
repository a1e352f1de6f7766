/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a log's producers within the memory budget (io/budget.h).
 *
 * Only the leader decides, and it writes its decisions to the log, so that all replicas hold the
 * same producers and charge the same accounts. An account (io/budget.h) tracks the memory of one
 * user. One kind of control batch names the account that pays for new producers from then on.
 * Another kind removes the idle producers of one account.
 *
 * A producer normally expires after PRODUCER_EXPIRY_MS. If its account is close to its share of the
 * budget, it expires after PRODUCER_RETRY_MS. The account that uses the most memory reaches its
 * share first. If early expiry does not free enough, the leader refuses the account's new producers
 * (PRD-10). The fixed memory charge for a replica covers a few producers, which are never refused:
 * even a user without free memory must be able to write tombstones to its key-value tables.
 */
#include "base/time_units.h"
#include "io/budget.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "record/control.h"

enum { PRODUCERS_INCLUDED = 16 };

/* -- Admission -- */

enum pyr_err replica_set_producer_account(struct replica *replica,
                                          int64_t id,
                                          uint64_t account,
                                          struct pyr_error *reterr)
{
    const struct producers *producers = &replica->state.producers;
    struct replica_proposal proposal;

    if (id < 0 || !replica->state.is_known || producers->header.account == account) {
        return PYR_OK;
    }
    const struct producer_row row = producers_find(producers, id);
    if (!producer_lacks_account(&row)) {
        return PYR_OK;
    }
    const struct control control = {.type = CONTROL_ACCOUNT, .as.account = account};
    return propose_new_control(replica, &control, &proposal, reterr);
}

/* Return whether the memory account @account may add a producer whose first batch has @sequence.
 * After a refusal, producers that do not start at sequence 0 are refused for a while too, because
 * the refused producer's second batch may still be in flight. If that batch were admitted, the
 * retry of the first would look like an old duplicate, and its records would be lost. */
static bool admit_new_producer(struct replica *replica, uint64_t account, int32_t sequence)
{
    uint64_t now_ns = replica_now_ns(replica);
    bool is_included = replica->state.producers.table.producer_count < PRODUCERS_INCLUDED;

    if (!is_included &&
        !budget_admits(replica->state.io, account, MEMORY_PRODUCERS, PRODUCER_BYTES_MAX)) {
        replica->refused_account = account;
        replica->refused_until_ns = now_ns + PRODUCER_PIPELINE_NS;
        return false;
    }
    return sequence == 0 || account != replica->refused_account ||
           now_ns >= replica->refused_until_ns;
}

bool replica_admit_batch(struct replica *replica, const struct batch_sequence *batch)
{
    const struct producers *producers = &replica->state.producers;
    struct io *io = replica->state.io;
    uint32_t index = producer_table_find(&producers->table, batch->id);
    const struct producer_row row = producer_table_row(&producers->table, index);
    uint64_t account = producer_lacks_account(&row) ? producers->header.account : row.account;

    if (index == 0) {
        return admit_new_producer(replica, account, batch->sequence_first);
    }
    if (row.next_slot < producer_table_slot_count(&producers->table, index) ||
        producers->table.producer_count == 1) {
        return true;
    }
    /* The producer needs more memory to remember this batch. Limit that too, because a producer's
     * state can grow to 16 times its initial size. */
    return budget_excess(io, account, MEMORY_PRODUCERS) <= budget_margin_bytes(io) &&
           budget_admits_margin(io, ACCOUNT_NODE, MEMORY_PRODUCERS, PRODUCER_BYTES_MAX);
}

/* Return whether the shared memory account, ACCOUNT_PRODUCERS, can pay for one more producer whose
 * own account cannot. */
static bool admit_to_shared_account(struct io *io)
{
    return budget_admits_margin(io, ACCOUNT_PRODUCERS, MEMORY_PRODUCERS, PRODUCER_BYTES_MAX);
}

/* The log must remember a transaction marker even if its producer wrote nothing to this log, in
 * order to reject late batches (PRD-7) and repeated markers (PRD-8). That takes memory. If the
 * budget of the producer's user is exhausted, charge a shared account instead, so that the
 * transaction can still end. */
bool replica_admit_marker(struct replica *replica, int64_t id, uint64_t *account)
{
    struct io *io = replica->state.io;

    if (*account == ACCOUNT_NODE) {
        *account = ACCOUNT_PRODUCERS;
    }
    if (producer_table_find(&replica->state.producers.table, id) != 0 ||
        budget_admits(io, *account, MEMORY_PRODUCERS, PRODUCER_BYTES_MAX)) {
        return true;
    }
    *account = ACCOUNT_PRODUCERS;
    return admit_to_shared_account(io);
}

/* -- Expiry -- */

static bool is_short_of_memory(struct io *io, uint64_t account)
{
    return budget_available(io, account, MEMORY_PRODUCERS) < budget_margin_bytes(io) ||
           (account == ACCOUNT_PRODUCERS && !admit_to_shared_account(io));
}

/* Return the cutoff for expiring one user's producers at @now_ms: those whose last write is older
 * expire. Returns 0 if none should expire yet. @oldest is the user's longest idle producer. Nothing
 * expires until @oldest is well overdue, so that one control batch removes many producers. */
static int64_t expiry_limit_ms(struct io *io, const struct producer_row *oldest, int64_t now_ms)
{
    int64_t idle_ms = now_ms - producer_stamp_ms(oldest);

    if (idle_ms > PRODUCER_RETRY_MS && is_short_of_memory(io, oldest->account)) {
        return now_ms - PRODUCER_RETRY_MS; /* PRD-10 */
    }
    return idle_ms > PRODUCER_EXPIRY_MS + PRODUCER_RETRY_MS ? now_ms - PRODUCER_EXPIRY_MS : 0;
}

/* Producers whose last write is before @limit_ms are about to expire. Return that cutoff, lowered
 * if necessary so that only about PRODUCER_EXPIRY_STEP producers expire at once. @index is the
 * longest idle producer. */
static int64_t cap_expiry_ms(const struct producer_table *table, uint32_t index, int64_t limit_ms)
{
    for (uint32_t count = 1; index != 0; count++, index = producer_table_newer(table, index)) {
        const struct producer_row row = producer_table_row(table, index);
        if (count == PRODUCER_EXPIRY_STEP || producer_stamp_ms(&row) >= limit_ms) {
            return MIN(producer_stamp_ms(&row) + 1, limit_ms);
        }
    }
    return limit_ms;
}

/* Append a control batch that expires idle producers for each memory account that has any. Return
 * when to check again. */
static int64_t expire_accounts(struct replica *replica, int64_t now_ms)
{
    const struct producer_table *table = &replica->state.producers.table;
    /* Round the time of the next check, so that all logs of an idle shard need only one wakeup. */
    int64_t soon_ms = now_ms - (now_ms % PRODUCER_CHECK_MS) + PRODUCER_CHECK_MS;
    int64_t due_ms = now_ms + PRODUCER_RETRY_MS;
    uint32_t next = producer_table_next_account(table, 0);

    while (next != 0) {
        uint32_t index = next;
        const struct producer_row oldest = producer_table_row(table, index);
        int64_t limit_ms = expiry_limit_ms(table->io, &oldest, now_ms);
        next = producer_table_next_account(table, index);
        due_ms = MIN(due_ms, MAX(producer_stamp_ms(&oldest) + PRODUCER_RETRY_MS, soon_ms));
        if (limit_ms == 0) {
            continue;
        }
        const struct producer_row following = producer_table_row(table, next);
        const struct control control = {
            .type = CONTROL_EXPIRY,
            .as.expiry = {oldest.account, cap_expiry_ms(table, index, limit_ms)}};
        struct replica_proposal proposal;
        if (propose_new_control(replica, &control, &proposal, nullptr) != PYR_OK) {
            return now_ms;
        }
        clock_note_idle(replica->partition, proposal.offset);
        shard_kick(replica->partition->shard);
        next = next != 0 ? producer_table_oldest(table, following.account) : 0;
        due_ms = control.as.expiry.limit_ms < limit_ms ? now_ms : MIN(due_ms, soon_ms);
    }
    return due_ms;
}

int64_t replica_producers_due_ms(const struct replica *replica)
{
    bool has_producers = replica && replica->state.producers.table.producer_count > 0;

    return has_producers && replica_can_propose(replica) ? replica->producers_due_ms : INT64_MAX;
}

void replica_expire_producers(struct replica *replica)
{
    if (replica_producers_due_ms(replica) == INT64_MAX) {
        return;
    }
    int64_t now_ms = partition_now_ms(replica->partition);
    if (now_ms >= replica->producers_due_ms) {
        replica->producers_due_ms = expire_accounts(replica, now_ms);
    }
}
