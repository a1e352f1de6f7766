/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the brokers' environment (struct broker_env) with virtual disks, clocks and
 * mailboxes, and schedules the nodes.
 */
#include "sim/cluster/cluster.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "config/keys.h"
#include "features/features.h"
#include "io/testing.h"
#include "io/usage.h"
#include "node/peer/node_heartbeat.h"
#include "partition/reshard.h"
#include "partition/shard/internal.h"
#include "segment/internal.h"
#include "sim/cluster/internal.h"

#define DIR "/data"

#define CHECKED_BUDGET_BYTES ((uint64_t)(128 * MIB)) /* For each shard. */
#define MEMORY_CHECK_EVENTS  61 /* The memory of a node is checked once in this many events. */

enum { LOOP_OPS = 64 };

/* -- Broker callbacks -- */

static bool buffer_acquire(void *, size_t bytes, struct send_buffer *ret_space)
{
    uint8_t *data = malloc(bytes);
    *ret_space = (struct send_buffer){.bytes = {data, bytes}, .handle = data};
    return data != nullptr;
}

static void buffer_release(void *, const struct send_buffer *space)
{
    free(space->handle);
}

static void count_heartbeat(void *ctx, uint32_t, struct bytes)
{
    struct cluster_sim *cluster = ctx;

    cluster->costs.heartbeats++;
}

static void peer_send(void *ctx,
                      struct node_id to,
                      enum broker_priority,
                      const struct send_buffer *space)
{
    const struct cluster_sim_broker *from = ctx;
    struct cluster_sim *cluster = from->node->cluster;
    ASSERT(epoch_node_is_valid(to)); /* As in the real transport. */
    if (to.value > cluster->options.nodes) {
        ASSERT(cluster->has_forged_frames);
        free(space->handle);
        return;
    }
    if (space->payload.count > 0) {
        memcpy(space->bytes.data + space->bytes.count - space->payload.count, space->payload.data,
               space->payload.count);
    }
    uint16_t kind = get_le16(space->bytes.data + 6); /* See wire/frame.h. */
    if (kind == WIRE_NODE_HEARTBEAT) {
        IGNORE_ERROR(node_heartbeat_split((struct bytes){space->bytes.data, space->bytes.count},
                                          count_heartbeat, cluster, nullptr),
                     "a damaged frame is not counted");
    } else if (kind == WIRE_HEARTBEAT || kind == WIRE_HEARTBEAT_RESPONSE) {
        cluster->costs.heartbeats++;
    }
    cluster->costs.messages++;
    cluster->costs.message_bytes += space->bytes.count;
    const struct cluster_sim_options *options = &cluster->options;
    if (options->on_peer_frame &&
        !options->on_peer_frame(options->ctx, from->node->number, to.value - 1,
                                (struct bytes){space->bytes.data, space->bytes.count})) {
        free(space->handle);
        return;
    }
    links_send(cluster, from->node->number, to.value - 1, space->handle, space->bytes.count);
}

static bool peer_is_gone(void *ctx, struct node_id peer)
{
    const struct cluster_sim_node *node = ((const struct cluster_sim_broker *)ctx)->node;
    return node->node.silence_grace_ns > 0 && !cluster_sim_is_up(node->cluster, peer.value - 1);
}

static enum pyr_err peer_set(void *ctx,
                             struct node_id peer,
                             const char *address,
                             struct pyr_error *)
{
    struct cluster_sim_node *node = ((const struct cluster_sim_broker *)ctx)->node;
    ASSERT(epoch_node_is_valid(peer));
    if (peer.value > node->cluster->options.nodes) {
        ASSERT(node->cluster->has_forged_frames);
        return PYR_OK;
    }
    int32_t other = peer.value - 1;
    bool is_new = address[0] && !node->knows[other];
    node->knows[other] = address[0] != '\0';
    if (is_new) {
        links_handshake(node->cluster, node->number, other);
        links_handshake(node->cluster, other, node->number);
    }
    return PYR_OK;
}

static enum pyr_err check_address(const char *address, struct pyr_error *reterr)
{
    return strchr(address, ':') ? PYR_OK : err_set(reterr, PYR_ERR_INVALID, "no port");
}

static void frame_release(void *ctx, void *handle)
{
    const struct cluster_sim_broker *broker = ctx;

    broker->node->held_frame_count--;
    links_frame_free(handle);
}

static bool shard_msg_post(void *ctx, uint32_t index, struct shard_msg *note)
{
    const struct cluster_sim_broker *from = ctx;
    struct cluster_sim_broker *to = &from->node->brokers[index];
    uint32_t mailbox_max = from->node->cluster->options.mailbox_max;
    ASSERT(index < from->node->broker_count);
    ASSERT(to != from);
    if (mailbox_max > 0 && to->note_count == mailbox_max) {
        return false;
    }
    note->next = nullptr;
    if (to->notes) {
        to->notes_last->next = note;
    } else {
        to->notes = note;
    }
    to->notes_last = note;
    to->note_count++;
    from->node->cluster->costs.handoffs++;
    return true;
}

