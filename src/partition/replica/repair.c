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
 *   ASKING    the range between them is requested from one peer after another
 *   WRITING   a job verifies the data against the digests and writes it (segment/repair.h)
 *
 * The repair then scans again from the start of the range. That verifies the write and finds the
 * next damaged range, since one lost write often damages many.
 *
 * An I/O error counts as damage if the scan gets one too. Most disks heal a bad sector when it is
 * rewritten.
 *
 * The log stays available, except for reads of the damaged range. Segments hold only committed data
 * (PAR-9) and the digests prove a response correct, so any peer may respond, regardless of epoch.
 *
 * If the damaged segment is compacted, or the peers have compacted the range, the original batches
 * are gone. The replica then replaces whole segments instead (install_segments.c). It also does so
 * if the segment's index is unreadable, or if the disk cannot write the range or read it back.
 *
 * From when a scan confirms damage until all of it is repaired, the replica tells its peers so once
 * per election timeout. The node keeps the leadership away from such a replica
 * (node/replica/leadership.h).
 *
 * A replica without peers leaves the damage to loss.c, and only checks whether it is still there.
 *
 * A replica repairs one range at a time, and serves one request per peer. If no peer supplies the
 * range, it retries later. If all peers have deleted the range, the replica waits until its own log
 * start offset passes the range. But if it needs the range to learn who the voters are, it cannot
 * wait, and fetches a snapshot from a peer instead.
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#include "segment/repair.h"

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "quorum/commit.h"
#include "segment/mirror.h"
#include "segment/read.h"

enum {
    REQUESTS_PER_PEER = 3,
    /* After a read finds corruption, scan this many bytes to locate it. This is more than any read
     * covers, so the scan includes all the data of the failed read. */
    SEEK_BYTES = 8 << 20,
    /* The page cache reads and fails a folio as a whole, so a bad sector can lie this far before a
     * read that failed. */
    FOLIO_BYTES_MAX = 2 << 20,
};

#define REPAIR_RETRY_NS UINT64_C(10000000000)

enum repair_state { REPAIR_SEEKING, REPAIR_FINDING, REPAIR_ASKING, REPAIR_WRITING };

struct replica_repair {
    struct io_job job;
    struct replica *replica;
    enum repair_state state;
    bool is_done;      /* The repair's current background job has finished. */
    bool is_rewound;   /* The scan starts before the reported offset. */
    bool must_replace; /* The damage cannot be repaired in place. */
    enum segment_repair_end end;
    int64_t offset;       /* Where the damage was found. */
    int64_t repaired_end; /* End of the last range repaired, or 0. */
    struct segment_scrub scrub;
    struct segment_view view;
    struct segment_repair place;
    struct bytes_mut space;
    size_t count; /* Bytes received so far. */
    int64_t next; /* The next offset of the damaged range to request from a peer. */
    uint32_t requests;
    uint64_t asked_ns;
    enum pyr_err err;
    struct pyr_error error;
};

/* -- Repairing an unreadable configuration -- */

/*
 * A replica that cannot read its membership configuration stays out of elections and replication.
 * If it fell back to an older configuration, voters that have since been removed could elect it.
 *
 * Configurations are stored in the log, so the replica requests the corrupt range of its log. It
 * asks the log's original members, any peer that sends it batches, and the nodes that the cluster
 * metadata lists, which may be unable to elect a leader without this replica. A peer returns the
 * range or, if it has deleted the range, a snapshot as of its commit offset. Committed state is the
 * same everywhere, so one response suffices. The snapshot is accepted only if it extends past the
 * damage, so that its configuration is at least as new as any unreadable one (BLD-1). A damaged
 * local snapshot is also replaced with a peer's snapshot.
 *
 * The repair does not discard the local log, whose newest batches may have counted toward a commit.
 * The replica keeps its log and its current epoch (Raft's term), and rejoins as after any outage.
 * Its leader then decides whether the log must be discarded (RPL-10).
 *
 * Invariants:
 *   BLD-1  if corruption makes a replica's newest membership configuration unreadable, the replica
 *          never falls back to an older one
 *
 * Threads: the shard's thread. Accepting a snapshot blocks for a write.
 */

