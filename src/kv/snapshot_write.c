/* SPDX-License-Identifier: Apache-2.0 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/full_io.h"
#include "kv/internal.h"
#include "kv/snapshot_format.h"

enum { SUFFIX_BYTES = 5 };

static const uint8_t magic[4] = {'P', 'T', 'A', 'B'};

void kv_saved_head_put(uint8_t *data, const struct kv_saved_head *head)
{
    ASSERT(head->place.offset <= head->place.offset_end);
    memset(data, 0, KV_SAVED_HEAD_BYTES);
    memcpy(data, magic, sizeof magic);
    put_le16(data + 4, 1);
    memcpy(data + 8, head->place.log.value, LOG_ID_BYTES);
    put_le64(data + 24, (uint64_t)head->place.offset_start);
    put_le64(data + 32, (uint64_t)head->place.offset);
    put_le64(data + 40, (uint64_t)head->place.offset_end);
    put_le32(data + 48, (uint32_t)head->place.epoch);
    put_le32(data + 52, head->place.crc);
    put_le64(data + 56, head->seed);
    put_le64(data + 64, head->entries);
    put_le64(data + 72, (uint64_t)head->bytes);
    put_le64(data + 80, head->checksum);
    put_le32(data + 92, checksum_crc32c(0, (struct bytes){data, 92}));
}

enum pyr_err kv_saver_open(struct kv_saver *saver,
                           const struct kv_table *table,
                           struct kv_seat *seat,
                           const char *path,
                           struct pyr_error *reterr)
{
    size_t bytes = strlen(path);
    *saver = (struct kv_saver){.io = table->io,
                               .table = table,
                               .seat = seat,
                               .bytes = KV_SAVED_HEAD_BYTES,
                               .offset = kv_table_shown(table)};
    if (bytes + SUFFIX_BYTES > sizeof saver->path_new) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "snapshot path '%s' is too long", path);
    }
    memcpy(saver->path, path, bytes + 1);
    memcpy(saver->path_new, path, bytes);
    memcpy(saver->path_new + bytes, ".new", SUFFIX_BYTES);
    saver->block.data = io_alloc_raw(table->io, KV_SAVED_BLOCK_BYTES, BLOCK_BYTES);
    if (!saver->block.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing a table snapshot");
    }
    saver->block.count = KV_SAVED_BLOCK_BYTES;
    saver->block_used = KV_SAVED_BLOCK_HEAD_BYTES;
    /* A temporary file left by a crash could be longer than the new one. */
    (void)!io_remove(table->io, saver->path_new);
    int error = io_open(table->io, saver->path_new, IO_OPEN_WRITE | IO_OPEN_CREATE, &saver->file);
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "create '%s'", saver->path_new);
}

/* -- Blocks -- */

/* Write the current block, unless it is empty. */
static enum pyr_err block_write(struct kv_saver *saver, struct pyr_error *reterr)
{
    ASSERT(saver->block_used >= KV_SAVED_BLOCK_HEAD_BYTES);
    if (saver->block_entries == 0) {
        return PYR_OK;
    }
    uint8_t *data = saver->block.data;
    put_le32(data + 8, (uint32_t)(saver->block_used - KV_SAVED_BLOCK_HEAD_BYTES));
    put_le32(data + 12, saver->block_entries);
    saver->checksum =
        checksum_hash64(saver->checksum, (struct bytes){data + 8, saver->block_used - 8});
    put_le64(data, saver->checksum);
    int error = io_write_whole(saver->io, saver->file, (struct bytes){data, saver->block_used},
                               saver->bytes, false);
    saver->bytes += (int64_t)saver->block_used;
    saver->entries += saver->block_entries;
    saver->block_used = KV_SAVED_BLOCK_HEAD_BYTES;
    saver->block_entries = 0;
    if (error == 0 && saver->bytes - saver->bytes_synced >= KV_SAVED_SYNC_BYTES) {
        /* Sync incrementally, so that one large fsync does not stall other I/O. */
        saver->bytes_synced = saver->bytes;
        error = io_sync(saver->io, saver->file);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "write '%s'", saver->path_new);
}

/* Make space for @bytes by writing the current block, and enlarge the buffer if the entry still
 * does not fit. */
static enum pyr_err block_reserve(struct kv_saver *saver, size_t bytes, struct pyr_error *reterr)
{
    ASSERT(bytes >= KV_SAVED_ENTRY_BYTES);
    if (saver->block_used + bytes <= saver->block.count) {
        return PYR_OK;
    }
    enum pyr_err err = block_write(saver, reterr);
    if (err != PYR_OK || saver->block_used + bytes <= saver->block.count) {
        return err;
    }
    size_t wanted = (size_t)align_up(saver->block_used + bytes, BLOCK_BYTES);
    uint8_t *data = io_alloc_raw(saver->io, wanted, BLOCK_BYTES);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing a table snapshot");
    }
    io_free(saver->io, saver->block.data);
    saver->block = (struct bytes_mut){.data = data, .count = wanted};
    return PYR_OK;
}

