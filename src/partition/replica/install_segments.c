/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces the compacted part of a log with a copy from one other replica.
 *
 * A replica normally catches up or repairs damage by fetching the batches as they were first
 * written. Once compaction has rewritten them, it instead copies the compacted batches into new
 * segments, and switches to those atomically (segment/install.h):
 *
 *   to catch up   The leader's INSTALL_SNAPSHOT carries a list of its segments, up to the last
 *                 compacted one. The follower first stages (copies) those segments. Meanwhile it
 *                 hides the message from the consensus state machine, and votes and acknowledges
 *                 with its old log. When the leader repeats the message, the follower resets its
 *                 log to the staged segments.
 *   to repair     The replica replaces its own segments, up to the damaged or the last
 *                 compacted one. The rest of the log stays, and the replica keeps working.
 *
 * The batches are committed, so any replica may be the source. But replicas compact independently,
 * so a copy never has two. If its source lacks a batch or falls silent, it starts over with the
 * next one. The source may itself compact during the copy, and drop the tombstone of a record that
 * it has already sent. The deleted key would then reappear, so the copy starts over too (CMP-1).
 *
 * A placeholder for lost segment files (segment/repair/reconstruct.h) may stand for many segments,
 * so its replacement is split where the source's segments end.
 *
 * Invariants:
 *   CMP-2  a replica neither acknowledges nor votes with copied segments before they are durable
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#include <errno.h>

#include "base/checksum.h"
#include "io/by_path.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "segment/install.h"
#include "segment/state_file.h"

enum { INSTALL_POLLS_PER_TIMEOUT = 8 };

/* The states of copying segments from other replicas. In a state whose comment starts with "Job:",
 * a background job is running or has just finished. */
enum install_state {
    INSTALL_STARTING, /* Waiting for compaction to stop. */
    INSTALL_ASKING,   /* Waiting for another replica to send the requested batches. */
    INSTALL_WRITING,  /* Job: write the received batches to temporary segment files. */
    /* The copy is complete in temporary files. A follower that is catching up waits for the leader
     * to repeat its INSTALL_SNAPSHOT message. A replica that is repairing corruption waits for a
     * checkpoint. */
    INSTALL_STAGED,
    INSTALL_DISCARDING, /* Job: delete the temporary files of an abandoned copy. */
    /* Job: save the snapshot, and record in the file install.state that the copied segments replace
     * the old ones. */
    INSTALL_COMMITTING,
    /* The switch to the copied segments is recorded on disk. Waiting until the log in memory can
     * start to use them. */
    INSTALL_COMMITTED,
    /* A background task renames the copied segments into place. The log in memory then starts to
     * use them. */
    INSTALL_SWITCHING,
    INSTALL_APPLIED, /* Waiting for a checkpoint that describes the new segments. */
    /* Job: delete the replaced segments, and the file install.state that recorded the switch. */
    INSTALL_FINISHING,
};

struct replica_install {
    struct io_job job;
    struct io_task task;
    struct replica *replica;
    struct io *io;
    char dir[PATH_BYTES_MAX];
    enum install_state state;
    bool is_running; /* The job has not finished yet. */
    bool is_repair;
    bool is_canceled; /* Abandon this download of segments once the running I/O job has finished. */
    enum pyr_err err; /* The result of the last job. */
    struct segment_install files;
    /* The received batches or the snapshot that the background job writes to disk. */
    struct bytes_mut input;
    /* Number of internal entries (record/control.h) in the log before the batches in `input`. */
    int64_t internal_count;
    int64_t offset; /* The next offset to request. */
    struct replica_id source;
    uint32_t failures; /* Requests in a row that brought no batches. */
    uint64_t due_ns;   /* When to stop waiting for a response, or to poll again. */
    /* The earliest time of the next request, if a partition reassignment has limited the copy
     * rate. */
    uint64_t request_ns;
    /* The copying of segments waits until the shard's count of completed checkpoints reaches this
     * value. */
    uint64_t checkpoints;
};

/* -- Jobs -- */

/* Remove the snapshot of the key-value table that is backed by this log, if there is one. That
 * snapshot may refer to records that the copied segments lack, because the replica that supplied
 * them has removed those records as unrepairable. */
static enum pyr_err remove_table_snapshot(const struct replica_install *install)
{
    char path[PATH_BYTES_MAX];

