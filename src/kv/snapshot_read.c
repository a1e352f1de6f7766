/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a table snapshot. The file is treated as untrusted input.
 */
#include <inttypes.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "kv/internal.h"
#include "kv/snapshot_format.h"

static const uint8_t expected_magic[4] = {'P', 'T', 'A', 'B'};

/* -- Decoding -- */

enum pyr_err kv_snapshot_header_decode(const uint8_t *data, struct kv_snapshot_header *ret_header)
{
    if (memcmp(data, expected_magic, sizeof expected_magic) != 0) {
        return PYR_ERR_CORRUPT;
    }
    if (get_le16(data + 4) > 1) {
        return PYR_ERR_VERSION;
    }
    struct kv_snapshot_header header = {.position = {.offset_start = (int64_t)get_le64(data + 24),
                                                     .offset = (int64_t)get_le64(data + 32),
                                                     .offset_end = (int64_t)get_le64(data + 40),
                                                     .epoch = (int32_t)get_le32(data + 48),
                                                     .crc = get_le32(data + 52)},
                                        .seed = get_le64(data + 56),
                                        .entries = get_le64(data + 64),
                                        .bytes = (int64_t)get_le64(data + 72),
                                        .checksum = get_le64(data + 80),
                                        .fields = get_le32(data + 88)};
    memcpy(header.position.log.value, data + 8, LOG_ID_BYTES);
    bool is_valid = get_le32(data + 92) == checksum_crc32c(0, (struct bytes){data, 92}) &&
                    get_le16(data + 4) == 1 && get_le16(data + 6) == 0 &&
                    header.position.offset_start >= 0 &&
                    header.position.offset >= header.position.offset_start &&
                    header.position.offset_end >= header.position.offset &&
                    header.bytes >= KV_SNAPSHOT_HEADER_BYTES;
    if (!is_valid) {
        return PYR_ERR_CORRUPT;
    }
    *ret_header = header;
    return PYR_OK;
}

/* A decoded entry and the hash of its key. */
struct row {
    struct kv_change change;
    int64_t version;
    uint64_t hash;
};

/* Decode one entry and advance *@data past it. */
static bool decode_row(struct bytes *data, int64_t offset, struct row *ret_row)
{
    if (data->count < KV_SNAPSHOT_ENTRY_BYTES) {
        return false;
    }
    uint32_t word = get_le32(data->data + 12);
    size_t key_bytes = word & ~(KV_SNAPSHOT_HAS_EXPIRY | KV_SNAPSHOT_IS_ON_DISK |
                                KV_FREQUENCY_MAX << KV_SNAPSHOT_FREQUENCY_SHIFT);
    size_t value_bytes = get_le32(data->data + 8);
    size_t key_at =
        KV_SNAPSHOT_ENTRY_BYTES + ((word & KV_SNAPSHOT_HAS_EXPIRY) ? sizeof(uint64_t) : 0);
    ret_row->version = (int64_t)get_le64(data->data);
    if (key_bytes > KV_KEY_BYTES_MAX || value_bytes > (size_t)BATCH_BYTES_MAX ||
        key_at + key_bytes + value_bytes > data->count || ret_row->version < 0 ||
        ret_row->version >= offset) {
        return false;
    }
    ret_row->change =
        (struct kv_change){.key = {data->data + key_at, key_bytes},
                           .value = {data->data + key_at + key_bytes, value_bytes},
                           .is_on_disk = word & KV_SNAPSHOT_IS_ON_DISK,
                           .frequency = word >> KV_SNAPSHOT_FREQUENCY_SHIFT & KV_FREQUENCY_MAX};
    if (word & KV_SNAPSHOT_HAS_EXPIRY) {
        ret_row->change.expiry_ms = (int64_t)get_le64(data->data + KV_SNAPSHOT_ENTRY_BYTES);
    }
    size_t whole = key_at + key_bytes + value_bytes;
    *data = bytes_after(*data, whole);
    return true;
}

/* Decode the next @count entries, and prefetch their hash buckets. */
static bool decode_group(const struct kv_table *table,
                         struct bytes *data,
                         uint32_t count,
                         int64_t offset,
                         struct row *ret_rows)
{
    ASSERT(count <= KV_GROUP);
    for (uint32_t index = 0; index < count; index++) {
        const struct kv_change *change = &ret_rows[index].change;
        if (!decode_row(data, offset, &ret_rows[index]) ||
            (change->is_on_disk && !kv_values_is_summary(table, change->value))) {
            return false;
        }
        ret_rows[index].hash = kv_hash(table->seed, ret_rows[index].change.key);
        kv_index_prefetch(&table->index, ret_rows[index].hash);
    }
    return true;
}

enum pyr_err kv_snapshot_load_entries(struct kv_table *table,
                                      struct bytes data,
                                      uint32_t count,
                                      int64_t offset)
{
    ASSERT(offset >= 0);
    struct row rows[KV_GROUP];
    for (uint32_t done = 0; done < count; done += KV_GROUP) {
        uint32_t group = MIN(count - done, KV_GROUP);
        if (!decode_group(table, &data, group, offset, rows)) {
            return PYR_ERR_CORRUPT;
        }
        for (uint32_t index = 0; index < group; index++) {
            const struct row *row = &rows[index];
            TRY(kv_table_restore(table, row->hash, &row->change, row->version));
        }
    }
    return data.count > 0 ? PYR_ERR_CORRUPT : PYR_OK;
}

