/* SPDX-License-Identifier: Apache-2.0 */
/*
  * The member's side of a rebalance, as a state machine that never waits.
 *
 *      resolving --> unjoined --> joining --> assigning --> syncing --> fetching --> stable
 *        |   ^          ^          | ^ ^      (group leader)   |                       |
 *        v   |          +-unknown--+ | +--------rejoin---------+                       v
 *       creating          member     +--------------------------------------------- revoking
 *
 * A member that leaves goes from any phase to `leaving` and `left`, through `revoking` if the
 * application has an assignment.
 *
 * Most phases send one request, and handle its response in a later step. The coordinator holds a
 * request for at most a second and then responds WAIT, and the member repeats the request.
 */
#include <inttypes.h>
#include <stdio.h>

#include "assign/consumer_protocol.h"
#include "client/consumer/group_internal.h"

/* Kafka's assignor names, in the order of enum pyr_assignor. */
static const char *const protocol_names[] = {"sticky", "range", "roundrobin"};

enum { PROTOCOLS = COUNT_OF(protocol_names) };

/* The timeout of a request that the coordinator may hold. */
enum { HELD_REQUEST_MS = CLIENT_FETCH_WAIT_MS + CLIENT_STEP_MS_MORE };

/* -- The current assignment -- */

static bool has_assignment(const struct client_group *group)
{
    return group->phase == GROUP_PHASE_STABLE || group->phase == GROUP_PHASE_REVOKING;
}

static void assignment_free(struct client_group *group)
{
    io_free(group->io, group->assignments);
    group->assignments = nullptr;
    group->assignment_count = 0;
}

const struct client_assignment *client_group_assignments(const struct client_group *group,
                                                         uint32_t *ret_count)
{
    *ret_count = has_assignment(group) ? group->assignment_count : 0;
    return group->assignments;
}

/* Return whether a topic's partition count has changed since the last rebalance. */
static bool has_grown(const struct client_group *group)
{
    for (uint32_t index = 0; index < group->options.topic_count; index++) {
        const struct group_topic *topic = &group->topics[index];
        if (client_topic_partitions(group->client, topic->topic) != topic->partitions) {
            return true;
        }
    }
    return false;
}

/* -- Finding the coordinator -- */

/* Start a wait of @timeout_ms (0: the client's timeout) for metadata, unless one is in progress. */
static void lookup_begin(struct client_group *group, uint32_t timeout_ms)
{
    if (group->lookup.wait.deadline_ns == 0) {
        group->lookup.wait.since_ns = io_now_mono_ns(group->io);
        group->lookup.wait.deadline_ns = client_deadline_ns(group->client, timeout_ms);
    }
}

/* End the wait for metadata, unless its result @err says that it goes on. Return @err. */
static enum pyr_err lookup_end(struct client_group *group, enum pyr_err err)
{
    if (err != PYR_ERR_TIMEOUT) {
        group->lookup.wait.deadline_ns = 0;
        /* A timer that runs all the same only causes a needless step. */
        (void)client_timer_try_stop(group->client, &group->lookup.timer);
    }
    return err;
}

static enum pyr_err topics_resolve(struct client_group *group, struct pyr_error *reterr)
{
    lookup_begin(group, 0);
    enum pyr_err err =
        group_lookup_poll(group->client, &group->lookup, group->coordinator.topic, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        group->phase = GROUP_PHASE_CREATING;
        return lookup_end(group, PYR_OK);
    }
    for (uint32_t index = 0; index < group->options.topic_count && err == PYR_OK; index++) {
        err = group_lookup_poll(group->client, &group->lookup, group->topics[index].topic, reterr);
    }
    TRY(lookup_end(group, err));

    coordinator_choose(group->client, group->options.name, &group->coordinator);
    group->phase = GROUP_PHASE_UNJOINED;
    return PYR_OK;
}

static enum pyr_err create_send(struct client_group *group, struct pyr_error *reterr)
{
    struct wire_message message = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = bytes_of_text(OFFSETS_TOPIC),
                            .timeout_ms = client_request_timeout_ms(group->client)}};
    const uint64_t id[] = {prng_next(&group->prng), prng_next(&group->prng)};

    memcpy(message.as.topic_create.request.value, id, sizeof id);
    return group_request_send(&group->request, &message, 0, reterr);
}

