/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller supplies a partition's replica set, and each replica reports its own status.
 *
 * A replica is probed with a fetch from INT64_MAX: the out-of-range error contains its log end
 * offset and the leader that it follows. The leader is the self-declared leader with the most
 * followers.
 */
#include "client/admin/replicas.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "client/api.h"
#include "client/result_arena.h"
#include "io/io.h"

/* The probes of one partition's replicas. */
struct findings {
    const struct wire_partition *row;
    uint32_t count; /* Replica count. Leaving replicas come last. */
    struct client_question questions[2 * WIRE_REPLICAS_MAX];
};

/* Find partition @number in the single-topic metadata response @answer. */
static enum pyr_err row_find(const struct wire_message *answer,
                             uint32_t number,
                             const struct wire_partition **ret_row,
                             struct pyr_error *reterr)
{
    const struct wire_topic *topic = answer->as.metadata_answer.topics;
    ASSERT(answer->as.metadata_answer.topic_count == 1);

    if (number >= topic->partition_count) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%.*s' has partitions 0 to %" PRIu32,
                       (int)topic->name.count, (const char *)topic->name.data,
                       topic->partition_count - 1);
    }
    *ret_row = &topic->partitions[number];
    return PYR_OK;
}

/* -- Reading -- */

static void copies_ask(struct client *client, struct findings *findings, uint32_t shard)
{
    const struct wire_partition *row = findings->row;
    uint64_t deadline_ns = client_deadline_ns(client, CLIENT_LOOK_MS_MAX);
    findings->count = row->replica_count + row->leaving_count;
    ASSERT(findings->count <= 2 * WIRE_REPLICAS_MAX);

    for (uint32_t index = 0; index < findings->count; index++) {
        bool is_leaving = index >= row->replica_count;
        findings->questions[index] = (struct client_question){
            .call = {.target = CLIENT_NODE,
                     .node = is_leaving ? row->leavings[index - row->replica_count].node
                                        : row->replicas[index].node,
                     .is_safe = true,
                     .deadline_ns = deadline_ns},
            .message = {.kind = WIRE_FETCH,
                        .shard = shard,
                        .as.fetch = {.log = row->log, .offset = INT64_MAX, .bytes_max = 1}}};
    }
    client_ask_all(client, findings->questions, findings->count);
}

/* Return the status reported by replica @index, or NULL. */
static const struct wire_fetch_answer *said_by(const struct findings *findings, uint32_t index)
{
    const struct client_call *call = &findings->questions[index].call;
    ASSERT(index < findings->count);

    return call->error.code == PYR_ERR_OUT_OF_RANGE && call->answer.kind == WIRE_FETCH_ANSWER
               ? &call->answer.as.fetch_answer
               : NULL;
}

/* Return the index of the leader, or findings->count if no leader responded. */
static uint32_t leader_find(const struct findings *findings)
{
    uint32_t leader = findings->count;
    uint32_t most = 0;

    for (uint32_t index = 0; index < findings->count; index++) {
        const struct wire_fetch_answer *self = said_by(findings, index);
        struct node_id node = findings->questions[index].call.node;
        uint32_t followers = 0;
        for (uint32_t other = 0; other < findings->count; other++) {
            const struct wire_fetch_answer *said = said_by(findings, other);
            followers += said && node_id_equal(said->leader, node);
        }
        if (self && node_id_equal(self->leader, node) && followers > most) {
            most = followers;
            leader = index;
        }
    }
    return leader;
}

/* Build the result in one allocation. Return NULL if out of memory. */
static struct pyr_copies *copies_of(const struct findings *findings)
{
    size_t bytes = sizeof(struct pyr_copies) + (findings->count * sizeof(struct pyr_copy));
    uint32_t leader = leader_find(findings);
    bool is_led = leader < findings->count;
    const struct wire_fetch_answer *lead = is_led ? said_by(findings, leader) : NULL;
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return NULL;
    }
    struct shelf shelf = {memory, memory + bytes};
    struct pyr_copies *copies = shelf_rows(&shelf, 1, sizeof *copies);
    struct pyr_copy *rows = shelf_rows(&shelf, findings->count, sizeof *rows);
    for (uint32_t index = 0; index < findings->count; index++) {
        const struct client_call *call = &findings->questions[index].call;
        const struct wire_fetch_answer *said = said_by(findings, index);
        bool has_none = call->error.code == PYR_ERR_NOT_FOUND; /* Still being created. */
        rows[index] = (struct pyr_copy){.node = call->node.value,
                                        .is_leaving = index >= findings->row->replica_count,
                                        .offset_end = said       ? said->offset_end
                                                      : has_none ? 0
                                                                 : -1,
                                        .lag = -1};
        if (lead && rows[index].offset_end >= 0) {
            int64_t from = rows[index].offset_end > lead->offset_start ? rows[index].offset_end
                                                                       : lead->offset_start;
            rows[index].lag = lead->offset_end > from ? lead->offset_end - from : 0;
        }
    }
    ASSERT(shelf.at == shelf.end);
    *copies =
        (struct pyr_copies){.leader = is_led ? findings->questions[leader].call.node.value : 0,
                            .is_moving = findings->row->is_moving,
                            .copies = rows,
                            .copy_count = findings->count};
    return copies;
}

