/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Linearizable reads on a replica.
 *
 * A quorum read asks voters for their log ends, and then waits until this replica has committed up
 * to the highest log end that a read quorum reported (replication/quorum_read.h). Each response is
 * passed to every read in progress. A read restarts if the membership changes. The consensus state
 * machine can learn of a commit before the local log's commit offset advances (effects.c), so a
 * read waits for that offset too.
 *
 * To save messages, a read first skips the voters that the previous read did not need. It asks all
 * of them if the others are late, and so does every ASK_ALL_PERIOD-th read, to find the fastest.
 */
#include "partition/replica/internal.h"

enum { ASK_ALL_PERIOD = 32 };

#define ASK_ALL_AFTER_NS UINT64_C(5000000)

static_assert(QUORUM_MEMBERS_MAX <= 32, "a set of voters fits in 32 bits");

/* Return whether every commit that the consensus state machine knows of has been applied to the
 * local log's commit offset. */
static bool log_is_caught_up(const struct replica *replica)
{
    return replica->partition->offset_committed >= replica->consensus.committed;
}

bool replica_is_caught_up(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    int64_t committed = replica->partition->offset_committed;

    bool follows = consensus->role == CONSENSUS_FOLLOWER && consensus->leader != QUORUM_NO_MEMBER &&
                   consensus->follower.leader_commit > 0 &&
                   consensus->follower.leader_commit <= committed &&
                   epochs_before(&consensus->epochs, committed) == consensus->promised_epoch;
    return consensus_is_established(consensus) || follows;
}

bool replica_barrier_holds(struct replica *replica, uint64_t since_ns)
{
    ASSERT(since_ns > 0);

    replica_poll_heartbeats(replica);
    return replica->failure.code == PYR_OK && log_is_caught_up(replica) &&
           consensus_read_barrier_passed(&replica->consensus, since_ns);
}

/* Return the voters that have not responded to @read, as a bit set. */
static uint32_t read_pending_voters(const struct replica *replica, const struct replica_read *read)
{
    uint32_t voters = 0;
    for (int32_t number = 0; number < replica->consensus.set.member_count; number++) {
        if (quorum_read_needs_response(&read->inner, &replica->consensus, number)) {
            voters |= UINT32_C(1) << number;
        }
    }
    return voters;
}

/* Send the request to every voter that has not responded and is not in the bit set @skipped. */
static void read_send_requests(struct replica *replica, struct replica_read *read, uint32_t skipped)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(replica->failure.code == PYR_OK);

    struct consensus_message request = quorum_read_request(&read->inner, consensus);
    uint32_t voters = read_pending_voters(replica, read) & ~skipped;
    read->retry_ns =
        replica_now_ns(replica) + (skipped != 0 ? ASK_ALL_AFTER_NS : consensus->timeout_ns / 4);
    for (int32_t number = 0; number < consensus->set.member_count; number++) {
        if ((voters >> number & 1) != 0) {
            replica_send_to(replica, consensus_peer(consensus, number), &request,
                            (struct bytes){0});
        }
    }
}

/* Return whether this replica is a voter in the configuration that it holds. A replica that is
 * being added is not, and must not serve quorum reads: its initial list of voters is only a guess,
 * and may name only other new replicas whose logs are still empty. */
static bool is_member(const struct replica *replica)
{
    return replica->consensus.number != QUORUM_NO_MEMBER;
}

enum pyr_err replica_read_start(struct replica *replica,
                                struct replica_read *read,
                                struct pyr_error *reterr)
{
    TRY(replica_health(replica, reterr));
    if (!quorum_set_reads_allowed(&replica->consensus.set)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': quorum reads are not supported because its read and write "
                       "quorums do not overlap",
                       replica->partition->name);
    }
    if (!is_member(replica)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': this replica is being added or removed; ask another one",
                       replica->partition->name);
    }
    *read = (struct replica_read){.next = replica->quorum_reads};
    replica->quorum_reads = read;
    quorum_read_start(&read->inner, &replica->consensus, ++replica->quorum_read_count);
    bool asks_all = replica->quorum_read_count % ASK_ALL_PERIOD == 0;
    read_send_requests(replica, read, asks_all ? 0 : replica->quorum_read_skipped);
    return PYR_OK;
}

enum quorum_read_state replica_read_step(struct replica *replica, struct replica_read *read)
{
    ASSERT(read->inner.number > 0);
    /* The configuration may have changed since the read started. */
    bool is_allowed = quorum_set_reads_allowed(&replica->consensus.set) && is_member(replica);
    if (replica->failure.code != PYR_OK || replica->is_stopping || !is_allowed) {
        /* This replica cannot serve the read now. Keep the caller waiting. */
        return QUORUM_READ_ASKING;
    }
    enum quorum_read_state state = quorum_read_state(&read->inner, &replica->consensus);
    uint64_t now_ns = replica_now_ns(replica);
    bool is_late = now_ns >= read->retry_ns;
    if (state == QUORUM_READ_AGAIN) {
        quorum_read_start(&read->inner, &replica->consensus, ++replica->quorum_read_count);
        read_send_requests(replica, read, 0);
        state = QUORUM_READ_ASKING;
    } else if (state == QUORUM_READ_ASKING && is_late) {
        read_send_requests(replica, read, 0);
    }
    if (state == QUORUM_READ_DONE && !log_is_caught_up(replica)) {
        return QUORUM_READ_WAITING;
    }
    return state;
}

void replica_read_end(struct replica *replica, struct replica_read *read)
{
    ASSERT(replica->quorum_reads);
    ASSERT(read->inner.number > 0);

    struct replica_read **link = &replica->quorum_reads;
    while (*link != read) {
        ASSERT(*link);
        link = &(*link)->next;
    }
    *link = read->next;
}

static bool read_is_asking(const struct replica *replica, const struct replica_read *read)
{
    return quorum_read_state(&read->inner, &replica->consensus) == QUORUM_READ_ASKING;
}

void replica_read_on_response(struct replica *replica, const struct peer_msg *msg)
{
    ASSERT(replica->failure.code == PYR_OK);

    if (msg->message.kind != CONSENSUS_GET_LOG_END_RESPONSE ||
        !log_id_equal(&msg->envelope.log, &replica->partition->id)) {
        return;
    }
    for (struct replica_read *read = replica->quorum_reads; read; read = read->next) {
        bool was_asking =
            read->inner.number == msg->message.as.log_end.number && read_is_asking(replica, read);
        quorum_read_on_response(&read->inner, &replica->consensus, &msg->envelope.from,
                                &msg->message);
        if (was_asking && !read_is_asking(replica, read)) {
            replica->quorum_read_skipped = read_pending_voters(replica, read);
        }
    }
}
