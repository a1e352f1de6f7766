/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes one replica with arbitrary peer messages and heartbeats, such as a buggy or spoofed peer
 * could send.
 *
 * The replica is one of three voters and runs on a simulated disk. The input is a sequence of
 * 12-byte operations, each of which runs the event loop or delivers a message, heartbeat or
 * response. One byte selects each field: the expected value, a nearby one, or an extreme one.
 * Batches are well formed and usually match their message.
 *
 *      kind | sender | epoch | promised epoch | offset | offset's epoch | batches | records |
 *      commit | ...
 *
 * No assertion may fail, no access may be out of bounds, and the high watermark must not decrease.
 * The replica may fail with an error.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "fuzz/fuzz.h"
#include "partition/lifecycle.h"
#include "partition/replica/replica.h"
#include "partition/shard/internal.h"
#include "quorum/epoch.h"
#include "record/builder.h"
#include "sim/io/io.h"

enum {
    OPERATION_BYTES = 12,
    OPERATIONS_MAX = 48,
    MEMBERS = 3,
    BATCHES_BYTES_MAX = 2 << 10,
    CACHE_BYTES = 256 << 10,
    TIMEOUT_NS = 5000000,
    BUFFER_NS = 2000000,
};

static const struct log_id fuzz_log = {{7, 7}};

/* State for one input. */
struct world {
    struct sim_disk *disk;
    struct sim *sim;
    struct io *io;
    struct io_loop *loop;
    struct dir dir;
    struct shard *shard;
    struct partition *log;
    struct quorum_config config;
    struct replica *replica;
    struct replica_read read;
    bool is_reading;
    int64_t committed; /* Largest high watermark seen so far. */
};

static void send_nowhere(void *, const struct replica_id *to, const struct peer_msg *msg)
{
    ASSERT(to);
    ASSERT(msg->message.kind < CONSENSUS_MESSAGE_KINDS);
}

