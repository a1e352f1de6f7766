/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/client/fake_node.h"

#include <stdio.h>

#include "base/assert.h"
#include "lib/case.h"
#include "record/batch.h"
#include "wire/topic_config.h"

enum { SPACE_BYTES = 4096 };

static void send_response(struct fake *fake, struct connection_id to, struct wire_message *response)
{
    response->version = response->version > 0 ? response->version : WIRE_VERSION_MIN;
    struct transport_buffer *frame = transport_buffer_acquire(
        fake->transport, wire_head_bytes(response) + response->payload.count);
    size_t bytes = 0;
    ASSERT(frame != nullptr);
    enum pyr_err err =
        wire_encode(response, (struct bytes_mut){frame->data, frame->count}, &bytes, nullptr);
    ASSERT(err == PYR_OK);
    if (response->payload.count > 0) {
        memcpy(frame->data + bytes, response->payload.data, response->payload.count);
    }
    frame->count = (uint32_t)(bytes + response->payload.count);
    err = transport_send_on(fake->transport, to, TRANSPORT_BULK, frame);
    ASSERT(err == PYR_OK || err == PYR_ERR_CLOSED);
    transport_buffer_release(frame);
}

static void metadata_response(struct fake *fake,
                              struct connection_id to,
                              const struct wire_message *request)
{
    struct fake_cluster *cluster = fake->cluster;
    struct wire_node nodes[FAKE_NODES];
    const struct wire_replica_node replicas[FAKE_NODES] = {{{1}}, {{2}}};
    struct wire_partition *partitions = cluster->partitions;
    struct wire_topic topics[4] = {{0}};
    const struct wire_config_change table[] = {
        topic_config_pair("pyralog.table", "true"),
        topic_config_pair("pyralog.table.partitioner", cluster->partitioner)};
    uint32_t replica_count = cluster->has_one_replica ? 1 : FAKE_NODES;
    bool is_stale = cluster->stale_metadata_count > 0;
    int32_t controller = is_stale || cluster->has_no_controller ? 0 : 1;
    cluster->stale_metadata_count -= is_stale;
    struct wire_message response = {.kind = WIRE_METADATA_RESPONSE,
                                    .correlation = request->correlation,
                                    .as.metadata_response = {.controller = {controller},
                                                             .nodes = nodes,
                                                             .node_count = FAKE_NODES,
                                                             .topics = topics}};
    response.as.metadata_response.cluster.value[0] = (uint8_t)fake->node; /* Shows who answered. */
    for (int32_t node = 0; node < FAKE_NODES; node++) {
        nodes[node] = (struct wire_node){.node = {node + 1},
                                         .address = bytes_of_text(cluster->nodes[node].address)};
    }
    for (uint32_t index = 0; index < cluster->partition_count; index++) {
        partitions[index] = (struct wire_partition){.number = index,
                                                    .log = {{cluster->topic_id}},
                                                    .leader = {cluster->leader},
                                                    .replicas = replicas,
                                                    .replica_count = replica_count};
        partitions[index].log.value[LOG_ID_BYTES - 1] = (uint8_t)index;
    }
    for (uint32_t index = 0; index < request->as.metadata.topic_count && index < 4; index++) {
        struct bytes name = request->as.metadata.topics[index].name;
        bool is_there =
            !is_stale && !cluster->is_deleted && bytes_equal(name, bytes_of_text("orders"));
        topics[index] =
            (struct wire_topic){.error = is_there ? PYR_OK : PYR_ERR_NOT_FOUND,
                                .name = name,
                                .partitions = partitions,
                                .partition_count = is_there ? cluster->partition_count : 0,
                                .configs = table,
                                .config_count = cluster->partitioner ? COUNT_OF(table) : 0};
        response.as.metadata_response.topic_count++;
    }
    send_response(fake, to, &response);
}