    segment_path_join(path, install->dir, SEGMENT_TABLE_FILE_NAME);
    int errnum = io_remove(install->io, path);
    return err_check_errno(nullptr, errnum == ENOENT ? 0 : errnum, "remove '%s'", path);
}

static enum pyr_err run_state(struct replica_install *install)
{
    const struct bytes input = {install->input.data, install->input.count};

    if (install->state == INSTALL_WRITING) {
        return segment_install_write(&install->files, input, install->internal_count,
                                     install->offset);
    }
    if (install->state == INSTALL_DISCARDING) {
        segment_install_discard(&install->files);
        return PYR_OK;
    }
    if (install->state == INSTALL_COMMITTING) {
        TRY(remove_table_snapshot(install));
        if (!install->is_repair) { /* CMP-4 */
            TRY(state_file_write(install->io, install->dir, SNAPSHOT_FILE_NAME, input, nullptr));
        }
        return segment_install_commit(&install->files);
    }
    struct segment_manifest manifest;
    enum pyr_err err = segment_install_finish(install->io, install->dir, &manifest, nullptr);
    TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err);
    return segment_install_forget(install->io, install->dir, nullptr);
}

static void install_job_run(struct io_job *job)
{
    struct replica_install *install = job->ctx;
    install->err = run_state(install);
}

static void task_start(struct replica_install *install, struct io_task task)
{
    install->task = task;
    install->task.job.ctx = install;
    install->replica->reads++;
    io_task_start(install->replica->partition->shard->loop, &install->task);
}

static void install_job_done(struct io_job *job)
{
    struct replica_install *install = job->ctx;

    install->is_running = false;
    install->replica->reads--;
    /* Delay any retry of a failed job by one election timeout. */
    install->due_ns = replica_now_ns(install->replica) + install->replica->consensus.timeout_ns;
    replica_schedule(install->replica);
    if (install->replica->is_stopping) {
        install_stop(install->replica);
    }
}

static void job_start(struct replica_install *install, enum install_state state)
{
    ASSERT(!install->is_running);

    install->state = state;
    install->is_running = true;
    install->replica->reads++;
    install->job =
        (struct io_job){.run = install_job_run, .done = install_job_done, .ctx = install};
    io_job_start(install->replica->partition->shard->loop, &install->job);
}

/* Copy @data as the input of the next job. Returns false if out of memory. */
static bool input_set(struct replica_install *install, struct bytes data)
{
    io_free(install->io, install->input.data);
    install->input = (struct bytes_mut){io_alloc_raw(install->io, data.count + 1, 1), data.count};
    if (install->input.data && data.count > 0) {
        memcpy(install->input.data, data.data, data.count);
    }
    return install->input.data != nullptr;
}

/* -- Starting and ending -- */

/* Request a checkpoint that starts after this call. */
static void checkpoint_await(struct replica_install *install)
{
    struct shard *shard = install->replica->partition->shard;

    install->checkpoints =
        shard->checkpoint.count + (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE ? 1 : 2);
    shard_checkpoint_request(shard);
}

/* Return whether the checkpoint that checkpoint_await() has requested is complete. */
static bool checkpoint_poll(const struct replica_install *install)
{
    struct shard *shard = install->replica->partition->shard;

    if (shard->checkpoint.count >= install->checkpoints) {
        return true;
    }
    /* If the checkpoint that was running at the time of the request has failed, its retry has used
     * up the request, and the count is one short. */
    if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        shard_checkpoint_request(shard);
    }
    return false;
}

static struct replica_install *install_create(struct replica *replica, enum install_state state)
{
    struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    ASSERT(!replica->install);

    struct replica_install *install =
        io_alloc(io, sizeof *install, alignof(struct replica_install));
    if (install) {
        install->replica = replica;
        install->io = io;
        install->state = state;
        dir_path(partition->shard->dir, partition->name, install->dir);
        replica->install = install;
        partition->is_compaction_paused = true;
        replica_schedule(replica);
    }
    return install;
}

static void install_destroy(struct replica *replica)
{
    struct replica_install *install = replica->install;
    ASSERT(!install->is_running);

    segment_install_deinit(&install->files);
    io_free(install->io, install->input.data);
    io_free(install->io, install);
    replica->install = nullptr;
    replica->partition->is_compaction_paused = replica->partition->has_install_file;
    replica->partition->shard->needs_check = true;
}

