/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/client/fake_node.h"

#include <stdalign.h>
#include <stdio.h>

#include "base/assert.h"
#include "lib/case.h"
#include "record/batch.h"

enum { ROOM_BYTES = 4096, ANSWER_BYTES = 8192 };

static void send_answer(struct fake *fake, struct connection_id to, struct wire_message *answer)
{
    struct transport_buffer *frame =
        transport_buffer_acquire(fake->transport, ANSWER_BYTES + answer->payload.count);
    size_t bytes = 0;
    ASSERT(frame != NULL);
    answer->version = answer->version > 0 ? answer->version : WIRE_VERSION_LEAST;
    enum pyr_err err =
        wire_encode(answer, (struct bytes_mut){frame->data, frame->count}, &bytes, NULL);
    ASSERT(err == PYR_OK);
    if (answer->payload.count > 0) {
        memcpy(frame->data + bytes, answer->payload.data, answer->payload.count);
    }
    frame->count = (uint32_t)(bytes + answer->payload.count);
    err = transport_answer(fake->transport, to, TRANSPORT_BULK, frame);
    ASSERT(err == PYR_OK || err == PYR_ERR_CLOSED);
    transport_buffer_release(frame);
}

static void metadata_answer(struct fake *fake,
                            struct connection_id to,
                            const struct wire_message *question)
{
    struct fake_town *town = fake->town;
    struct wire_node nodes[FAKE_NODES];
    const struct wire_replica_node replicas[FAKE_NODES] = {{{1}}, {{2}}};
    struct wire_partition partitions[FAKE_PARTITIONS_MAX];
    struct wire_topic topics[4] = {{0}};
    bool is_unaware = town->unaware > 0;
    town->unaware -= is_unaware;
    struct wire_message answer = {.kind = WIRE_METADATA_ANSWER,
                                  .correlation = question->correlation,
                                  .as.metadata_answer = {.controller = {is_unaware ? 0 : 1},
                                                         .nodes = nodes,
                                                         .node_count = FAKE_NODES,
                                                         .topics = topics}};
    for (int32_t node = 0; node < FAKE_NODES; node++) {
        nodes[node] = (struct wire_node){.node = {node + 1},
                                         .address = bytes_of_text(town->nodes[node].address)};
    }
    for (uint32_t index = 0; index < FAKE_PARTITIONS_MAX; index++) {
        partitions[index] = (struct wire_partition){.number = index,
                                                    .log = {{town->topic_id}},
                                                    .leader = {town->leader},
                                                    .replicas = replicas,
                                                    .replica_count = FAKE_NODES};
        partitions[index].log.value[LOG_ID_BYTES - 1] = (uint8_t)index;
    }
    for (uint32_t index = 0; index < question->as.metadata.topic_count && index < 4; index++) {
        struct bytes name = question->as.metadata.topics[index].name;
        bool is_there = !is_unaware && bytes_equal(name, bytes_of_text("orders"));
        topics[index] =
            (struct wire_topic){.error = is_there ? PYR_OK : PYR_ERR_NOT_FOUND,
                                .name = name,
                                .partitions = partitions,
                                .partition_count = is_there ? town->partition_count : 0};
        answer.as.metadata_answer.topic_count++;
    }
    send_answer(fake, to, &answer);
}

/* Append @batch with a real log's checks, and return the response code. */
static enum pyr_err log_append(struct fake_town *town, struct bytes batch, int64_t *ret_offset)
{
    struct batch_header header;
    if (batch_header_read(batch, &header, NULL) != PYR_OK ||
        batch_verify(batch, &header, NULL) != PYR_OK) {
        return PYR_ERR_CORRUPT;
    }
    if (header.producer_id >= 0 && header.producer_epoch > town->producer_epoch) {
        town->producer_epoch = header.producer_epoch;
        town->sequence_next = 0;
    }
    if (header.producer_id >= 0 && header.base_sequence > town->sequence_next) {
        return PYR_ERR_CONDITION;
    }
    if (header.producer_id >= 0 && header.base_sequence < town->sequence_next) {
        return PYR_OK; /* A duplicate. */
    }
    uint8_t *place = town->log + town->log_bytes;
    memcpy(place, batch.data, batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch.count}, town->offset_end, 1);
    town->places[town->batch_count++] = town->log_bytes;
    town->log_bytes += batch.count;
    town->sequence_next += header.producer_id >= 0 ? header.record_count : 0;
    *ret_offset = town->offset_end;
    town->offset_end += header.record_count;
    return PYR_OK;
}

