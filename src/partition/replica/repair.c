/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs damaged ranges of a replica's segments with data from its peers.
 *
 * When the scrub, a read or the replicator reports a damaged offset, a repair goes through four
 * states:
 *
 *   SEEKING   a job scans for the damaged batch, as the scrub does
 *   FINDING   a job finds the digest entries on either side of it
 *   ASKING    the range between them is requested from one peer after another
 *   WRITING   a job verifies the data against the digests and writes it (segment/repair.h)
 *
 * It then seeks again from the start of the range. That verifies the write and finds the next
 * damaged range, since one lost write often damages many.
 *
 * The log stays available, except for reads of the damaged range. Segments hold only committed data
 * (PAR-9) and the digests prove a response correct, so any peer may respond, regardless of epoch.
 *
 * A replica repairs one range and serves one request at a time. If no peer supplies the range, it
 * retries later. A range that all peers have deleted disappears when the local log start advances,
 * unless it hides the configuration (see below).
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#include "segment/repair.h"

#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"
#include "partition/shard/internal.h"
#include "quorum/commit.h"
#include "segment/read.h"
#include "segment/writer.h"

enum {
    ASKS_PER_PEER = 3,
    SEEK_BYTES = 8 << 20,    /* More than any single read covers. */
    LOAN_BYTES = 256 * 1024, /* Maximum response size, unless a single batch is larger. */
};

#define MEND_RETRY_NS UINT64_C(10000000000)

enum mend_state { MEND_SEEKING, MEND_FINDING, MEND_ASKING, MEND_WRITING };

/* A repair in progress. */
struct member_mend {
    struct io_job job;
    struct member *member;
    enum mend_state state;
    bool is_done;    /* The current job has finished. */
    bool is_written; /* The segment may still be appended to. */
    int64_t offset;  /* Where the damage was found. */
    int64_t wrote;   /* End of the last range repaired, or 0. */
    struct segment_scrub scrub;
    struct segment_view view;
    struct segment_mend place;
    struct bytes_mut room;
    size_t count; /* Bytes received so far. */
    int64_t next; /* The next offset to request. */
    uint32_t asks;
    uint64_t asked_ns;
    enum pyr_err err;
    struct pyr_error error;
};

static uint64_t now_of(const struct member *member)
{
    ASSERT(member->partition);

    return io_now_mono_ns(member->partition->shard->io);
}

/* -- Repairing an unreadable configuration -- */

/*
 * If damage hides a replica's configuration, it must not participate: removed voters of an older
 * configuration could elect it.
 *
 * It requests the damaged range from each peer of its initial configuration, and from any peer that
 * sends it batches. A peer that has the range returns it. A peer that has deleted it returns a
 * snapshot as of its commit offset. Committed state is the same everywhere, so one response
 * suffices. The snapshot is accepted only if it extends past the damage, so that its configuration
 * is at least as new as any unreadable one (BLD-1). A damaged local snapshot is replaced in the
 * same way.
 *
 * The log is not reset here, because other replicas may rely on its tail. The replica keeps its
 * promised epoch and log end and rejoins as after any outage; its leader decides whether it needs a
 * reset (RPL-10).
 *
 * Invariants:
 *   BLD-1  a replica that cannot read part of its log never uses a configuration older than that
 *          part
 *
 * Threads: the shard's thread. Accepting a snapshot blocks for a write.
 */

/* Send a snapshot if the repair request @letter is from a replica without a configuration and the
 * range is deleted here. Returns whether that was the case. */
