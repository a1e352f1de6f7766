/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/tracing.h"

#include "base/time_units.h"
#include "node/internal.h"

void tracing_enter(struct broker_shard *broker, struct op *op, enum trace_stage stage)
{
    broker->now_ns = io_now_mono_ns(broker->io);
    trace_enter(&op->timer, stage, broker->now_ns);
}

bool tracing_find_parent(void *ctx, const struct record_view *record)
{
    struct op *op = ctx;
    struct record_header header;
    struct trace_context found;

    bool has_parent = record_header_find(record, bytes_of_text("traceparent"), &header) &&
                      trace_parse_parent(header.value, &found);
    /* A batch can belong to only one distributed trace, although each of its records may name a
     * different one. Prefer the first record whose trace is marked as sampled, and otherwise take
     * the first record that has a trace. */
    if (has_parent && (found.is_requested || op->trace.parent_id == 0)) {
        op->trace = found;
    }
    return !op->trace.is_requested;
}

/* -- Replicas -- */

void tracing_on_append(struct hosted_partition *hosted, struct produce_op *produce)
{
    const struct quorum_set *set = replica_status(hosted->replica).voters;

    tracing_enter(hosted->broker, &produce->op, TRACE_COMMIT);
    produce->appended_ns = hosted->broker->now_ns;
    for (int32_t index = 0; produce->response.result == REPLICA_APPENDED &&
                            index < set->member_count && index < REPLICATION_FACTOR_MAX;
         index++) {
        produce->replicas[produce->replica_count++].node = (uint16_t)set->members[index].node.value;
    }
}

static uint32_t capped_us(uint64_t ns, uint32_t us_max)
{
    return ns / NS_PER_US < us_max ? (uint32_t)(ns / NS_PER_US) : us_max;
}

/* Record in the trace that @replica has acknowledged a write that was appended at @since_ns. The
 * durations in @sync are those of the oldest write that the fsync covered, so they are capped at
 * this write's total time. */
static void set_acked(struct trace_replica *replica, uint64_t since_ns, struct partition_sync sync)
{
    replica->has_acked = true;
    replica->ack_us = capped_us(sync.end_ns > since_ns ? sync.end_ns - since_ns : 0, UINT32_MAX);
    replica->fsync_us = capped_us(sync.fsync_ns, replica->ack_us);
    replica->wal_write_us = capped_us(sync.wal_write_ns, replica->ack_us - replica->fsync_us);
}

static struct trace_replica *find_replica(struct produce_op *produce, struct node_id node)
{
    for (uint32_t index = 0; index < produce->replica_count; index++) {
        if (produce->replicas[index].node == node.value) {
            return &produce->replicas[index];
        }
    }
    return nullptr;
}

void tracing_on_ack(struct hosted_partition *hosted,
                    struct node_id node,
                    int64_t offset_end,
                    struct partition_sync sync)
{
    struct tracing *tracing = &hosted->broker->tracing;

    /* Walk the uncommitted writes from the oldest, and stop at the first one that this
     * acknowledgement does not cover. That visits only a few writes, although thousands may be
     * queued behind them. */
    for (struct op *op = hosted->writes.awaiting_commit.first; op; op = op->next) {
        struct produce_op *produce = (struct produce_op *)op;
        struct trace_replica *replica = find_replica(produce, node);
        if (replica && produce->response.proposal.offset_end > offset_end) {
            break;
        }
        if (replica && !replica->has_acked) {
            set_acked(replica, produce->appended_ns, sync);
        }
    }
    for (size_t index = 0; index < LATE_ACKS_MAX && index < tracing->late_count; index++) {
        struct late_ack *late = &tracing->late[index];
        if (node_id_equal(late->node, node) && late->offset_end <= offset_end &&
            log_id_equal(&late->log, &hosted->id)) {
            struct trace trace = {.context = late->context,
                                  .appended_ns = late->appended_ns,
                                  .followers = {{.node = (uint16_t)node.value}},
                                  .follower_count = 1};
            set_acked(&trace.followers[0], late->appended_ns, sync);
            tracing->options.record(tracing->options.ctx, &trace);
            late->node.value = 0;
        }
    }
}

/* In the trace of @produce, split the wait for its commit into the leader's WAL write, the leader's
 * fsync, and replication. */
static void split_commit_wait(const struct broker_shard *broker, struct produce_op *produce)
{
    const struct trace_replica *own = find_replica(produce, broker->node->self.node);
    struct trace_timer *timer = &produce->op.timer;
    uint64_t start_ns = produce->appended_ns;
    uint32_t last_us = 0;

    for (uint32_t index = 0; index < produce->replica_count; index++) {
        uint32_t ack_us = produce->replicas[index].ack_us;
        last_us = MAX(ack_us, last_us);
    }
    timer->stage = produce->op.status == STATUS_OK ? TRACE_REPLICATION : TRACE_FSYNC;
    if (own && own->has_acked) {
        timer->stage = TRACE_WAL_WRITE;
        trace_enter(timer, TRACE_FSYNC,
                    start_ns + ((own->ack_us - own->fsync_us) * (uint64_t)NS_PER_US));
        trace_enter(timer, TRACE_REPLICATION, start_ns + (own->ack_us * (uint64_t)NS_PER_US));
    }
    if (produce->op.status == STATUS_OK) {
        /* Only a successful write advances to the trace's commit stage. A failed one was still
         * waiting for a replica, so its remaining time counts toward the stage that it was in. */
        trace_enter(timer, TRACE_COMMIT, start_ns + (last_us * (uint64_t)NS_PER_US));
    }
}

