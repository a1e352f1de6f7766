/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a table snapshot. The file is treated as untrusted input.
 */
#include <inttypes.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "io/full_io.h"
#include "kv/hash.h"
#include "kv/internal.h"
#include "kv/snapshot_format.h"

static const uint8_t magic[4] = {'P', 'T', 'A', 'B'};

/* -- Decoding -- */

enum pyr_err kv_saved_head_get(const uint8_t *data, struct kv_saved_head *ret_head)
{
    if (memcmp(data, magic, sizeof magic) != 0) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le16(data + 4) > 1) {
        return PYR_ERR_VERSION;
    }
    struct kv_saved_head head = {.place = {.offset_start = (int64_t)get_le64(data + 24),
                                           .offset = (int64_t)get_le64(data + 32),
                                           .offset_end = (int64_t)get_le64(data + 40),
                                           .epoch = (int32_t)get_le32(data + 48),
                                           .crc = get_le32(data + 52)},
                                 .seed = get_le64(data + 56),
                                 .entries = get_le64(data + 64),
                                 .bytes = (int64_t)get_le64(data + 72),
                                 .checksum = get_le64(data + 80)};
    memcpy(head.place.log.value, data + 8, LOG_ID_BYTES);
    bool is_sound = get_le32(data + 92) == checksum_crc32c(0, (struct bytes){data, 92}) &&
                    get_le16(data + 4) == 1 && get_le16(data + 6) == 0 &&
                    get_le32(data + 88) == 0 && head.place.offset_start >= 0 &&
                    head.place.offset >= head.place.offset_start &&
                    head.place.offset_end >= head.place.offset && head.bytes >= KV_SAVED_HEAD_BYTES;
    if (!is_sound) {
        return PYR_ERR_CORRUPT;
    }
    *ret_head = head;
    return PYR_OK;
}

/* A decoded entry and the hash of its key. */
struct row {
    struct kv_change change;
    int64_t version;
    uint64_t hash;
};

/* Decode one entry and advance *@data past it. */
static bool row_get(struct bytes *data, int64_t offset, struct row *ret_row)
{
    if (data->count < KV_SAVED_ENTRY_BYTES) {
        return false;
    }
    uint32_t word = get_le32(data->data + 12);
    size_t key_bytes = word & ~KV_SAVED_HAS_END;
    size_t value_bytes = get_le32(data->data + 8);
    size_t key_at = KV_SAVED_ENTRY_BYTES + ((word & KV_SAVED_HAS_END) ? sizeof(uint64_t) : 0);
    ret_row->version = (int64_t)get_le64(data->data);
    if (key_bytes > KV_KEY_BYTES_MAX || value_bytes > (size_t)BATCH_BYTES_MAX ||
        key_at + key_bytes + value_bytes > data->count || ret_row->version < 0 ||
        ret_row->version >= offset) {
        return false;
    }
    ret_row->change = (struct kv_change){.key = {data->data + key_at, key_bytes},
                                         .value = {data->data + key_at + key_bytes, value_bytes}};
    if (word & KV_SAVED_HAS_END) {
        ret_row->change.end_ms = (int64_t)get_le64(data->data + KV_SAVED_ENTRY_BYTES);
    }
    size_t whole = key_at + key_bytes + value_bytes;
    *data = (struct bytes){data->data + whole, data->count - whole};
    return true;
}

/* Decode the next @count entries, and prefetch their hash buckets. */
static bool group_get(const struct kv_table *table,
                      struct bytes *data,
                      uint32_t count,
                      int64_t offset,
                      struct row *ret_rows)
{
    ASSERT(count <= KV_GROUP);
    for (uint32_t index = 0; index < count; index++) {
        if (!row_get(data, offset, &ret_rows[index])) {
            return false;
        }
        ret_rows[index].hash = kv_hash(table->seed, ret_rows[index].change.key);
        kv_index_prefetch(&table->index, ret_rows[index].hash);
    }
    return true;
}

enum pyr_err kv_saved_take(struct kv_table *table,
                           struct bytes data,
                           uint32_t count,
                           int64_t offset)
{
    ASSERT(offset >= 0);
    enum pyr_err err = PYR_OK;
    struct row rows[KV_GROUP];
    for (uint32_t done = 0; done < count && err == PYR_OK; done += KV_GROUP) {
        uint32_t group = count - done < KV_GROUP ? count - done : KV_GROUP;
        err = group_get(table, &data, group, offset, rows) ? PYR_OK : PYR_ERR_CORRUPT;
        for (uint32_t index = 0; index < group && err == PYR_OK; index++) {
            const struct row *row = &rows[index];
            err = kv_table_restore(table, row->hash, &row->change, row->version);
        }
    }
    return err == PYR_OK && data.count > 0 ? PYR_ERR_CORRUPT : err;
}