static bool blind_tell(struct member *member, const struct member_letter *letter)
{
    struct partition *partition = member->partition;
    const struct replica_mend *wanted = &letter->message.as.mend;
    ASSERT(letter->message.kind == REPLICA_MEND);

    bool is_gone = wanted->offset_end == wanted->offset || /* An empty range asks for a snapshot. */
                   wanted->offset < member->replica.floor.end;
    bool is_asked = letter->message.config_end == QUORUM_END_UNKNOWN && is_gone;
    if (!is_asked || !member->fold.is_known || MUTANT(blind_for_ever)) {
        return false;
    }
    size_t count = 0;
    uint8_t *data = fold_encode(&member->fold, &partition->id, &member->replica.epochs, &count);
    if (data) {
        struct replica_message message = letter->message;
        message.kind = REPLICA_MEND_ANSWER;
        message.promise = member->replica.promise_durable;
        message.config_end = member->replica.config_end;
        message.as.mend.offset_end = wanted->offset;
        member_send_to(member, &letter->envelope.from, &message, (struct bytes){data, count});
        io_free(partition->shard->io, data);
    }
    return true;
}

/* Save the untrusted @payload as the snapshot if it is valid and extends past the damage. Returns
 * whether it was saved, in which case the state must be rebuilt. Blocks for a write. */
static bool blind_learn(struct member *member, struct bytes payload)
{
    struct partition *partition = member->partition;
    struct fold_place place = {0};
    ASSERT(member_fold_is_quiet(member));

    bool is_past = fold_inspect(payload, &partition->id, &place) == PYR_OK &&
                   place.position.end > member->damage; /* BLD-1 */
    if (!member->is_blind || !is_past) {
        return false;
    }
    char folder[PATH_BYTES_MAX];
    folder_path(partition->shard->folder, partition->name, folder);
    enum pyr_err err =
        segment_file_replace(partition->shard->io, folder, FOLD_FILE_NAME, payload, NULL);
    member->fold_retry_ns = 0;
    member->counts.blind_told += err == PYR_OK;
    return err == PYR_OK;
}

/* -- Repairing local damage -- */

void partition_damaged(struct partition *partition, int64_t offset)
{
    struct member *member = partition->member;
    ASSERT(offset >= 0);
    ASSERT(offset <= partition->offset_end);

    if (member && member->damage < 0) {
        member->damage = offset;
        member->mend_ns = 0;
        member_note(member);
    }
}

static void mend_run(struct io_job *job)
{
    struct member_mend *mend = job->ctx;
    ASSERT(mend->state != MEND_ASKING);
    ASSERT(!mend->is_done);

    if (mend->state == MEND_SEEKING) {
        segment_scrub_run(&mend->scrub);
    } else if (mend->state == MEND_FINDING) {
        mend->err = segment_mend_find(&mend->view, mend->offset, mend->is_written, &mend->place,
                                      &mend->error);
    } else {
        const struct bytes batches = {mend->room.data, mend->count};
        mend->err = segment_mend_write(&mend->view, &mend->place, batches, &mend->error);
    }
}

static void mend_done(struct io_job *job)
{
    struct member_mend *mend = job->ctx;
    ASSERT(mend->member->reads > 0);
    ASSERT(!mend->is_done);

    mend->is_done = true;
    mend->member->reads--;
    member_note(mend->member);
}

static void mend_job(struct member_mend *mend, enum mend_state state)
{
    ASSERT(state != MEND_ASKING);
    ASSERT(mend->member->mend == mend);

    mend->state = state;
    mend->is_done = false;
    mend->member->reads++;
    mend->job = (struct io_job){.run = mend_run, .done = mend_done, .ctx = mend};
    io_job_start(mend->member->partition->shard->loop, &mend->job);
}

static void mend_free(struct member *member)
{
    struct member_mend *mend = member->mend;
    struct io *io = member->partition->shard->io;
    ASSERT(mend->member == member);

    if (mend->scrub.view.segment) {
        enum pyr_err err = segment_scrub_apply(&mend->scrub, member->partition->segments, NULL);
        (void)err; /* The result is no longer needed. */
    }
    segment_scrub_deinit(&mend->scrub, io);
    if (mend->view.segment) {
        segment_log_view_release(member->partition->segments, &mend->view);
    }
    io_free(io, mend->room.data);
    io_free(io, mend);
    member->mend = NULL;
}

