/* SPDX-License-Identifier: Apache-2.0 */
#include "coordinator/host.h"

#include <string.h>

#include "base/checksum.h"

/* Maximum bytes of the log applied per step. That is a few thousand committed consumer offsets, and
 * takes 1 to 2 ms. */
#define READ_BYTES_MAX ((size_t)128 << 10)

/* How long a request may wait for a group's or a transaction's coordinator to process it. */
#define COORDINATOR_RESPONSE_NS UINT64_C(5000000000)

/* -- Memory -- */

struct reservation {
    struct list_node link;
    int64_t end; /* Of the record that needs the memory. */
    uint64_t account;
    enum memory_use use;
    size_t bytes;
};

void coordinator_host_reserve(struct coordinator_host *host,
                              uint64_t account,
                              enum memory_use use,
                              size_t bytes)
{
    struct io *io = host->hosted->broker->io;
    struct reservation *reservation =
        bytes > 0 ? io_alloc(io, sizeof *reservation, alignof(struct reservation)) : nullptr;

    /* Skipping the reservation is safe: a node that cannot allocate one refuses all new state. */
    if (!reservation) {
        return;
    }
    *reservation = (struct reservation){.end = replica_status(host->hosted->replica).end,
                                        .account = account,
                                        .use = use,
                                        .bytes = bytes};
    list_push_back(&host->reservations, &reservation->link);
    budget_charge(io, account, use, (int64_t)bytes);
}

/* Release the reservations for the records before @end. */
static void release_reservations(struct coordinator_host *host, int64_t end)
{
    struct io *io = host->hosted->broker->io;

    LIST_FOREACH (link, &host->reservations) {
        struct reservation *reservation = container_of(link, struct reservation, link);
        if (reservation->end > end) {
            return;
        }
        budget_charge(io, reservation->account, reservation->use, -(int64_t)reservation->bytes);
        list_remove(link);
        io_free(io, reservation);
    }
}

void coordinator_explain_refusal(struct op *op, const char *subject)
{
    const struct session *session = op->session;
    const struct account_name name = account_name_of(session_account_name(session));
    struct pyr_error error;

    if (session->is_internal) { /* The node acts for an owner whose name it does not know. */
        return;
    }
    err_fill(&error, PYR_ERR_BUSY,
             "no memory for more %s: %s has used up its share; delete what it no longer "
             "needs (see 'pyralog user state'), or raise limits.memory",
             subject, account_describe(op->account, name.text).text);
    op_set_message(op, error.message);
}

static void stop_coordinating(struct coordinator_host *host,
                              enum status status,
                              const char *message)
{
    host->state = COORDINATOR_FOLLOWING;
    host->epoch = 0;
    release_reservations(host, INT64_MAX);
    host->kind->resign(host, status, message);
}

/* -- Applying the log -- */

static void reset_state(void *ctx, int64_t offset)
{
    struct coordinator_host *host = ctx;

    stop_coordinating(host, STATUS_NOT_LEADER, host->kind->not_ready);
    host->kind->reset(host, offset);
}

static void apply_batches(void *ctx, struct bytes batches)
{
    struct coordinator_host *host = ctx;
    struct broker_shard *broker = host->hosted->broker;
    bool is_cached = host->applier.internal_count < 0;
    struct pyr_error error;

    if (host->has_failed) { /* An earlier read of this step has failed. */
        return;
    }
    if (is_cached && host->applied_turn == broker->turns && backlog_slice_is_over(broker)) {
        hosted_wake(host->hosted);
        return;
    }
    host->applied_turn = broker->turns;
    enum pyr_err err = host->kind->apply(host, batches, &error);
    release_reservations(host, host->kind->end(host));
    if (err == PYR_ERR_NO_MEMORY) { /* The state is incomplete, so build it again after a pause. */
        health_on_no_memory(broker);
        reset_state(host, 0);
        host->applier.cursor = (struct cache_cursor){0};
        applier_fail(&host->applier, &error);
    } else if (err != PYR_OK) {
        host->has_failed = true;
        broker_log_error(broker, host->kind->error_event, "%s", error.message);
        health_on_failure(broker, host->kind->error_event, CAUSE_UNKNOWN, error.message);
    }
}

static int64_t applied_end(void *ctx)
{
    const struct coordinator_host *host = ctx;

    return host->kind->end(host);
}

/* -- Opening and closing -- */

enum pyr_err coordinator_host_open(struct coordinator_host *host,
                                   const struct coordinator_kind *kind,
                                   struct hosted_partition *hosted,
                                   struct pyr_error *reterr)
{
    ASSERT(host->state == COORDINATOR_FOLLOWING && !host->kind);

    host->kind = kind;
    host->hosted = hosted;
    host->applier = (struct applier){.hosted = hosted,
                                     .error_event = kind->error_event,
                                     .bytes_max = READ_BYTES_MAX,
                                     .ctx = host,
                                     .end = applied_end,
                                     .apply = apply_batches,
                                     .reset = reset_state};
    return kind->open(host, reterr);
}

/* Stop coordinating, and fail all pending requests. */
static void fail_requests(struct coordinator_host *host, enum status status, const char *message)
{
    struct broker_shard *broker = host->hosted->broker;

    stop_coordinating(host, status, message);
    queue_fail_all(broker, &host->queued, status, message, (struct node_id){0});
    queue_fail_all(broker, &host->committing, STATUS_TIMEOUT,
                   "the replica was closed; the write may still commit", (struct node_id){0});
}

void coordinator_host_stop(struct coordinator_host *host)
{
    fail_requests(host, STATUS_NOT_LEADER, "the replica is closed");
}

void coordinator_host_close(struct coordinator_host *host)
{
    ASSERT(host->state == COORDINATOR_FOLLOWING);
    ASSERT(!host->queued.first && !host->committing.first);

    host->kind->close(host);
}

