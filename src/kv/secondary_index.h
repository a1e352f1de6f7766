/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/secondary_index - a second index of a table: its keys in the order of a field of their values.
 *
 * Part of the path:  table's writer -> [second] -> a table of its own -> scans by the field
 *
 * It is an ordered table, led by the one that it is about, whose keys are | field | key |, see
 * kv/field. A change of a key takes one of these out and puts another one in, if the field changes.
 * They are staged, confirmed and revoked with the change itself, under its version, so that at each
 * version the two say the same:
 *
 *     table    ann -> {"city": "Rome"}  at 90      bob -> {"city": "Oslo"}  at 71
 *     second   Oslo|bob at 71           Rome|ann at 90         (Oslo|ann, of 17, is gone from 90
 * on)
 *
 * Invariants:
 *   KV-17  What a reader sees of a second index at a version are the fields of all values that it
 *          sees of the table at that version.
 *
 * Threads: the writer's calls by the table's writer.   Memory: the table's limit is for both.
 */
#ifndef KV_SECONDARY_INDEX_H
#define KV_SECONDARY_INDEX_H

#include "kv/field.h"
#include "kv/table.h"

struct kv_second {
    struct kv_field field;
    struct kv_table *table; /* With the first bytes of a key that are the field, as its value. */
    uint8_t *scratch;       /* Two keys. */
};

/* What a change has staged; NULL: nothing. */
struct kv_second_marks {
    struct kv_entry *gone;
    struct kv_entry *come;
};

/** Set up @second of @table, which no reader has yet, for @second->field. Gives: kv_second_deinit,
 * also after an error. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err kv_second_init(struct kv_second *second,
                                       struct io *io,
                                       struct kv_table *table,
                                       uint64_t seed,
                                       uint64_t bytes_max,
                                       struct pyr_error *reterr);

/** Free what @second has, before its table is destroyed. Zeroed, it has nothing. */
void kv_second_deinit(struct kv_second *second, struct io *io);

/** Stage what @change does to @second, where @older was the newest entry of its key, or NULL. After
 * an error @ret_marks are to be revoked, too. As kv_table_stage. */
MUST_CHECK enum pyr_err kv_second_stage(struct kv_second *second,
                                        const struct kv_entry *older,
                                        const struct kv_change *change,
                                        struct kv_second_marks *ret_marks,
                                        struct pyr_error *reterr);

/** As kv_table_confirm for what @marks tell of. */
void kv_second_confirm(struct kv_second *second,
                       const struct kv_second_marks *marks,
                       int64_t version);

/** As kv_table_revoke for what @marks tell of. */
void kv_second_revoke(struct kv_second *second, const struct kv_second_marks *marks);

/** Return the table's key that @entry of a second index is about. */
struct bytes kv_second_key(const struct kv_entry *entry);

#endif /* KV_SECONDARY_INDEX_H */
