/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/heartbeat.h"

#include "base/divisor.h"
#include "node/peer/leaders.h"
#include "node/peer/node_heartbeat.h"
#include "quorum/lease.h"

/* A heartbeat is built in a buffer with two halves: one lists the logs that this shard leads, the
 * other those that it no longer leads. */
enum { ROWS_MAX = BROKER_ROWS_BYTES / 2 / sizeof(struct wire_leadership) };

/* A peer that has just started can report thousands of logs for which it does not yet follow the
 * leader ("exceptions"). Each heartbeat or response is passed to the replicas of at most this many
 * of those logs, in rotation. */
enum { EXCEPTIONS_PER_HEARTBEAT = 512 };

/* The minimum time, in election timeouts, between two checks of which peer shards still need
 * heartbeats. */
enum { RECOUNT_TIMEOUTS = 4 };

/* Every RTT_SAMPLE_PERIOD-th heartbeat of shard 0 is timed, to measure the round trip. */
enum { RTT_SAMPLE_PERIOD = 64 };

/* Even an idle shard sends at least this many heartbeats within the time after which its peers
 * would consider it silent. */
enum { HEARTBEATS_PER_SILENCE = 4 };

/* Return the time between the heartbeats of an idle shard, if a response takes @response_ns. It is
 * a multiple of the heartbeat interval, and lets each response arrive before the lease ends. */
static uint64_t idle_interval_ns(const struct broker_node *node, uint64_t response_ns)
{
    uint64_t lease_ns = quorum_lease_ns(node->timeout_ns);
    uint64_t jitter_ns = node->heartbeat_ns / 16;
    uint64_t silence_ns = node->timeout_ns + node->silence_grace_ns;
    uint64_t interval_ns = lease_ns - MIN(response_ns + jitter_ns, lease_ns);

    interval_ns = MIN(interval_ns, silence_ns / HEARTBEATS_PER_SILENCE);
    return MAX(interval_ns / node->heartbeat_ns, 1) * node->heartbeat_ns;
}

/* -- Per-peer-shard state -- */

/* Return the heartbeat state for the shard of @peer that hosts the log of @hosted. */
static struct heartbeat_pair *pair_of(const struct hosted_partition *hosted,
                                      const struct peer *peer)
{
    ASSERT(peer->shard_count > 0);

    struct heartbeat_pair *pair =
        &peer->pairs[hosted->key % peer->shard_count / peer->shard_stride];
    ASSERT(pair->shard == hosted->key % peer->shard_count);
    return pair;
}

/* Return the peer that hosts @member, or NULL if that peer is unknown or untracked, or if its disk
 * has been replaced since @member was created. */
static struct peer *peer_of(struct broker_shard *broker, const struct replica_id *member)
{
    struct peer *peer = broker_find_peer(broker, member->node);

    bool is_heard =
        peer && peer->pairs && storage_id_same_disk(&peer->member.storage, &member->storage);
    return is_heard ? peer : nullptr;
}

/* Return whether @member has the same node id and disk as @node, regardless of which reassignment
 * placed it there. */
static bool is_at(const struct replica_id *member, const struct replica_id *node)
{
    return node_id_equal(member->node, node->node) &&
           storage_id_same_disk(&member->storage, &node->storage);
}

/* Look up @node among the members of the log of @hosted, by node id and disk. Return the member's
 * full replica id, which also includes the number of the reassignment that added it. Return @node
 * if there is no such member. */
static struct replica_id member_at(const struct hosted_partition *hosted,
                                   const struct replica_id *node)
{
    const struct replica_status status = replica_status(hosted->replica);

    if (status.leader && is_at(status.leader, node)) {
        return *status.leader;
    }
    for (int32_t peer = 0; peer < status.peer_count; peer++) {
        if (is_at(replica_peer(hosted->replica, peer).id, node)) {
            return *replica_peer(hosted->replica, peer).id;
        }
    }
    return *node;
}

void heartbeat_remove_peer(struct broker_shard *broker, struct peer *peer)
{
    for (uint32_t index = 0; index < peer->pair_count; index++) {
        heartbeats_out_deinit(&peer->pairs[index].out);
        heartbeats_in_deinit(&peer->pairs[index].in);
        peer->first_number = MAX(peer->first_number, peer->pairs[index].out.sequence);
    }
    io_free(broker->io, peer->pairs);
    peer->pairs = nullptr;
    peer->pair_count = 0;
}

