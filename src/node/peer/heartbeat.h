/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Heartbeats between the shards of two nodes, and peer liveness.
 *
 * Every heartbeat_ns, each shard sends one heartbeat to each peer shard with which it shares a log,
 * and the controller sends one to shard 0 of every node. A shard always responds. If two shards
 * share nothing, they exchange nothing, and rely on the node's view of which nodes are up
 * (leaders_node_is_up). The heartbeats of all shards travel to a peer in one message
 * (node/peer/node_heartbeat.h). The controller also sends one as soon as a metadata change is
 * committed, because the other nodes apply the change only when they learn of that.
 *
 * A log lives on the shard whose index is the hash of the log's name modulo the node's shard count.
 * Two shards of different nodes can therefore share a log only if their indexes are equal modulo
 * the greatest common divisor of the two counts. A shard keeps state only for those peer shards.
 *
 * A heartbeat covers all logs that the sender leads and the receiver replicates
 * (node/peer/heartbeat_list.h). A replica is not notified of every heartbeat. Instead it polls this
 * module for the time of the last heartbeat or response (replica_options.last_heartbeat_ns and
 * confirmed_ns).
 *
 * A silent peer may only be busy, so followers wait for the silence timeout, which is longer than a
 * replica's election timeout. To apply the longer timeout, this module tells the follower that the
 * last heartbeat arrived later than it did. That only delays elections, so it cannot violate the
 * leader's lease. A leader whose port refuses connections gets no extra time. Even then the
 * follower waits for the lease to expire, because the refusal may come from a firewall while the
 * leader is alive.
 *
 * Two optimizations keep idle nodes cheap. First, replicas poll rarely while all heartbeats are on
 * time; this module wakes them when a heartbeat is late or a leader steps down. Second, an idle
 * shard with nothing to report skips heartbeats for as long as its leases last, and sends the
 * remaining ones in a short form, called a renewal. Of two idle nodes, the one with the higher id
 * sends its heartbeats together with its responses, so the two exchange three messages per lease.
 * Followers count their timeout from the last heartbeat, so this never delays an election.
 *
 * Threads: the shard's thread only. Memory: one list entry per log in each direction.
 */
#pragma once

#include "node/peer/failure_detector.h"
#include "node/peer/heartbeat_list.h"
#include "node/shard/hosted_partition.h"
#include "node/shard/peers.h"

/* Heartbeat state between this shard and one shard of a peer. */
struct heartbeat_pair {
    uint32_t shard; /* The index of the peer's shard. */
    struct heartbeats_out out;
    struct heartbeats_in in;
    struct failure_detector detector;
    uint64_t heard_ns; /* When the peer shard's last heartbeat arrived. */
    /* The round-trip time of the last heartbeat. It includes the time that the heartbeat and its
     * response waited to be combined with those of other shards. */
    uint64_t response_ns;
    uint64_t sent_ns; /* When this shard sent its last heartbeat. */
    /* This shard and the peer's shard host replicas of the same log, or did until recently. */
    bool is_shared;
    /* The peer shard's heartbeat is overdue, so the local replicas that follow it have reached
     * their election timeout, or soon will. */
    bool is_late;
    /* Positions in the lists of logs whose follower does not accept the heartbeat's sender as
     * leader. Each heartbeat or response is passed to only a limited number of those logs'
     * replicas, in rotation. `in_cursor` is for the logs that the peer leads, and `out_cursor` for
     * those that this shard leads. */
    uint32_t in_cursor;
    uint32_t out_cursor;
};

/* The consensus state of a local replica, as it was when its entries in the heartbeats to peers
 * were last updated. */
struct hosted_heartbeat {
    int32_t epoch; /* The epoch in which the replica was leader or follower, or EPOCH_NONE. */
    uint32_t config_version;
};

