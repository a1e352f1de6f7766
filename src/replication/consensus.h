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
 *     STOPPED    has records that a quorum lacks, or found that it has lost synced data (was rolled
 *                back); ignores all further events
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
 *   RPL-13  An acknowledgement counts toward a commit only if the follower has the same batches as
 *           the leader. The driver drops those whose running hash shows otherwise.
 *   RPL-14  A vote does not count for a candidate that lacks the voter's commit position, unless
 *           the topic has unclean elections.
 *
 * Threads: one owner.   Memory: provided by the caller; nothing is allocated. A node has thousands
 * of replicas, mostly followers, so the large parts live outside the struct: the effects array,
 * which the replicas of a thread share, and the per-peer progress array.
 * Reference: docs/internals/replication.md.
 */
#pragma once

#include "base/assert.h"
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
    CONSENSUS_STEP_DOWN_DAMAGED,
    CONSENSUS_STEP_DOWN_REQUESTED,
    CONSENSUS_STEP_DOWN_COUNT,
};

/* Maximum number of peers: the voters of all active configurations plus the learners of the
 * newest. */
#define CONSENSUS_PEERS_MAX (QUORUM_MEMBERS_MAX + QUORUM_LEARNERS_MAX)

static_assert(CONSENSUS_PEERS_MAX <= 32, "a peer bitmask must fit in 32 bits");

/* Two extra peer indexes for senders that are not members of any configuration known to this
 * replica; see peers.c. */
#define CONSENSUS_NON_MEMBER_LEADER CONSENSUS_PEERS_MAX
#define CONSENSUS_NON_MEMBER_SENDER (CONSENSUS_PEERS_MAX + 1)

/* The effects of one step: persist an epoch, truncate, append, commit, change the configuration,
 * change roles twice, and send two messages to each peer. */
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
    /* The replica may have lost any number of batches and promises; see rollback_check.c. */
    bool has_unknown_loss;
    struct consensus_lost_end lost_end; /* With an unknown loss: a bound on the old log end. */
    /* Run the rollback check before taking part in consensus; see rollback_check.c. */
    bool checks_rollback;
    /* The cluster has other nodes, whether or not they are members of this log. */
    bool has_other_nodes;
    /* A crash may have lost records that were acknowledged before fsync; see recovering.c. */
    bool is_recovering;

    /* The arrays below belong to the caller and must outlive the replica. */
    /* CONSENSUS_EFFECTS_MAX elements, which the replicas of one thread may share. */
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
    /* The log up to `offset_end` and the promise of `epoch` are durable. */
    CONSENSUS_EVENT_DURABLE,
    /* The replica may acknowledge its log up to `offset_end` before fsync; see recovering.c. */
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
    /* Follower `member` has other batches than the leader of `epoch`, from `offset_end` on. */
    CONSENSUS_EVENT_DIVERGED,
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
    /* TIME: age of the oldest local WAL write in progress, or 0 if there is none. */
    uint64_t flush_age_ns;
    /* For CONSENSUS_EVENT_TIME: how much longer than an election timeout a leader may be without a
     * quorum, or wait for its disk, before it steps down. This does not extend its lease. In other
     * roles, it is not 0 on a shard with so many logs that timeouts are handled late, which the
     * rollback check allows for. */
    uint64_t grace_ns;
    enum consensus_step_down step_down; /* TRANSFER_LEADERSHIP: the reason to report. */
    bool postpones_election;            /* TIME: restart the timer instead of campaigning. */
    /* For CONSENSUS_EVENT_MESSAGE: the sender. Must stay valid until consensus_step() returns. */
    const struct consensus_envelope *from;
    const struct consensus_message *message;
    /* CONFIG: the validated configuration. Must stay valid until consensus_step() returns. */
    const struct quorum_config *config;
    /* CONFIG: the target of a joint configuration, or NULL. */
    const struct quorum_config *config_next;
    /* CONFIG: the rollback check also asks the voters that the configuration removes, since one of
     * them may have been leader. They do not count toward its quorum. */
    bool includes_removed_voters;
    /* CONFIG: the configuration lists this replica's storage id under another node id. */
    bool has_node_id_mismatch;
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
     * deliver an APPENDED event. If the log ends before `loss.skip_end` in struct consensus, a lost
     * batch up to there comes first. */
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
    /* The other replicas lack this one's records from `offset` on, which may be committed. It
     * stops, and an operator must intervene. */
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
    bool has_responded;    /* The follower has said whether its log matches. */
    /* The follower cannot have the leader's batches from this offset on, because it has only been
     * probed since they were appended. INT64_MAX once it may have been sent any. */
    int64_t unsent_start;
    /* Batches for this follower are being read; a SENT event will report the result. */
    bool is_reading;
    uint64_t last_activity_ns; /* Time of the last request or response. */
    uint64_t sent_ns;          /* When batches were last sent. */
    uint64_t bytes;            /* Total bytes in flight. */
    /* The follower has the leader's log up to this offset, possibly unsynced; 0 if not reported. */
    int64_t buffered;
    /* End offset of the sent batches whose acknowledgement by this follower is being timed, or 0 if
     * none are. The result is used to detect slow disks (slow_disk.c). */
    int64_t timed_end;
    uint64_t timed_ns;       /* Start time. */
    uint64_t ack_latency_ns; /* Measured time until sent batches are durable on the follower. */
    bool has_ack_latency;    /* Whether `ack_latency_ns` has been measured. */
    /* The highest epoch that the peer has reported entering, and the highest offset that it has
     * reported as durable in that epoch. Kept across leader changes, to detect a peer whose
     * disk has lost data; see rollback_check.c. */
    struct quorum_position reported;
    struct consensus_divergence divergence; /* Between the follower and the leader. */
    uint32_t inflight_first;
    uint32_t inflight_count;
    struct consensus_inflight inflight[REPLICA_IN_FLIGHT_MAX];
};

