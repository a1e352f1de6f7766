/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Functions shared between the source files of the consensus core.
 *
 * Threads: see consensus.h.
 */
#ifndef REPLICATION_INTERNAL_H
#define REPLICATION_INTERNAL_H

#include "base/assert.h"
#include "base/mutant.h"
#include "quorum/commit.h"
#include "quorum/lease.h"
#include "replication/consensus.h"

/* Voters campaign in staggered slots, each 1/STAGGER_TIMES of the minimum election timeout. */
enum { STAGGER_TIMES = 8 };

/* The leader runs its periodic checks this many times per minimum election timeout. */
enum { LEADER_TIMES = 4 };

/* -- peers.c -- */

/** Return whether @number is a valid peer index, including the two reserved for non-members. */
static inline bool peers_know(const struct replica *replica, int32_t number)
{
    bool is_stranger = number == REPLICA_STRANGER_FOLLOWED || number == REPLICA_STRANGER_ASKING;
    return number >= 0 && (number < replica->peer_count || is_stranger);
}

/** Return whether this replica has always been the only voter, so that no other leader can hold a
 * lease. After a membership change, a removed leader may still be relying on this voter. */
static inline bool peers_are_none(const struct replica *replica)
{
    return replica->set.member_count == 1 && replica->number == 0 && replica->config_end == 0;
}

/**
 * Return whether this replica campaigns on an election timeout.
 *
 * Voters do. So does a replica that was removed by a configuration not yet known to be committed:
 * it may be the only one that has that batch, so that no other can win. It then leads without
 * counting itself.
 *
 * A replica does not campaign once it has been told that its removal is committed. Nor does a disk
 * in the wrong machine, which looks like a removed voter and would use up another node's epochs.
 */
static inline bool peers_may_stand(const struct replica *replica)
{
    bool is_struck_off = replica->set.half_count == 1 && replica->committed < replica->config_end &&
                         !replica->is_misplaced;
    return !replica->is_removed && (replica->number != QUORUM_NO_MEMBER || is_struck_off);
}

/** Assign the initial peer indexes from @config. During a membership change @next is the target
 * configuration; otherwise it is NULL. */
void peers_init(struct replica *replica,
                const struct quorum_config *config,
                const struct quorum_config *next);

/** Return the peer index of a message's sender, which may be a non-member, or QUORUM_NO_MEMBER if
 * the message must be ignored. */
int32_t peers_sender(struct replica *replica, const struct replica_event *event);

/** Return whether @member, the sender of the pre-vote in @event, has been removed: a final
 * configuration without it is committed, and the sender has no newer one. */
bool peers_have_removed(const struct replica *replica,
                        const struct replica_event *event,
                        int32_t member);

/** Return a peer index for @member that stays valid after this step. Call it when following @member
 * or voting for it. */
int32_t peers_follow(struct replica *replica, int32_t member);

/** Return a bitmask of the voters on @node. During a membership change there may be two, with
 * different storage ids. */
uint32_t peers_voters_of(const struct replica *replica, struct node_id node);

/** Return whether @config has the same voters and quorum sizes as the current configuration. */
bool peers_vote_alike(const struct replica *replica, const struct quorum_config *config);

/** Switch to the configuration in @event. */
void peers_change(struct replica *replica, const struct replica_event *event);

/* -- Effects -- */

/** Add an effect to the current step. Its message is left uninitialized. */
static inline struct replica_effect *effect_add(struct replica *replica,
                                                enum replica_effect_kind kind)
{
    ASSERT(replica->effect_count < REPLICA_EFFECTS_MAX);
    ASSERT(replica->role != REPLICA_STOPPED);

    struct replica_effect *effect = &replica->effects[replica->effect_count++];
    effect->kind = kind;
    effect->member = QUORUM_NO_MEMBER;
    effect->epoch = EPOCH_NONE;
    effect->offset = -1;
    return effect;
}

/** Add an effect that sends @member a message of @kind for @epoch, and return the message with a
 * zeroed body. */
static inline struct replica_message *effect_send(struct replica *replica,
                                                  int32_t member,
                                                  enum replica_message_kind kind,
                                                  int32_t epoch)
{
    ASSERT(peers_know(replica, member));
    ASSERT(member != replica->peer);

    struct replica_effect *effect = effect_add(replica, REPLICA_EFFECT_SEND);
    effect->member = member;
    effect->message = (struct replica_message){.kind = kind,
                                               .epoch = epoch,
                                               .promise = replica->promise_durable,
                                               .config_end = replica->config_end};
    return &effect->message;
}

/* -- consensus.c -- */

/** Raise the promised epoch to @epoch and become a follower, discarding all state and pending
 * responses of the previous epoch. */
void replica_promise(struct replica *replica, int32_t epoch, uint64_t now_ns);

/** Reset the election backoff, now that there is a leader. */
void replica_calm(struct replica *replica);

/** Change to @role and restart the election timer. */
void replica_become(struct replica *replica, enum replica_role role, uint64_t now_ns);

