/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/hosted_partition.h"

#include <string.h>

#include "base/endian.h"
#include "node/data/fetch.h"
#include "node/data/produce.h"
#include "node/data/validator.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"
#include "node/replica/reassignment.h"
#include "node/replica/rpc.h"

/* Return the hash bucket of @id. Ids are random except for the last four bytes, which hold the
 * partition number. */
static uint32_t bucket_of(const struct log_id *id)
{
    uint32_t random = get_be32(id->value);
    uint32_t number = get_be32(id->value + LOG_ID_BYTES - sizeof number);
    return (random + number) % HOSTED_BUCKETS; /* A topic's partitions get distinct buckets. */
}

struct hosted_partition *hosted_find(const struct broker_shard *broker, const struct log_id *id)
{
    struct hosted_partition *hosted = broker->hosted_partitions[bucket_of(id)];
    while (hosted && !log_id_equal(&hosted->id, id)) {
        hosted = hosted->next;
    }
    return hosted;
}

void hosted_wake(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    if (!hosted->is_active) {
        hosted->is_active = true;
        hosted->active_next = broker->active;
        hosted->active_link = &broker->active;
        if (broker->active) {
            broker->active->active_link = &hosted->active_next;
        }
        broker->active = hosted;
    }
}

static void on_hosted_timer(struct timer *timer)
{
    hosted_wake(container_of(timer, struct hosted_partition, timer));
}

void hosted_wake_at(struct hosted_partition *hosted, uint64_t due_ns)
{
    if (due_ns > UINT64_MAX - BROKER_POLL_NS) {
        return;
    }
    /* Round up, so that many partitions share one wake-up of the shard. */
    uint64_t wake_ns = ((due_ns / BROKER_POLL_NS) + 1) * BROKER_POLL_NS;
    if (!hosted->timer.is_set || hosted->timer.due_ns > wake_ns) {
        hosted->timer.fire = on_hosted_timer;
        timer_set(&hosted->broker->timers, &hosted->timer, wake_ns);
    }
}

void hosted_poll_active(struct broker_shard *broker, bool (*poll)(struct hosted_partition *hosted))
{
    struct hosted_partition *hosted = broker->active;
    broker->active = NULL;
    while (hosted) {
        struct hosted_partition *next = hosted->active_next;
        hosted->is_active = false;
        if (poll(hosted)) {
            hosted_wake(hosted);
        }
        hosted = next;
    }
}

void hosted_add(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct hosted_partition **chain = &broker->hosted_partitions[bucket_of(&hosted->id)];
    hosted->next = *chain;
    *chain = hosted;
    hosted->all_next = broker->all;
    if (broker->all) {
        broker->all->all_prev = hosted;
    }
    broker->all = hosted;
    broker->hosted_count++;
}

static void deactivate_partition(struct hosted_partition *hosted)
{
    if (!hosted->is_active) {
        return;
    }
    ASSERT(*hosted->active_link == hosted);
    *hosted->active_link = hosted->active_next;
    if (hosted->active_next) {
        hosted->active_next->active_link = hosted->active_link;
    }
    hosted->is_active = false;
}

void hosted_remove(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    ASSERT(hosted->pin_count == 0);

    deactivate_partition(hosted);
    timer_cancel(&broker->timers, &hosted->timer);
    struct hosted_partition **place = &broker->hosted_partitions[bucket_of(&hosted->id)];
    while (*place != hosted) {
        place = &(*place)->next;
    }
    *place = hosted->next;
    struct hosted_partition **link = hosted->all_prev ? &hosted->all_prev->all_next : &broker->all;
    *link = hosted->all_next;
    if (hosted->all_next) {
        hosted->all_next->all_prev = hosted->all_prev;
    }
    broker->hosted_count--;
}

void hosted_pin(struct hosted_partition *hosted)
{
    hosted->pin_count++;
}

void hosted_unpin(struct hosted_partition *hosted)
{
    ASSERT(hosted->pin_count > 0);

    hosted->pin_count--;
}

/* -- Hosted partitions -- */

int32_t hosted_write_quorum(const struct hosted_partition *hosted)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;
    return set->halves[set->half_count - 1].write_quorum;
}

static void report_elections(struct hosted_partition *hosted)
{
    struct stats_counters *numbers = hosted->broker->counters;
    enum consensus_role role = replica_status(hosted->replica).role;

    if (numbers && role != hosted->role) {
        numbers->elections_started += role == CONSENSUS_CANDIDATE;
        numbers->elections_won += role == CONSENSUS_LEADER;
    }
    if ((role == CONSENSUS_LEADER) != (hosted->role == CONSENSUS_LEADER)) {
        leader_changes_add(hosted);
    }
    hosted->role = role;
}

