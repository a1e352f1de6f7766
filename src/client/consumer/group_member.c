/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes a consumer group member, and sends its requests and heartbeats.
 *
 * The client's background thread sends the heartbeats. Their responses only set flags, which are
 * acted on when the application next calls client_group_step.
 */
#include "client/consumer/group_member.h"

#include <inttypes.h>
#include <string.h>

#include "client/consumer/group_internal.h"
#include "record/partitioner.h"

/* -- The coordinator -- */

/* Create OFFSETS_TOPIC. It is not an error if it already exists. */
static enum pyr_err groups_topic_create(struct client *client,
                                        uint32_t timeout_ms,
                                        struct pyr_error *reterr)
{
    const struct client_route route = {.timeout_ms = timeout_ms};
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create.name = bytes_of_text(OFFSETS_TOPIC)};
    enum pyr_err err = client_run(client, &route, &message, nullptr, reterr);
    if (err == PYR_ERR_OUTCOME_UNKNOWN) { /* The caller's own change has not been sent. */
        return err_recode(reterr, PYR_ERR_TIMEOUT);
    }
    return err == PYR_ERR_EXISTS ? PYR_OK : err;
}

void coordinator_choose(struct client *client,
                        const char *name,
                        struct client_coordinator *coordinator)
{
    uint32_t count = client_topic_partitions(client, coordinator->topic);
    int32_t number = partitioner_partition(bytes_of_text(name), (int32_t)count);

    coordinator->partition = client_topic_partition(client, coordinator->topic, (uint32_t)number);
    coordinator->log = client_partition_log(client, coordinator->partition);
}

enum pyr_err client_find_coordinator(struct client *client,
                                     const char *name,
                                     bool should_create,
                                     uint32_t timeout_ms,
                                     struct client_coordinator *ret_coordinator,
                                     struct pyr_error *reterr)
{
    struct client_topic *topic = nullptr;
    enum pyr_err err = client_topic_open(client, OFFSETS_TOPIC, timeout_ms, &topic, reterr);
    if (err == PYR_ERR_NOT_FOUND && should_create) {
        TRY(groups_topic_create(client, timeout_ms, reterr));
        err = client_topic_open(client, OFFSETS_TOPIC, timeout_ms, &topic, reterr);
    }
    TRY(err);
    ret_coordinator->topic = topic;
    coordinator_choose(client, name, ret_coordinator);
    return PYR_OK;
}

/* -- Events -- */

void group_notify(struct client_group *group)
{
    group->event_count++;
    (void)pthread_cond_broadcast(&group->changed);
    if (group->options.on_event) {
        group->options.on_event(group->options.ctx);
    }
}

uint64_t group_event_count(struct client_group *group)
{
    (void)pthread_mutex_lock(&group->lock);
    uint64_t count = group->event_count;
    (void)pthread_mutex_unlock(&group->lock);
    return count;
}

bool group_wait(struct client_group *group, uint64_t seen, uint64_t deadline_ns)
{
    bool has_time = io_now_mono_ns(group->io) < deadline_ns;

    (void)pthread_mutex_lock(&group->lock);
    while (group->event_count == seen && has_time) {
        has_time = client_cond_wait(&group->changed, &group->lock, deadline_ns);
    }
    (void)pthread_mutex_unlock(&group->lock);
    return has_time;
}

static void on_metadata(struct client_timer *timer)
{
    struct client_group *group = timer->ctx;

    (void)pthread_mutex_lock(&group->lock);
    group_notify(group);
    (void)pthread_mutex_unlock(&group->lock);
}

/* -- Requests -- */

struct wire_group_request group_identity(const struct client_group *group)
{
    const char *instance = group->options.instance ? group->options.instance : "";
    return (struct wire_group_request){.log = group->coordinator.log,
                                       .group = bytes_of_text(group->options.name),
                                       .member = bytes_of_text(group->id),
                                       .instance = bytes_of_text(instance),
                                       .generation = group->generation};
}

