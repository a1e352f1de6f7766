/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash test for a replica's log. The workload promises epochs, appends and truncates while the log
 * flushes, rolls segments and writes checkpoints.
 *
 * Covers partition/log/epoch.c, partition/log/append_follower.c and partition/log/truncate.c. Also
 * covers partition/delete.c (a restored replica keeps its uncommitted batches) and
 * partition/offline/offline_replay.c (the offline tools must see the same state as recovery).
 *
 * Each operation produces a state: the epoch of every offset, and the promised epoch. The WAL
 * preserves their order, so recovery must find exactly one of these states, no older than the last
 * one reported durable. Only the promised epoch may be newer, because a checkpoint stores its value
 * at the time of writing.
 *
 *      states: s0 s1 s2 s3 s4 s5     reported durable: s2     valid after a crash: s2 to s5
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"
#include "base/prng.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/log/internal.h"
#include "partition/offline/offline.h"
#include "record/builder.h"
#include "segment/read.h"
#include "segment/repair/verify.h"

enum {
    STATES_MAX = 3000,
    OFFSETS_MAX = 900,
    VALUE_BYTES = 300,
    READ_BYTES = 64 << 10,
    OPERATIONS = 1500,
    TICKS_MAX = 10000,
    IMAGES_DEFAULT = 20000,
    INSPECT_EVERY = 10, /* Inspect every n-th image with the offline tools. */
    READ_EVERY = 4,     /* Also verify the segments of every n-th inspected image. */
};

/* The expected state of the log after an operation. */
struct state {
    int64_t end;
    int32_t promise;
    uint64_t position; /* WAL position after the operation. */
    int32_t epochs[OFFSETS_MAX];
};

static struct state states[STATES_MAX];
static size_t state_count;
static size_t durable_at[STATES_MAX * 2]; /* Index of the durable state at each mark. */
static size_t newest_at[STATES_MAX * 2];  /* Index of the newest state at each mark. */
static struct shard_fixture fixture;
static struct partition *replica;
static uint64_t truncations;
static uint64_t inspections;   /* Number of images inspected with the offline tools. */
static uint64_t deletions;     /* Number of deletions of a log with uncommitted batches. */
static uint32_t inline_from;   /* See struct shard_options. */
static uint64_t inline_images; /* Number of images whose log was inline and not empty. */

/* -- The log -- */

/* Open the log, restoring it first if it was deleted. */
static enum pyr_err replica_open(void)
{
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {7, 7}},
                                              .segment_bytes = 16 << 10};
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TICKS_MAX; turn++) {
        err = shard_partition_restore(fixture.shard, "replica-0", nullptr, &fixture.error);
        if (err == PYR_ERR_BUSY) {
            shard_case_tick(&fixture);
        }
    }
    bool is_there = err == PYR_OK || err == PYR_ERR_NOT_FOUND;
    return is_there ? shard_partition_open(fixture.shard, "replica-0", &options, &replica,
                                           &fixture.error)
                    : err;
}

static enum pyr_err log_open(struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(&fixture, disk, seed);
    fixture.mask = 0;
    fixture.inline_from = inline_from;
    enum pyr_err err = shard_case_open(&fixture);
    return err == PYR_OK ? replica_open() : err;
}

/* Build the batch for @epoch and @offset in @data, and return its size. */
static size_t batch_build(uint8_t *data, size_t space, int64_t offset, int32_t epoch)
{
    uint8_t value[VALUE_BYTES];
    memset(value, (int)(offset * 7 + epoch) & 0xff, sizeof value);
    struct record record = {.timestamp = (int64_t)epoch * 100000 + offset,
                            .value = {value, 20 + (size_t)(offset * 37 % 280)}};
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){data, space});
    assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    size_t bytes = builder_seal(&builder, &stamp).count;
    batch_set_offset_and_epoch((struct bytes_mut){data, bytes}, offset, epoch);
    return bytes;
}

/* Compare the batches in @run with @state, starting at *@offset and advancing it. */
static bool batches_match(struct bytes run, const struct state *state, int64_t *offset)
{
    while (run.count > 0) {
        uint8_t expected[1024];
        struct batch_header header;
        if (batch_header_read(run, &header, nullptr) != PYR_OK || *offset >= state->end) {
            return false;
        }
        size_t bytes = batch_build(expected, sizeof expected, *offset, state->epochs[*offset]);
        if (header.bytes != bytes || memcmp(expected, run.data, bytes) != 0) {
            return false;
        }
        run = (struct bytes){run.data + bytes, run.count - bytes};
        *offset += 1;
    }
    return true;
}

