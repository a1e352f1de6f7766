/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One iteration of a shard's event loop. After the loop has dispatched I/O completions, timers and
 * messages from other threads, broker_step processes newly durable writes, active partitions, the
 * metadata log and heartbeats. It then replicates new appends, one message per follower, and starts
 * the WAL write. Last, it hands completed client operations to the protocol handlers, and forwards
 * the operations that belong to other shards.
 */
#include "node/broker_shard.h"

#include <inttypes.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "metadata/view_publisher.h"
#include "node/controller/metadata_manager.h"
#include "node/data/validator.h"
#include "node/handlers.h"
#include "node/peer/cluster_clock.h"
#include "node/peer/handshake.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/peer/node_heartbeat.h"
#include "node/replica/damage.h"
#include "node/replica/leadership.h"
#include "node/replica/lifecycle.h"
#include "node/replica/reassignment.h"
#include "node/replica/replica_manager.h"
#include "node/replica/rpc.h"
#include "node/service/accounting.h"
#include "node/service/backlog.h"
#include "node/shard/feature_level.h"
#include "partition/cleanup/cleanup.h"
#include "segment/file_write.h"

#define GRACE_NEVER_NS (UINT64_MAX / 4)

/* How long a stopping node stays in the list of brokers; see broker_stay_listed. This is the
 * default of Kafka's broker.heartbeat.interval.ms. */
#define STAY_LISTED_NS (2 * NS_PER_S)
/* How much longer a stopping node serves after it has announced its shutdown. In that time the
 * announcement reaches the other nodes, and the last clients can ask for metadata. */
#define ANNOUNCE_NS (200 * NS_PER_MS)

/* -- Messages -- */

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
    /* Check the sender's node id, to which a response would be addressed. Without TLS, nothing has
     * validated it yet. */
    if (is_decoded && message.kind != WIRE_HELLO && !epoch_node_is_valid(message.sender.node)) {
        broker_log_warning(broker, "frame_refused", "%s message has the invalid sender id %d",
                           wire_kind_name(message.kind), message.sender.node.value);
        is_decoded = false;
    }
    if (is_decoded && broker_is_replication(message.kind)) {
        rpc_receive(broker, &message, frame);
        return;
    }
    switch (is_decoded ? (uint32_t)message.kind : WIRE_NO_KIND) {
    case WIRE_HELLO:
        handshake_receive(broker, &message, frame);
        return;
    case WIRE_HEARTBEAT:
        heartbeat_on_request(broker, &message);
        break;
    case WIRE_HEARTBEAT_RESPONSE:
        heartbeat_on_response(broker, &message);
        break;
    case WIRE_RENEWAL:
        heartbeat_on_renewal(broker, &message);
        break;
    case WIRE_LEADERS:
        leaders_on_message(broker, &message);
        break;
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

void broker_on_shard_msg(struct broker_shard *broker, struct shard_msg *msg)
{
    switch (msg->kind) {
    case SHARD_MSG_START_REPLICA:
    case SHARD_MSG_STOP_REPLICA:
        replica_manager_enqueue(broker, msg);
        return;
    case SHARD_MSG_CHECK_STRAY:
        manager_on_stray_check(broker->manager, msg);
        return;
    case SHARD_MSG_OPS:
        routing_receive(broker, msg->mail);
        break;
    case SHARD_MSG_LEADER_CHANGED:
        leaders_on_report(broker, &msg->leader);
        break;
    case SHARD_MSG_REASSIGNED:
        manager_on_reassigned(broker->manager, &msg->log, msg->move);
        break;
    case SHARD_MSG_RELEASE_VIEW:
        break;
    }
    shard_msg_free(broker, msg);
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
    if (!health_begin_check(broker)) {
        return;
    }
    tasks_report_failures(broker);
    health_end_check(broker);
    health_find_stalled_ops(broker);
    features_check_health(broker);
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
    handshake_step(broker);
    if (broker->manager) {
        cluster_clock_step(broker, broker->manager->node_list.nodes);
    }
    if (service_has_feature(broker, FEATURE_LEVEL_COMPRESSED_WAL)) {
        shard_allow_new_formats(broker->shard);
    }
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
    if (broker->manager) {
        broker->needs_poll |= manager_step(broker->manager);
        producer_ids_step(broker->manager);
    }
    io_turn_end_phase("updating the cluster metadata");
    leadership_step(broker);
    reassignment_step(broker);
    heartbeats_step(broker);
    node_heartbeat_step(broker);
    shard_replicas_step(broker->shard); /* Replicate what this event loop iteration has appended. */
    rpc_flush(broker);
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
    if (broker->backlog.is_behind || !list_is_empty(&broker->tasks.ready) ||
        broker->bundles.count > 0 || broker->heartbeats.is_urgent) {
        return broker->now_ns;
    }
    bool has_waiting = hosted_has_work(broker) || broker->needs_poll || broker->replicas.first;
    uint64_t poll_ns = has_waiting ? broker->now_ns + BROKER_POLL_NS : UINT64_MAX;
    poll_ns = MIN(poll_ns, routing_ns);
    poll_ns = MIN(poll_ns, broker->calls.sweep_ns);
    poll_ns = MIN(poll_ns, timer_heap_next_ns(&broker->timers));
    poll_ns = MIN(poll_ns, broker->outbox_ns);
    return MIN(poll_ns, broker->heartbeats.due_ns);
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
                       "raise limits.memory and restart the node");
    }
    if (broker->manager) {
        TRY(bootstrap_check_alone(broker, reterr));
    }
    TRY(heartbeat_check_reverted(broker, reterr));
    TRY(health_check_state(broker, reterr));
    return shard_health(broker->shard, reterr);
}

