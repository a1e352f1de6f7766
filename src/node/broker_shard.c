/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The event loop step of a shard. After I/O completions, timers and mail are dispatched,
 * station_step processes newly durable writes, active partitions, the metadata log and heartbeats.
 * It then replicates new appends, one message per follower, and starts the WAL write.
 */
#include "node/broker_shard.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/reassignment.h"
#include "node/replica_manager.h"
#include "node/service/group_host.h"

#define GRACE_NEVER_NS (UINT64_MAX / 4)

/* -- Logging and sending -- */

void station_tell(struct station *station, const char *event, const char *format, ...)
{
    char text[PYR_ERROR_MESSAGE_MAX];
    va_list arguments;
    if (!station->world.tell) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    station->world.tell(station->world.ctx, event, text);
}

struct bytes string_bytes(const char *text)
{
    return (struct bytes){(const uint8_t *)text, strlen(text)};
}

void string_take(struct bytes text, char *ret_text, size_t bytes_max)
{
    ASSERT(bytes_max > 0);

    size_t count = text.count < bytes_max ? text.count : bytes_max - 1;
    if (count > 0) {
        memcpy(ret_text, text.data, count);
    }
    ret_text[count] = '\0';
}

static struct frame_sender sender_of(const struct station_node *node)
{
    struct frame_sender sender = {.storage = node->self.storage,
                                  .node = node->self.node,
                                  .incarnation = node->identity->incarnation,
                                  .run = node->run};
    if (node->identity->state == IDENTITY_FORMED) {
        memcpy(sender.cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
    }
    return sender;
}

void station_send(struct station *station,
                  struct node_id to,
                  enum station_priority priority,
                  struct wire_message *message)
{
    const struct neighbour *neighbour = station_neighbour(station, to);
    struct station_room room;
    ASSERT(wire_is_peer(message->kind));

    /* Replication messages set their own storage id. */
    const struct storage_id as = message->sender.storage;
    message->version = neighbour ? neighbour->version : WIRE_VERSION_LEAST;
    message->sender = sender_of(station->node);
    message->sender.storage = storage_id_is_set(&as) ? as : message->sender.storage;
    size_t head = wire_head_bytes(message);
    if (!station->world.room_take(station->world.ctx, head + message->payload.count, &room)) {
        return;
    }
    struct pyr_error error;
    if (wire_encode(message, room.bytes, &head, &error) != PYR_OK) {
        station->world.room_drop(station->world.ctx, &room);
        station_tell(station, "message_lost", "%s: %s", wire_kind_name(message->kind),
                     error.message);
        return;
    }
    if (message->payload.count > 0) {
        memcpy(room.bytes.data + head, message->payload.data, message->payload.count);
    }
    room.bytes.count = head + message->payload.count;
    station->world.peer_send(station->world.ctx, to, priority, &room);
}

size_t station_greeting(const struct station_node *node, struct bytes_mut out)
{
    ASSERT(node->folder->shards > 0);

    size_t bytes = 0;
    const struct wire_message message = {
        .kind = WIRE_HELLO,
        .version = WIRE_VERSION_LEAST,
        .sender = sender_of(node),
        .as.hello = {.version_least = WIRE_VERSION_LEAST,
                     .version_most = WIRE_VERSION,
                     .shard_count = node->folder->shards,
                     .cluster_name = string_bytes(node->cluster_name),
                     .client_address = string_bytes(node->client_address),
                     .rack = string_bytes(node->rack)}};
    return wire_encode(&message, out, &bytes, NULL) == PYR_OK ? bytes : 0;
}

/* -- Peers -- */

struct neighbour *station_neighbour(struct station *station, struct node_id node)
{
    ASSERT(station->neighbour_count <= CLUSTER_SEATS_MAX);

