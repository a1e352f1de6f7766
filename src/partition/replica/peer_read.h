/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An asynchronous segment read on behalf of another replica: a follower that is catching up, or a
 * peer that is repairing a damaged range. Completion schedules the local replica, whose next step
 * sends the data.
 */
#pragma once

#include "partition/log/reader.h"
#include "replication/message.h"

struct replica;

struct peer_read {
    struct log_read log;
    struct replica *replica;
    /* The replication message that will carry the batches read. */
    struct consensus_message message;
    /* The replica that gets the batches, if it is repairing its log or is an observer (a non-member
     * replica). Unset in a read for a follower. */
    struct replica_id to;
    /* For a repair request: the earliest time at which the throttle allows sending the response. */
    uint64_t send_ns;
    /* Next read in the replica's list: either `repair_sources` or `orphaned_reads`. */
    struct peer_read *next;
    bool is_done;
};

/** Prepare a segment read for a peer, of about @bytes_max from @offset up to @offset_end. @message
 * will carry the batches. Returns NULL if no segment holds @offset or memory is short. */
struct peer_read *peer_read_create(struct replica *replica,
                                   const struct consensus_message *message,
                                   int64_t offset,
                                   int64_t offset_end,
                                   size_t bytes_max);

/** Start @read. It must not be freed until is_done is set. */
void peer_read_start(struct peer_read *read);

/** Complete the APPEND message read->message after @read has finished. This sets its end offset,
 * and also its epochs if the consensus state machine no longer knew them. *@ret_batches receives
 * the batches to send; it is empty if the message only probes where the logs match. Returns false
 * if nothing can be sent. */
MUST_CHECK bool peer_read_finish_append(struct peer_read *read, struct bytes *ret_batches);

/** Free @read and its data, and release its reference to the segment. */
void peer_read_free(struct peer_read *read);
