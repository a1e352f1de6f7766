/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hides incomplete transactions in the objects that `pyralog cluster attach` takes over.
 *
 * The key of a copied object or index page has three parts (record/tier_mark.h). The generation is
 * this cluster's, so the lost cluster never deletes the copy. The epoch is 0, which no leader has.
 * The serial number is a checksum of what the copy changes, so that a repeated command never writes
 * different contents under the same key.
 */
#include <stdlib.h>

#include "admin/attach/scan.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "objstore/objstore.h"

static int compare_aborted_rows(const void *left, const void *right)
{
    for (size_t at = 0; at < TIER_ABORTED_BYTES; at += sizeof(int64_t)) {
        int64_t one = (int64_t)get_le64((const uint8_t *)left + at);
        int64_t other = (int64_t)get_le64((const uint8_t *)right + at);
        if (one != other) {
            return one < other ? -1 : 1;
        }
    }
    return 0;
}

/* Return the encoded list of aborted transactions of @object, extended by the transactions that
 * must be hidden. The caller must free the result. */
static struct bytes_mut list_aborted(const struct attach_scan *scan,
                                     const struct saved_partition *partition,
                                     const struct saved_step *object)
{
    const struct bytes old = object->index.tail;
    struct bytes_mut rows = {malloc(old.count + (partition->txn_count * TIER_ABORTED_BYTES)),
                             old.count};
    ASSERT(rows.data);

    memcpy(rows.data, old.data, old.count);
    for (size_t index = 0; index < partition->txn_count; index++) {
        const struct saved_txn *txn = &partition->txns[index];
        const struct offset_pair first = txn->marker.first;
        if (first.record.value >= object->entry.end ||
            txn->last.record.value < object->entry.first || !attach_scan_hides(scan, txn)) {
            continue;
        }
        const int64_t fields[] = {txn->marker.producer_id, first.record.value, first.raw,
                                  txn->last.raw};
        for (size_t field = 0; field < COUNT_OF(fields); field++, rows.count += sizeof(int64_t)) {
            put_le64(rows.data + rows.count, (uint64_t)fields[field]);
        }
    }
    qsort(rows.data, rows.count / TIER_ABORTED_BYTES, TIER_ABORTED_BYTES, compare_aborted_rows);
    return rows;
}

/* Upload a copy of the object or index page @step, with a key that has @stamp. The copy's index
 * holds @entries and @tail. Update step->entry to refer to the copy. */
static enum pyr_err store_copy(const struct attach_scan *scan,
                               struct saved_step *step,
                               struct tier_stamp stamp,
                               const struct tier_entry *entries,
                               struct bytes tail,
                               struct pyr_error *reterr)
{
    struct tier_index index = step->index;
    size_t position = step->entry.position;
    size_t index_bytes = tier_index_bytes(index.count, tail.count);
    struct object_request put = {.verb = OBJECT_PUT,
                                 .is_exclusive = true,
                                 .data = {malloc(position + index_bytes), position + index_bytes}};
    ASSERT(put.data.data);

    index.tail = tail;
    memcpy(put.data.data, step->data.data, position);
    tier_index_encode(&index, entries, (struct bytes_mut){put.data.data + position, index_bytes});
    step->entry = tier_entry_parent(entries, index.count, stamp, (uint32_t)position,
                                    (struct bytes){put.data.data + position, index_bytes});
    tier_key_data(put.key, &index.log, step->entry.key_end, stamp);
    enum pyr_err err = object_store_call(scan->store, &put, reterr);
    free(put.data.data);
    return err == PYR_ERR_EXISTS ? PYR_OK : err;
}

static enum pyr_err copy_object(const struct attach_scan *scan,
                                const struct saved_partition *partition,
                                struct saved_step *object,
                                struct pyr_error *reterr)
{
    const struct bytes_mut rows = list_aborted(scan, partition, object);
    const struct bytes tail = {rows.data, rows.count};
    const struct tier_stamp stamp = {.generation = scan->generation,
                                     .serial = checksum_crc32c(object->entry.crc, tail)};
    struct tier_entry *blocks = saved_index_entries(&object->index);

    for (uint32_t number = 0; number < object->index.count; number++) {
        blocks[number].stamp = stamp;
    }
    enum pyr_err err = store_copy(scan, object, stamp, blocks, tail, reterr);
    free(blocks);
    free(rows.data);
    return err;
}

/* Return the entries of @index, with @child in place of the entry that ends at the same offset. The
 * caller must free the result. */
static struct tier_entry *replace_child(const struct tier_index *index,
                                        const struct tier_entry *child)
{
    struct tier_entry *entries = saved_index_entries(index);

    for (uint32_t number = 0; number < index->count; number++) {
        if (entries[number].end == child->end) {
            entries[number] = *child;
        }
    }
    return entries;
}

/* Upload modified copies of the object at the end of @path and of the index pages above it, and
 * make the manifest of @partition refer to them. */
static enum pyr_err copy_path(const struct attach_scan *scan,
                              struct saved_partition *partition,
                              struct saved_path *path,
                              struct pyr_error *reterr)
{
    TRY(copy_object(scan, partition, &path->steps[path->depth - 1], reterr));
    for (uint32_t depth = path->depth - 1; depth > 0; depth--) {
        struct saved_step *page = &path->steps[depth - 1];
        const struct tier_entry *child = &path->steps[depth].entry;
        uint8_t change[sizeof child->crc];
        put_le32(change, child->crc);
        const struct tier_stamp stamp = {
            .generation = scan->generation,
            .serial = checksum_crc32c(page->entry.crc, (struct bytes){change, sizeof change})};
        struct tier_entry *entries = replace_child(&page->index, child);
        enum pyr_err err = store_copy(scan, page, stamp, entries, page->index.tail, reterr);
        free(entries);
        TRY(err);
    }
    struct tier_entry *entries = replace_child(&partition->manifest, &path->steps[0].entry);
    saved_partition_set_manifest(partition, &partition->manifest, entries);
    free(entries);
    return PYR_OK;
}

/* Return the first offset at or after @from that belongs to an incompletely uploaded transaction,
 * which must be hidden from consumers. Return INT64_MAX if there is none. */
static int64_t find_hidden_offset(const struct attach_scan *scan,
                                  const struct saved_partition *partition,
                                  int64_t from)
{
    int64_t offset = INT64_MAX;

    for (size_t index = 0; index < partition->txn_count; index++) {
        const struct saved_txn *txn = &partition->txns[index];
        int64_t first = MAX(txn->marker.first.record.value, from);
        if (first < offset && first < txn->last.record.value && attach_scan_hides(scan, txn)) {
            offset = first;
        }
    }
    return offset;
}

enum pyr_err attach_hide(const struct attach_scan *scan,
                         struct saved_partition *partition,
                         struct pyr_error *reterr)
{
    int64_t offset = find_hidden_offset(scan, partition, partition->manifest.start);

    while (offset < INT64_MAX) {
        struct saved_path path = {0};
        enum pyr_err err = saved_path_load(scan, partition, (struct tier_query){.from = offset},
                                           true, &path, reterr);
        offset = INT64_MAX;
        if (err == PYR_OK && path.depth > 0) {
            offset = find_hidden_offset(scan, partition, path.steps[path.depth - 1].entry.end);
            err = copy_path(scan, partition, &path, reterr);
        }
        saved_path_release(&path);
        TRY(err);
    }
    return PYR_OK;
}
