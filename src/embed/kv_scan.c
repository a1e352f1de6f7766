/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Range scans of an embedded table. A key scan takes no lock. An index scan takes the table lock at
 * its start and end, to register with the index.
 */
#include "embed/kv.h"

enum pyr_err pyr_kv_scan(struct pyr_kv_reader *reader,
                         const struct pyr_kv_range *range,
                         struct pyr_error *reterr)
{
    static const struct pyr_kv_range all = {.is_backward = false};

    range = range ? range : &all;
    struct pyr_kv *kv = reader->kv;
    reader->scan_error.code = PYR_OK;
    bool needs_lock = range->index || reader->scan.index;
    if (needs_lock) {
        kv_lock(kv);
    }
    enum pyr_err err = kv_scan_begin(&reader->scan, &kv->engine, reader->scan_slot, range, reterr);
    if (needs_lock) {
        kv_unlock(kv);
    }
    return err;
}

/* Export @entry, and return false if its key was deleted before its value could be read. */
static bool export_entry(struct pyr_kv_reader *reader,
                         const struct kv_entry *entry,
                         struct pyr_kv_entry *ret_entry)
{
    kv_entry_export(entry, ret_entry);
    if (!entry->is_on_disk) {
        return true;
    }
    kv_loaded_free(reader->kv, &reader->scan_loaded);
    return kv_load_value(reader->kv, reader->scan_slot, &reader->scan_loaded, ret_entry,
                         &reader->scan_error) != PYR_OK ||
           ret_entry->value;
}

bool pyr_kv_next(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry)
{
    const struct kv_entry *entry = kv_scan_next(&reader->scan);
    while (entry && ret_entry && !export_entry(reader, entry, ret_entry)) {
        entry = kv_scan_next(&reader->scan);
    }
    if (!entry || reader->scan_error.code != PYR_OK) {
        kv_reader_end_scan(reader);
        kv_table_release(reader->scan_slot);
        return false;
    }
    return true;
}

struct pyr_kv_key pyr_kv_scan_position(const struct pyr_kv_reader *reader)
{
    struct bytes position = kv_scan_position(&reader->scan);
    return (struct pyr_kv_key){position.data, position.count};
}

void kv_reader_end_scan(struct pyr_kv_reader *reader)
{
    kv_loaded_free(reader->kv, &reader->scan_loaded);
    bool needs_lock = reader->scan.index;
    if (needs_lock) {
        kv_lock(reader->kv);
    }
    kv_scan_end(&reader->scan);
    if (needs_lock) {
        kv_unlock(reader->kv);
    }
}
