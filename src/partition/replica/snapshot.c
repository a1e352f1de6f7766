/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a replica's state from its snapshot and log, and saves snapshots in the background.
 *
 * The state is built at open, and rebuilt after a truncation deeper than its undo history or after
 * running out of memory. Building blocks. A failed build is retried with backoff; meanwhile
 * idempotent and conditional appends fail, but the log keeps working.
 *
 * A job saves a snapshot as of the commit offset after every 16 MiB of batches. While the log
 * starts at 0, a snapshot only speeds up startup, and one that is ahead of the log after a crash is
 * ignored (FOL-2). Saving only when the committed data is locally durable makes that rare.
 *
 * Once the log start has advanced, the snapshot is the only record of the deleted part
 * (log_start.c). If it is ahead of the log, the replica waits: its offset is committed, so the log
 * will reach it.
 */
#include "io/full_io.h"
#include "partition/log/internal.h"
#include "partition/log/reader.h"
#include "partition/replica/internal.h"
#include "segment/writer.h"

/* A snapshot write in progress. */
struct fold_save {
    struct io_job job;
    struct member *member;
    struct io *io;
    char folder[PATH_BYTES_MAX];
    uint8_t *data;
    size_t count;
    int64_t offset; /* The offset that the snapshot covers. */
    enum pyr_err err;
    bool is_done;
};

/* -- The snapshot -- */

/* Read a whole file, or return NULL. The caller must free the result with io_free(). */
static uint8_t *file_read(struct io *io, const char *path, size_t *ret_count)
{
    struct io_file *file = NULL;
    int64_t bytes = 0;
    if (io_open(io, path, IO_OPEN_READ, &file) != 0) {
        return NULL;
    }
    int error = io_bytes(io, file, &bytes);
    bool is_ours = error == 0 && bytes > 0 && bytes <= (int64_t)fold_encoded_bytes_max();
    uint8_t *data = is_ours ? io_alloc(io, (size_t)bytes, 1) : NULL;
    if (data) {
        error = io_read_whole(io, file, (struct bytes_mut){data, (size_t)bytes}, 0, ret_count);
    }
    io_close(io, file);
    if (data && error != 0) {
        io_free(io, data);
        return NULL;
    }
    return data;
}