void cluster_sim_log(void *ctx, enum event_level, const char *event, const char *text)
{
    const struct cluster_sim_broker *from = ctx;
    const struct cluster_sim *cluster = from->node->cluster;
    if (cluster->options.is_verbose) {
        (void)fprintf(stderr, "# [%10.3f] node %d: %s: %s\n", (double)cluster->now_ns / 1e6,
                      from->node->number + 1, event, text);
    }
    if (cluster->options.on_log) {
        cluster->options.on_log(cluster->options.ctx, from->node->number, event, text);
    }
}

/* -- The cluster -- */

struct cluster_sim *cluster_sim_create(const struct cluster_sim_options *options)
{
    struct cluster_sim *cluster = calloc(1, sizeof *cluster);
    ASSERT(cluster);
    ASSERT(options->nodes > 0 && options->nodes <= CLUSTER_SIM_NODES_MAX);
    cluster->options = *options;
    cluster->options.timeout_ns = options->timeout_ns > 0 ? options->timeout_ns : NS_PER_S;
    cluster->options.grace_ns = options->grace_ns > 0 ? options->grace_ns : 3600 * NS_PER_S;
    cluster->prng = prng_of(options->seed, 0);
    cluster->now_ns = NS_PER_S;
    cluster->seed_count = (uint32_t)options->nodes;
    cluster->task_directory = getenv("PYRALOG_END_TASKS");
    links_init(cluster);
    for (int32_t number = 0; number < options->nodes; number++) {
        struct cluster_sim_node *node = &cluster->nodes[number];
        node->cluster = cluster;
        node->number = number;
        node->broker_count = options->shards[number] > 0 ? options->shards[number] : 1;
        ASSERT(node->broker_count <= CLUSTER_SIM_SHARDS_MAX);
        node->disk = sim_disk_create();
        cluster->seats[number].node.value = number + 1;
        (void)snprintf(cluster->seats[number].address, sizeof cluster->seats[number].address,
                       "node%d:9193", number + 1);
        (void)snprintf(node->address, sizeof node->address, "node%d:9192", number + 1);
        (void)snprintf(node->kafka_address, sizeof node->kafka_address, "node%d:9092", number + 1);
    }
    return cluster;
}

/* -- Starting and stopping nodes -- */

/* Count @bytes, which may be negative, as state that @node has allocated. */
static void charge_ballast(struct cluster_sim_node *node, int64_t bytes)
{
    budget_charge(sim_io(node->sim), ACCOUNT_NODE, MEMORY_TABLES, bytes);
    budget_count_external(sim_io(node->sim), MEMORY_EXTERNAL_OVERHEAD, bytes);
}

static void configure_node(struct broker_node *node, const struct config *config)
{
    node->timeout_ns = (uint64_t)config->node.election_timeout_ms * NS_PER_MS;
    node->silence_grace_ns =
        ((uint64_t)config->node.silence_timeout_ms * NS_PER_MS) - node->timeout_ns;
    node->heartbeat_ns = (uint64_t)config->node.heartbeat_ms * NS_PER_MS;
    node->config = cluster_config_of_node(config);
    node->remote.object_bytes = (uint64_t)config->node.remote_object_bytes;
    node->remote.interval_ns = (uint64_t)config->node.remote_upload_interval_ms * NS_PER_MS;
}

static void configure_shard(struct shard_options *shard, const struct config *config)
{
    shard->buffer_time_ns = (uint64_t)config->node.max_buffer_time_ms * NS_PER_MS;
    shard->wal_file_bytes = (uint64_t)config->shard.wal_file_bytes;
    shard->wal_files_max = (uint32_t)config->shard.wal_files_max;
    shard->bypass_bytes = (uint64_t)config->shard.wal_bypass_bytes;
    shard->scrub_bytes_per_s = (uint64_t)config->node.scrub_bytes_per_s;
    shard->scrub_interval_ns = (uint64_t)config->node.scrub_interval_ms * NS_PER_MS;
    shard->compaction_bytes_per_s = (uint64_t)config->node.compaction_bytes_per_s;
}

