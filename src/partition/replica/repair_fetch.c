/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ASKING state of a repair (repair.c): requests a damaged range or a snapshot from the peers.
 *
 * A replica whose state cannot be built asks for a snapshot that ends past the damage. Committed
 * state is the same everywhere, so one response suffices.
 *
 * If the replica has lost its own snapshot, it may have lost its newest configuration too, and
 * stays out of elections and replication. If it fell back to an older configuration, voters that
 * have since been removed could elect it. It asks the members that it knows, any peer that sends it
 * batches, and the nodes that the cluster metadata lists, which may be unable to elect a leader
 * without this replica.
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
#include "partition/replica/repair_internal.h"
#include "partition/shard/flushed_config.h"
#include "quorum/commit.h"

enum { REQUESTS_PER_PEER = 3 };

/* -- Requests -- */

void repair_list_holders(struct replica_repair *repair)
{
    const struct replica *replica = repair->replica;
    struct batch_iter iter = {.rest = flushed_config_synced(replica->partition)};
    struct config_history_row row;

    if (replica->is_config_unknown && batch_iter_next(&iter) &&
        config_history_read_batch(iter.data, &iter.header, &row)) {
        struct quorum_set voters;
        quorum_set_init(&voters, &row.config, row.is_joint ? &row.next : nullptr);
        for (int32_t voter = 0; voter < voters.member_count; voter++) {
            repair->holders[repair->holder_count++] = voters.members[voter];
        }
        return;
    }
    for (int32_t peer = 0; peer < replica->consensus.peer_count; peer++) {
        repair->holders[repair->holder_count++] = *consensus_peer(&replica->consensus, peer);
    }
}

/* Return how many requests a repair may send. If the configuration is unknown, the known peers may
 * no longer be voters, so the presumed leader and options.other_node() are asked too. */
static uint32_t repair_requests_max(const struct replica *replica)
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

    if (range.offset >= 0 && range.offset < consensus->committed) {
        range.boundary.epoch = epochs_before(&consensus->epochs, range.offset + 1);
    }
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

static bool wants_snapshot(const struct replica_repair *repair)
{
    return repair->next == repair->place.after.offset;
}

void repair_request(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    ASSERT(repair->state == REPAIR_ASKING);
    ASSERT(repair->next <= repair->place.after.offset);

    if (repair->requests >= repair_requests_max(replica) + repair->refusals) {
        if (wants_snapshot(repair) && !replica->is_config_unknown) {
            repair->awaits_snapshot = true;
            repair_begin_scan(replica);
        } else {
            repair_give_up(replica);
        }
        return;
    }
    uint32_t target_count = repair_requests_max(replica) / REQUESTS_PER_PEER;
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
        const struct consensus_repair request = {
            .subject = wants_snapshot(repair) ? REPAIR_SUBJECT_SNAPSHOT : REPAIR_SUBJECT_RANGE,
            .offset = repair->next,
            .offset_end = repair->place.after.offset};
        repair_send_request(replica, to, request);
    } else {
        /* There is no peer at this index, so ask the next peer without waiting. */
        repair->asked_ns = 0;
    }
}

void repair_request_range(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    repair->count = 0;
    repair->lacking = 0;
    repair->next = repair->place.before.offset;
    repair->state = REPAIR_ASKING;
    repair_request(replica);
}

void repair_request_snapshot(struct replica *replica)
{
    struct replica_repair *repair = replica->repair;
    int64_t offset = MAX(replica->state_damage, replica->partition->offset_start);
    ASSERT(!repair->space.data);

    repair->place.before.offset = offset;
    repair->place.after.offset = offset;
    repair_request_range(replica);
}

/* -- Responses -- */

/* Return whether a response from the replica @from also counts for @member. A node has only one
 * replica of a log, so any other member on that node is gone, usually with its disk, and will never
 * respond. It cannot be removed first, because its replacement cannot copy past the damage. */
static bool responds_for(const struct replica_id *from, const struct replica_id *member)
{
    return node_id_equal(from->node, member->node);
}

/* Return whether @payload, an untrusted snapshot from a peer, is valid and ends past the part of
 * the local log that cannot be replayed (BLD-1). */
static bool is_snapshot_usable(const struct replica *replica, struct bytes payload)
{
    struct snapshot_info place = {0};

    return partition_state_inspect(payload, &replica->partition->id, &place) == PYR_OK &&
           place.position.end >= replica_replay_start(replica) &&
           place.position.end > replica->repair->next;
}

/* End the repair, so that the state is built again. Any damage is examined afterward. */
static void end_for_rebuild(struct replica *replica)
{
    repair_release_buffers(replica);
    if (replica->is_config_unknown) {
        replica->damage_queue.has_marks = true;
        replica->damage = -1;
    }
    replica->repair_ns = replica_now_ns(replica) + replica->consensus.timeout_ns / 10;
    replica_schedule(replica);
}

