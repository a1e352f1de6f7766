/* SPDX-License-Identifier: Apache-2.0 */
#include "fault/repair_case.h"

#include "lib/case.h"
#include "partition/shard/internal.h"
#include "segment/read.h"

int repair_case_begin_with(uint64_t segment_bytes)
{
    int leader = trio_init_small(segment_bytes);
    trio_append_many(leader, 0, RECORDS);
    trio_await_sync();
    return leader;
}

int repair_case_begin(void)
{
    return repair_case_begin_with(SEGMENT_BYTES);
}

void repair_case_corrupt(int number, int64_t position, bool truncates)
{
    struct sim_disk *disk = trio.nodes[number].disk;
    char path[PATH_BYTES_MAX];
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, "replica-0/00000000000000000000.log")) {
            CHECK(truncates ? sim_disk_truncate(disk, path, position)
                            : sim_disk_flip(disk, path, position, 3));
            return;
        }
    }
    fail_msg("member %d has no first segment", number);
}

void repair_case_damage(int number)
{
    repair_case_corrupt(number, DAMAGE, false);
}

int64_t repair_case_find_damage(int number)
{
    static uint8_t buffer[READ_BYTES];
    struct segment_log *log = trio.nodes[number].log->segments;
    int64_t offset = 0;
    enum pyr_err err = PYR_OK;
    struct segment_view view = {0};
    assert_int_equal(segment_log_view(log, 0, &view, nullptr), PYR_OK);
    while (err == PYR_OK && offset < view.info.end.offset) {
        struct segment_run run = {0};
        const struct segment_read want = {.offset = offset,
                                          .offset_end = view.info.end.offset,
                                          .bytes_max = 1,
                                          .buffer = {buffer, sizeof buffer}};
        err = segment_view_read(&view, &want, &run, nullptr);
        offset = err == PYR_OK ? run.offset_next : offset;
    }
    segment_log_view_release(log, &view);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    return err == PYR_OK ? -1 : offset;
}

void repair_case_await_count(const uint64_t *counter, uint64_t wanted)
{
    for (int round = 0; round < 4 * GROUP_TICKS_MAX && *counter < wanted; round++) {
        trio_tick();
    }
    CHECK_INT(*counter, wanted);
}

void repair_case_await_repair(int number)
{
    repair_case_await_count(&replica_counts(trio.nodes[number].replica)->repairs, 1);
}
