/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Functions shared between the source files of the consensus core.
 *
 * Threads: see consensus.h.
 */
#pragma once

#include "base/assert.h"
#include "base/mutant.h"
#include "quorum/commit.h"
#include "quorum/lease.h"
#include "replication/consensus.h"

/* Voters campaign in staggered slots, each 1/ELECTION_SLOTS of the minimum election timeout. */
enum { ELECTION_SLOTS = 8 };

/* The leader runs its periodic checks this many times per minimum election timeout. */
enum { LEADER_TICKS_PER_TIMEOUT = 4 };

/* -- peers.c -- */

/** Return whether this replica has always been the only voter, so that no other leader can hold a
 * lease. Being the only voter now is not enough: a removed leader may still hold one. */
static inline bool peers_is_sole_voter(const struct consensus *consensus)
{
    return consensus->set.member_count == 1 && consensus->number == 0 && consensus->config_end == 0;
}

/**
 * Return whether this replica campaigns on an election timeout.
 *
 * Voters campaign. So does a removed voter, until it learns that its removal is committed: its log
 * may be the only one with the new configuration, and then no other replica can win. If elected, it
 * does not count itself in quorums.
 *
 * A replica whose disk was moved to a node with another id also finds itself missing from the
 * voters, but must not campaign. Every epoch number contains the candidate's node id, so that two
 * candidates never use the same epoch. This replica would use an id that the configuration does not
 * assign to its disk.
 */
static inline bool peers_can_campaign(const struct consensus *consensus)
{
    bool is_being_removed = consensus->set.half_count == 1 &&
                            consensus->committed < consensus->config_end &&
                            !consensus->has_node_id_mismatch;
    return !consensus->is_removed && (consensus->number != QUORUM_NO_MEMBER || is_being_removed);
}

/** Assign the peer indexes from @config. During a membership change @next is the target
 * configuration; otherwise it is NULL. */
void peers_assign_indexes(struct consensus *consensus,
                          const struct quorum_config *config,
                          const struct quorum_config *next);

/** Recompute the quorums, because the excluded voters have changed. */
void peers_update_quorums(struct consensus *consensus);

/** Return the peer index of a message's sender, which may be a non-member, or QUORUM_NO_MEMBER if
 * the message must be ignored. */
int32_t peers_sender(struct consensus *consensus, const struct consensus_event *event);

/** Return whether @member, the sender of the pre-vote in @event, has been removed: a non-joint
 * configuration without @member is committed, and @member has no newer configuration. */
bool peers_is_removed(const struct consensus *consensus,
                      const struct consensus_event *event,
                      int32_t member);

/** Return the peer index of @member. A non-member becomes CONSENSUS_NON_MEMBER_LEADER. */
int32_t peers_keep(struct consensus *consensus, const struct replica_id *member);

/** Return a bitmask of the voters on @node. During a membership change there may be two, for
 * example the replica on a replaced disk and the replica on the new disk. */
uint32_t peers_voters_of(const struct consensus *consensus, struct node_id node);

/** Return whether @config has the same voters and quorum sizes as the current configuration. */
bool peers_has_same_voters(const struct consensus *consensus, const struct quorum_config *config);

/** Switch to the configuration in @event. */
void peers_change(struct consensus *consensus, const struct consensus_event *event);

/* -- Effects -- */

/** Add an effect to the output of this step. Its `message` field is left uninitialized. */
static inline struct replica_effect *effect_add(struct consensus *consensus,
                                                enum consensus_effect_kind kind)
{
    ASSERT(consensus->effect_count < CONSENSUS_EFFECTS_MAX);
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    struct replica_effect *effect = &consensus->effects[consensus->effect_count++];
    effect->kind = kind;
    effect->member = QUORUM_NO_MEMBER;
    effect->epoch = EPOCH_NONE;
    effect->offset = -1;
    return effect;
}