/* Prepare to copy the segments that @manifest lists into temporary files. Returns false if out of
 * memory. */
static bool staging_init(struct replica_install *install, const struct segment_manifest *manifest)
{
    bool has_memory =
        segment_install_init(&install->files, install->replica->partition->segments, manifest);
    install->files.manifest.cleaned_to = manifest->end.offset;
    install->files.manifest.purged_to = 0;
    install->files.manifest.tombstones_purged_to = 0;
    install->offset = manifest->offset_start;
    return has_memory;
}

/* Return whether @peer is another replica whose copy has had @result in this round. */
static bool has_result(const struct replica *replica, int32_t peer, enum copy_result result)
{
    return !replica_is_self(replica, consensus_peer(&replica->consensus, peer)) &&
           replica->streams[peer].copy_result == result;
}

static int32_t find_peer_with(const struct replica *replica, enum copy_result result)
{
    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        if (has_result(replica, peer, result)) {
            return peer;
        }
    }
    return QUORUM_NO_MEMBER;
}

bool install_is_refused(const struct replica *replica)
{
    return find_peer_with(replica, COPY_UNTRIED) == QUORUM_NO_MEMBER &&
           find_peer_with(replica, COPY_FAILED) == QUORUM_NO_MEMBER;
}

void install_end_round(struct replica *replica)
{
    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        replica->streams[peer].copy_result = COPY_UNTRIED;
    }
}

bool install_start_repair(struct replica *replica, int32_t preferred)
{
    bool is_preferred =
        preferred != QUORUM_NO_MEMBER && has_result(replica, preferred, COPY_UNTRIED);
    int32_t peer = is_preferred ? preferred : find_peer_with(replica, COPY_UNTRIED);

    if (peer == QUORUM_NO_MEMBER) {
        install_end_round(replica); /* A change of members has removed the last one to try. */
        return false;
    }
    bool may_start = !replica->install && !replica->partition->has_install_file;
    struct replica_install *install =
        may_start ? install_create(replica, INSTALL_STARTING) : nullptr;
    if (install) {
        install->is_repair = true;
        install->source = *consensus_peer(&replica->consensus, peer);
    }
    return install != nullptr;
}

/* Prepare to replace local segments with copies from peers, from the log start through the corrupt
 * segment or the last compacted segment, whichever is later. */
static bool repair_init(struct replica_install *install)
{
    struct replica *replica = install->replica;
    struct partition *partition = replica->partition;
    struct segment_manifest manifest;

    int64_t end = segment_log_close_at(partition->segments, replica->damage);
    int64_t cleaned_end = segment_log_cleaned_end(partition->segments);
    end = MAX(end, cleaned_end);
    if (end <= partition->offset_start) {
        return false;
    }
    struct bytes_mut data =
        segment_manifest_encode(partition->segments, partition->offset_start,
                                partition->record_start, end, (struct bytes){0});
    bool is_ready = data.data &&
                    segment_manifest_decode((struct bytes){data.data, data.count}, &manifest) &&
                    staging_init(install, &manifest);
    io_free(install->io, data.data);
    /* Wait for a checkpoint that covers the log at least up to the end of the copied segments, so
     * that WAL replay never starts inside them. */
    checkpoint_await(install);
    return is_ready;
}

static void install_abandon(struct replica_install *install)
{
    install->replica->counts.installs_abandoned++;
    job_start(install, INSTALL_DISCARDING);
}

static enum pyr_err forget_run(struct io_task *task, struct pyr_error *reterr)
{
    const struct replica_install *install = task->job.ctx;
    return segment_install_forget(install->io, install->dir, reterr);
}

static void task_done(struct io_task *task)
{
    struct replica_install *install = task->job.ctx;
    install->replica->reads--;
    if (task->err != PYR_OK) {
        task->err = err_recode(&task->error, PYR_ERR_IO);
        shard_fail(install->replica->partition->shard, &task->error);
    }
}

void install_stop(struct replica *replica)
{
    struct replica_install *install = replica->install;
    /* Cancel the switch to the copied segments by removing the file that records it. The log stays
     * open and may still change, which would make the copies stale. */
    if (install_is_committing(replica) && install->state != INSTALL_SWITCHING &&
        !install->is_running) {
        install->state = INSTALL_DISCARDING;
        task_start(install, (struct io_task){.run = forget_run, .done = task_done});
    }
}

