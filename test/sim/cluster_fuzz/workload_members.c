/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members of a KIP-848 group and of a share group. They join, leave, crash, stall, lose responses,
 * change their subscriptions and are slow to give partitions back, while a topic grows. In some
 * runs, the consumers also change between the KIP-848 and the classic protocol. No confirmed offset
 * may be lost.
 *
 * A member has a lease: neither its session nor its rebalance timeout can end until SIM_SESSION_MS
 * after it sent a successful heartbeat that left it nothing to give back. Only members with a lease
 * are promised anything. After the faults end, both groups must settle and cover all partitions,
 * and no share partition with unfinished records may stand still, each within PROGRESS_MS.
 */
#include "sim/cluster_fuzz/workload_members.h"

#include <stdlib.h>

#include "node/service/settings.h"

enum { HEARTBEAT_MS = 500, ADMIN_MS = 300, GROW_MS = 15000, ROLL_MS = 12000 };

/* A member may stall for two sessions, and then has to wait for the session of another. */
enum { PROGRESS_MS = 3 * SIM_SESSION_MS };

static bool has_lease(const struct fuzz_member *member)
{
    return member->lease_ns > cluster_sim_now_ns(member->client.cluster);
}

static bool is_share(const struct fuzz_member *member)
{
    return member - member->groups->members >= FUZZ_CONSUMER_MEMBERS;
}

static bool must_leave(const struct fuzz_member *member)
{
    return is_share(member) && member->groups->stage == GROUPS_REWIND;
}

/* -- Requests of members -- */

void member_workload_subscribe(struct fuzz_member *member)
{
    struct fuzz_groups *groups = member->groups;
    uint32_t topics = groups_below(groups, 1U << SIM_MEMBER_TOPICS) & ~(1U << SIM_TXN_RIGHT);
    member->state.topics = topics != 0 ? topics : 1U << SIM_DLQ;
    member->state.has_regex = !is_share(member) && groups_below(groups, 3) == 0;
    member->state.wants_range = groups_below(groups, 3) == 0;
    member->state.is_unchanged = false;
}

/* The first member is static. */
void member_workload_restart(struct fuzz_member *member)
{
    struct fuzz_groups *groups = member->groups;
    member->state = (struct sim_member_request){
        .api = is_share(member) ? KAFKA_API_ShareGroupHeartbeat : KAFKA_API_ConsumerGroupHeartbeat,
        .member = ++groups->id_count,
        .instance = member == groups->members};
    if (groups->wants_classic && !is_share(member)) {
        member->state.api = KAFKA_API_JoinGroup;
        member->state.is_classic = true;
        member->is_cooperative = groups_below(groups, 2) == 0;
    }
    member->assigned = 0;
    member->lease_ns = 0;
    member_workload_subscribe(member);
}

/* Return a commit by @member for the first of @partitions. */
static struct sim_member_request commit_of(const struct fuzz_member *member, uint32_t partitions)
{
    return (struct sim_member_request){.api = KAFKA_API_OffsetCommit,
                                       .member = member->state.member,
                                       .is_classic = member->state.is_classic,
                                       .id = member->state.id,
                                       .epoch = member->state.epoch,
                                       .partition = (uint32_t)__builtin_ctz(partitions)};
}

static void prepare_heartbeat(struct fuzz_groups *groups, struct fuzz_member *member)
{
    struct sim_member_request *state = &member->state;
    if (state->owned != member->assigned && !groups_misbehave(groups, 3)) {
        member->former = commit_of(member, state->owned & ~member->assigned);
        state->owned = member->assigned;
        state->is_unchanged = false;
    }
    if (must_leave(member)) {
        state->epoch = -1;
        member->lease_ns = 0;
    } else if (groups_misbehave(groups, 150)) {
        member_workload_restart(member);
    } else if (groups_misbehave(groups, 30)) {
        member_workload_subscribe(member);
    } else if (state->epoch > 0 && groups_misbehave(groups, member_is_outdated(member) ? 4 : 30)) {
        state->epoch = state->instance > 0 ? -2 : -1;
        state->owned = 0;
    }
}

