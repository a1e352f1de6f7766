/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries out the effects that the consensus state machine returns, in order and before its next
 * step.
 *
 * Promises, truncations, appends and epoch starts need space in the cache or the WAL. If there is
 * none, the remaining effects are deferred, with a copy of their batches:
 *
 *      step:  [promise] [truncate] [append a b c] [commit 70] [send]
 *                                            ^ no space for b: defer [append b c] [commit 70]
 *                                            [send]
 *
 * Only committed data can leave the cache. A deferred append therefore applies as much of the
 * following commit as it can, and also accepts commits from heartbeats; otherwise a lagging
 * follower would deadlock. The leader may fail before it sends that commit, so a deferred append is
 * abandoned after a timeout or when a newer epoch appears. The message then counts as a shorter
 * one, and the rest is resent.
 *
 * No commit is possible before the leader's epoch start batch, so the cache limit is raised for the
 * batches up to it (partition/shard/backpressure.c).
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "record/batch.h"
#include "record/control.h"

void member_send_to(struct member *member,
                    const struct quorum_member *to,
                    const struct replica_message *message,
                    struct bytes batches)
{
    ASSERT(message->kind != REPLICA_MESSAGE_NONE);
    ASSERT(to->node.value > 0);

    const struct member_letter letter = {.envelope = member->replica.self,
                                         .message = *message,
                                         .batches = batches};
    bool is_former =
        node_id_equal(to->node, member->options.self.node); /* This node's previous, lost disk. */
    if (!member->is_stopping && !is_former) {
        member->options.send(member->options.ctx, to, &letter);
    }
}

void member_send(struct member *member,
                 int32_t number,
                 const struct replica_message *message,
                 struct bytes batches)
{
    ASSERT(message->kind != REPLICA_MESSAGE_NONE);
    ASSERT(number >= 0 && number <= REPLICA_STRANGER_ASKING);

    member_send_to(member, replica_peer(&member->replica, number), message, batches);
}

/* -- One effect -- */

/* Return whether retrying later may succeed. */
static bool may_pass(enum pyr_err err)
{
    ASSERT(err != PYR_OK);

    return err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL || err == PYR_ERR_NO_MEMORY;
}

/* Append the batches that extend the log, leaving those not yet appended in *@batches. */
static enum pyr_err run_append(struct member *member,
                               int64_t offset,
                               struct bytes *batches,
                               struct pyr_error *reterr)
{
    ASSERT(offset <= member->partition->offset_end);
    ASSERT(batches->count > 0);

    struct batch_header header;
    enum pyr_err err = batch_header_read(*batches, &header, NULL);
    while (err == PYR_OK && header.base_offset < member->partition->offset_end &&
           header.bytes < batches->count) {
        *batches = (struct bytes){batches->data + header.bytes, batches->count - header.bytes};
        err = batch_header_read(*batches, &header, NULL);
    }
    ASSERT(err == PYR_OK); /* MEM-3 */
    if (header.base_offset != member->partition->offset_end) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "log '%s': the leader's batches of epoch %" PRId32
                       " do not end at offset %" PRId64 " like the local ones",
                       member->partition->name, header.epoch, member->partition->offset_end);
    }
    size_t taken = 0;
    err = partition_follow(member->partition, *batches, 0, &taken, reterr);
    *batches = (struct bytes){batches->data + taken, batches->count - taken};
    return err;
}

static enum pyr_err run_cut(struct member *member, int64_t offset, struct pyr_error *reterr)
{
    ASSERT(member->partition->is_replicated);

    member_unreserve(member); /* A caller that is building a batch gets an error when it appends. */
    uint64_t records = 0;
    enum pyr_err err = aside_keep(member, offset, &records, reterr);
    if (err == PYR_OK) {
        err = partition_truncate(member->partition, offset, reterr);
    }
    member->counts.set_aside += err == PYR_OK ? records : 0;
    return err;
}

/* Build the error for a rolled-back disk, naming the peer that detected it. */
static enum pyr_err forgotten(const struct member *member,
                              const struct replica_effect *effect,
                              struct pyr_error *reterr)
{
    const struct replica *replica = &member->replica;
    int32_t node = replica_peer(replica, effect->member)->node.value;
    const char *name = member->partition->name;
    ASSERT(effect->kind == REPLICA_EFFECT_FORGOTTEN);
    ASSERT(replica->role == REPLICA_STOPPED);

    if (effect->epoch > replica->remembered.epoch) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': this disk has lost acknowledged writes: node %" PRId32
                       " saw it promise epoch %" PRId32 ", but it has only epoch %" PRId32,
                       name, node, effect->epoch, replica->remembered.epoch);
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "log '%s': this disk has lost acknowledged writes: node %" PRId32
                   " saw it acknowledge offset %" PRId64 ", but its log ends at %" PRId64,
                   name, node, effect->offset, replica->remembered.end);
}

