/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader table: every node learns the leader, the leader epoch and the in-sync replicas of
 * every partition, including the partitions of which it has no replica.
 *
 * Only a partition's leader reports on it. The shard (thread) that runs the leader tells shard 0 of
 * the same node. Shard 0 updates the table and the metadata that clients are served, and sends the
 * changes of each event loop iteration to all peers in one LEADERS message. Among the reports on a
 * partition, the one with the highest epoch wins. The table is not persisted, and it is used only
 * to direct clients to leaders and for metrics. A leader also reports its high watermark, at most
 * once a second, so that a group coordinator on any node can compute consumer lag.
 *
 * The messages to a peer are numbered, and an idle node sends an empty one now and then, which
 * also shows that it is up. A receiver that has missed one, or has just started, asks for a full
 * list:
 *
 *     A                                          B
 *     7: p has a new leader      ------->
 *     8: q has lost a replica    ---x
 *     9: (empty)                 ------->
 *                                <-------        wants a full list
 *     10: first page of the list ------->
 *     11: last page              ------->        A no longer leads what it has not listed
 *
 * Once a second, the leader checks whether each follower has all records that were committed at the
 * previous check. A follower is in sync if its node is alive and it passed one of the last ten
 * checks. Unlike in Kafka, commits and elections use quorums, not the in-sync replicas.
 *
 * Invariants:
 *   LTB-1  once the nodes can reach each other and elections have ended, every node knows the
 *          leader, epoch and in-sync replicas of every partition
 *   LTB-2  the known epoch of a partition decreases only if a leader with a lower epoch persists
 *          long after the leader with the higher one has gone, as after the loss of all replicas
 *
 * Threads: the table belongs to shard 0. The functions that take a hosted partition run on its
 * shard. Memory: at most LEADER_TABLE_BYTES_MAX.
 */
#pragma once

#include "node/shard/metadata_view.h"
#include "node/shard/node.h"
#include "replication/consensus.h"
#include "wire/messages.h"

struct hosted_partition;
struct peer;

/* A leader's record of its in-sync replicas; see peer/in_sync.c. */
struct in_sync {
    struct leader_report report;
    /* For each node in report.in_sync: the number of further failed checks after which the node is
     * out of sync. The leader checks its followers' progress once a second. */
    uint8_t checks_left[VIEW_REPLICAS_MAX];
    bool is_unreported;
    /* For each follower: the number of consecutive checks, one per second, that found committed
     * records missing on that follower. */
    uint32_t lagging_checks[CONSENSUS_PEERS_MAX];
    int64_t committed; /* The commit offset at the previous check. */
};

/* The schedule on which a shard checks the in-sync replicas of the partitions that it leads. */
struct in_sync_checks {
    uint64_t due_ns;
    uint32_t check_count;
};

/* -- leaders.c: the table -- */

/** Create the table that records the leader of every partition. Only shard 0 has this table. Return
 * false if out of memory. */
bool leaders_open(struct broker_shard *broker);

/** Make space in the leader table for the state of one more peer. Return false if out of memory. */
bool leaders_add_peer(struct broker_shard *broker);

/** Free the leader table of @broker, if it has one. */
void leaders_close(struct broker_shard *broker);

/** Track which peers are alive, and send them LEADERS messages: leadership changes, pages of a full
 * list, or the periodic empty message. Return true if more messages are waiting to be sent, so that
 * the caller must call again soon. */
bool leaders_step(struct broker_shard *broker);

/** Store @report, in which a shard of this node describes its leadership of a partition, in the
 * leader table, and pass it on to the peers. */
void leaders_on_report(struct broker_shard *broker, const struct leader_report *report);

/** Update the leader table from a peer's LEADERS @message, which lists changes to the partitions
 * that the peer leads. The message is untrusted input. */
void leaders_on_message(struct broker_shard *broker, const struct wire_message *message);

/** Return the latest leader, epoch and in-sync replicas announced for @log. The epoch is 0 if no
 * leader has announced itself. */
struct leader_report leaders_find(const struct broker_shard *broker, const struct log_id *log);

/** Return whether the node @peer is up. This works even if the peer sends no heartbeats to this
 * shard. Shard 0 goes by the periodic LEADERS messages from the peer, and the other shards read
 * shard 0's verdict from the cluster metadata. */
bool leaders_node_is_up(struct broker_shard *broker, const struct peer *peer);

/** Return the peer nodes to report to clients as alive, as a bitmap of EPOCH_NODES bits indexed by
 * node id. A peer may be silent for longer here than peer_is_alive() allows, so that a short stall
 * does not make clients reconnect. */
const uint8_t *leaders_live_peers(const struct broker_shard *broker);

/** Return the nodes that Kafka clients see in the list of brokers, as EPOCH_NODES bits indexed by
 * node id. As in Kafka, a silent peer stays listed for nine seconds, and a peer that announces its
 * shutdown is removed at once. */
const uint8_t *leaders_listed_peers(const struct broker_shard *broker);

/* -- in_sync.c: the leader's reports -- */

/** Tell shard 0 if @hosted has gained or lost the leadership, or its in-sync replicas have changed.
 * Return false if the report could not be posted, and the caller must try again. */
bool in_sync_report(struct hosted_partition *hosted);

/** Report that @hosted, which is being closed, no longer leads. The report may be lost, which is
 * harmless: the topic is gone, another node takes over, or this node is stopping. */
void in_sync_close(struct hosted_partition *hosted);

/** Update the in-sync replicas of the partitions that @broker leads, unless that was done less than
 * a second ago. */
void in_sync_step(struct broker_shard *broker);

/** Return a bit mask, by voter index, of the other voters of @hosted whose node is alive and has
 * not had its disk replaced. A voter is left out if a reassignment is removing it and it does not
 * respond, because it has probably deleted its replica. */
uint32_t hosted_live_voters(const struct hosted_partition *hosted);

/** Return how many voters of @hosted are up, including this node if it is a voter. */
int32_t hosted_live_voter_count(const struct hosted_partition *hosted);

/** Ask every peer for a full list, which also has its current time. */
void leaders_request_lists(struct broker_shard *broker);

/** Return whether this node is announcing its shutdown to its peers, so that they remove it from
 * the list of brokers that Kafka clients see. */
bool leaders_announces_stop(const struct broker_shard *broker);
