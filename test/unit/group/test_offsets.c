/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of committed consumer offsets: commits, lookups, limits and expiry. Covers group/offsets.c
 * and group/offsets_key.c.
 */
#include <stdio.h>

#include "base/prng.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "group/offsets.h"
#include "io/budget.h"
#include "lib/io_case.h"
#include "record/batch.h"
#include "record/builder.h"

/* -- Fixture -- */

enum { LOG_BYTES = 8 * 1024 * 1024, GROUPS = 6, PARTITIONS = 12 };

/* A partition of `__offsets`: its log and the applied state. */
struct fixture {
    struct io *io;
    struct offsets *offsets;
    uint8_t *memory;
    uint8_t *log;
    size_t log_bytes;
    int64_t log_end;
    int64_t now_ms;
};

static void fixture_init(struct fixture *fixture)
{
    *fixture = (struct fixture){.now_ms = 1000};
    fixture->io = case_io();
    CHECK_INT(offsets_create(fixture->io, 1, &fixture->offsets, nullptr), PYR_OK);
    fixture->memory = malloc(OFFSETS_BATCH_BYTES_MAX);
    fixture->log = malloc(LOG_BYTES);
}

static void fixture_destroy(struct fixture *fixture)
{
    offsets_destroy(fixture->offsets);
    io_destroy(fixture->io);
    free(fixture->memory);
    free(fixture->log);
}

/* Append and apply @batch if its condition holds. Returns whether it does. */
static bool append(struct fixture *fixture, const struct offsets_batch *batch)
{
    if (!batch->batch.data) {
        return true;
    }
    if (batch->expected_end >= 0 && batch->expected_end != fixture->log_end) {
        return false;
    }
    uint8_t *place = fixture->log + fixture->log_bytes;
    CHECK(fixture->log_bytes + batch->batch.count <= LOG_BYTES);
    memcpy(place, batch->batch.data, batch->batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch->batch.count}, fixture->log_end, 1);
    fixture->log_bytes += batch->batch.count;
    CHECK_INT(offsets_apply(fixture->offsets, (struct bytes){place, batch->batch.count}, nullptr),
              PYR_OK);
    fixture->log_end = offsets_end(fixture->offsets);
    return true;
}

static struct wire_group_offset row_of(int32_t partition, int64_t offset)
{
    return (struct wire_group_offset){.topic = {{9}},
                                      .partition = partition,
                                      .offset = offset,
                                      .epoch = (int32_t)offset + 7};
}