static void report_repairs(struct hosted_partition *hosted)
{
    const struct replica_counts *counts = replica_counts(hosted->replica);
    const char *name = hosted->name;
    ASSERT(counts->repairs >= hosted->repairs);

    if (counts->repairs > hosted->repairs || counts->installs > hosted->installs) {
        health_on_job(hosted->broker, &hosted->id, ACTIVITY_REPAIR, NULL);
    }
    if (counts->repairs > hosted->repairs) {
        if (hosted->broker->counters) {
            hosted->broker->counters->repairs += counts->repairs - hosted->repairs;
        }
        hosted->repairs = counts->repairs;
        broker_log_warning(hosted->broker, "log_repaired",
                           "log '%s': corrupt data on this disk was repaired from an intact copy; "
                           "replace the disk if this happens again",
                           name);
    }
    if (counts->installs > hosted->installs) {
        hosted->installs = counts->installs;
        broker_log(hosted->broker, "segments_installed",
                   "log '%s': copied whole segments from other replicas, because the records that "
                   "this replica lacked have been compacted, or could not be repaired in place",
                   name);
    }
    if (counts->repairs_failed > hosted->failed_repairs) {
        hosted->failed_repairs = counts->repairs_failed;
        health_on_job(hosted->broker, &hosted->id, ACTIVITY_REPAIR,
                      "the log has corrupt or unreadable data on this disk; no reachable replica "
                      "has an intact copy, or the disk did not store it");
        broker_log_error(
            hosted->broker, "log_damaged",
            "log '%s': cannot repair corrupt data on this disk: no reachable replica has "
            "an intact copy, or the disk did not store the repaired data; retrying. "
            "If this is the only replica, restore a backup or use pyralog topic trim",
            name);
    }
}

/* Log when a replica starts or finishes recovering unsynced writes. */
static void report_recovery(struct hosted_partition *hosted)
{
    bool is_recovering = replica_elections(hosted->replica).is_recovering;
    const char *name = hosted->name;

    if (is_recovering && !hosted->is_recovering) {
        broker_log(hosted->broker, "replica_recovering",
                   "log '%s' may have lost acknowledged, unsynced writes in an unclean shutdown; "
                   "it will not vote until it has caught up",
                   name);
    } else if (!is_recovering && hosted->is_recovering) {
        broker_log(hosted->broker, "replica_recovered",
                   "this replica of log '%s' may vote in elections again: it has caught up with "
                   "the other replicas on the records written before it crashed",
                   name);
    }
    hosted->is_recovering = is_recovering;
}

bool hosted_is_of_topic(const struct hosted_partition *hosted, const char *topic)
{
    const char *dash = strrchr(hosted->name, '-'); /* The name is "<topic>-<partition>". */

    return dash &&
           bytes_equal((struct bytes){(const uint8_t *)hosted->name, (size_t)(dash - hosted->name)},
                       bytes_of_text(topic));
}

bool hosted_is_metadata(const struct hosted_partition *hosted)
{
    return hosted->is_metadata;
}

/* Handle a change of role, epoch or high watermark (replica_options.changed). */
static void on_replica_changed(void *ctx)
{
    struct pyr_error error;
    struct hosted_partition *hosted = ctx;

    if (!hosted->replica) { /* The replica is being opened. */
        return;
    }
    if (!hosted->has_failed && replica_health(hosted->replica, &error) != PYR_OK) {
        hosted->has_failed = true;
        broker_log_failure(hosted->broker, "replica_failed", "%s", error.message);
        if (hosted_is_metadata(hosted) &&
            replica_status(hosted->replica).role == CONSENSUS_STOPPED) {
            hosted->broker->node->identity->is_metadata_stale = true; /* NOD-6 */
        }
    }
    report_repairs(hosted);
    report_recovery(hosted);
    report_elections(hosted);
    heartbeats_update(hosted);
    hosted_wake(hosted);
}

static void register_partition(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;

    hosted_add(hosted);
    if (partition_protect_metadata(hosted->partition)) {
        if (broker->counters) {
            broker->counters->repairs++;
        }
        broker_log_warning(broker, "log_repaired",
                           "log '%s': partition.metadata was damaged, and was restored from the "
                           "checkpoint; replace the disk if this happens again",
                           hosted->name);
    }
    /* In a cluster of one node, the partition cannot have moved elsewhere, so the replica need not
     * wait for current metadata (NOD-7). That stays true if a node is added afterward. */
    hosted->is_confirmed = broker->node->identity->node_count == 1;
    heartbeats_update(hosted);
    hosted_wake(hosted);
}

