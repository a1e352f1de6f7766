/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/routing.h"

#include <string.h>

#include "node/service/backlog.h"
#include "node/service/fetch_result.h"
#include "node/service/tracing.h"
#include "node/shard/shard_msg.h"
#include "record/compress.h"

enum {
    /* A `done` callback may complete further operations. One event loop step runs at most this many
     * rounds of callbacks, and leaves the rest to the next step. */
    COMPLETION_ROUNDS_MAX = 4,
    SPARE_OPS_MAX = 4096,
};

/* -- Messages between shards -- */

static void mail_push(struct mail_queue *queue, struct op_mail *mail)
{
    mail->next = nullptr;
    if (queue->first) {
        queue->last->next = mail;
    } else {
        queue->first = mail;
    }
    queue->last = mail;
}

static void mail_send(struct broker_shard *broker,
                      uint32_t shard,
                      struct op_mail *mail,
                      enum op_mail_kind kind)
{
    ASSERT(shard != broker->index);

    mail->kind = kind;
    mail_push(&broker->service.outboxes[shard], mail); /* SVC-2 */
    broker->service.has_mail = true;
}

/* Send the operations and results that are queued for @shard, as one message. Return false if
 * sending failed and must be retried. */
static bool outbox_post(struct broker_shard *broker, uint32_t shard)
{
    struct mail_queue *outbox = &broker->service.outboxes[shard];
    struct shard_msg *msg = io_alloc(broker->io, sizeof *msg, alignof(struct shard_msg));
    if (!msg) {
        return false;
    }
    msg->kind = SHARD_MSG_OPS;
    msg->mail = outbox->first;
    if (!broker->env.post_shard_msg(broker->env.ctx, shard, msg)) {
        shard_msg_free(broker, msg);
        return false;
    }
    *outbox = (struct mail_queue){0};
    return true;
}

static void outboxes_post(struct broker_shard *broker)
{
    struct service *service = &broker->service;
    bool is_blocked = false;

    for (uint32_t shard = 0; service->has_mail && shard < broker->node->dir->shards; shard++) {
        if (service->outboxes[shard].first && !outbox_post(broker, shard)) {
            is_blocked = true;
        }
    }
    service->has_mail = is_blocked;
    service->is_mail_blocked = is_blocked;
}

/* -- On the shard that runs the operation -- */

static void op_begin(struct broker_shard *broker, struct op *op)
{
    op->since_ns = broker->now_ns;
    op->deadline_ns = UINT64_MAX;
    broker->service.running_count++;
    if (!op_is_watch(op)) {
        list_push_back(&broker->service.running, &op->running_link);
    }
}

/* Note that @op, or the request to cancel it, has returned to the shard that serves the client's
 * connection. Once neither is outstanding, queue @op as completed. */
static void op_come_back(struct broker_shard *broker, struct op *op)
{
    ASSERT(op->away_count > 0); /* SVC-1 */

    if (--op->away_count == 0) {
        mail_push(&broker->service.completed, &op->mail);
    }
}

void routing_return(struct broker_shard *broker, struct op *op)
{
    broker->service.running_count--;
    if (!op_is_watch(op)) {
        list_remove(&op->running_link);
    }
    if (op->origin == broker) {
        op_come_back(broker, op);
    } else {
        mail_send(broker, op->origin->index, &op->mail, MAIL_RESULT);
    }
}

static void mail_receive(struct broker_shard *broker, struct op_mail *mail)
{
    switch (mail->kind) {
    case MAIL_OP:
        op_begin(broker, container_of(mail, struct op, mail));
        backlog_admit(broker, container_of(mail, struct op, mail));
        break;
    case MAIL_RESULT:
        op_come_back(broker, container_of(mail, struct op, mail));
        break;
    case MAIL_CANCEL: {
        struct op *op = container_of(mail, struct op, cancellation);
        op_cancel(broker, op);
        mail_send(broker, op->origin->index, mail, MAIL_CANCELED);
        break;
    }
    case MAIL_CANCELED:
        op_come_back(broker, container_of(mail, struct op, cancellation));
        break;
    case MAIL_RELEASE:
        fetch_result_free(broker, container_of(mail, struct fetch_result, mail));
        break;
    }
}

void routing_receive(struct broker_shard *broker, struct op_mail *mail)
{
    broker->now_ns = io_now_mono_ns(broker->io);
    while (mail) {
        struct op_mail *next = mail->next;
        mail_receive(broker, mail);
        mail = next;
    }
}