/** Send @member a message of @kind for @epoch. Return it, with a zeroed body to fill in. */
static inline struct consensus_message *effect_send(struct consensus *consensus,
                                                    int32_t member,
                                                    enum consensus_message_kind kind,
                                                    int32_t epoch)
{
    ASSERT(peers_is_valid_index(consensus, member));
    ASSERT(member != consensus->peer);

    struct replica_effect *effect = effect_add(consensus, CONSENSUS_EFFECT_SEND);
    effect->member = member;
    effect->message = (struct consensus_message){
        .kind = kind,
        .epoch = epoch,
        .promised_epoch = consensus->promised_epoch_durable,
        .config_end = consensus->config_end,
        .reported = consensus_peer_reported(consensus, member),
        .recipient = consensus_tag_of(consensus_peer(consensus, member))};
    return &effect->message;
}

/* -- consensus.c -- */

/** Promise @epoch and become a follower, discarding the state of the previous epoch. */
void consensus_promise_epoch(struct consensus *consensus, int32_t epoch, uint64_t now_ns);

/** Return an index for @member that outlasts this step, to store as the leader or the candidate. */
int32_t consensus_retain_peer(struct consensus *consensus, int32_t member);

/** Follow @member as the leader of @epoch, last heard from at @received_ns. */
void consensus_follow(struct consensus *consensus,
                      int32_t epoch,
                      int32_t member,
                      uint64_t received_ns);

/** Like consensus_follow() for the known leader, on the fast path. */
static inline void consensus_keep_following(struct consensus *consensus, uint64_t now_ns)
{
    consensus->deadline_ns += now_ns - consensus->timer_start_ns;
    consensus->leader_contact_ns = now_ns;
    consensus->timer_start_ns = now_ns;
}

/** Let the election timeout count from @start_ns. */
static inline void consensus_restart_timer(struct consensus *consensus, uint64_t start_ns)
{
    consensus->timer_start_ns = start_ns;
}

/** Record that the log now ends at @offset. */
void consensus_truncate(struct consensus *consensus, int64_t offset);

/** Empty the log and continue at the position in @message, an INSTALL_SNAPSHOT. Nothing is
 * acknowledged until the reset is durable in the WAL. */
void consensus_reset_log(struct consensus *consensus, const struct consensus_message *message);

/** Change to @role and restart the election timer. */
void consensus_become(struct consensus *consensus, enum consensus_role role, uint64_t now_ns);

/** Advance the commit offset to @offset, if that is higher. */
static inline void consensus_commit(struct consensus *consensus, int64_t offset)
{
    ASSERT(offset <= consensus->epochs.offset_end);

    if (offset > consensus->committed) {
        consensus->committed = offset;
        effect_add(consensus, CONSENSUS_EFFECT_COMMIT)->offset = offset;
    }
}

/** Record that the log up to @offset_end and the promise of @epoch are durable. */
static inline void consensus_record_durable(struct consensus *consensus,
                                            int64_t offset_end,
                                            int32_t epoch)
{
    ASSERT(offset_end <= consensus->epochs.offset_end);
    ASSERT(epoch <= consensus->promised_epoch);

    consensus->durable = MAX(offset_end, consensus->durable);
    consensus->promised_epoch_durable = MAX(epoch, consensus->promised_epoch_durable);
}

/** Return whether the last durable batch is from the replica's current epoch. The replica may
 * acknowledge writes before fsync only if this is true. After a crash, the last batch on disk then
 * tells the replica in which epoch it may have lost acknowledged writes. */
static inline bool consensus_has_durable_batch_in_epoch(const struct consensus *consensus)
{
    ASSERT(epoch_is_valid(consensus->promised_epoch));
    return epochs_before(&consensus->epochs, consensus->durable) == consensus->promised_epoch ||
           MUTANT(relaxed_ack_epoch_unsynced);
}