static enum pyr_err effect_run(struct member *member,
                               const struct replica_effect *effect,
                               struct bytes *batches,
                               struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    struct member_counts *counts = &member->counts;
    enum pyr_err err = PYR_OK;
    ASSERT(partition->is_replicated);
    ASSERT(member->failure.code == PYR_OK);

    switch (effect->kind) {
    case REPLICA_EFFECT_PROMISE:
        err = partition_promise(partition, effect->epoch, reterr);
        counts->promises += err == PYR_OK;
        member_show(member); /* Before sending anything that depends on the promise. */
        break;
    case REPLICA_EFFECT_TRUNCATE:
        err = run_cut(member, effect->offset, reterr);
        counts->cuts += err == PYR_OK;
        break;
    case REPLICA_EFFECT_RESTART:
        err = head_take(member, &effect->message.as.head, *batches, reterr);
        counts->restarts += err == PYR_OK;
        batches->count = err == PYR_OK ? 0 : batches->count;
        break;
    case REPLICA_EFFECT_APPEND:
        err = run_append(member, effect->offset, batches, reterr);
        counts->appends += err == PYR_OK;
        break;
    case REPLICA_EFFECT_OPEN:
        err = clock_stamp(partition, reterr);
        counts->openings += err == PYR_OK;
        if (MUTANT(sequences_lost_at_failover) && err == PYR_OK && member->fold.is_known) {
            producers_reset(&member->fold.producers, partition->offset_end);
        }
        break;
    case REPLICA_EFFECT_COMMIT:
        err = partition_commit_to(partition, effect->offset, reterr);
        ASSERT(err == PYR_OK); /* MEM-1 */
        break;
    case REPLICA_EFFECT_SEND:
        if (effect->message.kind == REPLICA_HEAD) {
            head_send(member, effect->member, &effect->message);
        } else {
            member_send(member, effect->member, &effect->message, (struct bytes){0});
        }
        break;
    case REPLICA_EFFECT_BATCHES:
        feed_begin(member, effect);
        break;
    case REPLICA_EFFECT_CONFIG:
        config_end(member);
        break;
    case REPLICA_EFFECT_ROLE:
        partition->shard->progress++; /* Wake blocked appenders. */
        break;
    case REPLICA_EFFECT_STOP:
        err = err_set(reterr, PYR_ERR_FAILED,
                      "log '%s' is committed up to %" PRId64 ", and the leader of epoch %" PRId32
                      " wants it truncated to %" PRId64 ": one of the two has lost committed data",
                      partition->name, partition->offset_committed, effect->epoch, effect->offset);
        break;
    case REPLICA_EFFECT_FORGOTTEN:
        err = forgotten(member, effect, reterr);
        break;
    }
    return err;
}

/* -- Deferred effects -- */

/* If an append is deferred, apply the commit that follows it, up to the current log end. */
static void commit_early(struct member *member)
{
    struct partition *partition = member->partition;
    ASSERT(member_waits(member));
    ASSERT(partition->offset_committed <= partition->offset_end);

    if (member->rest[member->rest_first].kind != REPLICA_EFFECT_APPEND) {
        return;
    }
    for (uint32_t index = member->rest_first; index < member->rest_first + member->rest_count;
         index++) {
        const struct replica_effect *effect = &member->rest[index];
        if (effect->kind == REPLICA_EFFECT_COMMIT) {
            int64_t end = partition->offset_end;
            enum pyr_err err =
                partition_commit_to(partition, effect->offset < end ? effect->offset : end, NULL);
            ASSERT(err == PYR_OK);
        }
    }
}

void effects_commit(struct member *member, int32_t number, int32_t epoch, int64_t committed)
{
    struct partition *partition = member->partition;
    const struct replica *replica = &member->replica;
    ASSERT(member_waits(member));
    ASSERT(partition->offset_committed <= partition->offset_end);

    /* While an append is deferred, the log is known to match the leader's in this epoch (RPL-5). */
    bool is_known = member->rest[member->rest_first].kind == REPLICA_EFFECT_APPEND &&
                    epoch == replica->promise && number == replica->leader;
    if (is_known) {
        int64_t end = partition->offset_end;
        enum pyr_err err = partition_commit_to(partition, committed < end ? committed : end, NULL);
        ASSERT(err == PYR_OK);
    }
}

/* Raise the cache limit if all commits depend on the effect that failed with @err. Returns whether
 * to retry it. */
