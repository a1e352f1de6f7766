/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An asynchronous segment read on behalf of another replica: a follower that is catching up, or a
 * peer that is repairing a damaged range. Completion schedules the local replica, whose next step
 * sends the data.
 *
 * After a restart, a follower may lag in thousands of logs, and each read needs a buffer. The reads
 * of a shard therefore wait in one queue. The first one starts when its buffer fits into the
 * shard's part of the memory budget, or when no other read is running. So neither a large batch nor
 * a replica that is slow to free its buffer can block the queue. The buffers are charged to the
 * node, but the reads never wait for clients to free memory, because commits may depend on them.
 */
#pragma once

#include "base/list.h"
#include "partition/log/reader.h"
#include "replication/message.h"

struct replica;
struct shard;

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
    struct list_node waiting_link; /* Link in the shard's queue of reads that wait for memory. */
    uint64_t charged_bytes;        /* What is charged for the buffer; 0 until the read runs. */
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

/** Start the waiting reads of @shard for which there is memory. Call this after the replicas have
 * run, because they free the buffers of the finished reads. */
void peer_read_start_waiting(struct shard *shard);

/** Complete the APPEND message read->message after @read has finished. This sets its end offset,
 * and also its epochs if the consensus state machine no longer knew them. *@ret_batches receives
 * the batches to send; it is empty if the message only probes where the logs match. Returns false
 * if nothing can be sent. */
MUST_CHECK bool peer_read_finish_append(struct peer_read *read, struct bytes *ret_batches);

/** Free @read and its data, and release its reference to the segment. */
void peer_read_free(struct peer_read *read);