static enum pyr_err create_finish(struct client_group *group, struct pyr_error *reterr)
{
    const struct pyr_error *error = &group->request.call.error;

    group->phase = GROUP_PHASE_RESOLVING;
    bool may_exist = error->code == PYR_ERR_EXISTS || error->code == PYR_ERR_OUTCOME_UNKNOWN;
    return may_exist ? PYR_OK : client_result(error, reterr);
}

/* -- Joining -- */

static enum pyr_err member_id_choose(struct client_group *group, struct pyr_error *)
{
    (void)pthread_mutex_lock(&group->lock);
    (void)snprintf(group->id, sizeof group->id, "pyralog-%016" PRIx64 "%016" PRIx64,
                   prng_next(&group->prng), prng_next(&group->prng));
    (void)pthread_mutex_unlock(&group->lock);
    group->is_new = true;
    group->phase = GROUP_PHASE_JOINING;
    return PYR_OK;
}

/* Encode the member's subscription into newly allocated memory. It lists the first @owned_count
 * partitions of the member's last assignment as still owned. Return NULL if out of memory. */
static uint8_t *subscription_make(struct client_group *group,
                                  uint32_t owned_count,
                                  size_t *ret_bytes)
{
    uint32_t topics = group->options.topic_count;
    struct bytes *names = CLIENT_NEW(group->io, struct bytes, topics);
    if (!names) {
        return nullptr;
    }
    for (uint32_t index = 0; index < topics; index++) {
        names[index] = bytes_of_text(group->topics[index].name);
    }
    const struct subscription subscription = {.topics = names,
                                              .topic_count = topics,
                                              .parts = group->owned,
                                              .part_count = owned_count,
                                              .generation = group->owned_generation};
    uint8_t *data = io_alloc(group->io, subscription_put(&subscription, nullptr), 1);
    if (data) {
        *ret_bytes = subscription_put(&subscription, data);
    }
    io_free(group->io, names);
    return data;
}

/* Handle a successful join response: keep it, and adopt its generation. */
static void on_joined(struct client_group *group)
{
    const struct wire_group_join_response *response = &group->join.response.as.group_join_response;

    client_call_release(group->client, &group->join);
    group->join = group->request.call;
    group->request.call = (struct client_call){0};

    (void)pthread_mutex_lock(&group->lock);
    group->generation = response->generation;
    group->must_join = false;
    group->is_lost = false;
    group->confirmed_ns = io_now_mono_ns(group->io);
    (void)pthread_mutex_unlock(&group->lock);
    group_assignments_free(group->client, &group->computed);
    for (uint32_t index = 0; index < group->options.topic_count; index++) {
        struct group_topic *topic = &group->topics[index];
        topic->partitions = client_topic_partitions(group->client, topic->topic);
    }
    bool is_leader = bytes_equal(response->group_leader, bytes_of_text(group->id));
    group->watches_growth = is_leader;
    bool must_assign = is_leader && !response->has_assignment && response->member_count > 0;
    group->phase = must_assign ? GROUP_PHASE_ASSIGNING : GROUP_PHASE_SYNCING;
}

