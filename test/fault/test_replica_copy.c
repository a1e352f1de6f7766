/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a copy of segments that is disturbed: by failures, by a new log start, or by a rate limit.
 *
 * Covers partition/replica/install_segments.c.
 */
#include <errno.h>

#include "base/endian.h"
#include "fault/compaction_case.h"
#include "fault/override.h"
#include "fault/replica_sweep.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "record/marker.h"
#include "segment/install.h"
#include "segment/internal.h"
#include "sim/io/damage.h"

/* A replica that must copy segments, and the contents that its log must have afterward. */
struct copy {
    struct written keys;
    int number;
};

/* Stop the replicas, with a follower whose next batches the others have compacted. */
static void prepare_catch_up(struct copy *copy)
{
    int leader = begin(&copy->keys);

    copy->number = (leader + 1) % REPLICAS;
    put(&copy->keys, leader, KEYS_HOT, false);
    trio_await_sync();
    trio_stop(copy->number, false);
    put_cold_keys(&copy->keys, leader, true);
    for (int step = 1; step < REPLICAS; step++) {
        const struct partition *log = node_of((copy->number + step) % REPLICAS)->log;
        write_until_past(&copy->keys, leader, &log->cleaned.end);
    }
    trio_stop_all();
}

/* Stop the replicas, and delete the first three segments of one. */
static void prepare_repair(struct copy *copy)
{
    static const enum segment_kind kinds[] = {SEGMENT_KIND_LOG, SEGMENT_KIND_DIGEST};

    char path[PATH_BYTES_MAX];
    int leader = begin(&copy->keys);
    copy->number = (leader + 1) % REPLICAS;
    struct test_replica *node = node_of(copy->number);

    put_cold_keys(&copy->keys, leader, false);
    trio_await_sync();
    trio_stop_all();
    trio_start(copy->number);
    const int64_t bases[] = {0, segment_log_segment_of(node->log->segments, 60),
                             segment_log_segment_of(node->log->segments, 110)};
    trio_stop_all();
    for (size_t index = 0; index < COUNT_OF(bases) * COUNT_OF(kinds); index++) {
        segment_path(path, "/data/replica-0", bases[index / 2], kinds[index % 2],
                     SEGMENT_SUFFIX_NONE);
        CHECK_INT(disk_remove(node->disk, path), 0);
    }
    sim_damage_delete_wal(node->disk);
}

static bool step_copy(void *ctx, bool)
{
    const struct test_replica *node = node_of(((struct copy *)ctx)->number);
    int leader = trio_leader();

    trio_tick();
    return leader >= 0 && node->log->offset_committed == node_of(leader)->log->offset_end &&
           !node->replica->install && node->replica->damage < 0;
}

static void check_copy(void *ctx)
{
    const struct copy *copy = ctx;
    const struct sim_disk *disk = node_of(copy->number)->disk;
    char path[PATH_BYTES_MAX];

    check_replicas(&copy->keys);
    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        CHECK(!strstr(path, ".cleaned"));
    }
}

static struct trio_sweep_result sweep_copy(struct copy *copy, const struct sim_fault *fault)
{
    return trio_sweep_run(&(struct trio_sweep){.number = copy->number,
                                               .fault = fault,
                                               .step = step_copy,
                                               .check = check_copy,
                                               .ctx = copy});
}

/* A failed write of install.state is repeated. Only recovery can finish a failed renaming. */
TEST(replica_copy, install_survives_a_failure_of_its_switch)
{
    struct copy copy;
    prepare_catch_up(&copy);

    struct trio_sweep_result result =
        sweep_copy(&copy, &(struct sim_fault){.kind = SIM_WRITE, .name = "install.state"});
    CHECK(result.fault_count > 0 && result.stop_count == 0);
    result = sweep_copy(&copy, &(struct sim_fault){.kind = SIM_RENAME, .name = "000.log"});
    CHECK(result.stop_count > 0);
    trio_deinit();
}

/* An install waits for the checkpoint after the running one, and the log is otherwise idle. */
TEST(replica_copy, install_finishes_after_a_failed_checkpoint)
{
    const struct sim_fault fault = {.kind = SIM_WRITE, .name = "checkpoint", .error = ENOSPC};
    struct copy copy;
    prepare_catch_up(&copy);

    const struct trio_sweep_result result = sweep_copy(&copy, &fault);

    CHECK(result.fault_count > 0 && result.stop_count == 0);
    trio_deinit();
}