/* Wake the local replicas that rely on heartbeats exchanged with @peer, and so may be idle. These
 * are the replicas that follow @peer, and all leaders. */
static void wake_replicas(struct broker_shard *broker, const struct peer *peer)
{
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        struct node_id leader = hosted_leader(one);
        if (node_id_equal(leader, peer->member.node) ||
            node_id_equal(leader, broker->node->self.node)) {
            replica_schedule(one->replica);
        }
    }
}

/* Return how much longer than an election timeout this shard waits for a heartbeat from the peer
 * shard that @pair tracks. */
static uint64_t extra_wait_ns(const struct broker_shard *broker,
                              const struct peer *peer,
                              const struct heartbeat_pair *pair,
                              uint64_t now_ns)
{
    if (peer_refuses_connections(broker, peer->member.node)) {
        return 0;
    }
    uint64_t stalled_ns =
        now_ns - pair->heard_ns - failure_detector_silence_ns(&pair->detector, now_ns);
    return broker->node->silence_grace_ns + stalled_ns;
}

/* -- Queries from replicas -- */

uint64_t heartbeats_heard_ns(void *ctx, const struct replica_id *leader, int32_t epoch)
{
    struct hosted_partition *hosted = ctx;
    struct broker_shard *broker = hosted->broker;
    const struct peer *peer = peer_of(broker, leader);
    struct heartbeats_heard heard;

    if (!peer) {
        return 0;
    }
    const struct heartbeat_pair *pair = pair_of(hosted, peer);
    uint64_t now_ns = io_now_mono_ns(broker->io);
    if (!heartbeats_in_heard(&pair->in, &hosted->id, &heard) || heard.epoch != epoch) {
        uint64_t next_ns = pair->heard_ns + idle_interval_ns(broker->node, 0);
        if (now_ns < next_ns + broker->node->heartbeat_ns) {
            return 0;
        }
        /* No heartbeat has named the peer as leader in this epoch, and its next heartbeat is
         * overdue. The peer may have stalled right after its election, so count the silence from
         * its last heartbeat of any kind. */
        heard.heard_ns = pair->heard_ns;
    }
    uint64_t tolerated_ns = heard.heard_ns + extra_wait_ns(broker, peer, pair, now_ns);
    return MIN(tolerated_ns, now_ns);
}

uint64_t heartbeats_confirmed_ns(void *ctx, const struct replica_id *voter, int32_t epoch)
{
    struct hosted_partition *hosted = ctx;
    const struct peer *peer = peer_of(hosted->broker, voter);

    return peer ? heartbeats_out_confirmed_ns(&pair_of(hosted, peer)->out, &hosted->id, epoch) : 0;
}

bool heartbeats_have_stopped(void *ctx, const struct replica_id *member)
{
    struct hosted_partition *hosted = ctx;
    const struct peer *peer = peer_of(hosted->broker, member);

    return !peer || pair_of(hosted, peer)->is_late;
}

bool heartbeats_are_watched(void *ctx)
{
    struct hosted_partition *hosted = ctx;

    if (!hosted->replica) {
        return false;
    }
    const struct replica_status status = replica_status(hosted->replica);
    if (status.role == CONSENSUS_LEADER) {
        return true;
    }
    ASSERT(status.leader);
    const struct peer *peer = peer_of(hosted->broker, status.leader);
    if (!peer) {
        return false;
    }
    const struct heartbeat_pair *pair = pair_of(hosted, peer);
    struct heartbeats_heard heard;
    return !pair->is_late && heartbeats_in_heard(&pair->in, &hosted->id, &heard) &&
           heard.epoch == status.epoch;
}

bool heartbeats_are_arriving(const struct broker_shard *broker, const struct peer *peer)
{
    ASSERT(broker->index == 0);

    return peer->pairs &&
           broker->now_ns < heartbeats_in_last_ns(&peer->pairs[0].in) + broker->node->timeout_ns;
}

/* -- List updates -- */

/* Return whether heartbeats to @node must cover the log of @hosted. That is so if @node has a
 * replica of it. For the metadata log it is always so, because even nodes that are not members of
 * that log keep a copy. */
static bool is_peer(const struct hosted_partition *hosted, const struct replica_id *node)
{
    int32_t count = replica_status(hosted->replica).peer_count;

    for (int32_t index = 0; index < count; index++) {
        if (is_at(replica_peer(hosted->replica, index).id, node)) {
            return true;
        }
    }
    return hosted_is_metadata(hosted);
}