/* Append @batch with a real log's checks, and return the response code. */
static enum pyr_err log_append(struct fake_cluster *cluster,
                               struct bytes batch,
                               int64_t *ret_offset)
{
    struct batch_header header;
    if (batch_header_read(batch, &header, nullptr) != PYR_OK ||
        batch_verify(batch, &header, nullptr) != PYR_OK) {
        return PYR_ERR_CORRUPT;
    }
    if (header.producer_id >= 0 && header.producer_epoch > cluster->producer_epoch) {
        cluster->producer_epoch = header.producer_epoch;
        cluster->sequence_next = 0;
    }
    if (cluster->is_producer_evicted) {
        cluster->sequence_next = header.base_sequence;
        cluster->is_producer_evicted = false;
    }
    if (header.producer_id >= 0 && header.base_sequence > cluster->sequence_next) {
        return PYR_ERR_CONDITION;
    }
    if (header.producer_id >= 0 && header.base_sequence < cluster->sequence_next) {
        return PYR_OK; /* A duplicate. */
    }
    uint8_t *place = cluster->log + cluster->log_bytes;
    memcpy(place, batch.data, batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch.count}, cluster->offset_end, 1);
    cluster->batch_positions[cluster->batch_count++] = cluster->log_bytes;
    cluster->log_bytes += batch.count;
    cluster->sequence_next += header.producer_id >= 0 ? header.record_count : 0;
    *ret_offset = cluster->offset_end;
    cluster->offset_end += header.record_count;
    return PYR_OK;
}

/* Return the error to report for an append that ended with @err. */
static enum pyr_err error_after_append(enum fake_outcome outcome, enum pyr_err err)
{
    if (outcome == FAKE_TIMED_OUT) {
        return PYR_ERR_TIMEOUT;
    }
    return outcome == FAKE_DISK_FAILED ? PYR_ERR_FAILED : err;
}

static void produce_response(struct fake *fake,
                             struct connection_id to,
                             const struct wire_message *request)
{
    struct fake_cluster *cluster = fake->cluster;
    enum fake_outcome outcome = cluster->outcome_next < cluster->outcome_count
                                    ? cluster->outcomes[cluster->outcome_next++]
                                    : FAKE_DONE;
    struct wire_message response = {.kind = WIRE_PRODUCE_RESPONSE,
                                    .correlation = request->correlation,
                                    .as.produce_response = {.epoch = 1,
                                                            .offset = -1,
                                                            .offset_end = -1,
                                                            .replicas_in_memory = 2,
                                                            .replicas_durable = 2}};
    struct wire_produce_response *receipt = &response.as.produce_response;
    cluster->append_count++;
    cluster->shard = request->shard;
    if (outcome == FAKE_BUSY || outcome == FAKE_REFUSED) {
        receipt->error = outcome == FAKE_BUSY ? PYR_ERR_BUSY : PYR_ERR_TOO_LARGE;
        receipt->message = bytes_of_text("planned rejection");
    } else if (outcome == FAKE_CONDITION_FAILED) {
        receipt->error = PYR_ERR_CONDITION;
        receipt->offset_end = cluster->offset_end;
        cluster->sequence_next++;
    } else if (cluster->is_producer_evicted && request->as.produce.is_strict &&
               request->as.produce.resume_position != cluster->offset_end) {
        receipt->error = PYR_ERR_CONDITION;
        receipt->resume_position = cluster->offset_end;
    } else if (outcome != FAKE_LOST_BEFORE) {
        receipt->error = log_append(cluster, request->payload, &receipt->offset);
    }
    cluster->is_producer_evicted = cluster->is_producer_evicted || outcome == FAKE_LOST_AND_EVICTED;
    if (outcome == FAKE_LOST_BEFORE || outcome == FAKE_LOST_AFTER ||
        outcome == FAKE_LOST_AND_EVICTED) {
        transport_close(fake->transport, to, "planned");
        return;
    }
    fake->is_frozen = outcome == FAKE_FROZEN || outcome == FAKE_STALLED;
    if (outcome == FAKE_FROZEN) {
        cluster->leader = 2;
        return;
    }
    if (outcome == FAKE_SLOW || outcome == FAKE_STALLED) {
        cluster->held = response;
        cluster->held_to = to;
        cluster->check_kind = outcome == FAKE_SLOW ? WIRE_PING : WIRE_METADATA;
        cluster->checks_left = FAKE_CHECKS;
        return;
    }
    receipt->error = error_after_append(outcome, receipt->error);
    send_response(fake, to, &response);
}