SLOW_TEST(replica_copy, install_survives_any_failure)
{
    static const enum sim_kind kinds[] = {SIM_OPEN,   SIM_WRITE,    SIM_SYNC, SIM_RENAME,
                                          SIM_REMOVE, SIM_SYNC_DIR, SIM_LIST};

    static void (*const scenarios[])(struct copy *) = {prepare_catch_up, prepare_repair};

    for (size_t scenario = 0; scenario < COUNT_OF(scenarios); scenario++) {
        struct copy copy;
        scenarios[scenario](&copy);
        CHECK(sweep_copy(&copy, nullptr).fault_count > 0);
        for (size_t index = 0; index < COUNT_OF(kinds); index += case_step()) {
            const struct sim_fault fault = {.kind = kinds[index], .name = "replica-0"};
            CHECK(sweep_copy(&copy, &fault).fault_count > 0);
        }
        trio_deinit();
    }
}

static int dropped_count;

static void drop_copies(struct peer_msg *msg)
{
    if (msg->message.kind == CONSENSUS_REPAIR_RESPONSE &&
        msg->message.as.repair.subject == REPAIR_SUBJECT_COPY) {
        msg->message.kind = CONSENSUS_MESSAGE_NONE;
        dropped_count++;
    }
}

/* The peers may already have deleted the records below the new log start. */
TEST(replica_copy, repair_skips_the_records_that_are_deleted_during_its_copy)
{
    struct copy copy;
    struct replica_proposal proposal;
    prepare_repair(&copy);
    struct test_replica *node = node_of(copy.number);
    trio_start((copy.number + 1) % REPLICAS);
    trio_start((copy.number + 2) % REPLICAS);
    struct replica *leader = node_of(trio_await_leader())->replica;
    trio.tamper = drop_copies;
    dropped_count = 0;
    trio_start(copy.number);
    TICK_UNTIL(dropped_count > 0);

    int64_t start = copy.keys.newest[KEYS_HOT + 70];
    TICK_UNTIL(replica_delete_before(leader, start, &proposal, nullptr) == PYR_OK);
    TICK_UNTIL(node->log->offset_start == start);
    trio.tamper = nullptr;

    TICK_UNTIL(node->replica->damage < 0);
    CHECK_INT(node->replica->counts.installs_abandoned, 0);
    trio_await_sync();
    trio_check_equal();
    trio_deinit();
}

TEST(replica_copy, follower_starts_over_if_the_leader_deletes_what_it_copies)
{
    struct copy copy;
    struct replica_proposal proposal;
    prepare_catch_up(&copy);
    struct test_replica *node = node_of(copy.number);
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    trio.tamper = drop_copies;
    dropped_count = 0;
    TICK_UNTIL(dropped_count > 0);

    struct replica *leader = node_of(trio_leader())->replica;
    TICK_UNTIL(replica_delete_before(leader, 50, &proposal, nullptr) == PYR_OK);

    TICK_UNTIL(node->replica->counts.installs_abandoned > 0);
    CHECK(dropped_count <= REPLICAS); /* It has not waited until all requests have failed. */
    trio.tamper = nullptr;
    trio_await_sync();
    CHECK_INT(node->log->offset_start, 50);
    trio_deinit();
}

/* A low rate makes a learner pause after its first response, and a higher one ends the pause. */
TEST(replica_copy, learner_copies_segments_at_its_rate)
{
    struct copy copy;
    prepare_catch_up(&copy);
    struct test_replica *node = node_of(copy.number);
    struct quorum_config wanted = trio.config;
    trio_replace_disk(copy.number);
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    int leader = trio_await_leader();
    wanted.voters[copy.number] = node->self;
    replica_set_copy_rates(node->replica, &(struct copy_rates){.rows = {{node->self.node, 1}}});

    for (int round = 0; round < 2000; round++) {
        CHECK_INT(replica_reconfigure(node_of(leader)->replica, &wanted, -1, nullptr),
                  PYR_ERR_BUSY);
        trio_tick();
    }
    CHECK(install_is_copying(node->replica));
    CHECK_INT(node->replica->counts.installs_abandoned, 0);
    replica_set_copy_rates(node->replica, &(struct copy_rates){0});

    TICK_UNTIL(replica_reconfigure(node_of(leader)->replica, &wanted, -1, nullptr) == PYR_OK);
    check_replicas(&copy.keys);
    trio_deinit();
}

/* A repair keeps the local segment boundaries, so a copied segment may end with removed batches.
 * Without a snapshot, the state is built from such segments. */
