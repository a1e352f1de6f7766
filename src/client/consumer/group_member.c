/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes a consumer group member, and sends its heartbeats.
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
    enum pyr_err err = client_run(client, &route, &message, NULL, reterr);
    return err == PYR_ERR_EXISTS ? PYR_OK : err;
}

enum pyr_err client_find_coordinator(struct client *client,
                                     const char *name,
                                     bool should_create,
                                     uint32_t timeout_ms,
                                     struct client_coordinator *ret_coordinator,
                                     struct pyr_error *reterr)
{
    struct client_topic *topic = NULL;
    enum pyr_err err = client_topic_open(client, OFFSETS_TOPIC, timeout_ms, &topic, reterr);
    if (err == PYR_ERR_NOT_FOUND && should_create) {
        TRY(groups_topic_create(client, timeout_ms, reterr));
        err = client_topic_open(client, OFFSETS_TOPIC, timeout_ms, &topic, reterr);
    }
    TRY(err);
    int32_t number =
        partitioner_partition(bytes_of_text(name), (int32_t)client_topic_partitions(client, topic));
    ret_coordinator->topic = topic;
    ret_coordinator->partition = client_topic_partition(client, topic, (uint32_t)number);
    ret_coordinator->log = client_partition_log(client, ret_coordinator->partition);
    return PYR_OK;
}

enum pyr_err group_call_coordinator(struct client_group *group,
                                    struct client_call *call,
                                    struct wire_message *message,
                                    uint32_t timeout_ms,
                                    struct pyr_error *reterr)
{
    *call = (struct client_call){.target = CLIENT_LEADER,
                                 .partition = group->coordinator.partition,
                                 .is_idempotent = true,
                                 .deadline_ns = client_deadline_ns(group->client, timeout_ms)};
    return client_call_sync(group->client, call, message, NULL, reterr);
}

/* -- Coordinator responses -- */

struct wire_group_request group_identity(const struct client_group *group)
{
    const char *instance = group->options.instance ? group->options.instance : "";
    return (struct wire_group_request){.log = group->coordinator.log,
                                       .group = bytes_of_text(group->options.name),
                                       .member = bytes_of_text(group->id),
                                       .instance = bytes_of_text(instance),
                                       .generation = group->generation};
}

void group_apply_verdict(struct client_group *group,
                         enum wire_verdict verdict,
                         int32_t generation,
                         uint64_t sent_ns)
{
    bool is_member = verdict == WIRE_VERDICT_DONE || verdict == WIRE_VERDICT_WAIT ||
                     verdict == WIRE_VERDICT_REJOIN;
    (void)pthread_mutex_lock(&group->lock);
    if (generation != group->generation) {
        /* Ignore the coordinator's response. It is for an earlier group generation, and the member
         * has rejoined since. */
    } else if (is_member) {
        group->confirmed_ns = MAX(sent_ns, group->confirmed_ns);
        if (verdict == WIRE_VERDICT_REJOIN) {
            group->must_join = true;
        }
    } else if (verdict <= WIRE_VERDICT_NO_GROUP) {
        group->is_lost = true;
        if (verdict == WIRE_VERDICT_FENCED) {
            group->is_fenced = true;
        }
    }
    (void)pthread_mutex_unlock(&group->lock);
}

/* -- Heartbeats -- */

static void heartbeat_done(struct client_call *call)
{
    struct client_group *group = call->ctx;
    bool has_verdict = call->error.code == PYR_OK || call->error.code == PYR_ERR_CONDITION;
    if (call->response.kind == WIRE_GROUP_HEARTBEAT_RESPONSE && has_verdict) {
        group_apply_verdict(group, (enum wire_verdict)call->response.as.group_response.verdict,
                            group->heartbeat_generation, group->heartbeat_ns);
    }
    client_call_release(group->client, call);
    (void)pthread_mutex_lock(&group->lock);
    ASSERT(group->is_heartbeat_in_flight);
    group->is_heartbeat_in_flight = false;
    (void)pthread_cond_broadcast(&group->idle);
    (void)pthread_mutex_unlock(&group->lock);
}

static uint64_t heartbeat_interval_ns(const struct client_group *group)
{
    uint32_t third_ms = group->options.session_ms / 3;
    return MIN(third_ms, CLIENT_HEARTBEAT_MS_MAX) * NS_PER_MS;
}