static void world_open(struct world *world)
{
    struct shard_report report;
    const struct dir_options dir = {.path = "/data"};
    struct shard_options options = {.dir = &world->dir,
                                    .cache_bytes_max = CACHE_BYTES,
                                    .buffer_time_ns = BUFFER_NS,
                                    .wal_file_bytes = 64 << 10,
                                    .wal_files_max = 4};
    const struct partition_options log = {.policy = PARTITION_POLICY_ALWAYS,
                                          .is_cached = true,
                                          .is_replicated = true,
                                          .id = fuzz_log,
                                          .segment_bytes = 16 << 10};
    world->disk = sim_disk_create();
    world->sim = sim_create(&(struct sim_options){.disk = world->disk, .seed = 1});
    world->io = sim_io(world->sim);
    ASSERT(io_loop_create(world->io, &(struct io_loop_options){.ops_max = 64}, &world->loop) == 0);
    ASSERT(dir_open(world->loop, &dir, &world->dir, nullptr) == PYR_OK);
    ASSERT(shard_open(world->loop, &options, &world->shard, &report, nullptr) == PYR_OK);
    ASSERT(dir_set_ready(&world->dir, nullptr) == PYR_OK);
    ASSERT(shard_partition_open(world->shard, "replica-0", &log, &world->log, nullptr) == PYR_OK);
    world->config = (struct quorum_config){
        .rules = {.voter_count = MEMBERS, .write_quorum = 2, .read_quorum = 2}};
    for (int number = 0; number < MEMBERS; number++) {
        world->config.voters[number] =
            (struct replica_id){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
    }
    const struct replica_options member = {.config = &world->config,
                                           .self = world->config.voters[0],
                                           .incarnation = 1,
                                           .boot_id = 1,
                                           .timeout_ns = TIMEOUT_NS,
                                           .seed = 1,
                                           .send = send_nowhere};
    ASSERT(replica_open(world->log, &member, &world->replica, nullptr) == PYR_OK);
}

static void world_tick(struct world *world)
{
    shard_kick(world->shard);
    io_loop_wait(world->loop, io_now_mono_ns(world->io) + 1000000);
    (void)io_loop_dispatch(world->loop);
    shard_step(world->shard);
    replica_step(world->replica);
    ASSERT(world->log->offset_committed >= world->committed);
    world->committed = world->log->offset_committed;
}

static void world_close(struct world *world)
{
    for (int turn = 0; turn < 20; turn++) { /* Let flushes and checkpoints process the input. */
        world_tick(world);
    }
    if (world->is_reading) {
        replica_read_end(world->replica, &world->read);
    }
    replica_stop(world->replica);
    while (!replica_is_idle(world->replica)) {
        world_tick(world);
    }
    replica_close(world->replica);
    shard_close(world->shard);
    dir_close(&world->dir);
    io_loop_destroy(world->loop);
    sim_destroy(world->sim);
    sim_disk_destroy(world->disk);
}

/* -- Mapping input bytes to field values -- */

static struct replica_id pick_member(const struct world *world, uint8_t byte)
{
    if (byte % 8 < 6) {
        return world->config.voters[byte % 8 % MEMBERS];
    }
    int32_t node = byte < 128 ? byte % 64 - 6 : -byte; /* An invalid or unknown node id. */
    return (struct replica_id){.node = {node}, .storage = {{(uint8_t)(byte / 32)}}};
}

static int32_t pick_epoch(const struct world *world, uint8_t byte, struct node_id node)
{
    int32_t promise = world->log->epoch;
    int32_t next = 0;
    switch (byte % 8) {
    case 0:
    case 1:
        return promise;
    case 2:
        return world->log->epoch_last > 0 ? world->log->epoch_last : EPOCH_NONE;
    case 3: /* The epoch in which this replica would campaign. */
        node = world->config.voters[0].node;
        return epoch_next(promise, node, &next) == PYR_OK ? next : 0;
    case 4:
        return epoch_node_is_valid(node) && epoch_next(promise, node, &next) == PYR_OK ? next : 0;
    case 5:
        return promise + byte / 8 - 16;
    case 6:
        return byte / 8 - 4;
    default:
        return byte < 128 ? INT32_MAX - byte : INT32_MIN + byte;
    }
}

static int64_t pick_offset(const struct world *world, uint8_t byte)
{
    const struct partition *log = world->log;
    switch (byte % 8) {
    case 0:
    case 1:
    case 2:
        return log->offset_end;
    case 3:
        return log->offset_committed;
    case 4:
        return log->offset_durable;
    case 5:
        return log->offset_end + byte / 8 - 16;
    case 6:
        return byte / 8;
    default:
        return byte < 128 ? INT64_MAX - byte : INT64_MIN + byte;
    }
}

/* Build batches of @epoch in @data, starting at @offset. @byte selects their number and sizes.
 * Return their end offset. */
static int64_t batches_build(uint8_t *data,
                             size_t *ret_bytes,
                             int64_t offset,
                             int32_t epoch,
                             uint8_t byte)
{
    *ret_bytes = 0;
    data[0] = byte;
    bool is_far = offset < 0 || offset > INT64_MAX / 2;
    for (int batch = 0; !is_far && batch < byte % 4; batch++) {
        struct builder builder;
        struct bytes_mut space = {data + *ret_bytes, BATCHES_BYTES_MAX / 4};
        builder_init(&builder, space);
        for (int number = 0; number <= (byte >> (2 + 2 * batch)) % 4; number++) {
            const struct record record = {.timestamp = 1, .value = {data, 10}};
            ASSERT(builder_add(&builder, &record, nullptr) == PYR_OK);
            offset++;
        }
        int64_t first = offset - (byte >> (2 + 2 * batch)) % 4 - 1;
        size_t bytes = builder_seal(&builder, &BATCH_IDENTITY_NONE).count;
        batch_set_offset_and_epoch((struct bytes_mut){space.data, bytes}, first,
                                   epoch < -1 ? -1 : epoch);
        *ret_bytes += bytes;
    }
    return offset;
}

/* -- Operations -- */

static void deliver_message(struct world *world, const uint8_t *bytes)
{
    uint8_t data[BATCHES_BYTES_MAX] = {0};
    struct peer_msg msg = {.envelope = {.log = fuzz_log, .incarnation = 1, .boot_id = bytes[1]}};
    struct consensus_message *message = &msg.message;
    msg.envelope.from = pick_member(world, bytes[1]);
    struct node_id node = msg.envelope.from.node;
    message->kind = (enum consensus_message_kind)(bytes[0] / 8 % (CONSENSUS_MESSAGE_KINDS + 1));
    message->epoch = pick_epoch(world, bytes[2], node);
    message->promised_epoch = pick_epoch(world, bytes[3], node);
    message->config_end = pick_offset(world, bytes[11]);
    int64_t place = pick_offset(world, bytes[4]);
    int32_t place_epoch = pick_epoch(world, bytes[5], node);
    if (message->kind == CONSENSUS_APPEND) {
        struct consensus_batches *batches = &message->as.batches;
        size_t count = 0;
        batches->before = (struct quorum_position){place_epoch, place};
        batches->epoch = pick_epoch(world, bytes[6], node);
        batches->offset_end = batches_build(data, &count, place, batches->epoch, bytes[7]);
        batches->committed = pick_offset(world, bytes[8]);
        if (bytes[9] == 255 && batches->offset_end <= INT64_MAX - UINT8_MAX) {
            batches->offset_end += bytes[10];
        }
        msg.batches = (struct bytes){data, count};
    } else if (message->kind == CONSENSUS_APPEND_RESPONSE) {
        message->as.response = (struct consensus_append_response){
            .outcome = bytes[6] % 5,
            .position = place,
            .durable = pick_offset(world, bytes[7]),
            .epoch_end = {place_epoch, pick_offset(world, bytes[8])}};
    } else if (message->kind == CONSENSUS_PREVOTE || message->kind == CONSENSUS_VOTE) {
        message->as.vote_request =
            (struct consensus_vote_request){.log = {place_epoch, place},
                                            .transfer_epoch = pick_epoch(world, bytes[6], node)};
    } else if (message->kind == CONSENSUS_INSTALL_SNAPSHOT) {
        message->as.install_snapshot =
            (struct consensus_install_snapshot){.position = {place_epoch, place},
                                                .committed = pick_offset(world, bytes[6])};
    } else if (message->kind == CONSENSUS_GET_LOG_END ||
               message->kind == CONSENSUS_GET_LOG_END_RESPONSE) {
        uint64_t nonce = replica_consensus(world->replica)->request_nonce;
        uint64_t number = bytes[6] % 4 == 0 ? bytes[6] : world->read.inner.number;
        message->as.log_end = (struct consensus_log_end){.boot_id = nonce,
                                                         .number = number,
                                                         .log = {place_epoch, place},
                                                         .reported = {place_epoch, place}};
    } else {
        message->as.vote_response.is_granted = bytes[6] % 4 != 0;
    }
    IGNORE_ERROR(replica_receive(world->replica, &msg, nullptr), "any input may be invalid");
}

static void propose_append(struct world *world, const uint8_t *bytes)
{
    struct bytes_mut space;
    struct replica_proposal proposal;
    if (replica_reserve(world->replica, 256, &space, nullptr) != PYR_OK) {
        return;
    }
    size_t count = 0;
    uint8_t data[BATCHES_BYTES_MAX] = {0};
    (void)batches_build(data, &count, 0, 0, (uint8_t)(bytes[1] / 4 * 4 + 1));
    memcpy(space.data, data, count);
    enum pyr_err err = replica_append(world->replica, count, 0, &proposal, nullptr);
    ASSERT(err != PYR_OK ||
           replica_commit_status(world->replica, &proposal) <= COMMIT_STATUS_UNKNOWN);
    replica_unreserve(world->replica);
}

/* Start a quorum read, or poll the one in progress. */
static void poll_read(struct world *world)
{
    ASSERT(world->replica);

    if (!world->is_reading) {
        world->is_reading = replica_read_start(world->replica, &world->read, nullptr) == PYR_OK;
    } else if (replica_read_step(world->replica, &world->read) == QUORUM_READ_DONE) {
        replica_read_end(world->replica, &world->read);
        world->is_reading = false;
    }
}

static void operation_do(struct world *world, const uint8_t *bytes)
{
    struct replica_id from = pick_member(world, bytes[1]);
    int32_t epoch = pick_epoch(world, bytes[2], from.node);
    switch (bytes[0] % 8) {
    case 0:
        for (int turn = 0; turn <= bytes[1] % 16; turn++) {
            world_tick(world);
        }
        return;
    case 1:
        (void)replica_on_heartbeat(world->replica, &from, epoch, pick_offset(world, bytes[3]));
        return;
    case 2:
        replica_on_heartbeat_confirmed(world->replica, &from, epoch,
                                       io_now_mono_ns(world->io) - bytes[3]);
        return;
    case 3:
        propose_append(world, bytes);
        return;
    case 4:
        if (bytes[1] % 4 == 0) {
            replica_transfer_leadership(world->replica, &from);
        } else if (bytes[1] % 4 == 1) {
            shard_checkpoint_request(world->shard);
        } else {
            poll_read(world);
        }
        return;
    default:
        deliver_message(world, bytes);
        return;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct world world = {0};
    world_open(&world);
    for (int number = 0; number < OPERATIONS_MAX && count >= OPERATION_BYTES; number++) {
        operation_do(&world, data);
        data += OPERATION_BYTES;
        count -= OPERATION_BYTES;
    }
    world_close(&world);
    return 0;
}
