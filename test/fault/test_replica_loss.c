/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a replica keeps track of damage, and which requests about a loss it refuses.
 * test/sim/scenarios/node covers what a loss means to clients.
 *
 * Covers partition/replica/loss.c, partition/replica/damage_queue.c,
 * partition/replica/damage_report.c and partition/replica/lost_batch.c.
 */
#include "fault/override.h"
#include "fault/replica_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/log/loss_scan.h"
#include "partition/replica/internal.h"
#include "partition/replica/lost_batch.h"
#include "partition/replica/shrink.h"
#include "record/marker.h"
#include "segment/internal.h"
#include "sim/io/damage.h"

#define FIRST_SEGMENT "/data/replica-0/00000000000000000000.log"

enum { SEGMENT_BYTES = 16384, RECORDS = 20 };

static struct replica *begin(uint64_t record_count)
{
    int leader = trio_init_small(SEGMENT_BYTES);
    trio_append_many(leader, 0, record_count);
    trio_await_flush();
    return trio.nodes[leader].replica;
}

/* Make @replica, which leads, the sole replica, and stop the others. */
static struct replica *shrink_to(struct replica *replica)
{
    for (int round = 0; !replica_is_sole(replica); round++) {
        CHECK(round < GROUP_TICKS_MAX);
        replica_shrink(replica);
        trio_tick();
    }
    for (int number = 0; number < REPLICAS; number++) {
        if (trio.nodes[number].replica != replica) {
            trio_stop(number, false);
        }
    }
    return replica;
}

/* Destroy one record of the only segment, and return the sole replica once it has counted the
 * loss. */
static struct replica *begin_with_loss(void)
{
    (void)begin(4);
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
    }
    for (int number = 0; number < REPLICAS; number++) {
        sim_damage_delete_wal(trio.nodes[number].disk);
        trio_start(number);
        CHECK(sim_disk_flip(trio.nodes[number].disk, FIRST_SEGMENT, 5000, 3));
    }
    struct replica *replica = trio.nodes[trio_await_leader()].replica;
    trio_await_sync();
    partition_report_damage(shrink_to(replica)->partition, 0);
    for (int round = 0; replica_check_loss(replica, nullptr) != PYR_OK; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        CHECK(!loss_is_busy(replica) || !replica_loss(replica));
        trio_tick();
    }
    return replica;
}

static enum pyr_err fill_with(struct replica *replica, struct bytes_mut batches)
{
    const struct fill_part part = {.batches = {batches.data, batches.count}};

    return replica_fill_loss(replica, &part, nullptr);
}

TEST(replica_loss, is_filled_only_with_intact_records_in_order)
{
    uint8_t memory[2 * MARKER_BYTES_MAX];
    const struct bytes_mut space = {memory, sizeof memory};
    struct builder builder;
    struct replica *replica = begin_with_loss();
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    size_t bytes = builder_seal(&builder, &BATCH_IDENTITY_NONE).count;
    memcpy(memory + bytes, memory, bytes);

    CHECK_INT(fill_with(replica, (struct bytes_mut){memory, 2 * bytes}), PYR_ERR_INVALID);
    CHECK_INT(fill_with(replica, (struct bytes_mut){memory, bytes - 1}), PYR_ERR_INVALID);
    CHECK_INT(fill_with(replica, marker_build(space, &(struct marker){0}, 0)), PYR_ERR_INVALID);
    batch_build_lost(&(struct batch_lost){.offset_count = 1}, memory);
    CHECK_INT(fill_with(replica, (struct bytes_mut){memory, BATCH_HEADER_BYTES}), PYR_ERR_INVALID);
    CHECK_INT(replica_fill_loss(replica, &(struct fill_part){.position = -1}, nullptr),
              PYR_ERR_INVALID);
    CHECK_WITH(replica->damage, -1, fill_with(replica, space) == PYR_ERR_NOT_FOUND);
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    io_testing_fail_allocation(replica->partition->shard->io, 1);
    CHECK_INT(fill_with(replica, builder_seal(&builder, &BATCH_IDENTITY_NONE)), PYR_ERR_NO_MEMORY);
    CHECK_WITH(replica->damage, -1, replica_accept_loss(replica, nullptr) == PYR_ERR_NOT_FOUND);

    CHECK(!loss_is_busy(replica) && !loss_is_accepted(replica));
    trio_deinit();
}