/* List the topics "a" to "c", or offsets for the partitions 0 to 2, one in each page. */
static void page_response(struct fake *fake,
                          struct connection_id to,
                          const struct wire_message *request)
{
    const struct wire_metadata *topics = &request->as.metadata;
    const struct wire_offsets *offsets = &request->as.offsets;
    struct wire_message response = {.kind = request->kind + 1,
                                    .version = request->version,
                                    .correlation = request->correlation};
    uint8_t name = 'a';
    const struct wire_topic topic = {.name = {&name, 1}};
    struct wire_group_offset offset = {.metadata = bytes_of_text("text")};

    if ((request->kind == WIRE_METADATA ? topics->page_count_max : offsets->page_count_max) == 0) {
        response.as.outcome.error = PYR_ERR_TOO_LARGE;
    } else if (request->kind == WIRE_METADATA) {
        name = topics->topic_count > 0 ? (uint8_t)(topics->topics[0].name.data[0] + 1) : name;
        response.as.metadata_response.topics = &topic;
        response.as.metadata_response.topic_count = name <= 'c';
    } else {
        offset.partition = offsets->offset_count > 0 ? offsets->offsets[0].partition + 1 : 0;
        response.as.offsets_response.offsets = &offset;
        response.as.offsets_response.offset_count = offset.partition <= 2;
    }
    send_response(fake, to, &response);
}

static void fetch_response(struct fake *fake,
                           struct connection_id to,
                           const struct wire_message *request)
{
    struct fake_cluster *cluster = fake->cluster;
    int64_t offset = request->as.fetch.offset;
    cluster->wait_ms = request->as.fetch.wait_ms;
    if (!log_id_equal(&request->as.fetch.log, &cluster->fetch_first.log)) {
        cluster->fetch_first = request->as.fetch;
    }
    struct wire_message response = {.kind = WIRE_FETCH_RESPONSE,
                                    .version = request->version,
                                    .correlation = request->correlation,
                                    .as.fetch_response = {.offset_start = cluster->offset_start,
                                                          .offset_committed = cluster->offset_end,
                                                          .offset_end = cluster->offset_end}};
    if (offset > cluster->offset_end || offset < cluster->offset_start) {
        response.as.fetch_response.error = PYR_ERR_OUT_OF_RANGE;
    }
    if (cluster->diverged_at > 0 && offset > cluster->diverged_at && request->as.fetch.epoch == 1) {
        response.as.fetch_response.error = PYR_ERR_OUT_OF_RANGE;
        response.as.fetch_response.has_diverged = true;
        response.as.fetch_response.divergence =
            (struct wire_position){.epoch = 1, .end = cluster->diverged_at};
    }
    bool is_there = response.as.fetch_response.error == PYR_OK;
    for (uint32_t index = 0; is_there && index < cluster->batch_count; index++) {
        struct bytes rest = {cluster->log + cluster->batch_positions[index],
                             cluster->log_bytes - cluster->batch_positions[index]};
        struct batch_header header;
        enum pyr_err err = batch_header_read(rest, &header, nullptr);
        ASSERT(err == PYR_OK);
        if (offset < header.base_offset + header.record_count) {
            response.payload = (struct bytes){rest.data, header.bytes};
            /* A test may have damaged the base offset in the batch. */
            response.as.fetch_response.offset_next = index + 1 < cluster->batch_count
                                                         ? header.base_offset + header.record_count
                                                         : cluster->offset_end;
            break;
        }
    }
    send_response(fake, to, &response);
}