static void produce_answer(struct fake *fake,
                           struct connection_id to,
                           const struct wire_message *question)
{
    struct fake_town *town = fake->town;
    enum fake_fate fate =
        town->fate_next < town->fate_count ? town->fates[town->fate_next++] : FAKE_DONE;
    struct wire_message answer = {.kind = WIRE_PRODUCE_ANSWER,
                                  .correlation = question->correlation,
                                  .as.produce_answer = {.epoch = 1,
                                                        .offset = -1,
                                                        .offset_end = -1,
                                                        .copies_memory = 2,
                                                        .copies_durable = 2}};
    struct wire_produce_answer *receipt = &answer.as.produce_answer;
    town->asked++;
    town->shard = question->shard;
    if (fate == FAKE_FROZEN) {
        town->leader = 2;
        return;
    }
    if (fate == FAKE_BUSY || fate == FAKE_REFUSED) {
        receipt->error = fate == FAKE_BUSY ? PYR_ERR_BUSY : PYR_ERR_TOO_LARGE;
    } else if (fate == FAKE_TOO_LATE) {
        receipt->error = PYR_ERR_CONDITION;
        receipt->offset_end = town->offset_end;
        town->sequence_next++;
    } else if (fate != FAKE_LOST_BEFORE) {
        receipt->error = log_append(town, question->payload, &receipt->offset);
    }
    if (fate == FAKE_LOST_BEFORE || fate == FAKE_LOST_AFTER) {
        transport_close(fake->transport, to, "planned");
        return;
    }
    if (fate == FAKE_UNSURE) {
        receipt->error = PYR_ERR_TIMEOUT;
    }
    send_answer(fake, to, &answer);
}

static void fetch_answer(struct fake *fake,
                         struct connection_id to,
                         const struct wire_message *question)
{
    struct fake_town *town = fake->town;
    int64_t offset = question->as.fetch.offset;
    town->wait_ms = question->as.fetch.wait_ms;
    if (!log_id_equal(&question->as.fetch.log, &town->fetch_first.log)) {
        town->fetch_first = question->as.fetch;
    }
    struct wire_message answer = {.kind = WIRE_FETCH_ANSWER,
                                  .version = question->version,
                                  .correlation = question->correlation,
                                  .as.fetch_answer = {.offset_start = town->offset_start,
                                                      .offset_committed = town->offset_end,
                                                      .offset_end = town->offset_end}};
    if (offset > town->offset_end || offset < town->offset_start) {
        answer.as.fetch_answer.error = PYR_ERR_OUT_OF_RANGE;
    }
    if (town->parted > 0 && offset > town->parted && question->as.fetch.epoch == 1) {
        answer.as.fetch_answer.error = PYR_ERR_OUT_OF_RANGE;
        answer.as.fetch_answer.is_parted = true;
        answer.as.fetch_answer.fork = (struct wire_position){.epoch = 1, .end = town->parted};
    }
    bool is_there = answer.as.fetch_answer.error == PYR_OK;
    for (uint32_t index = 0; is_there && index < town->batch_count; index++) {
        struct bytes rest = {town->log + town->places[index],
                             town->log_bytes - town->places[index]};
        struct batch_header header;
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK);
        if (offset < header.base_offset + header.record_count) {
            answer.payload = (struct bytes){rest.data, header.bytes};
            break;
        }
    }
    send_answer(fake, to, &answer);
}

