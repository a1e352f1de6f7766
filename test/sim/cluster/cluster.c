/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the brokers' environment (struct station_world) with virtual disks, clocks and
 * mailboxes, and schedules the nodes.
 */
#include "sim/cluster/cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/time_units.h"
#include "partition/shard/internal.h"
#include "sim/cluster/internal.h"

#define FOLDER "/data"

enum { LOOP_OPS = 64 };

/* -- Broker callbacks -- */

static bool room_take(void *ctx, size_t bytes, struct station_room *ret_room)
{
    (void)ctx;
    uint8_t *data = malloc(bytes);
    *ret_room = (struct station_room){.bytes = {data, bytes}, .handle = data};
    return data != NULL;
}

static void room_drop(void *ctx, const struct station_room *room)
{
    (void)ctx;
    free(room->handle);
}

static void peer_send(void *ctx,
                      struct node_id to,
                      enum station_priority priority,
                      const struct station_room *room)
{
    const struct town_station *from = ctx;
    struct town *town = from->node->town;
    (void)priority;
    ASSERT(to.value > 0 && to.value <= town->options.nodes);
    links_send(town, from->node->number, to.value - 1, room->handle, room->bytes.count);
}

static void client_send(void *ctx, uint64_t connection, const struct station_room *room)
{
    const struct town_station *from = ctx;
    ASSERT(connection == TOWN_CONNECTION);
    links_send(from->node->town, from->node->number, TOWN_CLIENT, room->handle, room->bytes.count);
}

static void frame_release(void *ctx, void *handle)
{
    (void)ctx;
    links_free(handle);
}

static bool note_post(void *ctx, uint32_t index, struct station_note *note)
{
    const struct town_station *from = ctx;
    struct town_station *to = &from->node->stations[index];
    uint32_t notes_max = from->node->town->options.notes_max;
    ASSERT(index < from->node->station_count);
    ASSERT(to != from);
    if (notes_max > 0 && to->note_count == notes_max) {
        return false;
    }
    note->next = NULL;
    if (to->notes) {
        to->notes_last->next = note;
    } else {
        to->notes = note;
    }
    to->notes_last = note;
    to->note_count++;
    return true;
}

static void tell(void *ctx, const char *event, const char *text)
{
    const struct town_station *from = ctx;
    const struct town *town = from->node->town;
    if (town->options.is_loud) {
        (void)fprintf(stderr, "# [%10.3f] node %d: %s: %s\n", (double)town->now_ns / 1e6,
                      from->node->number + 1, event, text);
    }
    if (town->options.told) {
        town->options.told(town->options.ctx, from->node->number, event, text);
    }
}

/* -- The cluster -- */

struct town *town_create(const struct town_options *options)
{
    struct town *town = calloc(1, sizeof *town);
    ASSERT(town);
    ASSERT(options->nodes > 0 && options->nodes <= TOWN_NODES_MAX);
    town->options = *options;
    town->options.timeout_ns = options->timeout_ns > 0 ? options->timeout_ns : NS_PER_S;
    town->options.grace_ns = options->grace_ns > 0 ? options->grace_ns : 3600 * NS_PER_S;
    town->prng = prng_of(options->seed, 0);
    town->now_ns = NS_PER_S;
    links_init(town);
    for (int32_t number = 0; number < options->nodes; number++) {
        struct town_node *node = &town->nodes[number];
        node->town = town;
        node->number = number;
        node->station_count = options->stations[number] > 0 ? options->stations[number] : 1;
        ASSERT(node->station_count <= TOWN_STATIONS_MAX);
        node->disk = sim_disk_create();
        town->seats[number].node.value = number + 1;
        (void)snprintf(town->seats[number].address, sizeof town->seats[number].address,
                       "node%d:9193", number + 1);
        (void)snprintf(node->address, sizeof node->address, "node%d:9192", number + 1);
    }
    return town;
}

/* -- Starting and stopping nodes -- */