/* Give up until the retry time, and notify the owner. */
static void mend_leave(struct member *member)
{
    mend_free(member);
    member->mend_ns = now_of(member) + MEND_RETRY_NS;
    member->counts.mends_vain++;
    if (member->options.changed) {
        member->options.changed(member->options.ctx);
    }
}

/* End the repair: the damage is fixed, or was transient. */
static void mend_forget(struct member *member)
{
    member->damage = -1;
    mend_free(member);
}

/* Scan for damage from @offset onward. */
static void mend_seek(struct member *member, int64_t offset)
{
    struct member_mend *mend = member->mend;
    struct segment_log *segments = member->partition->segments;
    ASSERT(!mend->view.segment);
    ASSERT(!mend->room.data);

    segment_scrub_begin(&mend->scrub, segments, offset);
    if (segment_scrub_plan(&mend->scrub, segments, SEEK_BYTES)) {
        mend_job(mend, MEND_SEEKING);
    } else {
        mend_forget(member);
    }
}

/* Return whether the log will not be written until it is repaired, so that even its last block can
 * be. That holds for a fully flushed replica without a configuration. */
static bool is_at_rest(const struct member *member)
{
    const struct partition *partition = member->partition;
    ASSERT(partition->is_replicated);

    return member->is_blind && partition->offset_written == flush_end(partition) &&
           !partition->works[WORK_APPEND];
}

/* Record a successful repair. */
static void mend_count(struct member *member)
{
    struct partition *partition = member->partition;

    member->counts.mends++;
    member->mend_ns = 0;       /* Only failed repairs delay the next one. */
    member->fold_retry_ns = 0; /* The damage may have prevented building the state. */
    partition->shard->scrub.report.mends++;
    partition->scrub.damage_segment = -1;
    if (member->options.changed) {
        member->options.changed(member->options.ctx);
    }
}

static void mend_sought(struct member *member)
{
    struct member_mend *mend = member->mend;
    struct segment_log *segments = member->partition->segments;
    ASSERT(mend->state == MEND_SEEKING);
    ASSERT(mend->is_done);

    enum pyr_err err = segment_scrub_apply(&mend->scrub, segments, NULL);
    mend->offset = mend->scrub.damage;
    bool is_found = err == PYR_ERR_CORRUPT && mend->offset < mend->scrub.offset;
    if (is_found && mend->offset < mend->wrote) { /* The repaired range is still damaged. */
        mend_leave(member);
        return;
    }
    if (mend->wrote > 0) {
        mend_count(member);
    }
    if (!is_found || /* Or only the index files are damaged; the next open rebuilds them. */
        segment_log_view_kept(segments, mend->offset, &mend->view, NULL) != PYR_OK) {
        mend_forget(member);
        return;
    }
    mend->is_written =
        mend->view.shape.identity.offset_base == segment_log_synced(segments).segment &&
        !is_at_rest(member);
    mend_job(mend, MEND_FINDING);
}

/* Return how many requests to send before giving up. A replica without a configuration also asks
 * the peer that sends it batches, because its initial peers may all be gone. */
static uint32_t asks_max(const struct member *member)
{
    ASSERT(member->replica.peer_count <= REPLICA_PEERS_MAX);

    return ASKS_PER_PEER * ((uint32_t)member->replica.peer_count + member->is_blind);
}