/* Return whether the open log is @state, byte for byte. */
static bool log_matches(const struct state *state)
{
    static uint8_t buffer[READ_BYTES];
    if (replica->offset_end != state->end || replica->epoch < state->promise) {
        return false;
    }
    struct cache_cursor place = {0};
    int64_t offset = 0;
    bool is_good = partition_commit_to(replica, state->end, &fixture.error) == PYR_OK;
    while (is_good && offset < state->end) {
        struct partition_view view;
        struct segment_run run = {0};
        assert_int_equal(partition_view_acquire(replica, offset, &place, &view, &fixture.error),
                         PYR_OK);
        if (view.kind == PARTITION_VIEW_CACHE) {
            run.data = view.data;
        } else {
            const struct segment_read want = {.offset = offset,
                                              .offset_end = view.offset_end,
                                              .bytes_max = sizeof buffer,
                                              .buffer = {buffer, sizeof buffer}};
            is_good = segment_view_read(&view.segment, &want, &run, &fixture.error) == PYR_OK;
        }
        is_good = is_good && run.data.count > 0 && batches_match(run.data, state, &offset);
        partition_view_release(replica, &view);
    }
    return is_good;
}

/* -- Workload -- */

static struct state *state_next(void)
{
    assert_true(state_count < STATES_MAX);
    states[state_count] = states[state_count - 1];
    return &states[state_count];
}

static void state_done(enum pyr_err err)
{
    if (err == PYR_OK && replica->position_end > states[state_count - 1].position) {
        states[state_count++].position = replica->position_end;
    }
}

/* Record which state is durable now, and check that the log reports the same. */
static void mark(size_t *count)
{
    size_t durable = *count > 0 ? durable_at[*count - 1] : 0;
    while (durable + 1 < state_count &&
           states[durable + 1].position <= fixture.shard->durable_seen) {
        durable++;
    }
    int64_t end = states[durable].end;
    for (size_t at = durable; at < state_count; at++) {
        end = states[at].end < end ? states[at].end : end;
    }
    CHECK_INT(replica->offset_durable, end);
    CHECK_INT(replica->epoch_durable, states[durable].promise);
    durable_at[*count] = durable;
    newest_at[*count] = state_count - 1;
    sim_record_mark(fixture.disk, (*count)++);
}

static void operation_follow(void)
{
    struct state *state = state_next();
    uint8_t data[1024];
    size_t taken = 0;
    state->epochs[state->end] = state->promise;
    size_t bytes = batch_build(data, sizeof data, state->end, state->promise);
    state->end++;
    enum pyr_err err =
        partition_append_follower(replica, (struct bytes){data, bytes}, 0, &taken, &fixture.error);
    CHECK(err == PYR_OK || err == PYR_ERR_BUSY);
    CHECK_INT(taken, err == PYR_OK ? bytes : 0);
    state_done(err);
}

static void operation_truncate(uint64_t back)
{
    struct state *state = state_next();
    state->end = state->end > (int64_t)back ? state->end - (int64_t)back : 0;
    bool is_committed = state->end < replica->offset_committed;
    enum pyr_err err = partition_truncate(replica, state->end, &fixture.error);
    CHECK(err == PYR_OK ? !is_committed : is_committed || err == PYR_ERR_BUSY);
    truncations += err == PYR_OK;
    state_done(err);
    state = state_next();
    state->promise++;
    state_done(partition_promise(replica, state->promise, &fixture.error));
}

/* Delete and restore the log, and check that it is unchanged. */
static void operation_delete(size_t *marks)
{
    const struct state *state = &states[state_count - 1];
    enum pyr_err err = PYR_ERR_BUSY;
    bool has_rest = replica->offset_committed < replica->offset_end;
    shard_partition_release(replica);
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TICKS_MAX; turn++) {
        shard_case_tick(&fixture);
        err = shard_partition_delete(fixture.shard, "replica-0", &fixture.error);
    }
    assert_int_equal(err, PYR_OK);
    deletions += has_rest;
    assert_int_equal(replica_open(), PYR_OK);
    CHECK_INT(replica->offset_end, state->end);
    CHECK_INT(replica->epoch, state->promise);
    mark(marks);
}

