/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stored state of a share partition. It is a row of `__offsets` with the key of a committed
 * offset, so the two are deleted, limited and listed in the same way.
 *
 * Reference: docs/reference/formats/offsets.md.
 */
#pragma once

#include "group/offsets.h"

enum { SHARE_RECORD_VERSION = 2, SHARE_RECORD_HEAD_BYTES = 41 };

struct share_record {
    int64_t start;
    int32_t leader_epoch; /* Of the partition leader that has opened the state. */
    int64_t state_epoch;
    uint64_t opener; /* 0 after a reset. */
    uint64_t sequence;
    uint32_t finished; /* The number of finished offsets above the start. */
    struct bytes runs; /* See share_partition_encode(). */
};

/** Decode the row value @value. Return false if it is not the state of a share partition. */
bool share_record_read(struct bytes value, struct share_record *ret_record);

/** Return how much more memory share_record_store() needs for @row_count rows than a commit. */
size_t share_record_extra_bytes(const struct share_record *record, size_t row_count);

/** Build the batch that stores @record for each row of @commit, with the row's offset as the start.
 * A missing group is created. The end of @memory holds the value meanwhile. Fails like
 * offsets_commit(). */
enum pyr_err share_record_store(const struct offsets *offsets,
                                const struct group_commit *commit,
                                const struct share_record *record,
                                struct bytes_mut memory,
                                struct offsets_batch *ret_batch,
                                struct pyr_error *reterr);
