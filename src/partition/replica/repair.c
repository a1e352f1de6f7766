/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs damaged ranges of a replica's segments with data from its peers.
 *
 * A segment's sparse index stores digests: running checksums of the log up to each entry. When the
 * scrub (the background checksum scan), a read, compaction or replication finds a damaged offset, a
 * repair goes through four states:
 *
 *   SEEKING   a job scans for the damaged batch, as the scrub does
 *   FINDING   a job finds the index entries on either side of that batch
 *   ASKING    the range between them is requested from one peer after another (repair_fetch.c)
 *   WRITING   a job verifies the data against the digests and writes it (segment/repair/repair.h)
 *
 * The repair then scans again from the start of the range. That verifies the write and finds the
 * next damaged range, since one lost write often damages many.
 *
 * An I/O error counts as damage if the scan gets one too. Most disks heal a bad sector when it is
 * rewritten.
 *
 * The log stays available, except for reads of the damaged range. The digests prove a response
 * correct, so any peer may respond, regardless of epoch.
 *
 * If the damaged segment is compacted, or the peers have compacted the range, the original batches
 * are gone. The replica then replaces whole segments instead (install_segments.c). It also does so
 * if the segment is lost or its index is unreadable, or if the disk cannot write the range or read
 * it back.
 *
 * A peer that lacks a batch says so. The range is then put together from all replicas, including
 * this one. If they all lack the same batch, or if every peer refuses the copy, the repair goes
 * through the whole segment to repair what the digests can prove. It leaves the rest to loss.c.
 * From then on it only retries the first gap. A replica that is silent may have the batch, so it
 * prevents that conclusion, unless its replacement on the same node responds.
 *
 * A replica whose state the damage blocks first asks for a peer's snapshot.
 *
 * A replica repairs one range at a time. If no peer supplies the range, it retries later. If the
 * range begins before the log start offset, the peers may have deleted it, so whole segments are
 * replaced instead.
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#include "segment/repair/repair.h"

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "partition/replica/repair_internal.h"
#include "segment/mirror.h"
#include "segment/read.h"

enum {
    /* After a read finds corruption, scan this many bytes to locate it. This is more than any read
     * covers, so the scan includes all the data of the failed read. */
    SEEK_BYTES = 8 << 20,
    /* The page cache reads a group of pages (a folio) at once, and one bad sector fails them all.
     * So the bad sector can lie up to this many bytes before a read that failed. */
    FOLIO_BYTES_MAX = 2 << 20,
};

/* -- Jobs -- */

static enum pyr_err find_damaged_range(struct replica_repair *repair)
{
    struct segment_gap gap;

    if (!repair_lacks_hashes(repair)) {
        return segment_repair_find(&repair->view, repair->offset, repair->end, &repair->place,
                                   &repair->error);
    }
    TRY(segment_gap_find(&repair->view, repair->offset, &gap, &repair->error));
    repair->place =
        (struct segment_repair){.before.offset = gap.batch_offset, .after.offset = gap.offset_end};
    return PYR_OK;
}

static void repair_run(struct io_job *job)
{
    struct replica_repair *repair = job->ctx;
    ASSERT(repair->state != REPAIR_ASKING);
    ASSERT(!repair->is_done);

    if (repair->state == REPAIR_SEEKING) {
        segment_scrub_run(&repair->scrub);
    } else if (repair->state == REPAIR_FINDING) {
        repair->err = find_damaged_range(repair);
    } else {
        const struct bytes batches = {repair->space.data, repair->count};
        repair->err = segment_repair_write(&repair->view, &repair->place, batches, &repair->error);
    }
}

static void repair_done(struct io_job *job)
{
    struct replica_repair *repair = job->ctx;
    ASSERT(repair->replica->reads > 0);
    ASSERT(!repair->is_done);

    repair->is_done = true;
    repair->replica->reads--;
    replica_schedule(repair->replica);
}

void repair_start_job(struct replica_repair *repair, enum repair_state state)
{
    ASSERT(repair->replica->repair == repair);

    repair->state = state;
    repair->is_done = false;
    repair->replica->reads++;
    repair->job = (struct io_job){.run = repair_run, .done = repair_done, .ctx = repair};
    io_job_start(repair->replica->partition->shard->loop, &repair->job);
}

void repair_release_buffers(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct io *io = replica->partition->shard->io;

    if (repair->scrub.view.segment) {
        IGNORE_ERROR(segment_scrub_apply(&repair->scrub, replica->partition->segments, nullptr),
                     "the repair is ending");
    }
    segment_scrub_deinit(&repair->scrub, io);
    if (repair->view.segment) {
        segment_log_view_release(replica->partition->segments, &repair->view);
    }
    io_free(io, repair->space.data);
    io_free(io, repair);
    replica->repair = nullptr;
}