/* Run a random mix of appends, truncations, checkpoints and commits. A commit may precede the local
 * WAL write, since other replicas can form the quorum. */
static void work(size_t *marks, uint64_t seed, uint64_t operations)
{
    struct prng prng = prng_of(case_seed(seed), 1);
    for (uint64_t number = 1; number < operations && states[state_count - 1].end < OFFSETS_MAX - 1;
         number++) {
        if (prng_chance(&prng, 1, 10)) {
            operation_truncate(1 + prng_below(&prng, 9));
        } else {
            operation_follow();
        }
        if (prng_chance(&prng, 1, inline_from > 0 ? 8 : 20)) {
            shard_checkpoint_request(fixture.shard);
        }
        if (prng_chance(&prng, 1, 8)) {
            int64_t committed = prng_between(&prng, replica->offset_committed, replica->offset_end);
            CHECK_INT(partition_commit_to(replica, committed, &fixture.error), PYR_OK);
        }
        if (prng_chance(&prng, 1, 4)) {
            shard_case_tick(&fixture);
            CHECK(replica->offset_written <= replica->offset_committed); /* PAR-9 */
            mark(marks);
        }
        if (prng_chance(&prng, 1, 50)) {
            operation_delete(marks);
        }
    }
}

/* -- Crash images -- */

/* The log's state according to the offline tools. */
struct inspection {
    bool is_there;
    int64_t offset_end;
    int32_t epoch;
};

/* Verify the segments of @log, as `log verify` does. */
static void verify_segments(const struct offline *offline, const struct offline_log *log)
{
    static struct segment_verify_result verdict;
    CHECK_INT(offline_log_verify(offline, log, &verdict, &fixture.error), PYR_OK);
    if (verdict.finding_count > 0) {
        (void)printf("# %s\n", verdict.findings[0].text);
    }
    CHECK_INT(verdict.finding_count, 0);
}

/* Inspect @image as `log stat` and `log verify` do, before recovery modifies it. */
static struct inspection inspect_image(struct sim_disk *image, bool reads)
{
    struct inspection inspection = {.is_there = false};
    struct sim *sim = sim_create(&(struct sim_options){.disk = image, .seed = 1});
    const struct log_id id = {.value = {7, 7}};
    struct offline offline;
    struct pyr_error error;
    enum pyr_err err = offline_open_in(sim_io(sim), "/data", &offline, &error);
    if (err == PYR_OK) {
        const struct offline_log *log = offline_log_find(&offline, nullptr, &id);
        inspection.is_there = log != nullptr;
        if (log) {
            inspection.offset_end = log->offset_end;
            inspection.epoch = log->epoch;
            CHECK(!log->has_gap);
        }
        CHECK(!log || log->has_dir || log->is_inline);
        if (log && reads && !log->is_inline) {
            verify_segments(&offline, log);
        }
        offline_close(&offline);
    }
    sim_destroy(sim);
    return inspection;
}

static bool check_image(struct sim_disk *image, uint64_t seed, size_t first, size_t last)
{
    if (log_open(image, seed) != PYR_OK) {
        return false;
    }
    inline_images += replica->is_inline && replica->offset_end > 0;
    bool is_found = false;
    for (size_t at = first; at <= last && !is_found; at++) {
        is_found = log_matches(&states[at]);
    }
    if (!is_found && fixture.error.code == PYR_OK) {
        err_fill(&fixture.error, PYR_ERR_CORRUPT,
                 "end %" PRId64 " and promise %" PRId32 " are of none of states %zu to %zu",
                 replica->offset_end, replica->epoch, first, last);
    }
    return is_found && replica->epoch <= states[last].promise;
}