/* -- File I/O -- */

static enum pyr_err read_header(struct kv_snapshot_reader *reader,
                                const char *path,
                                struct pyr_error *reterr)
{
    uint8_t data[KV_SNAPSHOT_HEADER_BYTES];
    int64_t bytes = 0;
    enum pyr_err err = PYR_ERR_CORRUPT;
    TRY(err_check_errno(reterr, io_bytes(reader->io, reader->file, &bytes), "read '%s'", path));
    if (bytes >= KV_SNAPSHOT_HEADER_BYTES) {
        int error =
            io_read_exact(reader->io, reader->file, (struct bytes_mut){data, sizeof data}, 0);
        TRY(err_check_errno(reterr, error, "read '%s'", path));
        err = kv_snapshot_header_decode(data, &reader->header);
    }
    if (err == PYR_OK && reader->header.bytes == bytes) {
        return PYR_OK;
    }
    return err_set(reterr, err == PYR_OK ? PYR_ERR_CORRUPT : err,
                   "'%s' is not a valid table snapshot, or has an unsupported format version",
                   path);
}

enum pyr_err kv_snapshot_reader_open(struct kv_snapshot_reader *reader,
                                     struct io *io,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    *reader = (struct kv_snapshot_reader){.io = io};
    int error = io_open(io, path, IO_OPEN_READ, &reader->file);
    TRY(err_check_errno(reterr, error, "open '%s'", path));
    enum pyr_err err = read_header(reader, path, reterr);
    if (err != PYR_OK) {
        kv_snapshot_reader_close(reader);
    }
    return err;
}

/* Read the block at @position into *@buffer, growing the buffer if needed. Verify the block's
 * checksum, which is seeded with the previous block's (*@checksum), and store it in *@checksum. */
static enum pyr_err block_read(const struct kv_snapshot_reader *reader,
                               int64_t position,
                               uint64_t *checksum,
                               struct bytes_mut *buffer,
                               struct bytes *ret_block)
{
    uint8_t header[KV_SNAPSHOT_BLOCK_HEADER_BYTES];
    size_t count = 0;
    int error = io_read_whole(reader->io, reader->file, (struct bytes_mut){header, sizeof header},
                              position, &count);
    if (error != 0 || count < sizeof header) {
        return error != 0 ? PYR_ERR_IO : PYR_ERR_CORRUPT;
    }
    size_t bytes = (size_t)get_le32(header + 8) + 8;
    if ((int64_t)bytes > reader->header.bytes - position - 8) {
        /* The block claims to extend past the end of the file; do not allocate that much. */
        return PYR_ERR_CORRUPT;
    }
    if (!IO_ENSURE(reader->io, buffer, MAX(bytes, KV_SAVED_BLOCK_BYTES), BLOCK_BYTES)) {
        return PYR_ERR_NO_MEMORY;
    }
    error = io_read_whole(reader->io, reader->file, (struct bytes_mut){buffer->data, bytes},
                          position + 8, &count);
    if (error != 0) {
        return PYR_ERR_IO;
    }
    *ret_block = (struct bytes){buffer->data, bytes};
    if (count < bytes || checksum_hash64(*checksum, *ret_block) != get_le64(header)) {
        return PYR_ERR_CORRUPT;
    }
    *checksum = get_le64(header);
    return PYR_OK;
}

enum pyr_err kv_snapshot_reader_load(struct kv_snapshot_reader *reader,
                                     struct kv_table *table,
                                     struct pyr_error *reterr)
{
    ASSERT(reader->file);
    ASSERT(table->index.count == 0);
    if (reader->header.fields != 0 && reader->header.fields != kv_values_fingerprint(table)) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "the table snapshot omits values, and was written with other indexes");
    }
    /* Publish first, because only visible values can be evicted. */
    kv_table_publish(table, reader->header.position.offset);
    struct bytes_mut buffer = {0};
    int64_t position = KV_SNAPSHOT_HEADER_BYTES;
    uint64_t checksum = 0;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && position < reader->header.bytes) {
        struct bytes block = {0};
        err = block_read(reader, position, &checksum, &buffer, &block);
        if (err == PYR_OK) {
            struct bytes rows = {block.data + 8, block.count - 8};
            err = kv_snapshot_load_entries(table, rows, get_le32(block.data + 4),
                                           reader->header.position.offset);
            position += (int64_t)block.count + 8;
        }
    }
    io_free(reader->io, buffer.data);
    bool is_complete =
        checksum == reader->header.checksum && table->index.count == reader->header.entries;
    err = err == PYR_OK && !is_complete ? PYR_ERR_CORRUPT : err;
    if (err != PYR_OK) {
        return err_set(reterr, err,
                       "cannot load the table snapshot: failed near byte %" PRId64 " of the file",
                       position);
    }
    return PYR_OK;
}

void kv_snapshot_reader_close(struct kv_snapshot_reader *reader)
{
    io_close(reader->io, reader->file);
    reader->file = nullptr;
}