/** Advance the commit offset to @offset, if that is higher. */
static inline void replica_commit(struct replica *replica, int64_t offset)
{
    ASSERT(offset <= replica->epochs.offset_end);

    if (offset > replica->committed) {
        replica->committed = offset;
        effect_add(replica, REPLICA_EFFECT_COMMIT)->offset = offset;
    }
}

/** Record the durable offset and the durable promised epoch from @event. */
static inline void replica_durable(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->offset_end <= replica->epochs.offset_end);
    ASSERT(event->epoch <= replica->promise);

    if (event->offset_end > replica->durable) {
        replica->durable = event->offset_end;
    }
    if (event->epoch > replica->promise_durable) {
        replica->promise_durable = event->epoch;
    }
}

/** Return whether the last durable batch belongs to the promised epoch. Relaxed acknowledgements
 * require this, so that a restart can determine from which epoch records may be missing. */
static inline bool replica_is_rooted(const struct replica *replica)
{
    ASSERT(epoch_is_valid(replica->promise));
    return epochs_before(&replica->epochs, replica->durable) == replica->promise ||
           MUTANT(held_unrooted);
}

/** Process any @event on the general path; step.c has the fast path. */
void replica_take(struct replica *replica, const struct replica_event *event);

/** Stop the replica permanently, because the leader of @epoch asked to truncate at @offset, below
 * the commit offset. */
void replica_stop(struct replica *replica, int32_t epoch, int64_t offset);

/* -- rollback_check.c -- */

/** Start the rollback check. */
void recall_begin(struct replica *replica, uint64_t now_ns);

/** Restart the rollback check after a configuration change. */
void recall_again(struct replica *replica);

/** Ask peer @member for its log end and for the durable state that this replica had reported to
 * it. */
void recall_ask(struct replica *replica, int32_t member);

/** Finish the check if enough peers have responded; otherwise query the remaining ones again. */
void recall_time(struct replica *replica, uint64_t now_ns);

/** Handle a message that arrives during the rollback check. */
void recall_take(struct replica *replica, const struct replica_event *event, int32_t member);

/** Record the durable state that @member reports in @message. */
void recall_note(struct replica *replica, const struct replica_message *message, int32_t member);

/** Return the epoch of the batch before @seen.end in the log of the leader of @seen.epoch, or
 * EPOCH_NONE if this replica cannot determine it. */
int32_t recall_batch(const struct replica *replica, struct quorum_position seen);

/** Record the log end @log that @member reported during its own or this replica's rollback
 * check. */
void recall_heed(struct replica *replica, int32_t member, struct quorum_position log);

/** Return the log position to report to a rollback check, which delays electing any replica that is
 * behind it. This is the log end if this replica can become leader, and otherwise its commit
 * offset, which some voter also has. */
struct quorum_position recall_offer(const struct replica *replica);

/** Return the log position to report to a quorum read: the highest of the log end, the peers' log
 * ends at startup, and the log end before a tail was lost. The missing records may have been
 * committed. */
struct quorum_position recall_reach(const struct replica *replica);

/** Return whether a candidate whose log ends at @log must not be elected yet. That is the case if a
 * peer reported a longer log shortly after startup, or if this replica had, or may have had, more
 * before it restarted. */
bool recall_wants_more(const struct replica *replica, struct quorum_position log, uint64_t now_ns);

/* -- recovering.c -- */

/* Placeholder for the end offset of an epoch that no peer has reported yet. */
#define SUSPECT_END INT64_MAX

/* A recovering replica queries its peers this many times per minimum election timeout. */
enum { SUSPECT_TIMES = 4 };

/** Start recovery by assuming that the log may have held all of its last epoch. */
void suspect_begin(struct replica *replica);

/** Clear the bitmasks of responding and excluded voters after the voter indexes have changed. */
void suspect_again(struct replica *replica);

/** Stop waiting for the voters in the bitmask @gone. Returns whether recovery depended on any of
 * them. */
bool suspect_without(struct replica *replica, uint32_t gone);

/** Query the voters that recovery is waiting for. */
void suspect_time(struct replica *replica, uint64_t now_ns);

/** Handle a response from @member, if recovery is waiting for it. */
void suspect_take(struct replica *replica, const struct replica_message *message, int32_t member);

/** Return whether a log that ends at @log may lack records that this replica acknowledged before
 * its crash. */
bool suspect_wants_more(const struct replica *replica, struct quorum_position log);

/** Return an upper bound on the position that this log ever reached, not counting records known to
 * be lost everywhere. */
struct quorum_position suspect_reach(const struct replica *replica);

/* -- force_reconfigure.c -- */

/** Apply the forced exclusions of @replica to the newly built @set. */
void bury_again(const struct replica *replica, struct quorum_set *set);

/** Record that @member is campaigning with a log that ends at @log. */
void bury_heed(struct replica *replica, int32_t member, struct quorum_position log);

/* -- voter.c -- */

/** Respond to a pre-vote from @member. */
void voter_prevote(struct replica *replica, const struct replica_event *event, int32_t member);

/** Grant or reject a vote request from @member. */
void voter_vote(struct replica *replica, const struct replica_event *event, int32_t member);