/* Save @payload, an untrusted state snapshot from a peer, if it is valid and ends past the corrupt
 * part of the local log. Return whether it was accepted. The state is rebuilt after the write; if
 * the write fails, that finds the damage again. */
static bool accept_peer_snapshot(struct replica *replica, struct bytes payload)
{
    struct partition *partition = replica->partition;
    struct snapshot_info place = {0};
    ASSERT(replica_snapshot_is_idle(replica));

    bool is_past = partition_state_inspect(payload, &partition->id, &place) == PYR_OK &&
                   place.position.end >= replica_replay_start(replica) &&
                   place.position.end > replica->damage; /* BLD-1 */
    if (!replica->is_config_unknown || !is_past || replica->build ||
        file_write_is_running(replica->write)) {
        return false;
    }
    enum pyr_err err = replica_snapshot_write(replica, payload, NULL);
    if (file_write_is_running(replica->write)) {
        replica->state_retry_ns = UINT64_MAX;
    } else if (err != PYR_OK) {
        return false;
    }
    replica->counts.configs_recovered++;
    return true;
}

/* -- Repairing local damage -- */

void partition_report_damage(struct partition *partition, int64_t offset)
{
    struct replica *replica = partition->replica;
    ASSERT(offset >= 0);
    ASSERT(offset <= partition->offset_end);

    if (replica && replica->damage < 0) {
        replica->damage = offset;
        replica->repair_ns = 0;
        replica_schedule(replica);
    }
}

void partition_report_scrub_damage(struct partition *partition, int64_t segment, int64_t offset)
{
    if (partition->damage_segment < 0) {
        partition->damage_segment = segment;
        partition->damage_offset = offset;
    }
    if (offset >= 0) {
        partition_report_damage(partition, offset);
    }
}

void partition_clear_scrub_damage(struct partition *partition)
{
    partition->damage_segment = -1;
    partition->damage_offset = -1;
    partition->is_damage_saved = false;
}

void partition_check_read(struct partition *partition, struct log_read *read)
{
    bool is_corrupt = segment_error_is_damage(read->err);
    if ((!is_corrupt && read->err != PYR_ERR_IO) || segment_view_is_stale(&read->view)) {
        return;
    }
    /* A read that could not open the segment reports no offset. */
    int64_t base = read->view.info.identity.offset_base;
    int64_t offset = read->reader.run.offset_next;
    if (is_corrupt) {
        read->err = err_recode(&read->error, PYR_ERR_CORRUPT);
    }
    partition_report_damage(partition, MAX(offset, base));
}

/* Make the confirmed damage at @offset survive a restart. */
static void remember_damage(struct partition *partition, int64_t offset)
{
    if (partition->damage_offset != offset || !partition->is_damage_saved) {
        partition->damage_offset = offset;
        partition->is_damage_saved = true;
        shard_checkpoint_request(partition->shard);
    }
}