/* The rollback check; see rollback_check.c. */
struct consensus_rollback {
    bool is_checking;                        /* The replica neither votes nor acknowledges. */
    struct quorum_position state_at_start;   /* The promised epoch and log end offset at startup. */
    struct quorum_position previous_log_end; /* See struct consensus_start. */
    struct quorum_position highest_peer_log; /* The highest log end reported since startup. */
    uint64_t started_ns;                     /* When the first queries were sent. */
    uint64_t due_ns;                         /* When the queries are repeated. */
    uint64_t grace_ns;                       /* From the last TIME event. */
    /* With an unknown loss: the highest state that a peer remembers of this replica. */
    struct quorum_position highest_reported;
    bool has_unknown_loss; /* See struct consensus_start. */
    bool has_peer_response;
    bool has_leader_response;
    bool has_stale_config; /* A peer with a newer configuration has responded. */
    uint32_t agreeing;     /* Bitmask of the peers that have sent a message without objecting. */
    int32_t append_sender; /* The peer that has sent batches during the check. */
    enum quorum_response responses[QUORUM_MEMBERS_MAX];
};

/* Recovery after a crash that may have lost acknowledged writes; see recovering.c. */
struct consensus_recovery {
    /* Upper bound on where the log ended. Its `end` is 0 if the replica is not recovering. */
    struct quorum_position possible_log_end;
    int32_t epoch;                  /* Epoch of the last batch at startup. */
    uint32_t alive;                 /* Bitmask of the voters that have responded to any query. */
    uint32_t excluded;              /* Bitmask of the voters that an operator has declared lost. */
    uint32_t responded;             /* Bitmask of the voters that responded in this round. */
    struct quorum_position highest; /* The highest log end reported in this round. */
    uint64_t queried_ns;
};

/* Records that a whole write quorum may have lost; see quorum_loss.c. */
struct consensus_loss {
    struct consensus_lost_end own_end;      /* `lost_end` in struct consensus_start. */
    int64_t voter_ends[QUORUM_MEMBERS_MAX]; /* The lost ends that the rollback check has heard. */
    int64_t exact_end;                      /* The highest of those that has no margin. */
    struct consensus_lost_end gap_end;      /* The end of the gap that the check has found. */
    int32_t gap_epoch;                      /* The promised epoch at the end of the check. */
    struct consensus_lost_end skip_end;     /* The highest gap end among the votes received. */
};

