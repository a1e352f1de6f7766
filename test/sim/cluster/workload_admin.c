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

#include "sim/cluster/fuzz_internal.h"

enum { PARTITIONS_MAX = 4, TIMEOUT_MS = 2000, TIMEOUT_SHORT_MS = 500, ECHO_PERCENT = 15 };

#define PATIENCE_NS (3 * NS_PER_S)

/* A request with the short timeout is never applied later than this after it was sent. */
#define COPY_NS (2 * NS_PER_S)

/* The grace period is measured by the log's clock, which may run slightly ahead. */
#define GRACE_SLACK_NS (2 * NS_PER_S)

/* -- Names -- */

static void name_renew(struct storm *storm, struct storm_name *name)
{
    *name = (struct storm_name){.is_alive = false};
    (void)snprintf(name->name, sizeof name->name, "topic%u", storm->names_made++);
}

void admins_init(struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->admins; index++) {
        struct storm_admin *admin = &storm->admins[index];
        admin->call.asker = index;
        admin->name_count = 1 + (uint32_t)prng_below(&storm->prng, NAMES_MAX);
        for (uint32_t name = 0; name < admin->name_count; name++) {
            name_renew(storm, &admin->names[name]);
        }
    }
}

/* Return the most recently deleted topic of @name, or NULL. */
static const struct storm_grave *grave_newest(const struct storm_name *name)
{
    return name->grave_count > 0 ? &name->graves[name->grave_count - 1] : NULL;
}

static void grave_add(struct storm_name *name, const struct topic_id *id, uint64_t since_ns)
{
    if (name->grave_count == DELETED_MAX) {
        memmove(name->graves, name->graves + 1, (DELETED_MAX - 1) * sizeof *name->graves);
        name->grave_count--;
    }
    name->graves[name->grave_count++] = (struct storm_grave){.id = *id, .since_ns = since_ns};
}

/* -- Requests -- */