/* Open the data directory of @node and load its identity. */
static enum pyr_err node_begin(struct cluster_sim_node *node, struct pyr_error *reterr)
{
    struct cluster_sim *cluster = node->cluster;
    struct io_loop *loop = node->brokers[0].loop;
    const struct dir_options options = {.path = DIR,
                                        .shards = node->broker_count,
                                        .wal_path = node->wal_path ? node->wal_path : ""};
    node->dir = (struct dir){0};
    node->heartbeats = (struct heartbeat_outbox){0};
    uint64_t disk_bytes = cluster->options.disk_bytes;
    disk_space_configure(&node->space, disk_bytes, cluster->options.disk_limit_bytes,
                         disk_bytes > 0 ? 0 : 256 * KIB);
    enum pyr_err err = dir_open(loop, &options, &node->dir, reterr);
    if (err == PYR_OK) {
        err = identity_start(&node->dir, (struct node_id){node->number + 1}, cluster->seed_count,
                             &node->identity, reterr);
    }
    if (cluster->options.has_slow_disks &&
        (cluster->options.seed + (uint64_t)node->number) % 2 == 0) {
        node->dir.scheduler.bytes_per_s = DISK_BYTES_PER_S_MAX;
        node->dir.wal_scheduler.bytes_per_s = DISK_BYTES_PER_S_MAX;
    }
    node->referrals = (struct referrals){0};
    node->node = (struct broker_node){
        .features = cluster->options.features ? *cluster->options.features : all_features,
        .dir = &node->dir,
        .self = {.node = {node->number + 1}},
        .identity = &node->identity,
        .views = &node->views,
        .heartbeats = &node->heartbeats,
        .disk = &node->space,
        .referrals = &node->referrals,
        .start_ns = cluster->now_ns,
        .access = cluster->options.access,
        .boot_id = prng_next(&cluster->prng),
        .timeout_ns = cluster->options.timeout_ns,
        .silence_grace_ns = cluster->options.silence_grace_ns,
        .heartbeat_ns = cluster->options.timeout_ns / 10,
        .cluster_name = "test",
        .client_address = node->address,
        .kafka_address = node->kafka_address,
        .rack = "",
        .seeds = cluster->seats,
        .seed_count = cluster->seed_count,
        .can_grow = cluster->options.can_grow,
        .remote = cluster->options.tier,
        .metadata_segment_bytes = cluster->options.metadata_segment_bytes,
        .requests_max = cluster->options.requests_max};
    int64_t *settings = node->node.config.numbers;
    settings[CLUSTER_CONFIG_DELETE_TOPICS] = true;
    settings[CLUSTER_CONFIG_FETCH_BYTES] = INT32_MAX;
    settings[CLUSTER_CONFIG_TXN_TIMEOUT_MS] = 3600000;
    settings[CLUSTER_CONFIG_OFFSETS_RETENTION_MINUTES] = 10080;
    settings[CLUSTER_CONFIG_BALANCE_LEADERS] = true;
    settings[CLUSTER_CONFIG_DELETE_GRACE_MS] = (int64_t)(cluster->options.grace_ns / NS_PER_MS);
    settings[CLUSTER_CONFIG_REPLACE_AFTER_MS] =
        (int64_t)(cluster->options.replace_after_ns / NS_PER_MS);
    if (cluster->options.config) {
        configure_node(&node->node, cluster->options.config);
    }
    memcpy(node->node.self.storage.value, node->dir.storage_id, STORAGE_ID_BYTES);
    for (uint32_t other = 0; other < CLUSTER_SIM_NODES_MAX; other++) {
        node->knows[other] = other < cluster->seed_count;
    }
    return err;
}

static struct shard_options shard_options_of(struct cluster_sim_node *node, uint32_t index)
{
    uint64_t cache_bytes = node->cluster->options.cache_bytes;
    cache_bytes = cache_bytes > 0 ? cache_bytes : 4 * MIB;
    uint64_t scrub_ns = node->cluster->options.scrub_interval_ns;
    struct shard_options shard = {.dir = &node->dir,
                                  .index = index,
                                  .cache_bytes_max = cache_bytes,
                                  .buffer_time_ns = NS_PER_S,
                                  .wal_file_bytes = cache_bytes / 16,
                                  .wal_files_max = 16,
                                  .bypass_bytes = BLOCK_BYTES,
                                  .inline_from = node->cluster->options.inline_from,
                                  .epochs_max = node->cluster->options.epochs_max,
                                  .scrub_bytes_per_s = scrub_ns > 0 ? MIB : 0,
                                  .scrub_interval_ns = scrub_ns,
                                  .delete_grace_ns = node->cluster->options.grace_ns};
    if (node->cluster->options.wal_file_bytes > 0) {
        shard.wal_file_bytes = node->cluster->options.wal_file_bytes;
    }
    if (node->cluster->options.config) {
        configure_shard(&shard, node->cluster->options.config);
    }
    return shard;
}

static enum pyr_err move_wal(struct cluster_sim_node *node, struct pyr_error *reterr)
{
    const struct shard_options options = shard_options_of(node, 0);