static void commit(struct fixture *fixture, const char *group, int32_t partition, int64_t offset)
{
    struct wire_group_offset row = row_of(partition, offset);
    row.metadata = bytes_of_text("host 7");
    struct group_commit wanted = {.group = bytes_of_text(group),
                                  .rows = &row,
                                  .row_count = 1,
                                  .now_ms = fixture->now_ms};
    struct offsets_batch batch;
    CHECK_INT(offsets_commit(fixture->offsets, &wanted,
                             (struct bytes_mut){fixture->memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                             nullptr),
              PYR_OK);
    CHECK(append(fixture, &batch));
}

/* Build the batch that expires a group idle for @idle_ms. */
static struct offsets_batch expire(struct fixture *fixture, int64_t idle_ms)
{
    const struct bytes_mut memory = {fixture->memory, OFFSETS_BATCH_BYTES_MAX};
    struct offsets_batch batch = {0};
    struct bytes group;
    if (offsets_find_idle(fixture->offsets, fixture->now_ms, idle_ms, &group)) {
        CHECK_INT(offsets_expire(fixture->offsets, group, fixture->now_ms, memory, &batch, nullptr),
                  PYR_OK);
    }
    return batch;
}

/* Return the committed offset of @group for @partition, or -1. */
static int64_t offset_of(const struct offsets *offsets, const char *group, int32_t partition)
{
    struct wire_group_offset row = row_of(partition, 0);
    bool is_found = offsets_find(offsets, bytes_of_text(group), &row);
    CHECK_INT(row.epoch, row.offset + 7);
    return is_found ? row.offset : -1;
}

/* Add an offset of @group to the open transaction of @producer_id. */
static enum pyr_err commit_pending(struct fixture *fixture,
                                   int64_t producer_id,
                                   const char *group,
                                   int32_t partition)
{
    const struct wire_group_offset row = row_of(partition, 1);
    const struct group_commit wanted = {.group = bytes_of_text(group),
                                        .rows = &row,
                                        .row_count = 1,
                                        .is_transactional = true,
                                        .producer_id = producer_id};
    struct offsets_batch batch;
    TRY(offsets_commit(fixture->offsets, &wanted,
                       (struct bytes_mut){fixture->memory, OFFSETS_BATCH_BYTES_MAX}, &batch,
                       nullptr));
    struct batch_header header =
        batch_header_of((struct bytes){batch.batch.data, batch.batch.count});
    header.attributes |= BATCH_ATTRIBUTE_TRANSACTIONAL;
    header.producer_id = producer_id;
    header.producer_epoch = 0;
    header.base_sequence = 0;
    batch_seal(batch.batch, &header);
    CHECK(append(fixture, &batch));
    return PYR_OK;
}

/* -- Cases -- */

/* Two groups share the offsets, so that neither reaches its own limit. */
TEST(offsets, refuses_more_from_a_transaction_that_is_over_its_limit)
{
    struct fixture fixture;
    fixture_init(&fixture);
    for (int32_t partition = 0; partition < OFFSETS_TXN_ROWS_MAX; partition++) {
        CHECK_INT(commit_pending(&fixture, 7, partition % 2 ? "odd" : "even", partition), PYR_OK);
    }
    CHECK_INT(commit_pending(&fixture, 7, "even", 0), PYR_OK); /* A repeat does not count. */
    CHECK_INT(commit_pending(&fixture, 7, "app", 0), PYR_OK);

    CHECK_INT(commit_pending(&fixture, 7, "app", 1), PYR_ERR_TOO_LARGE);

    CHECK_INT(commit_pending(&fixture, 8, "app", 1), PYR_OK);
    fixture_destroy(&fixture);
}

TEST(offsets, returns_the_latest_commit)
{
    struct fixture fixture;
    fixture_init(&fixture);
    commit(&fixture, "app", 3, 10);
    commit(&fixture, "app", 3, 20);
    commit(&fixture, "app", 1, 5);
    commit(&fixture, "apple", 3, 99);

    CHECK_INT(offset_of(fixture.offsets, "app", 3), 20);
    CHECK_INT(offset_of(fixture.offsets, "app", 2), -1);
    CHECK_INT(offset_of(fixture.offsets, "apple", 3), 99);
    struct wire_group_offset row = {.partition = -1};
    CHECK(offsets_next(fixture.offsets, bytes_of_text("app"), &row));
    CHECK_INT(row.partition, 1);
    CHECK(bytes_equal(row.metadata, bytes_of_text("host 7")));
    CHECK(offsets_next(fixture.offsets, bytes_of_text("app"), &row));
    CHECK_INT(row.partition, 3);
    CHECK(!offsets_next(fixture.offsets, bytes_of_text("app"), &row));
    CHECK_INT(offsets_group_count(fixture.offsets), 2);
    fixture_destroy(&fixture);
}

TEST(offsets_delete, removes_only_the_named_partitions)
{
    struct fixture fixture;
    struct offsets_batch batch;
    fixture_init(&fixture);
    commit(&fixture, "app", 1, 10);
    commit(&fixture, "app", 2, 20);
    const struct wire_group_offset rows[] = {row_of(1, 0), row_of(3, 0)};
    const struct group_commit wanted = {.group = bytes_of_text("app"),
                                        .rows = rows,
                                        .row_count = 2};
    const struct bytes_mut memory = {fixture.memory, OFFSETS_BATCH_BYTES_MAX};

    CHECK_INT(offsets_delete(fixture.offsets, &wanted, memory, &batch, nullptr), PYR_OK);
    CHECK(append(&fixture, &batch));

    CHECK_INT(offset_of(fixture.offsets, "app", 1), -1);
    CHECK_INT(offset_of(fixture.offsets, "app", 2), 20);
    CHECK_INT(offsets_delete(fixture.offsets, &wanted, memory, &batch, nullptr), PYR_OK);
    CHECK_INT(batch.batch.count, 0);
    fixture_destroy(&fixture);
}

/* An active group must not lose its offset in a partition that has been idle (GRP-2). */
TEST(offsets, expire_only_with_their_whole_group)
{
    struct fixture fixture;
    fixture_init(&fixture);
    commit(&fixture, "app", 1, 10);
    commit(&fixture, "gone", 1, 10);
    commit(&fixture, "gone", 2, 10);
    fixture.now_ms += 1000;
    commit(&fixture, "app", 2, 10);

    struct offsets_batch early = expire(&fixture, 1001);
    CHECK(!early.batch.data);
    struct offsets_batch batch = expire(&fixture, 1000);
    CHECK(append(&fixture, &batch));

    CHECK_INT(offset_of(fixture.offsets, "gone", 1), -1);
    CHECK_INT(offset_of(fixture.offsets, "gone", 2), -1);
    CHECK_INT(offset_of(fixture.offsets, "app", 1), 10);
    CHECK_INT(offsets_group_count(fixture.offsets), 1);
    batch = expire(&fixture, 1000);
    CHECK(!batch.batch.data);
    fixture_destroy(&fixture);
}

/* A group that commits while it is being expired keeps its offsets (GRP-2). */
TEST(offsets, survive_expiry_racing_with_a_commit)
{
    struct fixture fixture;
    fixture_init(&fixture);
    commit(&fixture, "app", 1, 10);
    commit(&fixture, "app", 2, 10);
    fixture.now_ms += 1000;
    struct offsets_batch batch = expire(&fixture, 1000);
    uint8_t *copy = malloc(batch.batch.count);
    memcpy(copy, batch.batch.data, batch.batch.count);
    batch.batch.data = copy;

    commit(&fixture, "app", 1, 11);

    CHECK(!append(&fixture, &batch));
    CHECK_INT(offset_of(fixture.offsets, "app", 2), 10);
    free(copy);
    fixture_destroy(&fixture);
}

TEST(offsets_commit, reports_invalid_requests)
{
    struct fixture fixture;
    fixture_init(&fixture);
    struct wire_group_offset good = row_of(1, 1);
    struct wire_group_offset bad = row_of(1, -5);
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
        CHECK_INT(offsets_commit(fixture.offsets, &cases[index].commit,
                                 (struct bytes_mut){fixture.memory, OFFSETS_BATCH_BYTES_MAX},
                                 &batch, &error),
                  PYR_ERR_INVALID);
        CHECK_TEXT(error.message, cases[index].message);
    }
    fixture_destroy(&fixture);
}