/** Process any @event on the general path; step.c has the fast path. */
void consensus_step_general(struct consensus *consensus, const struct consensus_event *event);

/** Stop the replica permanently, because the others lack its records from @offset on. */
void consensus_stop(struct consensus *consensus, int64_t offset);

/** Stop the replica permanently, because its log has less than it had @reported to @member. */
void consensus_stop_rolled_back(struct consensus *consensus,
                                int32_t member,
                                struct quorum_position reported);

/* -- divergence.c -- */

/** Handle a DIVERGED @event. */
void divergence_on_found(struct consensus *consensus, const struct consensus_event *event);

/** Return the `divergence` field for the leader's next probe of @member. */
struct consensus_divergence divergence_verdict(const struct consensus *consensus, int32_t member);

/* -- rollback_check.c -- */

/** Return whether this replica has all that it has reported to the sender of @message. */
static inline bool rollback_check_has_reported(const struct consensus *consensus,
                                               const struct consensus_message *message)
{
    const struct quorum_position state = {consensus->promised_epoch, consensus->epochs.offset_end};
    return quorum_position_compare(message->reported, state) <= 0 ||
           message->recipient != consensus_tag_of(&consensus->self.from);
}

/** Stop this running replica, and return true, if @message from @member shows that it was rolled
 * back. */
bool rollback_check_stops(struct consensus *consensus,
                          const struct consensus_message *message,
                          int32_t member);

/** Record that @member has sent @message, for which rollback_check_has_reported() holds. */
void rollback_check_note_agreement(struct consensus *consensus,
                                   const struct consensus_message *message,
                                   int32_t member);

/** Call when a configuration has changed the peer indexes. */
void rollback_check_on_renumbering(struct consensus *consensus);

/** Start the rollback check. */
void rollback_check_start(struct consensus *consensus, uint64_t now_ns);

/** Stop waiting for records that only lost voters had. */
void rollback_check_accept_loss(struct consensus *consensus);

/** Stop waiting for the voters in the bitmask @lost. Return whether the check needed any. */
bool rollback_check_exclude_voters(struct consensus *consensus, uint32_t lost);

/** Restart the check after a membership change. */
void rollback_check_restart(struct consensus *consensus);

/** Ask @member where its log ends, and what this replica has reported to it as durable. */
void rollback_check_query(struct consensus *consensus, int32_t member);

/** Finish the check if enough peers have responded; otherwise ask the rest again. */
void rollback_check_tick(struct consensus *consensus, const struct consensus_event *event);

/** Handle a message that arrives during the check. */
void rollback_check_on_message(struct consensus *consensus,
                               const struct consensus_event *event,
                               int32_t member);

/** Use the local log to deduce the epoch of a batch in another log: the batch that ends at offset
 * @reported.end on the leader of epoch @reported.epoch. Return EPOCH_NONE if the local log does not
 * determine that epoch. */
int32_t rollback_check_last_batch_epoch(const struct consensus *consensus,
                                        struct quorum_position reported);

/** Record @log, the log end that @member reported in its own check or in this replica's. */
void rollback_check_record_peer_log(struct consensus *consensus,
                                    int32_t member,
                                    struct quorum_position log);

/** Return the log position to report in a check. For a while, the peer rejects candidates behind
 * it, so a replica that cannot campaign reports only its commit offset, which a quorum has. */
struct quorum_position rollback_check_advertised_position(const struct consensus *consensus);

/** Return the log end to report to a peer that is serving a linearizable read. The result must
 * cover every record that this replica ever acknowledged, even if its disk has since lost some. So
 * return the highest of: the current log end, the log end before recovery dropped corrupt records,
 * and the log ends that peers reported at startup. */
struct quorum_position rollback_check_read_position(const struct consensus *consensus);

/** Return whether this replica must refuse its vote to a candidate whose log ends at @log, because
 * the candidate may lack records that this replica acknowledged and then lost. This is so if @log
 * is behind where this replica's log may have ended before the restart. Shortly after startup, it
 * is also so if @log is behind a log end that a peer reported. */