static void repair_run(struct io_job *job)
{
    struct replica_repair *repair = job->ctx;
    ASSERT(repair->state != REPAIR_ASKING);
    ASSERT(!repair->is_done);

    if (repair->state == REPAIR_SEEKING) {
        segment_scrub_run(&repair->scrub);
    } else if (repair->state == REPAIR_FINDING) {
        repair->err = segment_repair_find(&repair->view, repair->offset, repair->end,
                                          &repair->place, &repair->error);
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

static void repair_start_job(struct replica_repair *repair, enum repair_state state)
{
    ASSERT(repair->replica->repair == repair);

    repair->state = state;
    repair->is_done = false;
    repair->replica->reads++;
    repair->job = (struct io_job){.run = repair_run, .done = repair_done, .ctx = repair};
    io_job_start(repair->replica->partition->shard->loop, &repair->job);
}

static void repair_release_buffers(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct io *io = replica->partition->shard->io;

    if (repair->scrub.view.segment) {
        /* The repair is ending, so ignore the result of its corruption scan. */
        (void)!segment_scrub_apply(&repair->scrub, replica->partition->segments, NULL);
    }
    segment_scrub_deinit(&repair->scrub, io);
    if (repair->view.segment) {
        segment_log_view_release(replica->partition->segments, &repair->view);
    }
    io_free(io, repair->space.data);
    io_free(io, repair);
    replica->repair = NULL;
}

void repair_record_failure(struct replica *replica)
{
    remember_damage(replica->partition, replica->damage);
    replica->counts.repairs_failed++;
    if (replica->options.changed) {
        replica->options.changed(replica->options.ctx);
    }
}

/* Stop trying to overwrite the corrupt batches with copies from peers. If that can never succeed,
 * try to replace whole segments instead. Failing that, schedule a retry and report the failure. */
static void repair_give_up(struct replica *replica)
{
    const struct replica_repair *repair = replica->repair;
    ASSERT(replica->damage >= 0);

    if (repair->end == SEGMENT_REPAIR_END_GROWS && !replica->partition->works[WORK_APPEND]) {
        /* The damage may be in the active segment's last disk block, which a repair does not
         * rewrite. Roll the segment, so that the next repair can rewrite that block. */
        (void)segment_log_close_at(replica->partition->segments, repair->offset);
    }
    bool is_replaced =
        repair->must_replace && !replica->is_config_unknown && install_start_repair(replica);
    replica->damage = is_replaced ? repair->offset : replica->damage;
    repair_release_buffers(replica);
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (!is_replaced) {
        repair_record_failure(replica);
    }
}

/* Give up after @err from the local disk. If that is a lasting fault of the segment's files, new
 * files avoid it, provided that there is another replica to copy from. */
static void repair_give_up_after(struct replica *replica, enum pyr_err err)
{
    bool is_lasting = err == PYR_ERR_IO || segment_error_is_damage(err);

    replica->repair->must_replace |= is_lasting && replica->consensus.peer_count > 1;
    repair_give_up(replica);
}

/* End the repair: the damage is fixed, or was transient. */
static void repair_finish(struct replica *replica)
{
    ASSERT(replica->damage >= 0);
    replica->damage = -1;
    replica->damage_notice_ns = 0;
    partition_clear_scrub_damage(replica->partition);
    repair_release_buffers(replica);
    loss_free(replica);
}

/* Scan for damage from @offset onward. */
static void repair_seek(struct replica *replica, int64_t offset)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;
    ASSERT(!repair->view.segment);
    ASSERT(!repair->space.data);

    segment_scrub_start(&repair->scrub, segments, offset);
    repair->scrub.rewind_bytes =
        repair->is_rewound && repair->repaired_end == 0 ? FOLIO_BYTES_MAX : 0;
    if (segment_scrub_plan(&repair->scrub, segments, SEEK_BYTES)) {
        repair_start_job(repair, REPAIR_SEEKING);
    } else {
        repair_finish(replica);
    }
}

/* Return whether nothing can write to the log, so that its last block may be repaired too. */
static bool is_repair_quiescent(const struct replica *replica)
{
    const struct partition *partition = replica->partition;

    return replica->is_config_unknown && partition->offset_written == flush_end(partition) &&
           !partition->works[WORK_APPEND];
}

static void repair_record_success(struct replica *replica)
{
    struct partition *partition = replica->partition;

    replica->counts.repairs++;
    replica->repair_ns = 0; /* Clear the retry delay, which applies only after a failed repair. */
    /* Retry loading the producer state, which the damage may have blocked. */
    replica->state_retry_ns = 0;
    cleaned_on_repair(partition);
    partition->shard->repairs++;
    partition_clear_scrub_damage(partition);
    if (replica->options.changed) {
        replica->options.changed(replica->options.ctx);
    }
}

void repair_on_install(struct replica *replica, int64_t offset_end)
{
    ASSERT(!replica->repair);

    if (replica->damage >= 0 && replica->damage < offset_end) {
        replica->damage = -1;
        replica->damage_notice_ns = 0;
        repair_record_success(replica);
    }
}

void repair_on_rewrite(struct replica *replica)
{
    ASSERT(!replica->repair);

    replica->damage = -1;
    replica->damage_notice_ns = 0;
    repair_record_success(replica);
}

/* Leave the confirmed damage to loss.c, because there is no peer to ask. */
static void repair_leave_damage(struct replica *replica)
{
    int64_t offset = replica->repair->offset;

    replica->damage = offset;
    repair_release_buffers(replica);
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    loss_on_damage(replica, offset);
}

void repair_on_intact_segment(struct replica *replica,
                              const struct segment_info *info,
                              bool was_repaired)
{
    struct partition *partition = replica->partition;
    ASSERT(!replica->repair);

    if (replica->damage >= info->identity.offset_base && replica->damage < info->end.offset) {
        replica->damage = -1;
        replica->damage_notice_ns = 0;
        loss_free(replica);
    }
    if (partition->damage_segment == info->identity.offset_base || replica->damage < 0) {
        partition_clear_scrub_damage(partition);
    }
    if (was_repaired) {
        replica->state_retry_ns = 0;
        cleaned_on_repair(partition);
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
    return is_repair_quiescent(replica) ? SEGMENT_REPAIR_END_PAUSED : SEGMENT_REPAIR_END_GROWS;
}

static void repair_on_seek_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;

    enum pyr_err err = segment_scrub_apply(&repair->scrub, segments, NULL);
    repair->offset = repair->scrub.offset_corrupt;
    bool is_found =
        (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) && repair->offset < repair->scrub.offset;
    /* The range that was just rewritten is still damaged, so the repair has failed. The next
     * attempt may not lose its write, but a sector that is still unreadable does not heal. */
    if (is_found && repair->offset < repair->repaired_end) {
        repair_give_up_after(replica, err == PYR_ERR_IO ? err : PYR_OK);
        return;
    }
    if (repair->repaired_end > 0) {
        repair_record_success(replica);
    } else if (!is_found && !repair->is_rewound) {
        repair->is_rewound = true;
        repair_seek(replica, replica->damage);
        return;
    }
    /* No damaged batch was found. If only index files are damaged, mirror.c rebuilds them. */
    if (!is_found ||
        segment_log_view_retained(segments, repair->offset, &repair->view, NULL) != PYR_OK) {
        repair_finish(replica);
        return;
    }
    replica->damage_notice_ns = replica_now_ns(replica);
    if (err == PYR_ERR_IO && !replica->partition->works[WORK_APPEND]) {
        /* The bad sector may be in the block that the next append would have to read. */
        (void)segment_log_close_at(segments, repair->offset);
    }
    if (segment_log_is_only_copy(segments) && !replica->is_config_unknown) {
        repair_leave_damage(replica);
        return;
    }
    repair->must_replace = repair->view.info.is_cleaned;
    repair->end = repair_end_of(replica, &repair->view);
    repair_start_job(repair, REPAIR_FINDING);
}

/* Without a configuration, the known peers may no longer be voters. The replica then also asks its
 * presumed leader, and a node that its host names. */
static uint32_t requests_max(const struct replica *replica)
{
    uint32_t others = replica->options.other_node ? 2 : 1;
    return REQUESTS_PER_PEER *
           ((uint32_t)replica->consensus.peer_count + (replica->is_config_unknown ? others : 0));
}

void repair_send_request(struct replica *replica,
                         const struct replica_id *to,
                         struct consensus_repair range)
{
    const struct consensus *consensus = &replica->consensus;
    const struct peer_msg msg = {.envelope = consensus->self,
                                 .message = {.kind = CONSENSUS_REPAIR,
                                             .epoch = consensus->promised_epoch,
                                             .promised_epoch = consensus->promised_epoch_durable,
                                             .config_end = replica->is_config_unknown
                                                               ? QUORUM_END_UNKNOWN
                                                               : consensus->config_end,
                                             .as.repair = range}};

    if (replica_is_self(replica, to)) {
        repair_on_request(replica, &msg);
    } else {
        replica_send_to(replica, to, &msg.message, (struct bytes){0});
    }
}

/* Ask the next peer for good copies of the batches that are damaged in the local log. */
static void repair_request(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    const struct consensus *consensus = &replica->consensus;
    ASSERT(repair->state == REPAIR_ASKING);
    ASSERT(repair->next <= repair->place.after.offset);

    if (repair->requests >= requests_max(replica)) {
        repair_give_up(replica);
        return;
    }
    uint32_t target_count = requests_max(replica) / REQUESTS_PER_PEER;
    int32_t peer = (int32_t)(repair->requests % target_count);
    const struct replica_id *to =
        peer < consensus->peer_count ? consensus_peer(consensus, peer) : &replica->presumed_leader;
    struct replica_id other = {0};
    if (peer > consensus->peer_count) {
        other.node = replica->options.other_node(
            replica->options.ctx,
            REQUESTS_PER_PEER * replica->counts.repairs_failed + repair->requests / target_count);
        to = &other;
    }
    repair->requests++;
    repair->asked_ns = replica_now_ns(replica);
    if (to->node.value > 0 && !replica_is_self(replica, to)) {
        repair_send_request(replica, to,
                            (struct consensus_repair){.offset = repair->next,
                                                      .offset_end = repair->place.after.offset});
    } else {
        /* There is no peer at this index, so ask the next peer without waiting. */
        repair->asked_ns = 0;
    }
}

/* Request the damaged range from its beginning. */
static void repair_request_range(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    repair->count = 0;
    repair->next = repair->place.before.offset;
    repair->state = REPAIR_ASKING;
    repair_request(replica);
}

/* Ask for a snapshot, because the local one is corrupt or the damaged batches are unavailable. */
static void repair_request_snapshot(struct replica *replica, int64_t offset)
{
    struct replica_repair *repair = replica->repair;
    ASSERT(replica->is_config_unknown);
    ASSERT(!repair->space.data);

    repair->place.before.offset = offset;
    repair->place.after.offset = offset;
    repair_request_range(replica);
}

static void repair_start(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    if (mirror_delays_repair(replica)) {
        replica->repair_ns = replica_now_ns(replica) + replica->consensus.timeout_ns;
        return;
    }
    struct replica_repair *repair = io_alloc(io, sizeof *repair, _Alignof(struct replica_repair));

    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (!repair || segment_scrub_init(&repair->scrub, io, SCRUB_STEP_BYTES) != PYR_OK) {
        io_free(io, repair);
        return;
    }
    repair->replica = replica;
    replica->repair = repair;
    if (!segment_mirror_is_wanted(partition->segments)) {
        /* The scrub reports a damaged index at the end of its segment. */
        segment_mirror_request_check(partition->segments, MAX(replica->damage - 1, 0),
                                     replica->damage + 1);
    }
    if (replica->lacks_snapshot) {
        repair_request_snapshot(replica, replica->damage);
    } else {
        repair_seek(replica, replica->damage);
    }
}

static void repair_on_find_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    size_t bytes = repair->place.after.position - repair->place.before.position;
    if (repair->err == PYR_OK) {
        repair->space =
            (struct bytes_mut){io_alloc_raw(replica->partition->shard->io, bytes, 1), bytes};
    }
    if (repair->space.data) {
        repair_request_range(replica);
    } else if (replica->is_config_unknown) {
        repair_request_snapshot(replica, repair->offset);
    } else {
        /* Opening the files can fail for reasons that have nothing to do with the disk. */
        bool is_disk_fault = repair->view.handle || repair->err == PYR_ERR_NOT_FOUND;
        repair_give_up_after(replica, is_disk_fault ? repair->err : PYR_OK);
    }
}