/* Read the snapshot file, or return NULL. The caller must free the result with io_free(). */
static uint8_t *snapshot_read(const struct partition *partition, size_t *ret_count)
{
    char folder[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    ASSERT(partition->shard);

    folder_path(partition->shard->folder, partition->name, folder);
    return segment_path_join(path, folder, FOLD_FILE_NAME)
               ? file_read(partition->shard->io, path, ret_count)
               : NULL;
}

static bool has_place(const struct member *member, struct quorum_position place)
{
    const struct epoch_table *epochs = &member->replica.epochs;

    return place.end <= epochs->offset_end && epochs_before(epochs, place.end) == place.epoch;
}

/* Start waiting for the log to reach the snapshot in @data, using its configuration meanwhile.
 * Returns PYR_ERR_BUSY on success, PYR_ERR_CORRUPT if the snapshot is invalid or not ahead of the
 * log, or PYR_ERR_NO_MEMORY. */
static enum pyr_err snapshot_await(struct member *member, struct bytes data)
{
    struct partition *partition = member->partition;
    struct fold_place place = {0};
    ASSERT(!member->fold.is_known);

    bool is_ahead = fold_inspect(data, &partition->id, &place) == PYR_OK &&
                    place.position.end > partition->offset_start &&
                    !has_place(member, place.position);
    struct membership *membership = &member->membership;
    if (is_ahead && !membership->is_known) {
        /* The local log differs from its peers' there. */
        int64_t end = member->replica.epochs.offset_end;
        end = place.position.end > end ? place.position.end : end;
        bool has_members = place.has_members && !MUTANT(blind_by_old_members); /* BLD-1 */
        if (membership_begin(membership, has_members ? &place.members : NULL, end,
                             place.position.end) != PYR_OK) {
            return PYR_ERR_NO_MEMORY;
        }
    }
    if (is_ahead) {
        member_fold_await(member, place.position);
    }
    return is_ahead ? PYR_ERR_BUSY : PYR_ERR_CORRUPT;
}

/* Initialize the state from the snapshot if the log contains its position, or else empty if the log
 * starts at 0. Otherwise wait for the log to reach the snapshot. */
static enum pyr_err snapshot_load(struct member *member)
{
    struct partition *partition = member->partition;
    struct io *io = partition->shard->io;
    ASSERT(!member->fold.is_known);
    ASSERT(partition->offset_start <= partition->offset_committed);

    size_t count = 0;
    uint8_t *data = snapshot_read(partition, &count);
    enum pyr_err err = PYR_ERR_NOT_FOUND;
    if (data) {
        err = fold_decode(&member->fold, (struct bytes){data, count}, &partition->id,
                          &member->replica.epochs, partition->offset_committed);
    }
    if (err == PYR_OK && member->fold.conditions.offset_end < partition->offset_start) {
        fold_forget(&member->fold); /* Only a manually placed file can be this old (STR-2). */
        err = PYR_ERR_CORRUPT;
    }
    if (err == PYR_OK) {
        member->fold_saved = member->fold.conditions.offset_end;
        member->counts.fold_snapshots++;
    } else if (partition->offset_start == 0) {
        fold_begin(&member->fold, 0, partition->offset_committed);
        err = PYR_OK;
    } else if (err != PYR_ERR_NO_MEMORY) {
        err = snapshot_await(member, (struct bytes){data, count});
    }
    io_free(io, data);
    return err;
}

/* -- Applying the log -- */

/* Apply the batches of @run that have not been applied yet. */
static enum pyr_err run_fold(struct fold *fold, struct bytes run)
{
    ASSERT(fold->is_known);
    ASSERT(run.count > 0);

    while (run.count > 0 && fold->is_known) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(run, &header, NULL);
        ASSERT(err == PYR_OK); /* The reader has verified it. */
        if (header.base_offset >= fold->conditions.offset_end) {
            fold_append(fold, (struct bytes){run.data, header.bytes}, &header);
        }
        run = (struct bytes){run.data + header.bytes, run.count - header.bytes};
    }
    return fold->is_known ? PYR_OK : PYR_ERR_NO_MEMORY;
}

/* Apply the segment that holds *@offset, and advance *@offset. */
static enum pyr_err segments_fold(struct member *member, struct log_reader *reader, int64_t *offset)
{
    struct segment_log *segments = member->partition->segments;
    ASSERT(member->fold.is_known);
    ASSERT(*offset < member->partition->offset_written); /* PAR-9 */

    struct segment_view view;
    enum pyr_err err = segment_log_view(segments, *offset, &view, NULL);
    if (err != PYR_OK) {
        return err;
    }
    int64_t end = segment_log_end(segments).offset;
    int64_t base = segment_log_segment_of(segments, *offset);
    ASSERT(base <= *offset);
    while (err == PYR_OK && *offset < end && segment_log_segment_of(segments, *offset) == base) {
        const struct segment_read want = {.offset = *offset,
                                          .offset_end = member->partition->offset_written,
                                          .bytes_max = FOLD_READ_BYTES};
        err = log_reader_read(reader, &view, want, NULL);
        if (err == PYR_OK && reader->run.data.count > 0) {
            err = run_fold(&member->fold, reader->run.data);
        }
        *offset = err == PYR_OK ? reader->run.offset_next : *offset;
        log_reader_release(reader);
    }
    segment_log_view_release(segments, &view);
    return err;
}

/* Apply the rest of the log. */
static enum pyr_err log_fold(struct member *member)
{
    struct partition *partition = member->partition;
    struct log_reader reader = {.buffer_bytes_min = FOLD_READ_BYTES};
    ASSERT(member->fold.is_known);

