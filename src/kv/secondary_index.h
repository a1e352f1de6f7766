/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A secondary index: orders a table's keys by a field of their values.
 *
 * The index is itself an ordered table, whose keys are the encoded field (kv/field.h) followed by
 * the primary key. When a write changes the field, one index key is deleted and another is
 * inserted. Both are staged, confirmed and rolled back together with the write and get its version,
 * so the index matches the primary table at every version:
 *
 *     primary  ann -> {"city": "Rome"} at 90     bob -> {"city": "Oslo"} at 71
 *     index    Oslo|bob at 71     Rome|ann at 90     (Oslo|ann deleted at 90)
 *
 * Only the primary table's writer modifies the index. The two share one memory limit.
 *
 * Invariants:
 *   KV-17  A secondary index always agrees with its primary table. At any table version, it holds
 *          the indexed field of each value that is visible at that version, and nothing else.
 */
#pragma once

#include "kv/field.h"
#include "kv/table.h"

struct kv_secondary {
    struct kv_field field;
    uint32_t field_number; /* Position of the field in the summary of a value on disk. */
    /* The table that holds the index. An entry's key is the indexed field followed by the primary
     * key, and its value is the length of that field. */
    struct kv_table *table;
    uint8_t *scratch; /* Scratch space for building two secondary index keys. */
};

/* The secondary index entries that one write will remove and add. Each pointer may be NULL. */
struct kv_secondary_staged {
    struct kv_entry *removed;
    struct kv_entry *added;
};

/** Create an empty index of @table on @secondary->field. The caller must
 * call kv_secondary_deinit, even after an error. Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_secondary_init(struct kv_secondary *secondary,
                               struct kv_table *table,
                               uint64_t seed,
                               struct pyr_error *reterr);

/** Fill the empty index from the keys of its primary @table, which must all be visible. Can fail
 * with PYR_ERR_NO_MEMORY. */
enum pyr_err kv_secondary_build(struct kv_secondary *secondary,
                                struct kv_table *table,
                                struct pyr_error *reterr);

/** Free @secondary. Call this before destroying the primary table. Safe on a zeroed struct. */
void kv_secondary_deinit(struct kv_secondary *secondary, struct io *io);

/** Add the index entries for @change, invisible to readers until they are confirmed. @older is the
 * key's newest entry before the change, or NULL. Returns the errors of kv_table_stage. After an
 * error, the caller must pass @ret_staged to kv_secondary_rollback. */
enum pyr_err kv_secondary_stage(struct kv_secondary *secondary,
                                const struct kv_entry *older,
                                const struct kv_change *change,
                                struct kv_secondary_staged *ret_staged,
                                struct pyr_error *reterr);

/** Call once the log has accepted a write. Sets the version of the index entries that
 * kv_secondary_stage added for it (@staged) to @version, the write's log offset. */
void kv_secondary_confirm(struct kv_secondary *secondary,
                          const struct kv_secondary_staged *staged,
                          int64_t version);

/** Remove the index entries in @staged, which were added for a write that then failed; see
 * kv_table_rollback. */
void kv_secondary_rollback(struct kv_secondary *secondary,
                           const struct kv_secondary_staged *staged);

/** Return the primary key that the index entry @entry refers to. */
struct bytes kv_secondary_primary_key(const struct kv_entry *entry);
