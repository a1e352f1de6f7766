/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member's side of a rebalance.
 *
 *      unjoined --new ID--> joining --all joined--> syncing --leader assigned--> stable
 *         ^                  |  ^  ^                   |                           |
 *         +--unknown member--+  |  +------rejoin-------+                           |
 *                               +------------------revoke and rejoin---------------+
 *
 * The coordinator holds a request for at most a second and then responds WAIT. The member repeats
 * the request, so the application is never blocked much longer than its timeout.
 */
#include <inttypes.h>
#include <stdio.h>

#include "assign/consumer_protocol.h"
#include "client/consumer/group_internal.h"

/* Kafka's assignor names, in the order of enum pyr_assignor. */
static const char *const protocol_names[] = {"sticky", "range", "roundrobin"};

enum { PROTOCOLS = COUNT_OF(protocol_names) };

/* -- The current assignment -- */

void group_revoke(struct client_group *group, bool is_lost)
{
    struct client_assignment *assignments = group->assignments;
    if (!assignments) {
        return;
    }
    group->options.on_revoked(group->options.ctx, assignments, group->assignment_count,
                              is_lost); /* CLG-1 */
    io_free(group->io, assignments);
    group->assignments = NULL;
    group->assignment_count = 0;
}

const struct client_assignment *client_group_assignments(const struct client_group *group,
                                                         uint32_t *ret_count)
{
    *ret_count = group->assignment_count;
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

/* -- Joining -- */

/* Encode the member's subscription into newly allocated memory. It lists the first @owned_count
 * partitions of the member's last assignment as still owned. Return NULL if out of memory. */
static uint8_t *subscription_make(struct client_group *group,
                                  uint32_t owned_count,
                                  size_t *ret_bytes)
{
    uint32_t topics = group->options.topic_count;
    struct bytes *names = CLIENT_NEW(group->io, struct bytes, topics);
    if (!names) {
        return NULL;
    }
    for (uint32_t index = 0; index < topics; index++) {
        names[index] = bytes_of_text(group->topics[index].name);
    }
    const struct subscription subscription = {.topics = names,
                                              .topic_count = topics,
                                              .parts = group->owned,
                                              .part_count = owned_count,
                                              .generation = group->owned_generation};
    uint8_t *data = io_alloc(group->io, subscription_put(&subscription, NULL), 1);
    if (data) {
        *ret_bytes = subscription_put(&subscription, data);
    }
    io_free(group->io, names);
    return data;
}

/* Handle a successful join response: adopt its generation, and compute the assignment if this
 * member is the group leader. */
static enum pyr_err on_joined(struct client_group *group, struct pyr_error *reterr)
{
    const struct wire_group_join_response *response = &group->join.response.as.group_join_response;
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
    if (is_leader && !response->has_assignment && response->member_count > 0) {
        /* If computing the assignment fails, the member must rejoin instead of sending GROUP_SYNC,
         * because that request would give every member an empty assignment. */
        TRY(group_assignments_compute(group->client, response, &group->computed, reterr));
    }
    group->phase = GROUP_PHASE_SYNCING;
    return PYR_OK;
}

/* Send a join request, which the coordinator may hold for @wait_ms. */
static enum pyr_err join_send(struct client_group *group,
                              uint32_t wait_ms,
                              struct pyr_error *reterr)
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
                          .wait_ms = wait_ms,
                          .type = bytes_of_text("consumer"),
                          .protocols = protocols,
                          .protocol_count = PROTOCOLS + 1,
                          .keeps_offsets = group->options.keeps_offsets}};
    ASSERT(group->phase == GROUP_PHASE_JOINING);
    client_call_release(group->client, &group->join);
    enum pyr_err err = group_call_coordinator(group, &group->join, &message,
                                              wait_ms + CLIENT_STEP_MS_MORE, reterr);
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

static enum pyr_err join_step(struct client_group *group,
                              uint32_t wait_ms,
                              struct pyr_error *reterr)
{
    if (group->phase == GROUP_PHASE_UNJOINED) {
        (void)snprintf(group->id, sizeof group->id, "pyralog-%016" PRIx64 "%016" PRIx64,
                       prng_next(&group->prng), prng_next(&group->prng));
        group->is_new = true;
        group->phase = GROUP_PHASE_JOINING;
    }
    enum pyr_err err = join_send(group, wait_ms, reterr);
    if (err != PYR_OK && err != PYR_ERR_CONDITION) {
        return err;
    }
    ASSERT(group->join.response.kind == WIRE_GROUP_JOIN_RESPONSE);
    enum wire_verdict verdict =
        (enum wire_verdict)group->join.response.as.group_join_response.verdict;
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
    return on_joined(group, reterr);
}

/* -- Syncing -- */

/* Return the index of the subscribed topic @name, or topic_count if there is none. */
static uint32_t topic_named(const struct client_group *group, struct bytes name)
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
        uint32_t index = topic_named(group, part.topic);
        struct client_topic *topic =
            index < group->options.topic_count ? group->topics[index].topic : NULL;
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

