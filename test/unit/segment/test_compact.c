/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests compaction against a model of the latest value per key, and with concurrent readers. Covers
 * segment/compaction/compact.c, segment/aborted.c, segment/compaction/offset_map.c and
 * segment/compaction/compact_filter.c.
 */
#include <lz4frame.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/prng.h"
#include "io/budget.h"
#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "record/compress.h"
#include "record/iterator.h"
#include "record/marker.h"
#include "segment/aborted.h"
#include "segment/compaction/compact.h"
#include "segment/compaction/compact_filter.h"
#include "segment/compaction/offset_map.h"
#include "unit/io/backend.h"

/* -- Fixture: a log of keyed records, and a list of what was written -- */

enum { KEYS = 40, RECORDS_MAX = 4000, BATCH_CAPACITY = 65536 };

struct fixture {
    struct io *io;
    struct log_case log;
    struct prng prng;
    int key[RECORDS_MAX];      /* Key of each record; -1: no key; -2: not appended. */
    bool is_null[RECORDS_MAX]; /* A tombstone. */
    int64_t count;
};

static void setup(struct fixture *fixture, int64_t segment_bytes)
{
    fixture->io = backend_create(&(struct backend_options){0});
    const char *dir = backend_path(backend_dir(fixture->io), "topic-0");
    log_case_init(&fixture->log, fixture->io, strdup(dir), segment_bytes);
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
    fixture->prng = prng_of(case_seed(7), 0);
    fixture->count = 0;
}

static void teardown(struct fixture *fixture)
{
    log_case_close(&fixture->log);
    free(bytes_unconst(fixture->log.dir));
    io_destroy(fixture->io);
}

static size_t key_text(int key, char *text)
{
    return (size_t)snprintf(text, 32, "key-%d", key);
}

static size_t value_text(int64_t offset, char *text)
{
    return (size_t)snprintf(text, 64, "value of the record at offset %lld", (long long)offset);
}

/* Compress the builder's records with LZ4 into @out. */
static struct bytes compress_batch(struct builder *builder,
                                   const struct batch_identity *stamp,
                                   struct bytes_mut out)
{
    alignas(16) static uint8_t workspace[1 << 17];
    size_t count = 0;
    assert_true(compress_encode_workspace_bytes() <= sizeof workspace);
    count = compress_records(
        BATCH_CODEC_LZ4, builder_records(builder), (struct bytes_mut){workspace, sizeof workspace},
        (struct bytes_mut){out.data + BATCH_HEADER_BYTES, out.count - BATCH_HEADER_BYTES});
    CHECK(count > 0);
    struct bytes_mut packed = {.data = out.data, .count = BATCH_HEADER_BYTES + count};
    builder_seal_compressed(builder, stamp, BATCH_CODEC_LZ4, packed);
    return (struct bytes){.data = packed.data, .count = packed.count};
}

static void append_bytes(struct fixture *fixture, struct bytes batch)
{
    struct segment_append job;
    uint64_t taken = 0;
    while (taken < batch.count) {
        assert_int_equal(
            segment_append_plan(fixture->log.log, &job, &batch, 1, fixture->log.clock_ms, nullptr),
            PYR_OK);
        segment_append_run(&job);
        assert_int_equal(segment_append_apply(fixture->log.log, &job, &fixture->log.error), PYR_OK);
        taken += job.bytes_taken;
    }
}

/* Add a record of a random key, or none. */
static void add_keyed(struct fixture *fixture, struct builder *builder)
{
    char key[32];
    char value[64];
    int64_t offset = fixture->count;
    int number = (int)prng_below(&fixture->prng, KEYS + 2);
    fixture->key[offset] = number < KEYS ? number : -1;
    fixture->is_null[offset] = number < KEYS && prng_below(&fixture->prng, 5) == 0;
    struct record row = {.timestamp = 1000 + offset};
    if (number < KEYS) {
        row.key = (struct bytes){(const uint8_t *)key, key_text(number, key)};
    }
    if (!fixture->is_null[offset]) {
        row.value = (struct bytes){(const uint8_t *)value, value_text(offset, value)};
    }
    assert_int_equal(builder_add(builder, &row, nullptr), PYR_OK);
    fixture->count++;
}

/* Append batches with random keys. Every fourth batch is compressed, and about one record in five
 * is a tombstone. */
static void append_keyed(struct fixture *fixture, int batches)
{
    static uint8_t memory[BATCH_CAPACITY];
    static uint8_t packed[BATCH_CAPACITY];
    for (int index = 0; index < batches; index++) {
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        struct batch_identity stamp = BATCH_IDENTITY_NONE;
        stamp.base_offset = fixture->count;
        stamp.epoch = fixture->log.epoch;
        uint64_t records = 1 + prng_below(&fixture->prng, 6);
        for (uint64_t record = 0; record < records; record++) {
            add_keyed(fixture, &builder);
        }
        if (index % 4 == 0) {
            append_bytes(fixture, compress_batch(&builder, &stamp,
                                                 (struct bytes_mut){packed, sizeof packed}));
        } else {
            struct bytes_mut batch = builder_seal(&builder, &stamp);
            append_bytes(fixture, (struct bytes){batch.data, batch.count});
        }
    }
}