/* Commit or look up the offset of one of the partitions that @member owns. */
static void send_for_offset(struct fuzz_groups *groups, struct fuzz_member *member)
{
    uint32_t some =
        member->state.owned & (UINT32_MAX << groups_below(groups, SIM_MEMBER_PARTITIONS));
    struct sim_member_request request = commit_of(member, some ? some : member->state.owned);
    if (groups_below(groups, 2) == 0 && groups->commit_count + 1 < FUZZ_COMMITS_MAX) {
        request.offset = ++groups->commit_count;
        groups->is_commit_unsure[request.offset] = true;
    } else {
        request.api = KAFKA_API_OffsetFetch;
        member->confirmed_offset = groups->confirmed_offsets[request.partition];
    }
    member_client_send(&member->client, &request);
}

static void member_step(struct fuzz_groups *groups, struct fuzz_member *member)
{
    const struct sim_member_request *state = &member->state;
    member_client_poll(&member->client);
    if (member->client.is_busy || member->next_ns > cluster_sim_now_ns(member->client.cluster) ||
        (must_leave(member) && state->epoch == 0)) {
        return;
    }
    member->is_former_sent = member->former.member == state->member &&
                             member->former.epoch < state->epoch && groups_misbehave(groups, 6);
    if (member->is_former_sent) {
        member_client_send(&member->client, &member->former);
    } else if (!is_share(member) && state->owned != 0 && groups_misbehave(groups, 4)) {
        send_for_offset(groups, member);
    } else {
        if (state->is_classic) {
            classic_workload_prepare(member);
        } else {
            prepare_heartbeat(groups, member);
        }
        member_client_send(&member->client, state);
    }
}

/* -- Responses to members -- */

void member_workload_check_holders(struct fuzz_groups *groups)
{
    uint32_t held = 0;
    for (uint32_t index = 0; index < FUZZ_CONSUMER_MEMBERS; index++) {
        const struct fuzz_member *member = &groups->members[index];
        uint32_t owned = has_lease(member) ? member->state.owned : 0;
        if (held & owned) {
            fuzz_violate(groups->fuzz, "member %u and another both hold the partitions %#x",
                         member->state.member, held & owned);
        }
        held |= owned;
    }
}

static void take_assignment(struct fuzz_groups *groups, struct fuzz_member *member)
{
    const struct sim_member_response *response = &member->client.response;
    struct sim_member_request *state = &member->state;
    if (response->epoch < MAX(state->epoch, 1)) { /* MBR-2 */
        fuzz_violate(groups->fuzz, "member %u went from epoch %d to %d", state->member,
                     state->epoch, response->epoch);
    }
    if (!response->has_assignment && !state->is_unchanged) {
        fuzz_violate(groups->fuzz, "a full heartbeat of member %u got no assignment",
                     state->member);
    }
    if (response->has_assignment) {
        groups->fuzz->result->counts[FUZZ_COUNT_member_revocations] +=
            (member->assigned & ~response->assigned) != 0;
        member->assigned = response->assigned;
    }
    state->epoch = response->epoch;
    state->is_unchanged = state->owned == member->assigned;
    state->owned = member->assigned | (is_share(member) ? 0 : state->owned);
    if (state->owned == member->assigned) {
        member->lease_ns = member->client.sent_ns + SIM_SESSION_MS * NS_PER_MS;
    }
    member->has_lost_response = false;
    member_workload_check_holders(groups);
}

/* Return whether the request of @member may fail with @error (MBR-2). */
static bool may_fail(const struct fuzz_member *member, int16_t error)
{
    switch (error) {
    case KAFKA_UNKNOWN_MEMBER_ID:
    case KAFKA_STALE_MEMBER_EPOCH:
    case KAFKA_FENCED_INSTANCE_ID:
    case KAFKA_UNRELEASED_INSTANCE_ID:
    case KAFKA_GROUP_ID_NOT_FOUND:
        return !has_lease(member) || member->is_former_sent;
    case KAFKA_FENCED_MEMBER_EPOCH: /* The coordinator remembers only one earlier epoch. */
    case KAFKA_ILLEGAL_GENERATION:  /* MBR-6 */
        return !has_lease(member) || member->has_lost_response;
    case KAFKA_REBALANCE_IN_PROGRESS:
    case KAFKA_MEMBER_ID_REQUIRED:
        return member->state.is_classic;
    default:
        return txn_client_is_retriable(error);
    }
}