/** Send the granted vote that was waiting for the promised epoch to become durable. */
void voter_durable(struct replica *replica);

/* -- candidate.c -- */

/** Start a pre-vote. */
void candidate_begin(struct replica *replica, uint64_t now_ns);

/** Resend the vote requests if an election is in progress and no voter has rejected it. Returns
 * false if a new pre-vote is needed instead. */
bool candidate_asks_again(struct replica *replica, uint64_t now_ns);

/** Start an election without a pre-vote, as requested by the leader of @epoch, which may be this
 * replica. If it cannot campaign, the replica ends up as a follower. */
void candidate_succeed(struct replica *replica, int32_t epoch, uint64_t now_ns);

/** Count the response of @member to a vote or pre-vote. */
void candidate_answer(struct replica *replica, const struct replica_event *event, int32_t member);

/** Send the vote requests once the candidate's promised epoch is durable. */
void candidate_durable(struct replica *replica, uint64_t now_ns);

/* -- leader.c -- */

/** Become leader of the promised epoch after winning its election. */
void leader_begin(struct replica *replica, uint64_t now_ns);

/** Record a local append and replicate it. */
void leader_appended(struct replica *replica, const struct replica_event *event);

/** Count the leader's own durable offset toward the commit offset. */
void leader_durable(struct replica *replica);

/** Run the leader's periodic checks: check-quorum, membership change, leadership transfer, slow
 * disk and unresponsive followers. */
void leader_time(struct replica *replica, const struct replica_event *event);

/** Recompute the commit offset and resume replication after a configuration change. */
void leader_changed(struct replica *replica, uint64_t now_ns);

/** Start a leadership transfer. */
void leader_hand_over(struct replica *replica, const struct replica_event *event);

/** Handle an increase in the matched offset of @peer: advance the commit offset, and continue a
 * leadership transfer or membership change that was waiting for it. */
void leader_matched(struct replica *replica, int32_t peer);

/* -- progress.c -- */

/** Reset the progress of all followers for a new epoch. */
void progress_begin(struct replica *replica, uint64_t now_ns);

/** Send each follower as much as its window allows. */
void progress_send(struct replica *replica);

/** Initialize the progress of follower @peer and start probing it. */
void progress_meet(struct replica *replica, int32_t peer, uint64_t now_ns);

/** Reset the progress of follower @peer, which has restarted with less than it had acknowledged.
 * Its reported durable state is kept. */
void progress_lost(struct replica *replica, int32_t peer, uint64_t now_ns);

/** Record the batches that were sent to followers, and send more. */
void progress_sent(struct replica *replica, const struct replica_event *event);

/** Handle the response of @member to an APPEND. */
void progress_answer(struct replica *replica, const struct replica_event *event, int32_t member);

/** Probe the followers that have not responded in time. */
void progress_time(struct replica *replica, uint64_t now_ns);

/* -- follower.c -- */

/** Handle an APPEND from @member; see the opening comment of follower.c. */
void follower_append(struct replica *replica, const struct replica_event *event, int32_t member);

/** Record the leader's commit offset, and commit as far as the log is known to match. A heartbeat
 * may deliver the offset before the batches arrive. */
static inline void follower_committed(struct replica *replica, int64_t committed)
{
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->alike <= replica->epochs.offset_end);

    replica->told = committed > replica->told ? committed : replica->told;
    int64_t known = replica->alike; /* RPL-5 */
    if (MUTANT(notice_before_match)) {
        known = replica->epochs.offset_end;
    }
    replica_commit(replica, replica->told < known ? replica->told : known);
}

/** Handle an INSTALL_SNAPSHOT from @member: reset the log to the leader's log start, unless it
 * already contains that position. */
void follower_head(struct replica *replica, const struct replica_event *event, int32_t member);

/** Handle a heartbeat from a leader. */
void follower_live(struct replica *replica, const struct replica_event *event);

/** Send the leader any pending responses and acknowledgements. */
void follower_durable(struct replica *replica);

/* -- slow_disk.c -- */

/** Start a latency measurement for the batches sent up to @offset_end, unless one is running. */
void slow_sent(struct replica_progress *progress, int64_t offset_end, uint64_t now_ns);

/** Complete the latency measurement if the follower's @durable offset covers it. */
void slow_answered(struct replica_progress *progress, int64_t durable, uint64_t now_ns);

/** Return the voter that should take over because the leader's disk is full or much slower than the
 * followers', or QUORUM_NO_MEMBER. */
int32_t slow_successor(struct replica *replica, const struct replica_event *event);

/* -- quorum_read.c -- */

/** Return whether @answer belongs to a request that @replica has sent since it was opened. A
 * process may open the same log several times, so requests carry a nonce. Older versions do not
 * echo the nonce and return the boot id instead. */
bool reads_is_ours(const struct replica *replica, const struct replica_tail *answer);

/** Respond to a GET_LOG_END request from @member. */
void reads_tail(struct replica *replica, const struct replica_event *event, int32_t member);

#endif /* REPLICATION_INTERNAL_H */