/* Make heartbeats to @peer say that @hosted leads in @epoch, with its current commit offset. */
static void list_as_led(struct hosted_partition *hosted, struct peer *peer, int32_t epoch)
{
    const struct wire_leadership led = {.log = hosted->id,
                                        .epoch = epoch,
                                        .committed = replica_status(hosted->replica).committed};
    struct pyr_error error;

    if (heartbeats_out_lead(&pair_of(hosted, peer)->out, &led, &error) != PYR_OK) {
        broker_log_failure(hosted->broker, "heartbeat_error", "log '%s': %s", hosted->name,
                           error.message);
    }
}

/* Update whether heartbeats to @peer list @hosted as a log that this node leads. */
static void lead_update(struct hosted_partition *hosted, struct peer *peer)
{
    int32_t epoch = 0;

    if (replica_leads(hosted->replica, &epoch) && is_peer(hosted, &peer->member)) {
        list_as_led(hosted, peer, epoch);
    } else {
        heartbeats_out_remove(&pair_of(hosted, peer)->out, &hosted->id);
    }
}

/* If the local replica @hosted no longer accepts @peer as its leader, tell @peer so in future
 * heartbeat responses. */
static void follow_update(struct hosted_partition *hosted, struct peer *peer)
{
    struct heartbeats_in *in = &pair_of(hosted, peer)->in;
    struct heartbeats_heard heard;
    const struct replica_id leader = member_at(hosted, &peer->member);

    if (heartbeats_in_heard(in, &hosted->id, &heard) &&
        !replica_follows(hosted->replica, &leader, heard.epoch)) {
        heartbeats_in_follow(in, &hosted->id, heard.epoch, false,
                             replica_status(hosted->replica).epoch_durable);
    }
}

/* Record that this shard must exchange heartbeats with the peer shards that host the other replicas
 * of @hosted. If @updates_lists is set, also update the commit offset that those heartbeats report
 * for this log; @hosted must then be the leader. */
static void share_with_members(struct hosted_partition *hosted, bool updates_lists)
{
    const struct replica_status status = replica_status(hosted->replica);

    for (int32_t number = 0; number < status.peer_count; number++) {
        struct peer *peer = peer_of(hosted->broker, replica_peer(hosted->replica, number).id);
        if (peer) {
            pair_of(hosted, peer)->is_shared |= status.is_member;
        }
        if (peer && updates_lists) {
            list_as_led(hosted, peer, status.epoch);
        }
    }
}

void heartbeats_update(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const struct replica_status status = replica_status(hosted->replica);
    int32_t epoch = 0;
    bool leads = replica_leads(hosted->replica, &epoch);
    bool follows = status.leader && replica_follows(hosted->replica, status.leader, epoch);
    bool is_same_config = hosted->heartbeat.config_version == (uint32_t)status.config_version;
    bool is_same_leader = (leads || follows) && hosted->heartbeat.epoch == epoch;

    /* Usually only the commit offset has changed. Then only the heartbeats to the nodes that have a
     * replica of the log need updating. */
    if (is_same_config && is_same_leader && !hosted_is_metadata(hosted)) {
        if (leads) {
            share_with_members(hosted, true);
        }
        return;
    }
    if (leads && hosted_is_metadata(hosted) &&
        status.committed > broker->heartbeats.metadata_committed) {
        broker->heartbeats.metadata_committed = status.committed;
        broker->heartbeats.is_urgent = true;
    }
    hosted->heartbeat.epoch = leads || follows ? epoch : EPOCH_NONE;
    hosted->heartbeat.config_version = (uint32_t)status.config_version;
    broker->heartbeats.may_share_less |= !is_same_config;
    share_with_members(hosted, false);
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        if (broker->peers[number].pairs) {
            lead_update(hosted, &broker->peers[number]);
            follow_update(hosted, &broker->peers[number]);
        }
    }
}

/* Recompute which peer shards still share a log with this shard, so that heartbeats to the others
 * can stop. */
static void recount_shared(struct broker_shard *broker)
{
    broker->heartbeats.may_share_less = false;
    broker->heartbeats.recount_ns = broker->now_ns + RECOUNT_TIMEOUTS * broker->node->timeout_ns;
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        for (uint32_t index = 0; index < broker->peers[number].pair_count; index++) {
            broker->peers[number].pairs[index].is_shared = false;
        }
    }
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        share_with_members(one, false);
    }
}

