/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/repair - what a replica's disk has lost of a log, another replica gives back.
 *
 *      scrub, a read, the feed: damage at 4711
 *          |
 *          v
 *  +-> SEEKING (job)   a read is wrong as a whole: which batch is it? As the scrub looks
 *  |   FINDING (job)   the stored points around it: from 4700 to 4730
 *  |   ASKING          MEND 4700..4730 --> one replica after the other
 *  |                   <-- MEND_ANSWER, as often as it takes
 *  +-- WRITING (job)   proven by the points' digests, written in its place (segment/repair.h)
 *
 * Then it seeks again from 4700. That reads back what was written, and finds the next stretch at
 * once: a write that was lost spoils dozens in a row.
 *
 * The log goes on all the while; readers of that stretch meet the damage until it is gone, and go
 * elsewhere. Only what is committed is in segments (PAR-9), so every replica has the same there,
 * and who answers needs no epoch and no vote: the points say whether it is true.
 *
 * One stretch at a time, and one question that is answered here. What nobody has is tried again
 * after a while; it may be that the others were away. What is gone everywhere, since the log begins
 * later now, goes here as well, with the start; only who cannot read its members for it has to be
 * told (repair.c).
 *
 * Threads: the shard's owner; the jobs on the pool.   Memory: the stretch.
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
    SEEK_BYTES = 8 << 20,    /* What one read may have wanted, and more. */
    LOAN_BYTES = 256 * 1024, /* Of one answer, but for one batch that is larger. */
};

#define MEND_RETRY_NS UINT64_C(10000000000)

enum mend_state { MEND_SEEKING, MEND_FINDING, MEND_ASKING, MEND_WRITING };

/* A stretch that is being mended. */
struct member_mend {
    struct io_job job;
    struct member *member;
    enum mend_state state;
    bool is_done;    /* The job is. */
    bool is_written; /* The segment may be written to. */
    int64_t offset;  /* Where the damage was met. */
    int64_t wrote;   /* Where the stretch ends that was written last; 0: none was. */
    struct segment_scrub scrub;
    struct segment_view view;
    struct segment_mend place;
    struct bytes_mut room;
    size_t count; /* Of batches that have come, */
    int64_t next; /* up to here. */
    uint32_t asks;
    uint64_t asked_ns;
    enum pyr_err err;
    struct pyr_error error;
};

static uint64_t now_of(const struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->partition->shard->io);

    return io_now_mono_ns(member->partition->shard->io);
}

/* -- Repairing an unreadable configuration -- */

/*
 * A replica that cannot read who the members of its log are.
 *
 *      log        |0 ...x... 257|              members stand in x, which is damaged
 *      others             |4711 ........ committed 9000 .. end|
 *
 *      MEND       x: what stood there?  --> one after the other, and who sends batches
 *                 somebody has it       <-- batches: mended (repair.c), and folded anew
 *                 it is gone everywhere <-- the fold as of 9000, which is what x and all behind it
 *                                           came to
 *
 * It takes no part before it knows them: by members that others have struck off it might be
 * elected. What came to be committed is the same at everybody, so one replica is enough to say it,
 * whoever that is and whoever leads. It is taken only if it reaches past the damage; then the
 * members in it are as new as any that this log has and cannot read, or newer (BLD-1).
 *
 * So it is where the log is whole, but has lost its begin, and the snapshot that stands for that is
 * damaged: x is then all that lies before the log's start.
 *
 * Nothing is emptied here. Others may have counted on the end of this log, though its begin is
 * worth nothing: so it stays as it was, promise and end, and the replica asks what it had told
 * them, votes and is sent batches like any that was away. Whether its log has to begin anew is for
 * its leader to say, by the rule for all (RPL-10).
 *
 * Invariants:
 *   BLD-1  Who cannot read a part of its log goes by no members older than that part
 *
 * Threads: the shard's owner. Taking a fold blocks for a write.
 */

/* Tell who asks in @letter, a MEND, and does not know its members what the log says by now, if
 * what it asks for is gone. Return whether it was to be told that. */