/* Choose the next action for @name, usually one that is valid in its state. */
static enum cluster_action action_draw(struct storm *storm, const struct storm_name *name)
{
    uint64_t dice = prng_below(&storm->prng, 100);
    if (storm->is_calm) {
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
static struct storm_name *name_draw(struct storm *storm, struct storm_admin *admin)
{
    if (!storm->is_calm) {
        return &admin->names[prng_below(&storm->prng, admin->name_count)];
    }
    for (uint32_t index = 0; index < admin->name_count; index++) {
        struct storm_name *name = &admin->names[index];
        /* Restore it, so that its records get checked. */
        if (!name->is_alive && name->grave_count > 0) {
            return name;
        }
    }
    return NULL;
}

/* Return whether @request is recent enough that the cluster would still deduplicate a retry sent
 * now. */
static bool is_remembered(const struct storm *storm, const struct storm_request *request)
{
    uint32_t newer = storm->request_count - (uint32_t)(request - storm->requests);
    return storm->options->requests_max == 0 || newer < storm->options->requests_max / 2;
}

/* Return whether a new request may start. It must not make the cluster forget a request that may
 * still be retried. */
static bool may_begin(const struct storm *storm)
{
    uint32_t burst = storm->options->requests_max / 2;
    bool may = burst == 0 || storm->request_count < burst ||
               storm->requests[storm->request_count - burst].since_ns + COPY_NS <=
                   town_now_ns(storm->town);
    for (uint32_t index = 0; index < storm->options->admins; index++) {
        const struct storm_admin *admin = &storm->admins[index];
        may = may && (!admin->call.is_open || is_remembered(storm, admin->question.request));
    }
    return may;
}

static void admin_begin(struct storm *storm, struct storm_admin *admin)
{
    uint32_t requests_max = storm->is_calm ? REQUESTS_MADE_MAX : REQUESTS_MADE_MAX / 2;
    if (!may_begin(storm)) {
        return;
    }
    admin->name = name_draw(storm, admin);
    if (!admin->name || storm->request_count >= requests_max) {
        return;
    }
    struct storm_name *name = admin->name;
    struct storm_request *request = &storm->requests[storm->request_count++];
    *request = (struct storm_request){.action = action_draw(storm, name),
                                      .admin = admin->call.asker,
                                      .since_ns = town_now_ns(storm->town)};
    prng_fill(&storm->prng, (struct bytes_mut){request->id.value, REQUEST_ID_BYTES});
    admin->question = (struct storm_question){.request = request};
    memcpy(admin->question.name, name->name, NAME_BYTES);
    admin->question.partition_count = 1 + (int32_t)prng_below(&storm->prng, PARTITIONS_MAX);
    admin->question.segment_bytes = (1 + prng_below(&storm->prng, 64)) * MIB;
    admin->question.topic = (struct topic_id){{1}};
    haste_draw(storm, &admin->question);
    const struct storm_grave *grave = grave_newest(name);
    if (name->is_alive) {
        admin->question.topic = name->id;
        bool is_same = prng_below(&storm->prng, 4) > 0;
        admin->question.partition_count =
            is_same ? name->partition_count : admin->question.partition_count;
    } else if (grave) {
        admin->question.topic = grave->id;
    }
    call_open(storm, &admin->call, PATIENCE_NS);
}

/* Return the wire message for @asked. It points into @asked. */
static struct wire_message question_of(const struct storm *storm,
                                       const struct storm_question *asked)
{
    uint32_t timeout_ms = storm->options->requests_max > 0 ? TIMEOUT_SHORT_MS : TIMEOUT_MS;
    const struct storm_request *request = asked->request;
    struct bytes text = {(const uint8_t *)asked->name, strlen(asked->name)};
    struct wire_uuid id;
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE};
    memcpy(id.value, request->id.value, sizeof id.value);
    switch (request->action) {
    case CLUSTER_ACTION_CREATE:
        question.as.topic_create = (struct wire_topic_create){
            .request = id,
            .name = text,
            .partition_count = (uint32_t)asked->partition_count,
            .settings = {.sync = asked->sync, .sync_interval_ms = asked->sync_interval_ms},
            .timeout_ms = timeout_ms};
        break;
    case CLUSTER_ACTION_ALTER:
        question.kind = WIRE_TOPIC_ALTER;
        question.as.topic_alter =
            (struct wire_topic_alter){.request = id,
                                      .partition_count = (uint32_t)asked->partition_count,
                                      .settings = {.sync = asked->sync,
                                                   .sync_interval_ms = asked->sync_interval_ms,
                                                   .segment_bytes = asked->segment_bytes},
                                      .timeout_ms = timeout_ms};
        memcpy(question.as.topic_alter.topic.value, asked->topic.value, TOPIC_ID_BYTES);
        break;
    case CLUSTER_ACTION_DELETE:
    case CLUSTER_ACTION_RESTORE:
        question.kind =
            request->action == CLUSTER_ACTION_DELETE ? WIRE_TOPIC_DELETE : WIRE_TOPIC_RESTORE;
        question.as.topic_choice =
            (struct wire_topic_choice){.request = id, .name = text, .timeout_ms = timeout_ms};
        break;
    }
    return question;
}

/* Occasionally resend a completed request of @admin, as a late duplicate. It must have no effect
 * (TOP-2). */
static void echo_send(struct storm *storm, const struct storm_admin *admin)
{
    if (admin->echo.request && is_remembered(storm, admin->echo.request) &&
        prng_below(&storm->prng, 100) < ECHO_PERCENT) {
        struct wire_message question = question_of(storm, &admin->echo);
        question.correlation = TOWN_POSTED; /* Matches no call; responses are ignored. */
        for (int32_t number = 0; number < storm->options->nodes; number++) {
            town_post(storm->town, number, &question);
        }
        storm_count(storm, STORM_COUNT_late_duplicates);
    }
}

void admins_step(struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->admins; index++) {
        struct storm_admin *admin = &storm->admins[index];
        if (!admin->call.is_open && admin->next_ns <= town_now_ns(storm->town)) {
            echo_send(storm, admin);
            admin_begin(storm, admin);
        }
        if (admin->call.is_open) {
            struct wire_message question = question_of(storm, &admin->question);
            call_ask(storm, &admin->call, &question);
        }
    }
}

bool admins_are_done(const struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->admins; index++) {
        const struct storm_admin *admin = &storm->admins[index];
        bool is_done = !admin->call.is_open;
        for (uint32_t name = 0; name < admin->name_count; name++) {
            is_done = is_done && (admin->names[name].is_alive || !admin->names[name].grave_count);
        }
        if (!is_done) {
            return false;
        }
    }
    return true;
}

/* -- Responses -- */

/* Return the expected result of the pending request of @admin. */
static enum pyr_err answer_expected(const struct storm_admin *admin)
{
    const struct storm_name *name = admin->name;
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
        if (name->grave_count == 0) {
            return PYR_ERR_NOT_FOUND;
        }
        return name->is_alive ? PYR_ERR_EXISTS : PYR_OK;
    }
    return PYR_OK;
}