/* -- Leadership -- */

/* Return whether everything committed before @since_ns has been applied. */
static bool is_caught_up(const struct coordinator_host *host, uint64_t since_ns)
{
    struct replica *replica = host->hosted->replica;

    bool is_new = replica_lease_holds(replica) || replica_barrier_holds(replica, since_ns);
    return is_new && host->kind->end(host) >= replica_status(replica).committed;
}

/* Start or stop the coordinator as leadership changes. */
static void poll_leadership(struct coordinator_host *host)
{
    struct hosted_partition *hosted = host->hosted;
    int32_t epoch = 0;
    bool is_leading = replica_leads(hosted->replica, &epoch);
    ASSERT(!is_leading || epoch > 0);

    if (host->state != COORDINATOR_FOLLOWING && (!is_leading || epoch != host->epoch)) {
        stop_coordinating(host, STATUS_NOT_LEADER, host->kind->not_leader);
    }
    if (!is_leading) {
        queue_fail_all(hosted->broker, &host->queued, STATUS_NOT_LEADER, host->kind->not_leader,
                       hosted_leader(hosted));
        return;
    }
    if (host->state == COORDINATOR_FOLLOWING) {
        host->state = COORDINATOR_CATCHING_UP;
        host->epoch = epoch;
        host->since_ns = hosted->broker->now_ns;
    }
    if (host->state == COORDINATOR_CATCHING_UP && is_caught_up(host, host->since_ns)) {
        host->state = COORDINATOR_LOADING;
    }
    if (host->state == COORDINATOR_LOADING && host->kind->load(host)) {
        host->state = COORDINATOR_SERVING;
    }
    ASSERT(host->epoch == epoch); /* CRD-1 */
}

/* -- Requests -- */

void coordinator_host_enqueue(struct hosted_partition *hosted,
                              struct coordinator_host *host,
                              const struct coordinator_kind *kind,
                              struct op *op)
{
    struct pyr_error error;

    if (!host) {
        err_fill(&error, PYR_ERR_INVALID, "log '%s' does not store %s", hosted->name,
                 kind->subject);
        op_fail(hosted->broker, op, &error, (struct node_id){0});
        return;
    }
    ASSERT(host->kind == kind && host->hosted == hosted);
    op->deadline_ns = op->since_ns + COORDINATOR_RESPONSE_NS;
    queue_push(&host->queued, op);
    hosted_wake(hosted);
}

static void process_queued(struct coordinator_host *host)
{
    struct broker_shard *broker = host->hosted->broker;
    struct op_queue queue = host->queued;
    bool is_ready = coordinator_host_is_serving(host);
    int64_t committed = queue.first ? replica_status(host->hosted->replica).committed : 0;
    host->queued = (struct op_queue){0};

    while (queue.first) {
        struct op *op = queue_pop(&queue);
        is_ready = is_ready && is_caught_up(host, op->since_ns);
        ASSERT(!is_ready || host->kind->end(host) >= committed); /* CRD-2 */
        if (is_ready && host->kind->process(host, op)) {
            is_ready = !backlog_slice_is_over(broker);
        } else if (op->deadline_ns > broker->now_ns) {
            queue_push(&host->queued, op);
        } else {
            op_fail_as(broker, op, STATUS_BUSY, host->kind->not_ready);
        }
    }
}

static void respond_to_committed(struct coordinator_host *host)
{
    struct hosted_partition *hosted = host->hosted;

    while (host->committing.first) {
        struct op *op = host->committing.first;
        enum replica_commit_status fate = host->kind->commit_status(host, op);
        if (fate == COMMIT_STATUS_PENDING &&
            hosted_deadline_ns(hosted, op) > hosted->broker->now_ns) {
            return;
        }
        (void)queue_pop(&host->committing);
        if (fate == COMMIT_STATUS_COMMITTED) {
            host->kind->respond(host, op);
            continue;
        }
        op->leader = hosted_leader(hosted);
        if (fate == COMMIT_STATUS_LOST) {
            op_fail_as(hosted->broker, op, STATUS_NOT_LEADER, host->kind->not_leader);
        } else {
            op_fail_as(hosted->broker, op, STATUS_TIMEOUT,
                       "timed out waiting for the commit; the write may still succeed");
        }
    }
}

/* Build the state again if the log may have dropped the markers of its open transactions. The next
 * marker of their producers would otherwise commit them. */
static void forget_lost_markers(struct coordinator_host *host)
{
    uint64_t generation = replica_loss_generation(host->hosted->replica);

    if (host->kind->has_markers && host->loss_generation != generation &&
        !host->applier.is_reading) {
        host->loss_generation = generation;
        host->applier.cursor = (struct cache_cursor){0};
        reset_state(host, 0);
    }
}

bool coordinator_host_poll(struct coordinator_host *host)
{
    if (!host->has_failed) {
        forget_lost_markers(host);
        applier_step(&host->applier);
    }
    if (host->has_failed) {
        struct pyr_error error;
        err_fill(&error, PYR_ERR_FAILED, "cannot read the %s stored on this node",
                 host->kind->subject);
        fail_requests(host, status_of(error.code), error.message);
        return false;
    }
    poll_leadership(host);
    if (coordinator_host_is_serving(host)) {
        host->kind->begin_step(host);
    }
    process_queued(host);
    bool has_work = host->state != COORDINATOR_FOLLOWING;
    if (coordinator_host_is_serving(host)) {
        has_work = host->kind->end_step && host->kind->end_step(host);
    }
    respond_to_committed(host);
    if (has_work || host->queued.first) {
        hosted_wake(host->hosted);
    }
    return host->committing.first != nullptr;
}
