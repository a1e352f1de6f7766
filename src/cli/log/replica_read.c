/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/replica_read - a log of a replica, batch by batch: its segments, then what the journal has.
 *
 * The running digest is summed up on the way and held against what each segment says that it begins
 * with. So a batch whose offset or epoch was changed, which its own checksum does not cover, shows.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "cli/log/replica.h"
#include "record/batch.h"
#include "segment/format.h"

enum {
    STEP_BYTES = 36, /* What the digest takes of a batch. */
    BASES_MIN = 16,
    FLAG_CLEANED = 1,
};

bool replica_batch_get(struct bytes data, struct replica_batch *ret_batch)
{
    if (data.count < BATCH_HEADER_BYTES) {
        return false;
    }
    uint64_t bytes = (uint64_t)get_be32(data.data + BATCH_LENGTH_POSITION) + BATCH_LENGTH_END;
    int64_t offset = (int64_t)get_be64(data.data);
    uint32_t delta = get_be32(data.data + BATCH_LAST_OFFSET_DELTA_POSITION);
    bool is_batch = data.data[BATCH_MAGIC_POSITION] == BATCH_MAGIC && bytes <= data.count &&
                    bytes >= BATCH_HEADER_BYTES && offset >= 0 && delta <= INT32_MAX &&
                    offset < INT64_MAX - (int64_t)delta;
    if (!is_batch) {
        return false;
    }
    struct bytes checked = {data.data + BATCH_ATTRIBUTES_POSITION,
                            (size_t)bytes - BATCH_ATTRIBUTES_POSITION};
    uint32_t crc = get_be32(data.data + BATCH_CRC_POSITION);
    *ret_batch = (struct replica_batch){
        .offset = offset,
        .end = offset + (int64_t)delta + 1,
        .epoch = (int32_t)get_be32(data.data + BATCH_EPOCH_POSITION),
        .is_damaged = checksum_crc32c(0, checked) != crc,
        .data = {data.data, (size_t)bytes},
    };
    ASSERT(ret_batch->end > offset);
    return true;
}

/* -- Segments -- */

/* Note where the segments of the cursor's log begin. */
static enum pyr_err bases_find(struct replica_cursor *cursor, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_entries entries;
    struct io *io = cursor->replica->io;
    (void)snprintf(path, sizeof path, "%s/%s", cursor->replica->path, cursor->log->name);
    int error = io_list(io, path, &entries);
    if (error != 0) {
        return err_set_errno(reterr, error, "list '%s'", path);
    }
    cursor->bases = calloc(entries.count + 1, sizeof *cursor->bases);
    for (size_t index = 0; index < entries.count && cursor->bases; index++) {
        enum segment_kind kind;
        enum segment_suffix suffix;
        int64_t base;
        if (segment_name_parse(entries.rows[index].name, &base, &kind, &suffix) &&
            kind == SEGMENT_KIND_LOG && suffix == SEGMENT_SUFFIX_NONE) {
            cursor->bases[cursor->base_count++] = base; /* Entries are sorted by name. */
        }
    }
    ASSERT(cursor->base_count <= entries.count);
    io_entries_free(io, &entries);
    return cursor->bases ? PYR_OK
                         : err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a list of segments");
}

/* Take from the .digest of the segment that begins at @base what was appended before it. */
static void digest_take(struct replica_cursor *cursor, int64_t base)
{
    char name[PATH_BYTES_MAX];
    struct replica_file file = {.data = NULL};
    (void)snprintf(name, sizeof name, "%s/%020" PRId64 ".digest", cursor->log->name, base);
    cursor->is_cleaned = false;
    if (replica_map(cursor->replica, name, &file, NULL) != PYR_OK) {
        cursor->has_digest = false; /* A start makes it anew. */
        return;
    }
    if (file.count >= SEGMENT_DIGEST_HEADER_BYTES + SEGMENT_POINT_BYTES) {
        uint64_t digest = get_le64(file.data + SEGMENT_DIGEST_HEADER_BYTES + 8);
        cursor->is_cleaned = (get_le16(file.data + 10) & FLAG_CLEANED) != 0;
        if (cursor->has_digest && cursor->digest != digest) {
            (void)snprintf(cursor->fault, sizeof cursor->fault,
                           "'%s': its digest is not that of what stands before it", file.path);
        }
        ASSERT(base >= 0);
        cursor->has_digest = !cursor->is_cleaned;
        cursor->digest = digest;
    }
    replica_unmap(cursor->replica, &file);
}