/* -- Open and close -- */

static const struct broker_upcalls upcalls = {.receive_msg = broker_on_shard_msg,
                                              .forget_metadata_log = manager_forget_log,
                                              .controller_state = manager_controller_state};

static void report_wal_damage(struct broker_shard *broker, const struct shard_report *report)
{
    if (report->damage[0] != '\0') {
        broker_log_warning(broker, "wal_repaired",
                           "%s; recovery has continued past the damage, and %" PRIu32
                           " logs without another replica have lost records. Check the disk",
                           report->damage, report->logs_with_loss);
    }
    if (report->may_lack_node_state) {
        broker_log_error(broker, "wal_lost",
                         "%s; the last offset commits and transactions before the crash may be "
                         "lost, so transactional producers are fenced and must restart",
                         report->damage);
        health_warn(broker, "wal_lost", report->damage, broker->now_ns + WAL_LOST_WARNING_NS);
    }
}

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
    /* The storage engine must not remove a deleted log on its own timer. The log stays until the
     * cluster metadata says that its topic can no longer be restored; see replica_manager.h. */
    shard.delete_grace_ns = GRACE_NEVER_NS;
    struct broker_shard *broker = io_alloc(io, sizeof *broker, alignof(struct broker_shard));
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
    shard.wal_spare_bytes = broker->node->disk->wal_spare_bytes;
    broker->now_ns = io_now_mono_ns(io);
    broker->prng = prng_of(options->seed, 0);
    broker->tracing.options = options->tracing;
    broker->tracing.prng = prng_of(options->seed, 1);
    broker->scratch = io_alloc_scratch(io, BROKER_SCRATCH_BYTES);
    broker->rows = io_alloc_scratch(io, BROKER_ROWS_BYTES);
    budget_set_shards(io, shard.dir->shards);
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
    if (err == PYR_OK) {
        report_wal_damage(broker, ret_report);
    }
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
        broker->shutdown.listed_until_ns = io_now_mono_ns(broker->io) + STAY_LISTED_NS;
        broker->shutdown.serving_until_ns = broker->shutdown.listed_until_ns + ANNOUNCE_NS;
    }
}

void broker_stop(struct broker_shard *broker)
{
    ASSERT(!broker->is_stopping);

    broker->is_stopping = true;
    broker->shutdown.since_ns = broker->now_ns;
    replica_manager_stop(broker);
}

bool broker_is_serving(const struct broker_shard *broker)
{
    return !broker->is_halted && (!broker->manager || broker->hosted_count > 0);
}

bool broker_is_unlisted(const struct broker_shard *broker)
{
    return leaders_announces_stop(broker);
}

bool broker_is_stopped(const struct broker_shard *broker)
{
    return broker->is_stopping && broker->hosted_count == 0 &&
           broker->now_ns >= broker->shutdown.serving_until_ns;
}

void broker_halt(struct broker_shard *broker)
{
    broker->is_stopping = true;
    broker->is_halted = true;
    rpc_flush(broker);
    leader_changes_flush(broker);
    backlog_close(broker);
    list_offsets_halt(broker);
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
    handshake_close(broker);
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
    rpc_close(broker);
    io_free(broker->io, broker->peers);
    io_free(broker->io, broker->scratch);
    io_free(broker->io, broker->rows);
    io_free(broker->io, broker->compress_workspace.data);
    io_free(broker->io, broker->leadership.balance);
    io_free(broker->io, broker->query_log);
    io_free(broker->io, broker);
}