static struct segment_compact_options options_up_to(struct fixture *fixture, int64_t clean)
{
    return (struct segment_compact_options){
        .offset_clean = clean,
        .offset_limit = fixture->log.recovery_point.offset,
        .map_bytes = 1 << 20,
        .seed = 99,
    };
}

/* Run a compaction to its end; return its report. */
static struct segment_compact_report compact(struct fixture *fixture,
                                             const struct segment_compact_options *options)
{
    struct segment_compact *compaction = nullptr;
    struct segment_compact_report report = {0};
    assert_int_equal(
        segment_compact_create(fixture->log.log, options, &compaction, &fixture->log.error),
        PYR_OK);
    if (!compaction) {
        return report;
    }
    enum segment_compact_step step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, 500);
        step = segment_compact_next(compaction);
    }
    IGNORE_ERROR(segment_compact_error(compaction, &fixture->log.error),
                 "the fixture keeps the error");
    assert_int_equal(step, SEGMENT_COMPACT_DONE);
    report = segment_compact_report(compaction);
    segment_compact_destroy(compaction);
    return report;
}

/* Return whether the record at @offset must survive compaction up to @limit. */
static bool must_survive(const struct fixture *fixture,
                         int64_t offset,
                         int64_t limit,
                         int64_t purge)
{
    int key = fixture->key[offset];
    if (key < 0 || offset >= limit) {
        return true;
    }
    for (int64_t later = offset + 1; later < limit; later++) {
        if (fixture->key[later] == key) {
            return false;
        }
    }
    return !(fixture->is_null[offset] && offset < purge);
}

/* Verify one record and mark it as seen. */
static void check_record(const struct fixture *fixture, const struct record_view *view, bool *seen)
{
    char text[64];
    int64_t offset = view->offset;
    assert_true(offset < fixture->count && !seen[offset]);
    seen[offset] = true;
    if (fixture->key[offset] == -1) {
        assert_true(record_is_null(view->key));
    } else {
        size_t count = key_text(fixture->key[offset], text);
        assert_int_equal(view->key.count, count);
        assert_memory_equal(view->key.data, text, count);
    }
    assert_int_equal(record_is_null(view->value), fixture->is_null[offset]);
    if (!fixture->is_null[offset]) {
        size_t count = value_text(offset, text);
        assert_int_equal(view->value.count, count);
        assert_memory_equal(view->value.data, text, count);
    }
    assert_int_equal(view->timestamp, 1000 + offset);
}

static void check_batch(const struct fixture *fixture, struct bytes data, bool *seen)
{
    static uint8_t unpacked[BATCH_CAPACITY];
    alignas(16) static uint8_t workspace[1 << 17];
    struct batch_header header;
    struct record_iter walk;
    struct record_view view;
    assert_int_equal(batch_header_read(data, &header, nullptr), PYR_OK);
    struct bytes records = batch_records(data, &header);
    if (batch_codec(&header) != BATCH_CODEC_NONE) {
        size_t count = 0;
        assert_int_equal(compress_decode(batch_codec(&header), records,
                                         (struct bytes_mut){workspace, sizeof workspace},
                                         (struct bytes_mut){unpacked, sizeof unpacked}, &count,
                                         nullptr),
                         PYR_OK);
        records = (struct bytes){unpacked, count};
    }
    record_iter_init(&walk, &header, records);
    while (record_iter_next(&walk, &view)) {
        check_record(fixture, &view, seen);
    }
    assert_int_equal(record_iter_end(&walk, nullptr), PYR_OK);
}

/* Read the whole log and note which offsets are there. */
static void read_all(struct fixture *fixture, bool *seen)
{
    static uint8_t memory[BATCH_CAPACITY];
    int64_t offset = 0;
    memset(seen, 0, RECORDS_MAX * sizeof *seen);
    while (offset < log_case_end(&fixture->log)) {
        struct segment_view view;
        struct segment_run run;
        struct segment_read want = {.offset = offset,
                                    .offset_end = INT64_MAX,
                                    .bytes_max = 4000,
                                    .buffer = {memory, sizeof memory}};
        assert_int_equal(segment_log_view(fixture->log.log, offset, &view, nullptr), PYR_OK);
        enum pyr_err err = segment_view_read(&view, &want, &run, &fixture->log.error);
        segment_log_view_release(fixture->log.log, &view);
        assert_int_equal(err, PYR_OK);
        for (size_t used = 0; used < run.data.count;) {
            struct batch_header header;
            struct bytes rest = {run.data.data + used, run.data.count - used};
            assert_int_equal(batch_header_read(rest, &header, nullptr), PYR_OK);
            check_batch(fixture, (struct bytes){rest.data, header.bytes}, seen);
            used += header.bytes;
        }
        segment_handle_release(run.handle);
        assert_true(run.offset_next > offset);
        offset = run.offset_next;
    }
}