struct consensus_forced {
    struct replica_id excluded[QUORUM_MEMBERS_MAX]; /* Voters whose disks are lost. */
    int32_t excluded_count;
    int32_t epoch;     /* The promised epoch when they were excluded. */
    bool is_declared;  /* An operator has excluded them. Otherwise their nodes have new disks. */
    bool accepts_loss; /* The operator has accepted that records may be lost. */
    bool is_ending;    /* The exclusion ends with the membership change that is in progress. */
    bool has_led;      /* This replica has won an election without these voters. */
    /* The quorums of `set` without any exclusion. */
    struct quorum_half configured[QUORUM_CONFIGURATIONS_MAX];
    /* Nodes that are not voters in this replica's (possibly stale) configuration, but asked for its
     * vote and have a log ahead of its own. They can block a forced reconfiguration. */
    struct node_id rivals[QUORUM_VOTERS_MAX];
    int32_t rival_count;
    struct quorum_position rivals_ahead_of; /* `rivals` is valid while the log ends here. */
};

/* A follower's state in the promised epoch. */
struct consensus_follower {
    int64_t matched; /* The log matches the leader's up to here; -1 if not yet compared. */
    int64_t leader_commit;
    int64_t acked;          /* Last offset acknowledged as durable. */
    int64_t acked_buffered; /* Last offset acknowledged as held in memory. */
    int64_t prev_offset;    /* Start offset of the last APPEND. */
    int32_t prev_epoch;     /* Epoch of the batch before `prev_offset` in the leader's log. */
    bool leader_counts_all; /* An APPEND of this epoch had `counts_all_voters`. */

    /* The responses that wait for the promised epoch to become durable, by their outcome. */
    bool is_ack_pending;
    bool is_diverged_pending;
    bool is_unknown_pending;
};

/* The vote that this replica has granted in the promised epoch. */
struct consensus_vote {
    int32_t candidate; /* A peer index, or QUORUM_NO_MEMBER. */
    bool is_pending;   /* The response waits for the promised epoch to become durable. */
};

struct consensus_campaign {
    int32_t epoch;
    int32_t transfer_epoch; /* The epoch whose leader requested this election, or EPOCH_NONE. */
    bool is_prevote;
    bool has_sent_request; /* The epoch is durable, and the vote requests have been sent. */
    bool is_fast_retry;    /* A pre-vote was rejected, and an early retry is scheduled. */
    uint32_t fast_retries; /* Early retries since there was last a leader. */
    uint32_t failures;     /* Failed elections since there was last a leader. */
    enum quorum_response responses[QUORUM_MEMBERS_MAX];
};

struct consensus_leadership {
    int64_t epoch_start; /* Offset of the leader's first batch; -1 until it is appended. */
    uint64_t since_ns;
    uint64_t quorum_lost_ns;            /* When the leader noticed its latest loss of a quorum. */
    enum consensus_step_down step_down; /* Stays valid after the leader has stepped down. */
    int32_t successor;    /* The voter that a transfer targets, or QUORUM_NO_MEMBER. */
    uint64_t transfer_ns; /* When the timeout of the leadership transfer last started. */
    bool has_sent_timeout_now;
    bool is_final_config_pending; /* The append that ends joint consensus was requested. */
    bool commits_only_own;        /* See consensus_commit_only_own(). */
};

/* A commit offset that the leader times until it is durable locally. */
struct consensus_disk_sample {
    int32_t epoch;
    int64_t offset;
    uint64_t taken_ns;
};

struct consensus {
    /* Owner: consensus.c, with its inline functions in internal.h. */
    struct consensus_envelope self;
    bool has_other_nodes; /* See struct consensus_start. */
    struct prng prng;
    uint64_t request_nonce; /* Echoed in responses. It changes each time the replica is opened. */
    enum consensus_role role;
    int32_t leader;  /* Peer index; QUORUM_NO_MEMBER until the leader is heard from. */
    bool is_removed; /* Signal: a configuration without this replica is committed. */
    int32_t promised_epoch;
    int32_t promised_epoch_durable;
    int32_t epoch_seen; /* Highest promised epoch reported by any peer, or the floor. */

    /* The log start offset and the epoch of the batch before it. Everything below was committed and
     * has been deleted. */
    struct quorum_position log_start;
    int64_t durable;  /* The log is durable up to this offset. */
    int64_t buffered; /* Batches below this offset may be acknowledged before they are synced. */
    int64_t committed;

