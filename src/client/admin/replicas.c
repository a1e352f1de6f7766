/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the status of a partition's replicas, reassigns them, and transfers leadership. The
 * controller supplies a partition's replica set, and each replica reports its own status.
 *
 * A replica is probed with a fetch from INT64_MAX: the out-of-range error contains its log end
 * offset and the leader that it follows. If several replicas claim to be the leader, the one with
 * the most followers is reported.
 */
#include "client/admin/replicas.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "client/api.h"
#include "io/io.h"

/* The requests that ask each replica of one partition for its status. */
struct probes {
    const struct wire_partition *row;
    uint32_t count; /* The number of replicas. Those that a reassignment is removing come last. */
    struct client_request requests[2 * WIRE_REPLICAS_MAX];
};

/* -- Reading -- */

static void replicas_probe(struct client *client, struct probes *probes, uint32_t shard)
{
    const struct wire_partition *row = probes->row;
    uint64_t deadline_ns = client_deadline_ns(client, CLIENT_DESCRIBE_MS_MAX);
    probes->count = row->replica_count + row->leaving_count;
    ASSERT(probes->count <= 2 * WIRE_REPLICAS_MAX);

    for (uint32_t index = 0; index < probes->count; index++) {
        bool is_leaving = index >= row->replica_count;
        probes->requests[index] = (struct client_request){
            .call = {.target = CLIENT_NODE,
                     .node = is_leaving ? row->leavings[index - row->replica_count].node
                                        : row->replicas[index].node,
                     .is_idempotent = true,
                     .deadline_ns = deadline_ns},
            .message = {.kind = WIRE_FETCH,
                        .shard = shard,
                        .as.fetch = {.log = row->log, .offset = INT64_MAX, .bytes_max = 1}}};
    }
    client_call_sync_all(client, probes->requests, probes->count);
}

/* Return the status reported by replica @index, or NULL. */
static const struct wire_fetch_response *probe_result(const struct probes *probes, uint32_t index)
{
    const struct client_call *call = &probes->requests[index].call;

    bool has_status =
        call->error.code == PYR_ERR_OUT_OF_RANGE && call->response.kind == WIRE_FETCH_RESPONSE;
    return has_status ? &call->response.as.fetch_response : nullptr;
}

/* Return the number of replicas that name @node as their leader. */
static uint32_t count_followers(const struct probes *probes, struct node_id node)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < probes->count; index++) {
        const struct wire_fetch_response *status = probe_result(probes, index);
        if (status && node_id_equal(status->leader, node)) {
            count++;
        }
    }
    return count;
}

/* Return the status that the leader reported, or NULL if no leader responded. */
static const struct wire_fetch_response *leader_find(const struct probes *probes)
{
    const struct wire_fetch_response *leader = nullptr;
    uint32_t most = 0;

    for (uint32_t index = 0; index < probes->count; index++) {
        const struct wire_fetch_response *self = probe_result(probes, index);
        struct node_id node = probes->requests[index].call.node;
        uint32_t followers = count_followers(probes, node);
        if (self && node_id_equal(self->leader, node) && followers > most) {
            most = followers;
            leader = self;
        }
    }
    return leader;
}

/* Build the result in one allocation. Return NULL if out of memory. */
static struct pyr_replicas *replicas_result(const struct probes *probes)
{
    const struct wire_fetch_response *lead = leader_find(probes);
    struct pyr_replicas *replicas =
        malloc(sizeof *replicas + (probes->count * sizeof(struct pyr_replica)));
    if (!replicas) {
        return nullptr;
    }
    struct pyr_replica *rows = (void *)(replicas + 1);
    for (uint32_t index = 0; index < probes->count; index++) {
        const struct client_call *call = &probes->requests[index].call;
        const struct wire_fetch_response *status = probe_result(probes, index);
        int64_t offset_end = -1;
        if (status) {
            offset_end = status->offset_end;
        } else if (call->error.code == PYR_ERR_NOT_LEADER) {
            offset_end = 0; /* The node has not opened its replica yet. */
        }
        rows[index] = (struct pyr_replica){.node = call->node.value,
                                           .is_leaving = index >= probes->row->replica_count,
                                           .offset_end = offset_end,
                                           .lag = -1};
        if (lead && rows[index].offset_end >= 0) {
            int64_t from = MAX(rows[index].offset_end, lead->offset_start);
            rows[index].lag = lead->offset_end > from ? lead->offset_end - from : 0;
        }
    }
    *replicas = (struct pyr_replicas){.leader = lead ? lead->leader.value : 0,
                                      .is_moving = probes->row->is_moving,
                                      .replicas = rows,
                                      .replica_count = probes->count};
    return replicas;
}