static void check_all(struct fixture *fixture, int64_t limit, int64_t purge)
{
    static bool seen[RECORDS_MAX];
    read_all(fixture, seen);
    for (int64_t offset = 0; offset < fixture->count; offset++) {
        if (seen[offset] != must_survive(fixture, offset, limit, purge)) {
            print_message("offset %lld, key %d, limit %lld\n", (long long)offset,
                          fixture->key[offset], (long long)limit);
        }
        assert_int_equal(seen[offset], must_survive(fixture, offset, limit, purge));
    }
}

/* -- Surviving records -- */

/* Repeats appends, compaction and reopening (mutant compaction_drops_newest). */
TEST(segment_compact, keeps_exactly_the_newest_of_each_key)
{
    static struct fixture fixture;
    int64_t clean = 0;
    setup(&fixture, 4096);

    for (int round = 0; round < 4; round++) {
        append_keyed(&fixture, 150);
        fixture.log.epoch++;
        CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
        struct segment_compact_options options = options_up_to(&fixture, clean);

        struct segment_compact_report report = compact(&fixture, &options);

        CHECK(report.records_dropped > 0);
        CHECK(report.bytes_after < report.bytes_before);
        CHECK(report.offset_end > clean);
        clean = report.offset_end;
        check_all(&fixture, clean, 0); /* SEG-11 */
        log_case_close(&fixture.log);
        CHECK_INT(log_case_open(&fixture.log), PYR_OK);
        CHECK_INT(fixture.log.report.indexes_rebuilt, 0);
        CHECK_INT(fixture.log.report.quarantined, 0);
        check_all(&fixture, clean, 0);
    }
    size_t epochs = 0;
    (void)segment_log_epochs(fixture.log.log, &epochs);
    CHECK_INT(epochs, 4);
    teardown(&fixture);
}

/* Recovery must not conclude that the first epoch lasted up to the next entry that it finds. */
TEST(segment_compact, leaves_out_forgotten_epochs)
{
    static struct fixture fixture;
    int64_t starts[8];
    setup(&fixture, 4096);
    append_keyed(&fixture, 300);

    for (size_t index = 0; index < COUNT_OF(starts); index++) {
        starts[index] = fixture.count;
        fixture.log.epoch++;
        append_keyed(&fixture, 1);
    }
    append_keyed(&fixture, 150);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    log_case_close(&fixture.log);
    fixture.log.options.epochs_max = 2;
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    const struct segment_compact_options options = options_up_to(&fixture, 0);
    CHECK(compact(&fixture, &options).records_dropped > 0);

    log_case_close(&fixture.log);
    fixture.log.options.epochs_max = 0;
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    CHECK_INT(segment_log_epochs_start(fixture.log.log), starts[6]);
    teardown(&fixture);
}

TEST(segment_compact, drops_tombstones_below_the_horizon_only)
{
    static struct fixture fixture;
    setup(&fixture, 4096);
    append_keyed(&fixture, 300);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    struct segment_compact_options options = options_up_to(&fixture, 0);
    options.purge_horizon = fixture.count - 50;

    struct segment_compact_report report = compact(&fixture, &options);

    CHECK(report.tombstones_dropped > 0);
    check_all(&fixture, report.offset_end, options.purge_horizon);
    teardown(&fixture);
}

TEST(segment_compact, offset_map_fills_to_three_quarters)
{
    struct offset_map map;
    struct io *io = backend_create(&(struct backend_options){0});

    CHECK_INT(offset_map_init(&map, io, 0, 5), PYR_OK);
    uint64_t space = offset_map_space(&map);
    CHECK_INT(space, 768);
    for (uint64_t index = 0; index < space; index++) {
        offset_map_put(&map, OFFSET_MAP_RECORD,
                       (struct bytes){(const uint8_t *)&index, sizeof index}, (int64_t)index);
    }
    CHECK_INT(offset_map_space(&map), 0);
    for (uint64_t index = 0; index < space; index++) {
        struct bytes key = {(const uint8_t *)&index, sizeof index};
        CHECK_INT(offset_map_get(&map, OFFSET_MAP_RECORD, key), (int64_t)index);
        CHECK_INT(offset_map_get(&map, OFFSET_MAP_PRODUCER, key), -1);
    }
    offset_map_deinit(&map);
    io_destroy(io);
}