/* Record a workload, and check @images of its crash images. Returns its number of checkpoints. */
static uint64_t check_workload(uint64_t seed, uint64_t operations, uint64_t images)
{
    struct sim_disk *disk = sim_disk_create();
    size_t marks = 0;
    state_count = 1;
    sim_record_start(disk);
    assert_int_equal(log_open(disk, 3), PYR_OK);
    /* Slow down checkpoints so that truncations and commits overlap with them. */
    const struct sim_fault slow = {.kind = SIM_SYNC,
                                   .name = "replica-0",
                                   .times = UINT64_MAX,
                                   .effect = SIM_SLOW,
                                   .delay_ns = 3000000};
    sim_fault_add(fixture.sim, &slow);
    mark(&marks);
    work(&marks, seed, operations);
    uint64_t checkpoints = fixture.shard->checkpoint.count;
    shard_case_crash(&fixture);
    sim_record_stop(disk);

    size_t events = sim_record_count(disk);
    for (uint64_t number = 0; number < images; number++) {
        size_t event = (size_t)(number * 7919 % events);
        uint64_t at = 0;
        enum sim_crash crash = number % 4 == 0 ? SIM_CRASH_NONE : SIM_CRASH_RANDOM;
        struct sim_disk *image = sim_record_image(disk, event, crash, case_seed(number), &at);
        size_t last = at + 1 < marks ? newest_at[at + 1] : state_count - 1;
        bool is_inspected = number % INSPECT_EVERY == 0;
        struct inspection inspection = {.is_there = false};
        if (is_inspected) {
            inspection = inspect_image(image, number / INSPECT_EVERY % READ_EVERY == 0);
        }
        bool is_good = check_image(image, number + 1, durable_at[at], last);
        if (inspection.is_there) {
            CHECK_INT(inspection.offset_end, replica->offset_end);
            CHECK_INT(inspection.epoch, replica->epoch_last);
            inspections++;
        }
        if (!is_good) {
            (void)printf("# image %" PRIu64 ": crash after event %zu of %zu: %s\n", number, event,
                         events, fixture.error.message);
        }
        CHECK(is_good);
        shard_case_crash(&fixture);
        sim_disk_destroy(image);
    }
    sim_disk_destroy(disk);
    return checkpoints;
}

TEST(crash_log, recovers_at_least_the_durable_state)
{
    const char *text = getenv("CRASH_IMAGES");
    uint64_t images = text ? strtoull(text, nullptr, 10) : case_scale(IMAGES_DEFAULT);
    CHECK(check_workload(11, OPERATIONS, images) > 2);
    CHECK(truncations > 10);
    CHECK(deletions > 5);
    CHECK(inspections > images / INSPECT_EVERY / 2);
    (void)printf("# %" PRIu64 " images, %" PRIu64 " cuts\n", images, truncations);
}

/* INL-1. In each short workload the log starts inline, and then outgrows a block or is deleted. */
TEST(crash_log, recovers_an_inline_log)
{
    enum { SEEDS = 12, IMAGES = 150 };

    inline_from = 1;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        (void)check_workload(seed, 100, IMAGES);
    }
    inline_from = 0;
    CHECK(inline_images > IMAGES);
    (void)printf("# %" PRIu64 " images had an inline log\n", inline_images);
}

/* -- Truncation during a checkpoint -- */

/* Append a batch of @count records in @epoch. */
static void follow_batch(int count, int32_t epoch)
{
    uint8_t data[1024];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){data, sizeof data});
    for (int number = 0; number < count; number++) {
        struct record record = {.timestamp = epoch, .value = {(const uint8_t *)"value", 5}};
        assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    size_t bytes = builder_seal(&builder, &stamp).count;
    size_t taken = 0;
    batch_set_offset_and_epoch((struct bytes_mut){data, bytes}, replica->offset_end, epoch);
    assert_int_equal(
        partition_append_follower(replica, (struct bytes){data, bytes}, 0, &taken, nullptr),
        PYR_OK);
}

/*
 * While a checkpoint that started at offset 10 is in progress, batches of epoch 2 are appended and
 * truncated again. Their replacement is committed and synced before the checkpoint is written:
 *
 *      synced segments     |0 ........... 10|10 ... epoch 1 ... 20|
 *      WAL to replay                        |10 2 15|15 .. 2 .. 25|25 2 30|  truncate to 10  |10
 *                                           ...
 *
 * During replay, the batch at offset 25 has no predecessor. Recovery must not treat that as a gap.
 */