static bool room_insist(struct member *member, enum pyr_err err)
{
    struct partition *partition = member->partition;
    ASSERT(err != PYR_OK);
    ASSERT(partition->epoch_last <= partition->epoch); /* PAR-8 */

    if (err != PYR_ERR_BUSY || !member_waits(member)) {
        return false;
    }
    enum replica_effect_kind kind = member->rest[member->rest_first].kind;
    if (kind == REPLICA_EFFECT_OPEN) {
        return uncommitted_widen(partition, CONTROL_BATCH_BYTES_MAX);
    }
    if (kind != REPLICA_EFFECT_APPEND) {
        return false;
    }
    struct batch_header header;
    enum pyr_err read_err = batch_header_read(member->held_left, &header, NULL);
    ASSERT(read_err == PYR_OK); /* MEM-3 */
    bool is_open = partition->epoch_last == partition->epoch;
    return !is_open && uncommitted_widen(partition, header.bytes);
}

/* Defer the effects from @index onward, with a copy of @batches. If the copy cannot be allocated
 * the replica fails, because the state machine has already accepted the message. */
static void rest_keep(struct member *member, uint32_t index, struct bytes batches)
{
    struct replica *replica = &member->replica;
    ASSERT(!member_waits(member));
    ASSERT(index < replica->effect_count);
    ASSERT(replica->effect_count - index <= MEMBER_REST_MAX);

    member->counts.waits++;
    member->waits_ns = io_now_mono_ns(member->partition->shard->io);
    member->rest_first = 0;
    member->rest_count = replica->effect_count - index;
    memcpy(member->rest, &replica->effects[index], member->rest_count * sizeof member->rest[0]);
    if (batches.count > 0) {
        member->held = io_alloc(member->partition->shard->io, batches.count, 16);
        if (!member->held) {
            struct pyr_error error;
            (void)err_set(&error, PYR_ERR_NO_MEMORY,
                          "log '%s': out of memory for a leader's batches",
                          member->partition->name);
            member_fail(member, &error);
            return;
        }
        memcpy(member->held, batches.data, batches.count);
        member->held_left = (struct bytes){member->held, batches.count};
    }
    commit_early(member);
}

/* Resume the deferred effects at once if all commits depend on them. */
static void rest_insist(struct member *member, enum pyr_err err)
{
    ASSERT(may_pass(err));

    if (room_insist(member, err)) {
        effects_resume(member);
    }
}

void effects_run(struct member *member, struct bytes batches)
{
    struct replica *replica = &member->replica;
    ASSERT(replica->effect_count <= REPLICA_EFFECTS_MAX);
    ASSERT(member->failure.code == PYR_OK);

    for (uint32_t index = 0; index < replica->effect_count; index++) {
        struct pyr_error error;
        enum pyr_err err = effect_run(member, &replica->effects[index], &batches, &error);
        if (err != PYR_OK && may_pass(err)) {
            rest_keep(member, index, batches);
            rest_insist(member, err);
            return;
        }
        if (err != PYR_OK) {
            member_fail(member, &error);
            return;
        }
    }
}

void effects_drop(struct member *member)
{
    ASSERT(member->rest_count <= MEMBER_REST_MAX);
    ASSERT(member->partition);

    member->rest_count = 0;
    io_free(member->partition->shard->io, member->held);
    member->held = NULL;
    member->held_left = (struct bytes){0};
}

void effects_resume(struct member *member)
{
    ASSERT(member_waits(member));
    ASSERT(member->failure.code == PYR_OK);

    while (member_waits(member)) {
        struct pyr_error error;
        enum pyr_err err =
            effect_run(member, &member->rest[member->rest_first], &member->held_left, &error);
        bool is_lasting = err != PYR_OK && !may_pass(err);
        if (is_lasting) {
            member_fail(member, &error);
            return;
        }
        if (err == PYR_OK) {
            member->rest_first++;
            member->rest_count--;
            continue;
        }
        commit_early(member);
        if (!room_insist(member, err)) {
            return;
        }
    }
    effects_drop(member);
}

uint64_t effects_patience_ns(const struct member *member)
{
    ASSERT(member_waits(member));

    bool is_append = member->rest[member->rest_first].kind == REPLICA_EFFECT_APPEND;
    return is_append ? member->waits_ns + member->replica.timeout_ns : UINT64_MAX;
}

void effects_shorten(struct member *member)
{
    ASSERT(member->failure.code == PYR_OK);

    bool is_append =
        member_waits(member) && member->rest[member->rest_first].kind == REPLICA_EFFECT_APPEND;
    if (is_append) {
        member->counts.shortened++;
        effects_drop(member);
        replica_undone(&member->replica, member->partition->offset_end); /* MEM-1 */
    }
}

bool effects_allow_durable(const struct member *member)
{
    /* MEM-2: a deferred append only leaves the log short; a deferred truncation does not. */
    return !member_waits(member) || member->rest[member->rest_first].kind == REPLICA_EFFECT_APPEND;
}