/* Commit @count partitions from @first on, with @metadata, for the group "large". */
static enum pyr_err commit_many(struct fixture *fixture,
                                int32_t first,
                                int32_t count,
                                struct bytes metadata)
{
    static struct wire_group_offset rows[100];
    CHECK(count <= 100);
    for (int32_t index = 0; index < count; index++) {
        rows[index] = row_of(first + index, 1);
        rows[index].metadata = metadata;
    }
    const struct group_commit wanted = {.group = bytes_of_text("large"),
                                        .rows = rows,
                                        .row_count = (size_t)count,
                                        .owner = 1,
                                        .now_ms = 1};
    struct offsets_batch batch;
    enum pyr_err err = offsets_commit(fixture->offsets, &wanted,
                                      (struct bytes_mut){fixture->memory, OFFSETS_BATCH_BYTES_MAX},
                                      &batch, nullptr);
    if (err == PYR_OK) {
        fixture->log_bytes = 0; /* The log is not read again. */
        CHECK(append(fixture, &batch));
    }
    return err;
}

/* A full group accepts updates, but neither new partitions nor larger metadata. */
TEST(offsets_commit, rejects_growth_when_full)
{
    static const uint8_t text[OFFSETS_METADATA_BYTES_MAX];
    const struct bytes metadata = {text, sizeof text};
    const struct bytes less = {text, 9};
    struct fixture fixture;
    fixture_init(&fixture);
    budget_configure(fixture.io, (struct budget_options){64 * MIB, .is_exact = true});
    CHECK_INT(commit_many(&fixture, 0, 100, less), PYR_OK);
    int32_t first = 100;
    while (commit_many(&fixture, first, 100, metadata) == PYR_OK) {
        first += 100;
    }
    CHECK(first > 3500 && first < 4500);
    while (commit_many(&fixture, first, 1, less) == PYR_OK) {
        first++;
    }
    commit(&fixture, "other", 0, 1); /* GRP-7 */

    CHECK_INT(commit_many(&fixture, first, 1, less), PYR_ERR_BUSY);
    CHECK_INT(commit_many(&fixture, 0, 100, metadata), PYR_ERR_BUSY);
    CHECK_INT(commit_many(&fixture, 0, 100, less), PYR_OK);
    CHECK_INT(commit_many(&fixture, 100, 100, metadata), PYR_OK);
    fixture_destroy(&fixture);
}

