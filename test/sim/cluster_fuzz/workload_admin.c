/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzer clients that create, alter, delete and restore topics.
 *
 * Each admin has its own topic names and one request in flight, so it can predict every response
 * regardless of controller changes. If a request was sent twice and one attempt was rejected, the
 * other may still be applied later. The admin then abandons the name, and the checker accepts
 * whatever the metadata log says.
 */
#include <inttypes.h>
#include <string.h>

#include "sim/cluster_fuzz/fuzz_internal.h"

enum {
    PARTITIONS_MAX = 4,
    TIMEOUT_MS = 2000,
    TIMEOUT_SHORT_MS = 500,
    DUPLICATE_PERCENT = 15,
    DIRTY_PERCENT = 20
};

#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

/* A request with the short timeout is never applied later than this after it was sent. */
#define DUPLICATE_LIFE_NS (2 * NS_PER_S)

/* After the faults have ended, an idle admin sends late duplicates only this often. */
#define IDLE_NS (100 * NS_PER_MS)

/* The grace period is measured by the log's clock, which may run slightly ahead. */
#define GRACE_SLACK_NS (2 * NS_PER_S)

/* -- Names -- */

static void name_renew(struct fuzz *fuzz, struct fuzz_name *name)
{
    *name = (struct fuzz_name){.is_alive = false};
    (void)snprintf(name->name, sizeof name->name, "topic%u", fuzz->names_made++);
}

void admins_init(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->admins; index++) {
        struct fuzz_admin *admin = &fuzz->admins[index];
        admin->call.client = index;
        admin->name_count = 1 + (uint32_t)prng_below(&fuzz->prng, NAMES_MAX);
        for (uint32_t name = 0; name < admin->name_count; name++) {
            name_renew(fuzz, &admin->names[name]);
        }
    }
}

/* Return the most recently deleted topic of @name, or NULL. */
static const struct fuzz_deleted_topic *newest_deleted(const struct fuzz_name *name)
{
    return name->deleted_count > 0 ? &name->deleted[name->deleted_count - 1] : nullptr;
}

static void add_deleted(struct fuzz_name *name, const struct topic_id *id, uint64_t since_ns)
{
    if (name->deleted_count == DELETED_MAX) {
        memmove(name->deleted, name->deleted + 1, (DELETED_MAX - 1) * sizeof *name->deleted);
        name->deleted_count--;
    }
    name->deleted[name->deleted_count++] =
        (struct fuzz_deleted_topic){.id = *id, .since_ns = since_ns};
}

/* -- Requests -- */

/* Choose the next action for @name, usually one that is valid in its state. */
static enum cluster_action action_draw(struct fuzz *fuzz, const struct fuzz_name *name)
{
    uint64_t dice = prng_below(&fuzz->prng, 100);
    if (fuzz->is_draining) {
        return CLUSTER_ACTION_RESTORE;
    }
    if (name->is_alive) {
        return dice < 45   ? CLUSTER_ACTION_DELETE
               : dice < 75 ? CLUSTER_ACTION_ALTER
               : dice < 90 ? CLUSTER_ACTION_CREATE
                           : CLUSTER_ACTION_RESTORE;
    }
    return dice < 50   ? CLUSTER_ACTION_CREATE
           : dice < 80 ? CLUSTER_ACTION_RESTORE
           : dice < 90 ? CLUSTER_ACTION_DELETE
                       : CLUSTER_ACTION_ALTER;
}

/* Return the name for the next request of @admin, or NULL if there is none. */
static struct fuzz_name *name_draw(struct fuzz *fuzz, struct fuzz_admin *admin)
{
    if (!fuzz->is_draining) {
        return &admin->names[prng_below(&fuzz->prng, admin->name_count)];
    }
    for (uint32_t index = 0; index < admin->name_count; index++) {
        struct fuzz_name *name = &admin->names[index];
        /* Restore it, so that its records get checked. */
        if (!name->is_alive && name->deleted_count > 0) {
            return name;
        }
    }
    return nullptr;
}

/* Return whether @request is recent enough that the cluster would still deduplicate a retry sent
 * now. */
static bool is_remembered(const struct fuzz *fuzz, const struct fuzz_request *request)
{
    uint32_t newer = fuzz->request_count - (uint32_t)(request - fuzz->requests);
    return fuzz->options->requests_max == 0 || newer < fuzz->options->requests_max / 2;
}