/* Turn to the next segment that has something below the claim; false if there is none. */
static bool segment_turn(struct replica_cursor *cursor)
{
    char name[PATH_BYTES_MAX];
    struct pyr_error error;
    const struct replica_log *log = cursor->log;
    replica_unmap(cursor->replica, &cursor->file);
    while (cursor->base_next + 1 < cursor->base_count &&
           cursor->bases[cursor->base_next + 1] <= log->offset_start) {
        cursor->base_next++; /* It is about to be removed. */
    }
    if (cursor->fault[0] != '\0' || cursor->base_next == cursor->base_count) {
        return false;
    }
    int64_t base = cursor->bases[cursor->base_next];
    if (base >= log->offset_claimed && log->row_count > 0) {
        return false;
    }
    bool may_lack = cursor->is_cleaned;
    digest_take(cursor, base);
    (void)snprintf(name, sizeof name, "%s/%020" PRId64 ".log", log->name, base);
    if (replica_map(cursor->replica, name, &cursor->file, &error) != PYR_OK) {
        (void)snprintf(cursor->fault, sizeof cursor->fault, "%s", error.message);
    } else if (cursor->offset >= 0 && base != cursor->offset && !may_lack) {
        (void)snprintf(cursor->fault, sizeof cursor->fault,
                       "'%s': the file before ends at offset %" PRId64, cursor->file.path,
                       cursor->offset);
    }
    ASSERT(cursor->base_next < cursor->base_count);
    cursor->base_next++;
    cursor->position = 0;
    cursor->offset = base;
    return cursor->fault[0] == '\0';
}

/* Whether @data, what follows in a segment, is space that was reserved ahead. */
static bool is_reserved(struct bytes data)
{
    static const uint8_t zeros[BATCH_HEADER_BYTES];
    size_t count = data.count < sizeof zeros ? data.count : sizeof zeros;
    ASSERT(data.data != NULL || count == 0);
    return count == 0 || memcmp(data.data, zeros, count) == 0;
}

/* Take the next batch of the segment at hand; false where it ends. */
static bool segment_next(struct replica_cursor *cursor, struct replica_batch *ret_batch)
{
    ASSERT(cursor->position <= cursor->file.count); /* RPR-1 */
    bool is_claimed = cursor->offset < cursor->log->offset_claimed;
    if (!cursor->file.data || (!is_claimed && cursor->log->row_count > 0)) {
        return false;
    }
    struct bytes rest = {cursor->file.data + cursor->position,
                         cursor->file.count - cursor->position};
    struct replica_batch batch;
    bool is_there = replica_batch_get(rest, &batch);
    bool is_next = is_there && (batch.offset == cursor->offset ||
                                (cursor->is_cleaned && batch.offset > cursor->offset));
    if (!is_next) {
        if (is_claimed && !is_reserved(rest)) {
            (void)snprintf(cursor->fault, sizeof cursor->fault,
                           "'%s': position %zu: the batch of offset %" PRId64 " is not there",
                           cursor->file.path, cursor->position, cursor->offset);
        }
        return false;
    }
    batch.file = &cursor->file;
    cursor->position += batch.data.count;
    *ret_batch = batch;
    return true;
}

/* -- The rest -- */