static void on_heartbeat(struct fuzz_groups *groups, struct fuzz_member *member, int16_t error)
{
    if (error == KAFKA_NONE && member->state.epoch >= 0 && !groups_misbehave(groups, 20)) {
        take_assignment(groups, member);
    } else if (member->state.epoch > 0 && (error == KAFKA_NONE || txn_client_is_retriable(error))) {
        member->has_lost_response = true;
        member->state.is_unchanged = false;
    } else { /* A join is not repeated, because a late one would give up the partitions. */
        groups->fuzz->result->counts[FUZZ_COUNT_member_expulsions] += member->state.epoch > 0;
        member_workload_restart(member);
    }
}

static void on_committed(struct fuzz_groups *groups, const struct fuzz_member *member)
{
    const struct sim_member_request *request = &member->client.request;
    int16_t error = member->client.response.error;
    int64_t *confirmed = &groups->confirmed_offsets[request->partition];
    if (member->is_former_sent && error == KAFKA_NONE) { /* MBR-4 */
        fuzz_violate(groups->fuzz,
                     "member %u committed an offset of partition %u, which it had given back",
                     request->member, request->partition);
    } else if (!txn_client_is_retriable(error)) {
        groups->is_commit_unsure[request->offset] = false;
        *confirmed = MAX(*confirmed, error == KAFKA_NONE ? request->offset : 0);
        fuzz_count(groups->fuzz, error == KAFKA_NONE ? FUZZ_COUNT_member_commits
                                                     : FUZZ_COUNT_member_stale_commits);
    }
}

static void check_offset(struct fuzz_groups *groups, const struct fuzz_member *member)
{
    const struct sim_member_response *response = &member->client.response;
    int64_t offset = MAX(response->offset, 0);
    if (response->error != KAFKA_NONE || member->confirmed_offset == 0) {
        return;
    }
    fuzz_count(groups->fuzz, FUZZ_COUNT_member_offset_checks);
    if (offset < member->confirmed_offset && !groups->is_commit_unsure[offset]) {
        fuzz_violate(groups->fuzz, "partition %u has the offset %lld, but %lld was committed",
                     member->client.request.partition, (long long)response->offset,
                     (long long)member->confirmed_offset);
    }
}

static void on_member_done(void *ctx)
{
    struct fuzz_member *member = ctx;
    struct fuzz_groups *groups = member->groups;
    const struct sim_member_request *request = &member->client.request;
    const struct sim_member_response *response = &member->client.response;
    const char *api = kafka_api_of(request->api)->name;
    fuzz_trace(groups->fuzz,
               "member %u: %s on node %d (epoch %d, topics %#x, owned %#x): error %d, epoch %d, "
               "assigned %#x",
               request->member, api, member->client.node + 1, request->epoch, request->topics,
               request->owned, response->error, response->epoch,
               response->has_assignment ? response->assigned : member->assigned);
    if (response->error != KAFKA_NONE && !may_fail(member, response->error)) {
        fuzz_violate(groups->fuzz, "member %u: %s failed with Kafka's error %d", request->member,
                     api, response->error);
    } else if (request->api == KAFKA_API_OffsetCommit) {
        on_committed(groups, member);
    } else if (request->api == KAFKA_API_OffsetFetch) {
        check_offset(groups, member);
    } else if (request->is_classic) {
        classic_workload_on_done(member);
    } else {
        on_heartbeat(groups, member, response->error);
    }
    member->next_ns =
        groups_within(groups, groups_misbehave(groups, 80) ? 2 * SIM_SESSION_MS : HEARTBEAT_MS);
}