bool rollback_check_blocks_election(const struct consensus *consensus,
                                    struct quorum_position log,
                                    uint64_t now_ns);

/* -- recovering.c -- */

/* Placeholder for the end offset of an epoch that no peer has reported yet. */
#define RECOVERING_END_UNKNOWN INT64_MAX

/* A recovering replica queries its peers this many times per minimum election timeout. */
enum { RECOVERING_QUERIES_PER_TIMEOUT = 4 };

/** Start recovery, assuming that the replica has acknowledged every record of its last epoch. */
void recovering_start(struct consensus *consensus);

/** Clear the bitmasks of voters, because the voter indexes have changed. */
void recovering_reset_voters(struct consensus *consensus);

/** Make crash recovery stop waiting for responses from the voters in the bitmask @lost. Returns
 * whether it needed any of them. */
bool recovering_exclude_voters(struct consensus *consensus, uint32_t lost);

/** Ask the voters in consensus_awaited_voters() for their log ends. */
void recovering_tick(struct consensus *consensus, uint64_t now_ns);

/** Handle a response in which the voter @member reports its log end. */
void recovering_on_response(struct consensus *consensus,
                            const struct consensus_message *message,
                            int32_t member);

/** Return whether a log that ends at @log may lack records that this replica acknowledged before
 * its crash. */
bool recovering_blocks_election(const struct consensus *consensus, struct quorum_position log);

/** Return an upper bound on the furthest position that this replica's log has ever reached,
 * counting records that it may have lost in a crash. Records that are known to be lost on all
 * replicas do not count. */
struct quorum_position recovering_upper_bound(const struct consensus *consensus);

/* -- force_reconfigure.c -- */

/** Return the voters with the quorums that apply without the excluded ones. */
struct quorum_set force_reconfigure_reduced_set(const struct consensus *consensus);

/** Record the quorums of the newly built `set`, and end the exclusion if it is over. */
void force_reconfigure_on_config(struct consensus *consensus);

/** End this follower's exclusion if its leader has committed without one. */
void force_reconfigure_on_commit(struct consensus *consensus);

/** Return the epoch that this replica must exceed to lead, because excluded voters may have granted
 * any up to it. Returns EPOCH_NONE if there is no such limit. */
int32_t force_reconfigure_fenced_epoch(const struct consensus *consensus);

/** Record that this replica has won an election. */
void force_reconfigure_on_elected(struct consensus *consensus);

/** Return whether this follower must depose its leader, which would replace the batches from
 * @offset on and has committed up to @leader_commit. */
bool force_reconfigure_outranks_leader(const struct consensus *consensus,
                                       int64_t offset,
                                       int64_t leader_commit);

/** Record that @member is campaigning with a log that ends at @log. */
void force_reconfigure_record_candidate(struct consensus *consensus,
                                        int32_t member,
                                        struct quorum_position log);

/* -- voter.c -- */

/** Respond to a pre-vote from @member. */
void voter_on_prevote(struct consensus *consensus,
                      const struct consensus_event *event,
                      int32_t member);

/** Grant or reject a vote request from @member. */
void voter_on_vote(struct consensus *consensus,
                   const struct consensus_event *event,
                   int32_t member);

/** Send the granted vote that was waiting for the promised epoch to become durable. */
void voter_on_durable(struct consensus *consensus, uint64_t now_ns);

/** Set the peer index of the candidate voted for. QUORUM_NO_MEMBER forgets the vote. */
void voter_set_candidate(struct consensus *consensus, int32_t member);

/** Do not send a pending vote, because the election has a winner. */
void voter_on_leader(struct consensus *consensus);

/* -- quorum_loss.c -- */

/** Forget what the other voters have reported, because the rollback check starts over. */
void quorum_loss_restart(struct consensus *consensus);