    for (uint32_t index = 0; index < station->neighbour_count; index++) {
        if (node_id_equal(station->neighbours[index].member.node, node)) {
            return &station->neighbours[index];
        }
    }
    return NULL;
}

static void greeting_take(struct station *station, const struct wire_message *message)
{
    ASSERT(message->kind == WIRE_HELLO);

    const struct wire_hello *hello = &message->as.hello;
    const struct frame_sender *sender = &message->sender;
    uint8_t version = wire_version_common(hello->version_least, hello->version_most);
    bool is_good = version > 0 && hello->shard_count > 0 &&
                   hello->shard_count <= FOLDER_SHARDS_MAX && sender->node.value > 0 &&
                   !node_id_equal(sender->node, station->node->self.node);
    struct neighbour *neighbour = station_neighbour(station, sender->node);
    if (!is_good || (!neighbour && station->neighbour_count == CLUSTER_SEATS_MAX)) {
        station_tell(station, "handshake_rejected",
                     "rejected handshake from node %d: invalid or incompatible, or too many peers",
                     sender->node.value);
        return;
    }
    if (neighbour && neighbour->run == sender->run) {
        return; /* Another connection from the same process. */
    }
    if (neighbour) {
        beats_end(station, neighbour);
    } else {
        neighbour = &station->neighbours[station->neighbour_count++];
    }
    *neighbour = (struct neighbour){.member = {.node = sender->node, .storage = sender->storage},
                                    .incarnation = sender->incarnation,
                                    .run = sender->run,
                                    .stations = hello->shard_count,
                                    .version = version};
    string_take(hello->client_address, neighbour->client_address, sizeof neighbour->client_address);
    string_take(hello->rack, neighbour->rack, sizeof neighbour->rack);
    if (!beats_begin(station, neighbour)) {
        station_tell(station, "heartbeat_error", "out of memory tracking heartbeats of node %d",
                     sender->node.value);
    }
}

/* -- Frames -- */

bool station_decode(struct station *station,
                    const struct station_frame *frame,
                    struct wire_message *ret_message)
{
    ASSERT(frame->bytes.data);

    struct pyr_error error;
    struct wire_room room = {.data = station->scratch, .bytes = STATION_SCRATCH_BYTES};
    if (wire_decode(frame->bytes, &room, ret_message, &error) == PYR_OK) {
        return true;
    }
    station_tell(station, "frame_refused", "%s", error.message);
    return false;
}

void station_take_peer(struct station *station, const struct station_frame *frame)
{
    struct wire_message message;
    station->now_ns = io_now_mono_ns(station->io);
    bool is_read = station_decode(station, frame, &message) && wire_is_peer(message.kind);
    bool is_letter =
        is_read && ((message.kind >= WIRE_PREVOTE && message.kind <= WIRE_TAIL_ANSWER) ||
                    message.kind == WIRE_HEAD || message.kind == WIRE_MEND ||
                    message.kind == WIRE_MEND_ANSWER);
    if (is_letter) {
        letter_take(station, &message, frame);
        return;
    }
    switch (is_read ? (uint32_t)message.kind : WIRE_NO_KIND) {
    case WIRE_HELLO:
        greeting_take(station, &message);
        break;
    case WIRE_FORM:
    case WIRE_FORM_ANSWER:
    case WIRE_FORMED:
        if (station->office) {
            formation_take(&station->office->formation, &message);
        }
        break;
    case WIRE_BEAT:
        beat_take(station, &message);
        break;
    case WIRE_BEAT_ANSWER:
        beat_answer_take(station, &message);
        break;
    case WIRE_ARRIVED:
        if (station->office) {
            office_arrived(station->office, &message.as.arrived.log, message.as.arrived.move);
        }
        break;
    default: /* Ignore unknown kinds, which a newer version may send. */
        break;
    }
    station->world.frame_release(station->world.ctx, frame->handle); /* NOD-1 */
}

void station_take_client(struct station *station,
                         uint64_t connection,
                         const struct station_frame *frame)
{
    struct wire_message message;
    station->now_ns = io_now_mono_ns(station->io);
    bool is_read = station_decode(station, frame, &message) && !wire_is_peer(message.kind) &&
                   (int)message.kind % 2 == 0; /* Responses have odd kinds. */
    struct request *request = NULL;
    if (is_read && message.kind >= WIRE_METADATA) {
        request = request_take(station, connection, frame, &message);
    } else {
        if (is_read) {
            client_greet(station, connection, &message);
        }
        station->world.frame_release(station->world.ctx, frame->handle); /* NOD-1 */
    }
    if (request) {
        request_begin(station, request, &message);
    }
}

/* -- Steps -- */

static void residents_step(struct station *station)
{
    ASSERT(station->shard);

    struct resident *resident = station->busy;
    station->busy = NULL;
    while (resident) {
        struct resident *next = resident->busy_next;
        resident->is_busy = false;
        if (resident_look(resident)) {
            resident_wake(resident);
        }
        resident = next;
    }
}

void station_step(struct station *station)
{
    ASSERT(station->shard);

    station->now_ns = io_now_mono_ns(station->io);
    station->turns++;
    shard_step(station->shard);
    holding_step(station);
    shard_members_step(station->shard);
    groups_wake(station);
    residents_wake(station);
    residents_step(station);
    station->is_restless = station->office && office_step(station->office);
    leading_step(station);
    membership_step(station);
    beats_step(station);
    shard_members_step(station->shard); /* Replicate what this step appended. */
    shard_kick(station->shard);
}

uint64_t station_deadline_ns(const struct station *station)
{
    ASSERT(station->shard);

    bool has_waiting = station->busy || station->is_restless || station->holdings;
    uint64_t look_ns = has_waiting ? station->now_ns + STATION_LOOK_NS : UINT64_MAX;
    look_ns = look_ns < station->groups_ns ? look_ns : station->groups_ns;
    look_ns = look_ns < station->rests_ns ? look_ns : station->rests_ns;
    return look_ns < station->beat_ns ? look_ns : station->beat_ns;
}

struct shard *station_shard(struct station *station)
{
    return station->shard;
}

enum pyr_err station_health(const struct station *station, struct pyr_error *reterr)
{
    return shard_health(station->shard, reterr);
}

/* -- Open and close -- */

enum pyr_err station_open(struct io_loop *loop,
                          const struct station_options *options,
                          struct station **ret_station,
                          struct shard_report *ret_report,
                          struct pyr_error *reterr)
{
    ASSERT(options->shard.index < options->node->folder->shards);
    ASSERT(options->node->self.node.value > 0);