/* Return whether a new request may start. It must not make the cluster forget a request that may
 * still be retried. */
static bool may_begin(const struct fuzz *fuzz)
{
    uint32_t burst = fuzz->options->requests_max / 2;
    bool may = burst == 0 || fuzz->request_count < burst ||
               fuzz->requests[fuzz->request_count - burst].since_ns + DUPLICATE_LIFE_NS <=
                   cluster_sim_now_ns(fuzz->cluster);
    for (uint32_t index = 0; index < fuzz->options->admins; index++) {
        const struct fuzz_admin *admin = &fuzz->admins[index];
        may = may && (!admin->call.is_open || is_remembered(fuzz, admin->question.request));
    }
    return may;
}

/* Return @action, unless that would delete the topic of the Kafka clients. */
static enum cluster_action spare_kafka_topic(const struct fuzz *fuzz,
                                             const struct fuzz_name *name,
                                             enum cluster_action action)
{
    bool is_kafka = fuzz->options->kafka_writers > 0 && strcmp(name->name, KAFKA_TOPIC) == 0;
    return is_kafka && action == CLUSTER_ACTION_DELETE ? CLUSTER_ACTION_ALTER : action;
}

static void admin_begin(struct fuzz *fuzz, struct fuzz_admin *admin)
{
    uint32_t requests_max = fuzz->is_draining ? REQUESTS_MADE_MAX : REQUESTS_MADE_MAX / 2;
    if (!may_begin(fuzz)) {
        return;
    }
    admin->name = name_draw(fuzz, admin);
    if (!admin->name || fuzz->request_count >= requests_max) {
        return;
    }
    struct fuzz_name *name = admin->name;
    struct fuzz_request *request = &fuzz->requests[fuzz->request_count++];
    *request =
        (struct fuzz_request){.action = spare_kafka_topic(fuzz, name, action_draw(fuzz, name)),
                              .admin = admin->call.client,
                              .since_ns = cluster_sim_now_ns(fuzz->cluster)};
    prng_fill(&fuzz->prng, (struct bytes_mut){request->id.value, REQUEST_ID_BYTES});
    admin->question = (struct fuzz_topic_change){.request = request};
    memcpy(admin->question.name, name->name, NAME_BYTES);
    admin->question.partition_count = 1 + (int32_t)prng_below(&fuzz->prng, PARTITIONS_MAX);
    admin->question.segment_bytes = (1 + prng_below(&fuzz->prng, 64)) * MIB;
    if (fuzz->options->segment_bytes > 0) {
        admin->question.segment_bytes = fuzz->options->segment_bytes;
    }
    admin->question.is_compacted =
        fuzz->options->tombstone_ms > 0 && prng_below(&fuzz->prng, 3) > 0;
    admin->question.topic = (struct topic_id){{1}};
    relaxed_ack_draw(fuzz, &admin->question);
    const struct fuzz_deleted_topic *deleted = newest_deleted(name);
    if (name->is_alive) {
        admin->question.topic = name->id;
        bool is_same = prng_below(&fuzz->prng, 4) > 0;
        admin->question.partition_count =
            is_same ? name->partition_count : admin->question.partition_count;
    } else if (deleted) {
        admin->question.topic = deleted->id;
    }
    call_open(fuzz, &admin->call, ATTEMPT_TIMEOUT_NS);
}