static void repair_on_write_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct partition *partition = replica->partition;

    if (repair->err == PYR_ERR_INVALID && repair->requests < requests_max(replica)) {
        /* The received batches are invalid. Discard them and ask another peer. */
        repair_request_range(replica);
        return;
    }
    if (repair->err != PYR_OK) {
        repair_give_up_after(replica, repair->err);
        return;
    }
    segment_log_view_release(partition->segments, &repair->view);
    io_free(partition->shard->io, repair->space.data);
    repair->view = (struct segment_view){0};
    repair->space = (struct bytes_mut){0};
    repair->requests = 0;
    repair->repaired_end = repair->place.after.offset;
    repair_seek(replica, repair->place.before.offset);
}

void repair_on_response(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;
    const struct consensus_repair *response = &msg->message.as.repair;

    if (response->is_copy) {
        install_on_batches(replica, msg);
        return;
    }
    bool is_ours = repair && repair->state == REPAIR_ASKING && response->offset == repair->next;
    if (is_ours && response->is_compacted) {
        repair->must_replace = true;
        repair_request(replica);
        return;
    }
    is_ours = is_ours && msg->batches.count > 0;
    if (is_ours && consensus_message_has_snapshot(&msg->message) &&
        accept_peer_snapshot(replica, msg->batches)) {
        /* The peer's snapshot replaces the damaged batches, so the repair is complete. */
        repair_finish(replica);
        return;
    }
    bool has_batches = is_ours && response->offset_end > repair->next &&
                       msg->batches.count <= repair->space.count - repair->count;
    if (!has_batches) {
        return;
    }
    memcpy(repair->space.data + repair->count, msg->batches.data, msg->batches.count);
    repair->count += msg->batches.count;
    repair->next = response->offset_end;
    if (repair->count == repair->space.count) {
        repair_start_job(repair, REPAIR_WRITING);
    } else {
        /* The request count selects the peer, so decrement it to ask the same peer for the
         * remaining batches. */
        repair->requests--;
        repair_request(replica);
    }
}