/* Return whether the topic that @admin wants to restore may have been purged by now. */
static bool may_be_gone(const struct storm *storm, const struct storm_admin *admin)
{
    const struct storm_grave *grave = grave_newest(admin->name);
    bool is_late = grave && town_now_ns(storm->town) - grave->since_ns + GRACE_SLACK_NS >=
                                storm->options->grace_ns;
    /* The log's clock may jump too. */
    bool may_jump = storm->result->faults[STORM_FAULT_clock_jump] > 0;
    return admin->question.request->action == CLUSTER_ACTION_RESTORE && grave &&
           (is_late || may_jump);
}

/* Record that the pending request of @admin was applied to @topic. */
static void admin_done(struct storm *storm, struct storm_admin *admin, const struct topic_id *topic)
{
    struct storm_name *name = admin->name;
    const struct storm_request *request = admin->question.request;
    bool is_right = true;
    switch (request->action) {
    case CLUSTER_ACTION_CREATE:
        name->partition_count = admin->question.partition_count;
        storm_count(storm, STORM_COUNT_created);
        break;
    case CLUSTER_ACTION_DELETE:
        is_right = topic_id_equal(topic, &name->id);
        grave_add(name, topic, request->since_ns);
        storm_count(storm, STORM_COUNT_deleted);
        break;
    case CLUSTER_ACTION_ALTER:
        is_right = topic_id_equal(topic, &name->id);
        name->partition_count = admin->question.partition_count;
        storm_count(storm, STORM_COUNT_altered);
        break;
    case CLUSTER_ACTION_RESTORE:
        is_right = topic_id_equal(topic, &grave_newest(name)->id);
        name->grave_count--;
        storm_count(storm, STORM_COUNT_restored);
        break;
    }
    if (!is_right) {
        storm_violate(storm, "request %u for '%s' was applied to another topic of that name",
                      (unsigned)(request - storm->requests), name->name);
    }
    name->is_alive = request->action != CLUSTER_ACTION_DELETE;
    name->id = *topic;
}

static void admin_declined(struct storm *storm, struct storm_admin *admin, enum pyr_err error)
{
    storm_count(storm, STORM_COUNT_declined);
    admin->question.request->end = REQUEST_DECLINED;
    if (error == PYR_ERR_NOT_FOUND && admin->question.request->action == CLUSTER_ACTION_RESTORE) {
        admin->name->grave_count = 0; /* Older ones were purged even earlier. */
    }
    if (admin->call.answered < admin->call.sent) {
        admin->question.request->end = REQUEST_UNKNOWN;
        storm_count(storm, STORM_COUNT_forgotten);
        name_renew(storm, admin->name);
    }
}

void admin_take(struct storm *storm, uint32_t index, const struct wire_message *message)
{
    struct storm_admin *admin = &storm->admins[index];
    const struct wire_topic_answer *answer = &message->as.topic_answer;
    if (!call_takes(&admin->call, message)) {
        return;
    }
    if (call_is_vague(answer->error)) {
        call_again(storm, &admin->call, answer->controller);
        return;
    }
    static const char *const actions[] = {"?", "create", "alter", "delete", "restore"};
    enum pyr_err expected = answer_expected(admin);
    bool is_expected = answer->error == expected ||
                       (answer->error == PYR_ERR_NOT_FOUND && may_be_gone(storm, admin));
    storm_tell(
        storm, "request %u: %s '%s': %s", (unsigned)(admin->question.request - storm->requests),
        actions[admin->question.request->action], admin->name->name, err_name(answer->error));
    if (!is_expected) {
        storm_violate(storm, "request %u, to %s '%s', returned %s instead of %s",
                      (unsigned)(admin->question.request - storm->requests),
                      actions[admin->question.request->action], admin->name->name,
                      err_name(answer->error), err_name(expected));
        return;
    }
    if (answer->error == PYR_OK) {
        struct topic_id topic;
        memcpy(topic.value, answer->topic.value, TOPIC_ID_BYTES);
        admin->question.request->end = REQUEST_DONE;
        admin->question.request->topic = topic;
        admin_done(storm, admin, &topic);
        admin->echo = prng_below(&storm->prng, 2) ? admin->question : admin->echo;
    } else {
        admin_declined(storm, admin, answer->error);
    }
    admin->call.is_open = false;
    admin->next_ns = town_now_ns(storm->town) + prng_below(&storm->prng, storm->options->think_ns);
}