void install_free(struct replica *replica)
{
    if (replica->install) {
        install_stop(replica);
        io_task_wait(&replica->install->task);
        install_destroy(replica);
    }
}

/* -- Copying -- */

/* Return the source of a copy that is made to catch up: first the @leader, and after failures each
 * peer in turn. */
static struct replica_id catch_up_source(const struct replica *replica,
                                         const struct replica_id *leader)
{
    const struct consensus *consensus = &replica->consensus;
    uint32_t turn = replica->catch_up_turn % (uint32_t)(consensus->peer_count + 1);

    const struct replica_id *source =
        turn == 0 ? leader : consensus_peer(consensus, (int32_t)turn - 1);
    return replica_is_self(replica, source) ? *leader : *source;
}

static void request_send(struct replica_install *install)
{
    struct replica *replica = install->replica;
    int64_t end = install->files.manifest.end.offset;

    int64_t start =
        install->is_repair ? repair_needed_start(replica) : replica->partition->offset_start;
    if (start > install->offset && start < end) {
        install->offset = start;
    }
    install->state = INSTALL_ASKING;
    install->due_ns = replica_now_ns(replica) + replica->consensus.timeout_ns;
    repair_send_request(replica, &install->source,
                        (struct consensus_repair){.subject = REPAIR_SUBJECT_COPY,
                                                  .offset = install->offset,
                                                  .offset_end = end});
}

/* Give up the copy from the source of @install, with @result, and prepare that from the next. */
static void leave_source(struct replica_install *install, enum copy_result result)
{
    struct replica *replica = install->replica;
    const struct consensus *consensus = &replica->consensus;

    install_abandon(install);
    if (!install->is_repair) {
        replica->catch_up_turn++;
        /* This copy takes the place of any repair, which the leader's offers cancel. */
        replica->has_repair_failed = replica->damage >= 0;
        return;
    }
    /* A node has only one replica of a log, so its answer counts for an earlier one too. */
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        if (node_id_equal(consensus_peer(consensus, peer)->node, install->source.node)) {
            replica->streams[peer].copy_result = result;
        }
    }
    if (find_peer_with(replica, COPY_UNTRIED) != QUORUM_NO_MEMBER || install_is_refused(replica)) {
        replica->repair_ns = 0;
        return;
    }
    install_end_round(replica);
    replica->has_repair_failed = true;
    repair_record_failure(replica);
}

/* Repeat the last request, or give up the source after too many failures. */
static void request_retry(struct replica_install *install)
{
    if (++install->failures < SILENT_TIMEOUTS) {
        request_send(install);
    } else {
        leave_source(install, COPY_FAILED);
    }
}

/* Return whether @install is copying segments in order to repair corruption, and the local segment
 * at @offset is only a placeholder for files that were lost. */
static bool repairs_lost_segment(const struct replica_install *install, int64_t offset)
{
    const struct segment_log *segments = install->replica->partition->segments;

    return install->is_repair &&
           (segment_log_boundary(segments, offset).kind & DIGEST_ENTRY_LOST) != 0;
}

static struct digest_entry boundary_of(const struct consensus_repair *response)
{
    return (struct digest_entry){.offset = response->boundary.offset,
                                 .internal_count = response->boundary.internal_count,
                                 .digest = response->boundary.digest,
                                 .clock_ms = response->boundary.clock_ms,
                                 .epoch = response->boundary.epoch};
}

/* Return whether the response @msg is intact, and stays within a copy that ends at @offset_end. */
static bool is_response_valid(const struct peer_msg *msg, int64_t offset_end)
{
    const struct consensus_repair *response = &msg->message.as.repair;
    struct batch_header header;

    /* Verify the response's checksum too. A batch's own checksum does not cover its offset, and
     * compaction leaves gaps, so a corrupt offset would look valid. */
    if (response->offset_end > offset_end || response->marker_span < 0 ||
        response->checksum != checksum_crc32c(0, msg->batches)) {
        return false;
    }
    for (struct bytes rest = msg->batches; rest.count > 0; rest = bytes_after(rest, header.bytes)) {
        if (batch_read_verified(rest, &header, nullptr) != PYR_OK) {
            return false;
        }
    }
    return msg->batches.count == 0 ||
           (response->internal_count >= 0 && response->internal_count <= offset_end);
}