static enum pyr_err join_send(struct client_group *group, struct pyr_error *reterr)
{
    size_t bytes = 0;
    size_t bare_bytes = 0;
    uint8_t *data = subscription_make(group, group->owned_count, &bytes);
    uint8_t *bare = subscription_make(group, 0, &bare_bytes);
    if (!data || !bare) {
        io_free(group->io, bare);
        io_free(group->io, data);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while joining a group");
    }
    /* Also offer the cooperative rebalance protocol, as the last choice, in case the group's Kafka
     * clients support no other. Its subscription lists no owned partitions: listing one would mean
     * that this member is still reading it, but the member has already revoked them all. */
    struct wire_group_protocol protocols[PROTOCOLS + 1] = {
        [PROTOCOLS] = {.name = bytes_of_text(ASSIGNOR_COOPERATIVE),
                       .metadata = {bare, bare_bytes}}};
    for (uint32_t index = 0; index < PROTOCOLS; index++) { /* Preferred assignor first. */
        uint32_t which = (group->options.assignor + index) % PROTOCOLS;
        protocols[index] =
            (struct wire_group_protocol){.name = bytes_of_text(protocol_names[which]),
                                         .metadata = {data, bytes}};
    }
    const struct wire_group_request identity = group_identity(group);
    struct wire_message message = {
        .kind = WIRE_GROUP_JOIN,
        .as.group_join = {.log = identity.log,
                          .group = identity.group,
                          .member = identity.member,
                          .is_new = group->is_new,
                          .instance = identity.instance,
                          .client = bytes_of_text(group->client->name),
                          .session_ms = group->options.session_ms,
                          .rebalance_ms = group->options.rebalance_ms,
                          .wait_ms = CLIENT_FETCH_WAIT_MS,
                          .type = bytes_of_text("consumer"),
                          .protocols = protocols,
                          .protocol_count = PROTOCOLS + 1,
                          .keeps_offsets = group->options.keeps_offsets}};
    enum pyr_err err = group_request_send(&group->request, &message, HELD_REQUEST_MS, reterr);
    io_free(group->io, data);
    io_free(group->io, bare);
    return err;
}

/* Handle the coordinator's status code @verdict in response to a join or sync: continue, rejoin the
 * group, or fail. */
static enum pyr_err on_rejected(struct client_group *group,
                                enum wire_verdict verdict,
                                struct pyr_error *reterr)
{
    switch ((uint32_t)verdict) {
    case WIRE_VERDICT_DONE:
    case WIRE_VERDICT_WAIT:
        return PYR_OK;
    case WIRE_VERDICT_REJOIN:
    case WIRE_VERDICT_OLD:
        group->phase = GROUP_PHASE_JOINING;
        return PYR_OK;
    case WIRE_VERDICT_NO_MEMBER:
        group->phase = GROUP_PHASE_UNJOINED;
        return PYR_OK;
    case WIRE_VERDICT_FENCED:
        (void)pthread_mutex_lock(&group->lock);
        group->is_fenced = true;
        (void)pthread_mutex_unlock(&group->lock);
        return err_set(reterr, PYR_ERR_CONDITION,
                       "fenced: instance ID '%s' is in use by another member",
                       group->options.instance);
    default:
        ASSERT(!reterr || reterr->code != PYR_OK);
        return PYR_ERR_CONDITION;
    }
}

static enum pyr_err join_finish(struct client_group *group, struct pyr_error *reterr)
{
    const struct client_call *call = &group->request.call;
    enum pyr_err err = client_result(&call->error, reterr);
    if (err != PYR_OK && err != PYR_ERR_CONDITION) {
        return err;
    }
    ASSERT(call->response.kind == WIRE_GROUP_JOIN_RESPONSE);
    enum wire_verdict verdict = (enum wire_verdict)call->response.as.group_join_response.verdict;
    /* `is_new` tells the coordinator to accept a member ID that it does not know. Keep the flag set
     * until the join completes, because only then is the ID persisted. If the coordinator fails
     * over before that, its successor knows a restarted static member only by its old ID, and would
     * fence the new ID if the flag were clear. */
    if (verdict != WIRE_VERDICT_WAIT) {
        group->is_new = false;
    }
    if (verdict != WIRE_VERDICT_DONE) {
        return on_rejected(group, verdict, reterr);
    }
    on_joined(group);
    return PYR_OK;
}

static enum pyr_err assignments_compute(struct client_group *group, struct pyr_error *reterr)
{
    const struct wire_group_join_response *response = &group->join.response.as.group_join_response;

    lookup_begin(group, CLIENT_STEP_MS_MORE);
    enum pyr_err err = group_assignments_compute(group->client, response, &group->lookup,
                                                 &group->computed, reterr);
    if (lookup_end(group, err) != PYR_ERR_TIMEOUT) {
        /* After a failure, the member must rejoin instead of sending GROUP_SYNC, because that
         * request would give every member an empty assignment. */
        group->phase = err == PYR_OK ? GROUP_PHASE_SYNCING : GROUP_PHASE_JOINING;
    }
    return err;
}

/* -- Syncing -- */

