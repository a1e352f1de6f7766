/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_FIND_OFFSET.
 *
 * Any replica reports its own start offset and high watermark. Only the leader looks up a timestamp
 * or the end of an epoch, because a follower may not have the records yet.
 *
 * With acks=1, a batch is acknowledged before its fsync, and so before it commits. In Kafka, the
 * end offset of a partition with one replica always includes such a batch, so a lookup waits for
 * it.
 *
 * The search for a timestamp reads and decompresses batches on the job pool, and can take far more
 * time and memory than the request's size suggests. A shard therefore runs one search at a time. A
 * search that needs the object store gives up its turn, and waits in the feature (remote_log.h).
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
    uint8_t *block; /* A copy of the remote block that is being searched, or NULL. */
    int32_t block_epoch;
    struct io_job job;
    struct time_search search;
};

/* A replica's offset lookups. */
struct hosted_lookups {
    struct op_queue awaiting_end; /* Lookups that wait for acknowledged batches to commit. */
    /* Cached minimum timestamps of ranges of the log; NULL until the first OFFSET_TIME_END
     * lookup. */
    struct time_minimums *time_minimums;
};

/** Start OP_FIND_OFFSET. */
void list_offsets_start(struct hosted_partition *hosted, struct op *op);

/** Continue the lookup @op, which has waited for a commit or for remote records. */
void list_offsets_resume(struct hosted_partition *hosted, struct op *op);

/** Run the lookups that wait on @hosted. Return whether some still wait for a commit. */
bool list_offsets_poll(struct hosted_partition *hosted);

/** Fail the lookups that wait for a commit of @hosted with @error. */
void list_offsets_drop(struct hosted_partition *hosted, const struct pyr_error *error);

/** Free what lookups have cached for @hosted, which has no pins. */
void list_offsets_close(struct hosted_partition *hosted);

/** Fail the lookups that wait for their turn, because @broker halts. */
void list_offsets_halt(struct broker_shard *broker);

/** Return the newest epoch of the log that is not above @epoch, and the record offset at which it
 * ends. If that is in the object store, return EPOCH_NONE and the local start as an upper bound. */
struct epoch_end hosted_epoch_end(const struct hosted_partition *hosted, int32_t epoch);
