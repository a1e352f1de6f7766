/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One iteration of a shard's event loop. After the loop has dispatched I/O completions, timers and
 * messages from other threads, broker_step processes newly durable writes, active partitions, the
 * metadata log and heartbeats. It then replicates new appends, one message per follower, and starts
 * the WAL write. Last, it hands completed client operations to the protocol handlers, and forwards
 * the operations that belong to other shards.
 */
#include "node/broker_shard.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "io/grow.h"
#include "metadata/view_publisher.h"
#include "node/controller/metadata_manager.h"
#include "node/data/validator.h"
#include "node/handlers.h"
#include "node/peer/cluster_clock.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/peer/node_heartbeat.h"
#include "node/replica/leadership.h"
#include "node/replica/reassignment.h"
#include "node/replica/replica_manager.h"
#include "node/replica/rpc.h"
#include "node/service/backlog.h"
#include "node/shard/feature_level.h"
#include "segment/file_write.h"

#define GRACE_NEVER_NS (UINT64_MAX / 4)

/* See broker_stay_listed. This is the default of Kafka's broker.heartbeat.interval.ms. */
#define STAY_LISTED_NS (2 * NS_PER_S)
/* The time that the announcement of the shutdown then gets to reach the other nodes. */
#define ANNOUNCE_NS (200 * NS_PER_MS)

/* -- Logging and sending -- */

__attribute__((format(printf, 4, 0))) static void log_formatted(struct broker_shard *broker,
                                                                enum event_level level,
                                                                const char *event,
                                                                const char *format,
                                                                va_list arguments)
{
    char text[PYR_ERROR_MESSAGE_MAX];
    (void)vsnprintf(text, sizeof text, format, arguments);
    if (level == EVENT_FAILURE) {
        health_on_failure(broker, event, CAUSE_UNKNOWN, text);
    }
    if (broker->env.log_event) {
        broker->env.log_event(broker->env.ctx, level, event, text);
    }
}

void broker_log(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_INFO, event, format, arguments);
    va_end(arguments);
}

void broker_log_warning(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_WARNING, event, format, arguments);
    va_end(arguments);
}

void broker_log_failure(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_FAILURE, event, format, arguments);
    va_end(arguments);
}

void broker_log_error(struct broker_shard *broker, const char *event, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_formatted(broker, EVENT_ERROR, event, format, arguments);
    va_end(arguments);
}

void string_copy(struct bytes text, char *ret_text, size_t bytes_max)
{
    ASSERT(bytes_max > 0);

    size_t count = text.count < bytes_max ? text.count : bytes_max - 1;
    if (count > 0) {
        memcpy(ret_text, text.data, count);
    }
    ret_text[count] = '\0';
}

static struct frame_sender sender_of(const struct broker_node *node)
{
    struct frame_sender sender = {.storage = node->self.storage,
                                  .node = node->self.node,
                                  .incarnation = node->identity->incarnation,
                                  .boot_id = node->boot_id};
    if (node->identity->state == IDENTITY_FORMED) {
        memcpy(sender.cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
    }
    return sender;
}

static bool is_replication(enum wire_kind kind)
{
    return (kind >= WIRE_PREVOTE && kind <= WIRE_GET_LOG_END_RESPONSE) ||
           kind == WIRE_INSTALL_SNAPSHOT || kind == WIRE_REPAIR || kind == WIRE_REPAIR_RESPONSE;
}

void broker_set_sender(const struct broker_shard *broker,
                       const struct peer *peer,
                       struct wire_message *message)
{
    /* The caller has already set the storage id of a replication message. */
    const struct storage_id as = message->sender.storage;
    message->version = peer ? peer->version : WIRE_VERSION_MIN;
    message->sender = sender_of(broker->node);
    message->sender.storage = storage_id_is_set(&as) ? as : message->sender.storage;
}

void broker_send(struct broker_shard *broker,
                 struct node_id to,
                 enum broker_priority priority,
                 struct wire_message *message)
{
    const struct peer *peer = broker_find_peer(broker, to);
    struct send_buffer space;
    ASSERT(wire_is_peer(message->kind));

