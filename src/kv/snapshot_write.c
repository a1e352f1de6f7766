/* SPDX-License-Identifier: Apache-2.0 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "kv/internal.h"
#include "kv/snapshot_format.h"

static const uint8_t magic[4] = {'P', 'T', 'A', 'B'};

void kv_snapshot_header_encode(uint8_t *data, const struct kv_snapshot_header *header)
{
    ASSERT(header->position.offset <= header->position.offset_end);
    memset(data, 0, KV_SNAPSHOT_HEADER_BYTES);
    memcpy(data, magic, sizeof magic);
    put_le16(data + 4, 1);
    memcpy(data + 8, header->position.log.value, LOG_ID_BYTES);
    put_le64(data + 24, (uint64_t)header->position.offset_start);
    put_le64(data + 32, (uint64_t)header->position.offset);
    put_le64(data + 40, (uint64_t)header->position.offset_end);
    put_le32(data + 48, (uint32_t)header->position.epoch);
    put_le32(data + 52, header->position.crc);
    put_le64(data + 56, header->seed);
    put_le64(data + 64, header->entries);
    put_le64(data + 72, (uint64_t)header->bytes);
    put_le64(data + 80, header->checksum);
    put_le32(data + 88, header->fields);
    put_le32(data + 92, checksum_crc32c(0, (struct bytes){data, 92}));
}

enum pyr_err kv_snapshot_writer_open(struct kv_snapshot_writer *writer,
                                     const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    *writer = (struct kv_snapshot_writer){.io = table->io,
                                          .table = table,
                                          .slot = slot,
                                          .block_bytes = KV_SAVED_BLOCK_BYTES,
                                          .block_used = KV_SNAPSHOT_BLOCK_HEADER_BYTES,
                                          .header.seed = table->seed,
                                          .bytes = KV_SNAPSHOT_HEADER_BYTES,
                                          .offset = kv_table_visible_end(table)};
    size_t bytes = strlen(path);
    if (bytes + sizeof ".new" > sizeof writer->temp_path) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "snapshot path '%s' is too long", path);
    }
    memcpy(writer->path, path, bytes + 1);
    memcpy(writer->temp_path, path, bytes);
    memcpy(writer->temp_path + bytes, ".new", sizeof ".new");
    writer->last_key = io_alloc_raw(table->io, KV_KEY_BYTES_MAX, 1);
    return writer->last_key
               ? PYR_OK
               : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing a table snapshot");
}

/* -- Blocks -- */

enum pyr_err kv_snapshot_writer_flush(struct kv_snapshot_writer *writer, struct pyr_error *reterr)
{
    if (!writer->file) {
        /* Remove any temporary file left by a crash, since opening it would not truncate it. */
        IGNORE_ERROR(io_remove(writer->io, writer->temp_path), "if the file stays, the open fails");
        int error = io_open(writer->io, writer->temp_path,
                            IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE, &writer->file);
        TRY(err_check_errno(reterr, error, "create '%s'", writer->temp_path));
    }
    if (writer->block_entries == 0) {
        return PYR_OK;
    }
    uint8_t *data = writer->block.data;
    put_le32(data + 8, (uint32_t)(writer->block_used - KV_SNAPSHOT_BLOCK_HEADER_BYTES));
    put_le32(data + 12, writer->block_entries);
    writer->header.checksum =
        checksum_hash64(writer->header.checksum, (struct bytes){data + 8, writer->block_used - 8});
    put_le64(data, writer->header.checksum);
    int error = io_write_whole(writer->io, writer->file, (struct bytes){data, writer->block_used},
                               writer->bytes, false);
    writer->bytes += (int64_t)writer->block_used;
    writer->header.entries += writer->block_entries;
    writer->block_used = KV_SNAPSHOT_BLOCK_HEADER_BYTES;
    writer->block_entries = 0;
    if (error == 0 && writer->bytes - writer->bytes_synced >= KV_SAVED_SYNC_BYTES) {
        /* Sync incrementally, so that one large fsync does not stall other I/O. */
        writer->bytes_synced = writer->bytes;
        error = io_sync(writer->io, writer->file);
    }
    return err_check_errno(reterr, error, "write '%s'", writer->temp_path);
}

/* Enlarge the block's buffer, if needed, so that @bytes more fit. */
static enum pyr_err block_reserve(struct kv_snapshot_writer *writer,
                                  size_t bytes,
                                  struct pyr_error *reterr)
{
    if (writer->block.data && writer->block_used + bytes <= writer->block.count) {
        return PYR_OK;
    }
    size_t wanted = (size_t)align_up(writer->block_used + bytes + writer->block_bytes, BLOCK_BYTES);
    uint8_t *data = io_alloc_raw(writer->io, wanted, BLOCK_BYTES);
    if (!data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing a table snapshot");
    }
    if (writer->block.data) {
        memcpy(data, writer->block.data, writer->block_used);
    }
    io_free(writer->io, writer->block.data);
    writer->block = (struct bytes_mut){.data = data, .count = wanted};
    return PYR_OK;
}

/* Add the version of @entry's key that belongs in the snapshot. There is none if the key is
 * deleted, or has only versions that the log replay will supply (KV-14). */