static enum pyr_err copies_read(struct client *client,
                                const struct wire_partition *row,
                                uint32_t shard,
                                struct pyr_copies **ret_copies,
                                struct pyr_error *reterr)
{
    struct findings *findings = calloc(1, sizeof *findings);
    struct pyr_copies *copies = NULL;

    if (findings) {
        findings->row = row;
        copies_ask(client, findings, shard);
        copies = copies_of(findings);
        for (uint32_t index = 0; index < findings->count; index++) {
            client_call_release(client, &findings->questions[index].call);
        }
        free(findings);
    }
    if (!copies) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the replica status");
    }
    *ret_copies = copies;
    return PYR_OK;
}

/* Fetch the metadata of @partition of @topic. On success the caller must release @ret_call, which
 * *@ret_row points into. */
static enum pyr_err row_ask(struct pyr_client *client,
                            const char *topic,
                            uint32_t partition,
                            struct client_call *ret_call,
                            const struct wire_partition **ret_row,
                            struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(client, reterr);

    if (err == PYR_OK) {
        err = program_check_topic(topic, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    err = program_metadata(client, topic, ret_call, reterr);
    if (err == PYR_OK) {
        err = row_find(&ret_call->answer, partition, ret_row, reterr);
    }
    if (err != PYR_OK) {
        client_call_release(client->client, ret_call);
    }
    return err;
}

enum pyr_err pyr_copies_read(struct pyr_client *client,
                             const char *topic,
                             uint32_t partition,
                             struct pyr_copies **ret_copies,
                             struct pyr_error *reterr)
{
    struct client_call call;
    const struct wire_partition *row = NULL;
    enum pyr_err err = row_ask(client, topic, partition, &call, &row, reterr);
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(ret_copies);
    err = copies_read(client->client, row, client_shard(topic, partition), ret_copies, reterr);
    client_call_release(client->client, &call);
    return err;
}

void pyr_copies_free(struct pyr_copies *copies)
{
    free(copies);
}

/* -- Reassignment -- */

enum pyr_err client_copies_move(struct client *client,
                                const struct wire_partition *row,
                                const struct wire_replica_node *nodes,
                                uint32_t count,
                                struct pyr_error *reterr)
{
    struct client_call call = {.target = CLIENT_CONTROLLER, .is_safe = true};
    struct wire_message message = {.kind = WIRE_PARTITION_MOVE,
                                   .as.partition_move = {.log = row->log,
                                                         .moves = row->moves,
                                                         .nodes = nodes,
                                                         .node_count = count,
                                                         .timeout_ms = client_answer_ms(client)}};
    ASSERT(count <= WIRE_REPLICAS_MAX);

    enum pyr_err err = client_ask(client, &call, &message, NULL, reterr);
    client_call_release(client, &call);
    return err;
}

enum pyr_err pyr_copies_move(struct pyr_client *client,
                             const char *topic,
                             uint32_t partition,
                             const int32_t *nodes,
                             size_t node_count,
                             struct pyr_error *reterr)
{
    struct client_call call;
    struct wire_replica_node rows[WIRE_REPLICAS_MAX];
    const struct wire_partition *row = NULL;
    ASSERT(nodes || node_count == 0);

    if (node_count > sizeof rows / sizeof *rows) {
        return err_set(reterr, PYR_ERR_INVALID, "too many replicas for one partition: %zu",
                       node_count);
    }
    for (size_t index = 0; index < node_count; index++) {
        rows[index].node.value = nodes[index];
    }
    enum pyr_err err = row_ask(client, topic, partition, &call, &row, reterr);
    if (err == PYR_OK) {
        ASSERT(row);
        err = client_copies_move(client->client, row, rows, (uint32_t)node_count, reterr);
        client_call_release(client->client, &call);
    }
    return err;
}

/* -- Leadership transfer -- */

enum pyr_err client_leader_ask(struct client *client,
                               struct log_id log,
                               uint32_t shard,
                               struct node_id leader,
                               struct node_id node,
                               struct pyr_error *reterr)
{
    struct client_call call = {.target = CLIENT_NODE, .node = leader};
    struct wire_message message = {.kind = WIRE_LEADER_MOVE,
                                   .shard = shard,
                                   .as.leader_move = {.log = log, .node = node}};

    enum pyr_err err = client_ask(client, &call, &message, NULL, reterr);
    client_call_release(client, &call);
    return err;
}

/* Return the replica on @node, or the follower with the least lag if @node is 0, or NULL. */
static const struct pyr_copy *successor_of(const struct pyr_copies *copies, int32_t node)
{
    const struct pyr_copy *best = NULL;
    ASSERT(copies && copies->copy_count > 0);

    for (size_t index = 0; index < copies->copy_count; index++) {
        const struct pyr_copy *copy = &copies->copies[index];
        bool is_meant = node > 0 ? copy->node == node
                                 : copy->node != copies->leader && copy->lag >= 0 &&
                                       !copy->is_leaving && (!best || copy->lag < best->lag);
        best = is_meant ? copy : best;
    }
    return best;
}

/* Check who leads, and request a transfer to *@node if one is due. *@ret_asked_ns is the time of
 * the last request. PYR_ERR_BUSY: *@node is not the leader yet. */
static enum pyr_err lead_step(struct client *client,
                              const struct wire_partition *row,
                              uint32_t shard,
                              int32_t *node,
                              uint64_t *ret_asked_ns,
                              struct pyr_error *reterr)
{
    struct pyr_copies *copies = NULL;
    uint64_t now_ns = io_now_mono_ns(client_io(client));
    enum pyr_err err = copies_read(client, row, shard, &copies, reterr);
    if (err != PYR_OK) {
        return err;
    }
    const struct pyr_copy *next = successor_of(copies, *node);
    bool is_due = *ret_asked_ns == 0 || now_ns >= *ret_asked_ns + CLIENT_LEAD_AGAIN_NS;
    if (!next) {
        err = *node > 0 ? err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " has no replica", *node)
                        : err_set(reterr, PYR_ERR_CONDITION, "no other replica is responding");
    } else if (next->offset_end < 0) {
        err = err_set(reterr, PYR_ERR_CONDITION, "node %" PRId32 " is not responding", next->node);
    } else if (next->node != copies->leader) {
        *node = next->node;
        err = err_set(reterr, PYR_ERR_BUSY, "node %" PRId32 " is not the leader yet", next->node);
        if (copies->leader > 0 && is_due) {
            struct pyr_error error;
            enum pyr_err asked =
                client_leader_ask(client, row->log, shard, (struct node_id){copies->leader},
                                  (struct node_id){next->node}, &error);
            *ret_asked_ns = now_ns;
            err = asked == PYR_OK || err_can_retry(asked)
                      ? err
                      : err_set(reterr, asked, "%s", error.message);
        }
    }
    pyr_copies_free(copies);
    return err;
}

enum pyr_err pyr_leader_move(struct pyr_client *client,
                             const char *topic,
                             uint32_t partition,
                             int32_t node,
                             struct pyr_error *reterr)
{
    const struct timespec pause = {.tv_nsec = CLIENT_LEAD_LOOK_NS};
    struct client_call call;
    const struct wire_partition *row = NULL;
    uint64_t asked_ns = 0;
    enum pyr_err err = row_ask(client, topic, partition, &call, &row, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint64_t deadline_ns = client_deadline_ns(client->client, 0);
    uint32_t shard = client_shard(topic, partition);
    ASSERT(row);
    do {
        err = lead_step(client->client, row, shard, &node, &asked_ns, reterr);
        if (err == PYR_ERR_BUSY) {
            (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
        }
    } while (err == PYR_ERR_BUSY && io_now_mono_ns(client->io) < deadline_ns);
    err = err == PYR_ERR_BUSY ? err_recode(reterr, PYR_ERR_TIMEOUT) : err;
    client_call_release(client->client, &call);
    if (err != PYR_OK) {
        err_wrap(reterr, "%s-%" PRIu32, topic, partition);
    }
    return err;
}
