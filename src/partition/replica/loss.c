/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles damage that cannot be repaired, because the replica is the only copy of its log.
 *
 * The damaged batches stay where they are. Reads pass around them (segment/gap.h), and repair.c
 * keeps checking whether they are readable again. The loss goes through these states:
 *
 *   MEASURING  jobs read the damaged segment, and count the records in its gaps
 *   FOUND      the node reports the loss, until an operator or a setting accepts it
 *   ACCEPTED   the segment is closed, and a snapshot and a checkpoint are made to cover it
 *   DROPPING   compaction rewrites the segment without its gaps (cleanup/compaction.c)
 *
 * A loss of no records is accepted at once. Either only internal entries are damaged, or the page
 * cache still has what the disk has lost. Nothing here survives a restart: the damage is then found
 * again, unless the new segment is already in place.
 *
 * Invariants:
 *   LOS-1  a segment is rewritten only if that drops no more records than were accepted
 *   LOS-2  the marker of an aborted transaction is never dropped while its batches remain
 */
#include <inttypes.h>

#include "base/time_units.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"

enum { MEASURE_READ_BYTES = 256 * KIB, MEASURE_STEP_BYTES = 8 * MIB };

#define LOSS_POLL_NS (100 * NS_PER_MS)

enum loss_state { LOSS_MEASURING, LOSS_FOUND, LOSS_ACCEPTED, LOSS_DROPPING };

struct replica_loss {
    struct io_job job;
    struct replica *replica;
    enum loss_state state;
    bool is_running;
    int64_t offset;     /* A damaged offset, which identifies the segment. */
    int64_t offset_end; /* How far the segment has been measured. */
    struct record_offset start;
    struct segment_loss found;
    struct segment_drop drop; /* While DROPPING. */
    struct segment_view view;
    struct bytes_mut buffer;
    struct pyr_error error; /* Why the last measurement or rewrite has failed. */
    uint64_t due_ns;
};

/* -- Measuring -- */

/* Advance past some batches or one gap, and add their size to *@bytes. */
static enum pyr_err measure_next(struct replica_loss *loss, uint64_t *bytes)
{
    const struct segment_read want = {.offset = loss->offset_end,
                                      .offset_end = INT64_MAX,
                                      .bytes_max = MEASURE_READ_BYTES};
    struct segment_run run = {0};
    struct segment_gap gap;

    enum pyr_err err = segment_view_read_into(&loss->view, want, &loss->buffer, &run, &loss->error);
    if (err == PYR_OK) {
        segment_handle_release(run.handle);
        loss->offset_end = run.offset_next;
        *bytes += run.data.count;
        return PYR_OK;
    }
    if (err != PYR_ERR_CORRUPT) {
        return err;
    }
    TRY(segment_gap_find(&loss->view, loss->offset_end, &gap, &loss->error));
    segment_loss_add(&loss->found, &gap, loss->start);
    loss->offset_end = gap.offset_end;
    *bytes += gap.position_end - gap.position;
    return PYR_OK;
}

static void measure_run(struct io_job *job)
{
    struct replica_loss *loss = job->ctx;
    enum pyr_err err = PYR_OK;

    for (uint64_t bytes = 0; err == PYR_OK && bytes < MEASURE_STEP_BYTES &&
                             loss->offset_end < loss->view.info.end.offset;) {
        err = measure_next(loss, &bytes);
    }
    loss->error.code = err;
}

static void measure_done(struct io_job *job)
{
    struct replica_loss *loss = job->ctx;

    loss->is_running = false;
    loss->replica->reads--;
    replica_schedule(loss->replica);
}

static void measure_continue(struct replica_loss *loss)
{
    ASSERT(loss->view.segment);

    loss->is_running = true;
    loss->replica->reads++;
    loss->job = (struct io_job){.run = measure_run, .done = measure_done, .ctx = loss};
    io_job_start(loss->replica->partition->shard->loop, &loss->job);
}

static void measure_end(struct replica_loss *loss)
{
    struct partition *partition = loss->replica->partition;

    if (loss->view.segment) {
        segment_log_view_release(partition->segments, &loss->view);
    }
    io_free(partition->shard->io, loss->buffer.data);
    loss->buffer = (struct bytes_mut){0};
}

void loss_free(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    if (!loss) {
        return;
    }
    ASSERT(!loss->is_running);

    measure_end(loss);
    cleaned_request_drop(replica->partition, NULL);
    io_free(replica->partition->shard->io, loss);
    replica->loss = NULL;
}

void loss_on_damage(struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;
    const struct replica_loss *known = replica->loss;
    ASSERT(!loss_is_busy(replica));

    if (known && known->error.code == PYR_OK && known->offset == offset &&
        known->start.value == partition->record_start.value) {
        repair_record_failure(replica);
        return;
    }
    loss_free(replica);
    struct replica_loss *loss =
        io_alloc(partition->shard->io, sizeof *loss, _Alignof(struct replica_loss));
    if (!loss) {
        return; /* The repair tries again. */
    }
    replica->loss = loss;
    *loss = (struct replica_loss){.replica = replica,
                                  .offset = offset,
                                  .start = partition->record_start};
    if (segment_log_view_retained(partition->segments, offset, &loss->view, NULL) != PYR_OK) {
        loss_free(replica);
        return;
    }
    loss->offset_end = loss->view.info.identity.offset_base;
    measure_continue(loss);
}

