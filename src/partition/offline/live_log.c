/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/offline/live_log.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "segment/chain.h"
#include "segment/rebuild_index.h"

/* The writer can change files while they are being opened. The reader then starts over. */
#define WAL_ATTEMPTS     8
#define SEGMENT_ATTEMPTS 500
#define SEGMENT_RETRY_NS (10 * NS_PER_MS)

#define READ_BYTES ((size_t)MIB)

#define RECOVER_ADVICE "if its program has crashed, open the store once to recover it"

/* -- Opening -- */

/*
 * Copy the log's batches from the WAL.
 *
 * A WAL that grows looks corrupt: the reader finds its end, and then a flush beyond that end. So
 * does a WAL whose files are recycled. Real damage stops the next attempt at the same position.
 * If that attempt gets further, it has passed all that was written before the first one.
 */
static enum pyr_err copy_wal(struct live_log *live,
                             struct io *io,
                             const char *path,
                             const char *name,
                             struct pyr_error *reterr)
{
    uint64_t stopped_at = UINT64_MAX;
    enum pyr_err err = PYR_OK;

    for (int attempt = 0; attempt < WAL_ATTEMPTS; attempt++) {
        offline_close(&live->offline);
        err = offline_open_live(io, path, name, &live->offline, reterr);
        if (err != PYR_OK) {
            continue;
        }
        live->log = offline_log_find(&live->offline, name, nullptr);
        if (!live->log || !live->log->has_dir || live->offline.wal_count == 0) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "it does not exist");
        }

        const struct wal_inspect_end *end = &live->offline.wals[live->log->shard].end;
        if (!live->log->has_gap && (!end->is_corrupt || end->position > stopped_at)) {
            return PYR_OK;
        }
        if (end->position > 0) {
            stopped_at = end->position;
        }
        err = err_set(reterr, PYR_ERR_CORRUPT, "the WAL is damaged (%.120s); " RECOVER_ADVICE,
                      end->is_corrupt ? end->reason : "entries are missing");
    }
    return err;
}

static void close_segments(struct live_log *live)
{
    struct io *io = live->offline.io;

    for (size_t index = 0; index < live->segment_count; index++) {
        io_close(io, live->segments[index].file);
    }
    if (live->segments) {
        io_free(io, live->segments);
    }
    live->segments = nullptr;
    live->segment_count = 0;
}

static enum pyr_err open_segment(struct live_log *live, int64_t base, struct pyr_error *reterr)
{
    struct io *io = live->offline.io;
    struct live_segment *segment = &live->segments[live->segment_count++];
    char path[PATH_BYTES_MAX];

    segment_log_path(path, live->dir, base);
    segment->offset_base = base;
    int error = io_open(io, path, IO_OPEN_READ, &segment->file);
    if (error == 0) {
        error = io_bytes(io, segment->file, &segment->bytes);
    }
    return err_check_errno(reterr, error, "read '%s'", path);
}

/* Open the segments that the directory lists now. */
static enum pyr_err open_listed_segments(struct live_log *live, struct pyr_error *reterr)
{
    struct io *io = live->offline.io;
    struct io_entries entries;
    enum pyr_err err = PYR_OK;

    TRY(io_dir_list(io, live->dir, &entries, reterr));
    live->segments =
        io_alloc(io, (entries.count + 1) * sizeof *live->segments, alignof(struct live_segment));
    if (!live->segments) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing '%s'", live->dir);
    }
    for (size_t index = 0; err == PYR_OK && index < entries.count; index++) {
        const char *name = entries.rows[index].name;
        int64_t base = segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
        if (base >= 0) {
            err = open_segment(live, base, reterr);
        }
    }
    io_entries_free(io, &entries);
    return err;
}

/* Return whether the directory entry @name is the open segment @index. Compaction changes the size
 * of a segment that it replaces, and only the last segment grows. */
