/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests reads of committed data against a model, from the cache and from segments, and after
 * trimming, compaction and the replacement of a disk. Transactions are appended directly to the
 * leader's log, without a coordinator.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "sim/cluster/tier_fixture.h"

enum { NODES = 3, PRODUCERS = 4, PLAIN = PRODUCERS, KEYS = 8, OFFSETS_MAX = 512 };

enum outcome { OPEN, COMMITTED, ABORTED, MARKER };

struct world {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    struct prng prng;
    bool is_compacted;
    int32_t sequences[PRODUCERS];
    int64_t ended[PRODUCERS]; /* Transactions that each producer has ended. */
    int64_t start;
    int64_t end;
    enum outcome outcomes[OFFSETS_MAX];
    int64_t producers[OFFSETS_MAX];
    uint8_t keys[OFFSETS_MAX];
};

static void settle(struct world *world, uint64_t seconds)
{
    cluster_sim_run(world->cluster, seconds * NS_PER_S);
    CHECK(ask_partition(world->cluster, 0, ASK_TOPIC, &world->log, &world->leader));
}

static void world_begin(struct world *world, bool is_compacted)
{
    const struct cluster_sim_options options = {.nodes = NODES, .seed = 3, .link_ns = 100000};
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    struct sim_settings settings = {.segment_bytes = 16384};
    if (is_compacted) {
        settings.cleanup_policy = TOPIC_CLEANUP_COMPACT;
        settings.dirty_percent = 1;
        settings.tombstone_retention_ms = 1000;
    }
    sim_put_settings(&create, settings);
    *world = (struct world){.cluster = cluster_sim_create(&options),
                            .prng = prng_of(case_seed(5), 0),
                            .is_compacted = is_compacted};
    cluster_sim_start_nodes(world->cluster, NODES);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &create), PYR_OK);
    settle(world, 3);
}

static struct hosted_partition *hosted_on(struct world *world, int32_t number)
{
    cluster_sim_wake(world->cluster, number);
    return hosted_find(cluster_sim_broker(world->cluster, number, 0), &world->log);
}

static void on_done(struct op *op)
{
    *(bool *)op->ctx = true;
}

/* Run @op on node @number. The caller must release it before the next call. */
static void perform(struct world *world, int32_t number, struct op *op)
{
    static struct session session;
    static bool is_done;
    is_done = false;
    session_init(&session, hosted_on(world, number)->broker, "test");
    op->done = on_done;
    op->ctx = &is_done;
    op->log = world->log;
    service_submit(&session, op);
    cluster_sim_wake(world->cluster, number);
    while (!is_done) {
        cluster_sim_run(world->cluster, NS_PER_MS);
    }
    if (op->status != STATUS_OK) {
        fail_msg("status %d: %s", (int)op->status, op->message);
    }
}

/* -- Writing -- */

static void appended(struct world *world, int64_t producer, enum outcome outcome)
{
    world->producers[world->end] = producer;
    world->outcomes[world->end++] = outcome;
    cluster_sim_wake(world->cluster, world->leader);
    cluster_sim_run(world->cluster, 20 * NS_PER_MS);
}

static void write_record(struct world *world, int64_t producer, uint8_t key)
{
    static const uint8_t value[600];
    uint8_t memory[1024];
    struct builder builder;
    struct replica_response response;
    struct replica_request request = {.token = CONDITION_NONE, .expected_end = CONDITION_NONE};
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (producer != PLAIN) {
        identity = (struct batch_identity){.producer_id = producer,
                                           .base_sequence = world->sequences[producer]++,
                                           .is_transactional = true};
        request.txn_number = world->ended[producer] + 1;
    }
    const struct record record = {.key = {&key, 1}, .value = {value, sizeof value}};
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    CHECK_INT(hosted_append_if(hosted_on(world, world->leader), builder_seal(&builder, &identity),
                               &request, &response, nullptr),
              PYR_OK);
    CHECK_INT(response.result, REPLICA_APPENDED);
    world->keys[world->end] = key;
    appended(world, producer, producer == PLAIN ? COMMITTED : OPEN);
}

