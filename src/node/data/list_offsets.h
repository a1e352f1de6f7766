/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_FIND_OFFSET, which looks up offsets like Kafka's ListOffsets and OffsetForLeaderEpoch.
 *
 * Any replica reports its own start offset and high watermark. Only the leader looks up a timestamp
 * or the end of an epoch, because a follower may not have the records yet.
 *
 * With acks=1, a batch is acknowledged before its fsync, and so before it commits. In Kafka, the
 * end offset of a partition with one replica always includes such a batch, so a lookup on such a
 * partition waits for the commit.
 *
 * The search for a timestamp reads and decompresses batches on the job pool, and can take far more
 * time and memory than the request's size suggests. A shard therefore runs one search at a time. A
 * search that needs the object store lets the next search run, and waits in the tiered storage
 * feature (remote_log.h).
 *
 * The largest timestamp is found by bisection, with one such search for each guess. The maximum
 * that a segment's index stores would not do, because its record may have been deleted.
 */
#pragma once

#include "kv/time_search.h"
#include "node/service/op.h"
#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/* A shard's offset lookups by timestamp. */
struct time_lookups {
    struct op_queue waiting;
    struct hosted_partition *hosted; /* The partition being searched; NULL if no search runs. */
    struct find_offset_op *find;
    /* A copy of the block of batches from the object store that is being searched, or NULL. */
    uint8_t *block;
    int32_t block_epoch;
    struct io_job job;
    struct time_search search;
};

/* A replica's offset lookups. */
struct hosted_lookups {
    struct op_queue awaiting_end; /* Lookups that wait for acknowledged batches to commit. */
    /* Cached minimum timestamps of ranges of the log. They speed up OFFSET_TIME_END lookups, which
     * find the offset after which all timestamps exceed a given time. NULL until the first such
     * lookup. */
    struct time_minimums *time_minimums;
};

/** Start the offset lookup @op (OP_FIND_OFFSET) on @hosted. */
void list_offsets_start(struct hosted_partition *hosted, struct op *op);

/** Continue the lookup @op, which has waited for a commit or for remote records. */
void list_offsets_resume(struct hosted_partition *hosted, struct op *op);

/** Continue the offset lookups that wait for a commit of @hosted. Return whether some must still
 * wait. */
bool list_offsets_poll(struct hosted_partition *hosted);

/** Fail with @error the offset lookups that are waiting for records of the replica @hosted to
 * commit. */
void list_offsets_drop(struct hosted_partition *hosted, const struct pyr_error *error);

/** Free the timestamps that offset lookups have cached for the replica @hosted. No read or
 * background job may still be using the replica. */
void list_offsets_close(struct hosted_partition *hosted);

/** Fail the timestamp lookups that are queued on @broker, because the shard halts. */
void list_offsets_halt(struct broker_shard *broker);

/** Find the newest leader epoch in the log that is not above @epoch. Return it with its end offset,
 * as clients count offsets. If that epoch ends among the records that are only in the object store,
 * return EPOCH_NONE and the first local offset, which is an upper bound on its end. */
struct epoch_end hosted_epoch_end(const struct hosted_partition *hosted, int32_t epoch);