/* Take the next batch that checkpoint or journal have; false at their end. */
static bool row_next(struct replica_cursor *cursor, struct replica_batch *ret_batch)
{
    const struct replica_log *log = cursor->log;
    struct replica_batch batch = {.end = 0};
    ASSERT(cursor->row_next <= log->row_count);
    while (cursor->row_next < log->row_count) {
        const struct replica_row *row = &log->rows[cursor->row_next++];
        bool is_there = replica_batch_get(row->data, &batch);
        ASSERT(is_there); /* It was when the row was made. */
        batch.file = &cursor->replica->files[row->file];
        if (batch.end > cursor->offset) {
            break;
        }
        batch.end = 0;
    }
    if (batch.end == 0) {
        return false;
    }
    if (cursor->offset >= 0 && batch.offset != cursor->offset) {
        (void)snprintf(cursor->fault, sizeof cursor->fault,
                       "'%s': offset %" PRId64 " is next, and it goes on with %" PRId64,
                       batch.file->path, cursor->offset, batch.offset);
        return false;
    }
    *ret_batch = batch;
    return true;
}

/* The segments end here: what the checkpoint says of them must be so. */
static void claim_check(struct replica_cursor *cursor)
{
    const struct replica_log *log = cursor->log;
    ASSERT(cursor->file.data == NULL);
    if (cursor->offset >= 0 && cursor->offset < log->offset_claimed) {
        (void)snprintf(cursor->fault, sizeof cursor->fault,
                       "its segments end at offset %" PRId64 ", the checkpoint says %" PRId64,
                       cursor->offset, log->offset_claimed);
        return;
    }
    bool is_at_claim = cursor->offset < 0 || cursor->offset == log->offset_claimed;
    if (log->has_row && is_at_claim) {
        if (cursor->has_digest && cursor->digest != log->digest) {
            (void)snprintf(cursor->fault, sizeof cursor->fault,
                           "the digest of its segments is not that of the checkpoint");
        }
        cursor->digest = log->digest;
        cursor->has_digest = true;
    }
    if (cursor->offset < 0) {
        cursor->offset = log->offset_claimed;
        cursor->has_digest = log->has_row || log->offset_claimed == 0;
    }
}

/* Go on behind @batch. */
static void digest_step(struct replica_cursor *cursor, const struct replica_batch *batch)
{
    uint8_t step[STEP_BYTES];
    ASSERT(batch->data.count >= BATCH_HEADER_BYTES);
    memcpy(step, cursor->log->id.value, LOG_ID_BYTES);
    put_le64(step + 16, (uint64_t)batch->offset);
    put_le32(step + 24, (uint32_t)batch->epoch);
    put_le32(step + 28, (uint32_t)batch->data.count);
    put_le32(step + 32, get_be32(batch->data.data + BATCH_CRC_POSITION));
    cursor->digest = checksum_digest64(cursor->digest, (struct bytes){step, sizeof step});
    cursor->offset = batch->end;
}

enum pyr_err replica_cursor_open(const struct replica *replica,
                                 const struct replica_log *log,
                                 struct replica_cursor *ret_cursor,
                                 struct pyr_error *reterr)
{
    *ret_cursor = (struct replica_cursor){.replica = replica, .log = log, .offset = -1};
    ASSERT(log != NULL);

    return bases_find(ret_cursor, reterr);
}

bool replica_next(struct replica_cursor *cursor, struct replica_batch *ret_batch)
{
    bool is_there = false;
    ASSERT(cursor->bases != NULL);
    while (!cursor->is_in_rows && !is_there && cursor->fault[0] == '\0') {
        is_there = segment_next(cursor, ret_batch);
        if (!is_there && !segment_turn(cursor) && cursor->fault[0] == '\0') {
            cursor->is_in_rows = true;
            claim_check(cursor);
        }
    }
    if (!is_there && cursor->fault[0] == '\0') {
        is_there = row_next(cursor, ret_batch);
    }
    if (is_there) {
        digest_step(cursor, ret_batch);
    }
    return is_there;
}

void replica_cursor_close(struct replica_cursor *cursor)
{
    if (cursor->replica) {
        ASSERT(cursor->replica->io != NULL);
        replica_unmap(cursor->replica, &cursor->file);
    }
    free(cursor->bases);
    cursor->bases = NULL;
}
