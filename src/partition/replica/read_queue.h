/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the memory of the segment reads that a shard's replicas make: for other replicas
 * (peer_read.h), and to rebuild their own state (snapshot.c).
 *
 * After a restart or a failover, thousands of logs may need such a read at once, and each read
 * needs a buffer. The reads of a shard therefore wait in one queue. The first one starts when its
 * buffer fits into the shard's part of the memory budget, or when no other read is running. So
 * neither a large batch nor a replica that is slow to free its buffer can block the queue. The
 * buffers are charged to the node, but the reads never wait for clients to free memory, because
 * commits may depend on them.
 */
#pragma once

#include "base/list.h"
#include "partition/log/reader.h"

struct shard;

/* One read in the queue. Its owner sets the first three fields, and zeroes the others. */
struct queued_read {
    struct shard *shard;
    /* The reader whose buffer is charged. It must not enlarge that buffer by itself. */
    struct log_reader *reader;
    /* Starts the read. The owner calls read_queue_finish() when it has ended. */
    void (*start)(struct queued_read *read);

    struct list_node waiting_link;
    uint64_t charged_bytes; /* What is charged for the buffer; 0 until the read runs. */
};

/** Free the buffer of @read, and start @read as soon as there is memory for a new one. */
void read_queue_add(struct queued_read *read);

/** Record that @read has ended with @err. Return false if its first batch was larger than the
 * buffer: @read is then at the head of the queue, and will start again with a larger one. */
[[nodiscard]] bool read_queue_finish(struct queued_read *read, enum pyr_err err);

/** Return whether @read waits for memory. */
bool read_queue_is_waiting(const struct queued_read *read);

/** Free the buffer of @read, and take @read out of the queue. It must not be running. */
void read_queue_release(struct queued_read *read);

/** Start the waiting reads of @shard for which there is memory. Call this after the replicas have
 * run, because they free the buffers of the finished reads. */
void read_queue_start_waiting(struct shard *shard);