    struct io *io = io_loop_io(loop);
    struct shard_options shard = options->shard;
    shard.delete_grace_ns =
        GRACE_NEVER_NS; /* The metadata ends the grace period; see replica_manager.h. */
    struct station *station = io_alloc(io, sizeof *station, _Alignof(struct station));
    if (!station) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening a shard");
    }
    station->node = options->node;
    station->world = options->world;
    station->numbers = options->numbers;
    station->io = io;
    station->loop = loop;
    station->index = options->shard.index;
    station->now_ns = io_now_mono_ns(io);
    station->prng = prng_of(options->seed, 0);
    station->scratch = io_alloc_raw(io, STATION_SCRATCH_BYTES, BLOCK_BYTES);
    station->rows = io_alloc_raw(io, STATION_ROWS_BYTES, BLOCK_BYTES);
    bool has_memory = leading_begin(station) && station->scratch && station->rows;
    enum pyr_err err = has_memory
                           ? shard_open(loop, &shard, &station->shard, ret_report, reterr)
                           : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening a shard");
    if (err == PYR_OK && station->index == 0) {
        err = office_open(station, reterr);
    }
    if (err != PYR_OK) {
        station_close(station);
        return err;
    }
    *ret_station = station;
    return PYR_OK;
}

void station_stop(struct station *station)
{
    ASSERT(!station->is_stopping);

    station->is_stopping = true;
    station->stop_ns = station->now_ns;
    holding_stop(station);
}

bool station_is_quiet(const struct station *station)
{
    return station->is_stopping && station->resident_count == 0;
}

static void requests_free(struct station *station)
{
    while (station->free_requests) {
        struct request *next = station->free_requests->next;
        io_free(station->io, station->free_requests);
        station->free_requests = next;
    }
}

void station_close(struct station *station)
{
    if (!station) {
        return;
    }
    if (station->shard) {
        holding_end(station);
    }
    office_close(station->office);
    shard_close(station->shard);
    requests_free(station);
    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        beats_end(station, &station->neighbours[number]);
    }
    io_free(station->io, station->scratch);
    io_free(station->io, station->rows);
    io_free(station->io, station->balance);
    io_free(station->io, station);
}
