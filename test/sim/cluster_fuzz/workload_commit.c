/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fuzzer client that commits the offsets of one consumer group and fetches them back.
 *
 * The n-th commit stores the offset n. A fetch must return the last acknowledged commit of each
 * partition. Commits are not idempotent, so one that was sent twice may also take effect later.
 * test_groups.c covers membership and rebalances.
 */
#include "group/offsets.h"
#include "partition/datadir/datadir.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

#define GROUP              "fuzz"
#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

enum { TIMEOUT_MS = 500, FETCH_ONE_IN = 4 };

static void committer_begin(struct fuzz *fuzz, struct fuzz_committer *committer)
{
    if (committer->task >= COMMITTER_COMMITS) {
        bool fetches = fuzz->is_draining || committer->offset + 1 == COMMITS_MAX ||
                       prng_chance(&fuzz->prng, 1, FETCH_ONE_IN);
        committer->task = fetches ? COMMITTER_FETCHES : COMMITTER_COMMITS;
        committer->offset += !fetches;
        committer->partition =
            (uint32_t)prng_below(&fuzz->prng, 1 + prng_below(&fuzz->prng, COMMIT_PARTITIONS));
    }
    committer->is_verified = false;
    call_open(fuzz, &committer->call, ATTEMPT_TIMEOUT_NS);
    committer->call.node = committer->leader.value - 1;
}

static void committer_send(struct fuzz *fuzz, struct fuzz_committer *committer)
{
    static const uint8_t padding[VALUE_BYTES_MAX];
    struct wire_topic_name name = {bytes_of_text(OFFSETS_TOPIC)};
    struct wire_group_offset row = {.partition = (int32_t)committer->partition,
                                    .offset = committer->offset,
                                    .metadata = {padding, fuzz->options->value_bytes}};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &name, .topic_count = 1}};
    bool commits = committer->task == COMMITTER_COMMITS;
    memcpy(row.topic.value, committer->log.value, LOG_ID_TOPIC_BYTES); /* A topic that exists. */
    if (committer->task == COMMITTER_CREATES) {
        request = (struct wire_message){
            .kind = WIRE_TOPIC_CREATE,
            .as.topic_create = {.request = {{1}}, .name = name.name, .timeout_ms = TIMEOUT_MS}};
    } else if (committer->task != COMMITTER_LOOKUP) {
        request = (struct wire_message){.kind = commits ? WIRE_OFFSETS_COMMIT : WIRE_OFFSETS_FETCH,
                                        .shard = committer->key,
                                        .as.offsets = {.group = bytes_of_text(GROUP),
                                                       .offsets = &row,
                                                       .offset_count = commits ? 1 : 0,
                                                       .log = committer->log,
                                                       .generation = -1}};
    }
    call_send(fuzz, &committer->call, &request);
}

void committer_step(struct fuzz *fuzz)
{
    struct fuzz_committer *committer = &fuzz->committer;
    bool is_due = fuzz->is_draining ? !committer_is_done(fuzz)
                                    : committer->next_ns <= cluster_sim_now_ns(fuzz->cluster);
    if (fuzz->options->has_group && !committer->call.is_open && is_due) {
        committer->call.client = CLIENT_COMMITTER;
        committer_begin(fuzz, committer);
    }
    if (committer->call.is_open) {
        committer_send(fuzz, committer);
    }
}

bool committer_is_done(const struct fuzz *fuzz)
{
    return !fuzz->options->has_group || fuzz->committer.is_verified;
}

/* Find the group's partition in @response. Return false if it is not there. */
static bool on_lookup(struct fuzz_committer *committer,
                      const struct wire_metadata_response *response)
{
    if (response->error != PYR_OK || response->topic_count != 1 ||
        response->topics[0].partition_count != OFFSETS_PARTITIONS) {
        return false;
    }
    int32_t number = offsets_partition(bytes_of_text(GROUP), OFFSETS_PARTITIONS);
    char name[NAME_BYTES];
    (void)snprintf(name, sizeof name, OFFSETS_TOPIC "-%d", (int)number);
    committer->log = response->topics[0].partitions[number].log;
    committer->key = dir_shard_key(name);
    return true;
}

static void check_offsets(struct fuzz *fuzz, const struct wire_offsets_response *response)
{
    struct fuzz_committer *committer = &fuzz->committer;
    int64_t fetched[COMMIT_PARTITIONS] = {0};
    for (uint32_t index = 0; index < response->offset_count; index++) {
        ASSERT(response->offsets[index].partition < COMMIT_PARTITIONS);
        fetched[response->offsets[index].partition] = response->offsets[index].offset;
    }
    for (uint32_t partition = 0; partition < COMMIT_PARTITIONS; partition++) {
        int64_t offset = fetched[partition];
        bool is_late = offset > 0 && offset < COMMITS_MAX && committer->may_repeat[offset];
        if (offset != committer->acknowledged[partition] && !is_late) {
            fuzz_violate(
                fuzz, "the group's offset for partition %u is %lld, but %lld was committed",
                partition, (long long)offset, (long long)committer->acknowledged[partition]);
        }
    }
    committer->is_verified = fuzz->is_draining;
}

/* Handle the response to a commit or fetch. Return false to retry. */
static bool on_offsets(struct fuzz *fuzz, const struct wire_offsets_response *response)
{
    struct fuzz_committer *committer = &fuzz->committer;
    if (call_is_retriable(fuzz, response->error)) {
        committer->leader = response->leader;
        return false;
    }
    if (response->error != PYR_OK) {
        fuzz_violate(fuzz, "a request for the group's offsets failed: %s, %.*s",
                     err_name(response->error), (int)response->message.count,
                     (const char *)response->message.data);
    } else if (committer->task == COMMITTER_COMMITS) {
        committer->acknowledged[committer->partition] = committer->offset;
        committer->may_repeat[committer->offset] = committer->call.answered < committer->call.sent;
        fuzz_count(fuzz, FUZZ_COUNT_offset_commits);
    } else {
        check_offsets(fuzz, response);
    }
    return true;
}

void committer_on_response(struct fuzz *fuzz, const struct wire_message *message)
{
    struct fuzz_committer *committer = &fuzz->committer;
    enum committer_task task = committer->task;
    bool is_done = false;
    if (!call_matches(&committer->call, message)) {
        return;
    }
    if (task == COMMITTER_CREATES) {
        enum pyr_err err = message->as.topic_response.error;
        is_done = err == PYR_OK || err == PYR_ERR_EXISTS;
        committer->task = is_done ? COMMITTER_LOOKUP : task;
    } else if (task == COMMITTER_LOOKUP) {
        is_done = on_lookup(committer, &message->as.metadata_response);
        committer->task = is_done ? COMMITTER_COMMITS : task;
    } else {
        is_done = on_offsets(fuzz, &message->as.offsets_response);
    }
    if (is_done) {
        committer->call.is_open = false;
        committer->next_ns = cluster_sim_now_ns(fuzz->cluster) +
                             prng_below(&fuzz->prng, fuzz->options->write_think_ns);
    } else {
        call_retry(fuzz, &committer->call, committer->leader);
        committer->leader.value = 0;
    }
}