static void pair_reset_timeout(const struct broker_shard *broker, struct heartbeat_pair *pair)
{
    failure_detector_reset(&pair->detector, broker->node->heartbeat_ns, broker->now_ns);
    pair->heard_ns = broker->now_ns;
}

void heartbeat_add_peer(struct broker_shard *broker, struct peer *peer)
{
    const struct broker_node *node = broker->node;
    ASSERT(peer->shard_count > 0);
    ASSERT(!peer->pairs);

    peer->shard_stride = greatest_common_divisor(node->dir->shards, peer->shard_count);
    uint32_t pair_count = peer->shard_count / peer->shard_stride;
    peer->pairs = io_alloc(broker->io, pair_count * sizeof(struct heartbeat_pair),
                           alignof(struct heartbeat_pair));
    if (!peer->pairs) {
        broker_log_failure(broker, "heartbeat_error",
                           "out of memory tracking heartbeats of node %d", peer->member.node.value);
        return;
    }
    /* Number the heartbeats so that the first one is timed. */
    uint64_t first =
        align_up(MAX(peer->first_number, node->boot_id / 4) + 2, RTT_SAMPLE_PERIOD) - 1;
    peer->pair_count = pair_count;
    peer->heard_ns = broker->now_ns;
    for (uint32_t index = 0; index < pair_count; index++) {
        struct heartbeat_pair *pair = &peer->pairs[index];
        pair->shard = index * peer->shard_stride + broker->index % peer->shard_stride;
        heartbeats_out_init(&pair->out, broker->io, first);
        heartbeats_in_init(&pair->in, broker->io);
        pair_reset_timeout(broker, pair);
    }
    wake_replicas(broker, peer);
    for (struct hosted_partition *one = broker->all; one; one = one->all_next) {
        share_with_members(one, false);
        lead_update(one, peer);
    }
}

void heartbeat_remove_partition(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    broker->heartbeats.may_share_less = true;
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        struct peer *peer = &broker->peers[number];
        if (peer->pairs) {
            heartbeats_out_remove(&pair_of(hosted, peer)->out, &hosted->id);
        }
    }
}

/* -- Sending and receiving -- */

/* Return whether the heartbeat with number @sequence from the shard @sender is one of those that
 * are used to measure the round-trip time. */
static bool is_timed(uint32_t sender, uint64_t sequence)
{
    return sender == 0 && sequence % RTT_SAMPLE_PERIOD == 0;
}

/* Send the heartbeat or heartbeat response @message to @peer at once if @is_urgent. Otherwise queue
 * it, to be sent in one frame with those of this node's other shards. */
static void send_to_peer(struct broker_shard *broker,
                         const struct peer *peer,
                         struct wire_message *message,
                         bool is_urgent)
{
    if (is_urgent) {
        broker_send(broker, peer->member.node, BROKER_PRIORITY_LIVE, message);
    } else {
        node_heartbeat_add(broker, peer, message);
    }
}

static void heartbeat_send(struct broker_shard *broker,
                           const struct peer *peer,
                           struct heartbeat_pair *pair)
{
    struct wire_leadership *leds = (struct wire_leadership *)(void *)broker->rows;
    struct wire_leadership_end *unleds = (void *)(broker->rows + (BROKER_ROWS_BYTES / 2));
    struct wire_message message = {.kind = WIRE_HEARTBEAT,
                                   .shard = pair->shard,
                                   .correlation = broker->index};
    bool is_urgent = is_timed(broker->index, heartbeats_out_sequence(&pair->out) + 1);

    if (!is_urgent && heartbeats_out_renew(&pair->out, broker->now_ns, &message.as.renewal)) {
        message.kind = WIRE_RENEWAL;
    } else {
        heartbeats_out_build(&pair->out, broker->now_ns, leds, unleds, ROWS_MAX,
                             &message.as.heartbeat);
    }
    pair->sent_ns = broker->now_ns;
    send_to_peer(broker, peer, &message, is_urgent);
}

/* Respond to @heartbeat from a shard of @peer. The response lists the logs for which this shard
 * does not accept @peer as leader. @is_renewal says that the heartbeat came in a short form, which
 * reports no changes. If so, and there are no logs to list, the response has a short form too. */