/* Handle the coordinator's result code @verdict for @request. The caller holds the lock. */
static void verdict_apply(const struct group_request *request, enum wire_verdict verdict)
{
    struct client_group *group = request->group;
    bool is_member = verdict == WIRE_VERDICT_DONE || verdict == WIRE_VERDICT_WAIT ||
                     verdict == WIRE_VERDICT_REJOIN;

    if (request->generation != group->generation) {
        /* Ignore the coordinator's response. It is for an earlier group generation, and the member
         * has rejoined since. */
    } else if (is_member) {
        group->confirmed_ns = MAX(request->sent_ns, group->confirmed_ns);
        if (verdict == WIRE_VERDICT_REJOIN) {
            group->must_join = true;
        }
    } else if (verdict <= WIRE_VERDICT_NO_GROUP) {
        group->is_lost = true;
        if (verdict == WIRE_VERDICT_FENCED) {
            group->is_fenced = true;
        }
    }
}

static void request_done(struct client_call *call)
{
    struct group_request *request = call->ctx;
    struct client_group *group = request->group;
    const struct wire_message *response = &call->response;
    bool is_rejected = call->error.code == PYR_ERR_CONDITION;

    (void)pthread_mutex_lock(&group->lock);
    ASSERT(request->is_in_flight);
    request->is_in_flight = false;
    if (response->kind == WIRE_GROUP_HEARTBEAT_RESPONSE &&
        (is_rejected || call->error.code == PYR_OK)) {
        verdict_apply(request, (enum wire_verdict)response->as.group_response.verdict);
    } else if (response->kind == WIRE_OFFSETS_COMMIT_RESPONSE && is_rejected) {
        verdict_apply(request, (enum wire_verdict)response->as.offsets_response.verdict);
    }
    bool is_routine =
        request == &group->heartbeat && !group->must_join && !group->is_lost && !group->is_leaving;
    if (!is_routine) {
        group_notify(group);
    }
    (void)pthread_mutex_unlock(&group->lock);
}

enum pyr_err group_request_send(struct group_request *request,
                                struct wire_message *message,
                                uint32_t timeout_ms,
                                struct pyr_error *reterr)
{
    struct client_group *group = request->group;
    bool is_for_controller = message->kind == WIRE_TOPIC_CREATE;

    client_call_release(group->client, &request->call);
    request->call = (struct client_call){
        .target = is_for_controller ? CLIENT_CONTROLLER : CLIENT_LEADER,
        .partition = group->coordinator.partition,
        .is_idempotent = true,
        .deadline_ns = client_deadline_ns(group->client, timeout_ms),
        .done = request_done,
        .ctx = request,
    };
    request->sent_ns = io_now_mono_ns(group->io);

    (void)pthread_mutex_lock(&group->lock);
    ASSERT(!request->is_in_flight); /* CLG-2 */
    request->is_in_flight = true;
    (void)pthread_mutex_unlock(&group->lock);

    enum pyr_err err = client_call_start(group->client, &request->call, message, nullptr, reterr);
    if (err != PYR_OK) {
        (void)pthread_mutex_lock(&group->lock);
        request->is_in_flight = false;
        (void)pthread_mutex_unlock(&group->lock);
    }
    return err;
}

bool group_request_is_in_flight(struct group_request *request)
{
    (void)pthread_mutex_lock(&request->group->lock);
    bool is_in_flight = request->is_in_flight;
    (void)pthread_mutex_unlock(&request->group->lock);
    return is_in_flight;
}

bool group_request_cancel(struct group_request *request)
{
    bool is_in_flight = group_request_is_in_flight(request);

    if (is_in_flight) {
        client_call_cancel(request->group->client, &request->call);
    }
    return is_in_flight;
}

/* -- Heartbeats -- */

static uint64_t heartbeat_interval_ns(const struct client_group *group)
{
    uint32_t third_ms = group->options.session_ms / 3;
    return MIN(third_ms, CLIENT_HEARTBEAT_MS_MAX) * NS_PER_MS;
}