/* The schedule of a shard's heartbeats. */
struct shard_heartbeats {
    uint64_t due_ns;
    /* Send heartbeats now, in addition to the regular ones that are sent at `due_ns`. */
    bool is_urgent;
    /* The value of the storage activity counter shard_progress() at the last heartbeat. If it has
     * not changed since, the shard is idle. */
    uint64_t progress;
    /* During the last heartbeat interval no offset advanced and no storage was freed, and no
     * request is waiting for a resource of the shard. */
    bool is_idle;
    /* A replica has closed, or its log's membership has changed, so some peer shards may no longer
     * need heartbeats from this one. */
    bool may_share_less;
    /* The earliest time to check again which peer shards no longer need heartbeats. */
    uint64_t recount_ns;
    /* The last commit offset of the metadata log for which this node, as controller, has scheduled
     * an extra heartbeat. The controller sends one as soon as that offset advances. */
    int64_t metadata_committed;
    /* Even an idle shard sends heartbeats until one that it sent at this time or later is
     * answered. */
    uint64_t asked_ns;
    struct node_id revert_witness; /* A peer that has seen a later state of this process, or 0. */
};

/** Start tracking a new or restarted peer. If memory is short, the peer counts as down until
 * heartbeats_step succeeds with another attempt. */
void heartbeat_add_peer(struct broker_shard *broker, struct peer *peer);

/** Free the heartbeat state of @peer. */
void heartbeat_remove_peer(struct broker_shard *broker, struct peer *peer);

/** Update what heartbeats report to each peer about @hosted. Call when its consensus state may have
 * changed. */
void heartbeats_update(struct hosted_partition *hosted);

/** Stop reporting the partition @hosted, which has been closed, in heartbeats to peers. */
void heartbeat_remove_partition(struct hosted_partition *hosted);

/** Once per heartbeat interval, or at once if an extra heartbeat was requested, check which peers
 * have gone silent and send heartbeats. */
void heartbeats_step(struct broker_shard *broker);

/** Handle a heartbeat and respond to it. */
void heartbeat_on_request(struct broker_shard *broker, const struct wire_message *message);

/** Handle a heartbeat response. */
void heartbeat_on_response(struct broker_shard *broker, const struct wire_message *message);

/** Handle a renewal: a short heartbeat that says only that nothing has changed, or the response to
 * one. */
void heartbeat_on_renewal(struct broker_shard *broker, const struct wire_message *message);

/** Return whether this shard has recently responded to a heartbeat from shard 0 of @peer. */
bool heartbeats_are_arriving(const struct broker_shard *broker, const struct peer *peer);

/** Return when a heartbeat last said that @leader leads the hosted partition @ctx in @epoch, or 0
 * if that is unknown. The result is moved forward by the extra time that a silent leader gets (see
 * the top of this file), but is never in the future. Implements
 * replica_options.last_heartbeat_ns. */
uint64_t heartbeats_heard_ns(void *ctx, const struct replica_id *leader, int32_t epoch);

/** Find the latest heartbeat that @voter answered by accepting this node as the leader of the
 * partition @ctx in @epoch. Return the time when that heartbeat was sent, or 0 if there is none.
 * Implements replica_options.confirmed_ns. */
uint64_t heartbeats_confirmed_ns(void *ctx, const struct replica_id *voter, int32_t epoch);

/** Return whether the local replica @ctx (a struct hosted_partition) may stay idle instead of
 * polling. It may if this module is sure to wake it when a node that it depends on goes silent or
 * comes back. Implements replica_options.is_watched. */
bool heartbeats_are_watched(void *ctx);

/** Return whether heartbeats have stopped arriving from the peer shard that hosts @member, a
 * replica of the hosted partition @ctx. Implements replica_options.is_down. */
bool heartbeats_have_stopped(void *ctx, const struct replica_id *member);

/** Return whether no reachable peer knows a later state of this process: one has answered a
 * heartbeat that was sent at @since_ns or later, or none is alive. Otherwise send such heartbeats.
 * The shard runs again when the result may have changed. */
bool heartbeats_confirm_process(struct broker_shard *broker, uint64_t since_ns);

/** Fail if this process was reverted to a snapshot (BEA-4). Nothing in its memory can be trusted
 * then, such as the producer ids that it has handed out. Its next start checks each log. */
enum pyr_err heartbeat_check_reverted(const struct broker_shard *broker, struct pyr_error *reterr);
