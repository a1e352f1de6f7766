/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the checks of WAL entries whose checksum is valid: partition/log/bypass.c and
 * partition/shard/inline_log.c. The first row of each table is a valid entry.
 */
#include "base/limits.h"
#include "lib/io_case.h"
#include "partition/datadir/checkpoint_format.h"
#include "partition/log/bypass.h"
#include "partition/shard/inline_log.h"
#include "record/builder.h"
#include "segment/log.h"
#include "sim/io/io.h"

static const uint8_t payload[2 * BLOCK_BYTES];

/* The payload is copied to both ends of a buffer whose size the reference gives. */
TEST(bypass_read, reads_nothing_for_an_impossible_reference)
{
    static const struct {
        struct wal_segment_ref ref;
        size_t payload_bytes;
    } rows[] = {
        {{0, 0, BLOCK_BYTES + 8, 1}, 8},
        {{0, 0, BLOCK_BYTES + 8, 1}, 7},
        {{0, 0, 8, 1}, 8},
        {{-1, 0, BLOCK_BYTES + 8, 1}, 8},
        {{0, -BLOCK_BYTES, BLOCK_BYTES + 8, 1}, 8},
        {{0, SEGMENT_BYTES_MAX + 1 - BLOCK_BYTES, BLOCK_BYTES + 8, 1}, 8},
        {{0, 0, 2 * BATCH_BYTES_MAX, 1}, 0},
    };
    struct io *io = case_io();

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND_INDIRECT,
                                        .segment = rows[row].ref,
                                        .parts[0] = {payload, rows[row].payload_bytes}};
        struct bypass_read read;
        CHECK_INT(bypass_read(io, case_dir(), &entry, 0, &read, nullptr), PYR_OK);
        CHECK(!read.is_complete);
        CHECK_INT(read.memory != nullptr, row == 0);
        io_free(io, read.memory);
    }
    io_destroy(io);
}

/* The checksum of a batch covers neither field. The block in the segment is unreadable, and so
 * counts as zeros, which is what the batch has there. */
TEST(bypass_read, stops_at_a_batch_with_another_offset_or_epoch)
{
    enum { HEAD_BYTES = 100 };

    static const int32_t rows[][2] = {{0, 0}, {1, 0}, {0, 1}};
    static uint8_t data[2 * BLOCK_BYTES];
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct builder builder;
    sim_fault_add(sim, &(struct sim_fault){SIM_OPEN, .times = UINT64_MAX});
    builder_init(&builder, (struct bytes_mut){data, sizeof data});
    CHECK_INT(builder_add(&builder, &(struct record){.value = {payload, BLOCK_BYTES + HEAD_BYTES}},
                          nullptr),
              PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    const struct wal_entry entry = {
        .segment = {0, BLOCK_BYTES - HEAD_BYTES, (uint32_t)batch.count, 1},
        .parts[0] = {data, batch.count - BLOCK_BYTES}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct bypass_read read;
        batch_set_offset_and_epoch(batch, rows[row][0], rows[row][1]);
        CHECK_INT(bypass_read(sim_io(sim), "/log", &entry, 0, &read, nullptr), PYR_OK);
        CHECK_INT(read.is_complete, row == 0);
        io_free(sim_io(sim), read.memory);
    }
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

/* The payload is an assignment epoch and a name, which is copied into an array. */
TEST(inline_entry_decode, accepts_only_a_first_promise_with_a_name_that_fits)
{
    static const struct wal_entry rows[] = {
        {WAL_ENTRY_PROMISE, .number = 1, .parts[0] = {payload, WAL_STATE_PAYLOAD_BYTES_MAX}},
        {WAL_ENTRY_PROMISE, .number = 1, .parts[0] = {payload, WAL_STATE_PAYLOAD_BYTES_MAX + 1}},
        {WAL_ENTRY_PROMISE, .number = 1, .parts[0] = {payload, sizeof(uint32_t)}},
        {WAL_ENTRY_PROMISE, .number = 2, .parts[0] = {payload, 8}},
        {WAL_ENTRY_APPEND, .number = 1, .parts[0] = {payload, 8}},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct log_state state;
        CHECK_INT(inline_entry_decode(&rows[row], &state), row == 0);
    }
}