static bool is_open_segment(const struct live_log *live, const char *name, size_t index)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    if (index >= live->segment_count ||
        segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE) !=
            live->segments[index].offset_base) {
        return false;
    }
    segment_log_path(path, live->dir, live->segments[index].offset_base);
    return index + 1 == live->segment_count || (io_stat(live->offline.io, path, &stat) == 0 &&
                                                stat.bytes == live->segments[index].bytes);
}

/* Return whether the open segments are exactly those of the directory, and no swap is under way. */
static bool are_segments_current(const struct live_log *live)
{
    struct io_entries entries;
    size_t count = 0;
    bool is_current = true;

    if (io_dir_list(live->offline.io, live->dir, &entries, nullptr) != PYR_OK) {
        return false;
    }
    for (size_t index = 0; is_current && index < entries.count; index++) {
        const char *name = entries.rows[index].name;
        if (segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_SWAP) >= 0) {
            is_current = false;
        } else if (segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE) >= 0) {
            is_current = is_open_segment(live, name, count++);
        }
    }
    io_entries_free(live->offline.io, &entries);
    return is_current && count == live->segment_count;
}

/* Open the segments that the log has at one moment. */
static enum pyr_err open_segments(struct live_log *live, struct pyr_error *reterr)
{
    struct io *io = live->offline.io;

    for (int attempt = 0; attempt < SEGMENT_ATTEMPTS; attempt++) {
        close_segments(live);
        enum pyr_err err = open_listed_segments(live, reterr);
        struct segment_metadata metadata;
        TRY(segment_log_identify(io, live->dir, &metadata, reterr));
        if (!log_id_equal(&metadata.log, &live->log->id)) {
            return err_set(reterr, PYR_ERR_NOT_FOUND, "it has just been deleted");
        }
        if (err != PYR_OK && err != PYR_ERR_NOT_FOUND) {
            return err;
        }
        if (err == PYR_OK && are_segments_current(live)) {
            return PYR_OK;
        }
        io_loop_wait(live->offline.loop, io_now_mono_ns(io) + SEGMENT_RETRY_NS);
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "compaction has not finished replacing the files in '%.100s'; " RECOVER_ADVICE,
                   live->dir);
}

enum pyr_err live_log_open(struct live_log *live,
                           struct io *io,
                           const char *path,
                           const char *name,
                           struct pyr_error *reterr)
{
    TRY(copy_wal(live, io, path, name, reterr));
    dir_path(&live->offline.dir, name, live->dir);
    live->offset = live->log->offset_start;

    expiry_clock_recall(io, live->log->clock_ms);
    expiry_clock_confirm(io, expiry_clock_estimate_ms(io));
    return open_segments(live, reterr);
}

void live_log_close(struct live_log *live)
{
    close_segments(live);
    if (live->buffer) {
        io_free(live->offline.io, live->buffer);
    }
    offline_close(&live->offline);
    *live = (struct live_log){0};
}

/* -- Reading -- */

/* Read up to @bytes at the position of @live in @segment. */
static enum pyr_err read_segment(struct live_log *live,
                                 const struct live_segment *segment,
                                 size_t bytes,
                                 struct bytes *ret_data,
                                 struct pyr_error *reterr)
{
    struct io *io = live->offline.io;
    size_t count = 0;

    if (!IO_RESERVE(io, &live->buffer, &live->buffer_capacity, bytes)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading '%s'", live->dir);
    }
    int error = io_read_whole(io, segment->file, (struct bytes_mut){live->buffer, bytes},
                              live->position, &count);
    *ret_data = (struct bytes){live->buffer, count};
    return err_check_errno(reterr, error, "read segment %" PRId64 " in '%s'", segment->offset_base,
                           live->dir);
}

/* Return the intact batches at the start of @data, which was read at the position of @live.
 * Compaction leaves gaps between batches, but not in the last segment. */
static struct bytes intact_batches(const struct live_log *live, struct bytes data)
{
    const struct live_segment *segment = &live->segments[live->segment_next];
    bool is_last = live->segment_next + 1 == live->segment_count;
    int64_t offset = live->offset;
    struct segment_batch batch;
    size_t count = 0;