void install_on_batches(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_install *install = replica->install;
    const struct consensus_repair *response = &msg->message.as.repair;
    ASSERT(repair_subject(response) == REPAIR_SUBJECT_COPY);

    if (!install || install->state != INSTALL_ASKING || response->offset != install->offset ||
        !node_id_equal(msg->envelope.from.node, install->source.node)) {
        return;
    }
    if (response->is_missing) {
        leave_source(install, COPY_REFUSED);
        return;
    }
    struct segment_manifest *manifest = &install->files.manifest;
    if (!is_response_valid(msg, manifest->end.offset)) {
        request_retry(install);
        return;
    }
    const struct compaction_marks marks = {.cleaned_to = response->cleaned_to,
                                           .purged_to =
                                               MIN(response->purged_to, response->offset_end)};
    int64_t cleaned_to = manifest->cleaned_to;
    bool is_complete = compaction_marks_accept(marks, install->offset, &cleaned_to) ||
                       MUTANT(install_ignores_purge);
    if (!is_complete) {
        leave_source(install, COPY_FAILED);
        return;
    }
    if (!input_set(install, msg->batches)) {
        request_retry(install);
        return;
    }
    if (repairs_lost_segment(install, install->offset) &&
        !segment_install_split(&install->files, boundary_of(response))) {
        request_retry(install);
        return;
    }
    if (marks.purged_to > install->offset && marks.purged_to <= cleaned_to) {
        manifest->purged_to = marks.purged_to;
        int64_t tombstones_to = MIN(response->purged_to - response->marker_span, marks.purged_to);
        if (tombstones_to > install->offset) {
            manifest->tombstones_purged_to = tombstones_to;
        }
    }
    manifest->cleaned_to = cleaned_to;
    install->internal_count = response->internal_count;
    if (replica->consensus.number == QUORUM_NO_MEMBER) {
        install->request_ns =
            replicator_next_copy_ns(replica, replica->consensus.self.from.node, msg->batches.count);
    }
    install->failures = 0;
    install->offset = response->offset_end;
    job_start(install, INSTALL_WRITING);
}

/* -- Catching up -- */

/* Return whether the local log does not contain the committed position @end, so that it has to be
 * replaced with the leader's segments. */
static bool log_lacks(const struct replica *replica, const struct digest_entry *end)
{
    const struct consensus *consensus = &replica->consensus;

    return end->offset > consensus->committed &&
           epochs_before(&consensus->epochs, end->offset) != end->epoch;
}

/* Return whether @install, a copy of the leader's segments, is still worth finishing. It is if the
 * last batch to be copied is missing from the local log and is still in the leader's log. @offered
 * is the leader's latest list of segments. */
static bool is_useful(const struct replica_install *install, const struct segment_manifest *offered)
{
    const struct digest_entry *end = &install->files.manifest.end;

    if (install->is_repair) {
        return false;
    }
    bool is_range_offered = end->offset <= offered->end.offset &&
                            end->offset > offered->offset_start &&
                            install->offset >= offered->offset_start;
    return is_range_offered &&
           epoch_range_has(segment_manifest_epochs(offered, end->offset - 1), end->epoch) &&
           log_lacks(install->replica, end);
}

bool install_on_offer(struct replica *replica, struct peer_msg *msg)
{
    struct replica_install *install = replica->install;
    struct segment_manifest offered;
    if (!segment_manifest_decode(msg->batches, &offered) ||
        msg->message.epoch < replica->consensus.promised_epoch ||
        !log_lacks(replica, &offered.end)) {
        return true;
    }
    if (!epoch_node_is_valid(msg->envelope.from.node)) {
        return false; /* No request could be sent to it. */
    }
    replica_schedule(replica);
    if (!install) {
        bool may_start = !replica->partition->has_install_file &&
                         partition_require_dir(replica->partition, nullptr) == PYR_OK;
        install = may_start ? install_create(replica, INSTALL_STARTING) : nullptr;
        if (install) {
            /* INL-1: the copied segments are not in the WAL, so a checkpoint must first record that
             * the log has a directory. */
            checkpoint_await(install);
            install->source = catch_up_source(replica, &msg->envelope.from);
            install->is_canceled = !staging_init(install, &offered);
        }
        return false;
    }
    if (!is_useful(install, &offered)) {
        install->is_canceled = true;
    }
    /* A segment cannot be replaced while repair.c is using it. */
    if (install->is_canceled || install->state != INSTALL_STAGED || replica->repair ||
        !checkpoint_poll(install)) {
        return false; /* CMP-2 */
    }
    const struct digest_entry *end = &install->files.manifest.end;
    msg->message.as.install_snapshot.position = (struct quorum_position){end->epoch, end->offset};
    return true;
}