/* Respond NOT_LEADER and return true, unless @fake is the leader. */
static bool refuse_follower(struct fake *fake,
                            struct connection_id to,
                            const struct wire_message *question)
{
    const struct fake_town *town = fake->town;
    struct node_id leader = {town->hides_leader ? 0 : town->leader};
    struct wire_message answer = {.kind = (enum wire_kind)((int)question->kind + 1),
                                  .correlation = question->correlation};
    if (town->leader == fake->node) {
        return false;
    }
    if (question->kind == WIRE_PRODUCE) {
        answer.as.produce_answer =
            (struct wire_produce_answer){.error = PYR_ERR_NOT_LEADER, .leader = leader};
    } else {
        answer.as.fetch_answer =
            (struct wire_fetch_answer){.error = PYR_ERR_NOT_LEADER, .leader = leader};
    }
    send_answer(fake, to, &answer);
    return true;
}

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct fake *fake = ctx;
    alignas(max_align_t) uint8_t memory[ROOM_BYTES];
    struct wire_room room = {.data = memory, .bytes = sizeof memory};
    struct wire_message question;
    struct fake_town *town = fake->town;

    enum pyr_err err =
        wire_decode((struct bytes){frame->data, frame->count}, &room, &question, NULL);
    ASSERT(err == PYR_OK);
    (void)pthread_mutex_lock(&town->lock);
    if (question.kind == WIRE_CLIENT_HELLO) {
        struct wire_message answer = {
            .kind = WIRE_CLIENT_HELLO_ANSWER,
            .as.client_hello_answer = {.node = {fake->node}, .version = WIRE_VERSION}};
        send_answer(fake, from->connection, &answer);
    } else if (question.kind == WIRE_METADATA) {
        metadata_answer(fake, from->connection, &question);
    } else if (question.kind == WIRE_PRODUCER_ID) {
        struct wire_message answer = {.kind = WIRE_PRODUCER_ID_ANSWER,
                                      .correlation = question.correlation,
                                      .as.producer_id_answer = {.producer = ++town->producers}};
        send_answer(fake, from->connection, &answer);
    } else if (question.kind == WIRE_TOPIC_DELETE) { /* Node 1 is the controller. */
        struct wire_message answer = {.kind = WIRE_TOPIC_DELETE_ANSWER,
                                      .correlation = question.correlation};
        if (fake->node != 1) {
            answer.as.topic_answer =
                (struct wire_topic_answer){.error = PYR_ERR_NOT_LEADER,
                                           .controller = {town->hides_leader ? 0 : 1}};
        }
        send_answer(fake, from->connection, &answer);
    } else if (!refuse_follower(fake, from->connection, &question)) {
        if (question.kind == WIRE_PRODUCE) {
            produce_answer(fake, from->connection, &question);
        } else {
            fetch_answer(fake, from->connection, &question);
        }
    }
    (void)pthread_mutex_unlock(&town->lock);
    transport_buffer_release(frame);
}

void fake_start(struct fake_town *town)
{
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &town->io, &error),
              PYR_OK);
    (void)pthread_mutex_init(&town->lock, NULL);
    town->leader = 1;
    town->partition_count = 1;
    town->topic_id = 7;
    for (int32_t node = 0; node < FAKE_NODES; node++) {
        struct fake *fake = &town->nodes[node];
        const struct transport_options options = {.io = town->io,
                                                  .callbacks = {.ctx = fake, .on_frame = on_frame}};
        fake->town = town;
        fake->node = node + 1;
        CHECK_INT(transport_create(&options, &fake->transport, &error), PYR_OK);
        CHECK_INT(transport_listen(fake->transport, TRANSPORT_CLIENT, "127.0.0.1:0", &error),
                  PYR_OK);
        (void)snprintf(fake->address, sizeof fake->address, "%s",
                       transport_address(fake->transport, TRANSPORT_CLIENT));
    }
}

void fake_kill(struct fake_town *town, int32_t node)
{
    transport_destroy(town->nodes[node - 1].transport);
    town->nodes[node - 1].transport = NULL;
}

void fake_stop(struct fake_town *town)
{
    for (int32_t node = 1; node <= FAKE_NODES; node++) {
        fake_kill(town, node);
    }
    (void)pthread_mutex_destroy(&town->lock);
    io_destroy(town->io);
}

void fake_plan(struct fake_town *town, const enum fake_fate *fates, uint32_t count)
{
    CHECK(count <= FAKE_FATES_MAX);
    (void)pthread_mutex_lock(&town->lock);
    memcpy(town->fates, fates, count * sizeof *fates);
    town->fate_count = count;
    town->fate_next = 0;
    (void)pthread_mutex_unlock(&town->lock);
}

void fake_lead(struct fake_town *town, int32_t node, bool hides_leader)
{
    (void)pthread_mutex_lock(&town->lock);
    town->leader = node;
    town->hides_leader = hides_leader;
    (void)pthread_mutex_unlock(&town->lock);
}
