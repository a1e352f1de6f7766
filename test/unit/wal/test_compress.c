/* SPDX-License-Identifier: Apache-2.0 */
/* Tests wal/compress.c, and when the WAL uses it. */
#include "base/prng.h"
#include "io/memory.h"
#include "io/testing.h"
#include "unit/wal/wal_case.h"
#include "wal/compress.h"
#include "wal/inspect.h"
#include "wal/internal.h"

enum { BATCH_BYTES = 16 << 10 };

/* Append one entry that compresses well, kill the WAL and replay it. Return the bytes saved. */
static uint64_t append_and_replay(uint64_t bytes_per_s, bool is_allowed)
{
    struct disk_scheduler disk = {.bytes_per_s = bytes_per_s};
    struct wal_case c;
    wal_case_init(&c);
    c.options.scheduler = &disk;
    wal_case_start(&c);
    if (is_allowed) {
        wal_allow_compression(c.wal);
    }
    (void)wal_case_append(&c, "large", BATCH_BYTES);
    wal_case_durable(&c, "small");
    uint64_t saved_bytes = c.wal->counters.bytes_saved;

    wal_case_kill(&c);
    /* A lack of memory must not look like damage. */
    for (uint64_t nth = 1; saved_bytes > 0 && io_failed_allocations(c.io) == nth - 1; nth++) {
        io_testing_fail_allocation(c.io, nth);
        enum pyr_err err = wal_case_replay(&c);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
    }
    io_testing_fail_allocation(c.io, 0);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "large small");
    CHECK_INT(c.replayed[0].payload_bytes, BATCH_BYTES);
    wal_case_deinit(&c);
    return saved_bytes;
}

TEST(compress, applies_only_on_a_slow_device_and_if_allowed)
{
    CHECK(append_and_replay(DISK_BYTES_PER_S_MAX, true) > BATCH_BYTES / 2);
    CHECK_INT(append_and_replay(DISK_BYTES_PER_S_MAX, false), 0);
    CHECK_INT(append_and_replay(DISK_FAST_BYTES_PER_S, true), 0);
    CHECK_INT(append_and_replay(0, true), 0);
}

/* Count the bytes that an inspection of @c finds in appends. With @rewinds, read the WAL as a
 * repair of segments does. */
static enum pyr_err count_inspected(struct wal_case *c, bool rewinds, size_t *ret_bytes)
{
    struct wal_inspect *inspect = nullptr;
    const struct wal_flush_header *header = nullptr;
    enum pyr_err err;

    TRY(wal_inspect_open(c->io, c->options.dir, c->options.dir, nullptr, &inspect, nullptr));
    if (rewinds) {
        wal_inspect_rewind(inspect);
    }
    do {
        err = rewinds ? wal_inspect_next_lost(inspect, &header, nullptr)
                      : wal_inspect_flush(inspect, &header, nullptr);
        struct wal_inspect_entry found;
        while (err == PYR_OK && header && wal_inspect_entry(inspect, &found)) {
            *ret_bytes += found.entry.kind == WAL_ENTRY_APPEND ? found.entry.parts[0].count : 0;
        }
    } while (err == PYR_OK && header);
    wal_inspect_close(inspect);
    return err;
}

/* The entry may be the last copy of its records. */
TEST(compress, hides_no_entry_from_an_inspection_that_lacks_memory)
{
    struct disk_scheduler disk = {.bytes_per_s = DISK_BYTES_PER_S_MAX};
    struct wal_case c;
    wal_case_init(&c);
    c.options.scheduler = &disk;
    wal_case_start(&c);
    wal_allow_compression(c.wal);
    wal_case_wait(&c, wal_case_append(&c, "large", BATCH_BYTES));
    CHECK(c.wal->counters.bytes_saved > 0);
    wal_case_stop(&c);

    for (int rewinds = 0; rewinds <= 1; rewinds++) {
        const uint64_t failed = io_failed_allocations(c.io);
        for (uint64_t nth = 1; io_failed_allocations(c.io) == failed + nth - 1; nth++) {
            size_t bytes = 0;
            io_testing_fail_allocation(c.io, nth);
            enum pyr_err err = count_inspected(&c, rewinds, &bytes);
            CHECK(err == PYR_OK ? bytes == BATCH_BYTES : err == PYR_ERR_NO_MEMORY);
        }
    }
    io_testing_fail_allocation(c.io, 0);
    wal_case_deinit(&c);
}

TEST(compress, gives_up_on_a_batch_that_starts_with_random_bytes)
{
    static uint8_t batch[BATCH_BYTES];
    static uint8_t out[BATCH_BYTES];
    struct prng prng = prng_of(case_seed(1), 0);

    for (size_t index = 0; index < BATCH_BYTES / 4; index++) {
        batch[index] = (uint8_t)prng_next(&prng);
    }
    CHECK_INT(
        wal_compress((struct bytes){batch, sizeof batch}, (struct bytes_mut){out, sizeof out}), 0);
}

TEST(compress, refuses_a_payload_that_is_cut_short)
{
    static uint8_t batch[BATCH_BYTES];
    static uint8_t payload[BATCH_BYTES];
    const struct bytes_mut out = {batch, sizeof batch};
    size_t bytes = wal_compress((struct bytes){batch, sizeof batch},
                                (struct bytes_mut){payload, sizeof payload});

    CHECK(wal_expand((struct bytes){payload, bytes}, out));
    for (size_t count = 0; count < bytes; count++) {
        const struct bytes cut = {payload, count};
        CHECK(wal_expanded_bytes(cut) == 0 || !wal_expand(cut, out));
    }
}
