/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Range scans, by key or by secondary index.
 */
#include "embed/kv.h"

static const struct pyr_kv_range all_keys = {.is_backward = false};

enum pyr_err pyr_kv_scan(struct pyr_kv_reader *reader,
                         const struct pyr_kv_range *range,
                         struct pyr_error *reterr)
{
    range = range ? range : &all_keys;
    reader->scan_left = range->limit > 0 ? range->limit : UINT64_MAX;
    reader->is_keys_only = range->is_keys_only;
    reader->scan_error.code = PYR_OK;
    if (reader->served) {
        return served_scan(reader->served, range, reterr);
    }
    return kv_scan_begin(&reader->scan, &reader->kv->engine, reader->scan_slot, range, reterr);
}

/* Export @entry, and return false if its key was deleted before its value could be read. */
static bool export_entry(struct pyr_kv_reader *reader,
                         const struct kv_entry *entry,
                         struct pyr_kv_entry *ret_entry)
{
    kv_entry_export(entry, ret_entry);
    ret_entry->value_bytes = reader->is_keys_only ? 0 : ret_entry->value_bytes;
    if (!entry->is_on_disk || reader->is_keys_only) {
        return true;
    }
    kv_loaded_free(reader->kv, &reader->scan_loaded);
    return kv_load_value(reader, reader->scan_slot, &reader->scan_loaded, ret_entry,
                         &reader->scan_error) != PYR_OK ||
           ret_entry->value;
}

static bool next_served(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry)
{
    if (kv_is_waiting(reader->kv, reader->scan_error.code)) {
        reader->scan_error.code = PYR_OK;
    }
    const struct wire_table_entry *row =
        reader->scan_left > 0 ? served_next(reader->served, &reader->scan_error) : nullptr;
    if (kv_is_waiting(reader->kv, reader->scan_error.code)) {
        return false;
    }
    if (!row) {
        served_scan_end(reader->served);
        return false;
    }
    if (ret_entry) {
        *ret_entry = served_entry(row);
    }
    reader->scan_left--;
    return true;
}

bool pyr_kv_next(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry)
{
    if (reader->served) {
        return next_served(reader, ret_entry);
    }
    const struct kv_entry *entry = reader->scan_left > 0 ? kv_scan_next(&reader->scan) : nullptr;
    while (entry && ret_entry && !export_entry(reader, entry, ret_entry)) {
        entry = kv_scan_next(&reader->scan);
    }
    if (!entry || reader->scan_error.code != PYR_OK) {
        kv_reader_end_scan(reader);
        kv_table_release(reader->scan_slot);
        return false;
    }
    reader->scan_left--;
    return true;
}

enum pyr_err pyr_kv_scan_error(const struct pyr_kv_reader *reader, struct pyr_error *reterr)
{
    const struct pyr_error *error = &reader->scan_error;
    return error->code == PYR_OK ? PYR_OK : err_set(reterr, error->code, "%s", error->message);
}

enum pyr_err pyr_kv_estimate(struct pyr_kv_reader *reader,
                             const struct pyr_kv_range *range,
                             uint64_t *ret_count,
                             struct pyr_error *reterr)
{
    if (reader->served) {
        return served_estimate(reader->served, range ? range : &all_keys, ret_count, reterr);
    }
    TRY(pyr_kv_scan(reader, range, reterr));
    *ret_count = kv_scan_estimate(&reader->scan);
    kv_reader_end_scan(reader);
    kv_table_release(reader->scan_slot);
    return PYR_OK;
}

struct pyr_kv_key pyr_kv_scan_position(const struct pyr_kv_reader *reader)
{
    struct bytes position =
        reader->served ? served_scan_position(reader->served) : kv_scan_position(&reader->scan);
    return (struct pyr_kv_key){position.data, position.count};
}

void kv_reader_end_scan(struct pyr_kv_reader *reader)
{
    kv_loaded_free(reader->kv, &reader->scan_loaded);
    kv_scan_end(&reader->scan);
}
