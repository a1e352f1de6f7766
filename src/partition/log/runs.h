/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gathers a log's small batches into runs that bypass the WAL together (bypass.h).
 *
 * While the disk is busy with a large WAL write, a new batch has to wait anyway. It is then added
 * to the cache but not yet to the WAL, and the log's next batches join it. When the write has
 * completed, each log's run gets one indirect WAL entry, or an entry for each batch if it is short.
 *
 *   IDLE --a large write starts--> WRITING --it completes--> WAITING --> CLOSING --> IDLE
 *
 * The producers whose batches that write has made durable are about to send more. In the state
 * WAITING, short runs therefore stay open for them, for up to half of the write's duration.
 * Otherwise a producer with five requests in flight would settle into groups of one and four.
 *
 * A run costs a device request for each log, which a disk with slow seeks cannot afford. The WAL
 * measures both ways of writing, and no run is opened while the bypass is slower (wal/cost.c).
 *
 * Invariants:
 *   PAR-14  A log with an open run gets no other WAL entry, and no checkpoint covers the run.
 *   PAR-15  Only a log without other replicas opens a run. A truncation inside a run would rewrite
 *           a block that is the only copy of the batch before it.
 */
#pragma once

#include "base/err.h"

struct batch_header;
struct partition;
struct shard;

/** Try to postpone the WAL entry of the batch with @header, which the caller is about to append.
 * The batch then joins the log's run, a group of small batches that are written together. Returns
 * false if the caller must add the batch to the WAL now. */
bool open_run_add(struct partition *partition, const struct batch_header *header);

/** Add the postponed batches of @partition (its open run), if any, to the WAL. Errors are those of
 * wal_append(); the batches that were not added then stay in the run. */
MUST_CHECK enum pyr_err open_run_close(struct partition *partition, struct pyr_error *reterr);

/** Add the postponed batches of the logs of @shard to the WAL, if they have waited long enough. */
void runs_step(struct shard *shard);

/** Call after wal_kick(). Does the same as runs_step(). Also, if a large WAL write is now in
 * progress, starts to postpone new batches until that write completes. */
void runs_on_kick(struct shard *shard);

/** Add the postponed batches of all logs of @shard to the WAL as soon as it has space for them. */
void runs_hurry(struct shard *shard);