/* Request the missing data from the next peer. */
static void mend_ask(struct member *member)
{
    struct member_mend *mend = member->mend;
    const struct replica *replica = &member->replica;
    ASSERT(mend->state == MEND_ASKING);
    ASSERT(mend->next <= mend->place.behind.offset);

    if (mend->asks >= asks_max(member)) {
        mend_leave(member);
        return;
    }
    int32_t peer = (int32_t)(mend->asks % (asks_max(member) / ASKS_PER_PEER));
    const struct quorum_member *to =
        peer < replica->peer_count ? replica_peer(replica, peer) : &member->caller;
    mend->asks++;
    mend->asked_ns = now_of(member);
    if (to->node.value > 0 && !node_id_equal(to->node, replica->self.from.node)) {
        const struct replica_message message = {
            .kind = REPLICA_MEND,
            .epoch = replica->promise,
            .promise = replica->promise_durable,
            .config_end = member->is_blind ? QUORUM_END_UNKNOWN : replica->config_end,
            .as.mend = {.offset = mend->next, .offset_end = mend->place.behind.offset}};
        member_send_to(member, to, &message, (struct bytes){0});
    } else {
        mend->asked_ns = 0; /* No peer in this slot; try the next at once. */
    }
}

/* Request a snapshot, because batches at @offset would not help. */
static void mend_ask_fold(struct member *member, int64_t offset)
{
    struct member_mend *mend = member->mend;
    ASSERT(member->is_blind);
    ASSERT(!mend->room.data);

    mend->place.before.offset = offset;
    mend->place.behind.offset = offset;
    mend->next = offset;
    mend->state = MEND_ASKING;
    mend_ask(member);
}

static void mend_begin(struct member *member)
{
    struct partition *partition = member->partition;
    struct io *io = partition->shard->io;
    struct member_mend *mend = io_alloc(io, sizeof *mend, _Alignof(struct member_mend));
    ASSERT(!member->mend);

    member->mend_ns = now_of(member) + MEND_RETRY_NS;
    if (!mend || segment_scrub_init(&mend->scrub, io, SCRUB_STEP_BYTES) != PYR_OK) {
        io_free(io, mend);
        return;
    }
    mend->member = member;
    member->mend = mend;
    if (member->lacks_snapshot) {
        mend_ask_fold(member, member->damage);
    } else {
        mend_seek(member, member->damage);
    }
}

static void mend_found(struct member *member)
{
    struct member_mend *mend = member->mend;
    ASSERT(mend->state == MEND_FINDING);
    ASSERT(mend->is_done);

    size_t bytes = mend->place.behind.position - mend->place.before.position;
    if (mend->err == PYR_OK) {
        mend->room =
            (struct bytes_mut){io_alloc_raw(member->partition->shard->io, bytes, 1), bytes};
    }
    if (!mend->room.data && !member->is_blind) {
        mend_leave(member);
        return;
    }
    if (!mend->room.data) {
        mend_ask_fold(member, mend->offset);
        return;
    }
    mend->next = mend->place.before.offset;
    mend->state = MEND_ASKING;
    mend_ask(member);
}

static void mend_wrote(struct member *member)
{
    struct member_mend *mend = member->mend;
    struct partition *partition = member->partition;
    ASSERT(mend->state == MEND_WRITING);
    ASSERT(mend->is_done);

    if (mend->err == PYR_ERR_INVALID && mend->asks < asks_max(member)) {
        mend->count = 0; /* Another peer may have a good copy. */
        mend->next = mend->place.before.offset;
        mend->state = MEND_ASKING;
        mend_ask(member);
        return;
    }
    if (mend->err != PYR_OK) {
        mend_leave(member);
        return;
    }
    segment_log_view_release(partition->segments, &mend->view);
    io_free(partition->shard->io, mend->room.data);
    mend->view = (struct segment_view){0};
    mend->room = (struct bytes_mut){0};
    mend->count = 0;
    mend->asks = 0;
    mend->wrote = mend->place.behind.offset;
    mend_seek(member, mend->place.before.offset);
}

