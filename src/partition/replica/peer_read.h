/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An asynchronous segment read on behalf of another replica: a follower that is catching up, or a
 * peer that is repairing a damaged range. Completion schedules the local replica, whose next step
 * sends the data. The read waits for its buffer in the shard's queue (read_queue.h).
 */
#pragma once

#include "partition/replica/read_queue.h"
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
    /* The time at which the throttle allows this read to start, or 0 if the read does not wait for
     * the throttle. Only reads for a peer that copies segments do. */
    uint64_t start_ns;
    /* Next read in the replica's list: either `repair_sources` or `orphaned_reads`. */
    struct peer_read *next;
    struct queued_read queued;
    bool is_done;
};

/** Prepare a segment read for a peer, of about @bytes_max from @offset up to @offset_end. @message
 * will carry the batches. Returns NULL if no segment holds @offset or memory is short. */
struct peer_read *peer_read_create(struct replica *replica,
                                   const struct consensus_message *message,
                                   int64_t offset,
                                   int64_t offset_end,
                                   size_t bytes_max);

/** Start @read as soon as there is memory for it. It must not be freed until is_done is set. A
 * finished read may be started again, which drops its data. */
void peer_read_start(struct peer_read *read);

/** Complete the APPEND message read->message after @read has finished. This sets its end offset,
 * and also its epochs if the consensus state machine no longer knew them. *@ret_batches receives
 * the batches to send; it is empty if the message only probes where the logs match. Returns false
 * if nothing can be sent. */
[[nodiscard]] bool peer_read_finish_append(struct peer_read *read, struct bytes *ret_batches);

/** Free @read and its data, and release its reference to the segment. */
void peer_read_free(struct peer_read *read);