static void send_response(struct broker_shard *broker,
                          const struct peer *peer,
                          struct heartbeat_pair *pair,
                          const struct wire_heartbeat *heartbeat,
                          bool is_renewal)
{
    struct wire_heartbeat_rejection *exceptions = (void *)broker->rows;
    struct wire_message reply = {.kind = WIRE_HEARTBEAT_RESPONSE,
                                 .shard = pair->shard,
                                 .correlation = broker->index};
    uint64_t incarnation_seen =
        peer->incarnation_max > peer->incarnation ? peer->incarnation_max : 0;

    if (is_renewal && pair->in.exception_count == 0 && incarnation_seen == 0) { /* BEA-2 */
        reply.kind = WIRE_RENEWAL;
        reply.as.renewal =
            (struct wire_renewal){.is_response = true, .turn = (uint32_t)heartbeat->turn};
    } else {
        heartbeats_in_build_response(&pair->in, heartbeat, exceptions, ROWS_MAX,
                                     &reply.as.heartbeat_response);
        reply.as.heartbeat_response.incarnation_seen = incarnation_seen;
    }
    send_to_peer(broker, peer, &reply, is_timed(pair->shard, heartbeat->turn));
}

static bool sends_heartbeats(const struct heartbeat_pair *pair)
{
    return pair->is_shared || !heartbeats_out_is_finished(&pair->out);
}

/* Return whether this shard has nothing new to report in heartbeats to the peer shard that @pair
 * tracks. */
static bool is_quiet(const struct broker_shard *broker, const struct heartbeat_pair *pair)
{
    uint64_t settled_ns = heartbeats_out_settled_ns(&pair->out);

    return broker->heartbeats.is_idle && settled_ns > 0 &&
           settled_ns >= broker->heartbeats.asked_ns;
}

/* Return whether this node, when idle, sends its own heartbeats to @peer in the same message as its
 * responses to the heartbeats of @peer. That saves a message. Of any two nodes, the one with the
 * higher id does so. */
static bool answers_with_heartbeat(const struct broker_shard *broker, const struct peer *peer)
{
    return broker->node->self.node.value > peer->member.node.value;
}

static bool is_heartbeat_due(const struct broker_shard *broker,
                             const struct peer *peer,
                             const struct heartbeat_pair *pair)
{
    const struct broker_node *node = broker->node;

    if (!is_quiet(broker, pair)) {
        return true;
    }
    uint64_t interval_ns = idle_interval_ns(node, pair->response_ns);
    uint64_t settled_ns = heartbeats_out_settled_ns(&pair->out);
    uint64_t heard_ns = heartbeats_in_last_ns(&pair->in);
    bool is_in_step = answers_with_heartbeat(broker, peer) && pair->sent_ns >= heard_ns &&
                      broker->now_ns < heard_ns + interval_ns + node->heartbeat_ns / 8;
    /* All shards send at the same times, so that their heartbeats fit into one message. */
    uint64_t moment_ns = broker->now_ns - (broker->now_ns - node->start_ns) % interval_ns;
    return !is_in_step && settled_ns < moment_ns;
}

/* Check whether the shards of @peer are alive, and send them the heartbeats that are due. */
static void peer_step(struct broker_shard *broker, struct peer *peer)
{
    uint64_t tolerated_ns = broker->node->timeout_ns - broker->node->heartbeat_ns;
    bool is_up = leaders_node_is_up(broker, peer);
    bool is_monitored = false;
    bool is_silent = false;
    bool has_changed = false;

    for (uint32_t index = 0; index < peer->pair_count; index++) {
        struct heartbeat_pair *pair = &peer->pairs[index];
        bool is_active = sends_heartbeats(pair) || !heartbeats_in_is_empty(&pair->in);
        if (!is_active && is_up) {
            pair_reset_timeout(broker, pair);
        }
        is_monitored |= is_active;
        failure_detector_poll(&pair->detector, broker->now_ns);
        uint64_t due_ns = pair->heard_ns + tolerated_ns;
        if (broker->now_ns > due_ns) {
            due_ns += extra_wait_ns(broker, peer, pair, broker->now_ns);
        }
        bool is_late = broker->now_ns > due_ns;
        is_silent |= is_active && broker->now_ns > due_ns + broker->node->heartbeat_ns;
        has_changed |= is_late != pair->is_late;
        pair->is_late = is_late;
        if (sends_heartbeats(pair) && is_heartbeat_due(broker, peer, pair)) {
            heartbeat_send(broker, peer, pair);
        }
    }
    peer->is_silent = is_monitored ? is_silent : !is_up;
    if (!is_monitored && is_up && broker->index > 0) {
        /* This shard exchanges no heartbeats with the peer, but shard 0 reports that the peer is
         * up. Only shard 0 knows when it was last heard from, so assume that was just now. */
        peer->heard_ns = broker->now_ns;
    }
    if (has_changed) {
        wake_replicas(broker, peer);
    }
}

