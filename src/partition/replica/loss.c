/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles damage that cannot be repaired, because no replica has an intact copy.
 *
 * The damaged batches stay where they are. A run of such batches is called a gap, and reads can
 * skip it (segment/gap.h). repair.c keeps checking whether they are readable again. Handling
 * the lost records goes through these states:
 *
 *   CLOSING    the damaged segment is closed to appends, and its index is checked
 *   MEASURING  jobs restore what the WAL still has, and count the rest (log/loss_scan.h)
 *   EVICTING   the local log is trimmed past the damaged records that the object store has
 *   FOUND      the node reports the loss, until it is accepted or restored from a backup
 *   FINALIZING the gaps block the state of a sole replica, so compaction puts lost batches in their
 *              place. The state is then built around those, and the handling starts over.
 *   STORING    a job adds a part of a large restore to a file; the state is then FOUND again
 *   ACCEPTED   a snapshot and a checkpoint are made to cover the segment
 *   DROPPING   compaction rewrites the segment without its gaps (cleanup/compaction.c)
 *
 * Normally an operator must accept the loss, which means to give up the records with `topic
 * accept-loss`. That is not needed if no record is lost, which is the case if only internal entries
 * are damaged, or if the WAL, the object store or the page cache had a copy. A segment that the WAL
 * has repaired completely is not rewritten. These states do not survive a restart: the damage is
 * then found again, unless the new segment is already in place.
 *
 * A sole replica finalizes without being asked, so that one bad sector is no outage. But if files
 * are missing it waits for the operator, who may still put them back.
 *
 * Every replica counts its own lost records, but only a sole replica goes on from FOUND. A cluster
 * first shrinks the partition to its leader (node/replica/salvage.h).
 *
 * A gap may hold the marker of a transaction. If the producer state knows that the transaction has
 * ended, compaction applies the outcome to its batches (segment/repair/lost_markers.h). But if the
 * state was rebuilt from the damaged log, and no later marker reveals the outcome, the transaction
 * seems open. It stays open, so that read-committed consumers stop before it, until the gap is
 * repaired or the loss is accepted. Accepting the loss aborts the transaction.
 *
 * Invariants:
 *   LOS-1  a segment is rewritten only if that drops no more records than were accepted, and
 *          none outside their range
 *   LOS-2  the marker of an aborted transaction is never dropped while its batches remain
 *   LOS-3  while a transaction may have ended in a gap, its producer appends nothing, because the
 *          next transaction would merge with it. No snapshot is saved or sent.
 *   LOS-7  a state is built only around final gaps. If other batches became readable again, the
 *          markers that were written meanwhile would not cover them.
 */
#include <inttypes.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/expiry_clock.h"
#include "partition/log/internal.h"
#include "partition/log/loss_scan.h"
#include "partition/replica/internal.h"
#include "partition/replica/tier.h"
#include "partition/replica/transactions.h"
#include "segment/repair/fill_file.h"

enum { MEASURE_STEP_BYTES = 8 * MIB };

#define LOSS_POLL_NS (100 * NS_PER_MS)

enum loss_state {
    LOSS_CLOSING,
    LOSS_MEASURING,
    LOSS_EVICTING,
    LOSS_FOUND,
    LOSS_FINALIZING,
    LOSS_STORING,
    LOSS_ACCEPTED,
    LOSS_DROPPING
};

struct replica_loss {
    struct io_job job;
    struct replica *replica;
    enum loss_state state;
    bool is_running;
    int64_t offset; /* A damaged offset, which identifies the segment. */
    struct loss_scan scan;
    /* The request to rewrite the corrupt segment without its lost records. It is valid from the
     * state LOSS_ACCEPTED on. */
    struct loss_drop drop;
    /* Batches from a backup, which the rewrite of the corrupt segment (`drop`) puts in place of the
     * lost ones. */
    struct bytes_mut copies;
    /* Why the last attempt to count the lost records, or to rewrite their segment, has failed. */
    struct pyr_error error;
    /* Every transaction with records in the corrupt segment has its marker below this offset; 0 if
     * that offset is not known yet. */
    int64_t markers_end;
    uint64_t due_ns;
    /* A large restore from a backup stores its earlier batches in a temporary file. This is their
     * size. The batches in `copies` follow them. */
    int64_t stored_bytes;
    struct pyr_error store_error;
};