    int64_t offset = member->fold.conditions.offset_end;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && offset < partition->offset_end) {
        struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
        if (chunk) {
            struct cache_place place = {0};
            err = run_fold(&member->fold, cache_chunk_part(chunk, offset, INT64_MAX, &place));
            offset = place.offset;
            cache_chunk_release(chunk);
            continue;
        }
        err = segments_fold(member, &reader, &offset);
    }
    log_reader_deinit(&reader);
    if (err == PYR_ERR_CORRUPT && member->damage < 0) {
        member->damage = offset; /* See repair.c. */
    }
    return err;
}

/* Build the state. If the log is damaged, fall back to waiting for a snapshot that is ahead of it
 * (repair.c). */
static enum pyr_err fold_read(struct member *member)
{
    ASSERT(!member->fold.is_known);
    ASSERT(member->fold_awaits.end == 0);

    enum pyr_err err = snapshot_load(member);
    if (err == PYR_OK) {
        err = log_fold(member);
        if (err == PYR_ERR_CORRUPT) {
            size_t count = 0;
            uint8_t *data = snapshot_read(member->partition, &count);
            fold_forget(&member->fold);
            err = snapshot_await(member, (struct bytes){data, count});
            io_free(member->partition->shard->io, data);
        }
    }
    return err;
}

void member_fold_build(struct member *member)
{
    struct partition *partition = member->partition;
    ASSERT(!member->fold.is_known);
    ASSERT(!member_waits(member));

    member->fold_awaits = (struct quorum_position){0};
    member->counts.fold_builds++;
    member->fold_failure = fold_read(member);
    if (member->fold_awaits.end > 0) {
        return;
    }
    if (member->fold_failure != PYR_OK) {
        uint64_t wait_ns = FOLD_RETRY_NS << member->fold_failures;
        member->fold_failures += member->fold_failures < FOLD_RETRY_DOUBLINGS;
        member->fold_retry_ns = io_now_mono_ns(partition->shard->io) + wait_ns;
        fold_forget(&member->fold);
        return;
    }
    member->fold_failures = 0;
    ASSERT(member->fold.conditions.offset_end == partition->offset_end); /* FOL-1 */
    int64_t stamp_ms = member->fold.producers.clock.stamp_ms;
    clock_settle(partition, stamp_ms > 0 ? stamp_ms : 0);
}

void member_fold_await(struct member *member, struct quorum_position place)
{
    ASSERT(place.end > 0);
    ASSERT(member_fold_is_quiet(member));

    fold_forget(&member->fold);
    member->fold_saved = place.end;
    member->fold_awaits = place;
    member->fold_failure = PYR_ERR_BUSY;
}

/* Return whether the log has reached the awaited snapshot position, or none is awaited. */
static bool is_awaited_there(const struct member *member)
{
    ASSERT(!member->fold.is_known);

    return member->fold_awaits.end == 0 || has_place(member, member->fold_awaits);
}

/* -- Saving -- */

static void save_run(struct io_job *job)
{
    struct fold_save *save = job->ctx;
    ASSERT(!save->is_done);

    struct bytes data = {save->data, save->count};
    save->err = segment_file_replace(save->io, save->folder, FOLD_FILE_NAME, data, NULL);
}

static void save_done(struct io_job *job)
{
    struct fold_save *save = job->ctx;
    ASSERT(!save->is_done);

    save->is_done = true;
    member_note(save->member);
}

static void save_free(struct io *io, struct fold_save *save)
{
    if (save) {
        io_free(io, save->data);
        io_free(io, save);
    }
}

/* Start saving a snapshot as of the commit offset. Does nothing if out of memory. */
static void save_begin(struct member *member)
{
    struct partition *partition = member->partition;
    struct io *io = partition->shard->io;
    ASSERT(!member->saving);
    ASSERT(member->fold.is_known);

    struct fold_save *save = io_alloc(io, sizeof *save, _Alignof(struct fold_save));
    uint8_t *data = NULL;
    if (save) {
        data = fold_encode(&member->fold, &partition->id, &member->replica.epochs, &save->count);
    }
    member->fold.bytes_news = 0; /* Also on failure: retry after another interval. */
    if (!data) {
        io_free(io, save);
        return;
    }
    save->member = member;
    save->offset = member->fold.conditions.committed;
    save->io = io;
    save->data = data;
    save->job = (struct io_job){.run = save_run, .done = save_done, .ctx = save};
    folder_path(partition->shard->folder, partition->name, save->folder);
    member->saving = save;
    member->counts.fold_saves++;
    io_job_start(partition->shard->loop, &save->job);
}