    node->reshard_report = (struct shard_report){.was_clean = true};
    return reshard_run(node->brokers[0].loop, &options, 0, &node->reshard_report, reterr);
}

static enum pyr_err broker_begin(struct cluster_sim_broker *broker, struct pyr_error *reterr)
{
    struct cluster_sim_node *node = broker->node;
    struct shard_report report = {0};
    struct broker_options options = {.node = &node->node,
                                     .env = {.ctx = broker,
                                             .buffer_acquire = buffer_acquire,
                                             .buffer_release = buffer_release,
                                             .peer_send = peer_send,
                                             .peer_set = peer_set,
                                             .peer_is_gone = peer_is_gone,
                                             .check_address = check_address,
                                             .frame_release = frame_release,
                                             .post_shard_msg = shard_msg_post,
                                             .log_event = cluster_sim_log},
                                     .shard = shard_options_of(node, broker->index),
                                     .seed = prng_next(&node->cluster->prng)};
    options.shard.reshard_report = &node->reshard_report;
    if (node->cluster->options.config) {
        broker->counters = calloc(1, sizeof *broker->counters);
        ASSERT(broker->counters);
        options.counters = broker->counters;
        options.shard.append_ns = &broker->counters->append_ns;
        options.shard.flush_ns = &broker->counters->flush_ns;
    }
    return broker_open(broker->loop, &options, &broker->broker, &report, reterr);
}

static void notes_deliver(struct cluster_sim_broker *broker)
{
    while (broker->notes) {
        struct shard_msg *note = broker->notes;
        broker->notes = note->next;
        broker->note_count--;
        broker_on_shard_msg(broker->broker, note);
    }
}

/* Run the halted shards of @node until none has anything left to pass on. */
static void node_drain(struct cluster_sim_node *node)
{
    for (bool is_busy = true; is_busy;) {
        is_busy = false;
        for (uint32_t index = 0; index < node->broker_count; index++) {
            notes_deliver(&node->brokers[index]);
            broker_step(node->brokers[index].broker);
        }
        for (uint32_t index = 0; index < node->broker_count; index++) {
            const struct cluster_sim_broker *broker = &node->brokers[index];
            is_busy |= broker->notes || broker_deadline_ns(broker->broker) != UINT64_MAX;
        }
    }
}

static void node_close(struct cluster_sim_node *node)
{
    if (node->is_up) {
        for (uint32_t index = 0; index < node->broker_count; index++) {
            broker_halt(node->brokers[index].broker);
        }
        node_drain(node);
        connections_close(node);
        node_drain(node);
    }
    for (uint32_t index = 0; index < node->broker_count; index++) {
        struct cluster_sim_broker *broker = &node->brokers[index];
        while (broker->notes) {
            struct shard_msg *next = broker->notes->next;
            shard_msg_free(broker->broker, broker->notes);
            broker->notes = next;
        }
    }
    for (uint32_t index = node->broker_count; index > 0; index--) {
        broker_close(node->brokers[index - 1].broker);
    }
    view_publisher_deinit(&node->views, sim_io(node->sim));
    if (node->dir.lock) {
        dir_close(&node->dir);
    }
    for (uint32_t index = 0; index < node->broker_count; index++) {
        io_loop_destroy(node->brokers[index].loop);
        free(node->brokers[index].counters);
    }
    charge_ballast(node, -node->ballast_bytes);
    sim_destroy(node->sim);
    node->is_up = false;
    node->is_paused = false;
    for (int32_t other = CLUSTER_SIM_CLIENT; other < node->cluster->options.nodes; other++) {
        links_drop(node->cluster, other, node->number); /* Frames that it sent may still arrive. */
    }
}

enum pyr_err cluster_sim_try_start(struct cluster_sim *cluster,
                                   int32_t number,
                                   struct pyr_error *reterr)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(!node->is_up);
    node->sim = sim_create(&(struct sim_options){.disk = node->disk,
                                                 .seed = prng_next(&cluster->prng),
                                                 .now_ns = cluster->now_ns});
    if (cluster->options.takes_snapshots) {
        node->memory = node->memory ? node->memory : sim_memory_create();
        sim_memory_attach(node->memory, node->sim);
    }
    sim_step_wall(node->sim, node->wall_ms);
    uint64_t memory_bytes = cluster->options.memory_bytes[number];
    budget_configure(sim_io(node->sim),
                     (struct budget_options){memory_bytes > 0 ? memory_bytes : BUDGET_UNLIMITED,
                                             .is_exact = true});
    for (uint32_t index = 0; index < node->broker_count; index++) {
        struct cluster_sim_broker *broker = &node->brokers[index];
        *broker = (struct cluster_sim_broker){.node = node, .index = index};
        int errnum = io_loop_create(sim_io(node->sim),
                                    &(struct io_loop_options){.ops_max = LOOP_OPS}, &broker->loop);
        ASSERT(errnum == 0);
    }
    charge_ballast(node, node->ballast_bytes);
    if (cluster->options.on_start) {
        cluster->options.on_start(cluster->options.ctx, node->sim);
    }
    enum pyr_err err = node_begin(node, reterr);
    if (err == PYR_OK) {
        err = move_wal(node, reterr);
    }
    for (uint32_t index = 0; index < node->broker_count && err == PYR_OK; index++) {
        err = broker_begin(&node->brokers[index], reterr);
    }
    if (err == PYR_OK) {
        err = dir_set_ready(&node->dir, reterr);
    }
    if (err != PYR_OK) {
        node_close(node);
        return err;
    }
    if (node->dir.wal_generation > 1) {
        reshard_remove_old_wals(&node->dir);
    }
    node->is_up = true;
    node->is_stopping = false;
    node->is_crashed = false;
    node->is_stale = true;
    links_greet_all(cluster, number);
    return PYR_OK;
}