/* Return whether the @count @members agree on the epoch, and own exactly what they subscribe to. */
static bool are_stable(const struct fuzz_member *members, uint32_t count)
{
    uint32_t subscribed = 0;
    uint32_t owned = 0;
    for (uint32_t index = 0; index < count; index++) {
        const struct sim_member_request *state = &members[index].state;
        uint32_t wanted = state->topics;
        wanted |= wanted >> SIM_DLQ ? (1U << SIM_MEMBER_PARTITIONS) - (1U << SIM_DLQ) : 0;
        if (!has_lease(&members[index]) || !state->is_unchanged ||
            state->epoch != members->state.epoch || (state->owned & ~wanted)) {
            return false;
        }
        subscribed |= wanted;
        owned |= state->owned;
    }
    return owned == subscribed;
}

/* -- Progress after the faults -- */

/* Return whether the faults have ended, and each partition has a leader on a running node. */
static bool is_available(const struct fuzz *fuzz)
{
    if (!fuzz->is_draining || !cluster_sim_is_up(fuzz->cluster, 0)) {
        return false;
    }
    const struct metadata_view *view = service_metadata(cluster_sim_broker(fuzz->cluster, 0, 0));
    bool has_leaders = view_is_ready(view);
    for (uint32_t index = 0; has_leaders && index < view->topic_count; index++) {
        const struct view_topic *topic = view->topics[index];
        for (int32_t number = 0; has_leaders && number < topic->topic.partition_count; number++) {
            int32_t leader = view_leader(&topic->partitions[number]).node.value;
            has_leaders = leader > 0 && cluster_sim_is_up(fuzz->cluster, leader - 1);
        }
    }
    return has_leaders;
}

/* Restart the wait that began at *@since_ns if @is_excused, and check its length. */
static void bound_wait(struct fuzz *fuzz, uint64_t *since_ns, bool is_excused, const char *subject)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (is_excused) {
        *since_ns = now_ns;
    } else if (now_ns - *since_ns > PROGRESS_MS * NS_PER_MS) {
        fuzz_violate(fuzz, "%s made no progress for %d ms, although all partitions have leaders",
                     subject, PROGRESS_MS);
    }
}

static void note_queue_progress(struct fuzz_groups *groups,
                                const struct sim_member_response *response)
{
    struct fuzz_progress *progress = &groups->progress;
    for (uint32_t log = 0; response->error == KAFKA_NONE && log < SIM_DLQ; log++) {
        if (response->lags[log] == 0 || response->starts[log] != progress->queue_starts[log]) {
            bound_wait(groups->fuzz, &progress->queue_ns[log], true, txn_client_topic(log));
            progress->queue_starts[log] = response->starts[log];
        }
    }
}

static void check_progress(struct fuzz_groups *groups)
{
    struct fuzz *fuzz = groups->fuzz;
    struct fuzz_progress *progress = &groups->progress;
    const struct fuzz_member *share_members = groups->members + FUZZ_CONSUMER_MEMBERS;
    /* In earlier stages, the operator may still grow a topic or stop the share group. */
    bool is_excused = groups->stage < GROUPS_AWAIT_NO_LAG || !is_available(fuzz);

    bound_wait(fuzz, &progress->consumer_members_ns,
               is_excused || are_stable(groups->members, FUZZ_CONSUMER_MEMBERS),
               "the rebalance of the KIP-848 group");
    bound_wait(fuzz, &progress->share_members_ns,
               is_excused || are_stable(share_members, FUZZ_MEMBERS - FUZZ_CONSUMER_MEMBERS),
               "the rebalance of the share group");
    for (uint32_t log = 0; log < SIM_DLQ; log++) {
        bound_wait(fuzz, &progress->queue_ns[log],
                   is_excused || groups->stage > GROUPS_AWAIT_NO_LAG, "a share partition");
    }
}

/* -- The operator -- */

/* Return whether every node knows the settings. Until then, a leader would use the defaults. */
static bool is_configured(const struct fuzz *fuzz)
{
    bool is_known = true;
    for (int32_t number = 0; is_known && number < fuzz->options->nodes; number++) {
        is_known = cluster_sim_is_up(fuzz->cluster, number) &&
                   service_group_config(cluster_sim_broker(fuzz->cluster, number, 0),
                                        bytes_of_text(SIM_SHARE_GROUP))
                       .reads_committed;
    }
    return is_known;
}