static enum pyr_err entry_put(struct kv_snapshot_writer *writer,
                              const struct kv_entry *entry,
                              struct pyr_error *reterr)
{
    while (entry && kv_entry_offset(entry) >= writer->offset && !MUTANT(kv_saves_what_is_new)) {
        entry = kv_entry_previous(entry);
    }
    if (!entry || entry->is_deleted) {
        return PYR_OK;
    }
    size_t both = (size_t)entry->key_bytes + entry->value_bytes;
    size_t end_bytes = entry->has_expiry ? sizeof(uint64_t) : 0;
    TRY(block_reserve(writer, KV_SNAPSHOT_ENTRY_BYTES + end_bytes + both, reterr));
    uint8_t *data = writer->block.data + writer->block_used;
    put_le64(data, (uint64_t)kv_entry_offset(entry));
    put_le32(data + 8, entry->value_bytes);
    uint32_t flags = (entry->has_expiry ? KV_SNAPSHOT_HAS_EXPIRY : 0) |
                     (entry->is_on_disk ? KV_SNAPSHOT_IS_ON_DISK : 0);
    uint32_t frequency = kv_values_frequency(writer->table, entry);
    put_le32(data + 12, entry->key_bytes | frequency << KV_SNAPSHOT_FREQUENCY_SHIFT | flags);
    if (entry->is_on_disk && writer->header.fields == 0) {
        writer->header.fields = kv_values_fingerprint(writer->table);
    }
    if (entry->has_expiry) {
        put_le64(data + KV_SNAPSHOT_ENTRY_BYTES, (uint64_t)kv_entry_expiry_ms(entry));
    }
    memcpy(data + KV_SNAPSHOT_ENTRY_BYTES + end_bytes, entry->data, both);
    writer->block_used += KV_SNAPSHOT_ENTRY_BYTES + end_bytes + both;
    writer->block_entries++;
    return PYR_OK;
}

/* -- Iteration -- */

static enum pyr_err fill_in_key_order(struct kv_snapshot_writer *writer, struct pyr_error *reterr)
{
    const struct kv_order *order = &writer->table->order;
    struct kv_cursor cursor;
    kv_order_seek(order, (struct bytes){writer->last_key, writer->last_key_bytes},
                  writer->has_started ? KV_SEEK_AFTER : KV_SEEK_AT_OR_AFTER, &cursor);
    writer->has_started = true;
    /* A block also ends after many keys that add nothing to it, which bounds the time. */
    for (size_t visited = 1; cursor.entry; visited++, kv_order_step(order, &cursor, false)) {
        TRY(entry_put(writer, cursor.entry, reterr));
        if (writer->block_used >= writer->block_bytes ||
            visited >= writer->block_bytes / KV_SNAPSHOT_ENTRY_BYTES) {
            writer->last_key_bytes = cursor.entry->key_bytes;
            memcpy(writer->last_key, cursor.entry->data, writer->last_key_bytes);
            return PYR_OK;
        }
    }
    writer->iter.is_done = true;
    return PYR_OK;
}

static enum pyr_err fill_in_hash_order(struct kv_snapshot_writer *writer, struct pyr_error *reterr)
{
    struct kv_entry *entries[KV_ITER_STEP_MAX];
    while (writer->block_used < writer->block_bytes && !writer->iter.is_done) {
        size_t count = kv_index_iter_next(&writer->table->index, &writer->iter, entries);
        for (size_t index = 0; index < count; index++) {
            __builtin_prefetch(entries[index]);
        }
        for (size_t index = 0; index < count; index++) {
            TRY(entry_put(writer, entries[index], reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err kv_snapshot_writer_fill(struct kv_snapshot_writer *writer,
                                     bool *ret_is_done,
                                     struct pyr_error *reterr)
{
    (void)kv_epochs_read_begin(&writer->table->epochs, writer->slot);
    enum pyr_err err;
    if (writer->table->is_ordered) {
        err = fill_in_key_order(writer, reterr);
    } else {
        err = fill_in_hash_order(writer, reterr);
    }
    /* The table must be able to reuse memory while the block is being written. */
    kv_epochs_set_idle(writer->slot);
    *ret_is_done = writer->iter.is_done;
    return err;
}

enum pyr_err kv_snapshot_writer_step(struct kv_snapshot_writer *writer,
                                     bool *ret_is_done,
                                     struct pyr_error *reterr)
{
    TRY(kv_snapshot_writer_fill(writer, ret_is_done, reterr));
    return kv_snapshot_writer_flush(writer, reterr);
}

/* -- Finishing -- */

enum pyr_err kv_snapshot_writer_finish(struct kv_snapshot_writer *writer,
                                       const struct kv_snapshot_position *position,
                                       struct pyr_error *reterr)
{
    ASSERT(writer->iter.is_done);
    ASSERT(position->offset == writer->offset);
    ASSERT(position->offset_end >= writer->offset);

    uint8_t data[KV_SNAPSHOT_HEADER_BYTES];
    writer->header.position = *position;
    writer->header.bytes = writer->bytes;
    kv_snapshot_header_encode(data, &writer->header);
    int error =
        io_write_whole(writer->io, writer->file, (struct bytes){data, sizeof data}, 0, false);
    if (error == 0 && !MUTANT(kv_renames_unsynced)) {
        error = io_sync(writer->io, writer->file);
    }
    io_close(writer->io, writer->file);
    writer->file = nullptr;
    TRY(err_check_errno(reterr, error, "write table snapshot '%s'", writer->path));
    error = io_rename(writer->io, writer->temp_path, writer->path);
    TRY(err_check_errno(reterr, error, "rename '%s'", writer->temp_path));
    writer->temp_path[0] = '\0'; /* The temporary file no longer exists. */
    return io_dir_sync_parent(writer->io, writer->path, reterr);
}

void kv_snapshot_writer_close(struct kv_snapshot_writer *writer)
{
    io_free(writer->io, writer->last_key);
    io_free(writer->io, writer->block.data);
    io_close(writer->io, writer->file);
    if (writer->temp_path[0] != '\0') {
        IGNORE_ERROR(io_remove(writer->io, writer->temp_path),
                     "the next snapshot removes the file");
    }
    *writer = (struct kv_snapshot_writer){0};
}