/* Return the wire message for @change. It points into @change. */
static struct wire_message message_of(const struct fuzz *fuzz,
                                      const struct fuzz_topic_change *change)
{
    uint32_t timeout_ms = fuzz->options->requests_max > 0 ? TIMEOUT_SHORT_MS : TIMEOUT_MS;
    const struct fuzz_request *request = change->request;
    struct bytes text = {(const uint8_t *)change->name, strlen(change->name)};
    struct wire_uuid id;
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE};
    struct sim_settings settings = {.sync = change->sync,
                                    .sync_interval_ms = change->sync_interval_ms,
                                    .segment_bytes = change->segment_bytes,
                                    .tombstone_retention_ms = fuzz->options->tombstone_ms,
                                    .dirty_percent = DIRTY_PERCENT};
    memcpy(id.value, request->id.value, sizeof id.value);
    switch (request->action) {
    case CLUSTER_ACTION_CREATE:
        settings.cleanup_policy =
            change->is_compacted ? TOPIC_CLEANUP_COMPACT : TOPIC_CLEANUP_DELETE;
        message.as.topic_create =
            (struct wire_topic_create){.request = id,
                                       .name = text,
                                       .partition_count = (uint32_t)change->partition_count,
                                       .timeout_ms = timeout_ms};
        sim_put_settings(&message, settings);
        break;
    case CLUSTER_ACTION_ALTER:
        message.kind = WIRE_TOPIC_ALTER;
        message.as.topic_alter =
            (struct wire_topic_alter){.request = id,
                                      .partition_count = (uint32_t)change->partition_count,
                                      .timeout_ms = timeout_ms};
        sim_put_settings(&message, settings);
        memcpy(message.as.topic_alter.topic.value, change->topic.value, TOPIC_ID_BYTES);
        break;
    case CLUSTER_ACTION_DELETE:
    case CLUSTER_ACTION_RESTORE:
        message.kind =
            request->action == CLUSTER_ACTION_DELETE ? WIRE_TOPIC_DELETE : WIRE_TOPIC_RESTORE;
        message.as.topic_selector =
            (struct wire_topic_selector){.request = id, .name = text, .timeout_ms = timeout_ms};
        break;
    }
    return message;
}

/* Occasionally resend a completed request of @admin, as a late duplicate. It must have no effect
 * (TOP-2). */
static void send_late_duplicate(struct fuzz *fuzz, const struct fuzz_admin *admin)
{
    if (admin->duplicate.request && is_remembered(fuzz, admin->duplicate.request) &&
        prng_below(&fuzz->prng, 100) < DUPLICATE_PERCENT) {
        struct wire_message message = message_of(fuzz, &admin->duplicate);
        message.correlation = CLUSTER_SIM_POSTED; /* Matches no call; responses are ignored. */
        for (int32_t number = 0; number < fuzz->options->nodes; number++) {
            cluster_sim_post(fuzz->cluster, number, &message);
        }
        fuzz_count(fuzz, FUZZ_COUNT_late_duplicates);
    }
}

void admins_step(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->admins; index++) {
        struct fuzz_admin *admin = &fuzz->admins[index];
        if (!admin->call.is_open && admin->next_ns <= cluster_sim_now_ns(fuzz->cluster)) {
            send_late_duplicate(fuzz, admin);
            admin_begin(fuzz, admin);
            admin->next_ns = cluster_sim_now_ns(fuzz->cluster) + (fuzz->is_draining ? IDLE_NS : 0);
        }
        if (admin->call.is_open) {
            struct wire_message message = message_of(fuzz, &admin->question);
            call_send(fuzz, &admin->call, &message);
        }
    }
}

bool admins_are_done(const struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->admins; index++) {
        const struct fuzz_admin *admin = &fuzz->admins[index];
        bool is_done = !admin->call.is_open;
        for (uint32_t name = 0; name < admin->name_count; name++) {
            is_done = is_done && (admin->names[name].is_alive || !admin->names[name].deleted_count);
        }
        if (!is_done) {
            return false;
        }
    }
    return true;
}

/* -- Responses -- */

/* Return the expected result of the pending request of @admin. */
static enum pyr_err response_expected(const struct fuzz_admin *admin)
{
    const struct fuzz_name *name = admin->name;
    switch (admin->question.request->action) {
    case CLUSTER_ACTION_CREATE:
        return name->is_alive ? PYR_ERR_EXISTS : PYR_OK;
    case CLUSTER_ACTION_DELETE:
        return name->is_alive ? PYR_OK : PYR_ERR_NOT_FOUND;
    case CLUSTER_ACTION_ALTER:
        if (!name->is_alive) {
            return PYR_ERR_NOT_FOUND;
        }
        return admin->question.partition_count >= name->partition_count ? PYR_OK
                                                                        : PYR_ERR_UNSUPPORTED;
    case CLUSTER_ACTION_RESTORE:
        if (name->deleted_count == 0) {
            return PYR_ERR_NOT_FOUND;
        }
        return name->is_alive ? PYR_ERR_EXISTS : PYR_OK;
    }
    return PYR_OK;
}