void heartbeats_step(struct broker_shard *broker)
{
    const struct broker_node *node = broker->node;
    bool is_due = broker->heartbeats.due_ns <= broker->now_ns;

    if (!is_due && !broker->heartbeats.is_urgent) {
        return;
    }
    broker->heartbeats.is_urgent = false;
    if (is_due) {
        /* All shards send at the same times, so that their heartbeats fit into one message. */
        uint64_t late_ns = (broker->now_ns - node->start_ns) % node->heartbeat_ns;
        broker->heartbeats.due_ns = broker->now_ns + node->heartbeat_ns - late_ns;
    }
    broker->heartbeats.is_idle = broker->heartbeats.progress == shard_progress(broker->shard) &&
                                 list_is_empty(&broker->hosted_table.blocked);
    broker->heartbeats.progress = shard_progress(broker->shard);
    hosted_unblock(broker);
    if (broker->heartbeats.may_share_less && broker->heartbeats.recount_ns <= broker->now_ns) {
        recount_shared(broker);
    }
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        struct peer *peer = &broker->peers[number];
        if (!peer->pairs) {
            /* Memory was short at the handshake, which the peer sends only when it connects. */
            heartbeat_add_peer(broker, peer);
        }
        peer_step(broker, peer);
    }
}

/* Pass the epoch and commit offset in the heartbeat entry @led to the local replica, and record in
 * @in whether that replica follows @from. */
static void notify_follower(struct broker_shard *broker,
                            struct heartbeats_in *in,
                            const struct replica_id *from,
                            const struct wire_leadership *led)
{
    struct hosted_partition *hosted = hosted_find(broker, &led->log);

    if (!hosted) {
        heartbeats_in_follow(in, &led->log, led->epoch, false, 0);
        return;
    }
    const struct replica_id leader = member_at(hosted, from);
    bool is_known = led->committed <= replica_status(hosted->replica).committed;
    bool is_followed = (is_known && replica_follows(hosted->replica, &leader, led->epoch)) ||
                       replica_on_heartbeat(hosted->replica, &leader, led->epoch, led->committed);
    const struct replica_status status = replica_status(hosted->replica);
    /* A heartbeat response identifies the node, not the replica. If the partition was moved away
     * and then back to this node, an old leader could mistake the new replica for the old one. So
     * tell the leader that this replica follows it only once the membership configuration in the
     * replica's own log includes the replica. */
    bool is_member = status.is_member;
    /* The metadata log needs no check of membership, because its replicas are never deleted.
     * Instead, a non-voting replica of that log reports that it does not follow the leader for as
     * long as it is behind. That makes the leader send it the missing batches. Learners do so too,
     * because the leader may have removed a learner from the configuration without the learner
     * knowing. */
    bool may_confirm = hosted_is_metadata(hosted)
                           ? status.is_voter || led->committed <= status.committed
                           : is_member;
    heartbeats_in_follow(in, &led->log, led->epoch, is_followed && may_confirm,
                         status.epoch_durable);
}

/* Return the heartbeat state kept for the peer shard that sent @message, or NULL. */
static struct heartbeat_pair *sender_pair(struct broker_shard *broker,
                                          const struct wire_message *message)
{
    const struct replica_id from = {message->sender.node, message->sender.storage};
    const struct peer *peer = peer_of(broker, &from);

    bool is_there = peer && peer->boot_id == message->sender.boot_id &&
                    message->correlation < peer->shard_count;
    struct heartbeat_pair *pair =
        is_there ? &peer->pairs[message->correlation / peer->shard_stride] : nullptr;
    return pair && pair->shard == message->correlation ? pair : nullptr;
}

/* Wake the local replica of each log that the sender of @heartbeat no longer leads. An idle replica
 * would otherwise not notice that its leader has stepped down until its next timer, which may be
 * far off. */
static void wake_unled_replicas(struct broker_shard *broker, const struct wire_heartbeat *heartbeat)
{
    for (uint32_t row = 0; row < heartbeat->unled_count; row++) {
        struct hosted_partition *hosted = hosted_find(broker, &heartbeat->unleds[row].log);
        if (hosted) {
            replica_step(hosted->replica);
        }
    }
}

