/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated network: frames in transit between nodes, and between nodes and clients.
 */
#include <stdlib.h>
#include <string.h>

#include "base/checksum.h"
#include "sim/cluster/internal.h"

#define ROOM_BYTES ((size_t)(8 * MIB))
#define BURST_NS   UINT64_C(10000000)

/* The arrival time of a frame held for a paused node. */
#define WAITING_NS (UINT64_MAX - 1)

enum { BURST_FRAMES_MAX = 20000 };

/* -- The heap -- */

void links_free(struct town_frame *frame)
{
    if (frame) {
        free(frame->data);
        free(frame);
    }
}

static bool is_before(const struct town_frame *left, const struct town_frame *right)
{
    return left->time_ns != right->time_ns ? left->time_ns < right->time_ns
                                           : left->order < right->order;
}

static void frames_push(struct town *town, struct town_frame *frame)
{
    size_t place = town->frame_count++;
    while (place > 0 && is_before(frame, town->frames[(place - 1) / 2])) {
        town->frames[place] = town->frames[(place - 1) / 2];
        place = (place - 1) / 2;
    }
    town->frames[place] = frame;
}

static struct town_frame *frames_pop(struct town *town)
{
    ASSERT(town->frame_count > 0);
    struct town_frame *first = town->frames[0];
    struct town_frame *last = town->frames[--town->frame_count];
    size_t place = 0;
    for (size_t child = 1; child < town->frame_count; child = 2 * place + 1) {
        if (child + 1 < town->frame_count &&
            is_before(town->frames[child + 1], town->frames[child])) {
            child++;
        }
        if (!is_before(town->frames[child], last)) {
            break;
        }
        town->frames[place] = town->frames[child];
        place = child;
    }
    town->frames[place] = last;
    return first;
}

void links_init(struct town *town)
{
    town->room = malloc(ROOM_BYTES);
    town->posted_room = malloc(ROOM_BYTES);
    ASSERT(town->room && town->posted_room);
}

void links_deinit(struct town *town)
{
    while (town->frame_count > 0) {
        links_free(town->frames[--town->frame_count]);
    }
    links_free(town->answer);
    free(town->room);
    free(town->posted_room);
}

void links_drop(struct town *town, int32_t from, int32_t to)
{
    size_t count = town->frame_count;
    town->frame_count = 0; /* Kept frames are pushed to already visited slots. */
    for (size_t index = 0; index < count; index++) {
        struct town_frame *frame = town->frames[index];
        if (frame->from == from && frame->to == to) {
            links_free(frame);
        } else {
            frames_push(town, frame);
        }
    }
}

void links_resume(struct town *town, int32_t number)
{
    size_t count = town->frame_count;
    town->frame_count = 0;
    for (size_t index = 0; index < count; index++) {
        struct town_frame *frame = town->frames[index];
        bool has_waited = frame->to == number && frame->time_ns == WAITING_NS;
        frame->time_ns = has_waited ? town->now_ns : frame->time_ns;
        frames_push(town, frame);
    }
}

/* -- Sending -- */

/* NOLINTNEXTLINE(readability-non-const-parameter): ownership of data is transferred. */
void links_send(struct town *town, int32_t from, int32_t to, uint8_t *data, size_t count)
{
    bool is_lost = from != TOWN_CLIENT && to != TOWN_CLIENT && town->is_cut[from][to];
    is_lost |= from != TOWN_CLIENT && town->nodes[from].is_fallen;
    if (is_lost || town->frame_count == TOWN_FRAMES_MAX) {
        free(data);
        return;
    }
    struct town_frame *frame = calloc(1, sizeof *frame);
    ASSERT(frame);
    uint64_t link_ns = town->options.link_ns;
    uint64_t slow_ns = (from == TOWN_CLIENT ? 0 : town->nodes[from].slow_ns) +
                       (to == TOWN_CLIENT ? 0 : town->nodes[to].slow_ns);
    uint64_t *last_ns = &town->last_ns[from + 1][to + 1];
    uint64_t time_ns = town->now_ns + link_ns + slow_ns + prng_below(&town->prng, link_ns + 1);
    *last_ns = time_ns > *last_ns ? time_ns : *last_ns;
    *frame = (struct town_frame){.time_ns = *last_ns,
                                 .order = town->frame_order++,
                                 .from = from,
                                 .to = to,
                                 .count = count,
                                 .data = data};
    frames_push(town, frame);
}

void town_set_version(struct town *town, int32_t number, uint8_t version)
{
    ASSERT(!town->nodes[number].is_up);
    town->nodes[number].versions_behind = WIRE_VERSION - version;
}

/* Lower the highest protocol version in @greeting by @versions, so that the receiver treats the
 * sender as an older release. */
static void greeting_age(struct bytes_mut greeting, uint8_t versions)
{
    uint8_t copy[BLOCK_BYTES];
    struct wire_message message;
    size_t count = 0;
    memcpy(copy, greeting.data, greeting.count);
    enum pyr_err err =
        wire_decode((struct bytes){copy, greeting.count}, &(struct wire_room){0}, &message, NULL);
    ASSERT(err == PYR_OK);
    message.as.hello.version_most = WIRE_VERSION - versions;
    err = wire_encode(&message, greeting, &count, NULL);
    ASSERT(err == PYR_OK && count == greeting.count);
}

