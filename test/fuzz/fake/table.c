/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/fake/table.h"

#include "pyralog.h"

#include "fuzz/fake/replace.h"
#include "fuzz/helpers.h"
#include "kv/entry.h"
#include "kv/skiplist.h"

enum { ROWS_MAX = 1024 };

static struct {
    struct fake_row rows[ROWS_MAX];
    size_t count;
    struct bytes scan_prefix;
    size_t scan_index;
} table;

REPLACE(pyr_kv_connect);
REPLACE(pyr_kv_close);
REPLACE(pyr_kv_reader_open);
REPLACE(pyr_kv_reader_close);
REPLACE(pyr_kv_get_many);
REPLACE(pyr_kv_scan);
REPLACE(pyr_kv_next);
REPLACE(pyr_kv_scan_error);
REPLACE(pyr_kv_write);

/* -- Rows -- */

/* Return the index of the first row whose key is not less than @key. */
static size_t seek_row(struct bytes key)
{
    size_t index = 0;

    while (index < table.count && kv_compare(table.rows[index].key, key) < 0) {
        index++;
    }
    return index;
}

static void remove_row(size_t index)
{
    struct fake_row *row = &table.rows[index];

    free(bytes_unconst(row->key.data));
    free(bytes_unconst(row->value.data));
    table.count--;
    memmove(row, row + 1, (table.count - index) * sizeof *row);
}

static void apply_write(const struct pyr_kv_change *write)
{
    const struct bytes key = {write->key, write->key_bytes};
    const struct bytes value = {write->value, write->value_bytes};
    const struct fake_row *old = fake_table_find(key);
    bool was_replaced = old && (old->was_replaced || !bytes_equal(old->value, value));
    size_t index = seek_row(key);
    struct fake_row *row = &table.rows[index];

    if (old) {
        remove_row(index);
    }
    if (write->kind == PYR_KV_PUT) {
        memmove(row + 1, row, (table.count - index) * sizeof *row);
        table.count++;
        *row = (struct fake_row){{fuzz_copy(key), key.count},
                                 {fuzz_copy(value), value.count},
                                 was_replaced};
    }
}

void fake_table_reset(void)
{
    while (table.count > 0) {
        remove_row(table.count - 1);
    }
}

const struct fake_row *fake_table_row(size_t index)
{
    return index < table.count ? &table.rows[index] : nullptr;
}

const struct fake_row *fake_table_find(struct bytes key)
{
    const struct fake_row *row = fake_table_row(seek_row(key));

    return row && bytes_equal(row->key, key) ? row : nullptr;
}

static struct pyr_kv_entry entry_of(const struct fake_row *row)
{
    return (struct pyr_kv_entry){.key = row->key.data,
                                 .key_bytes = row->key.count,
                                 .value = row->value.data,
                                 .value_bytes = row->value.count};
}

/* -- The replacements. Their handles only have to differ from NULL. -- */

enum pyr_err fake_pyr_kv_connect(struct pyr_client *,
                                 const char *,
                                 const struct pyr_kv_options *,
                                 struct pyr_kv **ret_kv,
                                 struct pyr_error *)
{
    *ret_kv = (void *)&table;
    return PYR_OK;
}

enum pyr_err fake_pyr_kv_close(struct pyr_kv *, struct pyr_error *)
{
    return PYR_OK;
}

enum pyr_err fake_pyr_kv_reader_open(struct pyr_kv *kv,
                                     struct pyr_kv_reader **ret_reader,
                                     struct pyr_error *)
{
    *ret_reader = (void *)kv;
    return PYR_OK;
}

void fake_pyr_kv_reader_close(struct pyr_kv_reader *)
{
}

enum pyr_err fake_pyr_kv_get_many(struct pyr_kv_reader *,
                                  const struct pyr_kv_key *keys,
                                  size_t count,
                                  struct pyr_kv_entry *ret_entries,
                                  struct pyr_error *)
{
    for (size_t index = 0; index < count; index++) {
        const struct fake_row *row =
            fake_table_find((struct bytes){keys[index].data, keys[index].bytes});
        ret_entries[index] = row ? entry_of(row) : (struct pyr_kv_entry){.value = nullptr};
    }
    return PYR_OK;
}

enum pyr_err fake_pyr_kv_scan(struct pyr_kv_reader *,
                              const struct pyr_kv_range *range,
                              struct pyr_error *)
{
    table.scan_prefix = (struct bytes){range->prefix.data, range->prefix.bytes};
    table.scan_index = seek_row(table.scan_prefix);
    return PYR_OK;
}

bool fake_pyr_kv_next(struct pyr_kv_reader *, struct pyr_kv_entry *ret_entry)
{
    const struct fake_row *row = fake_table_row(table.scan_index++);

    if (!row || !kv_has_prefix(row->key, table.scan_prefix)) {
        return false;
    }
    *ret_entry = entry_of(row);
    return true;
}

enum pyr_err fake_pyr_kv_scan_error(const struct pyr_kv_reader *, struct pyr_error *)
{
    return PYR_OK;
}

enum pyr_err fake_pyr_kv_write(struct pyr_kv *,
                               const struct pyr_kv_change *writes,
                               size_t count,
                               struct pyr_receipt *,
                               struct pyr_error *reterr)
{
    if (table.count + count > ROWS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the fake table is full");
    }
    for (size_t index = 0; index < count; index++) {
        apply_write(&writes[index]);
    }
    return PYR_OK;
}