static enum pyr_err replicas_read(struct client *client,
                                  const struct wire_partition *row,
                                  uint32_t shard,
                                  struct pyr_replicas **ret_replicas,
                                  struct pyr_error *reterr)
{
    struct probes *probes = calloc(1, sizeof *probes);
    struct pyr_replicas *replicas = nullptr;

    if (probes) {
        probes->row = row;
        replicas_probe(client, probes, shard);
        replicas = replicas_result(probes);
        for (uint32_t index = 0; index < probes->count; index++) {
            client_call_release(client, &probes->requests[index].call);
        }
        free(probes);
    }
    if (!replicas) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the replica status");
    }
    *ret_replicas = replicas;
    return PYR_OK;
}

/* Fetch the metadata of @partition of @topic. On success the caller must release @ret_call, which
 * *@ret_row points into. */
static enum pyr_err partition_metadata_fetch(struct pyr_client *client,
                                             const char *topic,
                                             uint32_t partition,
                                             struct client_call *ret_call,
                                             const struct wire_partition **ret_row,
                                             struct pyr_error *reterr)
{
    TRY(api_check_fork(client, reterr));

    TRY(api_check_topic(topic, reterr));
    enum pyr_err err = api_fetch_metadata(client->client, topic, ret_call, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *found = ret_call->response.as.metadata_response.topics;
        if (partition < found->partition_count) {
            *ret_row = &found->partitions[partition];
            return PYR_OK;
        }
        err = err_set(reterr, PYR_ERR_INVALID, "topic '%s' has partitions 0 to %" PRIu32, topic,
                      found->partition_count - 1);
    }
    client_call_release(client->client, ret_call);
    return err;
}

enum pyr_err pyr_replicas_read(struct pyr_client *client,
                               const char *topic,
                               uint32_t partition,
                               struct pyr_replicas **ret_replicas,
                               struct pyr_error *reterr)
{
    struct client_call call;
    const struct wire_partition *row = nullptr;
    TRY(partition_metadata_fetch(client, topic, partition, &call, &row, reterr));
    ASSERT(row);
    enum pyr_err err =
        replicas_read(client->client, row, client_shard(topic, partition), ret_replicas, reterr);
    client_call_release(client->client, &call);
    return err;
}

void pyr_replicas_free(struct pyr_replicas *replicas)
{
    free(replicas);
}

/* -- Reassignment -- */

enum pyr_err client_replicas_move(struct client *client,
                                  const struct wire_partition *row,
                                  const struct wire_replica_node *nodes,
                                  uint32_t count,
                                  uint64_t bytes_per_s,
                                  struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_PARTITION_MOVE,
                                   .as.partition_move = {.log = row->log,
                                                         .moves = row->moves,
                                                         .nodes = nodes,
                                                         .node_count = count,
                                                         .bytes_per_s = bytes_per_s}};
    ASSERT(count <= WIRE_REPLICAS_MAX);

    return client_run(client, nullptr, &message, nullptr, reterr);
}

enum pyr_err pyr_replicas_move(struct pyr_client *client,
                               const char *topic,
                               uint32_t partition,
                               const int32_t *nodes,
                               size_t node_count,
                               struct pyr_error *reterr)
{
    struct client_call call;
    struct wire_replica_node rows[WIRE_REPLICAS_MAX];
    const struct wire_partition *row = nullptr;

    if (node_count > COUNT_OF(rows)) {
        return err_set(reterr, PYR_ERR_INVALID, "too many replicas for one partition: %zu",
                       node_count);
    }
    for (size_t index = 0; index < node_count; index++) {
        rows[index].node.value = nodes[index];
    }
    TRY(partition_metadata_fetch(client, topic, partition, &call, &row, reterr));
    ASSERT(row);
    enum pyr_err err =
        client_replicas_move(client->client, row, rows, (uint32_t)node_count, 0, reterr);
    client_call_release(client->client, &call);
    return err;
}

/* -- Leadership transfer -- */