uint32_t client_group_topic_index(const struct client_group *group, struct bytes name)
{
    uint32_t index = 0;
    while (index < group->options.topic_count &&
           !bytes_equal(bytes_of_text(group->topics[index].name), name)) {
        index++;
    }
    return index;
}

/* Decode @assignment into @assignments and @owned. Return the partition count. */
static uint32_t assignment_read(struct client_group *group,
                                struct bytes assignment,
                                struct client_assignment *assignments,
                                struct subscription_part *owned)
{
    struct subscription_walk walk;
    struct subscription_part part;
    uint32_t count = 0;
    assignment_begin(&walk, assignment);
    while (subscription_part(&walk, &part)) {
        uint32_t index = client_group_topic_index(group, part.topic);
        struct client_topic *topic =
            index < group->options.topic_count ? group->topics[index].topic : nullptr;
        if (!topic || part.number >= client_topic_partitions(group->client, topic)) {
            /* Skip a partition that this client does not know, because its metadata is older than
             * the group leader's. The member rejoins when its metadata has caught up. */
            group->watches_growth = true;
            continue;
        }
        assignments[count] = (struct client_assignment){
            .topic = group->topics[index].name,
            .number = part.number,
            .partition = client_topic_partition(group->client, topic, part.number),
            .offset = -1};
        owned[count] =
            (struct subscription_part){bytes_of_text(group->topics[index].name), part.number};
        count++;
    }
    return count;
}

/* Adopt @assignment, whose committed offsets are still to be fetched. */
static enum pyr_err assignment_adopt(struct client_group *group,
                                     struct bytes assignment,
                                     struct pyr_error *reterr)
{
    /* Compute an upper bound on the number of partitions: each takes at least four bytes of the
     * encoded assignment. */
    uint32_t count = (uint32_t)(assignment.count / sizeof(int32_t));
    struct client_assignment *assignments = CLIENT_NEW(group->io, struct client_assignment, count);
    struct subscription_part *owned = CLIENT_NEW(group->io, struct subscription_part, count);
    if (!assignments || !owned) {
        io_free(group->io, assignments);
        io_free(group->io, owned);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the assigned partitions");
    }
    count = assignment_read(group, assignment, assignments, owned);

    assignment_free(group);
    io_free(group->io, group->owned);
    group->owned = owned;
    group->owned_count = count;
    group->owned_generation = group->generation;
    group->assignments = assignments;
    group->assignment_count = count;
    group->fetched_count = 0;
    return PYR_OK;
}

/* Fetch more committed offsets, or pass the assignment to the application if all are known. */
static void assignment_continue(struct client_group *group)
{
    if (group->fetched_count < group->assignment_count) {
        group->phase = GROUP_PHASE_FETCHING;
        return;
    }
    group->phase = GROUP_PHASE_STABLE;
    group->options.on_assigned(group->options.ctx, group->assignments,
                               group->assignment_count); /* CLG-1 */
}

static enum pyr_err sync_send(struct client_group *group, struct pyr_error *reterr)
{
    const struct wire_group_request identity = group_identity(group);
    struct wire_message message = {.kind = WIRE_GROUP_SYNC,
                                   .as.group_sync = {.log = identity.log,
                                                     .group = identity.group,
                                                     .member = identity.member,
                                                     .instance = identity.instance,
                                                     .generation = identity.generation,
                                                     .wait_ms = CLIENT_FETCH_WAIT_MS,
                                                     .shares = group->computed.rows,
                                                     .share_count = group->computed.count}};

    return group_request_send(&group->request, &message, HELD_REQUEST_MS, reterr);
}

static enum pyr_err sync_finish(struct client_group *group, struct pyr_error *reterr)
{
    const struct client_call *call = &group->request.call;
    const struct wire_group_sync_response *response = &call->response.as.group_sync_response;
    enum pyr_err err = client_result(&call->error, reterr);
    if (err != PYR_OK && err != PYR_ERR_CONDITION) {
        return err;
    }
    ASSERT(call->response.kind == WIRE_GROUP_SYNC_RESPONSE);
    if (response->verdict != WIRE_VERDICT_DONE) {
        return on_rejected(group, (enum wire_verdict)response->verdict, reterr);
    }
    TRY(assignment_adopt(group, response->assignment, reterr));
    assignment_continue(group);
    return PYR_OK;
}