/* Open the data directory of @node and load its identity. */
static enum pyr_err node_begin(struct town_node *node, struct pyr_error *reterr)
{
    struct town *town = node->town;
    struct io_loop *loop = node->stations[0].loop;
    const struct folder_options options = {.path = FOLDER, .shards = node->station_count};
    enum pyr_err err = folder_open(loop, &options, &node->folder, reterr);
    if (err == PYR_OK) {
        err = identity_start(&node->folder, (uint32_t)town->options.nodes, &node->identity, reterr);
    }
    node->node =
        (struct station_node){.folder = &node->folder,
                              .self = {.node = {node->number + 1}},
                              .identity = &node->identity,
                              .run = prng_next(&town->prng),
                              .timeout_ns = town->options.timeout_ns,
                              .beat_ns = town->options.timeout_ns / 10,
                              .delete_grace_ns = town->options.grace_ns,
                              .replace_after_ns = town->options.replace_after_ns,
                              .cluster_name = "test",
                              .client_address = node->address,
                              .rack = "",
                              .seats = town->seats,
                              .seat_count = (uint32_t)town->options.nodes,
                              .metadata_segment_bytes = town->options.metadata_segment_bytes,
                              .requests_max = town->options.requests_max};
    memcpy(node->node.self.storage.value, node->folder.storage_id, STORAGE_ID_BYTES);
    return err;
}

static enum pyr_err station_begin(struct town_station *station, struct pyr_error *reterr)
{
    struct town_node *node = station->node;
    struct shard_report report = {0};
    uint64_t cache_bytes = node->town->options.cache_bytes;
    cache_bytes = cache_bytes > 0 ? cache_bytes : 4 * MIB;
    const struct station_options options = {
        .node = &node->node,
        .world = {.ctx = station,
                  .room_take = room_take,
                  .room_drop = room_drop,
                  .peer_send = peer_send,
                  .client_send = client_send,
                  .frame_release = frame_release,
                  .note_post = note_post,
                  .tell = tell},
        .shard = {.folder = &node->folder,
                  .index = station->index,
                  .cache_bytes_max = cache_bytes,
                  .buffer_time_ns = NS_PER_S,
                  .wal_file_bytes = cache_bytes / 16,
                  .wal_files_max = 16,
                  .delete_grace_ns = node->node.delete_grace_ns},
        .seed = prng_next(&node->town->prng)};
    return station_open(station->loop, &options, &station->station, &report, reterr);
}

void town_start(struct town *town, int32_t number)
{
    struct town_node *node = &town->nodes[number];
    struct pyr_error error = {0};
    ASSERT(!node->is_up);
    node->sim = sim_create(&(struct sim_options){.disk = node->disk,
                                                 .seed = prng_next(&town->prng),
                                                 .now_ns = town->now_ns});
    sim_step_wall(node->sim, node->wall_ms);
    for (uint32_t index = 0; index < node->station_count; index++) {
        struct town_station *station = &node->stations[index];
        *station = (struct town_station){.node = node, .index = index};
        int errnum = io_loop_create(sim_io(node->sim),
                                    &(struct io_loop_options){.ops_max = LOOP_OPS}, &station->loop);
        ASSERT(errnum == 0);
    }
    enum pyr_err err = node_begin(node, &error);
    for (uint32_t index = 0; index < node->station_count && err == PYR_OK; index++) {
        err = station_begin(&node->stations[index], &error);
    }
    if (err == PYR_OK) {
        err = folder_set_ready(&node->folder, &error);
    }
    if (err != PYR_OK) {
        (void)fprintf(stderr, "# node %d failed to start: %s\n", number + 1, error.message);
    }
    ASSERT(err == PYR_OK);
    node->is_up = true;
    node->is_stopping = false;
    node->is_fallen = false;
    node->is_paused = false;
    node->is_stale = true;
    for (int32_t other = 0; other < town->options.nodes; other++) {
        if (!town->is_cut[number][other]) {
            links_greet(town, other, number);
            links_greet(town, number, other);
        }
    }
}

