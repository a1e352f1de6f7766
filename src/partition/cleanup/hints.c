/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Layout of the hints file. It saves two things across restarts: the position of the scrub (the
 * background checksum scan), and how much of its grace period each deleted log has waited before
 * its files are removed. Sizes are in bytes:
 *
 *   header          "PNOT", version (2), has scrub position (2), entry count (4)
 *   scrub position  log id (16), offset (8)
 *   each entry      log id (16), elapsed grace period in milliseconds (8)
 *   trailer         CRC32C of all the above (4)
 */
#include "partition/cleanup/hints.h"

#include <errno.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/by_path.h"
#include "partition/cleanup/trash.h"
#include "partition/shard/internal.h"
#include "segment/writer.h"

static const uint8_t magic[4] = {'P', 'N', 'O', 'T'};

enum {
    HINTS_VERSION = 1,
    HEAD_BYTES = 4 + 2 + 2 + 4,
    POSITION_BYTES = LOG_ID_BYTES + 8,
    ROW_BYTES = LOG_ID_BYTES + 8,
    CRC_BYTES = 4,
    FILE_BYTES_MIN = HEAD_BYTES + POSITION_BYTES + CRC_BYTES,
};

static void hints_dir(const struct shard *shard, char *ret_path)
{
    ASSERT(shard->options.index < shard->dir->shards);

    dir_wal_path(shard->dir, shard->dir->wal_generation, shard->options.index, ret_path);
}

/* -- Reading -- */

/* From the validated file contents @body, restore the position of the background checksum scan, and
 * how long each deleted log has already waited for its files to be removed. */
static void hints_decode(struct shard *shard, struct bytes body)
{
    ASSERT(body.count >= HEAD_BYTES + POSITION_BYTES);
    ASSERT(!shard->scrub.is_in_pass);

    struct shard_hints *hints = &shard->hints;
    hints->has_position = get_le16(body.data + 6) == 1;
    const uint8_t *at = body.data + HEAD_BYTES;
    memcpy(hints->position.log.value, at, LOG_ID_BYTES);
    hints->position.offset = (int64_t)get_le64(at + LOG_ID_BYTES);
    hints->has_position = hints->has_position && hints->position.offset >= 0;
    uint32_t rows = get_le32(body.data + 8);
    at += POSITION_BYTES;
    hints->may_list_live_logs = false;
    for (uint32_t row = 0; row < rows; row++) {
        struct log_id id;
        memcpy(id.value, at, LOG_ID_BYTES);
        uint64_t waited_ms = get_le64(at + LOG_ID_BYTES);
        waited_ms = MIN(waited_ms, (uint64_t)TIMEOUT_MS_MAX);
        hints->may_list_live_logs |= !deleted_set_waited(shard, &id, waited_ms * 1000000);
        at += ROW_BYTES;
    }
}

static bool body_is_valid(struct bytes body)
{
    if (body.count < FILE_BYTES_MIN || memcmp(body.data, magic, sizeof magic) != 0 ||
        get_le16(body.data + 4) != HINTS_VERSION) {
        return false;
    }
    uint64_t rows = get_le32(body.data + 8);
    struct bytes checked = {body.data, body.count - CRC_BYTES};
    return body.count == FILE_BYTES_MIN + rows * ROW_BYTES &&
           get_le32(body.data + checked.count) == checksum_crc32c(0, checked);
}

void hints_load(struct shard *shard)
{
    ASSERT(!shard->hints.may_exist);
    ASSERT(!shard->hints.has_position);

    struct io *io = shard->io;
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct bytes_mut body = {0};
    hints_dir(shard, dir);
    if (!segment_path_join(path, dir, HINTS_FILE_NAME)) {
        return;
    }
    int error = io_path_load(io, path, FILE_BYTES_MIN + (int64_t)HINTS_ROWS_MAX * ROW_BYTES, &body);
    shard->hints.may_exist = error != ENOENT;
    /* The hints file records how long ago each deleted log was deleted. Until it is read, assume
     * that it lists a log that has since been restored. Such an entry must be removed before that
     * log is deleted again, or the log's files would be removed too early. */
    shard->hints.may_list_live_logs = shard->hints.may_exist;
    if (body.count >= FILE_BYTES_MIN && body_is_valid((struct bytes){body.data, body.count})) {
        hints_decode(shard, (struct bytes){body.data, body.count - CRC_BYTES});
    }
    io_free(io, body.data);
}

/* -- Writing -- */

/* Encode the hints file. It records how far the background checksum scan has got, and how long each
 * deleted log has been waiting for its files to be removed. The caller must free the result with
 * io_free(). Returns NULL if out of memory. */
static uint8_t *hints_encode(struct shard *shard, size_t *ret_count)
{
    struct shard_hints *hints = &shard->hints;
    uint32_t rows = shard->deleted_count;
    /* Save at most HINTS_ROWS_MAX deleted logs. Leaving one out is safe: after a restart, it merely
     * waits longer before its files are removed. */
    rows = MIN(rows, HINTS_ROWS_MAX);
    size_t count = FILE_BYTES_MIN + (size_t)rows * ROW_BYTES;
    uint8_t *data = io_alloc(shard->io, count, 1);
    if (!data) {
        return NULL;
    }
    memcpy(data, magic, sizeof magic);
    put_le16(data + 4, HINTS_VERSION);
    put_le16(data + 6, hints->has_position ? 1 : 0);
    put_le32(data + 8, rows);
    uint8_t *at = data + HEAD_BYTES;
    memcpy(at, hints->position.log.value, LOG_ID_BYTES);
    put_le64(at + LOG_ID_BYTES, (uint64_t)hints->position.offset);
    at += POSITION_BYTES;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    const struct deleted *deleted = shard->deleted;
    for (uint32_t row = 0; row < rows; row++) {
        ASSERT(deleted);
        memcpy(at, deleted->id.value, LOG_ID_BYTES);
        put_le64(at + LOG_ID_BYTES, deleted_waited_ns(deleted, now_ns) / 1000000);
        at += ROW_BYTES;
        deleted = deleted->next;
    }
    ASSERT(at == data + count - CRC_BYTES);
    put_le32(at, checksum_crc32c(0, (struct bytes){data, count - CRC_BYTES}));
    *ret_count = count;
    return data;
}