static void end_transaction(struct world *world, int64_t producer, enum outcome outcome)
{
    const struct marker marker = {.producer_id = producer,
                                  .is_commit = outcome == COMMITTED,
                                  .number = ++world->ended[producer]};
    struct replica_response response;
    struct replica *replica = hosted_on(world, world->leader)->replica;
    CHECK_INT(replica_append_marker(replica, &marker, 0, &response, nullptr), PYR_OK);
    CHECK_INT(response.result, REPLICA_APPENDED);
    for (int64_t offset = 0; offset < world->end; offset++) {
        if (world->producers[offset] == producer && world->outcomes[offset] == OPEN) {
            world->outcomes[offset] = outcome;
        }
    }
    appended(world, producer, MARKER);
}

/* Interleave plain records with short transactions of all producers but the first. */
static void write_mix(struct world *world)
{
    for (int step = 0; step < 100; step++) {
        int64_t producer = 1 + (int64_t)prng_below(&world->prng, PRODUCERS);
        if (producer != PLAIN && prng_chance(&world->prng, 1, 3)) {
            end_transaction(world, producer, step % 2 ? COMMITTED : ABORTED);
        } else {
            write_record(world, producer, (uint8_t)prng_below(&world->prng, KEYS));
        }
    }
    for (int64_t producer = 1; producer < PRODUCERS; producer++) {
        end_transaction(world, producer, ABORTED);
    }
}

/* -- Reading -- */

/* Decide as a Kafka consumer does. @aborted_to is past the producer's last abort marker so far. */
static bool is_listed(const struct fetch_op *fetch,
                      const struct batch_header *header,
                      int64_t aborted_to)
{
    for (uint32_t index = 0; index < fetch->aborted_count; index++) {
        const struct aborted_txn *row = &fetch->aborted[index];
        if (row->producer_id == header->producer_id && row->offset_first >= aborted_to &&
            row->offset_first <= header->base_offset) {
            return true;
        }
    }
    return false;
}

/* Set @seen for each offset that @fetch shows to an application. Return the number of markers. */
static int collect(const struct fetch_op *fetch, bool *seen)
{
    static uint8_t joined[1 << 16];
    int64_t aborted_to[PRODUCERS] = {0};
    size_t bytes = 0;
    int markers = 0;
    for (uint32_t index = 0; index < fetch->piece_count; index++) {
        memcpy(joined + bytes, fetch->pieces[index].data, fetch->pieces[index].count);
        bytes += fetch->pieces[index].count;
    }
    for (struct batch_iter iter = {.rest = {joined, bytes}}; batch_iter_next(&iter);) {
        const struct batch_header *header = &iter.header;
        struct marker marker;
        CHECK_INT(batch_verify(iter.data, header, nullptr), PYR_OK);
        CHECK(header->epoch > 0);
        if (marker_read(iter.data, header, &marker)) {
            int64_t *end = &aborted_to[marker.producer_id];
            *end = marker.is_commit ? *end : batch_offset_end(header);
            markers++;
        } else if (header->record_count > 0) {
            seen[header->base_offset] = !batch_is_transactional(header) ||
                                        !is_listed(fetch, header, aborted_to[header->producer_id]);
        }
    }
    return markers;
}

/* Read the log on node @number up to @stable, and return the number of markers. */
static int check_read(struct world *world, int32_t number, enum isolation isolation, int64_t stable)
{
    bool seen[OFFSETS_MAX] = {false};
    bool has_newer[KEYS + 1] = {false};
    int markers = 0;
    for (int64_t offset = world->start, before = -1; offset > before;) {
        struct fetch_op fetch = {.op.kind = OP_FETCH,
                                 .offset = {offset},
                                 .isolation = isolation,
                                 .bytes_max = 1U << (9 + prng_below(&world->prng, 7)),
                                 .cleaned_to = INT64_MAX};
        perform(world, number, &fetch.op);
        markers += collect(&fetch, seen);
        before = offset;
        offset = fetch.offset_next.value;
        CHECK_INT(fetch.stable.value, stable);
        CHECK(offset > before || offset == stable);
        service_release(&fetch.op);
    }
    for (int64_t offset = stable - 1; offset >= world->start; offset--) {
        bool is_committed = world->outcomes[offset] == COMMITTED;
        CHECK(seen[offset] == is_committed || (is_committed && has_newer[world->keys[offset]]));
        has_newer[world->keys[offset]] |= is_committed && world->is_compacted;
    }
    return markers;
}

