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
#include "segment/log.h"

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
        CHECK_INT(bypass_read(io, case_dir(), &entry, 0, &read, NULL), PYR_OK);
        CHECK(!read.is_complete);
        CHECK_INT(read.memory != NULL, row == 0);
        io_free(io, read.memory);
    }
    io_destroy(io);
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