static void measure_step(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;

    if (loss->error.code == PYR_OK && loss->offset_end < loss->view.info.end.offset) {
        measure_continue(loss);
        return;
    }
    measure_end(loss);
    loss->state = LOSS_FOUND;
    if (loss->error.code == PYR_OK && loss->found.record_count == 0) {
        loss->state = LOSS_ACCEPTED;
    } else {
        repair_record_failure(replica);
    }
}

/* -- Accepting -- */

const struct segment_loss *replica_loss(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;

    if (!loss || loss->state == LOSS_MEASURING || loss->error.code != PYR_OK) {
        return NULL;
    }
    return &loss->found;
}

enum pyr_err replica_check_loss(const struct replica *replica, struct pyr_error *reterr)
{
    const struct replica_loss *loss = replica->loss;
    const char *name = replica->partition->name;

    if (replica->damage < 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no damage is known in log '%s'", name);
    }
    if (!segment_log_is_only_copy(replica->partition->segments)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s' has other replicas, which repair its damage; start those that "
                       "are down",
                       name);
    }
    if (!loss || loss->state == LOSS_MEASURING || !replica->state.is_known) {
        return err_set(reterr, PYR_ERR_BUSY, "the damage in log '%s' is being examined", name);
    }
    if (loss->error.code != PYR_OK) {
        return err_set(reterr, PYR_ERR_FAILED, "cannot drop the damaged records of log '%s': %s",
                       name, loss->error.message);
    }
    if (loss->found.abort_count > 0 && replica->state.producers.header.txns.is_used) { /* LOS-2 */
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "the damage in log '%s' may include the marker of an aborted transaction, "
                       "whose records would become visible; restore the topic from a backup, or "
                       "run 'pyralog topic trim --before=%" PRId64 " %s'",
                       name, loss->found.end.value, name);
    }
    return PYR_OK;
}

enum pyr_err replica_accept_loss(struct replica *replica, struct pyr_error *reterr)
{
    TRY(replica_check_loss(replica, reterr));
    if (replica->loss->state != LOSS_FOUND) {
        return PYR_OK;
    }
    if (replica->repair) {
        return err_set(reterr, PYR_ERR_BUSY, "the damage in log '%s' is being examined",
                       replica->partition->name);
    }
    replica->loss->state = LOSS_ACCEPTED;
    replica_schedule(replica);
    return PYR_OK;
}

/* -- Dropping -- */

/* Make a newer segment follow the damaged one, which ends at @end. The batch that does so also
 * records the loss in the log. */
static void append_gap_record(struct replica *replica, int64_t end)
{
    const struct replica_loss *loss = replica->loss;
    struct partition *partition = replica->partition;
    const struct control control = {.type = CONTROL_GAP,
                                    .as.gap = {.offset_first = loss->offset,
                                               .offset_end = end,
                                               .epoch = partition->epoch_last}};

    if (partition->offset_end == end && replica_can_propose(replica)) {
        (void)!propose_new_control(replica, &control, &(struct replica_proposal){0}, NULL);
    }
}

/* Work toward the conditions under which compaction may rewrite the damaged segment, and return
 * whether they hold. */
static bool prepare_drop(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct shard *shard = partition->shard;

    if (partition->works[WORK_APPEND] || !replica->state.is_known) {
        return false;
    }
    int64_t end = segment_log_close_at(partition->segments, replica->loss->offset);
    if (end == 0 || end > replica->state.conditions.committed) {
        return false;
    }
    if (partition->checkpoint.durable.segment < end) {
        append_gap_record(replica, end);
        if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE && partition->offset_committed > end) {
            shard_checkpoint_request(shard);
        }
        return false;
    }
    return replica_snapshot_covers(replica, end); /* CMP-4 */
}

static void request_drop(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;

    loss->drop = (struct segment_drop){loss->offset, loss->start, loss->found};
    loss->state = LOSS_DROPPING;
    cleaned_request_drop(replica->partition, &loss->drop);
}

void replica_on_drop(struct replica *replica, const struct pyr_error *error)
{
    struct replica_loss *loss = replica ? replica->loss : NULL;
    if (!loss || loss->state != LOSS_DROPPING) {
        return;
    }
    cleaned_request_drop(replica->partition, NULL);
    replica_schedule(replica);
    if (error) {
        loss->error = *error;
        loss->state = LOSS_FOUND; /* The next repair measures the segment again. */
        repair_record_failure(replica);
        return;
    }
    if (loss->found.record_count > 0) {
        replica->counts.losses++;
        replica->counts.last_loss = loss->found;
    }
    loss_free(replica);
    repair_on_rewrite(replica);
}

/* -- Stepping -- */

bool loss_is_busy(const struct replica *replica)
{
    return replica->loss && replica->loss->state != LOSS_FOUND;
}

void loss_step(struct replica *replica)
{
    struct replica_loss *loss = replica->loss;
    if (!loss || loss->is_running) {
        return;
    }
    struct segment_log *segments = replica->partition->segments;
    bool is_deleted = segment_log_segment_of(segments, loss->offset) > loss->offset;
    if (is_deleted || !segment_log_is_only_copy(segments)) {
        loss_free(replica); /* The next repair decides what remains to be done. */
        return;
    }
    if (loss->state == LOSS_MEASURING) {
        measure_step(replica);
    }
    if (loss->state == LOSS_ACCEPTED && prepare_drop(replica)) {
        request_drop(replica);
    }
    loss->due_ns = replica_now_ns(replica) + LOSS_POLL_NS;
}

uint64_t loss_due_ns(const struct replica *replica)
{
    const struct replica_loss *loss = replica->loss;

    return loss && loss->state == LOSS_ACCEPTED ? loss->due_ns : UINT64_MAX;
}
