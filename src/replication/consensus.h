/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The consensus state machine for one replica of one log: events go in, effects come out.
 *
 *      message, timer, fsync done, ... --> consensus_step --> persist epoch, truncate, append,
 *                                                           commit, send, stop
 *
 * This code does no I/O, reads no clock and has its own random generator, so the same events cause
 * the same effects in a server and in the simulator. It sees offsets and epochs, never record data.
 * The caller must execute all effects in order before the next step, and later report what has
 * become durable. Messages that depend on durability (granted votes, acknowledgements) are held
 * back until that report.
 *
 * The roles are those of Raft, plus one for fatal errors:
 *
 *     FOLLOWER   becomes a candidate after an election timeout
 *     CANDIDATE  runs a pre-vote and a vote; becomes leader once an election quorum votes for it,
 *                or follower on seeing a higher epoch
 *     LEADER     steps down on seeing a higher epoch, losing its quorum or transferring leadership
 *     STOPPED    was asked to truncate committed data, or found that its disk has lost synced data
 *                (was rolled back); ignores all further events
 *
 * The promised epoch (Raft's currentTerm) is the highest epoch that the replica has accepted.
 * README.md lists the source files.
 *
 * Invariants:
 *   RPL-1  A replica's promised epoch is the highest epoch that it has agreed to. It rejects any
 *          message from a lower epoch that could lead to a commit. When it accepts a message from a
 *          higher epoch, it raises its promised epoch.
 *   RPL-2  A replica sends a message that counts toward a vote or a commit only after two things
 *          are durable: its promised epoch (Raft's currentTerm), and the log data that the message
 *          depends on.
 *   RPL-3  A follower acknowledges only the prefix known to match the leader's log, not its own log
 *          end.
 *   RPL-4  A log is truncated only where it differs from the leader's, and never below the commit
 *          offset.
 *   RPL-5  A follower advances its commit offset only as far as it knows that its log matches the
 *          log of the current epoch's leader.
 *   RPL-6  A leader commits by counting replicas only for entries of its own epoch.
 *   RPL-7  A replica neither grants a vote nor campaigns within one minimum election timeout of
 *          starting or of hearing from a live leader.
 *   RPL-8  When a leader confirms its leadership for a read (Raft's ReadIndex), it counts only
 *          responses to heartbeats that it sent after the read began.
 *   RPL-9  Each phase of a membership change starts only after the previous configuration is
 *          committed. A leader that is being removed keeps leading until the final configuration is
 *          committed.
 *   RPL-10  A follower's log is reset (emptied, to continue at the leader's log start) only if no
 *           needed record is lost. Each record that the follower held below the new start must
 *           either be a committed record that the leader has already deleted, or conflict with
 *           committed data.
 *   RPL-11  After a restart, a replica neither votes nor acknowledges until its peers have told it
 *           which epoch it had promised and which records it had acknowledged. If its disk now
 *           holds less than that, the disk was rolled back, and the replica never votes or
 *           acknowledges again.
 *   RPL-12  A record acknowledged before fsync is in the log of every later leader, unless every
 *           replica that held it has lost it.
 *
 * Threads: one owner.   Memory: provided by the caller; nothing is allocated. A node has thousands
 * of replicas, mostly followers, so the large parts live outside the struct: the effects array,
 * which the replicas of a thread share, and the per-peer progress array.
 * Reference: docs/internals/replication.md.
 */
#ifndef REPLICATION_CONSENSUS_H
#define REPLICATION_CONSENSUS_H

#include "base/limits.h"
#include "base/prng.h"
#include "quorum/joint.h"
#include "quorum/votes.h"
#include "replication/epoch_cache.h"
#include "replication/message.h"

enum consensus_role {
    CONSENSUS_FOLLOWER,
    CONSENSUS_CANDIDATE,
    CONSENSUS_LEADER,
    CONSENSUS_STOPPED,
};

/* Why a leader gives up its leadership. */
enum consensus_step_down {
    CONSENSUS_STEP_DOWN_DEPOSED,
    CONSENSUS_STEP_DOWN_NO_QUORUM,
    CONSENSUS_STEP_DOWN_REMOVED,
    CONSENSUS_STEP_DOWN_SLOW_DISK,
    CONSENSUS_STEP_DOWN_FULL_DISK,
    CONSENSUS_STEP_DOWN_REQUESTED,
    CONSENSUS_STEP_DOWN_COUNT,
};

/* Maximum number of peers: the voters of all active configurations plus the learners of the
 * newest. */
#define CONSENSUS_PEERS_MAX (QUORUM_MEMBERS_MAX + QUORUM_LEARNERS_MAX)

ASSERT_STATIC(CONSENSUS_PEERS_MAX <= 32, "a peer bitmask must fit in 32 bits");

/* Two extra peer indexes for senders that are not members of any configuration known to this
 * replica; see peers.c. */
#define CONSENSUS_NON_MEMBER_LEADER CONSENSUS_PEERS_MAX
#define CONSENSUS_NON_MEMBER_SENDER (CONSENSUS_PEERS_MAX + 1)

/* Maximum number of actions that one consensus_step() call asks its caller to perform: persist an
 * epoch, truncate, append, commit, change the configuration, change roles twice, and send two
 * messages to each peer. */
#define CONSENSUS_EFFECTS_MAX (8 + 2 * CONSENSUS_PEERS_MAX)

/* Initial state of a replica, as recovered from the WAL and the segments. */
struct consensus_start {
    struct consensus_envelope self;
    int32_t promised_epoch;
    /* The leader epoch cache, whose end offset is the log end. The array that it points to must
     * outlive the replica. */
    struct epoch_table epochs;
    int64_t committed; /* Known commit offset; at least the log start offset. */
    /* The log start offset, and the epoch of the batch before it. */
    struct quorum_position log_start;
    const struct quorum_config *config;
    /* The target of a membership change in progress, or NULL. */
    const struct quorum_config *config_next;
    /* End offset of the configuration batch; 0 for the initial configuration, which is not in the
     * log. */
    int64_t config_end;
    uint64_t timeout_ns; /* Minimum election timeout. */
    uint64_t seed;
    uint64_t now_ns;
    /* If recovery dropped a damaged tail of the log, this is where the log used to end. Otherwise
     * its `end` field is 0. */
    struct quorum_position previous_log_end;
    /* If true, ask the peers at startup whether this replica's disk was rolled back, before taking
     * part in consensus; see rollback_check.c. */
    bool checks_rollback;
    /* The cluster has other nodes, whether or not they are members of this log. */
    bool has_other_nodes;
    /* A crash may have lost records that were acknowledged before fsync; see recovering.c. */
    bool is_recovering;

    /* The arrays below belong to the caller and must outlive the replica. */
    /* Each consensus_step() call writes the actions for its caller to perform into this array of
     * CONSENSUS_EFFECTS_MAX elements. Replicas on the same thread may share it. */
    struct replica_effect *effects;
    struct consensus_progress *progress; /* One element per peer. */
    /* Length of the `progress` array, at most CONSENSUS_PEERS_MAX. consensus_move_progress can grow
     * it later. */
    int32_t progress_max;
};

/* -- Events -- */

enum consensus_event_kind {
    CONSENSUS_EVENT_TIME,    /* The time returned by consensus_deadline_ns() has been reached. */
    CONSENSUS_EVENT_MESSAGE, /* A message arrived, with its batches if it is an APPEND. */
    /* The leader appended to its log, which now ends at `offset_end` and is durable up to
     * `durable`. A `durable` below the last reported value is ignored. */
    CONSENSUS_EVENT_APPENDED,
    /* The leader sent batches up to `offset_end` to each peer in `members`. */
    CONSENSUS_EVENT_SENT,
    /* The log is durable up to `offset_end`, and so is the replica's promise to reject leaders with
     * an epoch below `epoch`. */
    CONSENSUS_EVENT_DURABLE,
    /* The replica may acknowledge its log up to `offset_end` before fsync. If it then crashes, it
     * detects at restart that it may have lost those records, and asks its peers how far the log
     * reached before it takes part in an election. */
    CONSENSUS_EVENT_BUFFERED,
    /* A heartbeat arrived from the leader of `epoch`, whose commit offset is `committed`. */
    CONSENSUS_EVENT_HEARTBEAT,
    /* Voter `member` confirmed `epoch` in the heartbeat round sent at `sent_ns`. An `epoch`
     * above the leader's means that the voter rejected the heartbeat. */
    CONSENSUS_EVENT_CONFIRMED,
    /* The newest membership configuration in the log has changed, because one was appended or
     * truncated while the previous event was handled. The newest one is now `config`, whose batch
     * ends at `offset_end`. */
    CONSENSUS_EVENT_CONFIG,
    /* An operator or the leader balancer wants `member` to become leader. */
    CONSENSUS_EVENT_TRANSFER_LEADERSHIP,
};

struct consensus_event {
    enum consensus_event_kind kind;
    uint64_t now_ns;
    int32_t member;   /* Index of the peer that the event concerns; see consensus_find. */
    uint32_t members; /* For a SENT event: bitmask of the peers that were sent the same batches. */
    int32_t epoch;
    int64_t offset_end;
    int64_t durable; /* APPENDED only. */
    int64_t committed;
    uint64_t sent_ns;
    uint64_t received_ns; /* HEARTBEAT: when the heartbeat arrived; 0 means now. */
    uint64_t bytes;       /* SENT: total bytes of the batches. */
    /* For CONSENSUS_EVENT_TIME: age of the oldest local WAL write in progress, or 0 if there is
     * none. */
    uint64_t flush_age_ns;
    /* For CONSENSUS_EVENT_TIME: how much longer than an election timeout a leader may be without a
     * quorum, or wait for its disk, before it steps down. This does not extend its lease. In other
     * roles, it is not 0 on a shard with so many logs that timeouts are handled late, which the
     * rollback check allows for. */
    uint64_t grace_ns;
    /* For CONSENSUS_EVENT_TRANSFER_LEADERSHIP: the reason is a full disk. */
    bool is_disk_full;
    bool postpones_election; /* TIME: restart the timer instead of campaigning. */
    /* For CONSENSUS_EVENT_MESSAGE: the sender. Must stay valid until consensus_step() returns. */
    const struct consensus_envelope *from;
    const struct consensus_message *message;
    /* For a CONFIG event: the new replica membership, already validated. It must stay valid until
     * the state machine has handled the event. */
    const struct quorum_config *config;
    /* CONFIG: the target of a joint configuration, or NULL. */
    const struct quorum_config *config_next;
    /* Used only in a CONFIG event during the startup check, in which a replica asks the voters
     * whether its disk has lost acknowledged data. If true, the replica also asks the voters that
     * the new configuration removes, since one of them may have been leader. Only the new voters
     * are needed for a quorum of responses. */
    bool includes_removed_voters;
    bool
        /* For a CONFIG event: the configuration lists this replica's disk (storage id) under
         * another node id. */
        has_node_id_mismatch;
};

/* -- Effects -- */

enum consensus_effect_kind {
    CONSENSUS_EFFECT_PERSIST_EPOCH, /* Write the promised epoch `epoch` to the WAL. */
    /* Truncate the log at `offset`. The WAL must record this before the effects that follow. */
    CONSENSUS_EFFECT_TRUNCATE,
    /* Empty the log and continue at the position in `message`, an INSTALL_SNAPSHOT. The WAL must
     * record this before the effects that follow. */
    CONSENSUS_EFFECT_RESET_LOG,
    CONSENSUS_EFFECT_APPEND, /* Append the message's batches from `offset` on. */
    /* Append the control batch that starts `epoch` (like a new Raft leader's no-op entry), then
     * deliver an APPENDED event. */
    CONSENSUS_EFFECT_START_EPOCH,
    CONSENSUS_EFFECT_SEND, /* Send `message` to `member`. */
    /* Send `message`, an APPEND, to each peer in `members`. Attach batches, but none beyond the end
     * offset given in `message`. Then deliver a SENT event. */
    CONSENSUS_EFFECT_SEND_BATCHES,
    CONSENSUS_EFFECT_COMMIT, /* The commit offset has advanced to `offset`. */
    /* The joint configuration is committed. The caller must append the final configuration, then
     * deliver an APPENDED and a CONFIG event. */
    CONSENSUS_EFFECT_CONFIG,
    CONSENSUS_EFFECT_ROLE, /* The role has changed. */
    /* The leader of `epoch` asked to truncate at `offset`, below the commit offset. An operator
     * must intervene. */
    CONSENSUS_EFFECT_STOP,
    /* The local disk lost synced data: peer `member` once saw this replica with the promised epoch
     * `epoch` and the log up to `offset`, and it now has less. The replica stops. */
    CONSENSUS_EFFECT_ROLLBACK_DETECTED,
};

struct replica_effect {
    enum consensus_effect_kind kind;
    int32_t member; /* A peer index; see consensus_peer. */
    int32_t epoch;
    /* SEND_BATCHES: bitmask of the recipients, which all need the same offset next. */
    uint32_t members;
    int64_t offset;
    struct consensus_message message;
};

/* -- State -- */

/* An APPEND that was sent to a follower and is not yet acknowledged. */
struct consensus_inflight {
    int64_t offset_end;
    uint64_t bytes;
};

/* The leader's replication state for one follower. Only `reported` is maintained in every role. */
struct consensus_progress {
    int64_t next;          /* The next offset to send. */
    bool is_probing;       /* Still checking whether the follower has the batch before `next`. */
    bool has_sent_request; /* A probe has been sent and awaits a response. */
    /* Batches for this follower are being read; a SENT event will report the result. */
    bool is_reading;
    uint64_t last_activity_ns; /* Time of the last request or response. */
    uint64_t bytes;            /* Total bytes in flight. */
    /* The follower has the leader's log up to this offset, possibly unsynced; 0 if not reported. */
    int64_t buffered;
    /* End offset of the sent batches whose acknowledgement by this follower is being timed, or 0 if
     * none are. The result is used to detect slow disks (slow_disk.c). */
    int64_t timed_end;
    uint64_t timed_ns;       /* Start time. */
    uint64_t ack_latency_ns; /* Measured time until sent batches are durable on the follower. */
    bool has_ack_latency;    /* Whether `ack_latency_ns` has been measured. */
    struct quorum_position
        /* The highest epoch that the peer has reported entering, and the highest offset that it has
         * reported as durable in that epoch. Kept across leader changes, to detect a peer whose
         * disk has lost data; see rollback_check.c. */
        reported;
    uint32_t inflight_first;
    uint32_t inflight_count;
    struct consensus_inflight inflight[REPLICA_IN_FLIGHT_MAX];
};

struct consensus {
    struct consensus_envelope self;
    struct quorum_set set;
    uint64_t config_version; /* Number of times that the active configuration has changed. */
    /* End offset of the batch that holds the newest membership configuration. */
    int64_t config_end;
    int32_t number;  /* This replica's voter index; QUORUM_NO_MEMBER if it is not a voter. */
    bool is_removed; /* A voter reported that a configuration without this replica is committed. */
    /* A membership configuration lists this replica's storage id (which identifies its disk) under
     * a different node id. */
    bool has_node_id_mismatch;
    int32_t peer; /* Own index among voters and learners, or QUORUM_NO_MEMBER if neither. */
    /* Peers are the voters, by their index in `set`, followed by the learners. */
    int32_t peer_count;
    struct replica_id learners[QUORUM_LEARNERS_MAX];
    struct replica_id non_members[2];
    enum consensus_role role;
    struct prng prng;
    /* Sent in this replica's requests to recognize their responses. It changes each time the
     * replica is opened. */
    uint64_t request_nonce;

    struct epoch_table epochs; /* The leader epoch cache, which also holds the log end offset. */
    /* The log start offset and the epoch of the batch before it. Everything below was committed and
     * has been deleted. */
    struct quorum_position log_start;
    /* The leader has compacted its batches below this offset, so it cannot send them as appends.
     * The caller of consensus_step keeps this field up to date. */
    int64_t compacted_end;
    int64_t durable;  /* The log is durable up to this offset. */
    int64_t buffered; /* Batches below this offset may be acknowledged before they are synced. */
    int64_t committed;
    int32_t promised_epoch;
    int32_t promised_epoch_durable;

    uint64_t timeout_ns;
    uint64_t
        /* When a live leader was last heard from, or when the replica started. */
        leader_contact_ns;
    /* When the election timer last restarted: at contact with the leader, or at the latest step of
     * an election. */
    uint64_t timer_start_ns;
    /* Added to the election timeout so that voters do not all campaign at once. */
    uint64_t jitter_ns;
    uint64_t deadline_ns; /* When the next TIME event is due. */
    uint32_t failures;    /* Number of consecutive failed elections. */
    int32_t epoch_seen;   /* Highest promised epoch reported by any peer. */

    /* Voters that an operator has declared permanently lost; see force_reconfigure.c. */
    struct replica_id excluded[QUORUM_MEMBERS_MAX];
    int32_t excluded_count;
    /* Nodes that are not voters in this replica's (possibly stale) configuration, but asked for its
     * vote and have a log ahead of its own. They can block a forced reconfiguration. */
    struct node_id rivals[QUORUM_VOTERS_MAX];
    int32_t rival_count;
    struct quorum_position
        /* The local log end when `rivals` was last updated. That list is ignored once the log end
         * changes. */
        rivals_ahead_of;

    /* Rollback check: at startup, a replica asks its peers whether its disk has lost data that it
     * had reported as durable (rollback_check.c). */
    /* The startup check for lost data is running, so the replica does not vote or acknowledge. */
    bool is_checking_rollback;
    bool has_other_nodes;                    /* See struct consensus_start. */
    struct quorum_position state_at_start;   /* The promised epoch and log end offset at startup. */
    struct quorum_position previous_log_end; /* See struct consensus_start. */
    /* Highest log position that peers have reported since startup. */
    struct quorum_position highest_peer_log;
    /* When this replica, at startup, first asked its peers whether its disk has lost data. */
    uint64_t started_ns;
    uint64_t start_grace_ns; /* The `grace_ns` of the last timeout during that check. */
    /* At startup, a replica asks its peers whether its disk has lost data that it once
     * acknowledged. True once any peer has responded. */
    bool has_peer_response;
    bool has_stale_config;    /* A peer with a newer configuration has responded. */
    bool has_leader_response; /* A leader has responded. */
    /* The voter that sent batches while this replica was checking at startup for lost data. */
    int32_t append_sender;
    /* At startup, a replica queries the voters to find out whether its disk has lost data. If true,
     * it also queries voters that were just removed, but they do not count toward the quorum. */
    bool queries_removed_voters;

    /* Recovery after a crash of a replica that acknowledged writes before fsync (recovering.c). */
    /* Upper bound on where the log ended before a crash that may have lost unsynced writes. Its
     * `end` is 0 if the replica is not recovering. */
    struct quorum_position possible_log_end;
    int32_t recovering_epoch; /* Epoch of the last batch at startup. */
    /* Crash recovery: bitmask of the peers that have responded to any log end query. */
    uint32_t recovering_alive;
    uint32_t recovering_excluded; /* Bitmask of the voters that an operator has declared lost. */
    /* Crash recovery: bitmask of the voters that responded to the current round of log end
     * queries. */
    uint32_t recovering_responded;
    /* Highest log position reported by the voters in `recovering_responded`. */
    struct quorum_position recovering_highest;
    uint64_t recovering_ns; /* When this recovering replica last queried its peers. */

    /* The following fields hold this replica's state as a follower in the current epoch. */
    int32_t leader; /* Peer index; QUORUM_NO_MEMBER until the leader is heard from. */
    /* The log is known to match the leader's up to this offset; -1 if not yet compared. */
    int64_t matched;
    int64_t
        /* The leader's commit offset. This follower commits only as far as its log is known to
         * match (`matched`). */
        leader_commit;
    int64_t acked; /* Last durable offset acknowledged to the leader. */
    /* Last offset acknowledged to the leader as held in memory, though perhaps not yet durable. */
    int64_t acked_buffered;
    /* The leader must be sent an acknowledgement, once this replica's current epoch (Raft's
     * currentTerm) is durable. */
    bool is_ack_pending;
    /* The leader must be told that the logs diverge, once this replica's current epoch (Raft's
     * currentTerm) is durable. */
    bool is_diverged_pending;
    /* The leader must be asked to find the offset up to which this follower's log matches its own.
     * The request is sent once this replica's current epoch is durable. */
    bool is_unknown_pending;
    int64_t prev_offset; /* Start offset of the last APPEND. */
    int32_t prev_epoch;  /* Epoch of the batch before `prev_offset` in the leader's log. */

    /* Voter state: a granted vote that waits for the promised epoch to become durable. */
    bool is_vote_pending;
    int32_t candidate; /* Peer index. */

    /* Candidate state. */
    bool is_prevote;
    int32_t campaign_epoch; /* The epoch being campaigned for. */
    bool
        /* The candidate has persisted its new epoch and sent the vote requests. */
        has_sent_request;
    bool is_fast_retry; /* A pre-vote was rejected, and a fast retry is scheduled. */
    /* Number of rejected pre-votes that were retried early, since there was last a leader. */
    uint32_t fast_retries;
    int32_t transfer_epoch; /* The epoch whose leader requested this election, or EPOCH_NONE. */
    /* Each voter's response in the current election. Also used at startup, when the replica asks
     * the voters whether its disk has lost data that it had reported as durable. */
    enum quorum_response responses[QUORUM_MEMBERS_MAX];

    /* Leader state. */
    /* Offset of this leader's first batch (Raft's no-op entry); -1 until it is appended. */
    int64_t epoch_start_offset;
    uint64_t leader_since_ns;           /* Start time. */
    uint64_t quorum_lost_ns;            /* When the leader noticed its latest loss of a quorum. */
    enum consensus_step_down step_down; /* Stays valid after the leader has stepped down. */
    /* Voter index of the target of a leadership transfer, or QUORUM_NO_MEMBER. */
    int32_t successor;
    bool has_sent_timeout_now;
    /* The append of the configuration that ends joint consensus was requested. */
    bool is_final_config_pending;
    /* A sampled commit offset, used to detect a slow local disk by timing how long it takes to
     * become durable; see slow_disk.c. */
    int64_t slow_mark;
    uint64_t slow_ns; /* When `slow_mark` was recorded. */
    /* For each peer, the offset up to which its log matches and is durable. */
    int64_t matches[CONSENSUS_PEERS_MAX];
    /* The leader epoch, possibly a past one, in which the peers' match offsets were recorded. */
    int32_t matches_epoch;
    /* For each peer, the send time of the last confirmed heartbeat; see quorum/lease.h. */
    uint64_t confirmed_ns[CONSENSUS_PEERS_MAX];
    /* Replication progress of each peer, by peer index. The caller owns the array. */
    struct consensus_progress *progress;
    int32_t progress_max;

    uint32_t effect_count;
    /* Output of the last consensus step. Borrowed; other replicas may share and overwrite it. */
    struct replica_effect *effects;
};

/** Initialize @consensus as a follower with no known leader. The arrays that @start points to (in
 * `epochs`, `effects` and `progress`) are not copied, and must outlive the replica. */
void consensus_init(struct consensus *consensus, const struct consensus_start *start);

/** Process @event. The actions that the caller must then perform, such as sending messages, are in
 * consensus->effects. Replicas may share that array, so the next call for any of them overwrites
 * it. */
void consensus_step(struct consensus *consensus, const struct consensus_event *event);

/**
 * Report that a follower's log stored only part of the leader's latest APPEND message: the batches
 * below @offset_end.
 *
 * The follower behaves as if the message had ended at @offset_end and its own response had been
 * lost. The leader notices and resends the remaining batches.
 */
void consensus_append_shortened(struct consensus *consensus, int64_t offset_end);

/** Return the highest durable state that peer @member has ever reported: its promised epoch, and
 * its durable offset in that epoch. The epoch is 0 if it has reported nothing. */
struct quorum_position consensus_peer_reported(const struct consensus *consensus, int32_t member);

/** Restore @reported, the promised epoch and durable offset that @member had reported before this
 * replica restarted. */
void consensus_restore_peer_report(struct consensus *consensus,
                                   const struct replica_id *member,
                                   struct quorum_position reported);

/* An operator's declaration that the disks of some nodes are permanently lost. */
struct consensus_force_request {
    const struct node_id *nodes;
    int32_t node_count;
    /* Bitmask of the voters that still respond, and so cannot be declared lost. */
    uint32_t alive;
};

/**
 * Exclude the voters that @request declares lost from all quorums, in addition to those excluded
 * earlier. A replica that may have lost unsynced records in a crash waits for other voters to
 * report their log end offsets; after this call it no longer waits for the lost voters. Sets
 * *@ret_missing to the number of records known to be missing from this replica's log.
 *
 * PYR_ERR_CONDITION: there is a leader or a better candidate, or the call is unnecessary (the other
 * voters form a quorum, and this replica is not waiting for the lost ones). PYR_ERR_INVALID: a
 * node declared lost still responds. Nothing changes on error.
 */
MUST_CHECK enum pyr_err consensus_force_reconfigure(struct consensus *consensus,
                                                    const struct consensus_force_request *request,
                                                    uint64_t now_ns,
                                                    int64_t *ret_missing,
                                                    struct pyr_error *reterr);

/** Return a bitmask of the voters that a recovering replica is waiting for and that have never
 * responded. */
uint32_t consensus_unresponsive_voters(const struct consensus *consensus);

/** Return whether the log may lack records that were acknowledged before fsync and lost in a
 * crash. */
bool consensus_is_recovering(const struct consensus *consensus);

/** Return a bitmask of the voters that must still report their log end before this replica can
 * finish crash recovery. */
uint32_t consensus_awaited_voters(const struct consensus *consensus);

/** Return the offset up to which a write quorum has the leader's log, at least in memory, or
 * QUORUM_END_UNKNOWN. If acknowledging before fsync is enabled, the leader may acknowledge appends
 * of its own epoch up to there. */
int64_t consensus_quorum_buffered_offset(const struct consensus *consensus);

/** Return the offset up to which voter @number is known to have the leader's log, at least in
 * memory. */
int64_t consensus_voter_buffered_offset(const struct consensus *consensus, int32_t number);

/** Return the leader's message for a non-member that needs the log from offset @next, which is at
 * most the commit offset: an APPEND for committed batches (a probe if there are none), or an
 * INSTALL_SNAPSHOT. The caller attaches the payload. */
struct consensus_message consensus_observer_message(const struct consensus *consensus,
                                                    int64_t next);

/** Move the per-peer state to @progress, a larger zeroed array of @progress_max elements that must
 * outlive the replica. The caller may then free the old array. */
void consensus_move_progress(struct consensus *consensus,
                             struct consensus_progress *progress,
                             int32_t progress_max);

/** Advance the log start to @log_start, which must be committed. Records below it may already be
 * deleted and are never sent. The leader epochs of those records stay in the epoch cache, because a
 * client may still ask whether its append at such an offset succeeded. */
void consensus_set_log_start(struct consensus *consensus, struct quorum_position log_start);

/** Set the log start to @log_start, after this replica's log was replaced with segments copied from
 * a peer. */
static inline void consensus_set_installed_start(struct consensus *consensus,
                                                 struct quorum_position log_start)
{
    consensus->log_start = log_start;
}

/** Return when the next TIME event is due. */
static inline uint64_t consensus_deadline_ns(const struct consensus *consensus)
{
    return consensus->deadline_ns;
}

/** Return the peer index of @member, or QUORUM_NO_MEMBER if it is unknown. Indexes are valid until
 * the next CONFIG event. */
int32_t consensus_find(const struct consensus *consensus, const struct replica_id *member);

/** Return the identity of the peer with index @number. The pointer is valid until the next step. */
const struct replica_id *consensus_peer(const struct consensus *consensus, int32_t number);

/** Return whether a membership change may start, either of the voters (by Raft's joint consensus)
 * or of the learners only. This replica must be the leader and must have committed a batch of its
 * own epoch. The previous change must be complete and committed, so that only one runs at a
 * time. */
bool consensus_can_reconfigure(const struct consensus *consensus);

/** Return whether the replica accepts proposals: it is leader and is not transferring
 * leadership. */
bool consensus_accepts_proposals(const struct consensus *consensus);

/** Return whether the leader holds a lease: its epoch-start batch is committed, and no other leader
 * can have been elected yet. A linearizable local read must check this both before and after
 * reading the value. */
bool consensus_has_lease(const struct consensus *consensus, uint64_t now_ns);

/**
 * Return whether a linearizable read that began at @since_ns may be served locally, at the current
 * commit offset or later (Raft's ReadIndex). The first batch of this leader's epoch must be
 * committed, and enough voters must have confirmed a heartbeat round sent strictly after @since_ns.
 * Enough means that the other voters are too few to elect a leader. This leader counts itself.
 *
 * The confirming voters had not accepted a higher epoch when the read began. So no newer leader
 * existed, and this log held every acknowledged record. This needs only a local clock that never
 * goes backward, and stays valid during a leadership transfer. A round stamped exactly @since_ns
 * may have been sent before the read, and does not count.
 */
bool consensus_read_barrier_passed(const struct consensus *consensus, uint64_t since_ns);

#endif /* REPLICATION_CONSENSUS_H */