    uint64_t timeout_ns;
    uint64_t leader_contact_ns; /* When a leader was last heard from, or the replica started. */
    uint64_t timer_start_ns;    /* When the election timer last restarted. */
    uint64_t jitter_ns;         /* Added to the timeout, so that voters campaign in turn. */
    uint64_t deadline_ns;       /* When the next TIME event is due. */

    /* Owner: peers.c, which explains peer indexes. */
    struct quorum_set set;
    struct replica_id learners[QUORUM_LEARNERS_MAX];
    struct replica_id non_members[2];
    int32_t peer_count;
    int32_t peer;              /* Own peer index; QUORUM_NO_MEMBER if neither voter nor learner. */
    int32_t number;            /* Own voter index; QUORUM_NO_MEMBER if not a voter. */
    uint64_t config_version;   /* Number of times that the active configuration has changed. */
    int64_t config_end;        /* End offset of the batch that holds the newest configuration. */
    bool has_node_id_mismatch; /* This field and the next come from the CONFIG event. */
    bool queries_removed_voters;

    /* Owner: progress.c. The arrays have one element for each peer. */
    int64_t matches[CONSENSUS_PEERS_MAX]; /* The peer's log matches and is durable up to here. */
    int32_t matches_epoch;                /* The epoch, possibly a past one, of `matches`. */
    uint64_t confirmed_ns[CONSENSUS_PEERS_MAX]; /* Send time of the last confirmed heartbeat. */
    struct consensus_progress *progress;
    int32_t progress_max;

    struct consensus_follower follower;       /* Owner: follower.c. */
    struct consensus_vote vote;               /* Owner: voter.c. */
    struct consensus_campaign campaign;       /* Owner: candidate.c. */
    struct consensus_leadership leadership;   /* Owner: leader.c. */
    struct consensus_disk_sample disk_sample; /* Owner: slow_disk.c. */
    struct consensus_rollback rollback;       /* Owner: rollback_check.c. */
    struct consensus_recovery recovery;       /* Owner: recovering.c. */
    struct consensus_loss loss;               /* Owner: quorum_loss.c. */
    struct consensus_forced forced;           /* Owner: force_reconfigure.c. */

    /* Owner: divergence.c. The log end when a follower was last found to differ. */
    int64_t disputed_end;

    /* Owner: epoch_cache.c, here for its contents and in partition/replica for its memory. */
    struct epoch_table epochs; /* The leader epoch cache, which also holds the log end offset. */

    /* Owner: replica/epoch_cache.c. The leader sends the batches before this only as whole
     * segments, because they are compacted or have gaps. */
    struct quorum_position compacted_end;

    /* Owner: step.c and internal.h. The output of the last step, until another replica steps. */
    struct replica_effect *effects;
    uint32_t effect_count;
};

/** Initialize @consensus as a follower with no known leader. The arrays that @start points to (in
 * `epochs`, `effects` and `progress`) are not copied, and must outlive the replica. */
void consensus_init(struct consensus *consensus, const struct consensus_start *start);

/** If this replica has promised no epoch yet, make it campaign only for epochs above @epoch. */
void consensus_set_epoch_floor(struct consensus *consensus, int32_t epoch);

/** Process @event. The output is in consensus->effects, until any replica that shares it steps. */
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
    bool refuses_loss; /* Fail unless the other voters have every acknowledged record. */
};

/**
 * Exclude the voters that @request declares lost from all quorums, in addition to those excluded
 * earlier. A replica that may have lost unsynced records in a crash waits for other voters to
 * report their log end offsets; after this call it no longer waits for the lost voters. Sets
 * *@ret_missing to the number of records known to be missing from this replica's log.
 *
 * PYR_ERR_CONDITION: there is a leader or a better candidate, or the call is unnecessary (the other
 * voters form a quorum, and this replica is not waiting for the lost ones), or it could lose
 * records and @request refuses that. PYR_ERR_INVALID: a node declared lost still responds. Nothing
 * changes on error.
 */
enum pyr_err consensus_force_reconfigure(struct consensus *consensus,
                                         const struct consensus_force_request *request,
                                         uint64_t now_ns,
                                         int64_t *ret_missing,
                                         struct pyr_error *reterr);