/* Encode into @write what must survive a restart: the position of the background checksum scan, and
 * how long each deleted log has waited for its files to be removed. Returns false if out of
 * memory. */
static bool hints_plan(struct shard *shard, struct hints_write *write)
{
    ASSERT(!shard->hints.is_running);

    *write = (struct hints_write){.io = shard->io};
    write->data = hints_encode(shard, &write->count);
    if (!write->data) {
        return false;
    }
    hints_dir(shard, write->dir);
    shard->hints.may_exist = true;
    shard->hints.is_stale = false;
    return true;
}

/* Write the hints file. It saves how far the background checksum scan has got, and how long each
 * deleted log has waited for its files to be removed. Blocks; normally runs on the thread pool. */
static void hints_write_file(struct hints_write *write)
{
    ASSERT(write->count >= FILE_BYTES_MIN);

    struct bytes data = {write->data, write->count};
    write->err = segment_file_replace(write->io, write->dir, HINTS_FILE_NAME, data, NULL);
}

static void hints_job_run(struct work *work)
{
    hints_write_file(&work->as.hints);
}

/* Record the result of the background job that wrote the hints file. That file saves the position
 * of the background checksum scan, and how long each deleted log has been waiting for its files to
 * be removed. */
static void hints_apply(struct shard *shard, struct work *work)
{
    ASSERT(work->state == WORK_STATE_FINISHED);
    ASSERT(shard->hints.is_running);
    ASSERT(work->kind == WORK_HINTS);

    shard->hints.is_running = false;
    shard->hints.is_stale |= work->as.hints.err != PYR_OK;
    shard->hints.may_list_live_logs &= work->as.hints.err != PYR_OK;
    io_free(shard->io, work->as.hints.data);
    work->state = WORK_STATE_FREE;
}

/* -- Scheduling -- */

static bool hints_need_write(const struct shard *shard)
{
    return shard->deleted || shard->scrub.is_in_pass || shard->hints.is_stale;
}

static uint64_t hints_interval_ns(const struct shard *shard)
{
    ASSERT(hints_need_write(shard));
    ASSERT(shard->failure.code == PYR_OK);

    uint64_t grace_ns = shard->options.delete_grace_ns / HINTS_GRACE_SHARE;
    bool is_slow = !shard->scrub.is_in_pass && grace_ns > HINTS_INTERVAL_NS;
    return is_slow ? grace_ns : HINTS_INTERVAL_NS;
}

/* The timer only wakes the event loop; shard_step() does the work. */
static void hints_timer_fire(struct io_timer *timer)
{
    (void)timer;
}

void shard_hints_step(struct shard *shard)
{
    struct shard_hints *hints = &shard->hints;
    ASSERT(!hints->is_running || hints->may_exist);
    if (hints->is_running || shard->moves || shard->is_stopping || shard->failure.code != PYR_OK) {
        return;
    }
    if (!hints_need_write(shard)) {
        hints->due_ns = 0;
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    uint64_t wait_ns = hints_interval_ns(shard);
    if (hints->due_ns != 0 && now_ns >= hints->due_ns) {
        struct work *work = shard->is_disk_full ? NULL : shard_work_free(shard);
        if (work && hints_plan(shard, &work->as.hints)) {
            work->kind = WORK_HINTS;
            work->run = hints_job_run;
            work->apply = hints_apply;
            work->partition = NULL;
            hints->is_running = true;
            work_start(work, shard->loop);
        }
        hints->due_ns = 0;
    }
    hints->due_ns = hints->due_ns == 0 ? now_ns + wait_ns : hints->due_ns;
    if (!hints->timer.is_started || hints->timer.deadline_ns > hints->due_ns) {
        hints->timer.fire = hints_timer_fire;
        io_timer_start(shard->loop, &hints->timer, hints->due_ns);
    }
}

void hints_save(struct shard *shard)
{
    ASSERT(!shard->hints.is_running);
    ASSERT(shard->is_stopping);

    struct hints_write write;
    bool is_healthy = shard->failure.code == PYR_OK && !shard->is_disk_full;
    if (is_healthy && hints_need_write(shard) && hints_plan(shard, &write)) {
        hints_write_file(&write);
        io_free(shard->io, write.data);
    }
}

enum pyr_err hints_remove(const struct shard *shard, struct pyr_error *reterr)
{
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    hints_dir(shard, dir);
    if (!segment_path_join(path, dir, HINTS_FILE_NAME)) {
        return PYR_OK;
    }
    int error = io_remove(shard->io, path);
    error = error == ENOENT ? 0 : error;
    if (error == 0) {
        error = io_sync_dir(shard->io, dir);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "remove '%s'", path);
}

void hints_on_removed(struct shard *shard)
{
    struct shard_hints *hints = &shard->hints;
    hints->may_exist = false;
    hints->may_list_live_logs = false;
    /* The hints file held the time since deletion of every deleted log that is
     * still on disk. Write it again soon, or a restart would reset those times and keep the logs on
     * disk for longer. */
    uint64_t soon_ns = io_now_mono_ns(shard->io) + HINTS_INTERVAL_NS;
    hints->due_ns = hints->due_ns == 0 || hints->due_ns > soon_ns ? soon_ns : hints->due_ns;
}
