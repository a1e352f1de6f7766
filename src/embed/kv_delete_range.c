/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes a range of keys, in an embedded or a served table: scans the range, and deletes the keys
 * in chunks with ordinary writes. The log thus holds a tombstone for each key, and indexes,
 * watchers, transactions, compaction and older versions of the library need nothing special.
 */
#include "base/reserved.h"
#include "embed/kv.h"

/* A chunk ends with the key that reaches either limit. The number is part of the public API. */
enum { CHUNK_KEYS_MAX = 1000, CHUNK_BYTES_MAX = 1 << 16 };

/* Keys that the scan has returned, and that have yet to be deleted. */
struct chunk {
    size_t count;
    struct pyr_kv_change deletions[CHUNK_KEYS_MAX];
    struct pyr_kv_change selected[CHUNK_KEYS_MAX]; /* The deletions of one partition. */
    uint8_t keys[CHUNK_BYTES_MAX + KV_KEY_BYTES_MAX];
};

/* Fill the empty @chunk with the next keys of the scan, and return whether more may follow. */
static bool fill_chunk(struct chunk *chunk, struct pyr_kv_reader *reader)
{
    struct pyr_kv_entry entry;
    for (size_t bytes = 0; chunk->count < CHUNK_KEYS_MAX && bytes < CHUNK_BYTES_MAX;
         bytes += entry.key_bytes) {
        if (!pyr_kv_next(reader, &entry)) {
            return false;
        }
        ASSERT(entry.key_bytes <= KV_KEY_BYTES_MAX);
        memcpy(chunk->keys + bytes, entry.key, entry.key_bytes);
        chunk->deletions[chunk->count++] = (struct pyr_kv_change){.key = chunk->keys + bytes,
                                                                  .key_bytes = entry.key_bytes,
                                                                  .kind = PYR_KV_DELETE};
    }
    return true;
}

/* Move the deletions in the partition of the first key to chunk->selected, and return their
 * number. */
static size_t select_partition(struct chunk *chunk, const struct pyr_kv *kv)
{
    uint32_t wanted = pyr_kv_partition(kv, chunk->deletions[0].key, chunk->deletions[0].key_bytes);
    size_t selected = 0;
    for (size_t index = 0; index < chunk->count; index++) {
        const struct pyr_kv_change deletion = chunk->deletions[index];
        if (pyr_kv_partition(kv, deletion.key, deletion.key_bytes) == wanted) {
            chunk->selected[selected++] = deletion;
        } else {
            chunk->deletions[index - selected] = deletion;
        }
    }
    chunk->count -= selected;
    return selected;
}

/* Write @count @deletions, and add the number of keys that they delete to *@deleted. A full table
 * has space for only so many tombstones, and a cache or a topic limits the size of a write, so a
 * rejected write is retried in smaller parts. */
static enum pyr_err write_deletions(struct pyr_kv *kv,
                                    const struct pyr_kv_change *deletions,
                                    size_t count,
                                    uint64_t *deleted,
                                    struct pyr_error *reterr)
{
    size_t part = count;
    for (size_t done = 0; done < count;) {
        struct pyr_receipt receipt;
        part = MIN(part, count - done);
        enum pyr_err err = pyr_kv_write(kv, deletions + done, part, &receipt, reterr);
        if (err == PYR_OK) {
            *deleted += (uint64_t)(receipt.offset_end - receipt.offset);
            done += part;
        } else if ((err == PYR_ERR_TABLE_FULL || err == PYR_ERR_TOO_LARGE) && part > 1) {
            part /= 2;
        } else {
            return err;
        }
    }
    return PYR_OK;
}

static enum pyr_err delete_scanned(struct pyr_kv_reader *reader,
                                   struct chunk *chunk,
                                   uint64_t *deleted,
                                   struct pyr_error *reterr)
{
    chunk->count = 0;
    for (bool has_more = true; has_more;) {
        has_more = fill_chunk(chunk, reader);
        while (chunk->count > 0) {
            size_t count = select_partition(chunk, reader->kv);
            TRY(write_deletions(reader->kv, chunk->selected, count, deleted, reterr));
        }
    }
    return pyr_kv_scan_error(reader, reterr);
}

enum pyr_err pyr_kv_delete_range(struct pyr_kv *kv,
                                 const struct pyr_kv_range *range,
                                 uint64_t *ret_count,
                                 struct pyr_error *reterr)
{
    struct pyr_kv_range keys = range ? *range : (struct pyr_kv_range){.limit = 0};
    keys.is_keys_only = true;
    TRY(RESERVED_CHECK(&keys, reterr));
    if (keys.index) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot delete a range of index '%s'; scan it, and delete each key with "
                       "PYR_KV_IF_VERSION",
                       keys.index);
    }
    if (kv->served) {
        TRY(served_check_blocking(kv->served, "delete a range", reterr));
    }
    struct pyr_kv_reader *reader = nullptr;
    TRY(kv_reader_open_current(kv, &reader, reterr));
    uint64_t deleted = 0;
    struct chunk *chunk = io_alloc_raw(kv_io(kv), sizeof *chunk, alignof(struct chunk));
    enum pyr_err err =
        chunk ? pyr_kv_scan(reader, &keys, reterr)
              : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while deleting a range of keys");
    if (err == PYR_OK) {
        err = delete_scanned(reader, chunk, &deleted, reterr);
    }
    io_free(kv_io(kv), chunk);
    pyr_kv_reader_close(reader);
    if (err == PYR_OK && ret_count) {
        *ret_count = deleted;
    }
    return err;
}