/** Exclude the voters in the bitmask @replaced, whose nodes are running on other disks, if this
 * replica knows no leader, the survivors lack a write quorum, and no record can be lost. */
void consensus_exclude_replaced(struct consensus *consensus, uint32_t replaced);

/** Return whether the leader commits with less than a write quorum, which no operator has asked
 * for. It should then take no writes from clients. */
static inline bool consensus_awaits_new_disks(const struct consensus *consensus)
{
    const struct consensus_forced *forced = &consensus->forced;
    int32_t last = consensus->set.half_count - 1;

    return forced->excluded_count > 0 && !forced->is_declared &&
           consensus->set.halves[last].write_quorum < forced->configured[last].write_quorum;
}

/** Return a bitmask of the voters that a recovering replica is waiting for and that have never
 * responded. */
uint32_t consensus_unresponsive_voters(const struct consensus *consensus);

/** Return a bitmask of the voters that no quorum counts, because their disks are lost
 * and too few others remain. */
uint32_t consensus_uncounted_voters(const struct consensus *consensus);

/** Have the leader commit only what it has stored itself, for the rest of its epoch. Otherwise a
 * write quorum of followers is enough. */
void consensus_commit_only_own(struct consensus *consensus);

/** Return whether the log may lack records that were acknowledged before fsync and lost in a
 * crash. */
bool consensus_is_recovering(const struct consensus *consensus);

/** Return whether a replica that started with an unknown loss durably holds all that it could have
 * had, so that its next start needs no special care. */
bool consensus_has_made_up_loss(const struct consensus *consensus);

/** Return a bitmask of the voters that must still report their log end before this replica can
 * finish crash recovery. */
uint32_t consensus_awaited_voters(const struct consensus *consensus);

/** Like consensus_awaited_voters(), for a replica that has lost WAL entries. */
uint32_t consensus_rollback_awaited_voters(const struct consensus *consensus);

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

/** Return the offset from which a leader should next compare its log with that of a follower that
 * has sent the DIVERGED @response. The result is below response->position, which must be past the
 * log start and within the log. */
int64_t consensus_next_probe_offset(const struct consensus *consensus,
                                    const struct consensus_append_response *response);

/** Set the log start after the log was replaced with segments copied from a peer. */
void consensus_set_installed_start(struct consensus *consensus, struct quorum_position log_start);

/** Remember the leader's commit offset for the next step, without committing anything. */
void consensus_note_leader_commit(struct consensus *consensus, int64_t committed);

/** Record that the log has been committed up to @offset, without an effect that asked for it. The
 * log must match the leader's that far. */
void consensus_note_committed(struct consensus *consensus, int64_t offset);

/** Return when the next TIME event is due. */
static inline uint64_t consensus_deadline_ns(const struct consensus *consensus)
{
    return consensus->deadline_ns;
}

/** Return the peer index of @member, or QUORUM_NO_MEMBER if it is unknown. Indexes are valid until
 * the next CONFIG event. */
int32_t consensus_find(const struct consensus *consensus, const struct replica_id *member);

/** Like consensus_find(), but only for voters and learners. */
int32_t consensus_find_member(const struct consensus *consensus, const struct replica_id *member);

/** Return whether @number is a valid peer index, including those of non-members. */
static inline bool peers_is_valid_index(const struct consensus *consensus, int32_t number)
{
    bool is_non_member =
        number == CONSENSUS_NON_MEMBER_LEADER || number == CONSENSUS_NON_MEMBER_SENDER;
    return number >= 0 && (number < consensus->peer_count || is_non_member);
}

/** Return the identity of the peer with index @number. The pointer is valid until the next step. */
static inline const struct replica_id *consensus_peer(const struct consensus *consensus,
                                                      int32_t number)
{
    ASSERT(peers_is_valid_index(consensus, number));
    ASSERT(consensus->peer_count >= consensus->set.member_count);

    int32_t voters = consensus->set.member_count;
    if (number >= CONSENSUS_NON_MEMBER_LEADER) {
        return &consensus->non_members[number - CONSENSUS_NON_MEMBER_LEADER];
    }
    return number < voters ? &consensus->set.members[number]
                           : &consensus->learners[number - voters];
}

/** Return whether this replica leads and has committed the first batch of its epoch. */
bool consensus_is_established(const struct consensus *consensus);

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
