/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of the fuzzer's consumer group that use the classic protocol, eagerly or
 * cooperatively. Like Kafka's consumer, they do not know whether the group is classic or mixed.
 * `state.api` is the next request of a member.
 */
#include "sim/cluster_fuzz/workload_members.h"

static void rejoin(struct fuzz_member *member)
{
    member->state.api = KAFKA_API_JoinGroup;
    member->state.is_unchanged = false;
}

void classic_workload_prepare(struct fuzz_member *member)
{
    struct fuzz_groups *groups = member->groups;
    struct sim_member_request *state = &member->state;
    bool is_settled = state->api == KAFKA_API_Heartbeat;
    bool stops = is_settled && groups_misbehave(groups, member_is_outdated(member) ? 4 : 30);

    if (groups_misbehave(groups, 150) || (stops && state->instance > 0)) {
        member_workload_restart(member);
    } else if (stops) {
        state->api = KAFKA_API_LeaveGroup;
        state->owned = 0;
    } else if (is_settled && groups_misbehave(groups, 30)) {
        member_workload_subscribe(member);
        rejoin(member);
    } else if (is_settled && state->plan.is_leader &&
               (member_client_partitions(&member->client) & ~state->plan.partitions)) {
        rejoin(member);
    }
    if (state->api == KAFKA_API_JoinGroup) { /* Only now does the member give partitions back. */
        state->owned &= member->is_cooperative ? member->assigned : 0;
    }
}

static void on_joined(struct fuzz_member *member)
{
    const struct sim_member_response *response = &member->client.response;
    struct sim_member_request *state = &member->state;
    struct fuzz *fuzz = member->groups->fuzz;

    if (response->epoch < MAX(state->epoch, 1)) { /* GRP-3 */
        fuzz_violate(fuzz, "member %u went from generation %d to %d", state->member, state->epoch,
                     response->epoch);
    }
    if (state->epoch > 0 && member->has_leader != response->has_leader) {
        fuzz_count(fuzz,
                   member->has_leader ? FUZZ_COUNT_member_upgrades : FUZZ_COUNT_member_downgrades);
    }
    member->has_leader = response->has_leader;
    member->join_ns = member->client.sent_ns;
    member->has_lost_response = false;
    state->api = KAFKA_API_SyncGroup;
    state->id = response->id;
    state->epoch = response->epoch;
    state->plan = response->plan;
}

static void on_synced(struct fuzz_member *member)
{
    struct sim_member_request *state = &member->state;

    member->assigned = member->client.response.assigned;
    member->lease_ns = member->join_ns + SIM_SESSION_MS * NS_PER_MS;
    state->owned |= member->assigned;
    state->api = state->owned == member->assigned ? KAFKA_API_Heartbeat : KAFKA_API_JoinGroup;
}

void classic_workload_on_done(struct fuzz_member *member)
{
    struct sim_member_request *state = &member->state;
    int16_t error = member->client.response.error;

    if (error == KAFKA_NONE && groups_misbehave(member->groups, 20)) {
        error = SIM_TXN_NO_RESPONSE;
    }
    if (state->api == KAFKA_API_LeaveGroup) {
        member_workload_restart(member);
    } else if (error == KAFKA_NONE && state->api == KAFKA_API_JoinGroup) {
        on_joined(member);
    } else if (error == KAFKA_NONE && state->api == KAFKA_API_SyncGroup) {
        on_synced(member);
    } else if (error == KAFKA_NONE) {
        member->lease_ns = member->client.sent_ns + SIM_SESSION_MS * NS_PER_MS;
        state->is_unchanged = true;
    } else if (error == KAFKA_MEMBER_ID_REQUIRED) {
        state->id = member->client.response.id;
    } else if (error == KAFKA_REBALANCE_IN_PROGRESS) {
        member->has_lost_response |= state->api == KAFKA_API_JoinGroup;
        rejoin(member);
    } else if (!txn_client_is_retriable(error)) {
        member->groups->fuzz->result->counts[FUZZ_COUNT_member_expulsions] += state->epoch > 0;
        member_workload_restart(member);
    } else if (state->api != KAFKA_API_Heartbeat) {
        member->has_lost_response = true;
        rejoin(member);
    }
    member_workload_check_holders(member->groups);
}