static void node_leave(struct town_node *node)
{
    for (uint32_t index = 0; index < node->station_count; index++) {
        struct town_station *station = &node->stations[index];
        while (station->notes) {
            struct station_note *next = station->notes->next;
            station_note_free(station->station, station->notes);
            station->notes = next;
        }
    }
    for (uint32_t index = node->station_count; index > 0; index--) {
        station_close(node->stations[index - 1].station);
    }
    folder_close(&node->folder);
    for (uint32_t index = 0; index < node->station_count; index++) {
        io_loop_destroy(node->stations[index].loop);
    }
    sim_destroy(node->sim);
    node->is_up = false;
    for (int32_t other = TOWN_CLIENT; other < node->town->options.nodes; other++) {
        links_drop(node->town, other, node->number); /* Frames that it sent may still arrive. */
    }
}

/* Close @node without writing to its disk. */
static void node_fall(struct town_node *node)
{
    const struct pyr_error crash = {.code = PYR_ERR_IO, .message = "crash"};
    node->is_fallen = true;
    for (uint32_t index = 0; index < node->station_count; index++) {
        shard_fail(station_shard(node->stations[index].station), &crash);
    }
    node_leave(node);
}

void town_crash(struct town *town, int32_t number)
{
    struct town_node *node = &town->nodes[number];
    ASSERT(node->is_up);
    struct sim_disk *image = sim_disk_crash(node->disk, SIM_CRASH_RANDOM, prng_next(&town->prng));
    node_fall(node);
    sim_disk_destroy(node->disk);
    node->disk = image;
    sim_disk_set_space(node->disk, UINT64_MAX);
}

void town_disk_replace(struct town *town, int32_t number)
{
    struct town_node *node = &town->nodes[number];
    ASSERT(!node->is_up);
    sim_disk_destroy(node->disk);
    node->disk = sim_disk_create();
}

void town_stop(struct town *town, int32_t number)
{
    struct town_node *node = &town->nodes[number];
    ASSERT(node->is_up);
    if (!node->is_stopping) {
        node->is_stopping = true;
        node->is_stale = true;
        for (uint32_t index = 0; index < node->station_count; index++) {
            station_stop(node->stations[index].station);
        }
    }
}

void town_pause(struct town *town, int32_t number, bool is_paused)
{
    struct town_node *node = &town->nodes[number];
    ASSERT(node->is_up);
    ASSERT(node->is_paused != is_paused);
    node->is_paused = is_paused;
    if (!is_paused) {
        links_resume(town, number);
    }
}

void town_destroy(struct town *town)
{
    for (int32_t number = 0; number < town->options.nodes; number++) {
        if (town->nodes[number].is_up) {
            node_fall(&town->nodes[number]);
        }
        sim_disk_destroy(town->nodes[number].disk);
    }
    links_deinit(town);
    free(town);
}

/* -- Accessors and fault injection -- */

bool town_is_up(const struct town *town, int32_t number)
{
    return town->nodes[number].is_up;
}

bool town_has_formed(const struct town *town, int32_t number)
{
    ASSERT(town->nodes[number].is_up);
    return town->nodes[number].identity.state == IDENTITY_FORMED;
}

uint32_t town_stations(const struct town *town, int32_t number)
{
    return town->nodes[number].station_count;
}

struct station *town_station(struct town *town, int32_t number, uint32_t index)
{
    ASSERT(town->nodes[number].is_up);
    ASSERT(index < town->nodes[number].station_count);
    return town->nodes[number].stations[index].station;
}

void town_slow(struct town *town, int32_t number, uint64_t ns)
{
    town->nodes[number].slow_ns = ns;
}

void town_slow_disk(struct town *town, int32_t number, uint64_t ns)
{
    ASSERT(town->nodes[number].is_up);
    sim_set_latency(town->nodes[number].sim, 0, ns);
}

void town_fill_disk(struct town *town, int32_t number, uint64_t blocks)
{
    sim_disk_set_space(town->nodes[number].disk, blocks);
    town->nodes[number].is_stale = true;
}

