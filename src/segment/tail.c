/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/tail.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/full_io.h"
#include "segment/file_cache.h"
#include "segment/rebuild_index.h"

#define TAIL_MAGIC "PYRTAIL1"

enum { TAIL_MAGIC_BYTES = 8, TAIL_HEADER_BYTES = 24, TAIL_CHECK_AT = 20 };

static int64_t slot_position(uint32_t sequence)
{
    ASSERT(SEGMENT_TAIL_BYTES > BLOCK_BYTES);

    return SEGMENT_TAIL_AT + (int64_t)(sequence % 2) * SEGMENT_TAIL_BYTES;
}

static uint32_t tail_checksum(const uint8_t *header,
                              const struct segment_identity *identity,
                              struct bytes data)
{
    ASSERT(data.count < BLOCK_BYTES);

    uint8_t seed[LOG_ID_BYTES + 8];
    memcpy(seed, identity->log.value, LOG_ID_BYTES);
    put_le64(seed + LOG_ID_BYTES, (uint64_t)identity->offset_base);
    uint32_t crc = checksum_crc32c(0, (struct bytes){.data = seed, .count = sizeof seed});
    crc = checksum_crc32c(crc, (struct bytes){.data = header, .count = TAIL_CHECK_AT});
    return checksum_crc32c(crc, data);
}

enum pyr_err segment_tail_save(struct io *io,
                               struct segment_handle *handle,
                               const struct segment_info *info,
                               uint32_t sequence,
                               struct pyr_error *reterr)
{
    ASSERT(handle->is_writable);

    uint8_t data[BLOCK_BYTES];
    uint8_t header[TAIL_HEADER_BYTES];
    uint32_t position = (uint32_t)align_down(info->end.position, BLOCK_BYTES);
    size_t count = info->end.position - position;
    size_t got = 0;
    if (count == 0) {
        return PYR_OK;
    }
    int errnum = io_read_whole(io, handle->log, (struct bytes_mut){.data = data, .count = count},
                               position, &got);
    if (errnum != 0) {
        (void)err_set_errno(reterr, errnum, "cannot back up the end of segment %020lld",
                            (long long)info->identity.offset_base);
        return err_recode(reterr, PYR_ERR_IO);
    }
    if (got != count) {
        return err_set(reterr, PYR_ERR_IO,
                       "cannot back up the end of segment %020lld: the file is %zu bytes too short",
                       (long long)info->identity.offset_base, count - got);
    }
    struct bytes bytes = {.data = data, .count = count};
    memcpy(header, TAIL_MAGIC, TAIL_MAGIC_BYTES);
    put_le32(header + 8, position);
    put_le32(header + 12, (uint32_t)count);
    put_le32(header + 16, sequence);
    put_le32(header + TAIL_CHECK_AT, tail_checksum(header, &info->identity, bytes));
    errnum =
        io_write_whole(io, handle->digest, bytes, slot_position(sequence) + BLOCK_BYTES, false);
    if (errnum == 0) {
        errnum = io_write_whole(io, handle->digest,
                                (struct bytes){.data = header, .count = sizeof header},
                                slot_position(sequence), false);
    }
    return err_check_errno(reterr, errnum, "cannot back up the end of segment %020lld",
                           (long long)info->identity.offset_base);
}

/* A decoded tail block copy. */
struct slot {
    uint8_t data[BLOCK_BYTES];
    uint32_t position;
    uint32_t sequence;
    size_t count; /* Bytes in `data`; 0 if this copy is invalid. */
};

static int read_slot(struct io *io,
                     struct io_file *digest,
                     const struct segment_identity *identity,
                     uint32_t sequence,
                     struct slot *slot)
{
    uint8_t header[TAIL_HEADER_BYTES];
    size_t got = 0;
    slot->count = 0;
    int errnum =
        io_read_whole(io, digest, (struct bytes_mut){.data = header, .count = sizeof header},
                      slot_position(sequence), &got);
    size_t count = got == sizeof header ? get_le32(header + 12) : 0;
    if (errnum != 0 || count == 0 || count >= BLOCK_BYTES ||
        memcmp(header, TAIL_MAGIC, TAIL_MAGIC_BYTES) != 0) {
        return errnum;
    }
    errnum = io_read_whole(io, digest, (struct bytes_mut){.data = slot->data, .count = count},
                           slot_position(sequence) + BLOCK_BYTES, &got);
    struct bytes bytes = {.data = slot->data, .count = count};
    if (errnum == 0 && got == count &&
        tail_checksum(header, identity, bytes) == get_le32(header + TAIL_CHECK_AT)) {
        slot->position = get_le32(header + 8);
        slot->sequence = get_le32(header + 16);
        slot->count = count;
    }
    return errnum;
}