/* -- File I/O -- */

enum pyr_err kv_loader_open(struct kv_loader *loader,
                            struct io *io,
                            const char *path,
                            struct pyr_error *reterr)
{
    *loader = (struct kv_loader){.io = io};
    int error = io_open(io, path, IO_OPEN_READ, &loader->file);
    if (error != 0) {
        return err_set_errno(reterr, error, "open '%s'", path);
    }
    uint8_t data[KV_SAVED_HEAD_BYTES];
    size_t count = 0;
    int64_t bytes = 0;
    error = io_read_whole(io, loader->file, (struct bytes_mut){data, sizeof data}, 0, &count);
    error = error == 0 ? io_bytes(io, loader->file, &bytes) : error;
    enum pyr_err err =
        error == 0 ? PYR_ERR_CORRUPT : err_set_errno(reterr, error, "read '%s'", path);
    if (error == 0 && count == sizeof data) {
        err = kv_saved_head_get(data, &loader->head);
    }
    if (err == PYR_OK && loader->head.bytes != bytes) {
        err = PYR_ERR_CORRUPT;
    }
    if (err != PYR_OK) {
        kv_loader_close(loader);
        return error == 0
                   ? err_set(
                         reterr, err,
                         "'%s' is not a valid table snapshot, or has an unsupported format version",
                         path)
                   : err;
    }
    return PYR_OK;
}

/* Read the block at @position into *@buffer, growing the buffer if needed. Verifies that its
 * checksum chains from *@checksum, and then updates *@checksum. */
static enum pyr_err block_read(const struct kv_loader *loader,
                               int64_t position,
                               uint64_t *checksum,
                               struct bytes_mut *buffer,
                               struct bytes *ret_block)
{
    uint8_t head[KV_SAVED_BLOCK_HEAD_BYTES];
    size_t count = 0;
    int error = io_read_whole(loader->io, loader->file, (struct bytes_mut){head, sizeof head},
                              position, &count);
    if (error != 0 || count < sizeof head) {
        return error != 0 ? PYR_ERR_IO : PYR_ERR_CORRUPT;
    }
    size_t bytes = (size_t)get_le32(head + 8) + 8;
    if ((int64_t)bytes > loader->head.bytes - position - 8) {
        return PYR_ERR_CORRUPT; /* Never allocate more than the file's size. */
    }
    if (buffer->count < bytes) {
        size_t wanted = bytes > KV_SAVED_BLOCK_BYTES ? bytes : KV_SAVED_BLOCK_BYTES;
        io_free(loader->io, buffer->data);
        *buffer = (struct bytes_mut){.data = io_alloc_raw(loader->io, wanted, BLOCK_BYTES),
                                     .count = wanted};
        if (!buffer->data) {
            buffer->count = 0;
            return PYR_ERR_NO_MEMORY;
        }
    }
    error = io_read_whole(loader->io, loader->file, (struct bytes_mut){buffer->data, bytes},
                          position + 8, &count);
    if (error != 0) {
        return PYR_ERR_IO;
    }
    *ret_block = (struct bytes){buffer->data, bytes};
    if (count < bytes || checksum_hash64(*checksum, *ret_block) != get_le64(head)) {
        return PYR_ERR_CORRUPT;
    }
    *checksum = get_le64(head);
    return PYR_OK;
}

enum pyr_err kv_loader_fill(struct kv_loader *loader,
                            struct kv_table *table,
                            struct pyr_error *reterr)
{
    ASSERT(loader->file);
    ASSERT(table->index.count == 0);
    struct bytes_mut buffer = {0};
    int64_t position = KV_SAVED_HEAD_BYTES;
    uint64_t checksum = 0;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && position < loader->head.bytes) {
        struct bytes block = {0};
        err = block_read(loader, position, &checksum, &buffer, &block);
        if (err == PYR_OK) {
            struct bytes rows = {block.data + 8, block.count - 8};
            err = kv_saved_take(table, rows, get_le32(block.data + 4), loader->head.place.offset);
            position += (int64_t)block.count + 8;
        }
    }
    io_free(loader->io, buffer.data);
    bool is_whole = checksum == loader->head.checksum && table->index.count == loader->head.entries;
    err = err == PYR_OK && !is_whole ? PYR_ERR_CORRUPT : err;
    if (err != PYR_OK) {
        return err_set(reterr, err,
                       "cannot load the table snapshot: failed near byte %" PRId64 " of the file",
                       position);
    }
    kv_table_show(table, loader->head.place.offset);
    return PYR_OK;
}

void kv_loader_close(struct kv_loader *loader)
{
    ASSERT(loader->io);
    io_close(loader->io, loader->file);
    loader->file = NULL;
}