static void free_copies(struct replica_loss *loss)
{
    struct io *io = loss->replica->partition->shard->io;

    budget_charge(io, ACCOUNT_NODE, MEMORY_SEGMENTS, -(int64_t)loss->copies.count);
    io_free(io, loss->copies.data);
    loss->copies = (struct bytes_mut){0};
}

void loss_free(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    if (!loss) {
        return;
    }
    ASSERT(!loss->is_running);

    loss_scan_end(replica->partition, &loss->scan);
    loss_request_drop(replica->partition, nullptr);
    free_copies(loss);
    io_free(replica->partition->shard->io, loss);
    replica->loss = nullptr;
}

bool loss_is_measured(const struct replica *replica, int64_t offset)
{
    const struct replica_loss *loss = replica->loss;
    const struct segment_damage *marks = segment_damage_at(replica->partition->segments, offset);

    if (!loss || loss->error.code != PYR_OK || loss->offset != offset || !marks) {
        return false;
    }
    /* A replica that has become the only one need not wait with a gap that holds no records. */
    bool must_wait = loss->scan.found.record_count > 0 || !replica_is_only_copy(replica);
    return must_wait && marks->is_measured &&
           loss->scan.start.value == replica->partition->record_start.value;
}

/* Report to the node how many records no replica can repair. An operator must decide whether to
 * give them up, so meanwhile move on to any other corruption in the log. */
static void announce_loss(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    const struct segment_loss *found = &loss->scan.found;
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, loss->offset);
    ASSERT(marks);

    loss->state = LOSS_FOUND;
    marks->loss = *found;
    marks->is_measured = true;
    /* With peers, all other damage must be found while they can still repair it. */
    bool is_margin = found->margin_count > 0 && found->margin_count == found->record_count &&
                     replica_is_only_copy(replica);
    if (is_margin && replica->damage_queue.check == LOG_CHECK_WANTED) {
        /* No record is known to be corrupt. Recovery only skipped these offsets as a precaution,
         * because part of the WAL was unreadable. That affects many logs at once, and is no reason
         * to scan all segments. */
        replica->damage_queue.check = LOG_CHECK_NONE;
    } else if (!is_margin && replica->damage_queue.check != LOG_CHECK_STARTED) {
        replica_check_log(replica);
    }
    repair_record_failure(replica);
    /* The report above calls back into the node, which may have given up the lost records at once
     * and so changed the state. */
    if (loss->state == LOSS_FOUND) {
        damage_queue_next(replica);
    }
}

void loss_on_damage(struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;
    ASSERT(!loss_is_busy(replica));

    if (loss_is_measured(replica, offset)) {
        announce_loss(replica);
        return;
    }
    loss_free(replica);
    struct replica_loss *loss =
        io_alloc(partition->shard->io, sizeof *loss, alignof(struct replica_loss));
    if (!loss) {
        return; /* Out of memory. The next repair attempt calls this function again. */
    }
    replica->loss = loss;
    loss->replica = replica;
    loss->offset = offset;
    replica_schedule(replica);
}

/* Allow the damaged segment to be rewritten, at the cost of dropping up to @record_count
 * records. */
static void accept_records(struct replica_loss *loss, int64_t record_count)
{
    ASSERT(loss->state == LOSS_MEASURING || loss->state == LOSS_FOUND);
    ASSERT(loss->state == LOSS_FOUND || record_count == 0); /* LOS-1: the loss has been reported. */
    ASSERT(record_count <= loss->scan.found.record_count);
    ASSERT(replica_is_only_copy(loss->replica));

    loss->drop =
        (struct loss_drop){.permission = {.offset = loss->offset,
                                          .start = loss->scan.start,
                                          .accepted = loss->scan.found,
                                          .copies = {loss->copies.data, loss->copies.count}}};
    loss->drop.permission.accepted.record_count = record_count;
    loss->state = LOSS_ACCEPTED;
    replica_schedule(loss->replica);
}

static void loss_job_done(struct io_job *job)
{
    struct replica_loss *loss = job->ctx;

    loss->is_running = false;
    loss->replica->reads--;
    replica_schedule(loss->replica);
}

static void loss_start_job(struct replica_loss *loss, void (*run)(struct io_job *job))
{
    loss->is_running = true;
    loss->replica->reads++;
    loss->job = (struct io_job){.run = run, .done = loss_job_done, .ctx = loss};
    io_job_start(loss->replica->partition->shard->loop, &loss->job);
}

