/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits how many of a shard's replicas act on a consensus timeout at the same time.
 *
 * When a node starts or fails, thousands of replicas time out together. If all of them sent their
 * requests at once, the responses and heartbeats would arrive later than the next timeout, and the
 * replicas would start over forever. So a replica needs a turn to act on a timeout, and waits in a
 * queue if all turns are taken. It keeps the turn until its requests have succeeded, or until it
 * times out again. Elections therefore start as fast as earlier ones finish.
 *
 * Replicas whose last turn did not succeed wait behind all others, so that partitions without a
 * quorum do not hold up the rest. Leaders have turns of their own, for the periodic check that
 * resends lost messages and steps down without a quorum. Leases do not depend on that check.
 *
 * To the consensus state machine, the wait is a timer that fires late, which is always safe.
 * Messages are never delayed.
 */
#include "partition/replica/internal.h"

static bool is_leader_turn(const struct replica *replica)
{
    return replica->turn.queue == &replica->partition->shard->leader_turns;
}

void turn_release(struct replica *replica)
{
    struct turn_queue *queue = replica->turn.queue;
    enum turn_state state = replica->turn.state;

    replica->turn.state = TURN_NONE;
    if (state == TURN_WAITING) {
        list_remove(&replica->turn.link);
    }
    if (state == TURN_NONE || state == TURN_WAITING) {
        return;
    }
    ASSERT(queue->taken_count > 0);
    struct list_node *node =
        list_pop_front(list_is_empty(&queue->first_tries) ? &queue->retries : &queue->first_tries);
    if (!node) {
        queue->taken_count--;
        return;
    }
    /* Run the next waiting replica from a timer instead of at once, so that messages which have
     * already arrived are handled first. */
    struct replica *next = container_of(node, struct replica, turn.link);
    const struct shard *shard = next->partition->shard;
    next->turn.state = TURN_GRANTED;
    io_timer_start(shard->loop, &next->timer, io_now_mono_ns(shard->io));
}

bool turn_take(struct replica *replica, uint64_t now_ns)
{
    struct shard *shard = replica->partition->shard;
    struct replica_turn *turn = &replica->turn;
    bool leads = replica->consensus.role == CONSENSUS_LEADER;
    struct turn_queue *queue = leads ? &shard->leader_turns : &shard->election_turns;
    ASSERT(turn->state != TURN_WAITING);

    if (replica->options.is_urgent) {
        return true;
    }
    if (turn->state != TURN_GRANTED || turn->queue != queue) {
        turn_release(replica);
        turn->queue = queue;
        if (queue->taken_count == (leads ? REPLICA_LEADER_TURNS : REPLICA_ELECTION_TURNS)) {
            turn->state = TURN_WAITING;
            list_push_back(turn->is_retry ? &queue->retries : &queue->first_tries, &turn->link);
            return false;
        }
        queue->taken_count++;
    }
    turn->state = TURN_RUNNING;
    turn->end_ns = now_ns + replica->consensus.timeout_ns;
    turn->is_retry = true;
    return true;
}

/* Return whether @consensus waits for responses that it needs to start up or to win an election.
 * An election counts as won once the first batch of the new epoch is committed. */
static bool is_electing(const struct consensus *consensus)
{
    if (consensus->role == CONSENSUS_LEADER) {
        return consensus->leadership.epoch_start < 0 ||
               consensus->committed <= consensus->leadership.epoch_start;
    }
    return consensus->role == CONSENSUS_CANDIDATE || consensus->rollback.is_checking ||
           consensus_is_recovering(consensus);
}

void turn_update(struct replica *replica, bool is_asleep)
{
    struct replica_turn *turn = &replica->turn;

    if (!replica_has_turn(replica)) {
        return;
    }
    uint64_t now_ns = replica_now_ns(replica);
    bool has_succeeded = is_leader_turn(replica) ? is_asleep : !is_electing(&replica->consensus);
    bool is_over = false;
    if (turn->state == TURN_WAITING) {
        is_over = now_ns < consensus_deadline_ns(&replica->consensus);
    } else {
        is_over = turn->state == TURN_GRANTED || has_succeeded || now_ns >= turn->end_ns;
    }
    if (has_succeeded) {
        turn->is_retry = false;
    }
    if (is_over) {
        turn_release(replica);
    }
}