    if (peer && peer->version < WIRE_VERSION &&
        !feature_level_admits(broker->node, peer->version)) {
        return; /* FLV-2 */
    }
    broker_set_sender(broker, peer, message);
    size_t head = wire_head_bytes(message);
    if (!broker->env.buffer_acquire(broker->env.ctx, head + message->payload.count, &space)) {
        return;
    }
    struct pyr_error error;
    if (wire_encode(message, space.bytes, &head, &error) != PYR_OK) {
        broker->env.buffer_release(broker->env.ctx, &space);
        broker_log_warning(broker, "message_lost", "%s: %s", wire_kind_name(message->kind),
                           error.message);
        return;
    }
    space.payload = message->payload;
    space.bytes.count = head + message->payload.count;
    bool is_sharded = peer && is_replication(message->kind) && priority != BROKER_PRIORITY_LIVE;
    space.peer_shard = is_sharded ? (int32_t)(message->shard % peer->shard_count) : -1;
    broker->env.peer_send(broker->env.ctx, to, priority, &space);
}

size_t broker_handshake(const struct broker_node *node, uint32_t lane, struct bytes_mut out)
{
    size_t bytes = 0;
    const struct wire_message message = {
        .kind = WIRE_HELLO,
        .shard = lane,
        .version = WIRE_VERSION_BASE,
        .sender = sender_of(node),
        .as.hello = {.version_min = WIRE_VERSION_MIN,
                     .version_max = WIRE_VERSION,
                     .shard_count = node->dir->shards,
                     .cluster_name = bytes_of_text(node->cluster_name),
                     .client_address = bytes_of_text(node->client_address),
                     .kafka_address = bytes_of_text(node->kafka_address),
                     .rack = bytes_of_text(node->rack)}};
    return wire_encode(&message, out, &bytes, NULL) == PYR_OK ? bytes : 0;
}

/* -- Peers -- */

struct peer *broker_find_peer(struct broker_shard *broker, struct node_id node)
{
    uint32_t number = epoch_node_is_valid(node) ? broker->peer_numbers[node.value] : 0;
    return number > 0 ? &broker->peers[number - 1] : NULL;
}

/* Add a zeroed entry for @node to the peers. Return NULL if there are too many, or memory is
 * short. */
static struct peer *add_peer(struct broker_shard *broker, struct node_id node)
{
    ASSERT_STATIC(CONFIG_NODES_MAX - 1 <= UINT8_MAX, "peer_numbers can count all other nodes");