    while (!segment_batch_peek(data.data + count, (int64_t)(data.count - count), &batch)) {
        bool is_in_order =
            is_last ? batch.offset_base == offset
                    : batch.offset_base >= offset && batch.offset_end <= segment[1].offset_base;
        if (!is_in_order || segment_batch_verify((struct bytes){data.data + count, batch.bytes},
                                                 nullptr) != PYR_OK) {
            break;
        }
        offset = batch.offset_end;
        count += batch.bytes;
    }
    if (is_last) { /* The writer may be in the middle of an atomic append. */
        count = batches_whole_appends((struct bytes){data.data, count});
    }
    return (struct bytes){data.data, count};
}

/* Return the intact batches at the position of @live, and advance past them. */
static enum pyr_err read_batches(struct live_log *live,
                                 struct bytes *ret_batches,
                                 struct pyr_error *reterr)
{
    const struct live_segment *segment = &live->segments[live->segment_next];
    struct segment_batch batch;
    struct bytes data = {0};

    TRY(read_segment(live, segment, READ_BYTES, &data, reterr));
    *ret_batches = intact_batches(live, data);
    bool may_be_longer =
        data.count == READ_BYTES && !segment_batch_peek(data.data, BATCH_BYTES_MAX, &batch);
    if (ret_batches->count == 0 && may_be_longer) {
        TRY(read_segment(live, segment, BATCH_BYTES_MAX, &data, reterr));
        *ret_batches = intact_batches(live, data);
    }
    if (ret_batches->count > 0) {
        live->offset = batches_offset_end(*ret_batches);
        live->position += (int64_t)ret_batches->count;
    }
    return PYR_OK;
}

static enum pyr_err report_damage(const struct live_log *live, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "the records in '%.100s' cannot be read from offset %" PRId64
                   " on; " RECOVER_ADVICE,
                   live->dir, live->offset);
}

/* Check that @live has read all that its current segment must have. */
static enum pyr_err check_segment_end(const struct live_log *live, struct pyr_error *reterr)
{
    const struct live_segment *segment = &live->segments[live->segment_next];
    const struct segment_identity identity = {live->log->id, segment->offset_base};
    enum segment_status status;
    struct segment_info info = {0};

    if (live->segment_next + 1 == live->segment_count) {
        return PYR_OK; /* Its end is checked against the copy of the WAL. */
    }
    if (live->offset == segment[1].offset_base) {
        return PYR_OK;
    }
    if (live->position != segment->bytes) {
        return report_damage(live, reterr);
    }
    /* The compaction of version 0.4.0 could remove the last offsets of a segment. */
    enum pyr_err err =
        segment_probe(live->offline.io, live->dir, &identity, &status, &info, reterr);
    if (err_is_shortage(err)) {
        return err;
    }
    return err == PYR_OK && info.is_cleaned ? PYR_OK : report_damage(live, reterr);
}

enum pyr_err live_log_next(struct live_log *live,
                           struct bytes *ret_batches,
                           struct pyr_error *reterr)
{
    *ret_batches = (struct bytes){0};
    while (live->segment_next < live->segment_count) {
        int64_t base = live->segments[live->segment_next].offset_base;
        bool is_start_missing = live->segment_next == 0 && base > live->log->offset_start;
        if (is_start_missing) {
            return report_damage(live, reterr);
        }
        if (live->position == 0) {
            live->offset = base;
        }
        TRY(read_batches(live, ret_batches, reterr));
        if (ret_batches->count > 0) {
            return PYR_OK;
        }
        TRY(check_segment_end(live, reterr));
        live->segment_next++;
        live->position = 0;
    }

    if (live->offset < live->log->offset_segments) {
        return report_damage(live, reterr);
    }
    if (live->offset < live->log->offset_end) {
        const struct bytes_mut copy = live->log->copied_batches;
        *ret_batches = (struct bytes){copy.data, copy.count};
        live->offset = live->log->offset_end;
    }
    return PYR_OK;
}