/* -- Stepping -- */

static void send_damage_notices(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    replica->damage_notice_ns = replica_now_ns(replica) + consensus->timeout_ns;
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        repair_send_request(replica, consensus_peer(consensus, peer),
                            (struct consensus_repair){.offset = REPAIR_NOTICE_OFFSET});
    }
}

/* Handle the bad sectors that appends to segments and syncs have met. */
static void take_flush_signals(struct replica *replica)
{
    struct partition *partition = replica->partition;

    if (partition->has_unreadable_tail) {
        partition->has_unreadable_tail = false;
        partition_report_damage(partition, MAX(partition->offset_synced - 1, 0));
    }
    if (partition->has_rewritten_block || partition->has_restored_file) {
        partition->has_rewritten_block = false;
        partition->has_restored_file = false;
        partition->shard->repairs++;
        replica->counts.repairs++;
        if (replica->options.changed) {
            replica->options.changed(replica->options.ctx);
        }
    }
}

static bool is_repair_wanted(const struct replica *replica)
{
    return !replica->repair && replica->damage >= 0 && !install_is_copying(replica) &&
           !loss_is_busy(replica);
}

void repair_step(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    ASSERT(replica->failure.code == PYR_OK);
    ASSERT(!replica->is_stopping);

    repair_source_step(replica);
    take_flush_signals(replica);
    if (replica->damage_notice_ns > 0 && replica_now_ns(replica) >= replica->damage_notice_ns) {
        send_damage_notices(replica);
    }
    loss_step(replica);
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
        due_ns = read->send_ns > 0 && read->send_ns < due_ns ? read->send_ns : due_ns;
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