/** Record the @lost_end that @voter has reported to the rollback check. */
void quorum_loss_record(struct consensus *consensus,
                        int32_t voter,
                        struct consensus_lost_end lost_end);

/** Decide, at the end of the rollback check, whether a write quorum of @set has lost records. */
void quorum_loss_decide(struct consensus *consensus, const struct quorum_set *set);

/** Return the end of the gap that the next leader must skip, or zeros if there is none. */
struct consensus_lost_end quorum_loss_gap_end(const struct consensus *consensus);

/** Return the lost end to report to the rollback check of a peer. */
struct consensus_lost_end quorum_loss_reported_end(const struct consensus *consensus);

/** Note that the leader of the promised epoch is alive. */
void quorum_loss_on_leader(struct consensus *consensus);

/** Start to collect the gap ends of an election, with this candidate's own. */
void quorum_loss_on_election(struct consensus *consensus);

/** Add the @gap_end of a vote for this candidate. */
void quorum_loss_on_vote(struct consensus *consensus, struct consensus_lost_end gap_end);

/* -- candidate.c -- */

/** Start a pre-vote. */
void candidate_start_prevote(struct consensus *consensus, uint64_t now_ns);

/** Resend the vote requests if an election is in progress and no voter has rejected it. Returns
 * false if a new pre-vote is needed instead. */
bool candidate_resend_vote_requests(struct consensus *consensus, uint64_t now_ns);

/** Start an election without a pre-vote, as requested by the leader of @epoch, which may be this
 * replica. If it cannot campaign, the replica ends up as a follower. */
void candidate_campaign_now(struct consensus *consensus, int32_t epoch, uint64_t now_ns);

/** Count the response of @member to a vote or pre-vote. */
void candidate_on_response(struct consensus *consensus,
                           const struct consensus_event *event,
                           int32_t member);

/** Send the vote requests once the candidate's new epoch (Raft's currentTerm) is durable. */
void candidate_on_durable(struct consensus *consensus, uint64_t now_ns);

/** Reset the election backoff, now that there is a leader. */
void candidate_reset_backoff(struct consensus *consensus);

/* -- leader.c -- */

/** Become leader of the epoch whose election this replica has just won. */
void leader_start(struct consensus *consensus, uint64_t now_ns);

/** Record a local append and replicate it. */
void leader_on_appended(struct consensus *consensus, const struct consensus_event *event);

/** Count the leader's own durable offset toward the commit offset. */
void leader_on_durable(struct consensus *consensus);

/** Run the leader's periodic checks: check-quorum, membership change, leadership transfer, slow
 * disk and unresponsive followers. */
void leader_tick(struct consensus *consensus, const struct consensus_event *event);

/** Recompute the commit offset and resume replication after a configuration change. */
void leader_on_config_change(struct consensus *consensus, uint64_t now_ns);

/** Start a leadership transfer. */
void leader_transfer_leadership(struct consensus *consensus, const struct consensus_event *event);

/** Handle an increase in the matched offset of @peer: advance the commit offset, and continue a
 * membership change that was waiting for it. */
void leader_on_matched(struct consensus *consensus, int32_t peer);

/** Send the first TIMEOUT_NOW of the current transfer if the successor has caught up. */
void leader_continue_transfer(struct consensus *consensus, uint64_t now_ns);

/* -- progress.c -- */

/** Reset the progress of all followers for a new epoch. */
void progress_reset_all(struct consensus *consensus, uint64_t now_ns);

/** Allow one more message to each follower that has the maximum in flight, if the last one was sent
 * a sixteenth of its round trip ago. Otherwise a steady stream of appends would use up all messages
 * at the start of each round trip, and the remaining appends would wait for its end. */
void progress_pace(struct consensus *consensus, uint64_t now_ns);

/** Send each follower as much as its window allows. */
void progress_send(struct consensus *consensus);

