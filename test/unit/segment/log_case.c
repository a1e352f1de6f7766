/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the segment test fixture. Jobs run synchronously.
 */
#include "log_case.h"

#include <stdio.h>

#include "io/full_io.h"
#include "lib/case.h"
#include "record/builder.h"
#include "record/iterator.h"
#include "segment/recovery/recover.h"

enum {
    RECORDS_DEFAULT = 3,
    BATCH_MEMORY = 1 << 20,
    READ_MEMORY = 1 << 21,
    PARTS_MAX = 512,
};

static const struct log_id case_log = {{7, 1, 4, 9}};

void log_case_init(struct log_case *subject, struct io *io, const char *dir, int64_t segment_bytes)
{
    *subject = (struct log_case){.io = io, .dir = dir, .epoch = 0, .timestamp_ms = 1000};
    file_cache_init(&subject->files, io, 4);
    subject->options = (struct segment_log_options){
        .io = io,
        .files = &subject->files,
        .dir = dir,
        .log = case_log,
        .segment_bytes_max = segment_bytes,
    };
    subject->recovery_point = (struct segment_end){.epoch = -1};
    struct segment_metadata metadata = {.log = case_log, .topic = {{1, 2, 3}}};
    enum pyr_err err = segment_log_create(io, dir, &metadata, &subject->error);
    CHECK(err == PYR_OK || err == PYR_ERR_EXISTS);
}

enum pyr_err log_case_open(struct log_case *subject)
{
    struct recovery_point claim = {
        .offset_start = subject->start,
        .offset_end = subject->recovery_point.offset,
        .has_end_digest = true,
        .digest = subject->recovery_point.digest,
        .epoch = subject->recovery_point.epoch,
        .may_repair = subject->may_repair,
        .is_only_copy = subject->is_only_copy,
        .position = subject->recovery_point.bytes,
        .segment_base = subject->recovery_point.segment,
    };
    CHECK(!subject->log);
    return segment_log_open(&subject->options, &claim, &subject->report, &subject->log,
                            &subject->error);
}

void log_case_close(struct log_case *subject)
{
    segment_log_close(subject->log);
    subject->log = nullptr;
    file_cache_deinit(&subject->files);
}

int64_t log_case_end(const struct log_case *subject)
{
    return segment_log_end(subject->log).offset;
}

/* Generate the value of the record at @offset: text, then padding. */
static size_t value_of(int64_t offset, int32_t epoch, uint32_t extra, char *value, size_t capacity)
{
    size_t count =
        (size_t)snprintf(value, capacity, "value %lld of epoch %d", (long long)offset, epoch);
    assert_true(count + extra < capacity);
    memset(value + count, (int)('a' + offset % 26), extra);
    return count + extra;
}

struct bytes log_case_batch(struct log_case *subject, struct bytes_mut memory, int64_t offset)
{
    static char value[BATCH_MEMORY];
    struct builder builder;
    uint32_t count = subject->records_per_batch ? subject->records_per_batch : RECORDS_DEFAULT;

    builder_init(&builder, memory);
    for (uint32_t index = 0; index < count; index++) {
        size_t bytes =
            value_of(offset + index, subject->epoch, subject->value_bytes, value, sizeof value);
        struct record record = {
            .timestamp = subject->timestamp_ms,
            .key = subject->key ? bytes_of_text(subject->key) : (struct bytes){0},
            .value = {.data = (const uint8_t *)value, .count = bytes},
        };
        assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.base_offset = offset;
    stamp.epoch = subject->epoch;
    struct bytes_mut batch = builder_seal(&builder, &stamp);
    subject->timestamp_ms += 10;
    return (struct bytes){.data = batch.data, .count = batch.count};
}

/* Run one append job. *@ret_taken is the number of bytes consumed. */
static enum pyr_err append_once(struct log_case *subject,
                                const struct bytes *parts,
                                size_t count,
                                uint64_t *ret_taken)
{
    struct segment_append *job = calloc(1, sizeof *job);
    assert_non_null(job);
    enum pyr_err err =
        segment_append_plan(subject->log, job, parts, count, subject->clock_ms, &subject->error);
    if (err == PYR_OK) {
        segment_append_run(job);
        err = segment_append_apply(subject->log, job, &subject->error);
        *ret_taken = job->bytes_taken;
    }
    free(job);
    return err;
}

enum pyr_err log_case_append(struct log_case *subject, uint32_t batches)
{
    static uint8_t *memory[PARTS_MAX];
    static struct bytes parts[PARTS_MAX];
    int64_t offset = log_case_end(subject);
    enum pyr_err err = PYR_OK;

    assert_true(batches <= PARTS_MAX);
    uint32_t records = subject->records_per_batch ? subject->records_per_batch : RECORDS_DEFAULT;
    for (uint32_t index = 0; index < batches; index++) {
        size_t capacity = (size_t)records * (subject->value_bytes + 128) + 256;
        memory[index] = malloc(capacity);
        assert_non_null(memory[index]);
        parts[index] = log_case_batch(
            subject, (struct bytes_mut){.data = memory[index], .count = capacity}, offset);
        offset += records;
    }
    size_t first = 0;
    while (err == PYR_OK && first < batches) {
        uint64_t taken = 0;
        err = append_once(subject, parts + first, batches - first, &taken);
        while (taken > 0) {
            assert_true(taken >= parts[first].count);
            taken -= parts[first].count;
            first++;
        }
    }
    for (uint32_t index = 0; index < batches; index++) {
        free(memory[index]);
    }
    return err;
}

enum pyr_err log_case_append_batch(struct log_case *subject, struct bytes_mut batch)
{
    const struct bytes part = {batch.data, batch.count};
    uint64_t taken = 0;
    enum pyr_err err = PYR_OK;