static bool blind_tell(struct member *member, const struct member_letter *letter)
{
    struct partition *partition = member->partition;
    const struct replica_mend *wanted = &letter->message.as.mend;
    ASSERT(letter->message.kind == REPLICA_MEND);
    ASSERT(wanted->offset >= 0);

    bool is_gone = wanted->offset_end == wanted->offset || /* Nothing would be of use there. */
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

/* Take @payload, which may be anything, as the snapshot of the fold, if it says what stood where
 * the log of @member cannot be read. Return whether it did: then the log is to be folded anew.
 * Blocks for a write. */
static bool blind_learn(struct member *member, struct bytes payload)
{
    struct partition *partition = member->partition;
    struct fold_place place = {0};
    ASSERT(member->damage >= 0);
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

/* -- Who has damage -- */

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
    ASSERT(mend);
    ASSERT(mend->member == member);

    if (mend->scrub.view.segment) {
        enum pyr_err err = segment_scrub_apply(&mend->scrub, member->partition->segments, NULL);
        (void)err; /* Nobody wants to know any more. */
    }
    segment_scrub_deinit(&mend->scrub, io);
    if (mend->view.segment) {
        segment_log_view_release(member->partition->segments, &mend->view);
    }
    io_free(io, mend->room.data);
    io_free(io, mend);
    member->mend = NULL;
}

/* Give up for now, and let the owner say so. */
static void mend_leave(struct member *member)
{
    ASSERT(member->mend);
    ASSERT(member->damage >= 0);

    mend_free(member);
    member->mend_ns = now_of(member) + MEND_RETRY_NS;
    member->counts.mends_vain++;
    if (member->options.changed) {
        member->options.changed(member->options.ctx);
    }
}

/* Forget about the damage: it is gone, or never was on the disk. */
static void mend_forget(struct member *member)
{
    ASSERT(member->mend);
    ASSERT(member->damage >= 0);

    member->damage = -1;
    mend_free(member);
}

/* Look for damage from @offset on. */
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

/* Return whether nothing is written to the log until it is mended: who knows no members hears
 * nobody, and what was committed before is in segments. Then its last block can be mended, too. */
static bool is_at_rest(const struct member *member)
{
    const struct partition *partition = member->partition;
    ASSERT(partition->is_replicated);
    ASSERT(partition->offset_written <= partition->offset_end);

    return member->is_blind && partition->offset_written == flush_end(partition) &&
           !partition->works[WORK_APPEND];
}

/* Note that a stretch is whole again. */
static void mend_count(struct member *member)
{
    struct partition *partition = member->partition;
    ASSERT(member->mend->wrote > 0);
    ASSERT(member->damage >= 0);

    member->counts.mends++;
    member->mend_ns = 0;       /* Only what was in vain is waited with. */
    member->fold_retry_ns = 0; /* It may have been what kept the log from being folded. */
    partition->shard->scrub.report.mends++;
    partition->scrub.damage_segment = -1;
    if (member->options.changed) {
        member->options.changed(member->options.ctx);
    }
}

/* Go on behind the job that has sought the damage. */
static void mend_sought(struct member *member)
{
    struct member_mend *mend = member->mend;
    struct segment_log *segments = member->partition->segments;
    ASSERT(mend->state == MEND_SEEKING);
    ASSERT(mend->is_done);

    enum pyr_err err = segment_scrub_apply(&mend->scrub, segments, NULL);
    mend->offset = mend->scrub.damage;
    bool is_found = err == PYR_ERR_CORRUPT && mend->offset < mend->scrub.offset;
    if (is_found && mend->offset < mend->wrote) { /* The disk has not kept it. */
        mend_leave(member);
        return;
    }
    if (mend->wrote > 0) {
        mend_count(member);
    }
    if (!is_found || /* Or only its index files are wrong, which the next open makes anew. */
        segment_log_view_kept(segments, mend->offset, &mend->view, NULL) != PYR_OK) {
        mend_forget(member);
        return;
    }
    mend->is_written =
        mend->view.shape.identity.offset_base == segment_log_synced(segments).segment &&
        !is_at_rest(member);
    mend_job(mend, MEND_FINDING);
}

/* Return how often others are asked before it is left for now. Who does not know its members asks
 * those that the log began with, who may all be gone, and one more: who sends it batches. */
static uint32_t asks_max(const struct member *member)
{
    ASSERT(member->replica.peer_count > 0);
    ASSERT(member->replica.peer_count <= REPLICA_PEERS_MAX);

    return ASKS_PER_PEER * ((uint32_t)member->replica.peer_count + member->is_blind);
}

/* Ask the next replica for what is missing. */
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
        mend->asked_ns = 0; /* Nobody: on to the next at once. */
    }
}

/* Ask for no batches, since none at @offset would be of use, but for what the log says by now. */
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
    ASSERT(member->damage >= 0);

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

/* Go on behind the job that has found where the damage is. */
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

/* Go on behind the job that has written. */
static void mend_wrote(struct member *member)
{
    struct member_mend *mend = member->mend;
    struct partition *partition = member->partition;
    ASSERT(mend->state == MEND_WRITING);
    ASSERT(mend->is_done);

    if (mend->err == PYR_ERR_INVALID && mend->asks < asks_max(member)) {
        mend->count = 0; /* Somebody else may have it right. */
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
        mend_forget(member); /* It is gone everywhere. */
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
        mend->asks--; /* The same once more, from there on. */
        mend_ask(member);
    }
}

/* -- Who has it whole -- */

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
    if (makes_sense && !member->loan) { /* Else it asks again, or somebody else. */
        member->loan = peer_read_create(member, &letter->message, wanted->offset,
                                        wanted->offset_end, LOAN_BYTES);
        if (member->loan) {
            member->loan->to = letter->envelope.from;
            peer_read_start(member->loan);
        }
    }
}

/* Send what was read. */
static void loan_end(struct member *member)
{
    struct peer_read *loan = member->loan;
    const struct segment_run *run = &loan->log.reader.run;
    ASSERT(loan->is_done);
    ASSERT(loan->message.kind == REPLICA_MEND);

    /* To anybody: who cannot read its members knows none that came later, and they may be all. */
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

/* -- The turn -- */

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