TEST(replica_copy, builds_the_state_from_copied_segments)
{
    struct written keys;
    int leader = begin(&keys);
    struct test_replica *node = node_of((leader + 1) % REPLICAS);
    node->log->is_compaction_paused = true;
    for (int round = 0; round < 200; round++) {
        put(&keys, leader, 0, false);
    }
    for (int pass = 0; pass < 2; pass++) { /* The second pass merges the segments. */
        write_until_past(&keys, leader, &node_of(leader)->log->cleaned.end);
        write_until_past(&keys, leader, &node_of((leader + 2) % REPLICAS)->log->cleaned.end);
    }
    char path[PATH_BYTES_MAX];
    int64_t base = segment_log_segment_of(node->log->segments, 110);
    segment_log_path(path, "/data/replica-0", base);
    CHECK(sim_disk_flip(node->disk, path, 1000, 0));
    partition_report_damage(node->log, base);
    TICK_UNTIL(node->replica->counts.installs > 0);
    trio_stop_all();

    for (int number = 0; number < REPLICAS; number++) {
        CHECK_INT(disk_remove(node_of(number)->disk, "/data/replica-0/replica.state"), 0);
        CHECK_INT(disk_remove(node_of(number)->disk, "/data/replica-0/replica.state.copy"), 0);
        trio_start(number);
    }
    TICK_UNTIL(node->replica->state.is_known);

    check_replicas(&keys);
    CHECK_INT(node->replica->state.conditions.offset_end, node->log->offset_end);
    CHECK_INT(node->replica->state.conditions.internal_count, node->log->cached.internal_count);
    trio_deinit();
}

/* -- Odd responses and offers -- */

/* A message that was taken off the network. */
struct held_msg {
    struct peer_msg msg;
    uint8_t payload[8 * SEGMENT_BYTES];
};

static struct held_msg held_response;
static struct held_msg held_offer;

static void hold(struct held_msg *held, const struct peer_msg *msg)
{
    CHECK(msg->batches.count <= sizeof held->payload);
    held->msg = *msg;
    held->msg.batches.data = memcpy(held->payload, msg->batches.data, msg->batches.count);
}

/* Keep the last offer and the last response with batches, and drop the responses. */
static void hold_copies(struct peer_msg *msg)
{
    if (msg->message.kind == CONSENSUS_INSTALL_SNAPSHOT) {
        hold(&held_offer, msg);
    } else if (repair_is_about(&msg->message, REPAIR_SUBJECT_COPY) && msg->batches.count > 0) {
        hold(&held_response, msg);
    }
    drop_copies(msg);
}

/* Start the replicas of @copy, and return the one that waits for `held_response`. */
static struct replica *await_response(const struct copy *copy)
{
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    held_response.msg = (struct peer_msg){0};
    trio.tamper = hold_copies;
    TICK_UNTIL(held_response.msg.batches.data);
    return node_of(copy->number)->replica;
}

static void finish_copy(struct copy *copy)
{
    trio.tamper = nullptr;
    TICK_UNTIL(step_copy(copy, false));
    check_copy(copy);
    trio_deinit();
}

/* Deliver the response @msg, and return whether @replica has begun to write it. */
static bool is_taken(struct replica *replica, const struct peer_msg *msg)
{
    CHECK_INT(replica_receive(replica, msg, nullptr), PYR_OK);
    return install_due_ns(replica) == UINT64_MAX;
}

/* Like is_taken(), for `held_response` with @batches and their checksum. */
static bool are_batches_taken(struct replica *replica, struct bytes_mut batches)
{
    struct peer_msg msg = held_response.msg;

    msg.batches = (struct bytes){batches.data, batches.count};
    msg.message.as.repair.checksum = checksum_crc32c(0, msg.batches);
    return is_taken(replica, &msg);
}

TEST(replica_copy, refuses_malformed_batches_in_a_response)
{
    struct copy copy;
    uint8_t memory[MARKER_BYTES_MAX];
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    const struct bytes_mut marker =
        marker_build((struct bytes_mut){memory, sizeof memory}, &(struct marker){0}, 0);

    put_be32(memory + BATCH_RECORD_COUNT_POSITION, UINT32_MAX);
    CHECK(!are_batches_taken(replica, marker));
    put_be32(memory + BATCH_RECORD_COUNT_POSITION, 1);
    CHECK(!are_batches_taken(replica, (struct bytes_mut){memory, marker.count - 1}));
    put_be64(memory, INT64_MAX); /* The batch's checksum does not cover its offset. */
    CHECK(!are_batches_taken(replica, marker));

    const struct peer_msg *msg = &held_response.msg;
    int64_t *internal_count = &held_response.msg.message.as.repair.internal_count;
    CHECK_WITH(*internal_count, INT64_MIN, !is_taken(replica, msg));
    CHECK_WITH(*internal_count, INT64_MAX, !is_taken(replica, msg));
    CHECK(is_taken(replica, msg));
    CHECK_INT(replica->counts.installs_abandoned, 0);
    finish_copy(&copy);
}

