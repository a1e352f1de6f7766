/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Assigns an index to each peer, and moves per-peer state when the configuration changes.
 *
 *     0 .. voters - 1            the voters, by their index in the quorum set
 *     voters .. peer_count - 1   the learners of the newest configuration
 *     REPLICA_STRANGER_FOLLOWED  a non-member that this replica follows or has voted for
 *     REPLICA_STRANGER_ASKING    any other non-member; valid for the current step only
 *
 * Learner indexes lie past the end of the arrays in src/quorum, so a learner is never counted.
 *
 * Requests from non-members are served. Configurations are stored in the log, so a replica that was
 * offline may hear from a candidate or leader that joined in the meantime. It may also hold an
 * uncommitted configuration that removes the current leader. If it ignored such senders it would
 * never catch up, and its vote might be the missing one. Responding is safe, because the requester
 * counts responses by its own configuration. The only sender that is ignored is a known node with a
 * different storage id and no newer configuration to explain it, which indicates a replaced disk.
 *
 * A new configuration reassigns the indexes, and each peer's progress and reported durable state
 * (rollback_check.c) move with it. New peers are probed. The state of a removed peer is dropped,
 * because it may delete its data and rejoin later.
 */
#include "replication/internal.h"

static void number_all(struct replica *replica,
                       const struct quorum_config *config,
                       const struct quorum_config *next)
{
    ASSERT(!next || quorum_config_check(next, NULL) == PYR_OK);

    quorum_set_init(&replica->set, config, next);
    bury_again(replica, &replica->set);
    const struct quorum_config *newest = next ? next : config;
    int32_t learner_count = 0;
    for (int32_t index = 0; index < newest->learner_count; index++) {
        const struct quorum_member *learner = &newest->learners[index];
        if (quorum_set_find(&replica->set, learner) == QUORUM_NO_MEMBER) {
            replica->learners[learner_count++] = *learner;
        }
    }
    replica->peer_count = replica->set.member_count + learner_count;
    ASSERT(replica->peer_count <= replica->progress_max);
    replica->number = quorum_set_find(&replica->set, &replica->self.from);
    replica->peer = replica_find(replica, &replica->self.from);
}

void peers_init(struct replica *replica,
                const struct quorum_config *config,
                const struct quorum_config *next)
{
    ASSERT(replica->progress);
    ASSERT(replica->progress_max <= REPLICA_PEERS_MAX);

    replica->strangers[0] = (struct quorum_member){0};
    replica->strangers[1] = (struct quorum_member){0};
    number_all(replica, config, next);
}

int32_t replica_find(const struct replica *replica, const struct quorum_member *member)
{
    ASSERT(replica->peer_count >= replica->set.member_count);
    ASSERT(replica->peer_count <= REPLICA_PEERS_MAX);

    if (!epoch_node_is_valid(member->node)) {
        /* The id is untrusted input, and must not match an empty non-member slot. */
        return QUORUM_NO_MEMBER;
    }
    int32_t voters = replica->set.member_count;
    int32_t number = quorum_set_find(&replica->set, member);
    for (int32_t peer = voters; number == QUORUM_NO_MEMBER && peer < replica->peer_count; peer++) {
        if (quorum_member_equal(&replica->learners[peer - voters], member)) {
            number = peer;
        }
    }
    bool is_followed =
        number == QUORUM_NO_MEMBER && quorum_member_equal(&replica->strangers[0], member);
    return is_followed ? REPLICA_STRANGER_FOLLOWED : number;
}

const struct quorum_member *replica_peer(const struct replica *replica, int32_t number)
{
    ASSERT(peers_know(replica, number));
    ASSERT(replica->peer_count >= replica->set.member_count);

    int32_t voters = replica->set.member_count;
    if (number >= REPLICA_STRANGER_FOLLOWED) {
        return &replica->strangers[number - REPLICA_STRANGER_FOLLOWED];
    }
    return number < voters ? &replica->set.members[number] : &replica->learners[number - voters];
}

uint32_t peers_voters_of(const struct replica *replica, struct node_id node)
{
    uint32_t voters = 0;
    ASSERT(replica->set.member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t voter = 0; voter < replica->set.member_count; voter++) {
        voters |= (uint32_t)node_id_equal(replica->set.members[voter].node, node) << voter;
    }
    return voters;
}

/* -- Non-members -- */

/* Return whether the node of @from, a non-member, is known under a different storage id. */
static bool is_other_disk(const struct replica *replica, const struct quorum_member *from)
{
    ASSERT(replica->peer_count <= REPLICA_PEERS_MAX);

    bool is_known = node_id_equal(from->node, replica->self.from.node);
    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        is_known = is_known || node_id_equal(replica_peer(replica, peer)->node, from->node);
    }
    return is_known;
}