/* Save @payload, a usable snapshot from a peer, unless other work uses the file. The state is
 * rebuilt after the write; if the write fails, that finds the damage again. */
static void accept_peer_snapshot(struct replica *replica, struct bytes payload)
{
    if (replica->build || file_write_is_running(replica->write) || install_is_committing(replica) ||
        !replica_snapshot_is_idle(replica)) {
        return;
    }
    enum pyr_err err = replica_snapshot_write(replica, payload, nullptr);
    if (err == PYR_OK || file_write_is_running(replica->write)) {
        replica->counts.configs_recovered++;
        end_for_rebuild(replica);
    }
}

/* Call when no peer has a snapshot. */
static void do_without_snapshot(struct replica *replica)
{
    if (replica->is_config_unknown) {
        replica->forgoes_snapshot = true;
        end_for_rebuild(replica);
    } else {
        repair_begin_scan(replica);
    }
}

static void note_lacking(struct replica_repair *repair, const struct replica_id *from)
{
    for (uint32_t holder = 0; holder < repair->holder_count; holder++) {
        if (responds_for(from, &repair->holders[holder]) && (repair->lacking >> holder & 1) == 0) {
            repair->lacking |= UINT32_C(1) << holder;
            repair->refusals++;
        }
    }
}

/* Handle the response @msg, whose sender lacks the next batch or the requested snapshot. */
static void repair_on_missing(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;

    note_lacking(repair, &msg->envelope.from);
    if (wants_snapshot(repair)) {
        note_lacking(repair, &replica->options.self);
    }

    if ((uint32_t)__builtin_popcount(repair->lacking) < repair->holder_count) {
        repair_request(replica);
    } else if (wants_snapshot(repair)) {
        do_without_snapshot(replica);
    } else if (repair->place.before.offset < repair_needed_start(replica)) {
        repair_give_up(replica); /* A copy of the segments leaves out what is deleted. */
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
    if (!fits) {
        repair->must_replace = true; /* If no peer's batches fit, the local index is wrong. */
    }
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

/* Return whether @msg responds to the current request of the repair. */
static bool is_awaited(const struct replica *replica, const struct peer_msg *msg)
{
    const struct replica_repair *repair = replica->repair;
    const struct consensus_repair *response = &msg->message.as.repair;

    return repair && repair->state == REPAIR_ASKING && response->offset == repair->next &&
           wants_snapshot(repair) == (response->subject == REPAIR_SUBJECT_SNAPSHOT);
}

static void on_snapshot_response(struct replica *replica, const struct peer_msg *msg)
{
    if (!repair_needs_snapshot(replica)) {
        repair_begin_scan(replica); /* The state was built meanwhile. */
    } else if (is_snapshot_usable(replica, msg->batches)) {
        accept_peer_snapshot(replica, msg->batches);
    } else {
        repair_on_missing(replica, msg);
    }
}

static void on_range_response(struct replica *replica, const struct peer_msg *msg)
{
    struct replica_repair *repair = replica->repair;
    const struct consensus_repair *response = &msg->message.as.repair;

    if (response->is_missing) {
        repair_on_missing(replica, msg);
        return;
    }
    if (!repair_lacks_hashes(repair) && !response->is_compacted) {
        take_batches(replica, msg);
        return;
    }
    repair->supplier = consensus_find_member(&replica->consensus, &msg->envelope.from);
    repair->must_replace = true;
    if (repair_lacks_hashes(repair)) {
        repair_give_up(replica);
    } else {
        repair_request(replica); /* Another peer may still have the original batches. */
    }
}

void repair_on_response(struct replica *replica, const struct peer_msg *msg)
{
    switch (repair_subject(&msg->message.as.repair)) {
    case REPAIR_SUBJECT_RANGE:
        if (is_awaited(replica, msg)) {
            on_range_response(replica, msg);
        }
        break;
    case REPAIR_SUBJECT_SNAPSHOT:
        if (is_awaited(replica, msg)) {
            on_snapshot_response(replica, msg);
        }
        break;
    case REPAIR_SUBJECT_PRESENCE:
        shrink_on_presence(replica, msg);
        break;
    case REPAIR_SUBJECT_COPY:
        install_on_batches(replica, msg);
        break;
    case REPAIR_SUBJECT_PROGRESS:
        compaction_on_progress(replica, msg);
        break;
    case REPAIR_SUBJECT_HASH:
        log_hash_on_response(replica, msg);
        break;
    case REPAIR_SUBJECT_NOTICE:
    case REPAIR_SUBJECT_INVALID:
        break;
    }
}