/* Return whether the operator's error means that an earlier attempt has added the partition. A
 * cluster that has no memory for the partition returns the same error. */
static bool has_grown_before(const struct fuzz_groups *groups)
{
    const struct member_client *admin = &groups->admin;
    bool is_invalid = admin->response.error == KAFKA_INVALID_PARTITIONS;
    if (!is_invalid || !memory_was_full(groups->fuzz)) {
        return is_invalid;
    }
    if (!cluster_sim_is_up(admin->cluster, admin->node)) {
        return false;
    }
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(cluster_sim_broker(admin->cluster, admin->node, 0)),
                           bytes_of_text(SIM_DLQ_TOPIC));
    return topic && topic->topic.partition_count > SIM_DLQ_PARTITIONS;
}

static void on_admin_done(void *ctx)
{
    struct fuzz_groups *groups = ctx;
    const struct sim_member_response *response = &groups->admin.response;
    const int64_t *lags = response->lags;
    bool is_done = response->error == KAFKA_NONE || response->error == KAFKA_TOPIC_ALREADY_EXISTS ||
                   has_grown_before(groups);
    fuzz_trace(groups->fuzz, "group operator: %s: error %d, lags %lld, %lld and %lld",
               kafka_api_of(groups->admin.request.api)->name, response->error, (long long)lags[0],
               (long long)lags[1], (long long)lags[2]);
    if (groups->stage == GROUPS_AWAIT_NO_LAG) {
        note_queue_progress(groups, response);
        is_done &= groups->is_final && (lags[0] | lags[1] | lags[2]) == 0;
    } else if (groups->stage == GROUPS_READ_DLQ) {
        share_workload_take_dead_letters(groups, response);
        groups->dlq_offset = response->offset;
        is_done &= response->delivery_count == 0 && response->offset >= response->high_watermark;
    } else if (groups->stage == GROUPS_REWIND &&
               (is_done || response->error == KAFKA_GROUP_ID_NOT_FOUND)) {
        is_done = true;
        share_workload_rewind(groups);
    }
    groups->stage += is_done;
    groups->stage += groups->stage == GROUPS_REWIND && groups->rewind.api == 0;
    groups->admin_ns = groups_within(groups, ADMIN_MS);
}

static void admin_step(struct fuzz_groups *groups)
{
    static const int16_t apis[] = {[GROUPS_CREATE] = KAFKA_API_CreateTopics,
                                   [GROUPS_CONFIGURE] = KAFKA_API_IncrementalAlterConfigs,
                                   [GROUPS_GROW] = KAFKA_API_CreatePartitions,
                                   [GROUPS_AWAIT_NO_LAG] = KAFKA_API_DescribeShareGroupOffsets,
                                   [GROUPS_READ_DLQ] = KAFKA_API_Fetch};
    const struct fuzz *fuzz = groups->fuzz;
    member_client_poll(&groups->admin);
    if (!fuzz->is_draining) { /* The faults may start again. */
        groups->is_final = false;
        groups->stage = MIN(groups->stage, GROUPS_AWAIT_NO_LAG);
    }
    if (groups->stage == GROUPS_AWAIT_CONFIG && is_configured(fuzz)) {
        for (uint32_t index = 0; index < FUZZ_MEMBERS; index++) { /* This gets the topic ids. */
            (void)member_client_route(&groups->members[index].client,
                                      &groups->members[index].state);
        }
        groups->stage++;
        groups->admin_ns = groups_within(groups, GROW_MS);
    }
    if (groups->stage != GROUPS_AWAIT_CONFIG && groups->stage != GROUPS_DONE &&
        !groups->admin.is_busy && groups->admin_ns <= cluster_sim_now_ns(fuzz->cluster)) {
        groups->is_final = fuzz->is_draining && !txn_readers_pending(fuzz);
        const struct sim_member_request request = {.api = apis[groups->stage],
                                                   .offset = groups->dlq_offset};
        member_client_send(&groups->admin,
                           groups->stage == GROUPS_REWIND ? &groups->rewind : &request);
    }
}

