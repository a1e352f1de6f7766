/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/tail.h"

#include <errno.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "segment/file_cache.h"
#include "segment/rebuild_index.h"

#define TAIL_MAGIC "PYRTAIL1"

enum { TAIL_MAGIC_BYTES = 8, TAIL_HEADER_BYTES = 24, TAIL_CHECK_AT = 20 };

/* -- The copies in memory -- */

static size_t tail_count(const struct segment_info *info, enum segment_kind kind)
{
    return (size_t)(segment_file_bytes(info, kind) % BLOCK_BYTES);
}

/* Return the size of the packed last blocks of the files that precede @kind_end. */
static size_t tails_count_before(const struct segment_info *info, enum segment_kind kind_end)
{
    size_t count = 0;
    for (enum segment_kind kind = 0; kind < kind_end; kind++) {
        count += tail_count(info, kind);
    }
    return count;
}

size_t segment_tails_bytes(const struct segment_info *info)
{
    return tails_count_before(info, SEGMENT_KIND_COUNT) + 1; /* An allocation is never empty. */
}

struct bytes segment_tail_of(const uint8_t *packed,
                             const struct segment_info *info,
                             enum segment_kind kind)
{
    size_t count = tail_count(info, kind);
    ASSERT(packed || count == 0);

    return (struct bytes){count > 0 ? packed + tails_count_before(info, kind) : nullptr, count};
}

struct segment_tails *segment_tails_unpack(struct io *io,
                                           const uint8_t *packed,
                                           const struct segment_info *info)
{
    struct segment_tails *tails = io_alloc_raw(io, sizeof *tails, 1);

    for (enum segment_kind kind = 0; tails && kind < SEGMENT_KIND_COUNT; kind++) {
        segment_tails_extend(tails, kind, 0, segment_tail_of(packed, info, kind));
    }
    return tails;
}

void segment_tails_extend(struct segment_tails *tails,
                          enum segment_kind kind,
                          int64_t position,
                          struct bytes data)
{
    size_t used = (size_t)((position + (int64_t)data.count) % BLOCK_BYTES);
    size_t count = MIN(used, data.count);

    if (count > 0) {
        memcpy(tails->blocks[kind] + used - count, data.data + data.count - count, count);
    }
}

uint8_t *segment_tails_pack(struct io *io,
                            const struct segment_tails *tails,
                            const struct segment_info *info)
{
    uint8_t *packed = io_alloc_raw(io, segment_tails_bytes(info), 1);

    for (enum segment_kind kind = 0; packed && kind < SEGMENT_KIND_COUNT; kind++) {
        memcpy(packed + tails_count_before(info, kind), tails->blocks[kind],
               tail_count(info, kind));
    }
    return packed;
}

enum pyr_err segment_tails_load(struct io *io,
                                const char *dir,
                                const struct segment_info *info,
                                uint8_t **ret_packed,
                                struct pyr_error *reterr)
{
    uint8_t *packed = io_alloc(io, segment_tails_bytes(info), 1);
    if (!packed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening '%s'", dir);
    }
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        const struct bytes_mut tail = {packed + tails_count_before(info, kind),
                                       tail_count(info, kind)};
        int64_t position = segment_file_bytes(info, kind) - (int64_t)tail.count;
        char path[PATH_BYTES_MAX];
        size_t count = 0;
        segment_path(path, dir, info->identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
        int errnum = tail.count > 0 ? io_path_read(io, path, tail, position, &count) : 0;
        if (errnum != 0) {
            io_free(io, packed);
            return err_set_errno(reterr, errnum, "read the end of '%s'", path);
        }
    }
    *ret_packed = packed;
    return PYR_OK;
}

bool segment_tail_rewrite(struct io *io, struct io_file *file, int64_t end, const uint8_t *tail)
{
    uint8_t block[BLOCK_BYTES] = {0};
    size_t used = (size_t)(end % BLOCK_BYTES);
    int64_t position = end - (int64_t)used;
    size_t count = 0;

    if (used == 0 || !io_error_is_damage(io_read_whole(io, file, (struct bytes_mut){block, used},
                                                       position, &count))) {
        return false; /* SEG-19 */
    }
    memcpy(block, tail, used);
    memset(block + used, 0, sizeof block - used);
    return io_write_whole(io, file, (struct bytes){block, sizeof block}, position, false) == 0;
}

/* -- The backups in the .digest file -- */

static int64_t slot_position(uint32_t sequence)
{
    ASSERT(SEGMENT_TAIL_BYTES == 2 * BLOCK_BYTES);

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
                               const uint8_t *tail,
                               uint32_t sequence,
                               struct pyr_error *reterr)
{
    ASSERT(handle->is_writable);

    const struct bytes bytes = {tail, tail_count(info, SEGMENT_KIND_LOG)};
    if (bytes.count == 0) {
        return PYR_OK;
    }
    /* Whole blocks are written, so the file system never has to read the old backup. */
    uint8_t *slot = io_alloc(io, SEGMENT_TAIL_BYTES, 1);
    if (!slot) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory syncing segment %020lld",
                       (long long)info->identity.offset_base);
    }
    memcpy(slot, TAIL_MAGIC, TAIL_MAGIC_BYTES);
    put_le32(slot + 8, info->end.position - (uint32_t)bytes.count);
    put_le32(slot + 12, (uint32_t)bytes.count);
    put_le32(slot + 16, sequence);
    put_le32(slot + TAIL_CHECK_AT, tail_checksum(slot, &info->identity, bytes));
    memcpy(slot + BLOCK_BYTES, bytes.data, bytes.count);
    int errnum = io_write_whole(io, handle->digest, (struct bytes){slot, SEGMENT_TAIL_BYTES},
                                slot_position(sequence), false);
    io_free(io, slot);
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
    struct io_file *digest = nullptr;
    struct io_file *log = nullptr;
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
    struct io_file *digest = nullptr;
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