/* Remember the followers that the sampled @produce did not wait for, to add their spans later. */
static void await_late_acks(struct broker_shard *broker, const struct produce_op *produce)
{
    struct tracing *tracing = &broker->tracing;

    for (uint32_t index = 0; index < produce->replica_count; index++) {
        struct node_id node = {produce->replicas[index].node};
        if (!produce->replicas[index].has_acked && !node_id_equal(node, broker->node->self.node)) {
            tracing->late[tracing->late_count++ % LATE_ACKS_MAX] =
                (struct late_ack){node, produce->op.log, produce->response.proposal.offset_end,
                                  produce->appended_ns, produce->op.trace};
        }
    }
}

/* -- Sampling and reporting -- */

static bool is_slow(const struct tracing *tracing, const struct op *op)
{
    return tracing->options.slow_ns > 0 &&
           trace_duration_ns(&op->timer) >= tracing->options.slow_ns;
}

/* Return whether to export the trace of @op. A limited number of traces is exported per second, and
 * half of that number is reserved for slow requests. Clients that ask for every request to be
 * traced thus cannot crowd out the slow ones. */
static bool take_sample(struct tracing *tracing, const struct op *op, uint64_t now_ns)
{
    const struct broker_tracing *options = &tracing->options;

    if (now_ns >= tracing->second_end_ns) {
        tracing->second_end_ns = now_ns + NS_PER_S;
        tracing->sample_count = 0;
    }
    bool is_wanted =
        op->trace.parent_id != 0
            ? op->trace.is_requested
            : options->sample_one_in > 0 && prng_chance(&tracing->prng, 1, options->sample_one_in);
    bool is_taken = is_slow(tracing, op)
                        ? tracing->sample_count < options->traces_per_s
                        : is_wanted && 2 * tracing->sample_count < options->traces_per_s;
    if (is_taken) {
        tracing->sample_count++;
    }
    return is_taken;
}

void tracing_on_complete(struct broker_shard *broker, struct op *op)
{
    struct tracing *tracing = &broker->tracing;
    struct produce_op *produce = op_has_records(op) ? (struct produce_op *)op : nullptr;

    if (op_is_empty_watch(op)) {
        return;
    }
    if (produce && produce->replica_count > 0) {
        split_commit_wait(broker, produce);
    }
    tracing_enter(broker, op, TRACE_RESPONSE);
    if (tracing->options.traces_per_s == 0 || !take_sample(tracing, op, broker->now_ns)) {
        return;
    }
    if (op->trace.parent_id == 0) {
        op->trace.trace_id[0] = prng_next(&tracing->prng) | 1;
        op->trace.trace_id[1] = prng_next(&tracing->prng);
    }
    /* The ids of the child spans count up from this one. None may be 0, so leave space for them. */
    op->trace.span_id = (prng_next(&tracing->prng) >> 1) + 1;
    if (produce) {
        await_late_acks(broker, produce);
    }
}

void tracing_set_partition(struct broker_shard *broker,
                           const struct log_id *log,
                           struct trace *trace)
{
    int32_t number = 0;
    const struct topic_id id = cluster_log_topic(log, &number);
    const struct view_topic *topic = view_topic_by_id(service_metadata(broker), &id);

    if (topic) {
        (void)snprintf(trace->partition, sizeof trace->partition, "%s-%d", topic->topic.name,
                       number);
    }
}

static void report(struct broker_shard *broker, struct op *op)
{
    const struct op_handler *handler = op_handler_of(broker, op);
    const struct produce_op *produce = (const struct produce_op *)op;
    struct trace trace = {.operation = op_rules_of(op)->name,
                          .error = status_error(op->status) ? status_text(op->status) : nullptr,
                          .timer = op->timer,
                          .context = op->trace};

    tracing_set_partition(broker, &op->log, &trace);
    string_copy(bytes_of_text(op->session->address), trace.client, sizeof trace.client);
    if (op_is_fetch(op)) {
        trace.bytes = ((const struct fetch_op *)op)->bytes;
    } else if (handler->query_result) {
        const struct query_result result = handler->query_result(op);
        trace.bytes = result.bytes;
        string_copy(result.label, trace.label, sizeof trace.label);
    } else if (op_has_records(op)) {
        trace.bytes = produce->batch.count;
        trace.appended_ns = produce->appended_ns;
    }
    for (uint32_t index = 0; op_has_records(op) && index < produce->replica_count; index++) {
        if (produce->replicas[index].node != broker->node->self.node.value) {
            trace.followers[trace.follower_count++] = produce->replicas[index];
        }
    }
    broker->tracing.options.record(broker->tracing.options.ctx, &trace);
}

void tracing_on_release(struct op *op)
{
    if (op->timer.stage != TRACE_RESPONSE) {
        return; /* The operation was never submitted, or has been released before. */
    }
    trace_enter(&op->timer, TRACE_WAIT, io_now_mono_ns(op->origin->io));
    if (op->trace.span_id != 0 || is_slow(&op->origin->tracing, op)) {
        report(op->origin, op);
    }
}