static void repair_forget_responses(struct replica_repair *repair)
{
    io_free(repair->replica->partition->shard->io, repair->space.data);
    repair->space = (struct bytes_mut){0};
    repair->requests = 0;
    repair->refusals = 0;
}

/* -- Ending -- */

/* No replica can repair the corruption at @offset, so treat its records as lost (loss.c). */
static void repair_leave_damage(struct replica *replica, int64_t offset)
{
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, offset);

    repair_release_buffers(replica);
    install_end_round(replica);
    replica->damage = offset;
    replica->has_repair_failed = false;
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (!marks) {
        damage_queue_next(replica);
        return;
    }
    marks->needs_check = false;
    damage_queue_add_gap(replica, offset);
    loss_on_damage(replica, offset);
}

void repair_give_up(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    ASSERT(replica->damage >= 0);

    if (repair->must_replace && install_is_refused(replica)) {
        repair_pass_gap(replica);
        return;
    }
    if (repair->end == SEGMENT_REPAIR_END_GROWS && !replica->partition->works[WORK_APPEND]) {
        /* The damage may be in the active segment's last disk block, which a repair does not
         * rewrite. Roll the segment, so that the next repair can rewrite that block. */
        (void)segment_log_close_at(replica->partition->segments, repair->offset);
    }
    bool is_replaced = repair->must_replace && !repair->awaits_snapshot &&
                       install_start_repair(replica, repair->supplier);
    if (is_replaced) {
        replica->damage = repair->offset;
    } else {
        replica->has_repair_failed = repair->state != REPAIR_FINDING;
    }
    if (!is_replaced) {
        loss_free(replica); /* Stop treating the records as lost: a peer may have them after all. */
    }
    repair_release_buffers(replica);
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (!is_replaced) {
        repair_record_failure(replica);
    }
}

/* Stop the in-place repair, because the local disk returned @err. If the segment's files have a
 * lasting fault and there is another replica to copy from, replace the whole segment instead. */
static void repair_give_up_after(struct replica *replica, enum pyr_err err)
{
    bool is_lasting = err == PYR_ERR_IO || segment_error_is_damage(err);
    if (is_lasting && replica->consensus.peer_count > 1) {
        replica->repair->must_replace = true;
    }
    repair_give_up(replica);
}

/* End the repair, because its scan has found no more damage. */
static void repair_finish(struct replica *replica)
{
    const struct replica_repair *repair = replica->repair;
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, replica->damage);
    ASSERT(replica->damage >= 0);

    if (repair->gap_offset >= 0) {
        repair_leave_damage(replica, repair->gap_offset);
        return;
    }
    if (marks && repair->check_end > 0) {
        *marks = (struct segment_damage){0};
    } else if (marks && marks->has_gaps) {
        marks->needs_check = true; /* The segment may have more corruption. */
    }
    repair_release_buffers(replica);
    damage_queue_next(replica);
}

/* -- Scanning and writing -- */

static void repair_release_range(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    repair_forget_responses(repair);
    if (repair->view.segment) {
        segment_log_view_release(replica->partition->segments, &repair->view);
    }
    repair->view = (struct segment_view){0};
    repair->must_replace = false;
}

/* Scan for damage from @offset onward. */
static void repair_seek(struct replica *replica, int64_t offset)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;
    ASSERT(!repair->view.segment);
    ASSERT(!repair->space.data);

    segment_scrub_start(&repair->scrub, segments, offset);
    if (repair->check_end > 0) {
        repair->scrub.offset_target = repair->check_end;
    } else if (repair->is_rewound && repair->repaired_end == 0) {
        repair->scrub.rewind_bytes = FOLIO_BYTES_MAX;
    }
    if (segment_scrub_plan(&repair->scrub, segments, SEEK_BYTES)) {
        repair_start_job(repair, REPAIR_SEEKING);
    } else {
        repair_finish(replica);
    }
}

/* Scan and repair the whole segment that contains the corrupt offset replica->damage. */
static void repair_check_segment(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;
    struct segment_view view;

    if (segment_log_view_retained(segments, replica->damage, &view, nullptr) != PYR_OK) {
        repair_release_buffers(replica); /* The next attempt starts with a new scan. */
        return;
    }
    int64_t base = view.info.identity.offset_base;
    repair->check_end = view.info.end.offset;
    segment_log_view_release(segments, &view);
    repair_seek(replica, base);
}

/* Go on with the check of a segment, after a range that cannot be repaired. */
static void check_beyond_gap(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    /* If not even the range is known, the index is damaged, and can prove no later range either. */
    bool has_range = repair->place.after.offset > repair->offset;
    int64_t next = has_range ? repair->place.after.offset : repair->check_end;

    if (repair->gap_offset < 0) {
        repair->gap_offset = repair->offset;
    }
    repair_release_range(replica);
    repair_seek(replica, next);
}