/* -- Measuring -- */

static void measure_run(struct io_job *job)
{
    struct replica_loss *loss = job->ctx;

    loss->error.code = loss_scan_run(&loss->scan, MEASURE_STEP_BYTES, &loss->error);
}

/* The WAL has filled every gap of the segment with @marks, so check the segment instead of
 * rewriting it. A rewrite changes its batches, and the WAL could then repair no further damage. If
 * the check fails, as at a sector that does not heal, the next measurement ends in a rewrite. */
static void finish_restore(struct replica *replica, struct segment_damage *marks)
{
    marks->was_restored = true;
    marks->needs_check = true;
    marks->is_measured = false;
    marks->loss = (struct segment_loss){0};
    loss_free(replica);
    repair_on_rewrite(replica);
}

/* Return whether the segment of replica->loss keeps the sole @replica from building its state. */
static bool blocks_state(const struct replica *replica)
{
    const struct segment_log *segments = replica->partition->segments;

    return replica_is_only_copy(replica) && replica_state_is_blocked(replica) &&
           replica->state_damage >= 0 &&
           segment_log_segment_of(segments, replica->state_damage) ==
               segment_log_segment_of(segments, replica->loss->offset);
}

static void begin_finalizing(struct replica_loss *loss)
{
    loss->drop = (struct loss_drop){.permission = {.offset = loss->offset,
                                                   .start = loss->scan.start,
                                                   .accepted = loss->scan.found,
                                                   .keeps_gaps = true}};
    loss->state = LOSS_FINALIZING;
    replica_schedule(loss->replica);
}

static void measure_step(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;

    if (loss->error.code == PYR_OK && !loss_scan_is_done(&loss->scan)) {
        loss_start_job(loss, measure_run);
        return;
    }
    bool may_be_put_back =
        segment_is_reconstructed(&loss->scan.view.info) && loss->scan.found.record_count > 0;
    loss_scan_end(replica->partition, &loss->scan);
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, loss->offset);
    bool is_restored = loss->scan.is_damaged && !loss->scan.has_gaps;
    marks->is_measured = true;
    if (loss->error.code != PYR_OK) {
        announce_loss(replica);
    } else if (is_restored && !marks->was_restored) {
        finish_restore(replica, marks);
    } else if (loss->scan.is_damaged && blocks_state(replica) && !may_be_put_back) {
        begin_finalizing(loss);
        marks->loss = loss->scan.found;
        if (marks->loss.record_count > 0) {
            repair_record_failure(replica); /* The coordinators must hear of it at once (TXC-5). */
        }
    } else if (loss->scan.found.record_count == 0 && replica_is_only_copy(replica)) {
        marks->loss = loss->scan.found; /* An earlier count may have been higher. */
        accept_records(loss, 0);
    } else {
        loss->state = LOSS_EVICTING;
    }
}

/* If unrepairable local records also exist in the object store, advance the local log start past
 * them, so that they are read from there. Report any lost records that remain. */
static void evict_step(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    const struct segment_loss *found = &loss->scan.found;
    const struct partition *partition = replica->partition;

    if (partition->record_start.value > loss->scan.start.value) {
        loss->state = LOSS_CLOSING; /* The log start has moved, so count the lost records again. */
        return;
    }
    if (partition->options.is_tiered && !replica->state.is_known) {
        if (replica_state_is_blocked(replica)) {
            announce_loss(replica);
        }
        return;
    }
    const struct record_offset uploaded_end = replica_uploaded_end(replica);
    /* Only the leader trims, and that needs a snapshot. A follower goes back to its repairs. */
    bool can_trim = replica_may_drop_loss(replica) && !replica_loss_holds_transactions(replica);
    if (found->record_count > 0 && uploaded_end.value > found->first.value && can_trim) {
        replica_tier_evict(replica,
                           (struct record_offset){MIN(uploaded_end.value, found->end.value)});
        return;
    }
    announce_loss(replica);
}

/* -- Accepting -- */

const struct segment_loss *replica_loss(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;

    if (!loss || loss->state < LOSS_FOUND || loss->error.code != PYR_OK) {
        return nullptr;
    }
    return &loss->scan.found;
}

int64_t replica_last_loss_ms(const struct replica *replica)
{
    return replica->partition->loss_ms;
}