/* Append a single-record batch with @key, as a tombstone if @is_null. */
static void append_one(struct fixture *fixture, int key, bool is_null)
{
    static uint8_t memory[256];
    char text[32];
    char value[64];
    struct builder builder;
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    int64_t offset = fixture->count++;
    stamp.base_offset = offset;
    stamp.epoch = fixture->log.epoch;
    fixture->key[offset] = key;
    fixture->is_null[offset] = is_null;
    struct record row = {.timestamp = 1000 + offset};
    row.key = (struct bytes){(const uint8_t *)text, key_text(key, text)};
    if (!is_null) {
        row.value = (struct bytes){(const uint8_t *)value, value_text(offset, value)};
    }
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    assert_int_equal(builder_add(&builder, &row, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &stamp);
    append_bytes(fixture, (struct bytes){batch.data, batch.count});
}

/* Tombstones beyond a full offset map must stay until a later compaction covers them (mutant
 * purge_past_the_map). */
TEST(segment_compact, keeps_tombstones_beyond_the_offset_map)
{
    enum { MAP_CAPACITY = 768 }; /* Capacity of the smallest offset map. */
    static struct fixture fixture;
    setup(&fixture, 8192);
    for (int key = 0; key < MAP_CAPACITY; key++) {
        append_one(&fixture, key, false);
    }
    for (int key = 0; key < MAP_CAPACITY; key++) {
        append_one(&fixture, key, true);
    }
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    struct segment_compact_options options = options_up_to(&fixture, 0);
    options.map_bytes = 0;
    options.purge_horizon = fixture.count;

    struct segment_compact_report report = compact(&fixture, &options);

    CHECK_INT(report.offset_end, MAP_CAPACITY);
    CHECK_INT(report.tombstones_dropped, 0);
    check_all(&fixture, report.offset_end, report.offset_end); /* SEG-13 */
    options = options_up_to(&fixture, report.offset_end);
    options.purge_horizon = fixture.count;
    report = compact(&fixture, &options);
    CHECK(report.tombstones_dropped > MAP_CAPACITY / 2);
    check_all(&fixture, report.offset_end, report.offset_end);
    teardown(&fixture);
}

/* -- Batches that must not be touched -- */

/* Count the occurrences of @text in the log files. */
static int count_text(struct fixture *fixture, const char *text)
{
    int count = 0;
    for (size_t index = 0; index < segment_log_segments(fixture->log.log); index++) {
        size_t bytes = 0;
        int64_t base = 0;
        for (size_t step = 0; step < index; step++) {
            base = segment_log_segment_of(fixture->log.log, base);
            struct segment_view view;
            assert_int_equal(segment_log_view(fixture->log.log, base, &view, nullptr), PYR_OK);
            base = view.info.end.offset;
            segment_log_view_release(fixture->log.log, &view);
        }
        uint8_t *data = log_case_load(fixture->io,
                                      log_case_path(&fixture->log, base, SEGMENT_KIND_LOG), &bytes);
        const uint8_t *at = data;
        while (data && (at = memmem(at, bytes - (size_t)(at - data), text, strlen(text)))) {
            count++;
            at++;
        }
        free(data);
    }
    return count;
}

static struct bytes one_record(struct builder *builder,
                               struct bytes_mut memory,
                               struct batch_identity *stamp,
                               const char *key,
                               const char *value)
{
    builder_init(builder, memory);
    struct record row = {.timestamp = 5, .key = bytes_of_text(key), .value = bytes_of_text(value)};
    assert_int_equal(builder_add(builder, &row, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(builder, stamp);
    return (struct bytes){batch.data, batch.count};
}

static void append_abort(struct fixture *fixture,
                         int64_t producer_id,
                         int64_t first,
                         int64_t stable)
{
    uint8_t memory[MARKER_BYTES_MAX];
    const struct marker marker = {.producer_id = producer_id,
                                  .first = {first, {first}},
                                  .stable = {stable, {stable}}};
    struct bytes_mut batch = marker_build((struct bytes_mut){memory, sizeof memory}, &marker, 5);
    batch_set_offset_and_epoch(batch, log_case_end(&fixture->log), fixture->log.epoch);
    append_bytes(fixture, (struct bytes){batch.data, batch.count});
}

/* Undecodable batches are kept and counted, aborted records supersede nothing, and a
 * producer's last batch keeps its header. */
TEST(segment_compact, keeps_special_batches)
{
    static struct fixture fixture;
    struct builder builder;
    static uint8_t memory[4096];
    struct bytes_mut space = {memory, sizeof memory};
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    setup(&fixture, 1 << 16);
    stamp.epoch = 0;

    stamp.base_offset = 0;
    append_bytes(&fixture, one_record(&builder, space, &stamp, "a", "superseded"));
    stamp.base_offset = 1; /* Invalid records with a valid checksum. */
    struct bytes batch = one_record(&builder, space, &stamp, "a", "undecodable");
    memory[BATCH_HEADER_BYTES] = 0x7f;
    struct batch_header header;
    assert_int_equal(batch_header_read(batch, &header, nullptr), PYR_OK);
    batch_seal((struct bytes_mut){memory, batch.count}, &header);
    append_bytes(&fixture, batch);
    stamp.base_offset = 2;
    append_bytes(&fixture, one_record(&builder, space, &stamp, "a", "newest"));
    stamp.base_offset = 3;
    stamp.is_transactional = true;
    stamp.producer_id = 77;
    stamp.producer_epoch = 1;
    stamp.base_sequence = 4;
    append_bytes(&fixture, one_record(&builder, space, &stamp, "a", "aborted"));
    stamp.is_transactional = false;
    stamp.base_offset = 4;
    stamp.producer_id = 55;
    append_bytes(&fixture, one_record(&builder, space, &stamp, "b", "lastofproducer"));
    stamp = BATCH_IDENTITY_NONE;
    stamp.epoch = 1;
    stamp.base_offset = 5;
    append_bytes(&fixture, one_record(&builder, space, &stamp, "b", "newest"));
    fixture.log.epoch = 1;
    append_abort(&fixture, 77, 3, 7);
    fixture.log.options.segment_age_max_ms = 10;
    fixture.log.value_bytes = 3000;
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK_INT(segment_log_segments(fixture.log.log), 2);
    struct segment_compact_options options = options_up_to(&fixture, 0);

    struct segment_compact_report report = compact(&fixture, &options);

    CHECK_INT(report.batches_undecodable, 1);
    CHECK_INT(report.records_dropped, 3);
    CHECK_INT(count_text(&fixture, "superseded"), 0);
    CHECK_INT(count_text(&fixture, "undecodable"), 1);
    CHECK_INT(count_text(&fixture, "aborted"), 0);
    CHECK_INT(count_text(&fixture, "newest"), 2);
    CHECK_INT(count_text(&fixture, "lastofproducer"), 0);
    size_t bytes = 0;
    uint8_t *data =
        log_case_load(fixture.io, log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG), &bytes);
    bool has_header = false;
    for (size_t used = 0; used < bytes;) {
        assert_int_equal(
            batch_header_read((struct bytes){data + used, bytes - used}, &header, nullptr), PYR_OK);
        has_header = has_header || (header.producer_id == 55 && header.record_count == 0 &&
                                    header.base_offset == 4);
        used += header.bytes;
    }
    CHECK(has_header);
    free(data);
    teardown(&fixture);
}

/* -- Extreme batches -- */

enum { ONE_BATCH = 64 }; /* A segment size at which each batch gets its own segment. */

/* Append one record, so that all earlier batches are in sealed segments. */
static struct segment_compact_options seal_all(struct fixture *fixture)
{
    fixture->count = log_case_end(&fixture->log);
    append_one(fixture, RECORDS_MAX, false);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
    return options_up_to(fixture, 0);
}

/* Start a batch of any size with the keys 0, 1, ... @count - 1, each with @value. */
static struct builder build_large(int count, struct bytes value)
{
    size_t bytes = BATCH_HEADER_BYTES + (size_t)count * (value.count + 64);
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){malloc(bytes), bytes});
    builder.capacity = bytes;
    for (int key = 0; key < count; key++) {
        char text[32];
        struct record row = {.key = {(const uint8_t *)text, key_text(key, text)}, .value = value};
        assert_int_equal(builder_add(&builder, &row, nullptr), PYR_OK);
    }
    return builder;
}