    uint32_t count = broker->peer_count;
    bool has_space = count < CONFIG_NODES_MAX - 1 && (!broker->leaders || leaders_add_peer(broker));
    if (!has_space || !IO_RESIZE(broker->io, &broker->peers, count, count + 1)) {
        return NULL;
    }
    broker->peer_numbers[node.value] = (uint8_t)++broker->peer_count;
    return &broker->peers[count];
}

static void on_handshake(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_hello *hello = &message->as.hello;
    const struct frame_sender *sender = &message->sender;
    uint8_t version = wire_version_common(hello->version_min, hello->version_max);
    bool is_good = version > 0 && hello->shard_count > 0 && hello->shard_count <= DIR_SHARDS_MAX &&
                   epoch_node_is_valid(sender->node) &&
                   !node_id_equal(sender->node, broker->node->self.node);
    struct peer *peer = broker_find_peer(broker, sender->node);
    if (is_good && peer && peer->boot_id == sender->boot_id) {
        return; /* The peer has not restarted; this is another connection from the same process. */
    }
    if (is_good && !peer) {
        peer = add_peer(broker, sender->node);
    }
    if (!is_good || !peer) {
        broker_log_warning(
            broker, "handshake_rejected",
            "rejected handshake from node %d: it is invalid, no protocol version matches, "
            "or this node has too many peers or too little memory",
            sender->node.value);
        return;
    }
    heartbeat_remove_peer(broker, peer);
    *peer = (struct peer){.member = {.node = sender->node, .storage = sender->storage},
                          .incarnation = sender->incarnation,
                          .boot_id = sender->boot_id,
                          .shard_count = hello->shard_count,
                          .version = version};
    string_copy(hello->client_address, peer->client_address, sizeof peer->client_address);
    string_copy(hello->kafka_address, peer->kafka_address, sizeof peer->kafka_address);
    string_copy(hello->rack, peer->rack, sizeof peer->rack);
    if (!heartbeat_add_peer(broker, peer)) {
        broker_log_failure(broker, "heartbeat_error",
                           "out of memory tracking heartbeats of node %d", sender->node.value);
    }
}

/* -- Frames -- */

bool broker_decode(struct broker_shard *broker,
                   const struct broker_frame *frame,
                   struct wire_message *ret_message)
{
    struct pyr_error error;
    struct wire_arena space = {.data = broker->scratch, .bytes = BROKER_SCRATCH_BYTES};
    if (wire_decode(frame->bytes, &space, ret_message, &error) == PYR_OK) {
        return true;
    }
    broker_log_warning(broker, "frame_refused", "%s", error.message);
    return false;
}

static void on_manager_message(struct metadata_manager *manager, const struct wire_message *message)
{
    switch ((uint32_t)message->kind) {
    case WIRE_BOOTSTRAP:
    case WIRE_BOOTSTRAP_RESPONSE:
    case WIRE_BOOTSTRAP_DONE:
        bootstrap_on_message(&manager->bootstrap, message);
        break;
    case WIRE_ADDED_NODES:
    case WIRE_ADDED_NODES_RESPONSE:
        node_list_on_message(manager, message);
        break;
    case WIRE_REASSIGNMENT_DONE:
        manager_on_reassigned(manager, &message->as.reassignment_done.log,
                              message->as.reassignment_done.move);
        break;
    case WIRE_LISTENERS:
        listeners_on_message(manager, message);
        break;
    default: /* Ignore unknown kinds, which a newer version may send. */
        break;
    }
}

void broker_on_peer_frame(struct broker_shard *broker, const struct broker_frame *frame)
{
    struct wire_message message;
    broker->now_ns = io_now_mono_ns(broker->io);
    bool is_decoded = broker_decode(broker, frame, &message) && wire_is_peer(message.kind);
    /* Without TLS, nothing has checked the sender, and a response would be addressed to it. */
    if (is_decoded && message.kind != WIRE_HELLO && !epoch_node_is_valid(message.sender.node)) {
        broker_log_warning(broker, "frame_refused", "%s message has the invalid sender id %d",
                           wire_kind_name(message.kind), message.sender.node.value);
        is_decoded = false;
    }
    if (is_decoded && is_replication(message.kind)) {
        rpc_receive(broker, &message, frame);
        return;
    }
    switch (is_decoded ? (uint32_t)message.kind : WIRE_NO_KIND) {
    case WIRE_HELLO:
        on_handshake(broker, &message);
        break;
    case WIRE_HEARTBEAT:
        heartbeat_on_request(broker, &message);
        break;
    case WIRE_HEARTBEAT_RESPONSE:
        heartbeat_on_response(broker, &message);
        break;
    case WIRE_LEADERS:
        leaders_on_message(broker, &message);
        break;
    case WIRE_ADMIN:
    case WIRE_ADMIN_RESPONSE:
    case WIRE_LEADER_CALL:
    case WIRE_LEADER_CALL_RESPONSE:
        leader_calls_on_message(broker, &message);
        break;
    case WIRE_TRANSFER_LEADERSHIP:
        leadership_on_request(broker, &message.as.leader_move);
        break;
    default:
        if (is_decoded && broker->manager) {
            on_manager_message(broker->manager, &message);
        }
        break;
    }
    broker->env.frame_release(broker->env.ctx, frame->handle); /* NOD-1 */
}

/* -- Steps -- */

static void release_view(struct broker_shard *broker)
{
    view_release(broker->node->views, broker->index); /* VIW-1 */
    if (broker->index == 0) {
        view_free_unused(broker->node->views, broker->io, broker->node->dir->shards);
    }
}

static void check_health(struct broker_shard *broker)
{
    if (health_begin_check(broker)) {
        tasks_report_failures(broker);
        health_end_check(broker);
        health_find_stalled_ops(broker);
    }
}

void broker_step(struct broker_shard *broker)
{
    broker->now_ns = io_now_mono_ns(broker->io);
    broker->service.needs_step = false;
    if (broker->is_halted) {
        routing_step(broker);
        release_view(broker);
        return;
    }
    broker->turns++;
    cluster_clock_step(broker, broker->manager ? broker->manager->node_list.nodes : NULL);
    disk_space_step(broker);
    shard_step(broker->shard);
    io_turn_end_phase("planning flushes, retention and checkpoints");
    replica_manager_step(broker);
    io_turn_end_phase("starting and stopping replicas");
    shard_replicas_step(broker->shard);
    io_turn_end_phase("running replicas");
    leader_calls_step(broker);
    timer_heap_fire(&broker->timers, broker->now_ns);
    backlog_step(broker);
    in_sync_step(broker);
    check_health(broker);
    tasks_step(broker);
    hosted_poll_active(broker, hosted_poll);
    tasks_step(broker); /* Run the tasks that the partitions have woken. */
    validator_step(broker);
    io_turn_end_phase("serving partitions, groups and tables");
    broker->needs_poll = broker->leaders && leaders_step(broker);
    broker->needs_poll |= broker->manager && manager_step(broker->manager);
    io_turn_end_phase("updating the cluster metadata");
    leadership_step(broker);
    reassignment_step(broker);
    heartbeats_step(broker);
    node_heartbeat_step(broker);
    shard_replicas_step(broker->shard); /* Replicate what this step appended. */
    shard_kick(broker->shard);
    io_turn_end_phase("sending heartbeats and batches to other nodes");
    routing_step(broker);
    io_turn_end_phase("building responses");
    release_view(broker);
    broker->backlog.slice_end_ns = 0;
}

uint64_t broker_deadline_ns(const struct broker_shard *broker)
{
    uint64_t routing_ns = routing_deadline_ns(broker);
    if (broker->is_halted) {
        return routing_ns;
    }
    if (broker->backlog.is_behind || !list_is_empty(&broker->tasks.ready)) {
        return broker->now_ns;
    }
    bool has_waiting = broker->active || broker->needs_poll || broker->replica_ops;
    uint64_t poll_ns = has_waiting ? broker->now_ns + BROKER_POLL_NS : UINT64_MAX;
    poll_ns = MIN(poll_ns, routing_ns);
    poll_ns = MIN(poll_ns, broker->calls.sweep_ns);
    poll_ns = MIN(poll_ns, timer_heap_next_ns(&broker->timers));
    poll_ns = MIN(poll_ns, broker->outbox_ns);
    return MIN(poll_ns, broker->heartbeat_ns);
}

struct io_loop *broker_loop(const struct broker_shard *broker)
{
    return broker->loop;
}

const struct broker_node *broker_node_of(const struct broker_shard *broker)
{
    return broker->node;
}

uint32_t broker_index(const struct broker_shard *broker)
{
    return broker->index;
}

struct shard *broker_storage_shard(struct broker_shard *broker)
{
    return broker->shard;
}

enum pyr_err broker_health(const struct broker_shard *broker, struct pyr_error *reterr)
{
    if (broker->manager && broker->manager->has_partial_change) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory while applying a change to the cluster metadata; "
                       "free some memory and restart the node");
    }
    if (broker->manager) {
        TRY(bootstrap_check_alone(broker, reterr));
    }
    return shard_health(broker->shard, reterr);
}