/* Check every replica. Return the largest number of markers that one of them has. */
static int check_all(struct world *world)
{
    int markers = 0;
    int64_t stable = world->start;
    while (stable < world->end && world->outcomes[stable] != OPEN) {
        stable++;
    }
    for (int32_t number = 0; number < NODES; number++) {
        struct find_offset_op find = {.op.kind = OP_FIND_OFFSET,
                                      .query = OFFSET_END,
                                      .isolation = ISOLATION_COMMITTED};
        perform(world, number, &find.op);
        CHECK_INT(find.offset.value, stable);
        service_release(&find.op);
        CHECK_INT(check_read(world, number, ISOLATION_FILTERED, stable), 0);
        int count = check_read(world, number, ISOLATION_COMMITTED, stable);
        markers = MAX(markers, count);
    }
    return markers;
}

static void evict_caches(struct world *world)
{
    for (int32_t number = 0; number < NODES; number++) {
        struct partition *partition = hosted_on(world, number)->partition;
        cache_evict_below(&partition->cached, INT64_MAX);
        CHECK(cache_first(&partition->cached) < 0 || cache_first(&partition->cached) > 100);
    }
}

/* Let the replicas flush and compact, and then empty their caches. */
static void flush_all(struct world *world)
{
    settle(world, 40);
    evict_caches(world);
}

/* Restart one follower with an empty disk, and afterward the leader with its own. */
static void replace_and_restart(struct world *world)
{
    int32_t follower = (world->leader + 1) % NODES;
    cluster_sim_crash(world->cluster, follower);
    cluster_sim_disk_replace(world->cluster, follower);
    cluster_sim_start(world->cluster, follower);
    settle(world, 30);
    cluster_sim_crash(world->cluster, world->leader);
    cluster_sim_start(world->cluster, world->leader);
    flush_all(world);
}

TEST(isolation, hides_open_and_aborted_transactions)
{
    static struct world world;
    world_begin(&world, false);
    write_mix(&world);
    write_record(&world, 0, KEYS);
    write_record(&world, 0, KEYS);
    int64_t inside = world.end - 1;
    write_mix(&world);
    settle(&world, 1);
    (void)check_all(&world);
    flush_all(&world);
    (void)check_all(&world);

    end_transaction(&world, 0, ABORTED); /* Only its marker is in the cache. */
    settle(&world, 1);
    (void)check_all(&world);

    struct produce_op trim = {.op = {.kind = OP_DELETE_RECORDS, .timeout_ms = 5000},
                              .acks = ACKS_ALL,
                              .delete_before = {inside}};
    perform(&world, world.leader, &trim.op);
    service_release(&trim.op);
    world.start = inside;
    replace_and_restart(&world);
    (void)check_all(&world);
    cluster_sim_destroy(world.cluster);
}