/* Concurrent commits are validated against the same state, so a group can grow beyond what one
 * batch can delete. It must still expire, or it would block the expiry of other groups. */
TEST(offsets, expire_even_if_one_batch_is_too_small)
{
    enum { ROWS = 16000, COMMITS = 3 };

    static char name[GROUP_NAME_BYTES_MAX + 1];
    static struct wire_group_offset rows[ROWS];
    struct offsets_batch batches[COMMITS];
    struct bytes_mut memory[COMMITS];
    struct fixture fixture;
    fixture_init(&fixture);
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
        CHECK_INT(
            offsets_commit(fixture.offsets, &wanted, memory[number], &batches[number], nullptr),
            PYR_OK);
    }
    for (int32_t number = 0; number < COMMITS; number++) {
        fixture.log_bytes = 0;
        CHECK(append(&fixture, &batches[number]));
        free(memory[number].data);
    }

    for (int32_t tries = 0; tries < COMMITS && offsets_group_count(fixture.offsets) > 0; tries++) {
        struct offsets_batch batch = expire(&fixture, 0);
        fixture.log_bytes = 0;
        CHECK(append(&fixture, &batch));
    }
    CHECK_INT(offsets_group_count(fixture.offsets), 0);
    fixture_destroy(&fixture);
}

/* -- Against a model -- */

struct model {
    int64_t offsets[GROUPS][PARTITIONS]; /* -1: none. */
    int64_t time_ms[GROUPS];
};

static const char *const groups[GROUPS] = {"a", "ab", "abc", "b", "b b", "c"};

/* Expire the longest-idle group in @model if it has been idle for 5,000 ms. Returns whether it
 * did. */
static bool model_expire(struct model *model, int64_t now_ms)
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

static void check_matches_model(const struct offsets *offsets, const struct model *model)
{
    for (int32_t group = 0; group < GROUPS; group++) {
        for (int32_t partition = 0; partition < PARTITIONS; partition++) {
            CHECK_INT(offset_of(offsets, groups[group], partition),
                      model->offsets[group][partition]);
        }
    }
}

/* A new leader that applies the whole log in one call must reach the same state (GRP-1). */
TEST(offsets, are_identical_on_every_replica)
{
    struct fixture fixture;
    fixture_init(&fixture);
    struct prng prng = prng_of(case_seed(4), 0);
    struct model model;
    memset(&model, 0, sizeof model);
    memset(model.offsets, -1, sizeof model.offsets);
    uint32_t expired = 0;
    for (int64_t step = 0; step < (int64_t)case_scale(5000); step++) {
        fixture.now_ms += prng_between(&prng, 1, 400);
        int32_t group = (int32_t)prng_below(&prng, prng_chance(&prng, 1, 9) ? GROUPS : 2);
        int32_t partition = (int32_t)prng_below(&prng, PARTITIONS);
        if (prng_chance(&prng, 1, 5)) {
            struct offsets_batch batch = expire(&fixture, 5000);
            bool is_due = model_expire(&model, fixture.now_ms);
            CHECK_INT(batch.batch.data != nullptr, is_due);
            CHECK(append(&fixture, &batch));
            expired += is_due;
        } else {
            commit(&fixture, groups[group], partition, step);
            model.offsets[group][partition] = step;
            model.time_ms[group] = fixture.now_ms;
        }
    }
    struct offsets *late = nullptr;
    CHECK_INT(offsets_create(fixture.io, 2, &late, nullptr), PYR_OK);

    CHECK_INT(offsets_apply(late, (struct bytes){fixture.log, fixture.log_bytes}, nullptr), PYR_OK);

    check_matches_model(fixture.offsets, &model);
    check_matches_model(late, &model);
    CHECK_INT(offsets_group_count(late), offsets_group_count(fixture.offsets));
    CHECK(expired > 0);
    offsets_destroy(late);
    fixture_destroy(&fixture);
}