/* Assign a temporary index to a sender that is in no known configuration. Returns QUORUM_NO_MEMBER
 * if its message must be ignored. */
static int32_t stranger_take(struct replica *replica, const struct replica_event *event)
{
    const struct quorum_member *from = &event->from->from;
    const struct replica_message *message = event->message;
    ASSERT(message->kind < REPLICA_MESSAGE_KINDS);

    bool asks = message->kind == REPLICA_PREVOTE || message->kind == REPLICA_VOTE ||
                message->kind == REPLICA_APPEND || message->kind == REPLICA_TAIL ||
                (message->kind == REPLICA_TAIL_ANSWER && replica->is_asking);
    if (!epoch_node_is_valid(from->node) || !asks) {
        return QUORUM_NO_MEMBER;
    }
    bool is_self = quorum_member_equal(from, &replica->self.from);
    bool is_explained = !is_other_disk(replica, from) || message->config_end > replica->config_end;
    if (is_self || !is_explained) {
        return QUORUM_NO_MEMBER;
    }
    replica->strangers[1] = *from;
    ASSERT(quorum_member_equal(replica_peer(replica, REPLICA_STRANGER_ASKING), from));
    return REPLICA_STRANGER_ASKING;
}

int32_t peers_sender(struct replica *replica, const struct replica_event *event)
{
    const struct quorum_member *from = &event->from->from;

    int32_t number = quorum_set_find(&replica->set, from);
    if (number == QUORUM_NO_MEMBER) {
        number = replica_find(replica, from);
    }
    return number != QUORUM_NO_MEMBER ? number : stranger_take(replica, event);
}

bool peers_have_removed(const struct replica *replica,
                        const struct replica_event *event,
                        int32_t member)
{
    ASSERT(peers_know(replica, member));
    ASSERT(event->message->kind == REPLICA_PREVOTE);

    bool is_known = member < replica->peer_count;
    bool is_committed = replica->set.half_count == 1 && replica->config_end > 0 &&
                        replica->committed >= replica->config_end; /* RPL-9 */
    return !is_known && is_committed && event->message->config_end <= replica->config_end;
}

int32_t peers_follow(struct replica *replica, int32_t member)
{
    ASSERT(peers_know(replica, member));
    ASSERT(member != replica->peer);

    if (member != REPLICA_STRANGER_ASKING) {
        return member;
    }
    if (replica->leader == REPLICA_STRANGER_FOLLOWED) {
        replica->leader = QUORUM_NO_MEMBER;
    }
    if (replica->candidate == REPLICA_STRANGER_FOLLOWED) {
        replica->candidate = QUORUM_NO_MEMBER;
        replica->owes_ballot = false;
    }
    replica->strangers[0] = replica->strangers[1];
    return REPLICA_STRANGER_FOLLOWED;
}

/* -- Configuration changes -- */

/* The peer that each row of the leader's per-peer arrays belongs to. */
struct row_owners {
    struct quorum_member members[REPLICA_PEERS_MAX];
};

static void rows_swap(struct replica *replica, struct row_owners *owners, int32_t a, int32_t b)
{
    ASSERT(a < replica->progress_max);
    ASSERT(b < replica->progress_max);

    struct quorum_member owner = owners->members[a];
    owners->members[a] = owners->members[b];
    owners->members[b] = owner;
    struct replica_progress progress = replica->progress[a];
    replica->progress[a] = replica->progress[b];
    replica->progress[b] = progress;
    int64_t match = replica->matches[a];
    replica->matches[a] = replica->matches[b];
    replica->matches[b] = match;
    uint64_t confirmed_ns = replica->confirmed_ns[a];
    replica->confirmed_ns[a] = replica->confirmed_ns[b];
    replica->confirmed_ns[b] = confirmed_ns;
}

static bool stays(const struct replica *replica, const struct quorum_member *owner)
{
    int32_t number = replica_find(replica, owner);
    ASSERT(number >= QUORUM_NO_MEMBER);
    ASSERT(number <= REPLICA_STRANGER_FOLLOWED);
    return number != QUORUM_NO_MEMBER && number < replica->peer_count;
}

/* Give the new @peer an empty row. If the row's owner remains a peer, its state first moves to an
 * unused row; there are at least as many rows as peers. */
static void row_begin(struct replica *replica, struct row_owners *owners, int32_t peer)
{
    int32_t free = peer;
    while (stays(replica, &owners->members[free])) {
        free++;
        ASSERT(free < replica->progress_max);
    }
    rows_swap(replica, owners, peer, free);
    owners->members[peer] = *replica_peer(replica, peer);
    replica->progress[peer].seen = (struct quorum_position){0};
    replica->matches[peer] = QUORUM_END_UNKNOWN;
    replica->confirmed_ns[peer] = 0;
    ASSERT(free >= peer);
}