/* Overwrite the producer id of the leader's batch at the record offset @offset. */
static void damage_batch(struct world *world, int64_t offset)
{
    struct partition *partition = hosted_on(world, world->leader)->partition;
    struct log_reader reader = {.buffer_bytes_min = BLOCK_BYTES};
    const struct segment_read want = {.offset = offset,
                                      .is_record_offset = true,
                                      .offset_end = INT64_MAX};
    int64_t raw = partition_raw_floor(partition, (struct record_offset){offset});
    struct segment_view view;
    struct io_file *file = nullptr;
    char path[PATH_BYTES_MAX];
    CHECK_INT(segment_log_view(partition->segments, raw, &view, nullptr), PYR_OK);
    CHECK_INT(log_reader_read(&reader, &view, want, nullptr), PYR_OK);
    segment_log_path(path, view.dir, view.info.identity.offset_base);
    CHECK_INT(io_open(view.io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file), 0);
    CHECK_INT(io_write_whole(view.io, file, ask_text("damage"),
                             (int64_t)reader.run.position + BATCH_PRODUCER_ID_POSITION, false),
              0);
    CHECK_INT(io_sync(view.io, file), 0);
    io_close(view.io, file);
    log_reader_deinit(&reader);
    segment_log_view_release(partition->segments, &view);
}

TEST(isolation, repairs_a_damaged_abort_marker)
{
    static struct world world;
    world_begin(&world, false);
    write_record(&world, 0, KEYS);
    write_mix(&world);
    int64_t marker = world.end;
    end_transaction(&world, 0, ABORTED);
    write_mix(&world);
    /* Only synced segments are repaired. */
    checkpoint_request_paced(hosted_on(&world, world.leader)->partition->shard);
    flush_all(&world);
    damage_batch(&world, marker);
    (void)check_all(&world);
    cluster_sim_destroy(world.cluster);
}

TEST(isolation, returns_only_plain_records_while_the_state_is_unknown)
{
    static struct world world;
    world_begin(&world, false);
    write_record(&world, PLAIN, 0);
    write_record(&world, 0, 0);
    settle(&world, 1);
    struct replica *replica = hosted_on(&world, world.leader)->replica;
    partition_state_clear(&replica->state);
    replica->state_retry_ns = UINT64_MAX;
    struct fetch_op fetch = {.op.kind = OP_FETCH,
                             .isolation = ISOLATION_FILTERED,
                             .bytes_max = 65536};
    perform(&world, world.leader, &fetch.op);
    CHECK_INT(fetch.stable.value, -1);
    CHECK_INT(fetch.offset_next.value, 1);
    service_release(&fetch.op);
    cluster_sim_destroy(world.cluster);
}

TEST(isolation, survives_compaction)
{
    static struct world world;
    world_begin(&world, true);
    write_record(&world, 0, KEYS);
    end_transaction(&world, 0, COMMITTED);
    write_mix(&world);
    write_record(&world, 0, KEYS); /* It must never replace the first record. */
    write_mix(&world);
    flush_all(&world);
    replace_and_restart(&world);
    (void)check_all(&world);

    end_transaction(&world, 0, ABORTED);
    for (int count = 0; count < 30; count++) { /* Fill the active segment. */
        write_record(&world, PLAIN, 0);
    }
    flush_all(&world);
    CHECK_INT(check_all(&world), 0);
    CHECK(segment_log_bytes(hosted_on(&world, 0)->partition->segments) < 25000);
    cluster_sim_destroy(world.cluster);
}

TEST(isolation, survives_tiering)
{
    static struct world world;
    struct tiered *fixture = tiered_start(
        (struct cluster_sim_options){.shards = {1, 1, 1}, .tier.object_bytes = 24 * KIB});
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    world = (struct world){.cluster = fixture->cluster,
                           .log = fixture->log,
                           .leader = tiered_leader(fixture),
                           .prng = prng_of(case_seed(5), 0)};
    write_mix(&world);
    write_record(&world, 0, KEYS); /* Its marker will be several objects later. */
    write_mix(&world);
    tiered_run(fixture, 40000);
    (void)check_all(&world);

    /* The upload finds the remaining batches, and their marker, only in the segments. */
    fixture->store->fault.effect = SIM_STORE_FAILS;
    end_transaction(&world, 0, ABORTED);
    tiered_run(fixture, 40000);
    evict_caches(&world);
    sim_store_heal(fixture->store);
    tiered_run(fixture, 40000);
    CHECK(tiered_status(fixture).local_start > 150);
    (void)check_all(&world);
    tiered_stop(fixture);
}