/* Compress and append the batch of @builder, and free it. LZ4 uses 4 MiB blocks here, which can
 * compress far better than the 64 KiB blocks that compaction writes. */
static void append_large(struct fixture *fixture, struct builder *builder, enum batch_codec codec)
{
    struct bytes records = builder_records(builder);
    size_t bytes = BATCH_HEADER_BYTES + records.count + 8 * MIB;
    struct bytes_mut batch = {malloc(bytes), bytes};
    struct bytes_mut out = {batch.data + BATCH_HEADER_BYTES, bytes - BATCH_HEADER_BYTES};
    struct bytes_mut workspace = {malloc(compress_copy_workspace_bytes(codec)),
                                  compress_copy_workspace_bytes(codec)};
    const LZ4F_preferences_t large = {
        .frameInfo = {LZ4F_max4MB, LZ4F_blockIndependent, .contentSize = records.count}};
    batch.count = BATCH_HEADER_BYTES + (codec == BATCH_CODEC_LZ4
                                            ? LZ4F_compressFrame(out.data, out.count, records.data,
                                                                 records.count, &large)
                                            : compress_records(codec, records, workspace, out));
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.base_offset = log_case_end(&fixture->log);
    stamp.epoch = fixture->log.epoch;
    builder_seal_compressed(builder, &stamp, codec, batch);
    append_bytes(fixture, (struct bytes){batch.data, batch.count});
    fixture->count = log_case_end(&fixture->log);
    free(workspace.data);
    free(batch.data);
    free(builder->data);
}

static struct batch_header first_header(struct fixture *fixture)
{
    size_t bytes = 0;
    struct batch_header header;
    uint8_t *data =
        log_case_load(fixture->io, log_case_path(&fixture->log, 0, SEGMENT_KIND_LOG), &bytes);
    assert_int_equal(batch_header_read((struct bytes){data, bytes}, &header, nullptr), PYR_OK);
    free(data);
    return header;
}

