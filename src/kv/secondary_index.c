/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/secondary_index.h"

#include "base/endian.h"
#include "base/mutant.h"
#include "kv/internal.h"

#define SECONDARY_KEY_BYTES_MAX (KV_FIELD_BYTES_MAX + KV_KEY_BYTES_MAX)

/* Build a secondary index key in @out: the indexed field of @change, followed by its key.
 * Store the field's length in @head. If there is no such field, the result's `data` is NULL. */
static struct bytes make_key(const struct kv_secondary *secondary,
                             const struct kv_change *change,
                             uint8_t *out,
                             uint8_t head[sizeof(uint16_t)])
{
    struct bytes key = change->key;
    ASSERT(key.count <= KV_KEY_BYTES_MAX);
    size_t bytes = 0;
    if (change->is_on_disk) { /* KV-30 */
        struct bytes field = kv_values_field(change->value, secondary->field_number);
        bytes = field.count;
        memcpy(out, field.data, bytes);
    } else {
        bytes = kv_field_index_key(&secondary->field, change->value, out);
    }
    if (bytes == 0) {
        return (struct bytes){nullptr, 0};
    }
    put_le16(head, (uint16_t)bytes);
    if (key.count > 0) {
        memcpy(out + bytes, key.data, key.count);
    }
    return (struct bytes){out, bytes + key.count};
}

static struct kv_change change_of(const struct kv_entry *entry)
{
    return (struct kv_change){.key = kv_entry_key(entry),
                              .value = kv_entry_value(entry),
                              .is_deletion = entry->is_deleted,
                              .is_on_disk = entry->is_on_disk};
}

struct bytes kv_secondary_primary_key(const struct kv_entry *entry)
{
    size_t bytes = get_le16(kv_entry_value(entry).data);
    ASSERT(bytes <= entry->key_bytes);
    return bytes_after(kv_entry_key(entry), bytes);
}

enum pyr_err kv_secondary_stage(struct kv_secondary *secondary,
                                const struct kv_entry *older,
                                const struct kv_change *change,
                                struct kv_secondary_staged *ret_staged,
                                struct pyr_error *reterr)
{
    uint8_t heads[2][sizeof(uint16_t)];
    struct bytes old_key = {nullptr, 0};
    struct bytes new_key = {nullptr, 0};
    *ret_staged = (struct kv_secondary_staged){.removed = nullptr};
    if (older && !older->is_deleted) {
        const struct kv_change old = change_of(older);
        old_key = make_key(secondary, &old, secondary->scratch, heads[0]);
    }
    if (!change->is_deletion) {
        new_key =
            make_key(secondary, change, secondary->scratch + SECONDARY_KEY_BYTES_MAX, heads[1]);
    }
    if (old_key.data && new_key.data && bytes_equal(old_key, new_key)) {
        return PYR_OK;
    }
    if (old_key.data && !MUTANT(kv_keeps_old_fields)) {
        const struct kv_change update = {.key = old_key, .is_deletion = true};
        TRY(kv_table_stage(secondary->table, &update, &ret_staged->removed, reterr));
    }
    if (new_key.data) {
        const struct kv_change update = {.key = new_key, .value = {heads[1], sizeof heads[1]}};
        TRY(kv_table_stage(secondary->table, &update, &ret_staged->added, reterr));
    }
    return PYR_OK;
}

void kv_secondary_confirm(struct kv_secondary *secondary,
                          const struct kv_secondary_staged *staged,
                          int64_t version)
{
    if (staged->removed) {
        kv_table_confirm(secondary->table, staged->removed, version);
    }
    if (staged->added) {
        kv_table_confirm(secondary->table, staged->added, version);
    }
}

void kv_secondary_rollback(struct kv_secondary *secondary, const struct kv_secondary_staged *staged)
{
    if (staged->added) {
        kv_table_rollback(secondary->table, staged->added);
    }
    if (staged->removed) {
        kv_table_rollback(secondary->table, staged->removed);
    }
}

enum pyr_err kv_secondary_build(struct kv_secondary *secondary,
                                struct kv_table *table,
                                struct pyr_error *reterr)
{
    ASSERT(table->staged == 0);
    struct kv_index_iter walk = {.is_done = false};
    struct kv_entry *entries[KV_ITER_STEP_MAX];
    while (!walk.is_done) {
        kv_values_make_space(table, 0);
        size_t count = kv_index_iter_next(&table->index, &walk, entries);
        for (size_t index = 0; index < count; index++) {
            const struct kv_change change = change_of(entries[index]);
            struct kv_secondary_staged staged;
            TRY(kv_secondary_stage(secondary, nullptr, &change, &staged, reterr));
            kv_secondary_confirm(secondary, &staged, kv_entry_version(entries[index]));
        }
    }
    kv_table_publish(secondary->table, kv_table_visible_end(table));
    return PYR_OK;
}

enum pyr_err kv_secondary_init(struct kv_secondary *secondary,
                               struct kv_table *table,
                               uint64_t seed,
                               struct pyr_error *reterr)
{
    ASSERT(!secondary->table);
    const struct kv_table_options options = {.io = table->io,
                                             .seed = seed,
                                             .bytes_max = table->pool.bytes_max,
                                             .is_ordered = true,
                                             .kind = KV_TABLE_INDEX,
                                             .primary = table};
    secondary->field_number = kv_values_add_field(table, &secondary->field);
    secondary->scratch = io_alloc_raw(table->io, 2 * SECONDARY_KEY_BYTES_MAX, 1);
    if (!secondary->scratch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while creating a secondary index");
    }
    return kv_table_create(&options, &secondary->table, reterr);
}

void kv_secondary_deinit(struct kv_secondary *secondary, struct io *io)
{
    kv_table_destroy(secondary->table);
    io_free(io, secondary->scratch);
    *secondary = (struct kv_secondary){.table = nullptr};
}