/* -- The workload -- */

static void client_init(struct fuzz_groups *groups,
                        struct member_client *client,
                        void (*on_done)(void *ctx),
                        void *ctx)
{
    client->cluster = groups->fuzz->cluster;
    client->nodes = groups->fuzz->options->nodes;
    client->prng = prng_of(prng_next(&groups->prng), 0);
    client->on_done = on_done;
    client->ctx = ctx;
}

void member_workload_init(struct fuzz *fuzz)
{
    if (!fuzz->txns || !fuzz->options->has_members) {
        return;
    }
    struct fuzz_groups *groups = calloc(1, sizeof *groups);
    ASSERT(groups);
    fuzz->groups = groups;
    groups->fuzz = fuzz;
    groups->prng = prng_of(fuzz->options->seed, 201);
    static const int16_t rewinds[] = {0, KAFKA_API_AlterShareGroupOffsets, 0,
                                      KAFKA_API_DeleteGroups};
    groups->rewind.api = rewinds[fuzz->options->seed % COUNT_OF(rewinds)];
    groups->rewind.partition = groups_below(groups, SIM_DLQ);
    groups->changes_protocol = groups_below(groups, 2) == 0;
    client_init(groups, &groups->admin, on_admin_done, groups);
    for (uint32_t index = 0; index < FUZZ_MEMBERS; index++) {
        struct fuzz_member *member = &groups->members[index];
        member->groups = groups;
        client_init(groups, &member->client, on_member_done, member);
        member_workload_restart(member);
    }
    for (uint32_t index = 0; index < FUZZ_SHARE_CONSUMERS; index++) {
        struct fuzz_share_consumer *consumer = &groups->consumers[index];
        consumer->groups = groups;
        client_init(groups, &consumer->client, share_workload_on_done, consumer);
    }
}

void member_workload_deinit(struct fuzz *fuzz)
{
    struct fuzz_groups *groups = fuzz->groups;
    if (!groups) {
        return;
    }
    kafka_client_deinit(&groups->admin.kafka);
    for (uint32_t index = 0; index < FUZZ_MEMBERS; index++) {
        kafka_client_deinit(&groups->members[index].client.kafka);
    }
    for (uint32_t index = 0; index < FUZZ_SHARE_CONSUMERS; index++) {
        kafka_client_deinit(&groups->consumers[index].client.kafka);
    }
    free(groups);
}

void member_workload_step(struct fuzz *fuzz)
{
    struct fuzz_groups *groups = fuzz->groups;
    if (!groups || fuzz->txns->topic_count < SIM_TXN_LOGS) {
        return;
    }
    check_progress(groups);
    admin_step(groups);
    if (groups->changes_protocol && groups->change_ns <= cluster_sim_now_ns(fuzz->cluster) &&
        !fuzz->is_draining) {
        groups->wants_classic = !groups->wants_classic;
        groups->change_ns = groups_within(groups, ROLL_MS);
    }
    for (uint32_t index = 0; groups->stage >= GROUPS_GROW && index < FUZZ_MEMBERS; index++) {
        member_step(groups, &groups->members[index]);
    }
    for (uint32_t index = 0; groups->stage >= GROUPS_GROW && index < FUZZ_SHARE_CONSUMERS;
         index++) {
        share_workload_step(&groups->consumers[index]);
    }
}

const char *member_workload_pending(const struct fuzz *fuzz)
{
    const struct fuzz_groups *groups = fuzz->groups;
    if (!groups) {
        return nullptr;
    }
    if (groups->stage != GROUPS_DONE) {
        return groups->stage == GROUPS_AWAIT_NO_LAG
                   ? "a share group has unfinished records"
                   : "a request of the groups' operator keeps failing";
    }
    if (!are_stable(groups->members, FUZZ_CONSUMER_MEMBERS)) {
        return "a KIP-848 group is not stable";
    }
    return are_stable(groups->members + FUZZ_CONSUMER_MEMBERS, FUZZ_MEMBERS - FUZZ_CONSUMER_MEMBERS)
               ? nullptr
               : "a share group is not stable";
}