TEST(crash_log, recovers_from_truncation_during_checkpoint)
{
    struct sim_disk *disk = sim_disk_create();
    assert_int_equal(log_open(disk, 5), PYR_OK);
    assert_int_equal(partition_promise(replica, 1, nullptr), PYR_OK);
    follow_batch(9, 1);
    follow_batch(1, 1);
    assert_int_equal(partition_commit_to(replica, 9, nullptr), PYR_OK);
    const struct sim_fault slow = {.kind = SIM_WRITE,
                                   .name = "replica-0",
                                   .times = UINT64_MAX,
                                   .effect = SIM_SLOW,
                                   .delay_ns = 3000000};
    sim_fault_add(fixture.sim, &slow);
    shard_checkpoint_request(fixture.shard);
    for (int turn = 0; turn < 100 && fixture.shard->checkpoint.state == SHARD_CHECKPOINT_IDLE;
         turn++) {
        shard_case_tick(&fixture);
    }
    CHECK_INT(fixture.shard->checkpoint.state, SHARD_CHECKPOINT_FLUSHING);
    CHECK_INT(replica->checkpoint.target, 10);

    assert_int_equal(partition_promise(replica, 2, nullptr), PYR_OK);
    follow_batch(5, 2);
    follow_batch(10, 2);
    follow_batch(5, 2);
    assert_int_equal(partition_promise(replica, 3, nullptr), PYR_OK);
    assert_int_equal(partition_truncate(replica, 10, nullptr), PYR_OK);
    follow_batch(10, 1);
    assert_int_equal(partition_commit_to(replica, 20, nullptr), PYR_OK);
    for (int turn = 0; turn < 1000 && fixture.shard->checkpoint.count == 0; turn++) {
        shard_case_tick(&fixture);
    }
    CHECK_INT(fixture.shard->checkpoint.count, 1);
    CHECK_INT(replica->offset_synced, 20);
    shard_case_crash(&fixture);

    enum pyr_err err = log_open(disk, 6);
    if (err != PYR_OK) {
        (void)printf("# %s\n", fixture.error.message);
    }
    assert_int_equal(err, PYR_OK);
    CHECK_INT(replica->offset_end, 20);
    CHECK_INT(replica->epoch_last, 1);
    shard_case_crash(&fixture);
    sim_disk_destroy(disk);
}

/* -- Refused operations -- */

static enum pyr_err follow_one(int64_t offset, int32_t epoch)
{
    uint8_t data[1024];
    size_t taken = 0;
    size_t bytes = batch_build(data, sizeof data, offset, epoch);
    return partition_append_follower(replica, (struct bytes){data, bytes}, 0, &taken, nullptr);
}