    batch_set_offset_and_epoch(batch, log_case_end(subject), subject->epoch);
    while (err == PYR_OK && taken == 0) { /* A job that finds its segment full takes nothing. */
        err = append_once(subject, &part, 1, &taken);
    }
    return err;
}

enum pyr_err log_case_sync(struct log_case *subject)
{
    struct segment_sync *job = calloc(1, sizeof *job);
    assert_non_null(job);
    enum pyr_err err = PYR_OK;
    int64_t end = log_case_end(subject);
    do {
        err = segment_sync_plan(subject->log, job, &subject->error);
        if (err == PYR_OK) {
            segment_sync_run(job);
            err = segment_sync_apply(subject->log, job, &subject->error);
        }
    } while (err == PYR_OK && segment_log_synced(subject->log).offset < end);
    if (err == PYR_OK) {
        subject->recovery_point = segment_log_synced(subject->log);
    }
    free(job);
    return err;
}

int64_t log_case_check(struct bytes data, int64_t offset, int64_t offset_end, size_t *ret_bytes)
{
    static char value[BATCH_MEMORY];
    struct batch_header header;
    struct record_iter walk;
    struct record_view view;
    int64_t count = 0;

    assert_int_equal(batch_header_read(data, &header, nullptr), PYR_OK);
    assert_int_equal(batch_verify(data, &header, nullptr), PYR_OK);
    record_iter_init(&walk, &header, batch_records(data, &header));
    while (record_iter_next(&walk, &view)) {
        /* Expect the text for this offset and epoch, followed only by padding. */
        size_t bytes = value_of(view.offset, header.epoch, 0, value, sizeof value);
        assert_true(view.value.count >= bytes);
        assert_memory_equal(view.value.data, value, bytes);
        for (size_t at = bytes; at < view.value.count; at++) {
            assert_int_equal(view.value.data[at], 'a' + view.offset % 26);
        }
        count += view.offset >= offset && view.offset < offset_end;
    }
    assert_int_equal(record_iter_end(&walk, nullptr), PYR_OK);
    *ret_bytes = header.bytes;
    return count;
}

int64_t log_case_read(struct log_case *subject, int64_t offset, size_t bytes_max)
{
    static uint8_t memory[READ_MEMORY];
    struct segment_cursor cursor = {0};
    int64_t count = 0;
    int64_t end = log_case_end(subject);
    while (offset < end) {
        struct segment_view view;
        struct segment_run run;
        struct segment_read want = {
            .offset = offset,
            .offset_end = INT64_MAX,
            .bytes_max = bytes_max,
            .buffer = {.data = memory, .count = sizeof memory},
            .cursor = &cursor,
        };
        enum pyr_err err = segment_log_view(subject->log, offset, &view, &subject->error);
        if (err != PYR_OK) {
            return -1;
        }
        err = segment_view_read(&view, &want, &run, &subject->error);
        segment_log_view_release(subject->log, &view);
        if (err != PYR_OK) {
            return -1;
        }
        for (size_t used = 0; used < run.data.count;) {
            size_t bytes = 0;
            struct bytes rest = {.data = run.data.data + used, .count = run.data.count - used};
            count += log_case_check(rest, offset, end, &bytes);
            used += bytes;
        }
        segment_handle_release(run.handle);
        assert_true(run.offset_next > offset);
        offset = run.offset_next;
    }
    return count;
}

const char *log_case_path(struct log_case *subject, int64_t base, enum segment_kind kind)
{
    static char paths[8][PATH_BYTES_MAX];
    static unsigned next;
    char *path = paths[next++ % 8];
    segment_path(path, subject->dir, base, kind, SEGMENT_SUFFIX_NONE);
    return path;
}

uint8_t *log_case_load(struct io *io, const char *path, size_t *ret_count)
{
    struct io_file *file = nullptr;
    int64_t bytes = 0;
    if (io_open(io, path, IO_OPEN_READ, &file) != 0) {
        return nullptr;
    }
    assert_int_equal(io_bytes(io, file, &bytes), 0);
    uint8_t *data = malloc((size_t)bytes + 1);
    assert_non_null(data);
    assert_int_equal(io_read_whole(io, file,
                                   (struct bytes_mut){.data = data, .count = (size_t)bytes}, 0,
                                   ret_count),
                     0);
    io_close(io, file);
    return data;
}

void log_case_poke(struct io *io, const char *path, int64_t position, struct bytes data)
{
    struct io_file *file = nullptr;
    assert_int_equal(io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
    if (data.count > 0) {
        assert_int_equal(io_write_whole(io, file, data, position, false), 0);
    } else {
        assert_int_equal(io_truncate(io, file, position), 0);
    }
    io_close(io, file);
}