uint64_t replica_loss_generation(const struct replica *replica)
{
    return replica->counts.losses + replica->counts.installs;
}

void replica_forget_loss(struct replica *replica)
{
    if (replica->partition->loss_ms != 0) {
        replica->partition->loss_ms = 0;
        shard_checkpoint_request(replica->partition->shard);
    }
}

const struct segment_loss_ranges *replica_loss_ranges(const struct replica *replica)
{
    bool is_waiting = replica_loss(replica) && replica->loss->state == LOSS_FOUND;

    return is_waiting ? &replica->loss->scan.ranges : nullptr;
}

enum pyr_err replica_check_fill(const struct replica *replica, struct pyr_error *reterr)
{
    return loss_check_fill(replica->partition, replica->loss->offset, reterr);
}

enum pyr_err replica_check_loss(const struct replica *replica, struct pyr_error *reterr)
{
    const struct replica_loss *loss = replica->loss;
    const char *name = replica->partition->name;

    if (replica->damage < 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no damage is known in log '%s'", name);
    }
    if (replica->has_repair_failed && (!loss || !replica_is_only_copy(replica))) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "another replica of log '%s' may have the damaged records; start any node "
                       "that is down (with an empty data directory if its disk is lost), and retry "
                       "in a minute",
                       name);
    }
    if (!loss || loss->state < LOSS_FOUND) {
        return err_set(reterr, PYR_ERR_BUSY, "the damage in log '%s' is being examined", name);
    }
    if (loss->error.code != PYR_OK) {
        return err_set(reterr, PYR_ERR_CORRUPT, "cannot drop the damaged records of log '%s': %s",
                       name, loss->error.message);
    }
    bool has_other_work = replica->repair || replica->damage != loss->offset;
    if (!replica_is_only_copy(replica)) { /* The peers may still repair some other damage. */
        const struct segment_damage_summary all = replica_damage(replica);
        has_other_work |= replica->install || all.check_offset >= 0 || all.unmeasured_offset >= 0;
    }
    if (loss->state == LOSS_FOUND && has_other_work) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being checked for more damage", name);
    }
    return PYR_OK;
}

/* Return PYR_ERR_BUSY until @replica has its state. Finalize the gaps that block it. */
static enum pyr_err await_state(struct replica *replica, struct pyr_error *reterr)
{
    bool is_finalizing = loss_is_busy(replica) && replica->loss->drop.permission.keeps_gaps;

    if (replica->state.is_known && !is_finalizing) {
        return PYR_OK;
    }
    if (replica->loss->state == LOSS_FOUND && blocks_state(replica)) {
        begin_finalizing(replica->loss);
    }
    return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being salvaged", replica->partition->name);
}

enum pyr_err replica_accept_loss(struct replica *replica, struct pyr_error *reterr)
{
    TRY(replica_check_loss(replica, reterr));
    TRY(await_state(replica, reterr));
    if (replica->loss->state != LOSS_FOUND) {
        return PYR_OK;
    }
    accept_records(replica->loss, replica->loss->scan.found.record_count);
    return PYR_OK;
}

/* Check that @batches are intact batches of records, in the order of their offsets. */
static enum pyr_err check_copies(struct bytes batches, struct pyr_error *reterr)
{
    int64_t offset = 0;

    while (batches.count > 0) {
        struct batch_header header;
        if (batch_read_verified(batches, &header, nullptr) != PYR_OK ||
            header.base_offset < offset || batch_kind(&header) != BATCH_DATA ||
            header.record_count == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the copy of the batch after offset %" PRId64
                           " is damaged, out of order or without records",
                           offset);
        }
        offset = batch_offset_end(&header);
        batches = bytes_after(batches, header.bytes);
    }
    return PYR_OK;
}

static void store_copies_run(struct io_job *job)
{
    struct replica_loss *loss = job->ctx;
    const struct partition *partition = loss->replica->partition;
    const struct bytes batches = {loss->copies.data, loss->copies.count};
    char dir[PATH_BYTES_MAX];

    dir_path(partition->shard->dir, partition->name, dir);
    loss->store_error.code =
        fill_file_write(partition->shard->io, dir, loss->stored_bytes, batches, &loss->store_error);
}

static void finish_storing(struct replica_loss *loss)
{
    loss->stored_bytes += (int64_t)loss->copies.count;
    free_copies(loss);
    loss->error = loss->store_error;
    loss->state = LOSS_FOUND;
}