static enum pyr_err fetch_finish(struct client_group *group, struct pyr_error *reterr)
{
    group->phase = GROUP_PHASE_SYNCING; /* After an error, check that the assignment still holds. */
    TRY(group_offsets_store(group, reterr));
    assignment_continue(group);
    return PYR_OK;
}

/* -- Revoking and leaving -- */

/* Start to revoke the assignment if the member must rejoin or wants to leave. */
static void revoke_if_needed(struct client_group *group)
{
    ASSERT(group->phase == GROUP_PHASE_STABLE);

    (void)pthread_mutex_lock(&group->lock);
    uint64_t expiry_ns = group->confirmed_ns + (group->options.session_ms * NS_PER_MS);
    /* A member that leaves tries its last commit even if its session may have expired. */
    bool is_expired = group->stepped_ns >= expiry_ns && !group->is_leaving;
    bool is_lost = group->is_lost || group->is_fenced || is_expired;
    bool must_revoke = is_lost || group->must_join || group->is_leaving;
    (void)pthread_mutex_unlock(&group->lock);

    if (must_revoke || (group->watches_growth && has_grown(group))) {
        group->is_revoked_as_lost = is_lost;
        group->phase = GROUP_PHASE_REVOKING;
    }
}

static enum pyr_err assignment_revoke(struct client_group *group, struct pyr_error *)
{
    if (!group->options.on_revoked(group->options.ctx, group->assignments, group->assignment_count,
                                   group->is_revoked_as_lost)) { /* CLG-1 */
        return PYR_ERR_TIMEOUT;
    }
    assignment_free(group);
    /* Keep the member ID. If the ID has expired, the coordinator's join response says so. */
    group->phase = GROUP_PHASE_JOINING;
    return PYR_OK;
}

static enum pyr_err leave_send(struct client_group *group, struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_GROUP_LEAVE,
                                   .as.group_request = group_identity(group)};

    return group_request_send(&group->request, &message, CLIENT_STEP_MS_MORE, reterr);
}

/* If the request was lost, the coordinator removes the member when its session expires. */
static enum pyr_err leave_finish(struct client_group *group, struct pyr_error *)
{
    group->phase = GROUP_PHASE_LEFT;
    return PYR_OK;
}

/* -- Steps -- */

/* What each phase does. `finish` runs after the response to `send`, if there is a request. It sets
 * the next phase, or leaves the phase to repeat it. */
static const struct {
    enum pyr_err (*send)(struct client_group *group, struct pyr_error *reterr);
    enum pyr_err (*finish)(struct client_group *group, struct pyr_error *reterr);
} phases[] = {
    [GROUP_PHASE_RESOLVING] = {nullptr, topics_resolve},
    [GROUP_PHASE_CREATING] = {create_send, create_finish},
    [GROUP_PHASE_UNJOINED] = {nullptr, member_id_choose},
    [GROUP_PHASE_JOINING] = {join_send, join_finish},
    [GROUP_PHASE_ASSIGNING] = {nullptr, assignments_compute},
    [GROUP_PHASE_SYNCING] = {sync_send, sync_finish},
    [GROUP_PHASE_FETCHING] = {group_offsets_request, fetch_finish},
    [GROUP_PHASE_REVOKING] = {nullptr, assignment_revoke},
    [GROUP_PHASE_LEAVING] = {leave_send, leave_finish},
};

/* Do the work of the current phase. PYR_ERR_TIMEOUT: it waits for an event. */
static enum pyr_err phase_run(struct client_group *group, struct pyr_error *reterr)
{
    ASSERT(group->phase < COUNT_OF(phases) && phases[group->phase].finish);

    if (!phases[group->phase].send) {
        return phases[group->phase].finish(group, reterr);
    }
    if (!group->has_request) {
        TRY(phases[group->phase].send(group, reterr));
        group->has_request = true;
    }
    if (group_request_is_in_flight(&group->request)) {
        return PYR_ERR_TIMEOUT;
    }
    group->has_request = false;
    enum pyr_err err = phases[group->phase].finish(group, reterr);
    client_call_release(group->client, &group->request.call);