/* Return whether a snapshot can be saved and at least @bytes were appended since the last one. */
static bool save_is_due(const struct member *member, uint64_t bytes)
{
    const struct partition *partition = member->partition;
    const struct shard *shard = partition->shard;

    if (member->fold.bytes_news < bytes) {
        return false;
    }
    bool is_well = shard->failure.code == PYR_OK && !shard->is_disk_full &&
                   member->failure.code == PYR_OK && !partition->is_deleting;
    bool is_durable =
        partition->offset_durable >= partition->offset_committed || MUTANT(snapshot_ahead_of_log);
    return is_well && is_durable && member->fold.is_known && !member->saving;
}

static uint64_t save_bytes(const struct member *member)
{
    uint64_t bytes = member->options.fold_save_bytes;
    ASSERT(member->partition);

    return bytes > 0 ? bytes : FOLD_SAVE_BYTES;
}

uint64_t member_fold_due_ns(const struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->failure.code == PYR_OK);

    if (!member->fold.is_known) {
        return is_awaited_there(member) ? member->fold_retry_ns : UINT64_MAX;
    }
    return save_is_due(member, save_bytes(member)) ? 0 : UINT64_MAX;
}

void member_fold_step(struct member *member)
{
    struct io *io = member->partition->shard->io;
    ASSERT(member->failure.code == PYR_OK);

    if (member->saving && member->saving->is_done) {
        bool is_newer =
            member->saving->err == PYR_OK && member->saving->offset > member->fold_saved;
        member->fold_saved = is_newer ? member->saving->offset : member->fold_saved;
        save_free(io, member->saving);
        member->saving = NULL;
    }
    bool is_due = !member->fold.is_known && !member_waits(member) && is_awaited_there(member) &&
                  io_now_mono_ns(io) >= member->fold_retry_ns;
    if (is_due) {
        member_fold_build(member);
    }
    if (save_is_due(member, save_bytes(member))) {
        save_begin(member);
    }
}

bool member_fold_covers(struct member *member, int64_t offset)
{
    ASSERT(member->fold.is_known);
    ASSERT(offset <= member->fold.conditions.committed);

    if (member->fold_saved >= offset || MUTANT(start_without_fold)) {
        return true;
    }
    /* Try even on a full disk: the snapshot is small and allows segments to be deleted. */
    const struct partition *partition = member->partition;
    bool may_save = !member->saving && partition->shard->failure.code == PYR_OK &&
                    !partition->is_deleting &&
                    partition->offset_durable >= partition->offset_committed;
    if (may_save) {
        save_begin(member);
    }
    return false;
}

void member_fold_stop(struct member *member)
{
    ASSERT(member->partition);
    ASSERT(!member->is_stopping);

    uint64_t bytes = save_bytes(member) / FOLD_SAVE_STOP_SHARE;
    if (save_is_due(member, bytes > 0 ? bytes : 1)) {
        save_begin(member);
    }
}

bool member_fold_is_quiet(const struct member *member)
{
    ASSERT(member->partition);

    return !member->saving || member->saving->is_done;
}

void member_fold_end(struct member *member)
{
    ASSERT(member_fold_is_quiet(member));
    ASSERT(!member->partition->fold || member->partition->fold == &member->fold);

    member->partition->fold = NULL;
    save_free(member->partition->shard->io, member->saving);
    member->saving = NULL;
    fold_forget(&member->fold);
}

const struct fold *member_fold(const struct member *member)
{
    ASSERT(member->partition);

    return &member->fold;
}