/* Check that @part, a set of batches from a backup, may be used to restore the lost records of
 * @replica. */
static enum pyr_err check_fill_part(const struct replica *replica,
                                    const struct fill_part *part,
                                    struct pyr_error *reterr)
{
    const struct replica_loss *loss = replica->loss;
    const struct partition *partition = replica->partition;

    TRY(replica_check_fill(replica, reterr));
    if (part->lost_max == 0 && producers_may_lack_markers(&replica->state.producers)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "the damage in log '%s' may include the outcome of a transaction, which a "
                       "backup cannot bring back; accept the loss, which aborts that transaction",
                       partition->name);
    }
    if (part->position < 0 || part->position > loss->stored_bytes) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the leader or the damage of log '%s' has changed during the fill; run the "
                       "command again",
                       partition->name);
    }
    return check_copies(part->batches, reterr);
}

enum pyr_err replica_fill_loss(struct replica *replica,
                               const struct fill_part *part,
                               struct pyr_error *reterr)
{
    const struct bytes batches = part->batches;
    struct replica_loss *loss = replica->loss;
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;

    TRY(replica_check_loss(replica, reterr));
    TRY(await_state(replica, reterr));
    if (loss->state != LOSS_FOUND) {
        return err_set(reterr, PYR_ERR_BUSY, "the damage in log '%s' is being examined",
                       partition->name);
    }
    TRY(check_fill_part(replica, part, reterr));
    if (batches.count > 0) {
        uint8_t *data = io_alloc_raw(io, batches.count, 1);
        if (!data) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory repairing log '%s'; retry",
                           partition->name);
        }
        budget_charge(io, ACCOUNT_NODE, MEMORY_SEGMENTS, (int64_t)batches.count);
        loss->copies = (struct bytes_mut){memcpy(data, batches.data, batches.count), batches.count};
    }
    loss->stored_bytes = part->position;
    if (part->has_more) {
        loss->state = LOSS_STORING;
        loss_start_job(loss, store_copies_run);
    } else {
        accept_records(loss, MIN(part->lost_max, loss->scan.found.record_count));
        loss->drop.permission.file_bytes = loss->stored_bytes;
    }
    return PYR_OK;
}

bool loss_is_accepted(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;

    return loss && loss->state == LOSS_ACCEPTED && loss->drop.permission.accepted.record_count > 0;
}

/* -- Transactions -- */

bool replica_loss_holds_transactions(const struct replica *replica)
{
    return producers_may_lack_markers(&replica->state.producers); /* LOS-3 */
}

bool replica_loss_may_abort(const struct replica *replica)
{
    const struct segment_loss found = replica_damage(replica).loss;

    return found.record_count > 0 && replica_may_have_transactions(replica) &&
           (found.abort_count > 0 || producers_may_lack_markers(&replica->state.producers));
}

enum pyr_err loss_check_producer(const struct replica *replica,
                                 int64_t producer_id,
                                 struct pyr_error *reterr)
{
    const struct producers *producers = &replica->state.producers;
    if (producers->gap_end == 0 || producer_id == PRODUCER_NO_ID) {
        return PYR_OK;
    }
    const struct producer_row row = producers_find(producers, producer_id);
    if (producers_may_lack_marker(producers, &row) &&
        !MUTANT(append_after_lost_marker)) { /* LOS-3 */
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': the outcome of the transaction of producer %" PRId64
                       " at offset %" PRId64 " may be among the damaged records; run 'pyralog why'",
                       replica->partition->name, producer_id, row.txn.first.record.value);
    }
    return PYR_OK;
}

/* Abort each transaction that appears to be open although its marker may be among the corrupt
 * batches. If an abort marker cannot be appended now, the next step tries again. */
static void abort_unmarked_transactions(struct replica *replica)
{
    const struct producers *producers = &replica->state.producers;
    struct producer_row row = producers_oldest_open(producers);

    while (producers_may_lack_marker(producers, &row)) {
        /* The transaction may really be open. Fence its producer, or the rest could commit. */
        const struct marker marker = {.producer_id = row.id,
                                      .producer_epoch = (int16_t)MIN(row.epoch + 1, INT16_MAX),
                                      .coordinator_epoch = row.txn.coordinator_epoch};
        struct replica_response response;
        if (replica_append_marker(replica, &marker, row.account, &response, nullptr) != PYR_OK) {
            return;
        }
        ASSERT(response.result == REPLICA_APPENDED); /* Neither epoch is below the producer's. */
        segment_txn_list_add(&replica->unreported_aborts, row.id);
        row = producers_oldest_open(producers);
    }
}

