/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Layout of the progress file. Sizes are in bytes:
 *
 *   header          "PNOT", version (2), has scrub position (2), entry count (4)
 *   scrub position  log id (16), offset (8)
 *   each entry      log id (16), time of the deletion on the expiry clock (8)
 *   trailer         CRC32C of all the above (4)
 */
#include "partition/cleanup/progress_file.h"

#include <errno.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "partition/cleanup/internal.h"
#include "partition/cleanup/trash.h"
#include "segment/writer.h"

static const uint8_t progress_magic[4] = {'P', 'N', 'O', 'T'};

enum {
    PROGRESS_FILE_VERSION = 2,
    PROGRESS_HEAD_BYTES = 4 + 2 + 2 + 4,
    POSITION_BYTES = LOG_ID_BYTES + 8,
    PROGRESS_ROW_BYTES = LOG_ID_BYTES + 8,
    PROGRESS_CRC_BYTES = 4,
    FILE_BYTES_MIN = PROGRESS_HEAD_BYTES + POSITION_BYTES + PROGRESS_CRC_BYTES,
};

static void progress_file_dir(const struct shard *shard, char *ret_path)
{
    ASSERT(shard->options.index < shard->dir->shards);

    dir_wal_path(shard->dir, shard->dir->wal_generation, shard->options.index, ret_path);
}

/* -- Reading -- */

/* Restore the scrub position and the grace periods from the validated @body. */
static void progress_file_decode(struct shard *shard, struct bytes body)
{
    ASSERT(!shard->scrub.is_in_pass);

    struct shard_progress_file *progress_file = &shard->progress_file;
    const uint8_t *at = body.data + PROGRESS_HEAD_BYTES;
    struct scrub_position position = {.offset = (int64_t)get_le64(at + LOG_ID_BYTES)};
    memcpy(position.log.value, at, LOG_ID_BYTES);
    if (get_le16(body.data + 6) == 1 && position.offset >= 0) {
        scrub_set_position(shard, position);
    }
    uint32_t rows = get_le32(body.data + 8);
    at += POSITION_BYTES;
    progress_file->may_list_live_logs = false;
    for (uint32_t row = 0; row < rows; row++) {
        struct log_id id;
        memcpy(id.value, at, LOG_ID_BYTES);
        int64_t since_ms = (int64_t)MIN(get_le64(at + LOG_ID_BYTES), (uint64_t)EXPIRY_CLOCK_MS_MAX);
        expiry_clock_advance(shard->io, since_ms);
        if (!deleted_set_time(shard, &id, since_ms)) {
            progress_file->may_list_live_logs = true;
        }
        at += PROGRESS_ROW_BYTES;
    }
}

static bool body_is_valid(struct bytes body)
{
    if (body.count < FILE_BYTES_MIN ||
        memcmp(body.data, progress_magic, sizeof progress_magic) != 0 ||
        get_le16(body.data + 4) != PROGRESS_FILE_VERSION) {
        return false;
    }
    uint64_t rows = get_le32(body.data + 8);
    struct bytes checked = {body.data, body.count - PROGRESS_CRC_BYTES};
    return body.count == FILE_BYTES_MIN + rows * PROGRESS_ROW_BYTES &&
           get_le32(body.data + checked.count) == checksum_crc32c(0, checked);
}

void progress_file_load(struct shard *shard)
{
    ASSERT(!shard->progress_file.may_exist);
    ASSERT(!shard->scrub.has_position);

    struct io *io = shard->io;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct bytes_mut body = {0};
    /* Recovery listed the deleted logs before the expiry clock was started, so their times are not
     * valid yet. */
    deleted_restart_grace(shard);
    progress_file_dir(shard, dir);
    segment_path_join(path, dir, PROGRESS_FILE_NAME);
    int error = io_path_load(
        io, path, FILE_BYTES_MIN + (int64_t)PROGRESS_FILE_ROWS_MAX * PROGRESS_ROW_BYTES, &body);
    shard->progress_file.may_exist = error != ENOENT;
    /* The progress file records when logs were deleted. Until it has been read successfully, assume
     * that it has a stale entry for a log that was restored after its deletion (NTE-1). */
    shard->progress_file.may_list_live_logs = shard->progress_file.may_exist;
    if (body_is_valid((struct bytes){body.data, body.count})) {
        progress_file_decode(shard, (struct bytes){body.data, body.count - PROGRESS_CRC_BYTES});
    }
    io_free(io, body.data);
}

/* -- Writing -- */

/* Encode the contents of the progress file. The caller must free the result with io_free(). Returns
 * NULL if out of memory. */