static void heartbeat_run(struct client_timer *timer)
{
    struct client_group *group = timer->ctx;
    uint64_t now_ns = io_now_mono_ns(group->io);
    struct wire_message message = {.kind = WIRE_GROUP_HEARTBEAT};
    char id[MEMBER_ID_BYTES];

    (void)pthread_mutex_lock(&group->lock);
    bool is_stuck = now_ns > group->stepped_ns + group->options.rebalance_ms * NS_PER_MS;
    bool is_member = group->generation > 0 && !group->is_lost;
    bool is_due = is_member && !group->heartbeat.is_in_flight && !is_stuck;
    if (is_due) {
        /* Copy the ID, because the member may choose a new one once the lock is released. */
        message.as.group_request = group_identity(group);
        message.as.group_request.member = bytes_of_text(memcpy(id, group->id, sizeof id));
        group->heartbeat.generation = group->generation;
    }
    (void)pthread_mutex_unlock(&group->lock);

    if (is_due) {
        IGNORE_ERROR(
            group_request_send(&group->heartbeat, &message, group->options.session_ms, nullptr),
            "the next heartbeat may succeed");
    }
    client_timer_start(group->client, timer, now_ns + heartbeat_interval_ns(group));
}

uint64_t client_group_due_ns(struct client_group *group)
{
    /* Regular steps show that the application is not stuck, and notice new partitions. */
    uint64_t half_ns = group->options.rebalance_ms * NS_PER_MS / 2;

    (void)pthread_mutex_lock(&group->lock);
    uint64_t due_ns = group->stepped_ns + MIN(heartbeat_interval_ns(group), half_ns);
    if (group->phase == GROUP_PHASE_STABLE) {
        due_ns = MIN(due_ns, group->confirmed_ns + (group->options.session_ms * NS_PER_MS));
    }
    (void)pthread_mutex_unlock(&group->lock);
    return due_ns;
}

/* -- Opening and closing -- */

/* Copy @text to *@place and advance the pointer. Return NULL if @text is NULL. */
static const char *text_copy(char **place, const char *text)
{
    if (!text) {
        return nullptr;
    }
    char *copy = *place;
    *place = stpcpy(copy, text) + 1;
    return copy;
}

/* Copy @options and their strings into @group, apply defaults, and open the topics. */
static enum pyr_err group_init(struct client_group *group,
                               const struct client_group_options *options,
                               struct pyr_error *reterr)
{
    size_t bytes = strlen(options->name) + 1;
    bytes += options->instance ? strlen(options->instance) + 1 : 0;
    for (uint32_t index = 0; index < options->topic_count; index++) {
        bytes += strlen(options->topics[index]) + 1;
    }
    group->texts = io_alloc(group->io, bytes, 1);
    group->topics = CLIENT_NEW(group->io, struct group_topic, options->topic_count);
    if (!group->texts || !group->topics) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a group member");
    }
    char *place = group->texts;
    group->options = *options;
    group->options.topics = nullptr;
    group->options.name = text_copy(&place, options->name);
    group->options.instance = text_copy(&place, options->instance);
    for (uint32_t index = 0; index < options->topic_count; index++) {
        group->topics[index].name = text_copy(&place, options->topics[index]);
    }
    ASSERT(place == group->texts + bytes);
    if (group->options.session_ms == 0) {
        group->options.session_ms = CLIENT_SESSION_MS_DEFAULT;
    }
    if (group->options.rebalance_ms == 0) {
        group->options.rebalance_ms = CLIENT_REBALANCE_MS_DEFAULT;
    }

    TRY(client_topic_open_nowait(group->client, OFFSETS_TOPIC, &group->coordinator.topic, reterr));
    for (uint32_t index = 0; index < options->topic_count; index++) {
        struct group_topic *topic = &group->topics[index];
        TRY(client_topic_open_nowait(group->client, topic->name, &topic->topic, reterr));
    }
    return PYR_OK;
}