/* Abort the transactions whose markers may be lost. Return whether every transaction that begins
 * below the offset @end has ended, and the log has been flushed past its marker. */
static bool end_transactions(struct replica *replica, int64_t end)
{
    struct replica_loss *loss = replica->loss;
    const struct partition *partition = replica->partition;
    struct offset_pair stable;

    abort_unmarked_transactions(replica);
    if (loss->markers_end == 0 && replica_stable_offset(replica, &stable) && stable.raw >= end) {
        loss->markers_end = partition->offset_committed;
    }
    return loss->markers_end > 0 && partition->offset_written >= loss->markers_end;
}

/* -- Dropping -- */

/* Stop tracking the unrepairable records in replica->loss for now, and start to repair the
 * corruption at @offset instead. */
static void turn_to_damage(struct replica *replica, int64_t offset)
{
    loss_free(replica);
    replica->damage = offset;
    replica->repair_ns = 0;
    replica_schedule(replica);
}

/* If the damaged segment, which ends at @end, is the last one, append a control batch so that the
 * log rolls to a new segment. The batch also records the loss in the log. */
static void append_gap_record(struct replica *replica, int64_t end)
{
    const struct replica_loss *loss = replica->loss;
    struct partition *partition = replica->partition;
    const struct control control = {.type = CONTROL_GAP,
                                    .as.gap = {.offset_first = loss->offset,
                                               .offset_end = end,
                                               .epoch = partition->epoch_last}};

    if (partition->offset_end == end && replica_can_propose(replica)) {
        IGNORE_ERROR(propose_new_control(replica, &control, &(struct replica_proposal){0}, nullptr),
                     "the next step proposes it again");
    }
}

/* Return whether a newer segment follows the corrupt one, and a checkpoint describes that. Start
 * whichever is missing. */
static bool prepare_rewrite(struct replica *replica)
{
    int64_t end = replica->loss->scan.offset_end;

    if (end > replica->partition->offset_committed) {
        return false;
    }
    if (!loss_prepare_drop(replica->partition, end)) {
        append_gap_record(replica, end);
        return false;
    }
    return true;
}

/* Return whether compaction may drop the gaps now. That also needs a snapshot, and the segment's
 * transactions to have ended. Start whichever is missing. */
static bool prepare_drop(struct replica *replica)
{
    int64_t end = replica->loss->scan.offset_end;

    if (!replica->state.is_known || end > replica->state.conditions.committed ||
        !prepare_rewrite(replica)) {
        return false;
    }
    if (loss_is_accepted(replica) && replica_may_have_transactions(replica)) { /* LOS-2 */
        replica->loss->drop.permission.settles_transactions = true;
        if (!end_transactions(replica, end)) {
            return false;
        }
    }
    return replica->state.is_known && replica_snapshot_covers(replica, end); /* CMP-4 */
}

/* Build the state again, and count the lost records of the new segment. */
static void finish_finalizing(struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, loss->offset);

    if (marks) {
        *marks = (struct segment_damage){.has_gaps = true,
                                         .gap_offset = loss->offset,
                                         .loss = loss->scan.found};
    }
    replica_state_rebuild(replica);
    turn_to_damage(replica, loss->offset);
}

static void finish_drop(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    struct partition *partition = replica->partition;
    const struct segment_compact_report *report = &loss->drop.report;
    int64_t base = segment_log_segment_of(partition->segments, loss->offset);

    /* A transaction in this segment may have begun in an earlier one whose loss is not accepted
     * yet, or ended in a later one that no repair has examined. Handle that segment first. */
    bool is_earlier = report->offset_damaged >= 0 && report->offset_damaged < base;
    bool is_unexamined = report->offset_damaged >= loss->scan.offset_end &&
                         !segment_damage_has_gaps(partition->segments, report->offset_damaged);
    if (is_earlier || is_unexamined) {
        turn_to_damage(replica, report->offset_damaged);
        return;
    }
    if (loss->drop.error.code != PYR_OK) {
        free_copies(loss);
        loss->error = loss->drop.error;
        /* The next repair attempt counts the segment's lost records again. */
        loss->state = LOSS_FOUND;
        repair_record_failure(replica);
        return;
    }
    ASSERT(report->lost.record_count <= loss->drop.permission.accepted.record_count); /* LOS-1 */
    if (loss->drop.permission.keeps_gaps) {
        finish_finalizing(replica);
        return;
    }
    if (report->lost.record_count > 0) {
        replica->counts.losses++;
        replica->counts.last_loss = report->lost;
        replica->counts.last_txns = report->txns;
        segment_txn_list_join(&replica->counts.last_txns.aborted, &replica->unreported_aborts);
        replica->unreported_aborts = (struct segment_txn_list){0};
        partition->loss_ms = expiry_clock_now_ms(partition->shard->io);
        shard_checkpoint_request(partition->shard);
    }
    loss_free(replica);
    repair_on_rewrite(replica);
}

