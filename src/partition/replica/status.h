/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only views of a replica's state. Code in src/node uses these instead of reading struct
 * partition and struct consensus. The pointers and peer indexes in a view are valid until the
 * replica next runs.
 */
#pragma once

#include "partition/shard/partition.h"
#include "replication/consensus.h"

/* The role, members and offsets of a replica. It is cheap enough to take for every request. Unlike
 * the offsets that clients see, these offsets count the log's internal entries too. */
struct replica_status {
    enum consensus_role role;
    const struct replica_id *leader; /* The leader that this replica follows, or NULL. */
    int32_t epoch;                   /* The current epoch (Raft's currentTerm). */
    int32_t epoch_durable;
    int64_t epoch_start; /* Offset of the leader's first batch in its epoch, or -1. */
    const struct epoch_table *epochs;

    const struct quorum_set *voters;
    /* Number of voters and learners. In the indexes of replica_peer(), the voters come first. */
    int32_t peer_count;
    uint64_t config_version; /* Increases whenever the peers change. */
    bool is_voter;
    bool is_member; /* A voter or a learner. */

    int64_t start;
    int64_t committed;
    int64_t durable;
    int64_t end;
    bool is_inline;
    const struct partition_options *options;
    const struct partition_cleaned *cleaned;
    const struct partition_sync *last_sync;
};

/* A voter or learner, which may be this replica. Only the leader knows the last three fields. */
struct replica_peer {
    const struct replica_id *id;
    bool is_self;
    bool is_voter;
    bool is_caught_up; /* The replica has all committed records. */
    int64_t match;     /* The replica's log is durable and matches the leader's up to here. */
    uint64_t ack_latency_ns;
};

/* Diagnostics that tell an operator why a replica has its current role. */
struct replica_elections {
    uint32_t failures;    /* Failed elections since there was last a leader. */
    bool was_transferred; /* This replica's last election was started by a leadership transfer. */
    enum consensus_step_down step_down; /* Why this replica last stopped leading. */
    /* When this replica became the leader; 0 if it does not lead or is the log's first leader. */
    uint64_t takeover_ns;
    struct node_id successor; /* Target of the last leadership transfer; 0 if it timed out. */
    /* The log may lack records that were acknowledged before fsync and then lost in a crash. */
    bool is_recovering;
    /* The replica may lack writes that it acknowledged. It is recovering from a crash, is still
     * asking its peers whether its disk has lost writes, or has lost the end of its log to
     * corruption. */
    bool may_lack_data;
    /* Bit mask of the voters that must still report their log end before this replica can finish
     * crash recovery. */
    uint32_t awaited;
    /* Bit mask of the voters that this replica is waiting for in crash recovery, and that have
     * never responded. */
    uint32_t unresponsive;
    /* Bit mask of the voters that no quorum counts since a forced election. */
    uint32_t uncounted;
};

struct replica_storage {
    uint64_t segment_bytes;
    uint64_t unflushed_bytes;
    uint64_t quarantined; /* Files in the log's quarantine directory. */
};

/* The first member of the opaque struct replica. It is declared here only so that replica_status()
 * can be inlined; callers must not use it. */
struct replica_head {
    const struct consensus *consensus;
    const struct partition *partition;
};

/** Return the role, members and offsets of @replica. The function is inlined, so that a caller pays
 * only for the fields that it uses. */
__attribute__((always_inline)) static inline struct replica_status replica_status(
    const struct replica *replica)
{
    const struct replica_head *head = (const struct replica_head *)(const void *)replica;
    const struct consensus *consensus = head->consensus;
    const struct partition *partition = head->partition;
    bool follows = consensus->role == CONSENSUS_FOLLOWER && consensus->leader != QUORUM_NO_MEMBER;

    return (struct replica_status){.role = consensus->role,
                                   .leader = follows ? consensus_peer(consensus, consensus->leader)
                                                     : nullptr,
                                   .epoch = consensus->promised_epoch,
                                   .epoch_durable = consensus->promised_epoch_durable,
                                   .epoch_start = consensus->leadership.epoch_start,
                                   .epochs = &consensus->epochs,
                                   .voters = &consensus->set,
                                   .peer_count = consensus->peer_count,
                                   .config_version = consensus->config_version,
                                   .is_voter = consensus->number != QUORUM_NO_MEMBER,
                                   .is_member = consensus->peer != QUORUM_NO_MEMBER,
                                   .start = partition->offset_start,
                                   .committed = partition->offset_committed,
                                   .durable = partition->offset_durable,
                                   .end = partition->offset_end,
                                   .is_inline = partition->is_inline,
                                   .options = &partition->options,
                                   .cleaned = &partition->cleaned,
                                   .last_sync = &partition->last_sync};
}

/** Return the id and replication progress of the voter or learner with @index, which must be below
 * replica_status().peer_count. */
struct replica_peer replica_peer(const struct replica *replica, int32_t index);

/** Return the offset from which @peer has other records than @replica, its leader, or -1. */
int64_t replica_peer_differs_at(const struct replica *replica, const struct replica_id *peer);

/** Return whether peer @index of @replica has said that it has damaged data to repair. */
bool replica_peer_is_damaged(const struct replica *replica, int32_t index);

/** Return replica_storage().quarantined, but more cheaply. */
uint64_t replica_quarantined_files(const struct replica *replica);

/** Return how many of those were segments that recovery could not prove to be current. */
uint32_t replica_stale_segments(const struct replica *replica);

/** Return whether @replica has damaged data that is not yet repaired. */
bool replica_is_damaged(const struct replica *replica);

/** Return whether @replica holds an internal topic, such as the group offsets, and may have lost
 * its latest records. That happens if the WAL is corrupt and no other replica has those records, or
 * if an operator has given up damaged records. A restart does not change the answer. */
bool replica_may_lack_changes(const struct replica *replica);

/** Return whether @replica is recovering writes that it may have lost in a crash. This equals
 * replica_elections().is_recovering, but is cheaper. */
bool replica_is_recovering(const struct replica *replica);

/** Return the voters and quorums in the log of @replica, regardless of a forced election. Of a
 * joint configuration, return the half that needs more voters to be up. */
const struct quorum_half *replica_quorums(const struct replica *replica);

/** Return the state of the elections of @replica. */
struct replica_elections replica_elections(const struct replica *replica);

/** Return how much space the log of @replica takes in segments, and how much is not flushed yet. */
struct replica_storage replica_storage(const struct replica *replica);

/** Return the end offset of the last segment that compaction has rewritten, or 0. */
int64_t replica_compacted_end(const struct replica *replica);

/** Return whether @replica leads with less than a write quorum until lost disks have been replaced.
 * See consensus_awaits_new_disks(). */
bool replica_awaits_new_disks(const struct replica *replica);