/* -- Switching -- */

bool install_is_committing(const struct replica *replica)
{
    const struct replica_install *install = replica->install;

    return install && install->state >= INSTALL_COMMITTING && install->state <= INSTALL_SWITCHING;
}

bool install_commit(struct replica *replica, struct bytes snapshot)
{
    struct replica_install *install = replica->install;
    ASSERT(install->state == INSTALL_STAGED); /* CMP-2 */

    if (!input_set(install, snapshot)) {
        return false;
    }
    install->files.manifest.entry_number = replica->partition->entry_number;
    job_start(install, INSTALL_COMMITTING);
    return true;
}

static enum pyr_err switch_run(struct io_task *task, struct pyr_error *reterr)
{
    const struct replica_install *install = task->job.ctx;
    return segment_install_rename(install->io, install->dir, &install->files.manifest, reterr);
}

/* Switch the open log to the copied segments, after switch_run() has renamed them. The old files
 * are gone, so this happens even if the replica has stopped meanwhile. After an error, recovery
 * finishes the switch at the next start. */
static void switch_done(struct io_task *task)
{
    struct replica_install *install = task->job.ctx;
    struct replica *replica = install->replica;
    struct partition *partition = replica->partition;

    task_done(task);
    partition->has_install_file = true;
    segment_install_apply(&install->files, partition->segments, task->err == PYR_OK);
    if (task->err == PYR_OK) {
        partition_install(partition, &install->files);
    }
    if (task->err == PYR_OK && !install->is_repair) {
        replica_epochs_fill(partition, &replica->consensus.epochs);
        consensus_set_installed_start(&replica->consensus, replica_first_position(partition));
    }
    replica_schedule(replica);
}

enum pyr_err install_apply(struct replica *replica, struct pyr_error *reterr)
{
    struct replica_install *install = replica->install;
    struct partition *partition = replica->partition;
    const struct segment_manifest *manifest = &install->files.manifest;

    bool is_ready = install->state == INSTALL_COMMITTED &&
                    (install->is_repair || replica_epochs_reserve(replica, manifest->epoch_count));
    if (is_ready && segment_install_plan(&install->files, partition->segments, nullptr) == PYR_OK) {
        install->state = INSTALL_SWITCHING;
        task_start(install, (struct io_task){.run = switch_run, .done = switch_done});
    }
    if (install->state != INSTALL_SWITCHING) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is installing segments", partition->name);
    }
    TRY(io_task_result(&install->task, reterr));
    install->state = INSTALL_APPLIED;
    replica->counts.installs++;
    replica->catch_up_turn = 0;
    if (install->is_repair && replica->snapshot_offset < manifest->end.offset) {
        replica->forgoes_snapshot = true;
    }
    repair_on_install(replica, manifest->end.offset);
    checkpoint_await(install);
    return PYR_OK;
}

/* -- Stepping -- */

/* Return whether the segments that a repair has copied may replace the damaged ones now. */
static bool repair_may_commit(struct replica_install *install)
{
    struct replica *replica = install->replica;
    int64_t end = install->files.manifest.end.offset;

    if (!checkpoint_poll(install)) {
        return false;
    }
    /* The damage can keep the state from being built or saved (LOS-3). Waiting for a
     * snapshot would then never end, so the state is built from the copy instead. */
    if (!replica->state.is_known) {
        return replica->snapshot_offset >= end || replica->state_failure == PYR_ERR_CORRUPT;
    }
    return !replica_may_snapshot(replica) || replica_snapshot_covers(replica, end); /* CMP-4 */
}