/* -- On the session's shard -- */

void session_init(struct session *session, struct broker_shard *broker, const char *address)
{
    uint64_t number = ++broker->service.session_count;

    *session =
        (struct session){.broker = broker,
                         .id = (number * broker->node->dir->shards) + broker->index,
                         .address = address,
                         .opened_ns = io_now_mono_ns(broker->io),
                         .is_trusted = !broker->node->access || !broker->node->access->is_enabled};
    list_init(&session->ops);
    session_update_account(session);
}

void session_cancel(struct session *session)
{
    LIST_FOREACH (link, &session->ops) {
        service_cancel(container_of(link, struct op, session_link));
    }
}

void session_end_reads(struct session *session)
{
    LIST_FOREACH (link, &session->ops) {
        struct op *op = container_of(link, struct op, session_link);
        if (op_rules_of(op)->is_read) {
            service_cancel(op);
        }
    }
}

bool session_is_writing(const struct session *session)
{
    LIST_FOREACH (link, &session->ops) {
        if (op_rules_of(container_of(link, struct op, session_link))->is_write) {
            return true;
        }
    }
    return false;
}

static void op_attach(struct broker_shard *broker, struct op *op)
{
    op->origin = broker;
    op->results.io = broker->io;
    op->results.bytes_max = op_results_bytes_max(broker->io);
}

/* Charge extra bytes to the produce quota of @session if the untrusted @batch has an unusually high
 * compression ratio. Otherwise a client could keep a core busy decompressing while it stays within
 * a small quota. */
static void charge_expansion(struct session *session, struct bytes batch)
{
    /* The decompressed size is only an estimate. For a zstd stream that does not declare its size,
     * the estimate is rounded up to a multiple of 128 KiB, so the first 128 KiB are not charged.
     * LZ4 batches are never charged: their estimate is even coarser, but LZ4 decompresses quickly
     * and expands data at most 255 times. */
    enum { RATIO_MAX = 8, FREE_BYTES = 128 << 10 };
    struct batch_header header;
    size_t bytes = 0;
    if (batch_header_read(batch, &header, nullptr) != PYR_OK) {
        return;
    }
    enum batch_codec codec = batch_codec(&header);
    if (codec == BATCH_CODEC_NONE || codec == BATCH_CODEC_LZ4) {
        return;
    }
    enum pyr_err err =
        compress_decoded_bytes_max(codec, batch_records(batch, &header), &bytes, nullptr);
    if (err != PYR_OK || bytes <= FREE_BYTES + RATIO_MAX * batch.count) {
        return;
    }
    session_charge(session, QUOTA_PRODUCE_BYTES, (bytes - FREE_BYTES) / RATIO_MAX - batch.count);
}

/* Check that the client may run @op, and that this node was built with a handler for it. */
static enum status op_admit(const struct broker_shard *broker,
                            const struct op *op,
                            struct pyr_error *reterr)
{
    const struct op_handler *handler = op_handler_of(broker, op);
    enum status status = op_authorize(op, reterr);

    if (status == STATUS_OK && !handler->start && !handler->start_on) {
        return status_of(err_set(reterr, PYR_ERR_UNSUPPORTED,
                                 "this node was built without the operation '%s'",
                                 op_rules_of(op)->name));
    }
    return status;
}

void service_submit(struct session *session, struct op *op)
{
    struct broker_shard *broker = session->broker;
    struct service *service = &broker->service;
    const struct op_rules *rule = op_rules_of(op);
    bool would_wait = rule->is_long_poll && (op->timeout_ms > 0 || op->has_no_timeout);
    ASSERT(!op->session); /* An operation is submitted only once. */

    op_attach(broker, op);
    broker->now_ns = io_now_mono_ns(broker->io);
    if (op->timer.start_ns == 0) {
        op->timer.start_ns = broker->now_ns;
    }
    trace_enter(&op->timer, TRACE_QUEUE, broker->now_ns);
    op->session = session;
    op->account = session_account(session);
    struct pyr_error error;
    enum status verdict = op_admit(broker, op, &error);
    op->shard = rule->needs_shard_0 ? 0 : op->shard_key % broker->node->dir->shards;
    if (verdict != STATUS_OK || op->kind == OP_LOGIN) {
        op->shard = broker->index;
    }
    if (op->kind == OP_PRODUCE) {
        charge_expansion(session, ((const struct produce_op *)op)->batch);
    }
    op->away_count = 1;
    op->is_long_poll = would_wait && (service->long_poll_count < LONG_POLLS_MAX ||
                                      session->long_poll_count < SESSION_POLLS_MIN);
    op->is_canceled = would_wait && !op->is_long_poll;
    if (op->is_long_poll) {
        service->long_poll_count++;
        session->long_poll_count++;
    }
    service->submitted_count++;
    service->pending_count++;
    list_push_back(&session->ops, &op->session_link);
    if (op->shard != broker->index) {
        mail_send(broker, op->shard, &op->mail, MAIL_OP);
        return;
    }
    service->needs_step = true;
    op_begin(broker, op);
    if (verdict == STATUS_OK) {
        backlog_admit(broker, op);
    } else {
        op_fail_as(broker, op, verdict, error.message);
    }
}