bool hosted_is_unconfirmed(const struct hosted_partition *hosted)
{
    const struct broker_shard *broker = hosted->broker;
    const struct quorum_set *set = replica_status(hosted->replica).voters;

    return !hosted->is_confirmed && set->member_count == 1 &&
           broker->node->identity->node_count > 1 && !hosted_is_metadata(hosted);
}

/* Implements replica_options.can_catch_up. */
static bool can_catch_up(void *ctx, const struct replica_id *member)
{
    const struct hosted_partition *hosted = ctx;

    return !heartbeats_have_stopped(ctx, member) &&
           disk_space_state(hosted->broker, member->node) != DISK_FULL;
}

/* Implements replica_options.other_node with the replicas that the cluster metadata lists. */
static struct node_id other_node(void *ctx, uint64_t turn)
{
    const struct hosted_partition *hosted = ctx;
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(hosted->broker), &hosted->id);
    struct node_id others[VIEW_REPLICAS_MAX] = {{0}};
    uint32_t count = 0;

    for (int32_t index = 0; partition && index < partition->replica_count; index++) {
        if (!node_id_equal(partition->replicas[index], hosted->self.node)) {
            others[count++] = partition->replicas[index];
        }
    }
    return others[count > 0 ? turn % count : 0];
}

static enum pyr_err open_start(struct broker_shard *broker,
                               const char *name,
                               const struct partition_options *options,
                               const struct quorum_config *config,
                               struct hosted_partition **ret_hosted,
                               struct pyr_error *reterr)
{
    ASSERT(options->is_replicated);
    ASSERT(!hosted_find(broker, &options->id)); /* NOD-4 */

    struct replica_options member_options = {
        .config = config,
        .incarnation = broker->node->identity->incarnation,
        .boot_id = broker->node->boot_id,
        .timeout_ns = broker->node->timeout_ns,
        .leader_grace_ns = broker->node->silence_grace_ns,
        .seed = prng_next(&broker->prng),
        .has_peers = broker->node->identity->node_count > 1,
        .send = rpc_send,
        .last_heartbeat_ns = heartbeats_heard_ns,
        .confirmed_ns = heartbeats_confirmed_ns,
        .changed = on_replica_changed,
        .is_watched = heartbeats_are_watched,
        .is_down = heartbeats_have_stopped,
        .can_catch_up = can_catch_up,
        .other_node = other_node,
    };
    struct hosted_partition *hosted =
        io_alloc(broker->io, sizeof *hosted, _Alignof(struct hosted_partition));
    if (!hosted) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening replica of '%s'", name);
    }
    hosted->broker = broker;
    hosted->id = options->id;
    hosted->last_leader = -1;
    hosted->leader_ns = broker->now_ns;
    hosted->key = dir_shard_key(name);
    const char *dash = strrchr(name, '-'); /* The name is "<topic>-<partition>". */
    const struct bytes topic = {(const uint8_t *)name, dash ? (size_t)(dash - name) : 0};
    hosted->is_internal = dash && cluster_topic_is_internal(topic);
    hosted->is_metadata = strcmp(name, METADATA_LOG_NAME) == 0;
    hosted->preferred = config->voters[0].node;
    enum pyr_err err =
        shard_partition_open(broker->shard, name, options, &hosted->partition, reterr);
    if (err != PYR_OK) {
        io_free(broker->io, hosted);
        return err;
    }
    hosted->name = hosted->partition->name;
    hosted->self = (struct replica_id){
        .node = broker->node->self.node,
        .storage = storage_id_for_assignment(&broker->node->self.storage,
                                             hosted->partition->assignment_epoch)}; /* NOD-5 */
    member_options.ctx = hosted;
    member_options.self = hosted->self;
    member_options.has_observers = hosted->is_metadata;
    member_options.is_urgent = hosted->is_internal;
    err = replica_open_start(hosted->partition, &member_options, &hosted->opening, reterr);
    if (err != PYR_OK) {
        hosted_cancel_open(hosted);
        return err;
    }
    *ret_hosted = hosted;
    return PYR_OK;
}

void hosted_cancel_open(struct hosted_partition *hosted)
{
    if (hosted) {
        features_close(hosted);
        replica_close(hosted->opening);
        shard_partition_release(hosted->partition);
        io_free(hosted->broker->io, hosted);
    }
}