    /* A request that has timed out is simply repeated. */
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

enum pyr_err client_group_resolve(struct client_group *group, struct pyr_error *reterr)
{
    uint64_t deadline_ns = client_deadline_ns(group->client, 0);

    while (group->phase < GROUP_PHASE_UNJOINED) {
        uint64_t seen = group_event_count(group);
        enum pyr_err err = phase_run(group, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            (void)group_wait(group, seen, IO_TIME_NEVER);
            continue;
        }
        TRY(err);
        if (group->phase < GROUP_PHASE_UNJOINED && io_now_mono_ns(group->io) >= deadline_ns) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "timed out creating the topic " OFFSETS_TOPIC);
        }
    }
    return PYR_OK;
}

/* Run phases until the member is stable. PYR_ERR_TIMEOUT: a phase waits for an event. */
static enum pyr_err rebalance_advance(struct client_group *group, struct pyr_error *reterr)
{
    for (;;) {
        (void)pthread_mutex_lock(&group->lock);
        group->stepped_ns = io_now_mono_ns(group->io);
        bool is_fenced = group->is_fenced;
        (void)pthread_mutex_unlock(&group->lock);

        if (group->phase == GROUP_PHASE_STABLE) {
            revoke_if_needed(group);
        }
        if (group->phase == GROUP_PHASE_STABLE) {
            return PYR_OK;
        }
        if (is_fenced && !has_assignment(group)) {
            return on_rejected(group, WIRE_VERDICT_FENCED, reterr);
        }
        TRY(phase_run(group, reterr));
    }
}

enum pyr_err client_group_step(struct client_group *group,
                               uint32_t timeout_ms,
                               struct pyr_error *reterr)
{
    uint64_t deadline_ns = io_now_mono_ns(group->io) + (timeout_ms * NS_PER_MS);
    uint64_t seen = 0;
    ASSERT(!group->is_leaving);

    do {
        seen = group_event_count(group);
        enum pyr_err err = rebalance_advance(group, reterr);
        if (err != PYR_ERR_TIMEOUT) {
            return err;
        }
    } while (group_wait(group, seen, deadline_ns));
    return err_set(reterr, PYR_ERR_TIMEOUT, "the group is rebalancing");
}

/* Stop the timers, the heartbeat and any request of a rebalance. Return false if that takes another
 * step. */
static bool activity_stop(struct client_group *group)
{
    if (!client_timer_try_stop(group->client, &group->timer) ||
        !client_timer_try_stop(group->client, &group->lookup.timer)) {
        /* A timer's callback is short, so ask for the next step at once. */
        (void)pthread_mutex_lock(&group->lock);
        group_notify(group);
        (void)pthread_mutex_unlock(&group->lock);
        return false;
    }
    bool has_heartbeat = group_request_cancel(&group->heartbeat);
    bool has_request = group_request_cancel(&group->request);
    return !has_heartbeat && !has_request;
}

/* Return whether the member must tell the coordinator that it leaves. */
static bool must_send_leave(struct client_group *group)
{
    bool keeps_partitions = group->options.instance && !group->options.only_commits;

    (void)pthread_mutex_lock(&group->lock);
    bool is_fenced = group->is_fenced;
    (void)pthread_mutex_unlock(&group->lock);
    return group->phase > GROUP_PHASE_UNJOINED && !is_fenced && !keeps_partitions;
}

bool client_group_leave(struct client_group *group)
{
    (void)pthread_mutex_lock(&group->lock);
    group->is_leaving = true;
    (void)pthread_mutex_unlock(&group->lock);

    if (group->phase < GROUP_PHASE_LEAVING) {
        if (!activity_stop(group)) {
            return false;
        }
        group->has_request = false;
        if (group->phase == GROUP_PHASE_STABLE) {
            revoke_if_needed(group);
        }
        if (group->phase == GROUP_PHASE_REVOKING && phase_run(group, nullptr) != PYR_OK) {
            return false;
        }
        group->phase = must_send_leave(group) ? GROUP_PHASE_LEAVING : GROUP_PHASE_LEFT;
    }
    if (group->phase == GROUP_PHASE_LEAVING && phase_run(group, nullptr) == PYR_ERR_TIMEOUT) {
        return false;
    }
    group->phase = GROUP_PHASE_LEFT;
    return true;
}