static enum pyr_err entry_put(struct kv_saver *saver,
                              const struct kv_entry *entry,
                              struct pyr_error *reterr)
{
    ASSERT(!entry->is_deleted);
    size_t both = (size_t)entry->key_bytes + entry->value_bytes;
    size_t end_bytes = entry->has_end ? sizeof(uint64_t) : 0;
    enum pyr_err err = block_reserve(saver, KV_SAVED_ENTRY_BYTES + end_bytes + both, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint8_t *data = saver->block.data + saver->block_used;
    put_le64(data, (uint64_t)kv_entry_version(entry));
    put_le32(data + 8, entry->value_bytes);
    put_le32(data + 12, entry->key_bytes | (entry->has_end ? KV_SAVED_HAS_END : 0));
    if (entry->has_end) {
        put_le64(data + KV_SAVED_ENTRY_BYTES, (uint64_t)kv_entry_end_ms(entry));
    }
    memcpy(data + KV_SAVED_ENTRY_BYTES + end_bytes, entry->data, both);
    saver->block_used += KV_SAVED_ENTRY_BYTES + end_bytes + both;
    saver->block_entries++;
    return PYR_OK;
}

/* -- Iteration -- */

/* Return the next entries in key order; the counterpart of kv_index_walk for ordered tables. */
static size_t walk_in_order(struct kv_saver *saver, struct kv_entry **ret_entries)
{
    ASSERT(saver->table->is_ordered);
    const struct kv_order *order = &saver->table->order;
    size_t count = 0;
    while (count < KV_WALK_MAX && !saver->walk.is_over) {
        if (saver->has_begun) {
            kv_order_step(order, &saver->cursor, false);
        } else {
            kv_order_seek(order, (struct bytes){NULL, 0}, KV_SIDE_AT_OR_AFTER, &saver->cursor);
        }
        saver->has_begun = true;
        saver->walk.is_over = !saver->cursor.entry;
        if (saver->cursor.entry) {
            ret_entries[count++] = bytes_unconst(saver->cursor.entry);
        }
    }
    return count;
}

/* Return the version of @entry's key that belongs in the snapshot. Returns NULL if the key is
 * deleted, or has only versions that the log replay will supply (KV-14). */
static const struct kv_entry *older_than(const struct kv_saver *saver, const struct kv_entry *entry)
{
    while (entry && kv_entry_version(entry) >= saver->offset && !MUTANT(kv_saves_what_is_new)) {
        entry = kv_entry_before(entry);
    }
    return entry && !entry->is_deleted ? entry : NULL;
}

enum pyr_err kv_saver_step(struct kv_saver *saver, bool *ret_is_over, struct pyr_error *reterr)
{
    ASSERT(saver->file);
    struct kv_entry *entries[KV_WALK_MAX];
    const struct kv_table *table = saver->table;
    int64_t before = saver->bytes;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && saver->bytes == before && !saver->walk.is_over) {
        uint64_t epoch = kv_epochs_look(&table->epochs, saver->seat);
        size_t count = table->is_ordered ? walk_in_order(saver, entries)
                                         : kv_index_walk(&table->index, &saver->walk, entries);
        kv_epochs_hold(saver->seat, epoch);
        for (size_t index = 0; index < count; index++) {
            __builtin_prefetch(entries[index]);
        }
        for (size_t index = 0; index < count && err == PYR_OK; index++) {
            const struct kv_entry *entry = older_than(saver, entries[index]);
            err = entry ? entry_put(saver, entry, reterr) : PYR_OK;
        }
    }
    if (err == PYR_OK && saver->walk.is_over) {
        kv_epochs_rest(saver->seat);
        err = block_write(saver, reterr);
    }
    *ret_is_over = saver->walk.is_over;
    return err;
}

/* -- Finishing -- */

/* Sync the directory that contains @path, to make the rename durable. */
static int sync_folder_of(struct io *io, const char *path)
{
    char folder[PATH_BYTES_MAX];
    const char *slash = strrchr(path, '/');
    ASSERT(slash);
    size_t bytes = (size_t)(slash - path);
    memcpy(folder, path, bytes);
    folder[bytes] = '\0';
    return io_sync_folder(io, folder);
}

enum pyr_err kv_saver_end(struct kv_saver *saver,
                          const struct kv_saved_place *place,
                          struct pyr_error *reterr)
{
    ASSERT(saver->walk.is_over);
    ASSERT(place->offset == saver->offset);
    ASSERT(place->offset_end >= saver->offset);

    uint8_t data[KV_SAVED_HEAD_BYTES];
    const struct kv_saved_head head = {.place = *place,
                                       .seed = saver->table->seed,
                                       .entries = saver->entries,
                                       .bytes = saver->bytes,
                                       .checksum = saver->checksum};
    kv_saved_head_put(data, &head);
    int error = io_write_whole(saver->io, saver->file, (struct bytes){data, sizeof data}, 0, false);
    if (error == 0 && !MUTANT(kv_renames_unsynced)) {
        error = io_sync(saver->io, saver->file);
    }
    io_close(saver->io, saver->file);
    saver->file = NULL;
    if (error == 0) {
        error = io_rename(saver->io, saver->path_new, saver->path);
    }
    if (error == 0) {
        saver->path_new[0] = '\0'; /* The temporary file no longer exists. */
        error = sync_folder_of(saver->io, saver->path);
    }
    return error == 0 ? PYR_OK
                      : err_set_errno(reterr, error, "write table snapshot '%s'", saver->path);
}

void kv_saver_close(struct kv_saver *saver)
{
    ASSERT(saver->io);
    kv_epochs_rest(saver->seat);
    io_free(saver->io, saver->block.data);
    io_close(saver->io, saver->file);
    if (saver->path_new[0] != '\0') {
        /* If this fails, the next open removes the file. */
        (void)!io_remove(saver->io, saver->path_new);
    }
    *saver = (struct kv_saver){0};
}
