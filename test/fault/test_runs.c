/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the runs of small batches that bypass the WAL: partition/log/runs.c and wal/cost.c.
 * The logs have no replica. The test plays their leader, and a producer like Kafka's: each of its
 * requests has one batch for every log, and at most five are in flight.
 */
#include "base/prng.h"
#include "base/time_units.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"

enum {
    LOGS = 4,
    RECORDS = 25, /* Of one batch; about 8 KiB. */
    IN_FLIGHT = 5,
    WARM_UP_REQUESTS = 60,
    TICKS_MAX = 100000,
};

struct runs_rig {
    struct shard_fixture fixture;
    int64_t requests; /* Sent so far. */
    int64_t in_flight_max;
};

/* Open the shard and the logs, after shard_case_init(). */
static void rig_start(struct runs_rig *rig)
{
    struct shard_fixture *fixture = &rig->fixture;

    fixture->mask = 0;
    fixture->bypass_bytes = 24 * KIB;
    fixture->cache_bytes_max = 8 * MIB;
    fixture->buffer_time_ns = 50 * NS_PER_MS;
    fixture->wal_file_bytes = 512 * KIB;
    fixture->wal_files_max = 16;
    if (shard_case_open(fixture) != PYR_OK) {
        fail_msg("%s", fixture->error.message);
    }
    for (size_t index = 0; index < LOGS; index++) {
        const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                                  .is_cached = true,
                                                  .is_replicated = true,
                                                  .id = {.value = {(uint8_t)(index + 1)}}};
        enum pyr_err err;
        while ((err = shard_partition_open(fixture->shard, shard_case_name(index), &options,
                                           &fixture->logs[index], NULL)) == PYR_ERR_BUSY) {
            shard_case_tick(fixture);
        }
        CHECK_INT(err, PYR_OK);
        segment_log_set_only_copy(fixture->logs[index]->segments, true);
    }
    rig->requests = 0;
    rig->in_flight_max = IN_FLIGHT;
}

static void rig_open(struct runs_rig *rig, struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(&rig->fixture, disk, seed);
    rig_start(rig);
}

static void delay_all(struct runs_rig *rig, enum sim_kind kind, const char *name, uint64_t delay_ms)
{
    sim_fault_add(rig->fixture.sim, &(struct sim_fault){.kind = kind,
                                                        .name = name,
                                                        .times = UINT64_MAX,
                                                        .effect = SIM_SLOW,
                                                        .delay_ns = delay_ms * NS_PER_MS});
}

/* Return the number of requests that are durable in all logs. */
static int64_t acknowledged(const struct runs_rig *rig)
{
    int64_t end = INT64_MAX;

    for (size_t index = 0; index < LOGS; index++) {
        end = MIN(end, rig->fixture.logs[index]->offset_durable);
    }
    return end / RECORDS;
}

static void tick(struct runs_rig *rig)
{
    shard_case_tick(&rig->fixture);
    for (size_t index = 0; index < LOGS; index++) {
        struct partition *log = rig->fixture.logs[index];
        CHECK(log->run.bytes == 0 || log->checkpoint.target <= log->run.offset); /* PAR-14 */
        CHECK_INT(partition_commit_to(log, log->offset_durable, NULL), PYR_OK);
    }
    sim_record_mark(rig->fixture.disk, (uint64_t)acknowledged(rig));
}

static void append_when_ready(struct runs_rig *rig, size_t index)
{
    struct partition *log = rig->fixture.logs[index];

    for (int turn = 0; log->offset_end == rig->requests * RECORDS; turn++) {
        struct bytes_mut space;
        int64_t offset = 0;
        enum pyr_err err = partition_reserve(log, 16 * KIB, &space, NULL);
        if (err == PYR_OK) {
            size_t bytes = shard_case_build(&rig->fixture, index, log->offset_end, RECORDS, space);
            err = partition_append(log, bytes, 0, &offset, NULL);
        }
        if (err != PYR_OK) {
            CHECK(err == PYR_ERR_BUSY && turn < TICKS_MAX);
            partition_unreserve(log);
            tick(rig);
        }
    }
}

/* Append one batch to each log, in one turn of the event loop unless the shard is full. */
static void send_request(struct runs_rig *rig)
{
    for (size_t index = 0; index < LOGS; index++) {
        append_when_ready(rig, index);
    }
    rig->requests++;
}

static void produce(struct runs_rig *rig, int64_t requests)
{
    int64_t end = rig->requests + requests;

    for (int turn = 0; rig->requests < end; turn++) {
        CHECK(turn < TICKS_MAX);
        if (rig->requests - acknowledged(rig) < rig->in_flight_max) {
            send_request(rig);
        }
        tick(rig);
    }
}

/* Open new logs on a disk whose large writes are slow. A small one has been fast. */
static void rig_open_slow(struct runs_rig *rig, struct sim_disk *disk, uint64_t seed)
{
    rig_open(rig, disk, seed);
    CHECK_INT(shard_case_settle(&rig->fixture), PYR_OK);
    delay_all(rig, SIM_WRITE, "/wal/", 10);
    produce(rig, WARM_UP_REQUESTS);
    shard_checkpoint_request(rig->fixture.shard);
    produce(rig, WARM_UP_REQUESTS);
}

/* Send more requests, and return the share of their bytes that bypassed the WAL. */
static uint64_t bypassed_percent(struct runs_rig *rig)
{
    struct shard *shard = rig->fixture.shard;
    struct wal_counters before;
    struct wal_counters after;
    uint64_t appended = shard->cache.bytes_appended;

    wal_counters(shard->wal, &before);
    produce(rig, 100);
    wal_counters(shard->wal, &after);
    return 100 * (after.bytes_bypassed - before.bytes_bypassed) /
           (shard->cache.bytes_appended - appended);
}