/* An "exception" is a log for which a heartbeat's receiver does not accept the sender as leader.
 * There are @count of them, and only a limited number is handled per heartbeat, in rotation. Choose
 * the next range of them: it starts at the updated *@cursor, and ends before the returned index. */
static uint32_t next_exceptions(uint32_t *cursor, uint32_t count)
{
    uint32_t end = *cursor > 0 && *cursor < count ? *cursor : count;
    *cursor = end > EXCEPTIONS_PER_HEARTBEAT ? end - EXCEPTIONS_PER_HEARTBEAT : 0;
    return end;
}

/* Tell @peer, whose heartbeat was old, which is the newest that has arrived (BEA-4). */
static void send_turn_seen(struct broker_shard *broker,
                           const struct peer *peer,
                           const struct heartbeat_pair *pair)
{
    struct wire_message reply = {.kind = WIRE_HEARTBEAT_RESPONSE,
                                 .shard = pair->shard,
                                 .correlation = broker->index,
                                 .as.heartbeat_response.turn_seen = pair->in.sequence};

    send_to_peer(broker, peer, &reply, false);
}

/* Handle @heartbeat from the peer shard of @pair. @message is the message that arrived: either the
 * heartbeat itself or a renewal, its short form. */
static void receive_heartbeat(struct broker_shard *broker,
                              struct heartbeat_pair *pair,
                              const struct wire_message *message,
                              const struct wire_heartbeat *heartbeat)
{
    const struct replica_id from = {message->sender.node, message->sender.storage};
    struct pyr_error error;
    bool is_new = false;

    const struct peer *peer = broker_find_peer(broker, from.node);
    /* A follower counts its election timeout from the last heartbeat that listed its log. Applying
     * this heartbeat forgets that time for the logs that the sender no longer leads, so first let
     * their local replicas read it. */
    wake_unled_replicas(broker, heartbeat);
    uint64_t version = pair->in.version;
    if (heartbeats_in_apply(&pair->in, heartbeat, message->sender.boot_id, broker->now_ns, &is_new,
                            &error) != PYR_OK) {
        broker_log_failure(broker, "heartbeat_error", "node %d: %s", from.node.value,
                           error.message);
    }
    if (!is_new) {
        send_turn_seen(broker, peer, pair);
        return;
    }
    wake_unled_replicas(broker, heartbeat);
    if (heartbeat->is_full && pair->in.version != version) {
        /* This heartbeat has the full list of logs that the peer leads. Such a list does not say
         * which logs the peer has stopped leading, so wake all local replicas that follow the
         * peer. */
        wake_replicas(broker, peer);
    }
    pair_reset_timeout(broker, pair);
    for (uint32_t row = 0; row < heartbeat->led_count; row++) {
        notify_follower(broker, &pair->in, &from, &heartbeat->leds[row]);
    }
    uint32_t end = next_exceptions(&pair->in_cursor, pair->in.exception_count);
    for (uint32_t row = end; row > pair->in_cursor; row--) {
        const struct wire_leadership led = heartbeats_in_exception(&pair->in, row - 1);
        notify_follower(broker, &pair->in, &from, &led);
    }
    send_response(broker, peer, pair, heartbeat, message->kind == WIRE_RENEWAL);
    if (answers_with_heartbeat(broker, peer) && is_quiet(broker, pair) && sends_heartbeats(pair)) {
        heartbeat_send(broker, peer, pair);
    }
}

/* Return whether @response from @peer shows that this process was reverted to a snapshot
 * (BEA-4). */
static bool proves_revert(const struct broker_shard *broker,
                          const struct peer *peer,
                          const struct heartbeat_pair *pair,
                          const struct wire_heartbeat_response *response)
{
    /* A peer that objects from the start only shows that this process has started from an older
     * disk. Each replica checks what that has lost. */
    bool was_replaced =
        response->incarnation_seen > broker->node->identity->incarnation && peer->has_agreed;

    return was_replaced || heartbeats_out_was_reverted(&pair->out, response);
}

/* Handle the heartbeat @response from the peer shard of @pair. @message is the message that
 * arrived: either the response itself or its short form. */