/* Reorder the leader's per-peer arrays to match the new indexes. */
static void rows_renumber(struct replica *replica, struct row_owners *owners, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->peer_count <= replica->progress_max);

    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        const struct quorum_member *member = replica_peer(replica, peer);
        int32_t row = peer;
        while (row < replica->progress_max && !quorum_member_equal(&owners->members[row], member)) {
            row++;
        }
        if (row < replica->progress_max) {
            rows_swap(replica, owners, peer, row);
        } else {
            row_begin(replica, owners, peer);
            progress_meet(replica, peer, now_ns);
        }
    }
}

/* Return the identity of peer @number, or a zeroed one for QUORUM_NO_MEMBER. */
static struct quorum_member who_is(const struct replica *replica, int32_t number)
{
    struct quorum_member nobody = {0};
    ASSERT(number >= QUORUM_NO_MEMBER);
    ASSERT(!storage_id_is_set(&nobody.storage));
    return number == QUORUM_NO_MEMBER ? nobody : *replica_peer(replica, number);
}

bool peers_vote_alike(const struct replica *replica, const struct quorum_config *config)
{
    struct quorum_set set;
    quorum_set_init(&set, config, NULL);
    bury_again(replica, &set);
    const struct quorum_half *half = &replica->set.halves[0];
    bool is_alike = half->voter_count == set.halves[0].voter_count &&
                    half->write_quorum == set.halves[0].write_quorum &&
                    half->read_quorum == set.halves[0].read_quorum;
    for (int32_t index = 0; index < config->rules.voter_count; index++) {
        is_alike =
            is_alike && quorum_set_find(&replica->set, &config->voters[index]) != QUORUM_NO_MEMBER;
    }
    return is_alike;
}

/* Return the durable state that @member had reported, from the array @seen, which is indexed like
 * @owners. */
static struct quorum_position seen_of(const struct row_owners *owners,
                                      const struct quorum_position *seen,
                                      const struct quorum_member *member)
{
    int32_t row = 0;
    ASSERT(epoch_node_is_valid(member->node));

    while (row < REPLICA_PEERS_MAX && !quorum_member_equal(&owners->members[row], member)) {
        row++;
    }
    return row < REPLICA_PEERS_MAX ? seen[row] : (struct quorum_position){0};
}

void peers_change(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->config);
    /* After a reset, a follower's log may not have reached the configuration's offset yet. */
    ASSERT(event->offset_end <= replica->epochs.offset_end || replica->role != REPLICA_LEADER);
    ASSERT(replica->role != REPLICA_CANDIDATE);
    ASSERT(!event->is_ending || (replica->is_asking && event->config_next));

    struct row_owners owners = {0};
    struct quorum_position seen[REPLICA_PEERS_MAX] = {{0}};
    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        owners.members[peer] = *replica_peer(replica, peer);
        seen[peer] = replica_told(replica, peer);
    }
    struct quorum_member leader = who_is(replica, replica->leader);
    struct quorum_member candidate = who_is(replica, replica->candidate);
    number_all(replica, event->config, event->config_next);
    replica->configured++;
    replica->is_removed = false;
    replica->is_misplaced = event->is_misplaced && !MUTANT(misplaced_stands);
    replica->config_end = event->offset_end;
    replica->asks_leavers = event->is_ending;
    if (replica->role == REPLICA_LEADER) {
        rows_renumber(replica, &owners, event->now_ns);
    }
    bool is_leader = replica->role == REPLICA_LEADER;
    replica->matches_epoch = is_leader ? replica->matches_epoch : EPOCH_NONE;
    for (int32_t peer = 0; !is_leader && peer < replica->peer_count; peer++) {
        replica->progress[peer].seen = seen_of(&owners, seen, replica_peer(replica, peer));
    }
    suspect_again(replica);
    if (replica->is_asking) {
        recall_again(replica);
    }
    if (replica->leader !=
        QUORUM_NO_MEMBER) { /* A removed leader keeps leading until its removal is committed. */
        replica->strangers[0] = leader;
        replica->leader = replica_find(replica, &leader);
    }
    bool is_granted = replica->candidate != QUORUM_NO_MEMBER;
    replica->candidate = is_granted ? replica_find(replica, &candidate) : QUORUM_NO_MEMBER;
    replica->owes_ballot = replica->owes_ballot && replica->candidate != QUORUM_NO_MEMBER;
}