void links_greet(struct town *town, int32_t from, int32_t to)
{
    if (from == to || !town->nodes[from].is_up || !town->nodes[to].is_up) {
        return;
    }
    uint8_t *data = malloc(BLOCK_BYTES);
    size_t count = station_greeting(&town->nodes[from].node, (struct bytes_mut){data, BLOCK_BYTES});
    ASSERT(count > 0);
    uint8_t one = town->nodes[from].versions_behind;
    uint8_t other = town->nodes[to].versions_behind;
    greeting_age((struct bytes_mut){data, count}, one > other ? one : other);
    links_send(town, from, to, data, count);
}

void town_cut(struct town *town, int32_t left, int32_t right, bool is_cut)
{
    if (left == right || town->is_cut[left][right] == is_cut) {
        return;
    }
    town->is_cut[left][right] = is_cut;
    town->is_cut[right][left] = is_cut;
    links_drop(town, left, right);
    links_drop(town, right, left);
    if (!is_cut) { /* A new connection. */
        links_greet(town, left, right);
        links_greet(town, right, left);
    }
}

/* Send @question to node @number as a client. */
static void question_send(struct town *town, int32_t number, const struct wire_message *question)
{
    size_t bytes = wire_head_bytes(question);
    uint8_t *data = malloc(bytes + question->payload.count);
    ASSERT(data);
    enum pyr_err err = wire_encode(question, (struct bytes_mut){data, bytes}, &bytes, NULL);
    ASSERT(err == PYR_OK);
    if (question->payload.count > 0) {
        memcpy(data + bytes, question->payload.data, question->payload.count);
    }
    links_send(town, TOWN_CLIENT, number, data, bytes + question->payload.count);
}

void town_post(struct town *town, int32_t number, struct wire_message *question)
{
    ASSERT(question->correlation >= TOWN_POSTED);
    question->version = WIRE_VERSION;
    question_send(town, number, question);
}

/* -- Delivery -- */

uint64_t links_next_ns(const struct town *town)
{
    return town->frame_count > 0 ? town->frames[0]->time_ns : UINT64_MAX;
}

/* Deliver the response @frame to the waiting client. */
static void answer_arrive(struct town *town, struct town_frame *frame, uint64_t correlation)
{
    if (correlation == town->correlation) {
        links_free(town->answer);
        town->answer = frame;
        return;
    }
    if (correlation >= TOWN_POSTED && town->options.answered) {
        struct wire_room room = {.data = town->posted_room, .bytes = ROOM_BYTES};
        struct wire_message answer;
        enum pyr_err err =
            wire_decode((struct bytes){frame->data, frame->count}, &room, &answer, NULL);
        ASSERT(err == PYR_OK);
        town->options.answered(town->options.ctx, &answer);
    }
    links_free(frame);
}

/* Deliver @frame to shard @index of @node. */
static void station_arrive(struct town_node *node, uint32_t index, struct town_frame *frame)
{
    struct station *station = node->stations[index].station;
    const struct station_frame taken = {.bytes = {frame->data, frame->count}, .handle = frame};
    ASSERT(index < node->station_count);
    if (frame->from == TOWN_CLIENT) {
        station_take_client(station, TOWN_CONNECTION, &taken);
    } else {
        station_take_peer(station, &taken);
    }
    station_step(station);
}

static struct town_frame *frame_copy(const struct town_frame *frame)
{
    struct town_frame *copy = malloc(sizeof *copy);
    ASSERT(copy);
    *copy = *frame;
    copy->data = malloc(frame->count);
    ASSERT(copy->data);
    memcpy(copy->data, frame->data, frame->count);
    return copy;
}

void links_arrive(struct town *town)
{
    struct town_frame *frame = frames_pop(town);
    if (frame->to != TOWN_CLIENT && town->nodes[frame->to].is_paused) {
        frame->time_ns = WAITING_NS;
        frames_push(town, frame);
        return;
    }
    struct bytes data = {frame->data, frame->count};
    struct frame_header header;
    enum pyr_err err = frame_peek(data, FRAME_BYTES_MAX, &header, NULL);
    ASSERT(err == PYR_OK);
    if (town->burst_ns + BURST_NS < town->now_ns) {
        town->burst_ns = town->now_ns;
        town->burst = 0;
    }
    town->burst++;
    ASSERT(town->burst < BURST_FRAMES_MAX); /* Detects an endless message loop. */
    town->hash = checksum_hash64(town->hash ^ frame->time_ns, data);
    if (frame->to == TOWN_CLIENT) {
        answer_arrive(town, frame, header.correlation);
        return;
    }
    struct town_node *node = &town->nodes[frame->to];
    if (!node->is_up) {
        links_free(frame);
        return;
    }
    sim_set_now(node->sim, town->now_ns);
    node->is_stale = true;
    if (header.kind != WIRE_HELLO) {
        station_arrive(node, header.shard % node->station_count, frame);
        return;
    }
    for (uint32_t index = 1; index < node->station_count; index++) {
        station_arrive(node, index, frame_copy(frame));
    }
    station_arrive(node, 0, frame);
}

/* -- Synchronous requests -- */

bool town_ask(struct town *town,
              int32_t number,
              struct wire_message *question,
              uint64_t wait_ns,
              struct wire_message *ret_answer)
{
    question->version = WIRE_VERSION;
    question->correlation = ++town->questions;
    links_free(town->answer);
    town->answer = NULL;
    town->correlation = question->correlation;
    question_send(town, number, question);
    uint64_t end_ns = town->now_ns + wait_ns;
    while (!town->answer && town_step(town, end_ns)) {
    }
    if (!town->answer) {
        return false;
    }
    struct wire_room room = {.data = town->room, .bytes = ROOM_BYTES};
    enum pyr_err err = wire_decode((struct bytes){town->answer->data, town->answer->count}, &room,
                                   ret_answer, NULL);
    ASSERT(err == PYR_OK);
    return true;
}