enum pyr_err hosted_open(struct broker_shard *broker,
                         const char *name,
                         const struct partition_options *options,
                         const struct quorum_config *config,
                         struct hosted_partition **opening,
                         struct pyr_error *reterr)
{
    if (!*opening) {
        TRY(open_start(broker, name, options, config, opening, reterr));
    }
    struct hosted_partition *hosted = *opening;
    ASSERT(hosted);
    if (!replica_open_poll(hosted->opening)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being read", name);
    }
    enum pyr_err err = replica_open_finish(hosted->opening, reterr);
    if (err == PYR_OK) {
        hosted->replica = hosted->opening;
        err = features_open(hosted, reterr);
    }
    if (err != PYR_OK) {
        hosted_cancel_open(hosted);
        *opening = NULL;
        return err;
    }
    hosted->opening = NULL;
    register_partition(hosted);
    return PYR_OK;
}

enum pyr_err hosted_close(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const struct pyr_error error = {.code = PYR_ERR_NOT_LEADER, .message = "the replica is closed"};
    ASSERT(broker->hosted_count > 0);

    hosted->is_closing = true;
    rpc_drop_deferred(hosted);
    queue_fail_all(broker, &hosted->awaiting_space, STATUS_NOT_LEADER, error.message,
                   (struct node_id){0});
    produce_abandon(hosted);
    features_stop(hosted);
    fetch_drop(hosted, &error);
    queue_fail_all(hosted->broker, &hosted->awaiting_end, STATUS_NOT_LEADER, error.message,
                   (struct node_id){0});
    replica_stop(hosted->replica);
    if (hosted->pin_count > 0 || !replica_is_idle(hosted->replica)) {
        return PYR_ERR_BUSY;
    }
    features_close(hosted);
    validator_release(hosted);
    reassignment_cancel(hosted);
    in_sync_close(hosted);
    replica_close(hosted->replica);
    heartbeat_remove_partition(hosted);
    shard_partition_release(hosted->partition);
    if (hosted->is_metadata) {
        broker->upcalls->forget_metadata_log(broker);
    }
    hosted_remove(hosted);
    io_free(broker->io, hosted->time_minimums);
    io_free(broker->io, hosted);
    return PYR_OK;
}

enum pyr_err hosted_append_if(struct hosted_partition *hosted,
                              struct bytes_mut batch,
                              const struct replica_request *request,
                              struct replica_response *ret_response,
                              struct pyr_error *reterr)
{
    struct replica *replica = hosted->replica;
    struct bytes_mut space;
    ASSERT(batch.count > 0);

    TRY(replica_reserve(replica, batch.count, &space, reterr));
    memcpy(space.data, batch.data, batch.count);
    enum pyr_err err = replica_append_if(replica, (struct bytes){space.data, batch.count}, request,
                                         ret_response, reterr);
    replica_unreserve(replica);
    return err;
}

enum pyr_err hosted_append(struct hosted_partition *hosted,
                           struct bytes_mut batch,
                           int64_t expected_end,
                           struct replica_response *ret_response,
                           struct pyr_error *reterr)
{
    const struct replica_request wanted = {.token = CONDITION_NONE, .expected_end = expected_end};

    TRY(hosted_append_if(hosted, batch, &wanted, ret_response, reterr));
    return ret_response->result == REPLICA_APPENDED
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "append conflicted with a concurrent write; retry");
}

struct node_id hosted_leader(const struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);
    if (status.role == CONSENSUS_LEADER) {
        return hosted->broker->node->self.node;
    }
    return status.leader ? status.leader->node : (struct node_id){0};
}

int32_t hosted_leader_epoch(const struct hosted_partition *hosted)
{
    /* The promised epoch also rises in elections that nobody wins. Report it
     * only while there is a leader, or a client could wait for a leader that never existed. */
    const struct replica_status status = replica_status(hosted->replica);
    return hosted_leader(hosted).value != 0 ? status.epoch : epochs_position(status.epochs).epoch;
}

uint64_t hosted_deadline_ns(const struct hosted_partition *hosted, const struct op *op)
{
    if (hosted_leader(hosted).value != 0) {
        return op->deadline_ns;
    }
    /* Wait half an election timeout, which is long enough for a leadership transfer to finish. */
    uint64_t lost_ns = hosted->last_leader == 0 ? hosted->leader_ns : hosted->broker->now_ns;
    uint64_t since_ns = MAX(lost_ns, op->since_ns);
    uint64_t end_ns = since_ns + hosted->broker->node->timeout_ns / 2;
    return MIN(end_ns, op->deadline_ns);
}

