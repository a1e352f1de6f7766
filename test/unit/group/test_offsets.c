/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of committed consumer offsets (group/offsets.c): commits, lookups, limits and expiry.
 */
#include <stdio.h>

#include "base/prng.h"
#include "group/group_record.h"
#include "group/offsets.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/builder.h"

/* -- Fixture -- */

enum { LOG_BYTES = 8 * 1024 * 1024, GROUPS = 6, PARTITIONS = 12 };

/* A partition of `__offsets`: its log and the applied state. */
struct desk {
    struct io *io;
    struct offsets *offsets;
    uint8_t *memory;
    uint8_t *log;
    size_t log_bytes;
    int64_t log_end;
    int64_t now_ms;
};

static void make_desk(struct desk *desk)
{
    *desk = (struct desk){.now_ms = 1000};
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&options, &desk->io, NULL), PYR_OK);
    CHECK_INT(offsets_create(desk->io, 1, &desk->offsets, NULL), PYR_OK);
    desk->memory = malloc(OFFSETS_BATCH_BYTES_MAX);
    desk->log = malloc(LOG_BYTES);
}

static void free_desk(struct desk *desk)
{
    offsets_destroy(desk->offsets);
    io_destroy(desk->io);
    free(desk->memory);
    free(desk->log);
}

/* Append and apply @batch if its condition holds. Returns whether it does. */
static bool append(struct desk *desk, const struct offsets_batch *batch)
{
    if (!batch->batch.data) {
        return true;
    }
    if (batch->expected_end >= 0 && batch->expected_end != desk->log_end) {
        return false;
    }
    uint8_t *place = desk->log + desk->log_bytes;
    CHECK(desk->log_bytes + batch->batch.count <= LOG_BYTES);
    memcpy(place, batch->batch.data, batch->batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch->batch.count}, desk->log_end, 1);
    desk->log_bytes += batch->batch.count;
    CHECK_INT(offsets_fold(desk->offsets, (struct bytes){place, batch->batch.count}, NULL), PYR_OK);
    desk->log_end = offsets_end(desk->offsets);
    return true;
}

static struct group_offset row_of(int32_t partition, int64_t offset)
{
    return (struct group_offset){.topic = {{9}}, .partition = partition, .offset = offset};
}