/* The follower would ask the sender for the segments. */
TEST(replica_copy, ignores_an_offer_without_a_sender)
{
    struct copy copy;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    held_offer.msg.envelope.from.node.value = 0;

    CHECK_INT(replica_receive(replica, &held_offer.msg, nullptr), PYR_OK);

    held_response.msg.message.as.repair.checksum++;
    for (int source = 0; source <= REPLICAS; source++) {
        CHECK(!is_taken(replica, &held_response.msg));
    }
    finish_copy(&copy);
}

TEST(replica_copy, takes_only_the_response_that_it_has_asked_for)
{
    struct copy copy;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    struct peer_msg *msg = &held_response.msg;
    struct consensus_repair *response = &msg->message.as.repair;

    CHECK_WITH(replica->install, nullptr, replica_receive(replica, msg, nullptr) == PYR_OK);
    CHECK_WITH(response->offset, response->offset + 1, !is_taken(replica, msg));
    CHECK_WITH(response->offset_end, INT64_MAX, !is_taken(replica, msg));
    CHECK_WITH(response->marker_span, -1, !is_taken(replica, msg));
    CHECK_WITH(response->is_missing, true,
               OVERRIDE(msg->envelope.from.node.value, 9) && !is_taken(replica, msg));

    /* No replica purges more than it has compacted. The later responses do not fit this one. */
    response->cleaned_to = 0;
    response->purged_to = response->offset_end;
    CHECK(is_taken(replica, msg));
    finish_copy(&copy);
}

/* Let each response say that its source has just purged the tombstones up to its end. */
static void claim_purges(struct peer_msg *msg)
{
    struct consensus_repair *response = &msg->message.as.repair;

    if (msg->message.kind == CONSENSUS_REPAIR_RESPONSE &&
        repair_is_about(&msg->message, REPAIR_SUBJECT_COPY)) {
        response->cleaned_to = response->purged_to = response->offset_end;
    }
}

/* CMP-1: the batches that have arrived may have keys whose tombstones will now never come. */
TEST(replica_copy, starts_over_if_its_source_purges_meanwhile)
{
    struct copy copy;
    prepare_catch_up(&copy);
    const struct replica *replica = await_response(&copy);
    trio.tamper = claim_purges;

    TICK_UNTIL(replica->counts.installs > 0 || replica->counts.installs_abandoned > REPLICAS);

    CHECK_INT(replica->counts.installs, 0);
    finish_copy(&copy);
}

static bool is_offer_valid(const struct replica *replica)
{
    return install_snapshot_check(replica, &held_offer.msg, nullptr) == PYR_OK;
}

TEST(replica_copy, refuses_an_offer_that_disagrees_with_its_payload)
{
    struct copy copy;
    struct segment_manifest manifest;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    struct peer_msg *msg = &held_offer.msg;
    struct consensus_install_snapshot *head = &msg->message.as.install_snapshot;
    CHECK(is_offer_valid(replica));

    CHECK_WITH(head->position.end, head->position.end - 1, !is_offer_valid(replica));
    CHECK_WITH(head->position.epoch, head->position.epoch + 1, !is_offer_valid(replica));
    CHECK_WITH(head->internal_count, -1, !is_offer_valid(replica));
    CHECK_WITH(head->internal_count, head->position.end + 1, !is_offer_valid(replica));
    CHECK_WITH(msg->batches.count, msg->batches.count - 1, !is_offer_valid(replica));

    CHECK(segment_manifest_decode(msg->batches, &manifest));
    msg->batches = bytes_after(msg->batches, manifest.data.count);
    CHECK(is_offer_valid(replica));
    CHECK_WITH(head->position.end, INT64_MAX, !is_offer_valid(replica));
    finish_copy(&copy);
}

/* Offer @replica the leader's segments from @start to @end. Return whether it abandons a copy. */
static bool abandons_for_offer(struct replica *replica, int64_t start, int64_t end)
{
    const struct test_replica *leader = node_of(trio_leader());
    const struct bytes_mut manifest = segment_manifest_encode(
        leader->log->segments, start, (struct record_offset){0}, end, (struct bytes){0});
    struct peer_msg offer = held_offer.msg;
    uint64_t count = replica->counts.installs_abandoned;

    offer.batches = (struct bytes){manifest.data, manifest.count};
    CHECK(!install_on_offer(replica, &offer));
    io_free(leader->fixture.io, manifest.data);
    install_step(replica);
    while (replica->install && replica->counts.installs_abandoned > count) {
        shard_case_tick(&((struct test_replica *)replica->options.ctx)->fixture);
        install_step(replica);
    }
    return replica->counts.installs_abandoned > count;
}