TEST(segment_compact, keeps_the_codec)
{
    static struct fixture fixture;

    const enum batch_codec codecs[] = {BATCH_CODEC_GZIP, BATCH_CODEC_LZ4, BATCH_CODEC_ZSTD,
                                       BATCH_CODEC_SNAPPY};

    for (size_t index = 0; index < 4 && compress_is_built_in(codecs[index]); index++) {
        setup(&fixture, ONE_BATCH);
        struct builder builder = build_large(10, bytes_of_text("value"));
        append_large(&fixture, &builder, codecs[index]);
        append_one(&fixture, 3, false);
        struct segment_compact_options options = seal_all(&fixture);
        CHECK_INT(compact(&fixture, &options).records_dropped, 1);

        append_one(&fixture, 4, false); /* The second compaction decodes what the first wrote. */
        options = seal_all(&fixture);
        CHECK_INT(compact(&fixture, &options).batches_undecodable, 0);

        struct batch_header header = first_header(&fixture);
        CHECK_INT(batch_codec(&header), codecs[index]);
        CHECK_INT(header.record_count, 8);
        teardown(&fixture);
    }
}

/* The frame declares no size, and has so many blocks that its upper bound exceeds the budget. */
TEST(segment_compact, needs_memory_only_for_the_real_size_of_a_batch)
{
    enum { BLOCKS = 600, BLOCK_HEADER_BYTES = 3, FRAME_HEADER_BYTES = 6 };
    static struct fixture fixture;
    static uint8_t memory[BATCH_CAPACITY];
    if (!compress_is_built_in(BATCH_CODEC_ZSTD)) {
        return;
    }
    setup(&fixture, ONE_BATCH);
    budget_configure(fixture.io, (struct budget_options){.bytes_max = BUDGET_BYTES_MIN});
    struct builder builder = build_large(10, bytes_of_text("value"));
    const struct bytes records = builder_records(&builder);
    uint8_t *end = memory + BATCH_HEADER_BYTES;
    memcpy(end, (uint8_t[]){0x28, 0xb5, 0x2f, 0xfd, 0, 0x38}, FRAME_HEADER_BYTES);
    end += FRAME_HEADER_BYTES + (BLOCKS * BLOCK_HEADER_BYTES); /* Empty raw blocks. */
    put_le32(end, ((uint32_t)records.count << 3) | 1);         /* The last one. */
    memcpy(end + BLOCK_HEADER_BYTES, records.data, records.count);
    const struct bytes_mut batch = {memory,
                                    (size_t)(end - memory) + BLOCK_HEADER_BYTES + records.count};
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.base_offset = 0;
    stamp.epoch = fixture.log.epoch;
    builder_seal_compressed(&builder, &stamp, BATCH_CODEC_ZSTD, batch);
    append_bytes(&fixture, (struct bytes){batch.data, batch.count});
    fixture.count = log_case_end(&fixture.log);
    append_one(&fixture, 3, false);
    struct segment_compact_options options = seal_all(&fixture);

    CHECK_INT(compact(&fixture, &options).records_dropped, 1);

    free(builder.data);
    teardown(&fixture);
}

/* A batch with more keys than the map holds takes several compactions. */
TEST(segment_compact, passes_a_batch_with_too_many_keys)
{
    static struct fixture fixture;
    setup(&fixture, ONE_BATCH);
    for (int copy = 0; copy < 2; copy++) {
        struct builder builder = build_large(1900, bytes_of_text("value"));
        append_large(&fixture, &builder, BATCH_CODEC_GZIP);
    }
    struct segment_compact_options options = seal_all(&fixture);
    options.map_bytes = 0;
    uint64_t dropped = 0;

    for (int pass = 0; pass < 5; pass++) {
        struct segment_compact_report report = compact(&fixture, &options);
        options.offset_clean = report.offset_end;
        dropped += report.records_dropped;
    }

    CHECK_INT(dropped, 1900);
    CHECK_INT(options.offset_clean, 3800);
    teardown(&fixture);
}

TEST(segment_compact, fails_without_the_memory_to_decompress_a_batch)
{
    static struct fixture fixture;
    setup(&fixture, ONE_BATCH);
    for (int copy = 0; copy < 2; copy++) {
        struct builder builder = build_large(10, bytes_of_text("value"));
        append_large(&fixture, &builder, BATCH_CODEC_LZ4);
    }
    const struct segment_compact_options options = seal_all(&fixture);
    enum segment_compact_step step = SEGMENT_COMPACT_FAILED;
    uint64_t dropped = 0;

    for (uint64_t nth = 1; step == SEGMENT_COMPACT_FAILED; nth++) {
        struct segment_compact *compaction = nullptr;
        CHECK_INT(segment_compact_create(fixture.log.log, &options, &compaction, nullptr), PYR_OK);
        io_testing_fail_allocation(fixture.io, nth);
        while ((step = segment_compact_next(compaction)) == SEGMENT_COMPACT_RUN) {
            segment_compact_run(compaction, 500);
        }
        io_testing_fail_allocation(fixture.io, 0);
        CHECK_INT(segment_compact_error(compaction, nullptr),
                  step == SEGMENT_COMPACT_DONE ? PYR_OK : PYR_ERR_NO_MEMORY);
        dropped += segment_compact_report(compaction).records_dropped;
        segment_compact_destroy(compaction);
    }

    CHECK(dropped >= 10);
    teardown(&fixture);
}