/* Write @bytes at @position unless the .log already has them. */
static int restore_if_different(struct io *io,
                                struct io_file *log,
                                struct bytes bytes,
                                uint32_t position,
                                bool *ret_changed)
{
    uint8_t on_disk[SECTOR_BYTES] = {0};
    int64_t log_bytes = 0;
    bool is_same = true;
    int error = io_bytes(io, log, &log_bytes);
    if (error != 0 || log_bytes < position + (int64_t)bytes.count) {
        /* If the file is too short, leave it alone: a torn write never shortens a file, so the
         * cause is something else. */
        return error;
    }
    for (size_t at = 0; at < bytes.count && is_same; at += sizeof on_disk) {
        size_t got = 0;
        size_t count = MIN(bytes.count - at, sizeof on_disk);
        TRY_ERRNO(io_read_whole(io, log, (struct bytes_mut){on_disk, count}, position + (int64_t)at,
                                &got));
        is_same = got == count && memcmp(on_disk, bytes.data + at, count) == 0;
    }
    if (is_same) {
        return 0;
    }
    *ret_changed = true;
    return io_write_whole(io, log, bytes, position, false);
}

enum pyr_err segment_tail_restore(struct io *io,
                                  const char *dir,
                                  const struct segment_identity *identity,
                                  uint32_t sequence,
                                  bool *ret_changed,
                                  struct pyr_error *reterr)
{
    struct slot slot = {.count = 0};
    struct io_file *digest = NULL;
    struct io_file *log = NULL;
    bool has_changed = false;
    enum pyr_err err = segment_file_open(
        io, &(struct segment_file_name){dir, identity->offset_base, SEGMENT_KIND_DIGEST},
        IO_OPEN_READ, &digest, reterr);
    if (err == PYR_OK) {
        err = segment_file_open(
            io, &(struct segment_file_name){dir, identity->offset_base, SEGMENT_KIND_LOG},
            IO_OPEN_READ | IO_OPEN_WRITE, &log, reterr);
    }
    int errnum = 0;
    if (err == PYR_OK && digest && log) {
        errnum = read_slot(io, digest, identity, sequence, &slot);
    }
    if (errnum == 0 && slot.count > 0) {
        errnum =
            restore_if_different(io, log, (struct bytes){.data = slot.data, .count = slot.count},
                                 slot.position, &has_changed);
    }
    io_close(io, digest);
    io_close(io, log);
    TRY(err_check_errno(reterr, errnum,
                        "cannot restore the last block of segment %020lld from its backup",
                        (long long)identity->offset_base));
    *ret_changed = has_changed;
    return err;
}

enum pyr_err segment_tail_last_sequence(struct io *io,
                                        const char *dir,
                                        const struct segment_identity *identity,
                                        uint32_t *ret_sequence,
                                        struct pyr_error *reterr)
{
    struct slot slot = {.count = 0};
    struct io_file *digest = NULL;
    uint32_t newest = 0;
    int errnum = 0;
    enum pyr_err err = segment_file_open(
        io, &(struct segment_file_name){dir, identity->offset_base, SEGMENT_KIND_DIGEST},
        IO_OPEN_READ, &digest, reterr);
    for (uint32_t sequence = 0; sequence < 2 && digest && errnum == 0; sequence++) {
        errnum = read_slot(io, digest, identity, sequence, &slot);
        if (errnum == 0 && slot.count > 0 && (newest == 0 || slot.sequence - newest < INT32_MAX)) {
            newest = slot.sequence;
        }
    }
    io_close(io, digest);
    TRY(err_check_errno(reterr, errnum,
                        "cannot read the torn-write backup of a segment's last disk block"));
    *ret_sequence = newest;
    return err;
}
