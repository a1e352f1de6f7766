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
 *   WRITING   a job verifies the data against the digests and writes it (segment/repair/repair.h)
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
 * if the segment is lost or its index is unreadable, or if the disk cannot write the range or read
 * it back.
 *
 * From when a scan confirms damage until all of it is repaired, the replica tells its peers so once
 * per election timeout. The node keeps the leadership away from such a replica
 * (node/replica/leadership.h).
 *
 * A peer that lacks a batch says so. The range is then put together from all replicas, including
 * this one. If they all lack the same batch, the repair goes through the whole segment to repair
 * what it can, and leaves the rest to loss.c. From then on it only checks whether the first gap is
 * still there. A replica that is silent may have the batch, so it prevents that conclusion.
 *
 * A replica repairs one range at a time, and serves one request per peer. If no peer supplies the
 * range, it retries later. If all peers have deleted the range, the replica waits until its own log
 * start offset passes the range. But if it needs the range to learn who the voters are, it cannot
 * wait, and fetches a snapshot from a peer instead.
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#include "segment/repair/repair.h"

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "partition/shard/flushed_config.h"
#include "quorum/commit.h"
#include "segment/read.h"
#include "segment/repair/mirror.h"
#include "segment/repair/reconstruct.h"

enum {
    REQUESTS_PER_PEER = 3,
    /* After a read finds corruption, scan this many bytes to locate it. This is more than any read
     * covers, so the scan includes all the data of the failed read. */
    SEEK_BYTES = 8 << 20,
    /* The page cache reads a group of pages (a folio) at once, and one bad sector fails them all.
     * So the bad sector can lie up to this many bytes before a read that failed. */
    FOLIO_BYTES_MAX = 2 << 20,
};

#define REPAIR_RETRY_NS UINT64_C(10000000000)

enum repair_state { REPAIR_SEEKING, REPAIR_FINDING, REPAIR_ASKING, REPAIR_WRITING };

struct replica_repair {
    struct io_job job;
    struct replica *replica;
    enum repair_state state;
    bool is_done;      /* The repair's current background job has finished. */
    bool is_rewound;   /* The scan for corruption starts before the offset that was reported. */
    bool must_replace; /* The damage cannot be repaired in place. */
    /* The segment's end offset if the repair checks all of it; otherwise 0. */
    int64_t check_end;
    int64_t gap_offset; /* The first damage in that segment which no replica can repair, or -1. */
    enum segment_repair_end end;
    int64_t offset;       /* Where the damage was found. */
    int64_t repaired_end; /* End of the last range repaired, or 0. */
    struct segment_scrub scrub;
    struct segment_view view;
    struct segment_repair place;
    struct bytes_mut space;
    size_t count; /* Bytes received so far. */
    int64_t next; /* The next offset of the damaged range to request from a peer. */
    /* The replicas that should have the log, and a bit mask of those that lack the next batch. */
    struct replica_id holders[CONSENSUS_PEERS_MAX];
    uint32_t holder_count;
    uint32_t lacking;
    int64_t lacking_end;    /* Lowest end offset of the corruption in `lacking` peers. */
    int32_t compacted_peer; /* A peer that has compacted the corrupt range, or -1. */
    uint32_t requests;
    uint32_t refusals; /* Responses that said that a batch of the corrupt range is missing. */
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
 * Threads: the shard's thread. A peer's snapshot is written to disk by a task (io/turn.h).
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

    if (replica && !segment_damage_has_gaps(partition->segments, offset)) {
        damage_queue_add(replica, offset);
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
    /* If the read could not even open the segment, report the segment's base offset instead. */
    int64_t base = read->view.info.identity.offset_base;
    int64_t offset = read->reader.run.offset_next;
    if (is_corrupt) {
        read->err = err_recode(&read->error, PYR_ERR_CORRUPT);
    }
    partition_report_damage(partition, MAX(offset, base));
}

/* Request a checkpoint that records the damage at @offset, so that it survives a restart. */
static void remember_damage(struct partition *partition, int64_t offset)
{
    if (partition->damage_offset != offset || !partition->is_damage_saved) {
        partition->damage_offset = offset;
        partition->is_damage_saved = true;
        shard_checkpoint_request(partition->shard);
    }
}

/* Return whether the corrupt segment's index lacks the hashes needed to verify a peer's batches. */
static bool lacks_hashes(const struct replica_repair *repair)
{
    return repair->view.info.is_cleaned || segment_is_reconstructed(&repair->view.info);
}

static enum pyr_err find_damaged_range(struct replica_repair *repair)
{
    struct segment_gap gap;

