/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports what truncating a corrupt WAL would lose, and truncates it on request.
 *
 * A node refuses to start if its WAL is corrupt below a point known to be durable, because
 * acknowledged data is unreadable. Only an operator can decide to continue without it. The WAL is
 * truncated at the corruption. Later flushes are lost even if intact, since they would leave gaps
 * in the logs.
 *
 * A cluster member must not continue with a truncated WAL: its vote could elect a leader that also
 * lacks the lost records, although another disk still has them. Its data directory is therefore
 * moved aside, and the node rejoins as if it had a new disk.
 *
 * The reporter receives a struct repair_result for each corrupt WAL, before anything is written.
 *
 * Invariants:
 *   FIX-1  Nothing is written without --yes.
 *   FIX-2  `pyralog log repair` never truncates a WAL that other nodes depend on, unless the
 *          operator passes --accept-loss.
 */
#pragma once

#include "admin/engine.h"
#include "admin/inspect/datadir.h"

struct repair_options {
    bool is_confirmed;
    bool accepts_loss;
};

/* What one log loses by the truncation. */
struct repair_loss {
    const struct offline_log *log;
    /* End offset of the readable records that the repair will discard; -1 if none. Truncations
     * recorded later in the WAL are taken into account. */
    int64_t offset_end;
    uint64_t batches; /* Readable batches after the corruption. */
    uint64_t records;
    uint64_t unreadable; /* Missing entries, inferred from gaps in the entry numbers. */
    /* Sequence number of this log's last readable WAL entry after the corruption. */
    uint64_t number;
    uint64_t truncates; /* Number of lost WAL entries that recorded a truncation. */
};

struct repair_result {
    uint32_t shard;
    const struct offline_wal *wal;
    uint64_t flush_count; /* Readable flushes after the corruption. */
    /* One for each log of the directory. The `number` is 0 if no entry of that log is readable. */
    const struct repair_loss *losses;
    size_t loss_count;
};

struct repair_outcome {
    uint32_t damaged; /* Number of corrupt WALs. */
    /* The repair moves the data to another directory instead of truncating the WAL. */
    bool moves_aside;
    bool is_done;
    char aside[PATH_BYTES_MAX]; /* Path to which the damaged data was moved. */
};

/** Report the corrupt WALs of @offline, and repair them if @options confirm it. @outcome is set
 * even on failure. */
MUST_CHECK enum pyr_err offline_repair(struct offline *offline,
                                       const struct repair_options *options,
                                       struct reporter reporter,
                                       struct repair_outcome *outcome,
                                       struct pyr_error *reterr);