/* -- Open and close -- */

static const struct broker_upcalls upcalls = {.receive_msg = broker_on_shard_msg,
                                              .forget_metadata_log = manager_forget_log,
                                              .controller_state = manager_controller_state};

enum pyr_err broker_open(struct io_loop *loop,
                         const struct broker_options *options,
                         struct broker_shard **ret_broker,
                         struct shard_report *ret_report,
                         struct pyr_error *reterr)
{
    ASSERT(options->shard.index < options->node->dir->shards);
    ASSERT(options->node->self.node.value > 0);

    struct io *io = io_loop_io(loop);
    struct shard_options shard = options->shard;
    /* Deleted logs are kept until the metadata purges their topic; see replica_manager.h. */
    shard.delete_grace_ns = GRACE_NEVER_NS;
    struct broker_shard *broker = io_alloc(io, sizeof *broker, _Alignof(struct broker_shard));
    if (!broker) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening a shard");
    }
    shard.on_job = health_on_job;
    shard.on_job_ctx = broker;
    broker->node = options->node;
    broker->env = options->env;
    broker->upcalls = &upcalls;
    broker->counters = options->counters;
    broker->io = io;
    broker->loop = loop;
    broker->index = options->shard.index;
    shard.spare_bytes = disk_space_open(broker);
    broker->now_ns = io_now_mono_ns(io);
    broker->prng = prng_of(options->seed, 0);
    broker->tracing.options = options->tracing;
    broker->tracing.prng = prng_of(options->seed, 1);
    broker->scratch = io_alloc_raw(io, BROKER_SCRATCH_BYTES, BLOCK_BYTES);
    broker->rows = io_alloc_raw(io, BROKER_ROWS_BYTES, BLOCK_BYTES);
    broker->fetch_memory.bytes_max =
        options->fetch_bytes_max > 0 ? options->fetch_bytes_max : FETCH_MEMORY_BYTES_DEFAULT;
    release_view(broker);
    leader_calls_open(broker);
    node_bind_handlers(broker);
    bool has_memory = routing_open(broker) && features_open_shard(broker) &&
                      leadership_init(broker) && broker->scratch && broker->rows &&
                      (broker->index > 0 || leaders_open(broker));
    if (!has_memory) {
        broker_close(broker);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening a shard");
    }
    enum pyr_err err = shard_open(loop, &shard, &broker->shard, ret_report, reterr);
    if (err == PYR_OK && broker->index == 0) {
        err = manager_open(broker, reterr);
    }
    if (err != PYR_OK) {
        broker_close(broker);
        return err;
    }
    *ret_broker = broker;
    return PYR_OK;
}