void service_adopt(struct op *op)
{
    struct service *service = &op->origin->service;
    ASSERT(op_is_watch(op) && op->away_count == 0);

    ((struct fetch_op *)op)->is_watch = false;
    op->is_long_poll = false;
    service->pending_count++;
    list_push_back(&op->session->ops, &op->session_link);
    mail_push(&service->completed, &op->mail);
}

void service_cancel(struct op *op)
{
    struct broker_shard *broker = op->origin;

    if (op->away_count == 0 || op->was_cancel_called || !op_handler_of(broker, op)->cancel) {
        return;
    }
    op->was_cancel_called = true;
    if (op->shard == broker->index) {
        broker->service.needs_step = true;
        op_cancel(broker, op);
    } else {
        op->away_count++;
        mail_send(broker, op->shard, &op->cancellation, MAIL_CANCEL);
    }
}

/* Return the address of the field in which @op keeps its struct fetch_result, or NULL if its kind
 * of operation has none. */
static struct fetch_result **fetch_memory_of(struct op *op)
{
    if (op_is_fetch(op)) {
        return &((struct fetch_op *)op)->result;
    }
    if (!op->origin || op->is_outgoing) {
        return nullptr;
    }
    const struct op_handler *handler = op_handler_of(op->origin, op);
    return handler->query_result ? handler->query_result(op).charge : nullptr;
}

size_t service_result_bytes(struct op *op)
{
    struct fetch_result **place = fetch_memory_of(op);
    const struct fetch_result *result = place ? *place : nullptr;

    if (!result) {
        return op->results.bytes;
    }
    /* Add op->results only for a fetch. For other reads, result->bytes already includes it. */
    return (op_is_fetch(op) ? op->results.bytes : 0) + result->bytes - result->charged_bytes;
}

void service_release(struct op *op)
{
    struct fetch_result **result = fetch_memory_of(op);
    ASSERT(!list_is_linked(&op->session_link));

    tracing_on_release(op);
    if (result && *result) {
        if (op->shard == op->origin->index) {
            fetch_result_free(op->origin, *result);
        } else {
            mail_send(op->origin, op->shard, &(*result)->mail, MAIL_RELEASE);
        }
        *result = nullptr;
    }
    region_clear(&op->results);
}

bool service_is_overloaded(const struct broker_shard *broker)
{
    return broker->service.pending_count - broker->service.long_poll_count >= REQUESTS_MAX;
}

struct fetch_session_cache *service_fetch_sessions(struct broker_shard *broker)
{
    return &broker->service.fetch_sessions;
}

struct op *service_op_create(struct broker_shard *broker)
{
    struct service *service = &broker->service;
    struct op *op = service->spare_ops;

    if (op) {
        service->spare_ops = op->next;
        service->spare_count--;
    } else {
        op = io_alloc_raw(broker->io, OP_BLOCK_BYTES, alignof(max_align_t));
    }
    if (op) {
        memset(op, 0, OP_BLOCK_BYTES);
        op_attach(broker, op);
    }
    return op;
}

void service_op_destroy(struct op *op)
{
    struct service *service = &op->origin->service;

    service_release(op);
    if (service->spare_count >=
        MIN(SPARE_OPS_MAX, budget_fraction(op->origin->io, FRACTION_SPARE_OPS) / OP_BLOCK_BYTES)) {
        io_free(op->origin->io, op);
        return;
    }
    op->next = service->spare_ops;
    service->spare_ops = op;
    service->spare_count++;
}