enum pyr_err client_transfer_leadership(struct client *client,
                                        struct log_id log,
                                        uint32_t shard,
                                        struct node_id leader,
                                        struct node_id node,
                                        struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_LEADER_MOVE,
                                   .shard = shard,
                                   .as.leader_move = {log, node}};
    return client_run(client, &(struct client_route){.node = leader}, &message, nullptr, reterr);
}

/* Choose the next leader: the replica on @node or, if @node is 0, the follower with the least lag.
 * Return NULL if there is none. */
static const struct pyr_replica *successor_of(const struct pyr_replicas *replicas, int32_t node)
{
    const struct pyr_replica *best = nullptr;

    for (size_t index = 0; index < replicas->replica_count; index++) {
        const struct pyr_replica *replica = &replicas->replicas[index];
        bool is_candidate =
            replica->node != replicas->leader && replica->lag >= 0 && !replica->is_leaving;
        bool has_less_lag = !best || replica->lag < best->lag;
        bool is_better = node > 0 ? replica->node == node : is_candidate && has_less_lag;
        if (is_better) {
            best = replica;
        }
    }
    return best;
}

/* Find the current leader, and ask it to transfer leadership to *@node unless it was asked
 * recently. *@ret_requested_ns is the time of the last request. PYR_ERR_BUSY: *@node is not the
 * leader yet. */
static enum pyr_err transfer_step(struct client *client,
                                  const struct wire_partition *row,
                                  uint32_t shard,
                                  int32_t *node,
                                  uint64_t *ret_requested_ns,
                                  struct pyr_error *reterr)
{
    struct pyr_replicas *replicas = nullptr;
    uint64_t now_ns = io_now_mono_ns(client_io(client));
    TRY(replicas_read(client, row, shard, &replicas, reterr));
    ASSERT(replicas);
    const struct pyr_replica *next = successor_of(replicas, *node);
    bool is_due = *ret_requested_ns == 0 || now_ns >= *ret_requested_ns + CLIENT_TRANSFER_RETRY_NS;
    enum pyr_err err = PYR_OK;
    if (!next && *node > 0) {
        err = err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " has no replica", *node);
    } else if (!next) {
        err = err_set(reterr, PYR_ERR_CONDITION, "no other replica is responding");
    } else if (next->offset_end < 0) {
        err = err_set(reterr, PYR_ERR_CONDITION, "node %" PRId32 " is not responding", next->node);
    } else if (next->node != replicas->leader) {
        *node = next->node;
        err = err_set(reterr, PYR_ERR_BUSY, "node %" PRId32 " is not the leader yet", next->node);
    }
    const struct node_id leader = {replicas->leader};
    pyr_replicas_free(replicas);
    if (err == PYR_ERR_BUSY && leader.value > 0 && is_due) {
        struct pyr_error error;
        enum pyr_err asked = client_transfer_leadership(client, row->log, shard, leader,
                                                        (struct node_id){*node}, &error);
        *ret_requested_ns = now_ns;
        if (asked != PYR_OK && asked != PYR_ERR_OUTCOME_UNKNOWN && !err_can_retry(asked)) {
            return err_set(reterr, asked, "%s", error.message);
        }
    }
    return err;
}

enum pyr_err pyr_leader_move(struct pyr_client *client,
                             const char *topic,
                             uint32_t partition,
                             int32_t node,
                             struct pyr_error *reterr)
{
    const struct timespec pause = {.tv_nsec = CLIENT_TRANSFER_POLL_NS};
    struct client_call call;
    const struct wire_partition *row = nullptr;
    uint64_t requested_ns = 0;
    TRY(partition_metadata_fetch(client, topic, partition, &call, &row, reterr));
    uint64_t deadline_ns = client_deadline_ns(client->client, 0);
    uint32_t shard = client_shard(topic, partition);
    ASSERT(row);
    enum pyr_err err = PYR_OK;
    do {
        err = transfer_step(client->client, row, shard, &node, &requested_ns, reterr);
        if (err == PYR_ERR_BUSY) {
            (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, nullptr);
        }
    } while (err == PYR_ERR_BUSY && io_now_mono_ns(client->io) < deadline_ns);
    bool may_complete = err_can_retry(err) || err == PYR_ERR_CANCELED;
    if (may_complete && requested_ns > 0) {
        err = err_recode(reterr, PYR_ERR_OUTCOME_UNKNOWN);
    }
    client_call_release(client->client, &call);
    if (err != PYR_OK) {
        err_wrap(reterr, "%s-%" PRIu32, topic, partition);
    }
    return err;
}