static enum pyr_err check_group_options(const struct client_group_options *options,
                                        struct pyr_error *reterr)
{
    size_t bytes = strlen(options->name);
    if (bytes == 0 || bytes > GROUP_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "group name must be 1 to %d bytes long, not %zu",
                       GROUP_NAME_BYTES_MAX, bytes);
    }
    if (options->instance && strlen(options->instance) > GROUP_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "instance ID must be at most %d bytes long",
                       GROUP_NAME_BYTES_MAX);
    }
    bool lacks_topics = options->topic_count == 0 && !options->only_commits;
    if (lacks_topics || options->topic_count > CLIENT_GROUP_TOPICS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a group member must subscribe to 1 to %d topics, not %" PRIu32,
                       CLIENT_GROUP_TOPICS_MAX, options->topic_count);
    }
    bool is_default = options->session_ms == 0;
    bool is_in_range =
        options->session_ms >= GROUP_SESSION_MS_MIN && options->session_ms <= GROUP_SESSION_MS_MAX;
    if (!is_default && !is_in_range) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid session timeout of %" PRIu32 " ms: must be %d to %d",
                       options->session_ms, GROUP_SESSION_MS_MIN, GROUP_SESSION_MS_MAX);
    }
    return PYR_OK;
}

/* Free @group, which must have no requests in flight. */
static void group_free(struct client_group *group)
{
    struct client *client = group->client;
    ASSERT(!group->request.is_in_flight && !group->heartbeat.is_in_flight);
    ASSERT(!group->commit.is_in_flight);

    for (uint32_t index = 0; group->topics && index < group->options.topic_count; index++) {
        client_topic_close(client, group->topics[index].topic);
    }
    client_topic_close(client, group->coordinator.topic);
    group_assignments_free(client, &group->computed);
    client_call_release(client, &group->join);
    client_call_release(client, &group->request.call);
    client_call_release(client, &group->heartbeat.call);
    client_call_release(client, &group->commit.call);
    io_free(group->io, group->owned);
    io_free(group->io, group->assignments);
    io_free(group->io, group->topics);
    io_free(group->io, group->texts);
    (void)pthread_cond_destroy(&group->changed);
    (void)pthread_mutex_destroy(&group->lock);
    io_free(group->io, group);
}

enum pyr_err client_group_open(struct client *client,
                               const struct client_group_options *options,
                               struct client_group **ret_group,
                               struct pyr_error *reterr)
{
    struct io *io = client_io(client);
    TRY(check_group_options(options, reterr));
    struct client_group *group = io_alloc(io, sizeof *group, alignof(struct client_group));
    if (!group) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a group member");
    }
    group->client = client;
    group->io = io;
    group->prng = prng_of(io_random_seed(io), 0);
    group->stepped_ns = io_now_mono_ns(io);
    group->timer = (struct client_timer){.run = heartbeat_run, .ctx = group};
    group->lookup.timer = (struct client_timer){.run = on_metadata, .ctx = group};
    group->request.group = group;
    group->heartbeat.group = group;
    group->commit.group = group;
    (void)pthread_mutex_init(&group->lock, nullptr);
    client_cond_init(&group->changed);
    enum pyr_err err = group_init(group, options, reterr);
    if (err != PYR_OK) {
        group_free(group);
        return err;
    }
    client_timer_start(client, &group->timer, group->stepped_ns + heartbeat_interval_ns(group));
    *ret_group = group;
    return PYR_OK;
}

const char *client_group_name(const struct client_group *group)
{
    return group->options.name;
}

void client_group_close(struct client_group *group)
{
    if (!group) {
        return;
    }
    uint64_t seen = group_event_count(group);
    bool must_leave = !group->is_leaving;
    while (must_leave && !client_group_leave(group)) {
        (void)group_wait(group, seen, IO_TIME_NEVER);
        seen = group_event_count(group);
    }
    client_timer_stop(group->client, &group->timer);
    client_timer_stop(group->client, &group->lookup.timer);

    while (group_request_cancel(&group->request) || group_request_cancel(&group->heartbeat) ||
           group_request_cancel(&group->commit)) {
        (void)group_wait(group, seen, IO_TIME_NEVER);
        seen = group_event_count(group);
    }
    group_free(group);
}