void cluster_sim_start(struct cluster_sim *cluster, int32_t number)
{
    struct pyr_error error = {0};
    enum pyr_err err = cluster_sim_try_start(cluster, number, &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "# node %d failed to start: %s\n", number + 1, error.message);
    }
    ASSERT(err == PYR_OK);
}

void cluster_sim_set_wal_dir(struct cluster_sim *cluster, int32_t number, const char *path)
{
    cluster->nodes[number].wal_path = path;
}

void cluster_sim_configure(struct cluster_sim *cluster, int32_t count)
{
    ASSERT(count > 0 && count <= cluster->options.nodes);
    cluster->seed_count = (uint32_t)count;
}

/* Close @node without writing to its disk. */
static void node_abort(struct cluster_sim_node *node)
{
    const struct pyr_error crash = {.code = PYR_ERR_IO, .message = "crash"};
    node->is_crashed = true;
    for (uint32_t index = 0; index < node->broker_count; index++) {
        shard_fail(broker_storage_shard(node->brokers[index].broker), &crash);
    }
    node_close(node);
}

void cluster_sim_crash(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(node->is_up);
    struct sim_disk *image =
        sim_disk_crash(node->disk, SIM_CRASH_RANDOM, prng_next(&cluster->prng));
    node_abort(node);
    sim_disk_destroy(node->disk);
    node->disk = image;
    sim_disk_set_space(node->disk, UINT64_MAX);
}

void cluster_sim_disk_replace(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(!node->is_up);
    sim_disk_destroy(node->disk);
    node->disk = sim_disk_create();
}

struct sim_disk *cluster_sim_disk(struct cluster_sim *cluster, int32_t number)
{
    return cluster->nodes[number].disk;
}

void cluster_sim_disk_restore(struct cluster_sim *cluster,
                              int32_t number,
                              const struct sim_disk *backup)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(!node->is_up);
    sim_disk_destroy(node->disk);
    node->disk = sim_disk_copy(backup);
}

void cluster_sim_disk_swap(struct cluster_sim *cluster, int32_t left, int32_t right)
{
    struct cluster_sim_node *one = &cluster->nodes[left];
    struct cluster_sim_node *other = &cluster->nodes[right];
    struct sim_disk *disk = one->disk;
    uint32_t broker_count = one->broker_count; /* A data directory has a fixed number of shards. */
    ASSERT(!one->is_up && !other->is_up);
    one->disk = other->disk;
    one->broker_count = other->broker_count;
    other->disk = disk;
    other->broker_count = broker_count;
}

void cluster_sim_disk_fault(struct cluster_sim *cluster,
                            int32_t number,
                            const struct sim_fault *fault)
{
    ASSERT(cluster->nodes[number].is_up);
    sim_faults_clear(cluster->nodes[number].sim);
    if (fault) {
        sim_fault_add(cluster->nodes[number].sim, fault);
    }
}

void cluster_sim_stop(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(node->is_up);
    if (!node->is_stopping) {
        node->is_stopping = true;
        node->is_stale = true;
        for (uint32_t index = 0; index < node->broker_count; index++) {
            broker_stop(node->brokers[index].broker);
        }
    }
}

void cluster_sim_pause(struct cluster_sim *cluster, int32_t number, bool is_paused)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(node->is_up);
    ASSERT(node->is_paused != is_paused);
    node->is_paused = is_paused;
    if (!is_paused) {
        links_resume(cluster, number);
    }
}

void cluster_sim_stall_shard(struct cluster_sim *cluster, int32_t number, uint32_t index)
{
    cluster->nodes[number].brokers[index].is_stalled = true;
    cluster->nodes[number].is_stale = true;
}