    if (!lacks_hashes(repair)) {
        return segment_repair_find(&repair->view, repair->offset, repair->end, &repair->place,
                                   &repair->error);
    }
    TRY(segment_gap_find(&repair->view, repair->offset, &gap, &repair->error));
    repair->place =
        (struct segment_repair){.before.offset = gap.offset, .after.offset = gap.offset_end};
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
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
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
    loss_free(replica); /* Stop treating the records as lost: a peer may have them after all. */
    bool is_replaced = repair->must_replace && !replica->is_config_unknown &&
                       install_start_repair(replica, repair->compacted_peer);
    replica->has_repair_failed = !is_replaced && repair->state != REPAIR_FINDING;
    if (is_replaced) {
        replica->damage = repair->offset;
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

/* No replica can repair the corruption at @offset, so treat its records as lost (loss.c). */
static void repair_leave_damage(struct replica *replica, int64_t offset)
{
    struct segment_damage *marks = segment_damage_at(replica->partition->segments, offset);

    repair_release_buffers(replica);
    replica->damage = offset;
    replica->has_repair_failed = false;
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    if (marks) {
        marks->needs_check = false;
        damage_queue_add_gap(replica, offset);
    }
    if (marks && !replica->is_config_unknown) {
        loss_on_damage(replica, offset);
    } else {
        damage_queue_next(replica);
    }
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

static void repair_release_range(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct partition *partition = replica->partition;

    segment_log_view_release(partition->segments, &repair->view);
    io_free(partition->shard->io, repair->space.data);
    repair->view = (struct segment_view){0};
    repair->space = (struct bytes_mut){0};
    repair->requests = 0;
    repair->refusals = 0;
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

    if (segment_log_view_retained(segments, replica->damage, &view, NULL) != PYR_OK) {
        repair_release_buffers(replica); /* The next attempt starts with a new scan. */
        return;
    }
    int64_t base = view.info.identity.offset_base;
    repair->check_end = view.info.end.offset;
    segment_log_view_release(segments, &view);
    repair_seek(replica, base);
}

/* Skip the current damaged range, which cannot be repaired: every replica lacks a batch of it. */
static void repair_pass_gap(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    repair_release_range(replica);
    repair->repaired_end = 0;
    if (repair->check_end > 0) {
        if (repair->gap_offset < 0) {
            repair->gap_offset = repair->offset;
        }
        repair_seek(replica, repair->place.after.offset);
    } else if (loss_is_measured(replica, repair->offset)) {
        repair_leave_damage(replica, repair->offset);
    } else {
        replica->damage = repair->offset;
        repair_check_segment(replica);
    }
}

/* Return whether the log cannot be written to, so that even its last block can be repaired. */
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
    if (!replica->damage_queue.has_marks) {
        partition_clear_scrub_damage(partition);
    }
    if (replica->options.changed) {
        replica->options.changed(replica->options.ctx);
    }
}

void repair_on_install(struct replica *replica, int64_t offset_end)
{
    ASSERT(!replica->repair);

    if (replica->damage >= 0 && replica->damage < offset_end) {
        damage_queue_next(replica);
        repair_record_success(replica);
    }
}

void repair_on_rewrite(struct replica *replica)
{
    ASSERT(!replica->repair);

    damage_queue_next(replica);
    repair_record_success(replica);
}

void repair_on_intact_segment(struct replica *replica,
                              const struct segment_info *info,
                              bool was_repaired)
{
    struct partition *partition = replica->partition;
    struct segment_damage *marks =
        segment_damage_at(partition->segments, info->identity.offset_base);
    ASSERT(!replica->repair);

    if (marks) {
        *marks = (struct segment_damage){0};
    }
    if (replica->damage >= info->identity.offset_base && replica->damage < info->end.offset) {
        damage_queue_next(replica);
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

/* Ask mirror.c to check the index files around @offset, and to rebuild any damaged ones. */
static void request_index_check(struct segment_log *segments, int64_t offset)
{
    if (!segment_mirror_is_wanted(segments)) {
        /* The scrub reports a damaged index at the end of its segment. */
        segment_mirror_request_check(segments, MAX(offset - 1, 0), offset + 1);
    }
}

static void repair_on_seek_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    struct segment_log *segments = replica->partition->segments;

    enum pyr_err err = segment_scrub_apply(&repair->scrub, segments, NULL);
    repair->offset = repair->scrub.offset_corrupt;
    bool is_found =
        (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) && repair->offset < repair->scrub.offset;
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
    if (repair->check_end > 0 && err_is_shortage(err)) {
        repair_release_buffers(replica);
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
        segment_log_view_retained(segments, repair->offset, &repair->view, NULL) != PYR_OK) {
        repair_finish(replica);
        return;
    }
    replica->damage_notice_ns = replica_now_ns(replica);
    if (err == PYR_ERR_IO && !replica->partition->works[WORK_APPEND]) {
        /* Roll the segment: its last block, which the next append reads, may be the bad one. */
        (void)segment_log_close_at(segments, repair->offset);
    }
    if (segment_log_is_only_copy(segments) && !replica->is_config_unknown) {
        repair_leave_damage(replica, repair->offset);
        return;
    }
    repair->must_replace = lacks_hashes(repair);
    repair->end = repair_end_of(replica, &repair->view);
    repair_start_job(repair, REPAIR_FINDING);
}

/* Return the index of the replica @id in repair->holders, or holder_count if it is not there. */
static uint32_t find_holder(const struct replica_repair *repair, const struct replica_id *id)
{
    uint32_t index = 0;

    while (index < repair->holder_count && !replica_id_equal(&repair->holders[index], id)) {
        index++;
    }
    return index;
}

/* List the replicas to ask. If the membership configuration is unreadable, the consensus state
 * machine has only the initial members, so prefer those that the checkpoint stores (MBS-3). */
static void list_holders(struct replica_repair *repair)
{
    const struct replica *replica = repair->replica;
    struct batch_iter iter = {.rest = flushed_config_synced(replica->partition)};
    struct config_history_row row;

    if (replica->is_config_unknown && batch_iter_next(&iter) &&
        config_history_read_batch(iter.data, &iter.header, &row)) {
        struct quorum_set voters;
        quorum_set_init(&voters, &row.config, row.is_joint ? &row.next : NULL);
        for (int32_t voter = 0; voter < voters.member_count; voter++) {
            repair->holders[repair->holder_count++] = voters.members[voter];
        }
        return;
    }
    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        repair->holders[repair->holder_count++] = *consensus_peer(&replica->consensus, peer);
    }
}

/* Return how many requests a repair may send. If the configuration is unreadable, the known peers
 * may no longer be voters, so the presumed leader and options.other_node() are asked too. */
static uint32_t requests_max(const struct replica *replica)
{
    uint32_t others = replica->options.other_node ? 2 : 1;
    return REQUESTS_PER_PEER *
           (replica->repair->holder_count + (replica->is_config_unknown ? others : 0));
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
    ASSERT(repair->state == REPAIR_ASKING);
    ASSERT(repair->next <= repair->place.after.offset);

    if (repair->requests >= requests_max(replica) + repair->refusals) {
        repair_give_up(replica);
        return;
    }
    uint32_t target_count = requests_max(replica) / REQUESTS_PER_PEER;
    uint32_t peer = repair->requests % target_count;
    const struct replica_id *to =
        peer < repair->holder_count ? &repair->holders[peer] : &replica->presumed_leader;
    struct replica_id other = {0};
    if (peer > repair->holder_count) {
        other.node = replica->options.other_node(
            replica->options.ctx,
            REQUESTS_PER_PEER * replica->counts.repairs_failed + repair->requests / target_count);
        to = &other;
    }
    repair->requests++;
    repair->asked_ns = replica_now_ns(replica);
    /* Once a peer lacks a batch, ask the local log too: that batch may be intact here. */
    if (to->node.value > 0 && (!replica_is_self(replica, to) || repair->refusals > 0)) {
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
    repair->lacking = 0;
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
    /* The scan would skip a segment that is being compacted, and conclude that it is intact. */
    bool is_compacting = segment_log_is_claimed(partition->segments, replica->damage);
    if (is_compacting || mirror_delays_repair(replica)) {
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
    repair->gap_offset = -1;
    repair->compacted_peer = QUORUM_NO_MEMBER;
    replica->repair = repair;
    list_holders(repair);
    const struct segment_damage *marks = segment_damage_at(partition->segments, replica->damage);
    if (replica->lacks_snapshot) {
        repair_request_snapshot(replica, replica->damage);
    } else if (marks && marks->needs_check) {
        repair_check_segment(replica);
    } else {
        request_index_check(partition->segments, replica->damage);
        repair_seek(replica, replica->damage);
    }
}

static void repair_on_find_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    size_t bytes = repair->place.after.position - repair->place.before.position;
    /* Without index hashes, no data can be verified, so only ask whether any replica has it. */
    bool is_probe = repair->err == PYR_OK && lacks_hashes(repair);
    int64_t start = replica->partition->offset_start;
    if (is_probe && start < repair->place.after.offset) { /* Skip what peers may have deleted. */
        repair->place.before.offset = MAX(repair->place.before.offset, start);
    }
    if (repair->err == PYR_OK && !is_probe) {
        repair->space =
            (struct bytes_mut){io_alloc_raw(replica->partition->shard->io, bytes, 1), bytes};
    }
    if (repair->space.data || (is_probe && !replica->is_config_unknown)) {
        repair_request_range(replica);
    } else if (replica->is_config_unknown) {
        repair_request_snapshot(replica, MAX(repair->offset, replica->damage));
    } else {
        /* Do not blame the disk if the files could not be opened, unless they are missing. */
        bool is_disk_fault = repair->view.handle || repair->err == PYR_ERR_NOT_FOUND;
        repair_give_up_after(replica, is_disk_fault ? repair->err : PYR_OK);
    }
}

static void repair_on_write_done(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;

    if (repair->err == PYR_ERR_INVALID && repair->requests < requests_max(replica)) {
        /* The received batches are invalid. Discard them and ask another peer. */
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

/* Call when no peer has a snapshot. If log files were lost, rebuild the state without them. */
static void repair_forgo_snapshot(struct replica *replica)
{
    const struct replica_repair *repair = replica->repair;

    if (segment_is_reconstructed(&repair->view.info)) {
        replica->peers_lack_state = true;
        repair_leave_damage(replica, repair->offset);
    } else if (replica->lacks_snapshot && replica->partition->has_lost_dir) {
        replica->peers_lack_state = true;
        repair_release_buffers(replica);
        damage_queue_postpone(replica);
    }
}

static void note_lacking(struct replica_repair *repair, const struct replica_id *id)
{
    uint32_t holder = find_holder(repair, id);

    if (holder < repair->holder_count && (repair->lacking >> holder & 1) == 0) {
        repair->lacking |= UINT32_C(1) << holder;
        repair->refusals++;
    }
}

/* Handle the response @msg, whose sender lacks the next batch or the requested snapshot. */
static void repair_on_missing(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;
    bool wants_snapshot = repair->next == repair->place.after.offset;
    int64_t end = msg->message.as.repair.boundary.offset;

    if (repair->lacking == 0) {
        repair->lacking_end = repair->place.after.offset;
    }
    if (end > repair->next) {
        repair->lacking_end = MIN(end, repair->lacking_end);
    }
    note_lacking(repair, &msg->envelope.from);
    if (wants_snapshot) {
        note_lacking(repair, &replica->options.self);
    }

    bool has_more = repair->lacking_end < repair->place.after.offset;
    if ((uint32_t)__builtin_popcount(repair->lacking) < repair->holder_count) {
        repair_request(replica);
    } else if (wants_snapshot) {
        repair_forgo_snapshot(replica);
    } else if (has_more && segment_is_reconstructed(&repair->view.info)) {
        /* No replica has this batch, but a peer may have a later part of the lost segment. */
        repair->place.before.offset = repair->lacking_end;
        repair->requests = 0;
        repair->refusals = 0;
        repair_request_range(replica);
    } else {
        repair_pass_gap(replica);
    }
}

/* Add the batches in @msg, which continue the damaged range, to those that have arrived. */
static void take_batches(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;
    int64_t end = msg->message.as.repair.offset_end;

    bool fits = end <= repair->place.after.offset &&
                msg->batches.count <= repair->space.count - repair->count;
    if (!fits || msg->batches.count == 0) {
        return;
    }
    memcpy(repair->space.data + repair->count, msg->batches.data, msg->batches.count);
    repair->count += msg->batches.count;
    repair->next = end;
    repair->lacking = 0;

    /* A correct peer reaches both ends at once. Otherwise, the job rejects the batches (SEG-15). */
    if (repair->count == repair->space.count || end == repair->place.after.offset) {
        repair_start_job(repair, REPAIR_WRITING);
    } else {
        repair->requests--; /* The count selects the peer, so this asks the same one again. */
        repair_request(replica);
    }
}

/* Handle @msg, a response with a range or a snapshot. */
static void on_range_response(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;
    const struct consensus_repair *response = &msg->message.as.repair;

    if (!repair || repair->state != REPAIR_ASKING || response->offset != repair->next) {
        return;
    }
    bool wants_batches = repair->next < repair->place.after.offset;
    if (response->is_missing) {
        repair_on_missing(replica, msg);
    } else if (wants_batches && lacks_hashes(repair)) {
        repair_give_up(replica); /* The sender has the data, so copy whole segments. */
    } else if (response->is_compacted) {
        repair->compacted_peer = consensus_find_member(&replica->consensus, &msg->envelope.from);
        repair->must_replace = true;
        repair_request(replica);
    } else if (repair_subject(response) == REPAIR_SUBJECT_RANGE) {
        take_batches(replica, msg);
    } else if (accept_peer_snapshot(replica, msg->batches)) {
        /* The snapshot lets the replica rebuild its state without the damaged batches. */
        repair_release_buffers(replica);
        damage_queue_postpone(replica);
    }
}

void repair_on_response(struct replica *replica, const struct peer_msg *msg)
{
    switch (repair_subject(&msg->message.as.repair)) {
    case REPAIR_SUBJECT_RANGE:
    case REPAIR_SUBJECT_SNAPSHOT:
        on_range_response(replica, msg);
        break;
    case REPAIR_SUBJECT_COPY:
        install_on_batches(replica, msg);
        break;
    case REPAIR_SUBJECT_PROGRESS:
        compaction_on_progress(replica, msg);
        break;
    case REPAIR_SUBJECT_NOTICE:
    case REPAIR_SUBJECT_INVALID:
        break;
    }
}

/* -- Stepping -- */

static void send_damage_notices(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    replica->damage_notice_ns = replica_now_ns(replica) + consensus->timeout_ns;
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        repair_send_request(replica, consensus_peer(consensus, peer),
                            (struct consensus_repair){.offset = REPAIR_OFFSET_OF_NOTICE});
    }
}

/* Handle the bad sectors and restored files that background jobs have reported for the log. */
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
    ASSERT(replica->failure.code == PYR_OK);
    ASSERT(!replica->is_stopping);

    repair_source_step(replica);
    take_flush_signals(replica);
    if (replica->damage_notice_ns > 0 && replica_now_ns(replica) >= replica->damage_notice_ns) {
        send_damage_notices(replica);
    }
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