bool hosted_poll(struct hosted_partition *hosted)
{
    tasks_poll_partition(hosted);
    rpc_retry_deferred(hosted);
    bool has_appends = produce_poll(hosted);
    bool has_fetches = fetch_poll(hosted);
    has_fetches |= list_offsets_poll(hosted);
    bool has_work = features_poll(hosted);
    int32_t leader = hosted_leader(hosted).value;
    if (leader != hosted->last_leader) {
        hosted->last_leader = leader;
        hosted->leader_ns = hosted->broker->now_ns;
    }
    bool has_reported = in_sync_report(hosted);
    return has_appends || has_fetches || has_work || hosted->deferred_first || !has_reported;
}

/* -- Segment reads -- */

struct hosted_read {
    /* Must be first: the completion callback casts it to the enclosing struct. */
    struct log_read log;
    struct hosted_partition *hosted;
    hosted_read_fn done;
    struct hosted_read *next; /* In the queue that starts at broker->reads_first. */
    uint8_t empty[BATCH_HEADER_BYTES];
};

/* Compaction has removed all batches from the offset of @read to the end of its segment. Return an
 * empty batch for the last of those offsets instead, so that the reader advances past them. */
static void return_empty_batch(struct hosted_read *read)
{
    struct segment_run *run = &read->log.reader.run;
    const struct batch_header header = {.base_timestamp = -1};
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;

    identity.base_offset = run->offset_next - 1;
    identity.epoch = read->log.view.info.end.epoch;
    builder_init_from(&builder, (struct bytes_mut){read->empty, sizeof read->empty}, &header);
    run->data = (struct bytes){read->empty, builder_seal(&builder, &identity).count};
}

static void hosted_read_done(struct log_read *log)
{
    struct hosted_read *read = (struct hosted_read *)log;
    struct hosted_partition *hosted = read->hosted;
    struct io *io = hosted->broker->io;

    hosted_unpin(hosted);
    if (log->err == PYR_OK && !log->want.is_record_offset && log->reader.run.data.count == 0 &&
        log->reader.run.offset_next > log->want.offset) {
        return_empty_batch(read);
    }
    partition_check_read(hosted->partition, log);
    segment_log_view_release(hosted->partition->segments, &log->view);
    if (log->err == PYR_ERR_NOT_FOUND) {
        log->err = err_recode(&log->error, PYR_ERR_BUSY);
    }
    read->done(hosted, log);
    log_reader_deinit(&log->reader);
    io_free(io, read);
}

/* Start the oldest waiting segment reads, up to SEGMENT_READ_JOBS_MAX at a time. Without that
 * limit, a flood of fetches would allocate one buffer each and delay the segment writes that share
 * the job pool. */
static void start_read_jobs(struct broker_shard *broker)
{
    while (broker->reads_first && broker->read_job_count < SEGMENT_READ_JOBS_MAX) {
        struct hosted_read *read = broker->reads_first;
        broker->reads_first = read->next;
        broker->read_job_count++;
        log_read_start(&read->log, broker->loop);
    }
}

static void read_job_done(struct log_read *log)
{
    struct broker_shard *broker = ((struct hosted_read *)log)->hosted->broker;

    broker->read_count--;
    broker->read_job_count--;
    start_read_jobs(broker);
    hosted_read_done(log);
}

enum pyr_err hosted_read(struct hosted_partition *hosted,
                         const struct log_read *wanted,
                         hosted_read_fn done,
                         struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;
    struct hosted_read *read = io_alloc(broker->io, sizeof *read, _Alignof(struct hosted_read));
    if (!read) {
        struct segment_view view = wanted->view;
        segment_log_view_release(hosted->partition->segments, &view);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading log '%s'", hosted->name);
    }
    *read = (struct hosted_read){.log = *wanted, .hosted = hosted, .done = done};
    read->log.reader.buffer_bytes_min = wanted->want.bytes_max + BLOCK_BYTES;
    read->log.done = read_job_done;
    hosted_pin(hosted);
    if (log_read_try_inline(&read->log)) {
        hosted_read_done(&read->log);
        return PYR_OK;
    }
    broker->read_count++;
    *(broker->reads_first ? &broker->reads_last->next : &broker->reads_first) = read;
    broker->reads_last = read;
    start_read_jobs(broker);
    return PYR_OK;
}