/* -- The shard -- */

/* Turn the successful @op into a failure. */
static void overrule(struct op *op, enum status status, const char *message)
{
    op->status = status;
    op_set_message(op, message);
    if (!op->message) {
        op->message = status_text(status);
    }
}

bool op_is_still_allowed(struct op *op)
{
    struct pyr_error error;
    if (op->status != STATUS_OK) {
        return false;
    }
    enum status status = op_authorize(op, &error);
    if (status != STATUS_OK) { /* ACC-2 */
        overrule(op, status, error.message);
    }
    return op->status == STATUS_OK;
}

static bool fits_quota(const struct op *op, size_t bytes)
{
    return bytes == 0 ||
           session_take_turn(op->session, QUOTA_FETCH_BYTES, (uint32_t)bytes, op->shard_key);
}

/* Do the last checks on the completed @op before it is returned to the client. Withhold the results
 * of a read if the user has lost the permission or is over its quota. Write an administrative
 * change to the audit log. */
static void account_for(struct op *op)
{
    const struct op_handler *handler = op_handler_of(op->origin, op);

    if (op_is_watch(op)) {
        /* This is a background fetch of a Kafka fetch session. Its permissions and quota are
         * checked later, when service_adopt() delivers its records. */
        return;
    }
    if (handler->finish) {
        handler->finish(op);
    } else if (op->kind == OP_FETCH && !op->session->is_internal) {
        struct fetch_op *fetch = (struct fetch_op *)op;
        if (!op_is_still_allowed(op) || !fits_quota(op, fetch->bytes)) {
            fetch->piece_count = 0;
            fetch->bytes = 0;
            fetch->offset_next = fetch->offset;
            fetch->cleaned_to = fetch->cleaned_to_given;
        }
    } else if (handler->query_result) {
        if (op_is_still_allowed(op) && !fits_quota(op, handler->query_result(op).bytes)) {
            overrule(op, STATUS_BUSY, "the user is over its quota of fetched bytes; retry");
        }
    } else if (op_rules_of(op)->is_long_poll) {
        (void)op_is_still_allowed(op);
    } else if (op_rules_of(op)->is_audited) {
        op_audit(op);
    }
}

/* Hand the completed @op back to its submitter. */
static void deliver_completed(struct service *service, struct op *op)
{
    list_remove(&op->session_link);
    if (op->is_long_poll) {
        service->long_poll_count--;
        op->session->long_poll_count--;
    }
    service->pending_count--;
    account_for(op);
    op->done(op); /* SVC-1 */
}

void routing_step(struct broker_shard *broker)
{
    struct service *service = &broker->service;

    for (int round = 0; round < COMPLETION_ROUNDS_MAX && service->completed.first; round++) {
        struct op_mail *mail = service->completed.first;
        service->completed = (struct mail_queue){0};
        while (mail) {
            struct op *op = container_of(mail, struct op, mail);
            mail = mail->next;
            deliver_completed(service, op);
        }
    }
    outboxes_post(broker);
}

uint64_t routing_deadline_ns(const struct broker_shard *broker)
{
    const struct service *service = &broker->service;

    bool can_post_mail = service->has_mail && !service->is_mail_blocked;
    if (service->needs_step || service->completed.first || can_post_mail) {
        return broker->now_ns;
    }
    return service->has_mail ? broker->now_ns + MAIL_RETRY_NS : UINT64_MAX;
}

bool broker_is_drained(const struct broker_shard *broker)
{
    const struct service *service = &broker->service;

    return service->pending_count == 0 && service->running_count == 0 && !service->has_mail &&
           broker->fetch_memory.bytes == 0;
}

bool routing_open(struct broker_shard *broker)
{
    size_t bytes = broker->node->dir->shards * sizeof(struct mail_queue);

    list_init(&broker->service.running);
    broker->service.outboxes = io_alloc(broker->io, bytes, alignof(struct mail_queue));
    return broker->service.outboxes != nullptr;
}

void routing_close(struct broker_shard *broker)
{
    struct service *service = &broker->service;
    ASSERT(broker_is_drained(broker));

    while (service->spare_ops) {
        struct op *next = service->spare_ops->next;
        io_free(broker->io, service->spare_ops);
        service->spare_ops = next;
    }
    io_free(broker->io, service->outboxes);
}