TEST(crash_log, is_unchanged_by_refused_operations)
{
    const struct partition_reset_point head = {.offset = 20, .epoch = 2};
    struct bytes_mut space;
    assert_int_equal(log_open(sim_disk_create(), 5), PYR_OK);
    assert_int_equal(partition_promise(replica, 3, nullptr), PYR_OK);
    follow_batch(5, 2);
    uint64_t entry_number = replica->entry_number;

    CHECK_INT(partition_promise(replica, 2, nullptr), PYR_ERR_CONDITION);
    CHECK_INT(follow_one(4, 2), PYR_ERR_CONDITION);
    CHECK_INT(follow_one(6, 2), PYR_ERR_CONDITION);
    CHECK_INT(follow_one(5, 1), PYR_ERR_CONDITION); /* PAR-8 */
    CHECK_INT(follow_one(5, 4), PYR_ERR_CONDITION);
    CHECK_INT(partition_truncate(replica, 6, nullptr), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(partition_truncate(replica, 3, nullptr), PYR_ERR_INVALID);
    CHECK_INT(partition_commit_to(replica, 6, nullptr), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(partition_delete_before(replica, 0, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK_INT(partition_reserve(replica, BATCH_BYTES_MAX + 1, &space, nullptr), PYR_ERR_TOO_LARGE);
    CHECK_INT(replica->entry_number, entry_number);

    CHECK_INT(partition_reserve(replica, 100, &space, nullptr), PYR_OK);
    int64_t offset_end = replica->offset_end; /* The reservation may add a clock record. */
    CHECK_INT(partition_truncate(replica, 0, nullptr), PYR_ERR_BUSY);
    CHECK_INT(partition_reset(replica, &head, nullptr), PYR_ERR_BUSY);
    partition_unreserve(replica);

    CHECK_INT(replica->offset_end, offset_end);
    CHECK_INT(replica->offset_committed, 0);
    CHECK_INT(replica->epoch, 3);
    shard_case_destroy(&fixture);
}

/* -- Offline replay of a reset -- */

/* No checkpoint covers the reset, so the offline tools must replay it as recovery does. They must
 * list neither the batch before the reset nor the truncated one after it. */
TEST(crash_log, offline_replay_follows_a_reset)
{
    const struct partition_reset_point head = {.offset = 20,
                                               .epoch = 2,
                                               .digest = 4711,
                                               .internal_count = 3};
    struct sim_disk *disk = sim_disk_create();
    struct offline offline;
    assert_int_equal(log_open(disk, 5), PYR_OK);
    assert_int_equal(partition_promise(replica, 3, nullptr), PYR_OK);
    follow_batch(5, 1);
    CHECK_INT(partition_reset(replica, &head, nullptr), PYR_OK);
    fixture.shard->checkpoint.is_requested = false;
    follow_batch(4, 2);
    follow_batch(2, 3);
    CHECK_INT(partition_truncate(replica, 24, nullptr), PYR_OK);
    shard_case_run(&fixture, 50);
    CHECK_INT(fixture.shard->checkpoint.count, 0);
    shard_case_crash(&fixture);
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});

    CHECK_INT(offline_open_batches(sim_io(sim), "/data", &offline, nullptr), PYR_OK);

    const struct offline_log *log = offline_log_find(&offline, "replica-0", nullptr);
    CHECK(!log->has_gap);
    CHECK_INT(log->offset_start, 20);
    CHECK_INT(log->record_start, 17);
    CHECK_INT(log->digest, head.digest);
    CHECK_INT(log->offset_end, 24);
    CHECK_INT(offline_record_offset(log, 24), 21);
    CHECK_INT(log->epoch, 2);
    CHECK_INT(log->batch_count, 1);
    CHECK_INT(log->batches[0].offset_end, 24);
    verify_segments(&offline, log);
    offline_close(&offline);
    sim_destroy(sim);

    assert_int_equal(log_open(disk, 6), PYR_OK);
    CHECK_INT(partition_record_bounds(replica).start.value, 17);
    CHECK_INT(partition_record_bounds(replica).end.value, 21);
    shard_case_destroy(&fixture);
}

/* -- Cache space for restored replicas -- */

/* The uncommitted batches of restored replicas must all fit in memory, even beyond the cache limit.
 * There must also be space left for a leader's append, or they could never be committed. */
TEST(crash_log, restores_replicas_beyond_cache_limit)
{
    enum { LOGS = 4, CACHE = 64 << 10, TAIL = 24 << 10 };

    static const char *const names[LOGS] = {"replica-0", "replica-1", "replica-2", "replica-3"};
    struct sim_disk *disk = sim_disk_create();
    int64_t ends[LOGS];
    shard_case_init(&fixture, disk, 5);
    fixture.mask = 0;
    fixture.cache_bytes_max = CACHE;
    assert_int_equal(shard_case_open(&fixture), PYR_OK);
    for (int log = 0; log < LOGS; log++) {
        const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                                  .is_cached = true,
                                                  .is_replicated = true,
                                                  .id = {.value = {7, (uint8_t)log}},
                                                  .segment_bytes = 16 << 10};
        assert_int_equal(
            shard_partition_open(fixture.shard, names[log], &options, &replica, &fixture.error),
            PYR_OK);
        assert_int_equal(partition_promise(replica, 1, nullptr), PYR_OK);
        while (replica->cached.bytes_unwritten < TAIL) {
            follow_batch(50, 1);
        }
        ends[log] = replica->offset_end;
        shard_partition_release(replica);
        for (int turn = 0; turn < TICKS_MAX && shard_partition_find(fixture.shard, names[log]);
             turn++) {
            IGNORE_ERROR(shard_partition_delete(fixture.shard, names[log], nullptr),
                         "the loop tries again");
            shard_case_tick(&fixture);
        }
    }

    for (int log = 0; log < LOGS; log++) {
        enum pyr_err err = PYR_ERR_BUSY;
        for (int turn = 0; err == PYR_ERR_BUSY && turn < TICKS_MAX; turn++) {
            err = shard_partition_restore(fixture.shard, names[log], nullptr, nullptr);
            shard_case_tick(&fixture);
        }
        CHECK_INT(err, PYR_OK);
        CHECK_INT(shard_partition_find(fixture.shard, names[log])->offset_end, ends[log]);
    }

    CHECK(fixture.shard->cache.bytes > CACHE);
    CHECK(fixture.shard->cache.bytes_max >= fixture.shard->cache.bytes + CACHE / 2);
    CHECK_INT(clock_append_record(logs_find_by_name(fixture.shard, names[0]), nullptr), PYR_OK);
    shard_case_destroy(&fixture);
}