/* Return the counted loss of @replica, for the test to change. */
static struct segment_loss *loss_of(const struct replica *replica)
{
    const union {
        const struct segment_loss *reported;
        struct segment_loss *found;
    } loss = {replica_loss(replica)};

    return loss.found;
}

/* Only a loss that consists entirely of skipped offsets is no sign of a bad disk. */
TEST(replica_loss, starts_a_check_of_the_log_if_it_is_more_than_a_margin)
{
    struct replica *replica = begin_with_loss();
    loss_of(replica)->record_count = 2;
    loss_of(replica)->margin_count = 1;
    replica->damage_queue.check = LOG_CHECK_NONE;

    loss_on_damage(replica, replica->damage);

    CHECK_INT(replica->damage_queue.check, LOG_CHECK_STARTED);
    trio_deinit();
}

/* Run only the handling of the loss, until it needs more than its own jobs. */
static void measure(struct replica *replica)
{
    for (int round = 0; round < 100 && loss_is_busy(replica); round++) {
        loss_step(replica);
        shard_case_tick(&((struct test_replica *)replica->options.ctx)->fixture);
    }
}

TEST(replica_loss, is_counted_again_if_its_count_is_out_of_date)
{
    struct replica *replica = begin_with_loss();
    struct partition *log = replica->partition;
    int64_t offset = replica->damage;
    struct segment_damage *marks = segment_damage_at(log->segments, offset);
    CHECK(loss_is_measured(replica, offset) && !loss_is_measured(replica, offset + 1));
    CHECK_WITH(log->record_start.value, 1, !loss_is_measured(replica, offset));
    CHECK_WITH(log->segments->count, 0, !loss_is_measured(replica, offset));

    marks->is_measured = false;
    io_testing_fail_allocation(log->shard->io, 1);
    loss_on_damage(replica, offset);
    CHECK(!replica->loss);

    /* The first allocation of the scan fails. */
    loss_on_damage(replica, offset);
    io_testing_fail_allocation(log->shard->io, 1);
    measure(replica);
    CHECK(!replica_loss(replica) && !loss_is_measured(replica, offset));

    /* Only the state tells whether the object store has the records. */
    loss_on_damage(replica, offset);
    CHECK(OVERRIDE(log->options.is_tiered, true) && OVERRIDE(replica->state.is_known, false));
    measure(replica);
    CHECK(override_restore(loss_is_busy(replica)));
    trio_deinit();
}

/* The sector has not healed since the WAL last repaired it. */
TEST(replica_loss, rewrites_a_segment_that_the_wal_must_repair_twice)
{
    struct replica *replica = shrink_to(begin(2));
    struct test_replica *node = replica->options.ctx;
    CHECK(sim_disk_flip(node->disk, FIRST_SEGMENT, 1000, 3));
    replica->damage = 1;
    damage_queue_add_gap(replica, 1);
    segment_damage_at(node->log->segments, 1)->was_restored = true;

    loss_on_damage(replica, 1);
    measure(replica);

    CHECK(loss_is_busy(replica) && replica_loss(replica)->record_count == 0);
    trio_deinit();
}

static bool waits_to_drop(struct replica *replica)
{
    int64_t end = replica->partition->offset_end;

    loss_step(replica);
    return loss_is_accepted(replica) && replica->partition->offset_end == end;
}

TEST(replica_loss, is_dropped_only_once_its_segment_is_committed)
{
    struct replica *replica = begin_with_loss();
    CHECK_INT(replica_accept_loss(replica, nullptr), PYR_OK);

    CHECK_WITH(replica->state.conditions.committed, 1, waits_to_drop(replica));
    CHECK_WITH(replica->has_reserved, true, waits_to_drop(replica));
    trio_deinit();
}