static void receive_response(struct broker_shard *broker,
                             struct heartbeat_pair *pair,
                             const struct wire_message *message,
                             const struct wire_heartbeat_response *response)
{
    struct peer *peer = broker_find_peer(broker, message->sender.node);

    if (proves_revert(broker, peer, pair, response) && !MUTANT(reverted_process_goes_on)) {
        broker->heartbeats.revert_witness = message->sender.node;
        return;
    }
    if (!heartbeats_out_on_response(&pair->out, response)) {
        return;
    }
    peer->heard_ns = broker->now_ns;
    peer->has_agreed |= response->incarnation_seen == 0;
    uint64_t settled_ns = heartbeats_out_settled_ns(&pair->out);
    if (settled_ns > 0 && settled_ns <= broker->now_ns) {
        pair->response_ns = broker->now_ns - settled_ns;
        /* Timed heartbeats are rare. One that met a short stall must not count until the next. */
        peer->round_trip_ns = MIN(peer->round_trip_ns, pair->response_ns);
    }
    /* Poll the waiting partitions, because this response may let them confirm their leadership and
     * serve reads. */
    hosted_unblock(broker);
    if (heartbeats_in_is_empty(&pair->in)) {
        /* The peer shard leads nothing that this shard follows, so it may send no heartbeats of its
         * own. Count its response as a sign of life. */
        pair_reset_timeout(broker, pair);
    }
    if (is_timed(broker->index, response->turn)) {
        peer->round_trip_ns = broker->now_ns - response->sent_ns;
    }
    uint32_t end = next_exceptions(&pair->out_cursor, response->exception_count);
    for (uint32_t row = pair->out_cursor; row < end; row++) {
        struct hosted_partition *hosted = hosted_find(broker, &response->exceptions[row].log);
        if (!hosted) {
            continue;
        }
        /* The peer rejected this replica's leadership, so let the replica check whether to step
         * down. */
        const struct replica_id sender = {message->sender.node, message->sender.storage};
        const struct replica_id member = member_at(hosted, &sender);
        replica_on_heartbeat_rejected(hosted->replica, &member,
                                      response->exceptions[row].promised_epoch);
        replica_step(hosted->replica);
    }
}

bool heartbeats_confirm_process(struct broker_shard *broker, uint64_t since_ns)
{
    struct shard_heartbeats *heartbeats = &broker->heartbeats;
    bool has_live_peer = false;

    if (heartbeats->revert_witness.value != 0) {
        return false;
    }
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        const struct peer *peer = &broker->peers[number];
        if (!peer_is_alive(peer) || !sends_heartbeats(&peer->pairs[0])) {
            continue;
        }
        if (peer->pairs[0].out.confirmed_ns >= since_ns) {
            return true;
        }
        has_live_peer = true;
    }
    if (has_live_peer && heartbeats->asked_ns < since_ns) {
        heartbeats->asked_ns = broker->now_ns;
        heartbeats->is_urgent = true;
    }
    return !has_live_peer;
}

enum pyr_err heartbeat_check_reverted(const struct broker_shard *broker, struct pyr_error *reterr)
{
    struct node_id witness = broker->heartbeats.revert_witness;

    if (witness.value == 0) {
        return PYR_OK;
    }
    return err_set(
        reterr, PYR_ERR_FAILED,
        "this machine was reverted to a snapshot: node %d has seen a later state of this "
        "process; start the node again, and run 'pyralog why'",
        witness.value);
}

void heartbeat_on_request(struct broker_shard *broker, const struct wire_message *message)
{
    struct heartbeat_pair *pair = sender_pair(broker, message);

    if (pair) {
        receive_heartbeat(broker, pair, message, &message->as.heartbeat);
    }
}

void heartbeat_on_response(struct broker_shard *broker, const struct wire_message *message)
{
    struct heartbeat_pair *pair = sender_pair(broker, message);

    if (pair) {
        receive_response(broker, pair, message, &message->as.heartbeat_response);
    }
}

void heartbeat_on_renewal(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_renewal *renewal = &message->as.renewal;
    struct heartbeat_pair *pair = sender_pair(broker, message);
    struct wire_heartbeat heartbeat;
    struct wire_heartbeat_response response;

    if (!pair) {
        return;
    }
    if (renewal->is_response && heartbeats_out_expand(&pair->out, renewal, &response)) {
        receive_response(broker, pair, message, &response);
    } else if (!renewal->is_response && heartbeats_in_expand(&pair->in, renewal, &heartbeat)) {
        receive_heartbeat(broker, pair, message, &heartbeat);
    }
}