void mend_answer(struct member *member, const struct member_letter *letter)
{
    struct member_mend *mend = member->mend;
    const struct replica_mend *said = &letter->message.as.mend;
    ASSERT(letter->message.kind == REPLICA_MEND_ANSWER);
    ASSERT(!mend || mend->member == member);

    bool is_ours = mend && mend->state == MEND_ASKING && said->offset == mend->next &&
                   letter->batches.count > 0;
    if (is_ours && replica_message_has_fold(&letter->message) &&
        blind_learn(member, letter->batches)) {
        mend_forget(member); /* The snapshot supersedes the damaged range. */
        return;
    }
    bool has_batches = is_ours && said->offset_end > mend->next &&
                       letter->batches.count <= mend->room.count - mend->count;
    if (!has_batches) {
        return;
    }
    memcpy(mend->room.data + mend->count, letter->batches.data, letter->batches.count);
    mend->count += letter->batches.count;
    mend->next = said->offset_end;
    if (mend->count == mend->room.count) {
        mend_job(mend, MEND_WRITING);
    } else {
        mend->asks--; /* Ask the same peer for the rest. */
        mend_ask(member);
    }
}

/* -- Serving repair requests -- */

void mend_question(struct member *member, const struct member_letter *letter)
{
    const struct replica_mend *wanted = &letter->message.as.mend;
    ASSERT(letter->message.kind == REPLICA_MEND);
    ASSERT(member->partition->is_replicated);

    bool makes_sense = wanted->offset >= 0 && wanted->offset_end > wanted->offset &&
                       wanted->offset_end <= member->partition->offset_committed;
    if (wanted->offset >= 0 && blind_tell(member, letter)) {
        return;
    }
    if (makes_sense && !member->loan) { /* Otherwise the requester retries or asks another peer. */
        member->loan = peer_read_create(member, &letter->message, wanted->offset,
                                        wanted->offset_end, LOAN_BYTES);
        if (member->loan) {
            member->loan->to = letter->envelope.from;
            peer_read_start(member->loan);
        }
    }
}

/* Send the data that was read for a repair request. */
static void loan_end(struct member *member)
{
    struct peer_read *loan = member->loan;
    const struct segment_run *run = &loan->log.reader.run;
    ASSERT(loan->is_done);
    ASSERT(loan->message.kind == REPLICA_MEND);

    /* Respond even to non-members: a requester that cannot read its configuration may not know the
     * current peers. */
    if (loan->log.err == PYR_OK && run->data.count > 0) {
        struct replica_message message = loan->message;
        message.kind = REPLICA_MEND_ANSWER;
        message.promise = member->replica.promise_durable;
        message.config_end = member->replica.config_end;
        message.as.mend.offset_end = run->offset_next;
        member_send_to(member, &loan->to, &message, run->data);
    }
    peer_read_free(loan);
    member->loan = NULL;
}

/* -- Stepping -- */

void mend_step(struct member *member)
{
    struct member_mend *mend = member->mend;
    ASSERT(member->failure.code == PYR_OK);
    ASSERT(!member->is_stopping);

    if (member->loan && member->loan->is_done) {
        loan_end(member);
    }
    if (!mend && member->damage >= 0 && now_of(member) >= member->mend_ns) {
        mend_begin(member);
    } else if (mend && mend->state == MEND_ASKING) {
        if (now_of(member) >= mend->asked_ns + member->replica.timeout_ns) {
            mend_ask(member);
        }
    } else if (mend && mend->is_done && mend->state == MEND_SEEKING) {
        mend_sought(member);
    } else if (mend && mend->is_done && mend->state == MEND_FINDING) {
        mend_found(member);
    } else if (mend && mend->is_done) {
        mend_wrote(member);
    }
}

uint64_t mend_due_ns(const struct member *member)
{
    const struct member_mend *mend = member->mend;
    ASSERT(member->partition);
    ASSERT(!mend || member->damage >= 0);

    if (mend) {
        return mend->state == MEND_ASKING ? mend->asked_ns + member->replica.timeout_ns
                                          : UINT64_MAX;
    }
    return member->damage >= 0 ? member->mend_ns : UINT64_MAX;
}

void mend_end(struct member *member)
{
    ASSERT(member->reads == 0);
    ASSERT(member->is_stopping);

    if (member->mend) {
        mend_free(member);
    }
    if (member->loan) {
        peer_read_free(member->loan);
        member->loan = NULL;
    }
}
