/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/secondary_index.h"

#include "base/endian.h"
#include "base/mutant.h"
#include "kv/internal.h"

#define SECOND_KEY_BYTES_MAX (KV_FIELD_BYTES_MAX + KV_KEY_BYTES_MAX)

/* Build the index key for @key and @value in @out, and store the length of its field part in @head.
 * The result's data is NULL if the value is not indexed. */
static struct bytes make_key(const struct kv_second *second,
                             struct bytes key,
                             struct bytes value,
                             uint8_t *out,
                             uint8_t head[sizeof(uint16_t)])
{
    ASSERT(key.count <= KV_KEY_BYTES_MAX);
    size_t bytes = kv_field_of(&second->field, value, out);
    if (bytes == 0) {
        return (struct bytes){NULL, 0};
    }
    put_le16(head, (uint16_t)bytes);
    if (key.count > 0) {
        memcpy(out + bytes, key.data, key.count);
    }
    return (struct bytes){out, bytes + key.count};
}

struct bytes kv_second_key(const struct kv_entry *entry)
{
    struct bytes key = kv_entry_key(entry);
    size_t bytes = get_le16(kv_entry_value(entry).data);
    ASSERT(bytes <= key.count);
    return (struct bytes){key.data + bytes, key.count - bytes};
}

enum pyr_err kv_second_stage(struct kv_second *second,
                             const struct kv_entry *older,
                             const struct kv_change *change,
                             struct kv_second_marks *ret_marks,
                             struct pyr_error *reterr)
{
    ASSERT(second->scratch);
    uint8_t heads[2][sizeof(uint16_t)];
    struct bytes gone = {NULL, 0};
    struct bytes come = {NULL, 0};
    *ret_marks = (struct kv_second_marks){.gone = NULL};
    if (older && !older->is_deleted) {
        gone = make_key(second, change->key, kv_entry_value(older), second->scratch, heads[0]);
    }
    if (!change->is_deletion) {
        come = make_key(second, change->key, change->value, second->scratch + SECOND_KEY_BYTES_MAX,
                        heads[1]);
    }
    if (gone.data && come.data && bytes_equal(gone, come)) {
        return PYR_OK;
    }
    enum pyr_err err = PYR_OK;
    if (gone.data && !MUTANT(kv_keeps_old_fields)) {
        const struct kv_change wanted = {.key = gone, .is_deletion = true};
        err = kv_table_stage(second->table, &wanted, &ret_marks->gone, reterr);
    }
    if (err == PYR_OK && come.data) {
        const struct kv_change wanted = {.key = come, .value = {heads[1], sizeof heads[1]}};
        err = kv_table_stage(second->table, &wanted, &ret_marks->come, reterr);
    }
    return err;
}

void kv_second_confirm(struct kv_second *second,
                       const struct kv_second_marks *marks,
                       int64_t version)
{
    ASSERT(second->table);
    if (marks->gone) {
        kv_table_confirm(second->table, marks->gone, version);
    }
    if (marks->come) {
        kv_table_confirm(second->table, marks->come, version);
    }
}

void kv_second_revoke(struct kv_second *second, const struct kv_second_marks *marks)
{
    ASSERT(second->table);
    if (marks->come) {
        kv_table_revoke(second->table, marks->come);
    }
    if (marks->gone) {
        kv_table_revoke(second->table, marks->gone);
    }
}

static enum pyr_err fill_one(struct kv_second *second,
                             const struct kv_entry *entry,
                             struct pyr_error *reterr)
{
    ASSERT(kv_entry_version(entry) < KV_VERSION_NONE);
    const struct kv_change change = {.key = kv_entry_key(entry),
                                     .value = kv_entry_value(entry),
                                     .is_deletion = entry->is_deleted};
    struct kv_second_marks marks;
    enum pyr_err err = kv_second_stage(second, NULL, &change, &marks, reterr);
    if (err == PYR_OK) {
        kv_second_confirm(second, &marks, kv_entry_version(entry));
    }
    return err;
}

static enum pyr_err fill(struct kv_second *second,
                         const struct kv_table *table,
                         struct pyr_error *reterr)
{
    ASSERT(table->staged == 0);
    struct kv_walk walk = {.is_over = false};
    struct kv_entry *entries[KV_WALK_MAX];
    enum pyr_err err = PYR_OK;
    while (!walk.is_over && err == PYR_OK) {
        size_t count = kv_index_walk(&table->index, &walk, entries);
        for (size_t index = 0; index < count && err == PYR_OK; index++) {
            err = fill_one(second, entries[index], reterr);
        }
    }
    kv_table_show(second->table, kv_table_shown(table));
    return err;
}

enum pyr_err kv_second_init(struct kv_second *second,
                            struct io *io,
                            struct kv_table *table,
                            uint64_t seed,
                            uint64_t bytes_max,
                            struct pyr_error *reterr)
{
    ASSERT(!second->table);
    const struct kv_table_options options = {.io = io,
                                             .seed = seed,
                                             .bytes_max = bytes_max,
                                             .is_ordered = true,
                                             .leader = table};
    second->scratch = io_alloc_raw(io, 2 * SECOND_KEY_BYTES_MAX, 1);
    if (!second->scratch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a secondary index");
    }
    enum pyr_err err = kv_table_create(&options, &second->table, reterr);
    return err == PYR_OK ? fill(second, table, reterr) : err;
}

void kv_second_deinit(struct kv_second *second, struct io *io)
{
    kv_table_destroy(second->table);
    io_free(io, second->scratch);
    *second = (struct kv_second){.table = NULL};
}