TEST(replica_copy, is_abandoned_for_an_offer_of_other_segments)
{
    struct copy copy;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    int64_t end = held_offer.msg.message.as.install_snapshot.position.end;
    int64_t middle = segment_log_segment_of(node_of(trio_leader())->log->segments, end - 1);
    CHECK_WITH(held_offer.msg.message.epoch, 1, install_on_offer(replica, &held_offer.msg));

    CHECK(abandons_for_offer(replica, 0, middle));
    CHECK_WITH(replica->partition->has_install_file, true,
               !install_on_offer(replica, &held_offer.msg) && !replica->install);
    CHECK(!abandons_for_offer(replica, 0, middle));
    CHECK(!abandons_for_offer(replica, 0, end));
    CHECK(abandons_for_offer(replica, middle, end));

    /* The log has caught up to the end of the copy. */
    CHECK(!abandons_for_offer(replica, 0, middle));
    CHECK_WITH(replica->consensus.epochs.offset_end, middle, abandons_for_offer(replica, 0, end));

    CHECK(install_start_repair(replica, QUORUM_NO_MEMBER));
    CHECK(abandons_for_offer(replica, 0, end));
    finish_copy(&copy);
}

/* An unclean election has replaced the batches that are being copied. */
TEST(replica_copy, is_abandoned_for_an_offer_of_another_epoch)
{
    struct copy copy;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    struct segment_log *segments = node_of(trio_leader())->log->segments;
    int64_t end = held_offer.msg.message.as.install_snapshot.position.end;

    /* A follower that has the offered position needs no copy, even if it has not committed it. */
    CHECK_WITH(replica->consensus.epochs.offset_end, end,
               install_on_offer(replica, &held_offer.msg));

    for (size_t index = 0; segments->rows[index]->info.end.offset <= end; index++) {
        CHECK(OVERRIDE(segments->rows[index]->info.end.epoch, segments->epochs[0].epoch + 1));
    }
    CHECK_WITH(segments->epochs[0].epoch, segments->epochs[0].epoch + 1,
               abandons_for_offer(replica, 0, end));
    finish_copy(&copy);
}

static void drop_offers(struct peer_msg *msg)
{
    if (msg->message.kind == CONSENSUS_INSTALL_SNAPSHOT) {
        msg->message.kind = CONSENSUS_MESSAGE_NONE;
    }
}

static bool is_reset_busy(struct replica *replica, struct bytes payload)
{
    const struct consensus_install_snapshot *head = &held_offer.msg.message.as.install_snapshot;

    return install_snapshot_apply(replica, head, payload, nullptr) == PYR_ERR_BUSY;
}

/* The replica stops while the job that records the switch is running. */
TEST(replica_copy, switches_only_while_nothing_else_uses_the_log)
{
    struct copy copy;
    struct segment_manifest manifest;
    prepare_catch_up(&copy);
    struct replica *replica = await_response(&copy);
    struct peer_msg *offer = &held_offer.msg;
    trio.tamper = drop_offers;
    TICK_UNTIL(install_on_offer(replica, offer));

    CHECK_WITH(replica->repair, (void *)&copy, !install_on_offer(replica, offer));
    CHECK_WITH(replica->partition->epoch_durable, EPOCH_NONE,
               is_reset_busy(replica, offer->batches) && !install_is_committing(replica));
    io_testing_fail_allocation(replica->partition->shard->io, 1);
    CHECK_INT(replica_receive(replica, offer, nullptr), PYR_OK);
    CHECK(!install_is_committing(replica));
    effects_resume(replica);
    CHECK(install_is_committing(replica));
    CHECK(segment_manifest_decode(offer->batches, &manifest));
    CHECK(is_reset_busy(replica, bytes_after(offer->batches, manifest.data.count)) &&
          !replica->write);

    trio_stop(copy.number, false);
    trio_start(copy.number);
    CHECK(!node_of(copy.number)->log->has_install_file);
    finish_copy(&copy);
}

TEST(replica_copy, repair_ends_if_all_its_records_are_deleted)
{
    struct copy copy;
    prepare_repair(&copy);
    struct replica *replica = await_response(&copy);
    struct partition *log = replica->partition;
    held_response.msg.message.as.repair.marker_span = -1;

    CHECK(OVERRIDE(log->offset_start, log->offset_committed));
    install_on_batches(replica, &held_response.msg);
    install_step(replica);

    CHECK(override_restore(replica->counts.installs_abandoned == 1));
    trio_deinit();
}