/* Adopt @assignment, fetch its committed offsets, and run the assign callback. */
static enum pyr_err assignment_adopt(struct client_group *group,
                                     struct bytes assignment,
                                     struct pyr_error *reterr)
{
    /* Compute an upper bound on the number of partitions: each takes at least four bytes of the
     * encoded assignment. */
    uint32_t count = (uint32_t)(assignment.count / sizeof(int32_t));
    struct client_assignment *assignments = CLIENT_NEW(group->io, struct client_assignment, count);
    struct subscription_part *owned = CLIENT_NEW(group->io, struct subscription_part, count);
    enum pyr_err err;
    if (assignments && owned) {
        count = assignment_read(group, assignment, assignments, owned);
        err = group_fetch_offsets(group, assignments, count, reterr);
    } else {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the assigned partitions");
    }
    if (err != PYR_OK) {
        io_free(group->io, assignments);
        io_free(group->io, owned);
        return err;
    }
    ASSERT(!group->assignments);
    io_free(group->io, group->owned);
    group->owned = owned;
    group->owned_count = count;
    group->owned_generation = group->generation;
    group->assignments = assignments;
    group->assignment_count = count;
    group->phase = GROUP_PHASE_STABLE;
    group->options.on_assigned(group->options.ctx, assignments, count); /* CLG-1 */
    return PYR_OK;
}

static enum pyr_err sync_step(struct client_group *group,
                              uint32_t wait_ms,
                              struct pyr_error *reterr)
{
    const struct wire_group_request identity = group_identity(group);
    struct client_call call;
    struct wire_message message = {.kind = WIRE_GROUP_SYNC,
                                   .as.group_sync = {.log = identity.log,
                                                     .group = identity.group,
                                                     .member = identity.member,
                                                     .instance = identity.instance,
                                                     .generation = identity.generation,
                                                     .wait_ms = wait_ms,
                                                     .shares = group->computed.rows,
                                                     .share_count = group->computed.count}};
    enum pyr_err err =
        group_call_coordinator(group, &call, &message, wait_ms + CLIENT_STEP_MS_MORE, reterr);
    if (err == PYR_OK || err == PYR_ERR_CONDITION) {
        const struct wire_group_sync_response *response = &call.response.as.group_sync_response;
        ASSERT(call.response.kind == WIRE_GROUP_SYNC_RESPONSE);
        enum wire_verdict verdict = (enum wire_verdict)response->verdict;
        if (verdict == WIRE_VERDICT_DONE) {
            err = assignment_adopt(group, response->assignment, reterr);
        } else {
            err = on_rejected(group, verdict, reterr);
        }
    }
    client_call_release(group->client, &call);
    return err;
}

/* -- Steps -- */

/* Revoke the assignment if the member must rejoin. */
static void revoke_if_needed(struct client_group *group, uint64_t now_ns)
{
    (void)pthread_mutex_lock(&group->lock);
    group->stepped_ns = now_ns;
    uint64_t session_ns = group->options.session_ms * NS_PER_MS;
    bool is_session_expired = group->generation > 0 && now_ns > group->confirmed_ns + session_ns;
    bool is_lost = group->is_lost || is_session_expired;
    bool must_join = group->must_join || is_lost;
    (void)pthread_mutex_unlock(&group->lock);
    if (group->phase != GROUP_PHASE_STABLE) {
        return;
    }
    if (must_join || (group->watches_growth && has_grown(group))) {
        group_revoke(group, is_lost);
        /* Keep the member ID. If the ID has expired, the coordinator's join response says so. */
        group->phase = GROUP_PHASE_JOINING;
    }
}

enum pyr_err client_group_step(struct client_group *group,
                               uint32_t timeout_ms,
                               struct pyr_error *reterr)
{
    uint64_t now_ns = io_now_mono_ns(group->io);
    uint64_t deadline_ns = now_ns + timeout_ms * NS_PER_MS;
    revoke_if_needed(group, now_ns);
    (void)pthread_mutex_lock(&group->lock);
    bool is_fenced = group->is_fenced;
    (void)pthread_mutex_unlock(&group->lock);
    if (is_fenced) {
        group_revoke(group, true);
        return on_rejected(group, WIRE_VERDICT_FENCED, reterr);
    }
    for (bool is_first = true; group->phase != GROUP_PHASE_STABLE; is_first = false) {
        now_ns = io_now_mono_ns(group->io);
        if (!is_first && now_ns >= deadline_ns) {
            return err_set(reterr, PYR_ERR_TIMEOUT, "the group is rebalancing");
        }
        uint64_t left_ms = now_ns < deadline_ns ? (deadline_ns - now_ns) / NS_PER_MS : 0;
        uint32_t wait_ms = (uint32_t)MIN(left_ms, CLIENT_FETCH_WAIT_MS);
        if (group->phase == GROUP_PHASE_SYNCING) {
            TRY(sync_step(group, wait_ms, reterr));
        } else {
            TRY(join_step(group, wait_ms, reterr));
        }
    }
    return PYR_OK;
}
