/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares a duplicate with its original before the leader acknowledges it.
 *
 * The producer state recognizes a duplicate by its sequence numbers, so a client that uses them
 * again would lose its new records. Duplicates are rare, so the leader reads the original from the
 * log instead of remembering checksums. Any replica can do that, also after a restart.
 *
 * Batches with equal CRCs are the same. Those with different CRCs may still be: the leader may have
 * compressed the original or set its time, and some clients encode a batch again for each attempt,
 * with the current time. So a job then decompresses both, and compares hashes of their keys, values
 * and headers. If retention or compaction has removed records of the original, the sequence numbers
 * alone decide.
 *
 * Invariants:
 *   DUP-1  a batch is not acknowledged as a duplicate of a batch in the log that has other records
 */
#pragma once

#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/** Compare the batch of @produce, which is in no queue, with the original that its response names.
 * Later, either call @acknowledge, or fail @produce: with STATUS_SEQUENCE_REUSED if the records
 * differ, and with STATUS_TIMEOUT if the producer should retry. */
void duplicate_compare(struct hosted_partition *hosted,
                       struct produce_op *produce,
                       void (*acknowledge)(struct hosted_partition *, struct produce_op *));