/* Wrong offsets are worse than none. */
TEST(offsets_apply, fails_permanently_after_a_bad_record)
{
    struct fixture fixture;
    fixture_init(&fixture);
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){fixture.memory, 4096});
    struct record record = {.key = bytes_of_text("\001short"), .value = bytes_of_text("x")};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    batch_set_offset_and_epoch(batch, 0, 1);
    struct bytes data = {batch.data, batch.count};

    enum pyr_err bad = offsets_apply(fixture.offsets, data, nullptr);
    enum pyr_err next = offsets_apply(fixture.offsets, data, nullptr);

    CHECK_INT(bad, PYR_ERR_CORRUPT);
    CHECK_INT(next, PYR_ERR_FAILED);
    fixture_destroy(&fixture);
}

/* -- Membership records -- */

/* Store a header-only membership record for @group with @members members. */
static void store_members(struct fixture *fixture, const char *group, uint32_t members)
{
    uint8_t record[GROUP_RECORD_HEAD_BYTES + 8] = {2, members > 0 ? 3 : 0, 1, 0, 0,
                                                   0, (uint8_t)members};
    struct offsets_batch batch;
    const struct group_commit wanted = {.group = bytes_of_text(group), .now_ms = fixture->now_ms};
    CHECK_INT(offsets_store_members(&wanted, (struct bytes){record, sizeof record},
                                    (struct bytes_mut){fixture->memory, OFFSETS_BATCH_BYTES_MAX},
                                    &batch, nullptr),
              PYR_OK);
    CHECK(append(fixture, &batch));
}

/* A group that reads idle topics may commit nothing for months. It expires only once it has no
 * members (GRP-2). */
TEST(offsets, stay_while_a_group_has_members)
{
    struct fixture fixture;
    struct bytes record;
    fixture_init(&fixture);
    commit(&fixture, "quiet", 1, 42);
    store_members(&fixture, "quiet", 2);

    fixture.now_ms += 2000;
    struct offsets_batch batch = expire(&fixture, 1000);
    CHECK(append(&fixture, &batch));
    CHECK_INT(offset_of(fixture.offsets, "quiet", 1), 42);
    batch = expire(&fixture, 1000);
    CHECK(!batch.batch.data); /* Its idle time has just been restarted. */

    store_members(&fixture, "quiet", 0);
    fixture.now_ms += 2000;
    batch = expire(&fixture, 1000);
    CHECK(append(&fixture, &batch));
    CHECK_INT(offset_of(fixture.offsets, "quiet", 1), -1);
    CHECK(!offsets_members(fixture.offsets, bytes_of_text("quiet"), &record));
    CHECK_INT(offsets_group_count(fixture.offsets), 0);
    fixture_destroy(&fixture);
}

/* The listing includes groups with only offsets and groups with only members. */
TEST(offsets, lists_all_groups_in_order)
{
    struct fixture fixture;
    struct bytes name = {0};
    fixture_init(&fixture);
    store_members(&fixture, "b", 1);
    commit(&fixture, "c", 1, 1);
    commit(&fixture, "a", 1, 1);

    for (const char *label = "abc"; *label; label++) {
        CHECK(offsets_group_next(fixture.offsets, &name));
        CHECK_INT(name.count, 1);
        CHECK_INT(name.data[0], *label);
    }
    CHECK(!offsets_group_next(fixture.offsets, &name));
    fixture_destroy(&fixture);
}
