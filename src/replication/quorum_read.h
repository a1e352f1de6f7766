/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Quorum reads: linearizable reads on any replica, without the leader and without clocks.
 * R and W are the read and write quorum sizes; any R voters overlap any W. A read has these states:
 *
 *     ASKING   send GET_LOG_END to voters until R of each configuration have responded,
 *              including this replica if it is a voter
 *     WAITING  the target is the highest (epoch, end offset) reported; wait until the local
 *              commit position reaches it
 *     DONE     read at the current commit offset or later
 *     AGAIN    the configuration has changed; restart the read
 *
 * Why no write is missed: take a write x that was acknowledged before the read began. W voters had
 * x, so one of the R responders has it, and the target is at or after x. When the read is done, the
 * last locally committed batch, b, is at or after the target. If x and b have the same epoch, one
 * leader wrote both, and x came no later than b. If x has an older epoch, the leader that wrote b
 * already had x when it was elected. Either way, the local log up to b contains x.
 *
 * The batch at the target may never commit, if its leader fails. The next leader's first batch has
 * a higher epoch, so it is after the target, and its commit completes the read.
 *
 * Each response also reports the responder's newest membership configuration. If the local one is
 * stale, W of its voters hold a newer one, so one of the R responders reports that. The read then
 * stays in ASKING until the newer configuration is replicated here, and restarts. An uncommitted
 * configuration may be truncated and never arrive, so a read that takes too long also restarts.
 *
 * Responses are matched to requests by a number and a nonce, because a response from before the
 * read began says nothing about later commits.
 *
 * Invariants:
 *   QRD-1  A quorum read counts only responses to its own request, and only one from each voter.
 *   QRD-2  A quorum read completes only when the local commit position has reached the highest log
 *          position that a read quorum of replicas reported.
 *   QRD-3  If a replica responds to a quorum read with a newer membership configuration than the
 *          reader has, the read cannot complete by counting a quorum of the older configuration.
 *
 * Threads: the replica's owner.   Memory: the caller provides one struct per read in progress.
 * Reference: quorum/log_position.h, docs/internals/replication.md.
 */
#pragma once

#include "replication/consensus.h"

enum quorum_read_state {
    QUORUM_READ_ASKING,
    QUORUM_READ_WAITING,
    QUORUM_READ_DONE,
    QUORUM_READ_AGAIN,
};

/* A quorum read in progress. It must be discarded if the replica's consensus state is reset with
 * consensus_init(). */
struct quorum_read {
    uint64_t number;         /* The request number. */
    uint64_t config_version; /* Version of the voter configuration when the read began. */
    int64_t config_end;      /* End offset of the newest configuration reported in a response. */
    struct quorum_position responses[QUORUM_MEMBERS_MAX]; /* Indexed by voter. */
};

/** Start @read on @consensus, whose configuration must allow quorum reads
 * (quorum_set_reads_allowed). @number is the request id that matches responses to this read; it
 * must not have been used since the replica was opened. */
void quorum_read_start(struct quorum_read *read,
                       const struct consensus *consensus,
                       uint64_t number);

/** Return whether the request must be sent, or resent, to voter @member. */
bool quorum_read_needs_response(const struct quorum_read *read,
                                const struct consensus *consensus,
                                int32_t member);

/** Return the request message, which is the same for all voters. */
struct consensus_message quorum_read_request(const struct quorum_read *read,
                                             const struct consensus *consensus);

/** Handle @message, a GET_LOG_END response from @from. Responses to other requests are ignored. */
void quorum_read_on_response(struct quorum_read *read,
                             const struct consensus *consensus,
                             const struct replica_id *from,
                             const struct consensus_message *message);

/** Return the state of @read. Once it is DONE, the local committed log contains everything that was
 * committed before the read began. */
enum quorum_read_state quorum_read_state(const struct quorum_read *read,
                                         const struct consensus *consensus);