void cluster_sim_destroy(struct cluster_sim *cluster)
{
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        if (cluster->nodes[number].is_up) {
            node_abort(&cluster->nodes[number]);
        }
        sim_disk_destroy(cluster->nodes[number].disk);
        sim_memory_destroy(cluster->nodes[number].memory);
        free(cluster->nodes[number].saved);
    }
    links_deinit(cluster);
    connections_free(cluster);
    free(cluster);
}

/* -- Accessors and fault injection -- */

bool cluster_sim_is_up(const struct cluster_sim *cluster, int32_t number)
{
    return cluster->nodes[number].is_up;
}

bool cluster_sim_has_formed(const struct cluster_sim *cluster, int32_t number)
{
    ASSERT(cluster->nodes[number].is_up);
    return cluster->nodes[number].identity.state == IDENTITY_FORMED;
}

uint32_t cluster_sim_shard_count(const struct cluster_sim *cluster, int32_t number)
{
    return cluster->nodes[number].broker_count;
}

struct broker_shard *cluster_sim_broker(struct cluster_sim *cluster, int32_t number, uint32_t index)
{
    ASSERT(cluster->nodes[number].is_up);
    ASSERT(index < cluster->nodes[number].broker_count);
    return cluster->nodes[number].brokers[index].broker;
}

void cluster_sim_slow(struct cluster_sim *cluster, int32_t number, uint64_t ns)
{
    cluster->nodes[number].slow_ns = ns;
}

void cluster_sim_slow_disk(struct cluster_sim *cluster, int32_t number, uint64_t ns)
{
    ASSERT(cluster->nodes[number].is_up);
    sim_set_latency(cluster->nodes[number].sim, 0, ns);
}

void cluster_sim_fill_disk(struct cluster_sim *cluster, int32_t number, uint64_t blocks)
{
    sim_disk_set_space(cluster->nodes[number].disk, blocks);
    cluster->nodes[number].is_stale = true;
}

void cluster_sim_close_segments(struct cluster_sim *cluster, int32_t number)
{
    for (uint32_t index = 0; index < cluster->nodes[number].broker_count; index++) {
        struct shard *shard = broker_storage_shard(cluster_sim_broker(cluster, number, index));
        while (!list_is_empty(&shard->files.lru)) {
            file_cache_evict(&shard->files,
                             LIST_FRONT(&shard->files.lru, struct segment, lru_link));
        }
    }
}

static bool shard_is_writing(const struct shard *shard, const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    size_t dir_bytes = (size_t)(name - 1 - path);
    int64_t base = MAX(segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE),
                       segment_name_base(name, SEGMENT_KIND_DIGEST, SEGMENT_SUFFIX_NONE));

    for (const struct partition *at = shard->partitions; at && base >= 0; at = at->next) {
        const struct segment_log *log = at->segments;
        if (strlen(log->dir) == dir_bytes && strncmp(log->dir, path, dir_bytes) == 0) {
            size_t index = segment_log_index_of(log, base);
            return index == log->count || !segment_is_sealed(log->rows[index]);
        }
    }
    return false;
}

bool cluster_sim_is_writing(struct cluster_sim *cluster, int32_t number, const char *path)
{
    bool is_writing = fnmatch("*.wal", path, 0) == 0;

    for (uint32_t index = 0; index < cluster->nodes[number].broker_count; index++) {
        is_writing |= shard_is_writing(
            broker_storage_shard(cluster_sim_broker(cluster, number, index)), path);
    }
    return is_writing;
}

void cluster_sim_fill_state(struct cluster_sim *cluster, int32_t number, int64_t free_bytes)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(node->is_up);
    int64_t bytes = MAX((int64_t)budget_read(sim_io(node->sim)).state_bytes_free - free_bytes, 0);

    charge_ballast(node, bytes);
    node->ballast_bytes += bytes;
}

void cluster_sim_shrink_memory(struct cluster_sim *cluster, int32_t number, uint64_t bytes)
{
    uint64_t limit = cluster->options.memory_bytes[number];
    uint64_t usable = limit - MAX(limit / 32, 4 * MIB); /* See budget_fits(). */
    ASSERT(!cluster->nodes[number].is_up);

    cluster->nodes[number].ballast_bytes = (int64_t)(usable - MIN(bytes, usable));
}

void cluster_sim_free_state(struct cluster_sim *cluster, int32_t number)
{
    struct cluster_sim_node *node = &cluster->nodes[number];

    if (node->is_up) {
        charge_ballast(node, -node->ballast_bytes);
    }
    node->ballast_bytes = 0;
}

void cluster_sim_step_clock(struct cluster_sim *cluster, int32_t number, int64_t ms)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    node->wall_ms += ms;
    if (node->is_up) {
        sim_step_wall(node->sim, ms);
        node->is_stale = true;
    }
}