/* Respond NOT_LEADER and return true, unless @fake is the leader. */
static bool reject_if_follower(struct fake *fake,
                               struct connection_id to,
                               const struct wire_message *request)
{
    struct fake_cluster *cluster = fake->cluster;
    struct node_id leader = {cluster->hides_leader ? 0 : cluster->leader};
    struct wire_message response = {.kind = (enum wire_kind)((int)request->kind + 1),
                                    .correlation = request->correlation};
    if (cluster->leader == fake->node) {
        return false;
    }
    cluster->not_leader_count++;
    if (request->kind == WIRE_PRODUCE) {
        response.as.produce_response =
            (struct wire_produce_response){.error = PYR_ERR_NOT_LEADER, .leader = leader};
    } else {
        response.as.fetch_response =
            (struct wire_fetch_response){.error = PYR_ERR_NOT_LEADER, .leader = leader};
    }
    send_response(fake, to, &response);
    return true;
}

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct fake *fake = ctx;
    alignas(max_align_t) uint8_t memory[SPACE_BYTES];
    struct wire_arena space = {.data = memory, .bytes = sizeof memory};
    struct wire_message request;
    struct fake_cluster *cluster = fake->cluster;

    enum pyr_err err =
        wire_decode((struct bytes){frame->data, frame->count}, &space, &request, nullptr);
    ASSERT(err == PYR_OK);
    (void)pthread_mutex_lock(&cluster->lock);
    if (request.kind == cluster->check_kind && cluster->checks_left > 0 &&
        --cluster->checks_left == 0) {
        cluster->nodes[0].is_frozen = false;
        send_response(&cluster->nodes[0], cluster->held_to, &cluster->held);
    }
    if (fake->is_frozen) {
        cluster->ignored_count++;
        cluster->ignored_append_count += request.kind == WIRE_PRODUCE;
    } else if (request.kind == WIRE_PING) {
        send_response(fake, from->connection, &(struct wire_message){.kind = WIRE_PONG});
    } else if (request.kind == WIRE_CLIENT_HELLO) {
        struct wire_message response = {
            .kind = WIRE_CLIENT_HELLO_RESPONSE,
            .as.client_hello_response = {.node = {fake->node}, .version = WIRE_VERSION}};
        send_response(fake, from->connection, &response);
    } else if (request.kind == WIRE_OFFSETS_FETCH ||
               (request.kind == WIRE_METADATA && cluster->has_long_lists)) {
        page_response(fake, from->connection, &request);
    } else if (request.kind == WIRE_METADATA) {
        metadata_response(fake, from->connection, &request);
    } else if (request.kind == WIRE_PRODUCER_ID) {
        struct wire_message response = {
            .kind = WIRE_PRODUCER_ID_RESPONSE,
            .correlation = request.correlation,
            .as.producer_id_response = {.producer = ++cluster->producers}};
        send_response(fake, from->connection, &response);
    } else if (request.kind == WIRE_TOPIC_DELETE) { /* Node 1 is the controller. */
        struct wire_message response = {.kind = WIRE_TOPIC_DELETE_RESPONSE,
                                        .correlation = request.correlation};
        if (fake->node != 1) {
            response.as.topic_response =
                (struct wire_topic_response){.error = PYR_ERR_NOT_LEADER,
                                             .controller = {cluster->hides_leader ? 0 : 1}};
        }
        send_response(fake, from->connection, &response);
    } else if (!reject_if_follower(fake, from->connection, &request)) {
        if (request.kind == WIRE_PRODUCE) {
            produce_response(fake, from->connection, &request);
        } else {
            fetch_response(fake, from->connection, &request);
        }
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    transport_buffer_release(frame);
}

void fake_start(struct fake_cluster *cluster)
{
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &cluster->io, &error),
              PYR_OK);
    (void)pthread_mutex_init(&cluster->lock, nullptr);
    cluster->leader = 1;
    cluster->partition_count = 1;
    cluster->topic_id = 7;
    for (int32_t node = 0; node < FAKE_NODES; node++) {
        struct fake *fake = &cluster->nodes[node];
        const struct transport_options options = {.io = cluster->io,
                                                  .callbacks = {.ctx = fake, .on_frame = on_frame}};
        fake->cluster = cluster;
        fake->node = node + 1;
        CHECK_INT(transport_create(&options, &fake->transport, &error), PYR_OK);
        CHECK_INT(transport_listen(fake->transport, "127.0.0.1:0", &error), PYR_OK);
        (void)snprintf(fake->address, sizeof fake->address, "%s",
                       transport_address(fake->transport));
    }
}

void fake_kill(struct fake_cluster *cluster, int32_t node)
{
    /* Another node's thread may be sending the held response through this node's transport. */
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->checks_left = 0;
    (void)pthread_mutex_unlock(&cluster->lock);

    transport_destroy(cluster->nodes[node - 1].transport);
    cluster->nodes[node - 1].transport = nullptr;
}

void fake_stop(struct fake_cluster *cluster)
{
    for (int32_t node = 1; node <= FAKE_NODES; node++) {
        fake_kill(cluster, node);
    }
    (void)pthread_mutex_destroy(&cluster->lock);
    io_destroy(cluster->io);
}

void fake_set_outcomes(struct fake_cluster *cluster,
                       const enum fake_outcome *outcomes,
                       uint32_t count)
{
    CHECK(count <= FAKE_OUTCOMES_MAX);
    (void)pthread_mutex_lock(&cluster->lock);
    memcpy(cluster->outcomes, outcomes, count * sizeof *outcomes);
    cluster->outcome_count = count;
    cluster->outcome_next = 0;
    (void)pthread_mutex_unlock(&cluster->lock);
}

void fake_set_leader(struct fake_cluster *cluster, int32_t node, bool hides_leader)
{
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->leader = node;
    cluster->hides_leader = hides_leader;
    (void)pthread_mutex_unlock(&cluster->lock);
}
