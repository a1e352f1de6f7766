/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory-copy budget: the minimum memory traffic needed to store large batches.
 *
 * A 1 MiB batch is copied into the write cache, checksummed, copied into the WAL's buffer, and
 * copied into a segment's buffer. The budget is the rate at which one thread does only these steps.
 * Large batches bypass the page cache (segment/data_writer).
 *
 * Threads: one owner.
 */
#ifndef BENCH_BUDGET_H
#define BENCH_BUDGET_H

#include "bench.h"

/* Batch size of the measurement. */
#define BUDGET_BATCH_BYTES ((size_t)1 << 20)

/* Buffers for the measurement. */
struct budget {
    uint8_t *batches; /* Source data, larger than the last-level cache. */
    uint8_t *cache;   /* Models the write cache; same size. */
    uint8_t *wal;     /* Models the WAL's buffers. */
    uint8_t *segment; /* Models the segment's direct-write buffer. */
    uint64_t next;    /* Index of the next batch. */
};

/** Allocate and pre-fault the buffers. Free them with budget_close(). */
void budget_open(struct budget *budget);

/** Move one batch through all stages. */
void budget_pass(struct budget *budget);

/** Free the buffers. */
void budget_close(struct budget *budget);

#endif /* BENCH_BUDGET_H */