void broker_stay_listed(struct broker_shard *broker)
{
    ASSERT(!broker->is_stopping);

    if (broker->leaders && broker->peer_count > 0) {
        broker->listed_until_ns = io_now_mono_ns(broker->io) + STAY_LISTED_NS;
    }
}

void broker_stop(struct broker_shard *broker)
{
    ASSERT(!broker->is_stopping);

    broker->is_stopping = true;
    broker->stop_ns = broker->now_ns;
    replica_manager_stop(broker);
}

bool broker_is_serving(const struct broker_shard *broker)
{
    return !broker->is_halted && (!broker->manager || broker->hosted_count > 0);
}

bool broker_is_stopped(const struct broker_shard *broker)
{
    bool is_unlisted =
        broker->listed_until_ns == 0 || broker->now_ns >= broker->listed_until_ns + ANNOUNCE_NS;

    return broker->is_stopping && broker->hosted_count == 0 && is_unlisted;
}

void broker_halt(struct broker_shard *broker)
{
    broker->is_stopping = true;
    broker->is_halted = true;
    leader_changes_flush(broker);
    backlog_close(broker);
    if (broker->shard) {
        replica_manager_close(broker);
    }
    tasks_end_all(&broker->tasks.scoped);
    if (broker->manager) {
        manager_fail_requests(broker->manager);
        file_write_free(&broker->manager->node_list.write);
        file_write_free(&broker->manager->bootstrap.write);
    }
    leader_calls_step(broker);
}

void broker_close(struct broker_shard *broker)
{
    if (!broker) {
        return;
    }
    broker_halt(broker);
    disk_space_close(broker);
    tasks_close(broker);
    features_close_shard(broker);
    routing_close(broker);
    manager_close(broker->manager);
    leaders_close(broker);
    view_detach(broker->node->views, broker->index);
    shard_close(broker->shard);
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        heartbeat_remove_peer(broker, &broker->peers[number]);
    }
    node_heartbeat_close(broker);
    io_free(broker->io, broker->peers);
    io_free(broker->io, broker->scratch);
    io_free(broker->io, broker->rows);
    io_free(broker->io, broker->compress_workspace.data);
    io_free(broker->io, broker->balance);
    io_free(broker->io, broker->query_log);
    io_free(broker->io, broker);
}