void repair_pass_gap(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    repair->repaired_end = 0;
    if (repair->check_end > 0) {
        check_beyond_gap(replica);
    } else if (loss_is_measured(replica, repair->offset)) {
        repair_leave_damage(replica, repair->offset);
    } else {
        repair_release_range(replica);
        replica->damage = repair->offset;
        repair_check_segment(replica);
    }
}

static enum segment_repair_end repair_end_of(const struct replica *replica,
                                             const struct segment_view *view)
{
    const struct partition *partition = replica->partition;
    bool is_open = view->segment->state == SEGMENT_STATE_OPEN || partition->works[WORK_APPEND];

    if (!is_open ||
        view->info.identity.offset_base != segment_log_end(partition->segments).segment) {
        return SEGMENT_REPAIR_END_FINAL;
    }
    return SEGMENT_REPAIR_END_GROWS;
}

/* Ask mirror.c to check the index files around @offset, and to rebuild any damaged ones. */
static void request_index_check(struct segment_log *segments, int64_t offset)
{
    if (!segment_mirror_is_wanted(segments)) {
        /* The scrub reports a damaged index at the end of its segment. */
        segment_mirror_request_check(segments, MAX(offset - 1, 0), offset + 1);
    }
}

/* Begin to repair the batch at which the scan has failed with @err. */
static void repair_on_damage_found(struct replica *replica, enum pyr_err err)
{
    struct replica_repair *repair = replica->repair;

    replica->damage_notice_ns = replica_now_ns(replica);
    if (err == PYR_ERR_IO && !replica->partition->works[WORK_APPEND]) {
        /* Roll the segment: its last block, which the next append reads, may be the bad one. */
        (void)segment_log_close_at(replica->partition->segments, repair->offset);
    }
    if (replica_is_only_copy(replica)) {
        repair_leave_damage(replica, repair->offset);
        return;
    }
    repair->must_replace = repair_lacks_hashes(repair);
    repair->end = repair_end_of(replica, &repair->view);
    repair_start_job(repair, REPAIR_FINDING);
}

static void repair_on_seek_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;

    enum pyr_err err = segment_scrub_apply(&repair->scrub, segments, nullptr);
    repair->offset = repair->scrub.offset_corrupt;
    bool is_found =
        (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) && repair->offset < repair->scrub.offset;
    if (is_found && repair->scrub.lacks_files) {
        repair_release_buffers(replica); /* mirror.c replaces the files, and then resumes this. */
        return;
    }
    /* The range that was just rewritten is still damaged. A lost write is worth another attempt,
     * but a sector that is still unreadable will not heal, so the segment must then be replaced. */
    if (is_found && repair->offset < repair->repaired_end) {
        repair_give_up_after(replica, err == PYR_ERR_IO ? err : PYR_OK);
        return;
    }
    if (repair->repaired_end > 0) {
        repair_record_success(replica);
    } else if (!is_found && !repair->is_rewound && repair->check_end == 0) {
        repair->is_rewound = true;
        repair_seek(replica, replica->damage);
        return;
    }
    if (err_is_shortage(err)) {
        repair_release_buffers(replica); /* The damage may still be there, so scan again later. */
        return;
    }
    if (repair->check_end > 0 && err != PYR_OK) {
        request_index_check(segments, repair->offset);
    }
    if (repair->check_end > 0 && !is_found) {
        repair->repaired_end = 0;
        repair_seek(replica, repair->scrub.offset);
        return;
    }
    /* No damaged batch was found. If only index files are damaged, mirror.c rebuilds them. */
    if (!is_found ||
        segment_log_view_retained(segments, repair->offset, &repair->view, nullptr) != PYR_OK) {
        repair_finish(replica);
        return;
    }
    repair_on_damage_found(replica, err);
}

void repair_begin_scan(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;
    const struct segment_damage *marks = segment_damage_at(segments, replica->damage);
    ASSERT(!replica->is_config_unknown);

    repair_forget_responses(repair);
    if (marks && marks->needs_check) {
        repair_check_segment(replica);
    } else {
        request_index_check(segments, replica->damage);
        repair_seek(replica, replica->damage);
    }
}

static void repair_start(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    /* The scan would skip a segment that is being compacted, and conclude that it is intact. */
    bool is_compacting = segment_log_is_claimed(partition->segments, replica->damage);
    if (is_compacting || mirror_delays_repair(replica)) {
        replica->repair_ns = replica_now_ns(replica) + replica->consensus.timeout_ns;
        return;
    }
    struct replica_repair *repair = io_alloc(io, sizeof *repair, alignof(struct replica_repair));

    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (!repair || segment_scrub_init(&repair->scrub, io, SCRUB_STEP_BYTES) != PYR_OK) {
        io_free(io, repair);
        return;
    }
    repair->replica = replica;
    repair->gap_offset = -1;
    repair->supplier = QUORUM_NO_MEMBER;
    replica->repair = repair;
    repair_list_holders(repair);
    if (repair_needs_snapshot(replica)) {
        repair_request_snapshot(replica);
    } else {
        repair_begin_scan(replica);
    }
}