void cluster_sim_suspend(struct cluster_sim *cluster, int32_t number, uint64_t ns)
{
    struct cluster_sim_node *node = &cluster->nodes[number];
    ASSERT(node->is_up);

    node->wall_ms += (int64_t)(ns / NS_PER_MS);
    sim_suspend(node->sim, ns);
}

uint64_t cluster_sim_now_ns(const struct cluster_sim *cluster)
{
    return cluster->now_ns;
}

uint64_t cluster_sim_hash(const struct cluster_sim *cluster)
{
    return cluster->hash;
}

uint64_t cluster_sim_event_count(const struct cluster_sim *cluster)
{
    return cluster->event_count;
}

struct cluster_sim_costs cluster_sim_costs(const struct cluster_sim *cluster)
{
    struct cluster_sim_costs costs = cluster->costs;
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        const struct cluster_sim_node *node = &cluster->nodes[number];
        if (!node->is_up) {
            continue;
        }
        costs.read_bytes += sim_read_bytes(node->sim);
        costs.writes += sim_count(node->sim, SIM_WRITE);
        costs.write_bytes += sim_write_bytes(node->sim);
        costs.syncs += sim_count(node->sim, SIM_SYNC);
        costs.allocations += io_testing_allocations(sim_io(node->sim));
        for (enum sim_kind kind = 0; kind < SIM_KIND_END; kind++) {
            costs.file_ops += sim_count(node->sim, kind);
        }
    }
    return costs;
}

/* -- Time -- */

/* Find the shard of @node with the earliest event. */
static void node_find_next(struct cluster_sim_node *node)
{
    node->is_stale = false;
    node->next_ns = UINT64_MAX;
    for (uint32_t index = 0; index < node->broker_count; index++) {
        const struct cluster_sim_broker *broker = &node->brokers[index];
        uint64_t loop_ns = sim_next_ns(node->sim, broker->loop);
        uint64_t step_ns = broker_deadline_ns(broker->broker);
        uint64_t next_ns = loop_ns < step_ns ? loop_ns : step_ns;
        next_ns = broker->notes ? 0 : next_ns;
        next_ns = broker->needs_step ? MIN(next_ns, node->cluster->now_ns) : next_ns;
        if (next_ns < node->next_ns && !broker->is_stalled) {
            node->next_ns = next_ns;
            node->next = index;
        }
    }
}

/* Return the node with the earliest event, and its time, or CLUSTER_SIM_CLIENT if there is none. */
static int32_t node_first(struct cluster_sim *cluster, uint64_t *ret_ns)
{
    int32_t first = CLUSTER_SIM_CLIENT;
    *ret_ns = UINT64_MAX;
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        struct cluster_sim_node *node = &cluster->nodes[number];
        if (!node->is_up || node->is_paused) {
            continue;
        }
        if (node->is_stale) {
            node_find_next(node);
        }
        if (node->next_ns < *ret_ns) {
            *ret_ns = node->next_ns;
            first = number;
        }
    }
    return first;
}

/* Close @node if it is stopping and all its shards are idle. */
static void node_end(struct cluster_sim_node *node)
{
    bool is_quiet = node->is_stopping;
    for (uint32_t index = 0; index < node->broker_count; index++) {
        is_quiet = is_quiet && broker_is_stopped(node->brokers[index].broker);
    }
    if (is_quiet) {
        node_close(node);
    }
}

void cluster_sim_begin_turn(struct cluster_sim_broker *broker)
{
    if (broker_is_serving(broker->broker)) {
        io_turn_begin(&broker->turn, broker->loop);
    }
}

void cluster_sim_step_broker(struct cluster_sim_broker *broker, bool has_work)
{
    struct cluster_sim *cluster = broker->node->cluster;
    if (has_work && broker->awake_ns != cluster->now_ns) {
        broker->awake_ns = cluster->now_ns;
        cluster->costs.wakeups++;
    }
    broker->needs_step = false;
    broker_step(broker->broker);
    connections_read(broker);
    sim_turn_end();
}

/* A node without a limit has small buffers here, and is held to the bounds of CHECKED_BUDGET_BYTES.
 * The part "other" has the simulator's own memory. */
static void check_memory_parts(const struct cluster_sim_node *node)
{
    struct io *io = sim_io(node->sim);
    struct budget_totals totals = budget_read(io);

    if (totals.bytes_max == BUDGET_UNLIMITED) {
        uint64_t for_cache = node->cluster->options.cache_bytes * FRACTION_WRITE_CACHE;
        totals.bytes_max = MAX(CHECKED_BUDGET_BYTES, for_cache) * node->broker_count;
    }
    for (size_t part = 0; part < MEMORY_PART_OTHER; part++) {
        uint64_t bytes = usage_measure_memory(io, part);
        uint64_t allowed = memory_part_allowance(part, &totals);
        if (bytes > allowed) {
            (void)fprintf(stderr,
                          "node %d: the part '%s' holds %" PRIu64 " bytes, but its bound and its "
                          "charges allow %" PRIu64 "; charge the memory to an account, or see "
                          "src/io/memory_parts.def\n",
                          node->number + 1, memory_part_name(part), bytes, allowed);
        }
        ASSERT(bytes <= allowed); /* BGT-4 */
    }
}