static void commit(struct desk *desk, const char *group, int32_t partition, int64_t offset)
{
    struct group_offset row = row_of(partition, offset);
    row.metadata = bytes_of_text("host 7");
    struct group_commit wanted = {.group = bytes_of_text(group),
                                  .rows = &row,
                                  .row_count = 1,
                                  .now_ms = desk->now_ms};
    struct offsets_batch batch;
    CHECK_INT(offsets_commit(desk->offsets, &wanted,
                             (struct bytes_mut){desk->memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                             NULL),
              PYR_OK);
    CHECK(append(desk, &batch));
}

/* Build the batch that expires a group idle for @idle_ms. */
static struct offsets_batch expire(struct desk *desk, int64_t idle_ms)
{
    struct offsets_batch batch;
    CHECK_INT(offsets_expire(desk->offsets, desk->now_ms, idle_ms,
                             (struct bytes_mut){desk->memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                             NULL),
              PYR_OK);
    return batch;
}

/* Return the committed offset of @group for @partition, or -1. */
static int64_t offset_of(const struct offsets *offsets, const char *group, int32_t partition)
{
    struct group_offset row = row_of(partition, 0);
    return offsets_find(offsets, bytes_of_text(group), &row) ? row.offset : -1;
}

/* -- Cases -- */

TEST(offsets, are_what_was_committed_last)
{
    struct desk desk;
    make_desk(&desk);
    commit(&desk, "app", 3, 10);
    commit(&desk, "app", 3, 20);
    commit(&desk, "app", 1, 5);
    commit(&desk, "apple", 3, 99);

    CHECK_INT(offset_of(desk.offsets, "app", 3), 20);
    CHECK_INT(offset_of(desk.offsets, "app", 2), -1);
    CHECK_INT(offset_of(desk.offsets, "apple", 3), 99);
    struct group_offset row = {.partition = -1};
    CHECK(offsets_next(desk.offsets, bytes_of_text("app"), &row));
    CHECK_INT(row.partition, 1);
    CHECK(bytes_equal(row.metadata, bytes_of_text("host 7")));
    CHECK(offsets_next(desk.offsets, bytes_of_text("app"), &row));
    CHECK_INT(row.partition, 3);
    CHECK(!offsets_next(desk.offsets, bytes_of_text("app"), &row));
    CHECK_INT(offsets_groups(desk.offsets), 2);
    free_desk(&desk);
}

/* An active group must not lose its offset in a partition that has been idle (GRP-2). */
TEST(offsets, are_forgotten_with_their_group_only)
{
    struct desk desk;
    make_desk(&desk);
    commit(&desk, "app", 1, 10);
    commit(&desk, "gone", 1, 10);
    commit(&desk, "gone", 2, 10);
    desk.now_ms += 1000;
    commit(&desk, "app", 2, 10);

    struct offsets_batch early = expire(&desk, 1001);
    CHECK(!early.batch.data);
    struct offsets_batch batch = expire(&desk, 1000);
    CHECK(append(&desk, &batch));

    CHECK_INT(offset_of(desk.offsets, "gone", 1), -1);
    CHECK_INT(offset_of(desk.offsets, "gone", 2), -1);
    CHECK_INT(offset_of(desk.offsets, "app", 1), 10);
    CHECK_INT(offsets_groups(desk.offsets), 1);
    batch = expire(&desk, 1000);
    CHECK(!batch.batch.data);
    free_desk(&desk);
}

/* A group that commits while it is being expired keeps its offsets (GRP-2). */
TEST(offsets, of_a_group_that_wakes_up_are_kept)
{
    struct desk desk;
    make_desk(&desk);
    commit(&desk, "app", 1, 10);
    commit(&desk, "app", 2, 10);
    desk.now_ms += 1000;
    struct offsets_batch batch = expire(&desk, 1000);
    uint8_t *copy = malloc(batch.batch.count);
    memcpy(copy, batch.batch.data, batch.batch.count);
    batch.batch.data = copy;

    commit(&desk, "app", 1, 11);

    CHECK(!append(&desk, &batch));
    CHECK_INT(offset_of(desk.offsets, "app", 2), 10);
    free(copy);
    free_desk(&desk);
}

TEST(offsets_commit, says_what_is_wrong)
{
    struct desk desk;
    make_desk(&desk);
    struct group_offset good = row_of(1, 1);
    struct group_offset bad = row_of(1, -5);
    static const uint8_t zero[] = {'a', 0};

    const struct {
        struct group_commit commit;
        const char *message;
    } cases[] = {
        {{.group = {0}, .rows = &good, .row_count = 1},
         "a group name must be 1 to 255 bytes long and contain no NUL"},
        {{.group = {zero, sizeof zero}, .rows = &good, .row_count = 1},
         "a group name must be 1 to 255 bytes long and contain no NUL"},
        {{.group = bytes_of_text("a"), .rows = &bad, .row_count = 1},
         "invalid offset commit: partition 1, offset -5, 0 bytes of metadata"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct offsets_batch batch;
        struct pyr_error error = {0};
        CHECK_INT(offsets_commit(desk.offsets, &cases[index].commit,
                                 (struct bytes_mut){desk.memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                                 &error),
                  PYR_ERR_INVALID);
        CHECK_TEXT(error.message, cases[index].message);
    }
    free_desk(&desk);
}

/* Commit @count partitions from @first on, with @metadata, for the group "large". */
static enum pyr_err commit_many(struct desk *desk,
                                int32_t first,
                                int32_t count,
                                struct bytes metadata)
{
    static struct group_offset rows[100];
    CHECK(count <= 100);
    for (int32_t index = 0; index < count; index++) {
        rows[index] = row_of(first + index, 1);
        rows[index].metadata = metadata;
    }
    const struct group_commit wanted = {.group = bytes_of_text("large"),
                                        .rows = rows,
                                        .row_count = (size_t)count,
                                        .now_ms = 1};
    struct offsets_batch batch;
    enum pyr_err err =
        offsets_commit(desk->offsets, &wanted,
                       (struct bytes_mut){desk->memory, OFFSETS_BATCH_BYTES_MAX}, &batch, NULL);
    if (err == PYR_OK) {
        desk->log_bytes = 0; /* The log is not read again. */
        CHECK(append(desk, &batch));
    }
    return err;
}

/* A full table accepts updates, but neither new partitions nor larger metadata. Running out of
 * space would break all groups. */
TEST(offsets_commit, adds_nothing_where_there_is_no_room)
{
    static const uint8_t text[OFFSETS_METADATA_BYTES_MAX];
    const struct bytes metadata = {text, sizeof text};
    const struct bytes less = {text, 9};
    struct desk desk;
    make_desk(&desk);
    CHECK_INT(commit_many(&desk, 0, 100, less), PYR_OK);
    int32_t first = 100;
    while (!offsets_is_full(desk.offsets)) {
        CHECK_INT(commit_many(&desk, first, 100, metadata), PYR_OK);
        first += 100;
    }

    CHECK_INT(commit_many(&desk, first, 1, less), PYR_ERR_BUSY);
    CHECK_INT(commit_many(&desk, 0, 100, metadata), PYR_ERR_BUSY);
    CHECK_INT(commit_many(&desk, 0, 100, less), PYR_OK);
    CHECK_INT(commit_many(&desk, 100, 100, metadata), PYR_OK);
    free_desk(&desk);
}

/* Concurrent commits are validated against the same state, so a group can grow beyond what one
 * batch can delete. It must still expire, or it would block the expiry of other groups. */
TEST(offsets, are_forgotten_however_many_there_are)
{
    enum { ROWS = 16000, COMMITS = 3 };

    static char name[GROUP_NAME_BYTES_MAX + 1];
    static struct group_offset rows[ROWS];
    struct offsets_batch batches[COMMITS];
    struct bytes_mut memory[COMMITS];
    struct desk desk;
    make_desk(&desk);
    memset(name, 'g', GROUP_NAME_BYTES_MAX);
    for (int32_t number = 0; number < COMMITS; number++) {
        for (int32_t index = 0; index < ROWS; index++) {
            rows[index] = row_of(number * ROWS + index, 1);
        }
        const struct group_commit wanted = {.group = bytes_of_text(name),
                                            .rows = rows,
                                            .row_count = ROWS,
                                            .now_ms = 1};
        memory[number] =
            (struct bytes_mut){malloc(OFFSETS_BATCH_BYTES_MAX), OFFSETS_BATCH_BYTES_MAX};
        CHECK_INT(offsets_commit(desk.offsets, &wanted, memory[number], &batches[number], NULL),
                  PYR_OK);
    }
    for (int32_t number = 0; number < COMMITS; number++) {
        desk.log_bytes = 0;
        CHECK(append(&desk, &batches[number]));
        free(memory[number].data);
    }

    for (int32_t tries = 0; tries < COMMITS && offsets_groups(desk.offsets) > 0; tries++) {
        struct offsets_batch batch = expire(&desk, 0);
        desk.log_bytes = 0;
        CHECK(append(&desk, &batch));
    }
    CHECK_INT(offsets_groups(desk.offsets), 0);
    free_desk(&desk);
}

/* -- Against a model -- */

struct model {
    int64_t offsets[GROUPS][PARTITIONS]; /* -1: none. */
    int64_t time_ms[GROUPS];
};

static const char *const groups[GROUPS] = {"a", "ab", "abc", "b", "b b", "c"};

/* Expire the longest-idle group in @model if it has been idle for 5,000 ms. Returns whether it
 * did. */
static bool forget(struct model *model, int64_t now_ms)
{
    int32_t oldest = -1;
    for (int32_t group = 0; group < GROUPS; group++) {
        if (model->time_ms[group] != 0 &&
            (oldest < 0 || model->time_ms[group] < model->time_ms[oldest])) {
            oldest = group;
        }
    }
    if (oldest < 0 || model->time_ms[oldest] > now_ms - 5000) {
        return false;
    }
    model->time_ms[oldest] = 0;
    for (int32_t partition = 0; partition < PARTITIONS; partition++) {
        model->offsets[oldest][partition] = -1;
    }
    return true;
}

static void check_alike(const struct offsets *offsets, const struct model *model)
{
    for (int32_t group = 0; group < GROUPS; group++) {
        for (int32_t partition = 0; partition < PARTITIONS; partition++) {
            CHECK_INT(offset_of(offsets, groups[group], partition),
                      model->offsets[group][partition]);
        }
    }
}

/* A new leader that applies the whole log in one call must reach the same state (GRP-1). */
TEST(offsets, are_the_same_for_all_who_fold_the_log)
{
    struct desk desk;
    make_desk(&desk);
    struct prng prng = prng_of(4, 0);
    struct model model;
    memset(&model, 0, sizeof model);
    memset(model.offsets, -1, sizeof model.offsets);
    uint32_t forgotten = 0;
    for (int64_t step = 0; step < (int64_t)case_scale(5000); step++) {
        desk.now_ms += prng_between(&prng, 1, 400);
        int32_t group = (int32_t)prng_below(&prng, prng_chance(&prng, 1, 9) ? GROUPS : 2);
        int32_t partition = (int32_t)prng_below(&prng, PARTITIONS);
        if (prng_chance(&prng, 1, 5)) {
            struct offsets_batch batch = expire(&desk, 5000);
            bool is_due = forget(&model, desk.now_ms);
            CHECK_INT(batch.batch.data != NULL, is_due);
            CHECK(append(&desk, &batch));
            forgotten += is_due;
        } else {
            commit(&desk, groups[group], partition, step);
            model.offsets[group][partition] = step;
            model.time_ms[group] = desk.now_ms;
        }
    }
    struct offsets *late = NULL;
    CHECK_INT(offsets_create(desk.io, 2, &late, NULL), PYR_OK);

    CHECK_INT(offsets_fold(late, (struct bytes){desk.log, desk.log_bytes}, NULL), PYR_OK);

    check_alike(desk.offsets, &model);
    check_alike(late, &model);
    CHECK_INT(offsets_groups(late), offsets_groups(desk.offsets));
    CHECK(forgotten > 0);
    offsets_destroy(late);
    free_desk(&desk);
}

/* Wrong offsets are worse than none. */
TEST(offsets_fold, takes_nothing_more_after_a_bad_record)
{
    struct desk desk;
    make_desk(&desk);
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){desk.memory, 4096});
    struct record record = {.key = bytes_of_text("\001short"), .value = bytes_of_text("x")};
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_STAMP_NONE);
    batch_set_offset_and_epoch(batch, 0, 1);
    struct bytes data = {batch.data, batch.count};

    enum pyr_err bad = offsets_fold(desk.offsets, data, NULL);
    enum pyr_err next = offsets_fold(desk.offsets, data, NULL);

    CHECK_INT(bad, PYR_ERR_CORRUPT);
    CHECK_INT(next, PYR_ERR_FAILED);
    free_desk(&desk);
}

/* -- Membership records -- */

/* Store a header-only membership record for @group with @members members. */
static void keep_members(struct desk *desk, const char *group, uint32_t members)
{
    uint8_t record[GROUP_RECORD_HEAD_BYTES + 8] = {1, members > 0 ? 3 : 0, 1, 0, 0,
                                                   0, (uint8_t)members};
    struct offsets_batch batch;
    CHECK_INT(offsets_keep_members(
                  bytes_of_text(group), (struct bytes){record, sizeof record}, desk->now_ms,
                  (struct bytes_mut){desk->memory, OFFSETS_BATCH_BYTES_MAX}, &batch, NULL),
              PYR_OK);
    CHECK(append(desk, &batch));
}

/* A group that reads idle topics may commit nothing for months. It expires only once it has no
 * members (GRP-2). */
TEST(offsets, stay_while_a_group_has_members)
{
    struct desk desk;
    struct bytes record;
    make_desk(&desk);
    commit(&desk, "quiet", 1, 42);
    keep_members(&desk, "quiet", 2);

    desk.now_ms += 2000;
    struct offsets_batch batch = expire(&desk, 1000);
    CHECK(append(&desk, &batch));
    CHECK_INT(offset_of(desk.offsets, "quiet", 1), 42);
    batch = expire(&desk, 1000);
    CHECK(!batch.batch.data); /* Its idle time has just been restarted. */

    keep_members(&desk, "quiet", 0);
    desk.now_ms += 2000;
    batch = expire(&desk, 1000);
    CHECK(append(&desk, &batch));
    CHECK_INT(offset_of(desk.offsets, "quiet", 1), -1);
    CHECK(!offsets_members(desk.offsets, bytes_of_text("quiet"), &record));
    CHECK_INT(offsets_groups(desk.offsets), 0);
    free_desk(&desk);
}

/* The listing includes groups with only offsets and groups with only members. */
TEST(offsets, name_all_groups_in_order)
{
    struct desk desk;
    struct bytes name = {0};
    make_desk(&desk);
    keep_members(&desk, "b", 1);
    commit(&desk, "c", 1, 1);
    commit(&desk, "a", 1, 1);

    for (const char *label = "abc"; *label; label++) {
        CHECK(offsets_group_next(desk.offsets, &name));
        CHECK_INT(name.count, 1);
        CHECK_INT(name.data[0], *label);
    }
    CHECK(!offsets_group_next(desk.offsets, &name));
    free_desk(&desk);
}