/* SEG-13: the batch keeps an obsolete record, so the tombstone of its key stays. Other batches are
 * still filtered, and the compaction completes. */
TEST(segment_compact, keeps_a_batch_that_decompresses_past_the_batch_limit)
{
    static struct fixture fixture;
    setup(&fixture, ONE_BATCH);
    uint8_t *zeros = calloc(1, MIB);
    struct builder builder = build_large(20, (struct bytes){zeros, MIB});
    append_large(&fixture, &builder, BATCH_CODEC_LZ4);
    append_one(&fixture, 7, false);
    append_one(&fixture, 7, true);
    struct segment_compact_options options = seal_all(&fixture);
    options.purge_horizon = fixture.count;

    struct segment_compact_report report = compact(&fixture, &options);

    CHECK_INT(first_header(&fixture).record_count, 20);
    CHECK_INT(report.offset_end, 22);
    CHECK_INT(report.records_dropped, 1);
    CHECK_INT(report.tombstones_dropped, 0);
    CHECK(report.work_bytes > 40 * MIB); /* Decompression counts toward the rate limit. */
    free(zeros);
    teardown(&fixture);
}

/* Filter a batch of nearly the maximum size, whose value is noise that repeats after @period. */
static void check_stored_uncompressed(size_t period)
{
    enum { VALUE_BYTES = BATCH_BYTES_MAX - 200 };
    static struct fixture fixture;
    setup(&fixture, ONE_BATCH);
    uint8_t *noise = malloc(VALUE_BYTES);
    for (size_t index = 0; index < VALUE_BYTES; index++) {
        noise[index] =
            index < period ? (uint8_t)prng_below(&fixture.prng, 256) : noise[index - period];
    }
    struct builder builder = build_large(1, (struct bytes){noise, VALUE_BYTES});
    const struct record small = {.key = bytes_of_text("key-7"), .value = bytes_of_text("old")};
    assert_int_equal(builder_add(&builder, &small, nullptr), PYR_OK);
    append_large(&fixture, &builder, BATCH_CODEC_LZ4);
    append_one(&fixture, 7, true);
    struct segment_compact_options options = seal_all(&fixture);
    options.purge_horizon = fixture.count;

    struct segment_compact_report report = compact(&fixture, &options);

    struct batch_header header = first_header(&fixture);
    CHECK_INT(header.record_count, 1);
    CHECK_INT(batch_codec(&header), BATCH_CODEC_NONE);
    CHECK_INT(report.tombstones_dropped, 1);
    free(noise);
    teardown(&fixture);
}

/* The producer's large LZ4 blocks exploit that distance, and ours do not. */
TEST(segment_compact, stores_a_batch_uncompressed_if_it_would_not_fit_otherwise)
{
    check_stored_uncompressed(65535);
}

/* Our smaller blocks have more headers. */
SLOW_TEST(segment_compact, stores_a_batch_uncompressed_if_it_does_not_compress)
{
    check_stored_uncompressed(BATCH_BYTES_MAX);
}

/* It was accepted when the budget was larger. */
TEST(segment_compact, filters_a_batch_that_a_leader_would_no_longer_accept)
{
    static struct fixture fixture;
    setup(&fixture, ONE_BATCH);
    budget_configure(fixture.io, (struct budget_options){.bytes_max = BUDGET_BYTES_MIN});
    size_t bytes = (size_t)budget_fraction(fixture.io, FRACTION_DECOMPRESSED);
    uint8_t *zeros = calloc(1, bytes);
    struct builder builder = build_large(1, (struct bytes){zeros, bytes});
    append_large(&fixture, &builder, BATCH_CODEC_LZ4);
    append_one(&fixture, 0, false);
    const struct segment_compact_options options = seal_all(&fixture);

    CHECK_INT(compact(&fixture, &options).records_dropped, 1);

    free(zeros);
    teardown(&fixture);
}

/* A transactional batch is superseded like any other, and holds back no tombstone. Its emptied
 * header goes with the tombstones. */
