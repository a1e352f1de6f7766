/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The writes of open Kafka transactions, which an engine holds back until their marker.
 *
 * A committed write enters the table with the version of its marker. Versions thus keep increasing,
 * and a whole transaction is published or discarded at once. The entry also has the offset of its
 * record (kv_entry_offset), which is the version that clients see.
 *
 * Compaction and consumers keep the record of a key that has the highest offset, regardless of the
 * order of the commits. A pending write is therefore dropped if a later record took effect first:
 *
 *     offset     10               11               12        13
 *     record     T writes a=1     T writes b=1     a=2       T commits     result: a=2, b=1
 *
 * No write may be in progress. After an error, the host must discard the changes from the failed
 * version on (kv_engine_discard), or the whole engine.
 *
 * Invariants:
 *   KV-31  Each key has the value of its last record in the log, not counting the records of
 *          transactions that are open or aborted.
 */
#pragma once

#include "kv/engine.h"

/* A batch boundary in a replicated log; see partition/log/offsets.h. */
struct table_position {
    int64_t raw;
    int64_t version; /* The record offset. */
};

/* A marker that is being applied. The caller sets the first three fields and zeroes the others. */
struct kv_marker {
    int64_t producer_id;
    int64_t version;
    bool is_commit;

    bool is_done;
    bool is_applied;         /* The last step applied `change` to the table. */
    struct kv_change change; /* The write that the last step removed. */
    bool has_started;
};

/** Hold back @record, which has @version, until the next marker of @producer_id. Its batch begins
 * at @batch_start. Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_pending_add(struct kv_engine *engine,
                            int64_t producer_id,
                            struct table_position batch_start,
                            const struct record_view *record,
                            int64_t version,
                            struct pyr_error *reterr);

/** Apply or drop the next write of the transaction that @marker ends, or set @marker->is_done. The
 * version of @marker must not be published before that. Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_pending_resolve_next(struct kv_engine *engine,
                                     struct kv_marker *marker,
                                     struct pyr_error *reterr);

/** Note that a record outside any transaction has written @key at @version. Can fail with
 * PYR_ERR_NO_MEMORY. */
enum pyr_err kv_pending_supersede(struct kv_engine *engine,
                                  struct bytes key,
                                  int64_t version,
                                  struct pyr_error *reterr);

/** Return whether an open transaction has written @key. The host must not stage such a key. */
bool kv_pending_has_key(const struct kv_engine *engine, struct bytes key);

/** Return the start of the oldest transaction that is open at @published, the position up to which
 * @engine is published. If there is none, return @published. */
struct table_position kv_pending_stable(const struct kv_engine *engine,
                                        struct table_position published);

/** Return the memory that the pending writes of @engine use. */
uint64_t kv_pending_bytes(const struct kv_engine *engine);

/** Free the pending writes of @engine, if it has any. */
void kv_pending_free(struct kv_engine *engine);