void town_step_clock(struct town *town, int32_t number, int64_t ms)
{
    struct town_node *node = &town->nodes[number];
    node->wall_ms += ms;
    if (node->is_up) {
        sim_step_wall(node->sim, ms);
        node->is_stale = true;
    }
}

uint64_t town_now_ns(const struct town *town)
{
    return town->now_ns;
}

uint64_t town_hash(const struct town *town)
{
    return town->hash;
}

/* -- Time -- */

/* Find the shard of @node with the earliest event. */
static void node_look(struct town_node *node)
{
    node->is_stale = false;
    node->next_ns = UINT64_MAX;
    for (uint32_t index = 0; index < node->station_count; index++) {
        const struct town_station *station = &node->stations[index];
        uint64_t loop_ns = sim_next_ns(node->sim, station->loop);
        uint64_t step_ns = station_deadline_ns(station->station);
        uint64_t next_ns = loop_ns < step_ns ? loop_ns : step_ns;
        next_ns = station->notes ? 0 : next_ns;
        if (next_ns < node->next_ns) {
            node->next_ns = next_ns;
            node->next = index;
        }
    }
}

/* Return the node with the earliest event, and its time, or TOWN_CLIENT if there is none. */
static int32_t node_first(struct town *town, uint64_t *ret_ns)
{
    int32_t first = TOWN_CLIENT;
    *ret_ns = UINT64_MAX;
    for (int32_t number = 0; number < town->options.nodes; number++) {
        struct town_node *node = &town->nodes[number];
        if (!node->is_up || node->is_paused) {
            continue;
        }
        if (node->is_stale) {
            node_look(node);
        }
        if (node->next_ns < *ret_ns) {
            *ret_ns = node->next_ns;
            first = number;
        }
    }
    return first;
}

/* Close @node if it is stopping and all its shards are idle. */
static void node_end(struct town_node *node)
{
    bool is_quiet = node->is_stopping;
    for (uint32_t index = 0; index < node->station_count; index++) {
        is_quiet = is_quiet && station_is_quiet(node->stations[index].station);
    }
    if (is_quiet) {
        node_leave(node);
    }
}

/* Run one event loop iteration on the next shard of @node. */
static void node_step(struct town_node *node)
{
    struct town_station *station = &node->stations[node->next];
    struct pyr_error error;
    sim_set_now(node->sim, node->town->now_ns);
    (void)io_loop_dispatch(station->loop);
    while (station->notes) {
        struct station_note *note = station->notes;
        station->notes = note->next;
        station->note_count--;
        station_take_note(station->station, note);
    }
    station_step(station->station);
    enum pyr_err err = station_health(station->station, &error);
    ASSERT(err == PYR_OK);
    node->is_stale = true;
    node_end(node);
}

bool town_step(struct town *town, uint64_t end_ns)
{
    uint64_t node_ns = 0;
    int32_t number = node_first(town, &node_ns);
    uint64_t frame_ns = links_next_ns(town);
    uint64_t next_ns = node_ns < frame_ns ? node_ns : frame_ns;
    if (next_ns > end_ns) {
        town->now_ns = end_ns;
        return false;
    }
    town->now_ns = next_ns > town->now_ns ? next_ns : town->now_ns;
    if (frame_ns <= node_ns) {
        links_arrive(town);
    } else {
        node_step(&town->nodes[number]);
    }
    return true;
}

void town_run(struct town *town, uint64_t ns)
{
    uint64_t end_ns = town->now_ns + ns;
    while (town_step(town, end_ns)) {
    }
}

struct town *town_of(int32_t nodes, uint64_t seed)
{
    struct town *town =
        town_create(&(struct town_options){.nodes = nodes,
                                           .seed = seed,
                                           .link_ns = NS_PER_S / 5000,
                                           .stations = {1, 2, 3},
                                           .is_loud = getenv("PYRALOG_TOWN_LOUD") != NULL});
    for (int32_t number = 0; number < nodes; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * NS_PER_S);
    return town;
}