/* Run @replica's node until the rewrite of its accepted loss is requested, and take the request. */
static struct loss_drop *intercept_drop(struct replica *replica)
{
    struct partition *log = replica->partition;

    log->is_compaction_paused = true;
    for (int round = 0; !log->cleaned.drop; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    struct loss_drop *drop = log->cleaned.drop;
    loss_request_drop(log, nullptr);
    return drop;
}

/* Turning to a later segment that has been examined already would lead back to this one. */
TEST(replica_loss, fails_to_drop_if_a_later_segment_has_known_gaps)
{
    struct replica *replica = begin_with_loss();
    struct partition *log = replica->partition;
    CHECK_INT(replica_accept_loss(replica, nullptr), PYR_OK);
    struct loss_drop *drop = intercept_drop(replica);
    drop->report.offset_damaged = log->offset_written - 1;
    drop->error.code = PYR_ERR_CORRUPT;
    drop->is_done = true;
    segment_damage_at(log->segments, drop->report.offset_damaged)->has_gaps = true;

    loss_step(replica);

    CHECK(replica->damage < drop->report.offset_damaged && !loss_is_busy(replica));
    trio_deinit();
}

/* Retention may delete a segment between the report of its damage and the handling. */
TEST(replica_loss, ignores_damage_outside_the_segments)
{
    struct replica *replica = begin(RECORDS);
    struct partition *log = replica->partition;
    struct segment_damage *marks = segment_damage_at(log->segments, RECORDS / 2);
    const int64_t outside = log->offset_end + 1;
    CHECK(!replica_loss_may_abort(replica));
    partition_report_scrub_damage(log, 0, -1);
    CHECK(log->damage_segment == 0 && replica->damage == -1);

    replica->damage = 0;
    damage_queue_add(replica, outside);
    damage_queue_add_gap(replica, outside);
    repair_on_intact_segment(replica, &(struct segment_info){.identity.offset_base = outside},
                             false);
    CHECK(replica->damage == 0 && !replica->damage_queue.has_marks);
    marks->has_gaps = true;
    damage_queue_add(replica, RECORDS / 2);
    CHECK(!marks->needs_check);
    marks->has_gaps = false;

    replica->damage = outside;
    repair_on_install(replica, outside);
    CHECK_INT(replica->counts.repairs, 0);
    CHECK_INT(replica_damage(replica).check_offset, -1);

    *marks = (struct segment_damage){.has_gaps = true, .gap_offset = RECORDS / 2};
    damage_queue_next(replica);
    CHECK_INT(replica->damage, RECORDS / 2);
    trio_deinit();
}

static bool is_lost_batch_reported(struct replica *replica)
{
    lost_batch_step(replica);
    return replica->damage >= 0;
}

TEST(replica_loss, reports_a_lost_batch_once_it_is_written_unless_it_is_deleted)
{
    struct replica *replica = begin(RECORDS);
    struct partition *log = replica->partition;
    log->cached_gap_end = 2;

    CHECK_WITH(log->works[WORK_APPEND], true, !is_lost_batch_reported(replica));
    CHECK_INT(replica->reported_gap_end, 0);
    CHECK_WITH(log->works[WORK_APPEND], false,
               OVERRIDE(log->offset_start, 2) && !is_lost_batch_reported(replica));

    CHECK_INT(replica->reported_gap_end, 2);
    trio_deinit();
}

/* Recovery reads the .log only after its index has been replaced. */
TEST(replica_loss, opens_with_bad_sectors_in_a_segment_and_its_index)
{
    const struct test_replica *node = begin(RECORDS)->options.ctx;
    trio_stop(node->number, false);
    CHECK(sim_disk_break_sector(node->disk, FIRST_SEGMENT, 5000));
    CHECK(sim_disk_break_sector(node->disk, "/data/replica-0/00000000000000000000.digest", 0));

    trio_start(node->number);

    CHECK(node->log->offset_end > RECORDS && node->log->quarantined >= 2);
    trio_deinit();
}