static uint8_t *progress_file_encode(struct shard *shard, size_t *ret_count)
{
    /* The file has space for the deletion times of only so many logs. A deleted log that is left
     * out just starts its grace period again after a restart. */
    uint32_t rows = MIN(shard->deleted_count, PROGRESS_FILE_ROWS_MAX);
    size_t count = FILE_BYTES_MIN + (size_t)rows * PROGRESS_ROW_BYTES;
    uint8_t *data = io_alloc(shard->io, count, 1);
    if (!data) {
        return nullptr;
    }
    memcpy(data, progress_magic, sizeof progress_magic);
    put_le16(data + 4, PROGRESS_FILE_VERSION);
    put_le16(data + 6, shard->scrub.has_position ? 1 : 0);
    put_le32(data + 8, rows);
    uint8_t *at = data + PROGRESS_HEAD_BYTES;
    memcpy(at, shard->scrub.position.log.value, LOG_ID_BYTES);
    put_le64(at + LOG_ID_BYTES, (uint64_t)shard->scrub.position.offset);
    at += POSITION_BYTES;
    const struct deleted *deleted = shard->deleted;
    for (uint32_t row = 0; row < rows; row++) {
        ASSERT(deleted);
        memcpy(at, deleted->id.value, LOG_ID_BYTES);
        put_le64(at + LOG_ID_BYTES, (uint64_t)deleted->since_ms);
        at += PROGRESS_ROW_BYTES;
        deleted = deleted->next;
    }
    ASSERT(at == data + count - PROGRESS_CRC_BYTES);
    put_le32(at, checksum_crc32c(0, (struct bytes){data, count - PROGRESS_CRC_BYTES}));
    *ret_count = count;
    return data;
}

/* Prepare @write with the contents and the directory of the progress file. Returns false if out of
 * memory. */
static bool progress_file_plan(struct shard *shard, struct progress_file_write *write)
{
    ASSERT(!shard->progress_file.is_running);

    *write = (struct progress_file_write){.io = shard->io};
    write->data = progress_file_encode(shard, &write->count);
    if (!write->data) {
        return false;
    }
    progress_file_dir(shard, write->dir);
    shard->progress_file.may_exist = true;
    shard->progress_file.is_stale = false;
    return true;
}

/* Replace the progress file. Blocks, and normally runs on the thread pool. */
static void write_file(struct progress_file_write *write)
{
    struct bytes data = {write->data, write->count};
    write->err = segment_file_replace(write->io, write->dir, PROGRESS_FILE_NAME, data, nullptr);
}

static void progress_file_job_run(struct work *work)
{
    write_file(&work->as.progress_file);
}

static void progress_file_apply(struct shard *shard, struct work *work)
{
    ASSERT(shard->progress_file.is_running);

    shard->progress_file.is_running = false;
    if (work->as.progress_file.err == PYR_OK) {
        shard->progress_file.may_list_live_logs = false;
    } else {
        shard->progress_file.is_stale = true;
    }
    io_free(shard->io, work->as.progress_file.data);
}

/* -- Scheduling -- */

static bool progress_file_need_write(const struct shard *shard)
{
    return shard->scrub.is_in_pass || shard->progress_file.is_stale;
}

void shard_progress_file_step(struct shard *shard)
{
    struct shard_progress_file *progress_file = &shard->progress_file;
    ASSERT(!progress_file->is_running || progress_file->may_exist);
    if (progress_file->is_running || shard->moves || shard->is_stopping ||
        shard->failure.code != PYR_OK) {
        return;
    }
    if (!progress_file_need_write(shard)) {
        progress_file->due_ns = 0;
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (progress_file->due_ns != 0 && now_ns >= progress_file->due_ns) {
        struct work *work = shard->is_disk_full ? nullptr : shard_work_free(shard);
        if (work && progress_file_plan(shard, &work->as.progress_file)) {
            work_assign(work, WORK_PROGRESS_FILE, nullptr);
            work->run = progress_file_job_run;
            work->apply = progress_file_apply;
            progress_file->is_running = true;
            work_start(work, shard);
        }
        progress_file->due_ns = 0;
    }
    if (progress_file->due_ns == 0) {
        progress_file->due_ns = now_ns + PROGRESS_FILE_INTERVAL_NS;
    }
    shard_wake_by(shard, &progress_file->timer, progress_file->due_ns);
}

void progress_file_save(struct shard *shard)
{
    ASSERT(!shard->progress_file.is_running);
    ASSERT(shard->is_stopping);

    struct progress_file_write write;
    bool is_healthy = shard->failure.code == PYR_OK && !shard->is_disk_full;
    if (is_healthy && progress_file_need_write(shard) && progress_file_plan(shard, &write)) {
        write_file(&write);
        io_free(shard->io, write.data);
    }
}

enum pyr_err progress_file_remove(const struct shard *shard, struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    progress_file_dir(shard, dir);
    segment_path_join(path, dir, PROGRESS_FILE_NAME);
    int error = io_remove(shard->io, path);
    TRY(err_check_errno(reterr, error == ENOENT ? 0 : error, "remove '%s'", path));
    return io_dir_sync(shard->io, dir, reterr);
}

void progress_file_on_removed(struct shard *shard)
{
    struct shard_progress_file *progress_file = &shard->progress_file;
    progress_file->may_exist = false;
    progress_file->may_list_live_logs = false;
    /* Write the file again soon, or a restart would reset the other logs' grace periods. */
    progress_file->is_stale = true;
}