/* Return whether the log still needs the segments that @install is copying. */
static bool is_needed(const struct replica_install *install)
{
    const struct replica *replica = install->replica;
    const struct digest_entry *end = &install->files.manifest.end;

    if (install->is_repair) {
        return install->state == INSTALL_STARTING || end->offset > replica->partition->offset_start;
    }
    return log_lacks(replica, end);
}

static void copy_begin(struct replica_install *install)
{
    if (install->is_repair && !repair_init(install)) {
        install_abandon(install);
    } else {
        request_send(install);
    }
}

/* Take the next step in copying the segments. The log has not switched to them yet, so the copy can
 * still be abandoned. @is_due says that it is time to repeat a request or to poll again. */
static void staging_step(struct replica_install *install, bool is_due)
{
    struct replica *replica = install->replica;
    const struct partition *partition = replica->partition;

    if (install->is_canceled || install->err != PYR_OK || !is_needed(install)) {
        install_abandon(install);
    } else if (install->state == INSTALL_STARTING) {
        if (!partition->compaction.job && !partition->works[WORK_APPEND]) {
            copy_begin(install);
        }
    } else if (install->state == INSTALL_ASKING) {
        if (is_due) {
            request_retry(install);
        }
    } else if (install->request_ns > replica_now_ns(replica)) {
        install->due_ns = install->request_ns;
    } else if (install->offset < install->files.manifest.end.offset) {
        request_send(install);
    } else {
        install->state = INSTALL_STAGED;
        if (install->is_repair && repair_may_commit(install)) {
            job_start(install, INSTALL_COMMITTING);
        }
    }
}

/* Take the next step in switching to the copied segments. The switch has begun on disk and cannot
 * be abandoned, so a job that failed is retried once @is_due. */
static void switching_step(struct replica_install *install, bool is_due)
{
    struct replica *replica = install->replica;
    struct pyr_error error;

    if (install->err != PYR_OK) {
        if (is_due) {
            job_start(install, install->state);
        }
    } else if (install->state == INSTALL_FINISHING) {
        replica->partition->has_install_file = false;
        install_destroy(replica);
    } else if (install->state == INSTALL_APPLIED) {
        if (checkpoint_poll(install)) {
            job_start(install, INSTALL_FINISHING);
        }
    } else {
        /* A repair switches now. A follower that is catching up switches when it resets its log. */
        if (install->state == INSTALL_COMMITTING) {
            install->state = INSTALL_COMMITTED;
        }
        if (install->is_repair) {
            IGNORE_ERROR(install_apply(replica, &error), "the next step tries again");
        }
    }
}

void install_step(struct replica *replica)
{
    if (!replica->install && replica->partition->has_install_file &&
        install_create(replica, INSTALL_APPLIED)) {
        /* Crash recovery has completed a switch to copied segments. The old segments may be deleted
         * only after the next checkpoint. */
        checkpoint_await(replica->install);
    }
    struct replica_install *install = replica->install;
    if (!install || install->is_running) {
        return;
    }
    uint64_t now_ns = replica_now_ns(replica);
    bool is_due = now_ns >= install->due_ns;
    if (install->state == INSTALL_DISCARDING) {
        install_destroy(replica);
    } else if (install->state > INSTALL_DISCARDING) {
        switching_step(install, is_due);
    } else if (!replica_has_deferred(replica)) {
        staging_step(install, is_due);
    }
    install = replica->install;
    if (install && (install->due_ns <= now_ns || install->state == INSTALL_COMMITTED)) {
        install->due_ns = now_ns + replica->consensus.timeout_ns / INSTALL_POLLS_PER_TIMEOUT;
    }
}

bool install_is_copying(const struct replica *replica)
{
    return replica->install && replica->install->state < INSTALL_APPLIED;
}

void install_on_rate_change(struct replica *replica, const struct copy_rates *rates)
{
    struct replica_install *install = replica->install;

    if (install && install->request_ns > replica_now_ns(replica)) {
        install->request_ns = replicator_rescale_ns(replica, replica->consensus.self.from.node,
                                                    install->request_ns, rates);
        install->due_ns = MIN(install->due_ns, install->request_ns);
    }
}

uint64_t install_due_ns(const struct replica *replica)
{
    const struct replica_install *install = replica->install;

    return install && !install->is_running ? install->due_ns : UINT64_MAX;
}