/* Return whether the topic that @admin wants to restore may have been purged by now. */
static bool may_be_gone(const struct fuzz *fuzz, const struct fuzz_admin *admin)
{
    const struct fuzz_deleted_topic *deleted = newest_deleted(admin->name);
    bool is_late =
        deleted && cluster_sim_now_ns(fuzz->cluster) - deleted->since_ns + GRACE_SLACK_NS >=
                       fuzz->options->grace_ns;
    /* The log's clock may jump too. */
    bool may_jump = fuzz->result->faults[FUZZ_FAULT_clock_jump] > 0;
    /* The controller purges deleted topics early when a node is low on disk space. */
    bool was_full = fuzz->result->faults[FUZZ_FAULT_full_disk] > 0;
    return admin->question.request->action == CLUSTER_ACTION_RESTORE && deleted &&
           (is_late || may_jump || was_full);
}

/* Record that the pending request of @admin was applied to @topic. */
static void admin_done(struct fuzz *fuzz, struct fuzz_admin *admin, const struct topic_id *topic)
{
    struct fuzz_name *name = admin->name;
    const struct fuzz_request *request = admin->question.request;
    bool is_right = true;
    switch (request->action) {
    case CLUSTER_ACTION_CREATE:
        name->partition_count = admin->question.partition_count;
        fuzz_count(fuzz, FUZZ_COUNT_created);
        break;
    case CLUSTER_ACTION_DELETE:
        is_right = topic_id_equal(topic, &name->id);
        add_deleted(name, topic, request->since_ns);
        fuzz_count(fuzz, FUZZ_COUNT_deleted);
        break;
    case CLUSTER_ACTION_ALTER:
        is_right = topic_id_equal(topic, &name->id);
        name->partition_count = admin->question.partition_count;
        fuzz_count(fuzz, FUZZ_COUNT_altered);
        break;
    case CLUSTER_ACTION_RESTORE:
        is_right = topic_id_equal(topic, &newest_deleted(name)->id);
        name->deleted_count--;
        fuzz_count(fuzz, FUZZ_COUNT_restored);
        break;
    }
    if (!is_right) {
        fuzz_violate(fuzz, "request %u for '%s' was applied to another topic of that name",
                     (unsigned)(request - fuzz->requests), name->name);
    }
    name->is_alive = request->action != CLUSTER_ACTION_DELETE;
    name->id = *topic;
}

static void admin_declined(struct fuzz *fuzz, struct fuzz_admin *admin, enum pyr_err error)
{
    fuzz_count(fuzz, FUZZ_COUNT_declined);
    admin->question.request->end = REQUEST_DECLINED;
    if (error == PYR_ERR_NOT_FOUND && admin->question.request->action == CLUSTER_ACTION_RESTORE) {
        admin->name->deleted_count = 0; /* Older ones were purged even earlier. */
    }
    if (admin->call.answered < admin->call.sent) {
        admin->question.request->end = REQUEST_UNKNOWN;
        fuzz_count(fuzz, FUZZ_COUNT_forgotten);
        name_renew(fuzz, admin->name);
    }
}

void admin_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message)
{
    struct fuzz_admin *admin = &fuzz->admins[index];
    const struct wire_topic_response *response = &message->as.topic_response;
    if (!call_matches(&admin->call, message)) {
        return;
    }
    if (call_is_retriable(fuzz, response->error)) {
        call_retry(fuzz, &admin->call, response->controller);
        return;
    }
    static const char *const actions[] = {"?", "create", "alter", "delete", "restore"};
    enum pyr_err expected = response_expected(admin);
    bool is_expected = response->error == expected ||
                       (response->error == PYR_ERR_NOT_FOUND && may_be_gone(fuzz, admin));
    fuzz_trace(
        fuzz, "request %u: %s '%s': %s", (unsigned)(admin->question.request - fuzz->requests),
        actions[admin->question.request->action], admin->name->name, err_name(response->error));
    if (!is_expected) {
        fuzz_violate(fuzz, "request %u, to %s '%s', returned %s instead of %s",
                     (unsigned)(admin->question.request - fuzz->requests),
                     actions[admin->question.request->action], admin->name->name,
                     err_name(response->error), err_name(expected));
        return;
    }
    if (response->error == PYR_OK) {
        struct topic_id topic;
        memcpy(topic.value, response->topic.value, TOPIC_ID_BYTES);
        admin->question.request->end = REQUEST_DONE;
        admin->question.request->topic = topic;
        admin_done(fuzz, admin, &topic);
        admin->duplicate = prng_below(&fuzz->prng, 2) ? admin->question : admin->duplicate;
    } else {
        admin_declined(fuzz, admin, response->error);
    }
    admin->call.is_open = false;
    admin->next_ns =
        cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, fuzz->options->think_ns);
}