/** Record the promised epoch and durable offset that peer @member reports in @message. */
void progress_record_report(struct consensus *consensus,
                            const struct consensus_message *message,
                            int32_t member);

/* The peers, and what they had reported, by their indexes before a configuration change. */
struct row_owners {
    struct replica_id members[CONSENSUS_PEERS_MAX];
    struct quorum_position reported[CONSENSUS_PEERS_MAX];
};

/** Move the per-peer state from the indexes in @owners to the current ones. */
void progress_renumber(struct consensus *consensus, struct row_owners *owners, uint64_t now_ns);

/** Count the leader's own durable offset. Return whether it is a voter whose offset advanced. */
bool progress_match_self(struct consensus *consensus);

/** Record that @member has confirmed the heartbeat that was sent at @sent_ns. */
void progress_on_confirmed(struct consensus *consensus, int32_t member, uint64_t sent_ns);

/** Reset the replication progress of follower @peer, which restarted with less data than it had
 * acknowledged. The record of what it once reported as durable is kept. */
void progress_reset_peer(struct consensus *consensus, int32_t peer, uint64_t now_ns);

/** Ignore the responses of @peer from now on, because its batches from @offset on differ. */
void progress_set_differing(struct consensus *consensus, int32_t peer, int64_t offset);

/** Record the batches that were sent to followers, and send more. */
void progress_on_sent(struct consensus *consensus, const struct consensus_event *event);

/** Handle the response of @member to an APPEND. */
void progress_on_response(struct consensus *consensus,
                          const struct consensus_event *event,
                          int32_t member);

/** Probe the followers that have not responded in time. */
void progress_tick(struct consensus *consensus, uint64_t now_ns);

/* -- follower.c -- */

/** Handle an APPEND from @member; see the opening comment of follower.c. */
void follower_on_append(struct consensus *consensus,
                        const struct consensus_event *event,
                        int32_t member);

/** Handle an APPEND from the known leader that continues at the log end, or return false. */
bool follower_try_fast_append(struct consensus *consensus, const struct consensus_event *event);

/** Forget the leader of the previous epoch, and the responses that it has not been sent. */
void follower_reset(struct consensus *consensus);

/** Handle an INSTALL_SNAPSHOT from @member: reset the log to the leader's log start, unless it
 * already contains that position. */
void follower_on_install_snapshot(struct consensus *consensus,
                                  const struct consensus_event *event,
                                  int32_t member);

/** Handle a heartbeat from a leader. */
void follower_on_heartbeat(struct consensus *consensus, const struct consensus_event *event);

/** Send the leader any pending responses and acknowledgements. */
void follower_send_responses(struct consensus *consensus);

/* -- slow_disk.c -- */

/** Start a latency measurement for the batches sent up to @offset_end, unless one is running. */
void slow_disk_on_sent(struct consensus_progress *progress, int64_t offset_end, uint64_t now_ns);

/** Handle a follower's acknowledgement that its log is durable up to @durable. If that covers the
 * batches passed to slow_disk_on_sent(), update the follower's average latency. */
void slow_disk_on_ack(struct consensus_progress *progress, int64_t durable, uint64_t now_ns);

/** Return the voter that should take over because the leader's disk is full or much slower than the
 * followers', or QUORUM_NO_MEMBER. */
int32_t slow_disk_choose_successor(struct consensus *consensus,
                                   const struct consensus_event *event);

/* -- quorum_read.c -- */

/** Return whether @response answers a request that @consensus has sent since it was opened. Each
 * request carries a nonce that is chosen when the log is opened, and the response must echo it.
 */
bool quorum_read_is_own_response(const struct consensus *consensus,
                                 const struct consensus_log_end *response);

/** Respond to a GET_LOG_END request from @member. */
void quorum_read_on_get_log_end(struct consensus *consensus,
                                const struct consensus_event *event,
                                int32_t member);