/* Run one event loop iteration on the next shard of @node. */
static void node_step(struct cluster_sim_node *node)
{
    struct cluster_sim_broker *broker = &node->brokers[node->next];
    struct pyr_error error;
    sim_set_now(node->sim, node->cluster->now_ns);
    /* The shards of a node share one queue of disk events, so the scheduler may have picked this
     * shard for another shard's event. */
    bool has_work = broker->notes || broker->needs_step ||
                    broker_deadline_ns(broker->broker) <= node->cluster->now_ns;
    cluster_sim_begin_turn(broker);
    has_work |= io_loop_dispatch(broker->loop) > 0;
    notes_deliver(broker);
    cluster_sim_step_broker(broker, has_work);
    if (broker_health(broker->broker, &error) != PYR_OK) {
        /* Only the process ends, so the page cache keeps its contents. */
        const struct cluster_sim_options *options = &node->cluster->options;
        if (!options->on_exit) {
            (void)fprintf(stderr, "node %d failed: %s\n", node->number + 1, error.message);
        }
        ASSERT(options->on_exit);
        node_abort(node);
        options->on_exit(options->ctx, node->number, &error);
        return;
    }
    if (node->cluster->event_count % MEMORY_CHECK_EVENTS == 0) {
        check_memory_parts(node);
    }
    node->is_stale = true;
    node_end(node);
}

void cluster_sim_wake(struct cluster_sim *cluster, int32_t number)
{
    sim_set_now(cluster->nodes[number].sim, cluster->now_ns);
    cluster->nodes[number].is_stale = true;
}

void cluster_sim_step_shard(struct cluster_sim *cluster, int32_t number, uint32_t index)
{
    cluster->nodes[number].next = index;
    node_step(&cluster->nodes[number]);
}

bool cluster_sim_step(struct cluster_sim *cluster, uint64_t end_ns)
{
    uint64_t node_ns = 0;
    int32_t number = node_first(cluster, &node_ns);
    uint64_t frame_ns = links_next_ns(cluster);
    uint64_t next_ns = node_ns < frame_ns ? node_ns : frame_ns;
    if (cluster->options.on_tick && MIN(next_ns, end_ns) >= cluster->tick_ns) {
        cluster->tick_ns = MIN(next_ns, end_ns) + 10 * NS_PER_MS;
        cluster->options.on_tick(cluster->options.ctx);
    }
    if (next_ns > end_ns) {
        cluster->now_ns = end_ns;
        return false;
    }
    cluster->now_ns = next_ns > cluster->now_ns ? next_ns : cluster->now_ns;
    cluster->event_count++;
    if (frame_ns <= node_ns) {
        links_deliver(cluster);
    } else {
        node_step(&cluster->nodes[number]);
    }
    if (cluster->task_directory) {
        end_tasks_in_copies(cluster);
    }
    return true;
}

void cluster_sim_run(struct cluster_sim *cluster, uint64_t ns)
{
    uint64_t end_ns = cluster->now_ns + ns;
    while (cluster_sim_step(cluster, end_ns)) {
    }
}

bool cluster_sim_is_idle(const struct cluster_sim *cluster)
{
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        if (cluster->nodes[number].is_up && !sim_is_idle(cluster->nodes[number].sim)) {
            return false;
        }
    }
    return cluster->frame_count == 0;
}

void cluster_sim_skip(struct cluster_sim *cluster, uint64_t ns)
{
    ASSERT(cluster_sim_is_idle(cluster));
    cluster->now_ns += ns;
    for (int32_t number = 0; number < cluster->options.nodes; number++) {
        if (cluster->nodes[number].is_up) {
            cluster_sim_wake(cluster, number);
        }
    }
}

struct cluster_sim *cluster_sim_bootstrap(int32_t nodes, uint64_t seed)
{
    struct cluster_sim *cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes,
                                      .seed = seed,
                                      .link_ns = NS_PER_S / 5000,
                                      .shards = {1, 2, 3},
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr});
    cluster_sim_start_nodes(cluster, nodes);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return cluster;
}

void cluster_sim_start_nodes(struct cluster_sim *cluster, int32_t count)
{
    for (int32_t number = 0; number < count; number++) {
        cluster_sim_start(cluster, number);
    }
}