static void heartbeat_run(struct client_timer *timer)
{
    struct client_group *group = timer->ctx;
    uint64_t now_ns = io_now_mono_ns(group->io);
    (void)pthread_mutex_lock(&group->lock);
    bool is_stuck = now_ns > group->stepped_ns + group->options.rebalance_ms * NS_PER_MS;
    bool is_member = group->generation > 0 && !group->is_lost;
    bool is_due = is_member && !group->is_closing && !group->is_heartbeat_in_flight && !is_stuck;
    struct wire_message message = {.kind = WIRE_GROUP_HEARTBEAT,
                                   .as.group_request = group_identity(group)};
    if (is_due) {
        ASSERT(!group->heartbeat.response_frame);
        group->is_heartbeat_in_flight = true;
        group->heartbeat_ns = now_ns;
        group->heartbeat_generation = group->generation;
        group->heartbeat =
            (struct client_call){.target = CLIENT_LEADER,
                                 .partition = group->coordinator.partition,
                                 .is_idempotent = true,
                                 .deadline_ns = now_ns + group->options.session_ms * NS_PER_MS,
                                 .done = heartbeat_done,
                                 .ctx = group};
    }
    bool is_closing = group->is_closing;
    (void)pthread_mutex_unlock(&group->lock);
    if (is_due &&
        client_call_start(group->client, &group->heartbeat, &message, NULL, NULL) != PYR_OK) {
        /* The heartbeat could not be sent. Run its completion callback, so that the next heartbeat
         * can start. */
        heartbeat_done(&group->heartbeat);
    }
    if (!is_closing) {
        client_timer_start(group->client, timer, now_ns + heartbeat_interval_ns(group));
    }
}

/* -- Opening and closing -- */

/* Copy @text to *@place and advance the pointer. Return NULL if @text is NULL. */
static const char *text_copy(char **place, const char *text)
{
    if (!text) {
        return NULL;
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
    group->options.topics = NULL;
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
    TRY(client_find_coordinator(group->client, options->name, true, 0, &group->coordinator,
                                reterr));
    for (uint32_t index = 0; index < options->topic_count; index++) {
        struct group_topic *topic = &group->topics[index];
        TRY(client_topic_open(group->client, topic->name, 0, &topic->topic, reterr));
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
    ASSERT(!group->is_heartbeat_in_flight);
    for (uint32_t index = 0; group->topics && index < group->options.topic_count; index++) {
        client_topic_close(client, group->topics[index].topic);
    }
    client_topic_close(client, group->coordinator.topic);
    group_assignments_free(client, &group->computed);
    client_call_release(client, &group->join);
    io_free(group->io, group->owned);
    io_free(group->io, group->assignments);
    io_free(group->io, group->topics);
    io_free(group->io, group->texts);
    (void)pthread_cond_destroy(&group->idle);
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
    struct client_group *group = io_alloc(io, sizeof *group, _Alignof(struct client_group));
    if (!group) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a group member");
    }
    group->client = client;
    group->io = io;
    group->prng = prng_of(io_random_seed(io), 0);
    group->stepped_ns = io_now_mono_ns(io);
    group->timer = (struct client_timer){.run = heartbeat_run, .ctx = group};
    (void)pthread_mutex_init(&group->lock, NULL);
    client_cond_init(&group->idle);
    enum pyr_err err = group_init(group, options, reterr);
    if (err != PYR_OK) {
        group_free(group);
        return err;
    }
    client_timer_start(client, &group->timer, group->stepped_ns + heartbeat_interval_ns(group));
    *ret_group = group;
    return PYR_OK;
}

void client_group_close(struct client_group *group)
{
    if (!group) {
        return;
    }
    (void)pthread_mutex_lock(&group->lock);
    group->is_closing = true;
    bool is_lost = group->is_lost || group->is_fenced;
    (void)pthread_mutex_unlock(&group->lock);
    client_timer_stop(group->client, &group->timer);
    (void)pthread_mutex_lock(&group->lock);
    while (group->is_heartbeat_in_flight) {
        client_call_cancel(group->client, &group->heartbeat);
        (void)pthread_cond_wait(&group->idle, &group->lock);
    }
    (void)pthread_mutex_unlock(&group->lock);
    group_revoke(group, is_lost);
    (void)pthread_mutex_lock(&group->lock);
    while (group->is_committing || group->callbacks_running > 0) {
        (void)pthread_cond_wait(&group->idle, &group->lock);
    }
    (void)pthread_mutex_unlock(&group->lock);
    bool keeps_partitions = group->options.instance && !group->options.only_commits;
    if (group->phase != GROUP_PHASE_UNJOINED && !is_lost && !keeps_partitions) {
        /* If this request to leave the group is lost, the coordinator removes the member when its
         * session expires. */
        struct client_call call;
        struct wire_message message = {.kind = WIRE_GROUP_LEAVE,
                                       .as.group_request = group_identity(group)};
        (void)group_call_coordinator(group, &call, &message, CLIENT_STEP_MS_MORE, NULL);
        client_call_release(group->client, &call);
    }
    group_free(group);
}