int64_t repair_needed_start(const struct replica *replica)
{
    int64_t start = replica->partition->offset_start;

    return replica->state.is_known ? MAX(start, conditions_start(&replica->state.conditions))
                                   : start;
}

static void repair_on_find_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    if (repair->err != PYR_OK) {
        repair->place = (struct segment_repair){0};
    }
    size_t bytes = repair->place.after.position - repair->place.before.position;
    bool is_probe = repair->err == PYR_OK && repair_lacks_hashes(repair);
    int64_t start = repair_needed_start(replica);
    if (repair->err == PYR_OK && repair->place.before.offset < start) {
        /* The peers may have deleted the range's beginning. A copy of segments does not need it. */
        repair->must_replace = true;
    }
    if (is_probe && start < repair->place.after.offset) {
        repair->place.before.offset = MAX(repair->place.before.offset, start);
    }
    if (repair->err == PYR_OK && !is_probe) {
        repair->space =
            (struct bytes_mut){io_alloc_raw(replica->partition->shard->io, bytes, 1), bytes};
    }
    if (repair->space.data || is_probe) {
        repair_request_range(replica);
    } else {
        /* Do not blame the disk if the files could not be opened, unless they are missing. */
        bool is_disk_fault = repair->view.handle || repair->err == PYR_ERR_NOT_FOUND;
        repair_give_up_after(replica, is_disk_fault ? repair->err : PYR_OK);
    }
}

static void repair_on_write_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    if (repair->err == PYR_ERR_INVALID) {
        /* The batches do not have the local hashes, so ask another peer. After an earlier loss,
         * those of no peer may have them. */
        repair->must_replace = true;
        repair_request_range(replica);
        return;
    }
    if (repair->err != PYR_OK) {
        repair_give_up_after(replica, repair->err);
        return;
    }
    repair_release_range(replica);
    repair->repaired_end = repair->place.after.offset;
    repair_seek(replica, repair->place.before.offset);
}

/* -- Stepping -- */

static bool is_repair_wanted(const struct replica *replica)
{
    return !replica->repair && replica->damage >= 0 && !install_is_copying(replica) &&
           !loss_is_busy(replica);
}

void repair_step(struct replica *replica)
{
    ASSERT(replica->failure.code == PYR_OK);
    ASSERT(!replica->is_stopping);

    repair_source_step(replica);
    damage_report_step(replica);
    loss_step(replica);
    damage_queue_step(replica);

    const struct replica_repair *repair = replica->repair;
    if (is_repair_wanted(replica) && replica_now_ns(replica) >= replica->repair_ns) {
        repair_start(replica);
    } else if (repair && repair->state == REPAIR_ASKING) {
        if (replica_now_ns(replica) >= repair->asked_ns + replica->consensus.timeout_ns) {
            repair_request(replica);
        }
    } else if (repair && repair->is_done && repair->state == REPAIR_SEEKING) {
        repair_on_seek_done(replica);
    } else if (repair && repair->is_done && repair->state == REPAIR_FINDING) {
        repair_on_find_done(replica);
    } else if (repair && repair->is_done) {
        repair_on_write_done(replica);
    }
}

uint64_t repair_due_ns(const struct replica *replica)
{
    const struct replica_repair *repair = replica->repair;
    ASSERT(!repair || replica->damage >= 0);

    uint64_t due_ns = is_repair_wanted(replica) ? replica->repair_ns : loss_due_ns(replica);
    if (repair && repair->state == REPAIR_ASKING) {
        due_ns = repair->asked_ns + replica->consensus.timeout_ns;
    }
    if (replica->damage_notice_ns > 0) {
        due_ns = MIN(replica->damage_notice_ns, due_ns);
    }
    for (const struct peer_read *read = replica->repair_sources; read; read = read->next) {
        if (read->start_ns > 0 && read->start_ns < due_ns) {
            due_ns = read->start_ns;
        }
    }
    return due_ns;
}

void repair_free(struct replica *replica)
{
    ASSERT(replica->reads == 0);
    ASSERT(replica->is_stopping);

    if (replica->repair) {
        repair_release_buffers(replica);
    }
    loss_free(replica);
    while (replica->repair_sources) {
        struct peer_read *read = replica->repair_sources;
        replica->repair_sources = read->next;
        peer_read_free(read);
    }
}