/* Produce until the first log has an open run. A producer that waits for acknowledgements may
 * always send just when the runs close, so each attempt ends with one more request. */
static void open_a_run(struct runs_rig *rig)
{
    for (int turn = 0; rig->fixture.logs[0]->run.bytes == 0; turn++) {
        CHECK(turn < 100);
        produce(rig, 1);
        send_request(rig);
    }
}

TEST(runs, small_batches_are_written_once_if_the_disk_is_the_limit)
{
    static struct runs_rig rig;
    rig_open_slow(&rig, sim_disk_create(), 1);

    CHECK(bypassed_percent(&rig) >= 85);
    shard_case_destroy(&rig.fixture);
}

/* The syncs of a run take so long that the next requests would always find the disk busy. */
TEST(runs, end_when_little_data_waits_for_the_disk)
{
    static struct runs_rig rig;
    rig_open_slow(&rig, sim_disk_create(), 1);
    open_a_run(&rig);

    rig.in_flight_max = 2;
    for (int turn = 0; turn < 200; turn++) {
        produce(&rig, 1);
        tick(&rig);
        CHECK(turn < 20 || rig.fixture.shard->runs.count == 0);
    }
    shard_case_destroy(&rig.fixture);
}

TEST(runs, none_opens_if_only_the_latency_of_the_disk_is_high)
{
    static struct runs_rig rig;
    shard_case_init(&rig.fixture, sim_disk_create(), 1);
    delay_all(&rig, SIM_WRITE, "/wal/", 10);
    rig_start(&rig);
    produce(&rig, WARM_UP_REQUESTS);
    shard_checkpoint_request(rig.fixture.shard);
    produce(&rig, WARM_UP_REQUESTS);

    CHECK_INT(bypassed_percent(&rig), 0);
    shard_case_destroy(&rig.fixture);
}

TEST(runs, few_open_if_the_disk_seeks_slowly)
{
    static struct runs_rig rig;
    rig_open_slow(&rig, sim_disk_create(), 1);
    delay_all(&rig, SIM_WRITE, ".log", 500);
    produce(&rig, WARM_UP_REQUESTS);

    CHECK(bypassed_percent(&rig) <= 25);
    shard_case_destroy(&rig.fixture);
}

/* PAR-15 */
TEST(runs, none_opens_in_a_log_with_other_replicas)
{
    static struct runs_rig rig;
    rig_open_slow(&rig, sim_disk_create(), 1);
    for (size_t index = 0; index < LOGS; index++) {
        segment_log_set_only_copy(rig.fixture.logs[index]->segments, false);
    }
    produce(&rig, IN_FLIGHT);

    CHECK_INT(bypassed_percent(&rig), 0);
    shard_case_destroy(&rig.fixture);
}

/* PAR-14 */
TEST(runs, open_run_precedes_a_promise_and_survives_a_stop)
{
    static struct runs_rig rig;
    struct sim_disk *disk = sim_disk_create();
    rig_open_slow(&rig, disk, 1);
    open_a_run(&rig);
    struct partition *log = rig.fixture.logs[0];
    int64_t end = log->offset_end;

    CHECK_INT(partition_promise(log, log->epoch + 1, NULL), PYR_OK);

    CHECK_INT(log->run.bytes, 0);
    CHECK(rig.fixture.logs[1]->run.bytes > 0);
    shard_case_end(&rig.fixture);
    rig_open(&rig, disk, 2);
    for (size_t index = 0; index < LOGS; index++) {
        CHECK_INT(rig.fixture.logs[index]->offset_end, end);
    }
    shard_case_destroy(&rig.fixture);
}

/* Recover @image, which must hold at least @requests and no gap. */
static void check_runs_image(struct sim_disk *image, int64_t requests, uint64_t seed)
{
    static struct runs_rig rig;
    rig_open(&rig, image, seed);
    tick(&rig);

    CHECK(acknowledged(&rig) >= requests);
    CHECK_TEXT(rig.fixture.report.damage, "");
    for (size_t index = 0; index < LOGS; index++) {
        CHECK_INT(rig.fixture.logs[index]->holes.lost_count, 0);
        CHECK(shard_case_check_from(&rig.fixture, index, (requests - 10) * RECORDS, false));
    }
    shard_case_destroy(&rig.fixture);
}

/* PAR-14: also while checkpoints run. A run that is in its segment but not in the WAL is no sign
 * that the WAL has lost its end. */
TEST(runs, power_loss_at_any_point_loses_nothing_acknowledged)
{
    static struct runs_rig rig;
    struct sim_disk *disk = sim_disk_create();
    struct prng prng = prng_of(case_seed(1), 0);
    rig_open_slow(&rig, disk, 1); /* Some seeds make the disk too slow for runs. */
    sim_record_start(disk);
    for (int round = 0; round < 6; round++) {
        produce(&rig, 5 + (int64_t)prng_below(&prng, 10));
        open_a_run(&rig);
        shard_checkpoint_request(rig.fixture.shard);
    }
    produce(&rig, 20);
    sim_record_stop(disk);
    shard_case_crash(&rig.fixture);
    CHECK_INT(rig.fixture.allocations_live, 0);

    size_t events = sim_record_count(disk);
    for (size_t event = events / 20; event < events;
         event += 1 + prng_below(&prng, 500 / case_scale(100))) {
        uint64_t mark = 0;
        enum sim_crash crash = shard_case_crash_of(event % 4);
        struct sim_disk *image = sim_record_image(disk, event, crash, case_seed(event), &mark);
        check_runs_image(image, MAX((int64_t)mark, WARM_UP_REQUESTS), event);
    }
    sim_disk_destroy(disk);
}