TEST(segment_compact, cleans_past_a_transactional_batch)
{
    static struct fixture fixture;
    uint8_t memory[256];
    struct builder builder;
    setup(&fixture, ONE_BATCH);
    struct batch_identity stamp = {.producer_id = 77,
                                   .epoch = fixture.log.epoch,
                                   .is_transactional = true};
    append_bytes(&fixture, one_record(&builder, (struct bytes_mut){memory, sizeof memory}, &stamp,
                                      "key-1", "old"));
    fixture.count = 1;
    append_one(&fixture, 1, true);
    struct segment_compact_options options = seal_all(&fixture);
    options.purge_horizon = fixture.count;

    struct segment_compact_report report = compact(&fixture, &options);

    CHECK_INT(report.records_dropped, 1);
    CHECK_INT(report.tombstones_dropped, 1);
    CHECK_INT(report.bytes_after, 2 * BATCH_HEADER_BYTES); /* Each segment shows its end. */
    teardown(&fixture);
}

/* Append a transactional record whose key is "a", and return its offset. */
static int64_t append_doomed(struct fixture *fixture, int64_t producer_id)
{
    uint8_t memory[256];
    struct builder builder;
    struct batch_identity stamp = {.producer_id = producer_id,
                                   .base_offset = log_case_end(&fixture->log),
                                   .epoch = fixture->log.epoch,
                                   .is_transactional = true};
    append_bytes(fixture, one_record(&builder, (struct bytes_mut){memory, sizeof memory}, &stamp,
                                     "a", "doomed"));
    return stamp.base_offset;
}

/* One long transaction spans many short ones, in segments whose first index had to be rebuilt. */
TEST(segment_compact, drops_more_aborts_than_one_pass_can_list)
{
    static struct fixture fixture;
    setup(&fixture, 1 << 16);
    fixture.log.value_bytes = 1000;
    (void)append_doomed(&fixture, 1);
    for (uint32_t index = 0; index < 20; index++) {
        int64_t first = append_doomed(&fixture, 2);
        CHECK_INT(log_case_append(&fixture.log, index % 7), PYR_OK);
        append_abort(&fixture, 2, first, 0);
    }
    append_abort(&fixture, 1, 0, log_case_end(&fixture.log) + 1);
    CHECK_INT(log_case_append(&fixture.log, 25), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    log_case_close(&fixture.log);
    log_case_poke(fixture.io, log_case_path(&fixture.log, 0, SEGMENT_KIND_DIGEST), 0,
                  (struct bytes){0});
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);

    struct segment_compact_report report = {0};
    for (int pass = 0; pass < 4; pass++) {
        struct segment_compact_options options = options_up_to(&fixture, report.offset_end);
        struct segment_compact *job = nullptr;
        CHECK_INT(segment_compact_create(fixture.log.log, &options, &job, nullptr), PYR_OK);
        segment_compact_aborts(job)->count_max = 6;
        while (segment_compact_next(job) == SEGMENT_COMPACT_RUN) {
            segment_compact_run(job, 1 << 20);
        }
        report = segment_compact_report(job);
        segment_compact_destroy(job);
        CHECK_INT(report.records_dropped, pass == 0 ? 7 : pass < 3 ? 6 : 2);
    }
    CHECK_INT(count_text(&fixture, "doomed"), 0);
    teardown(&fixture);
}

/* -- With readers -- */

/* A reader keeps the files that it has open. Compaction waits for one that has not opened them
 * yet. */
TEST(segment_compact, lets_readers_finish)
{
    static struct fixture fixture;
    struct segment_view opened;
    struct segment_view unopened;
    struct segment_compact *compaction = nullptr;
    static uint8_t memory[BATCH_CAPACITY];
    struct segment_run run;
    struct segment_read want = {.offset_end = INT64_MAX,
                                .bytes_max = 300,
                                .buffer = {memory, sizeof memory}};
    setup(&fixture, 8192);
    append_keyed(&fixture, 200);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    log_case_close(&fixture.log);
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    struct segment_compact_options options = options_up_to(&fixture, 0);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &unopened, nullptr), PYR_OK);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &opened, nullptr), PYR_OK);
    CHECK_INT(segment_view_read(&opened, &want, &run, nullptr), PYR_OK);
    segment_log_view_release(fixture.log.log, &opened);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &opened, nullptr), PYR_OK);
    CHECK(opened.was_open);
    CHECK_INT(segment_compact_create(fixture.log.log, &options, &compaction, nullptr), PYR_OK);

    enum segment_compact_step step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, 1000);
        step = segment_compact_next(compaction);
    }
    CHECK_INT(step, SEGMENT_COMPACT_WAIT); /* SEG-3 */
    segment_log_view_release(fixture.log.log, &unopened);
    step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, 1000);
        step = segment_compact_next(compaction);
    }
    CHECK_INT(step, SEGMENT_COMPACT_DONE);
    segment_compact_destroy(compaction);

    want.offset = run.offset_next;
    CHECK_INT(segment_view_read(&opened, &want, &run, nullptr), PYR_OK);
    CHECK(run.batches > 0);
    segment_log_view_release(fixture.log.log, &opened);
    teardown(&fixture);
}