/* -- Stepping -- */

bool loss_is_busy(const struct replica *replica)
{
    return replica->loss && replica->loss->state != LOSS_FOUND;
}

bool loss_uses_files(const struct replica *replica)
{
    return loss_is_busy(replica) && replica->loss->state != LOSS_CLOSING;
}

bool replica_may_drop_loss(const struct replica *replica)
{
    return replica->consensus.role == CONSENSUS_LEADER || replica_is_only_copy(replica);
}

/* Return whether @replica can forget its loss, because that segment was deleted or repaired. */
static bool is_loss_obsolete(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;
    struct segment_log *segments = replica->partition->segments;

    /* The rewritten segment may already have replaced the corrupt one. */
    if (loss->state == LOSS_DROPPING) {
        return !segment_damage_at(segments, loss->offset);
    }
    return !segment_damage_has_gaps(segments, loss->offset);
}

static void start_rewrite(struct replica *replica)
{
    replica->loss->state = LOSS_DROPPING;
    loss_request_drop(replica->partition, &replica->loss->drop);
}

/* Start to drop the accepted loss, or turn to other damage that prevents a snapshot. */
static void accepted_step(struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;

    if (replica_state_is_blocked(replica) && replica->state_damage >= 0) {
        turn_to_damage(replica, replica->state_damage);
    } else if (!loss_is_accepted(replica) && replica_loss_holds_transactions(replica)) {
        /* This segment loses no records, but those of another one must be given up first. */
        turn_to_damage(replica, replica->state.producers.gap_end - 1);
    } else if (prepare_drop(replica)) {
        ASSERT(loss->markers_end > 0 || !loss->drop.permission.settles_transactions); /* LOS-2 */
        start_rewrite(replica);
    }
}

void loss_step(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    if (!loss || loss->is_running) {
        return;
    }
    if (loss->state == LOSS_DROPPING && loss->drop.is_done) {
        finish_drop(replica);
        return;
    }
    struct partition *partition = replica->partition;
    if (is_loss_obsolete(replica)) {
        loss_free(replica); /* The next repair attempt checks whether any corruption remains. */
        return;
    }
    if (loss->state == LOSS_STORING) {
        finish_storing(loss);
    }
    /* With a wrong index, intact batches would seem lost. */
    if (loss->state == LOSS_CLOSING && !mirror_is_checking(replica)) {
        enum pyr_err err = loss_scan_begin(partition, loss->offset, &loss->scan, nullptr);
        ASSERT(err == PYR_OK || err == PYR_ERR_BUSY); /* The segment exists, as it has gaps. */
        if (err == PYR_OK) {
            loss->state = LOSS_MEASURING;
        }
    }
    if (loss->state == LOSS_MEASURING) {
        measure_step(replica);
    }
    if (!replica->loss) {
        return; /* The WAL has repaired the segment. */
    }
    if (loss->state == LOSS_EVICTING) {
        evict_step(replica);
    }
    loss->due_ns = replica_now_ns(replica) + LOSS_POLL_NS;
    if (loss->state == LOSS_ACCEPTED) {
        accepted_step(replica);
    } else if (loss->state == LOSS_FINALIZING && prepare_rewrite(replica)) {
        start_rewrite(replica);
    }
}

uint64_t loss_due_ns(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;
    bool is_polling = loss && (loss->state == LOSS_CLOSING || loss->state == LOSS_EVICTING ||
                               loss->state == LOSS_FINALIZING || loss->state == LOSS_ACCEPTED);

    return is_polling ? loss->due_ns : UINT64_MAX;
}
