/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a load test against a topic in a cluster. Each writer has its own idempotent producer per
 * partition. Threads share connections, as those of an application do. An append without a response
 * is retried with the same sequence number, so the test's check for lost or duplicate records still
 * passes if nodes fail during the run.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "client/consumer/fetcher.h"
#include "client/producer/partition_producer.h"
#include "client/waiter.h"
#include "io/io.h"
#include "load/target.h"
#include "record/compress.h"
#include "record/public_record.h"

enum {
    CONNECTIONS_PER_NODE_MAX = 64,
    STOP_POLL_MS = 100, /* How often a waiting thread checks for a stop request. */
    /* How many more STOP_POLL_MS intervals a thread keeps waiting after a stop request. */
    STOP_GRACE_POLLS = 5,
};

/* An append in flight. */
struct lane_append {
    struct client_append append;
    struct client_waiter ended;
};

/* The state of one writer. */
struct lane {
    struct client_producer **producers; /* One per partition, created on first use. */
    struct lane_append *appends;        /* A ring buffer. */
    uint64_t started;
    uint64_t completed;       /* Appends whose result has been collected. */
    struct adaptive adaptive; /* Tracks whether compression is worthwhile. */
    bool compresses;
};

struct cluster_target {
    struct load_target target; /* Must be the first field. */
    struct load_options *options;
    struct pyr_client *api;
    uint32_t timeout_ms;
    struct client_topic *topic;
    struct lane *lanes;
    uint32_t lane_count;
    uint32_t appends_max; /* Per lane. */
    atomic_uint reader_count;
};

struct target_reader {
    struct cluster_target *cluster;
    struct client_reader *reader; /* NULL: there is nothing to read. */
    uint32_t partition;
    uint32_t lane;
    bool is_following;
    int64_t offset_end; /* Unused if is_following. */
};

static struct cluster_target *cluster_of(struct load_target *target)
{
    return (struct cluster_target *)target;
}

/* -- Appending -- */

static void lane_append_done(struct client_append *append)
{
    struct lane_append *ended = append->ctx;
    client_waiter_post(&ended->ended);
}

static enum pyr_err batch_make(struct cluster_target *cluster,
                               const struct target_batch *wanted,
                               struct client_batch *ret_batch,
                               struct pyr_error *reterr)
{
    const struct public_record_limit limit = {.bytes_max = BATCH_BYTES_MAX,
                                              .reason = "lower --size or --batch"};
    size_t bytes = 0;
    int64_t now_ms = io_now_wall_ms(cluster->api->io);
    TRY(public_record_check(wanted->records, wanted->count, &limit, &bytes, reterr));
    TRY(client_batch_begin(cluster->api->client, bytes, ret_batch, reterr));
    for (size_t index = 0; index < wanted->count; index++) {
        enum pyr_err err =
            public_record_add(&ret_batch->builder, &wanted->records[index], now_ms, nullptr);
        ASSERT(err == PYR_OK); /* The batch was sized for all records. */
    }
    return PYR_OK;
}

/* Wait up to @timeout_ns (negative: forever) for @append. Return whether it completed. */
static bool lane_append_wait(struct lane_append *append, int64_t timeout_ns)
{
    struct io *io = client_io(append->ended.client);
    uint64_t deadline_ns = timeout_ns < 0 ? IO_TIME_NEVER : 0;

    if (timeout_ns > 0) {
        deadline_ns = io_now_mono_ns(io) + (uint64_t)timeout_ns;
    }
    return client_waiter_wait(&append->ended, deadline_ns);
}

/* Convert the client error @why into the error that the user sees. */
static enum pyr_err convert_error(struct cluster_target *cluster,
                                  const struct pyr_error *why,
                                  struct pyr_error *reterr)
{
    bool is_late = why->code == PYR_ERR_TIMEOUT || why->code == PYR_ERR_OUTCOME_UNKNOWN ||
                   why->code == PYR_ERR_NOT_LEADER;
    ASSERT(why->code != PYR_OK);
    if (!is_late) {
        return err_set(reterr, why->code, "%s", why->message);
    }
    /* Do not return PYR_ERR_TIMEOUT: the workers take it to mean that the append is still in
     * flight. */
    return err_set(
        reterr, PYR_ERR_BUSY,
        "no leader responded within %s; check pyralog cluster status and the nodes' logs",
        format_duration((uint64_t)cluster->options->timeout_ns).text);
}

static void lane_append_cancel(struct cluster_target *cluster, struct lane_append *append)
{
    client_call_cancel(cluster->api->client, &append->append.call);
    bool has_ended = lane_append_wait(append, -1);
    ASSERT(has_ended);
}

/* Wait for @append to complete, but abandon it soon after a stop request. */
static void lane_append_end(struct cluster_target *cluster, struct lane_append *append)
{
    const atomic_bool *must_stop = cluster->target.must_stop;
    int polls = 0;
    while (polls < STOP_GRACE_POLLS && !lane_append_wait(append, STOP_POLL_MS * NS_PER_MS)) {
        polls += must_stop && atomic_load(must_stop) ? 1 : 0;
    }
    if (polls == STOP_GRACE_POLLS) {
        lane_append_cancel(cluster, append);
    }
}

static enum pyr_err cluster_wait(struct load_target *target,
                                 struct target_append *append,
                                 int64_t timeout_ns,
                                 struct pyr_error *reterr)
{
    struct cluster_target *cluster = cluster_of(target);
    struct lane *lane = &cluster->lanes[append->lane];
    struct lane_append *waited = append->state;
    const struct client_append *done = &waited->append;
    ASSERT(lane->completed < lane->started);

    if (timeout_ns < 0) {
        lane_append_end(cluster, waited);
    } else if (!lane_append_wait(waited, timeout_ns)) {
        return PYR_ERR_TIMEOUT;
    }
    lane->completed++;
    append->offset = done->receipt.offset;
    append->offset_end = done->receipt.offset_end;
    if (done->error.code == PYR_OK) {
        return PYR_OK;
    }
    if (done->error.code == PYR_ERR_OUTCOME_UNKNOWN && done->call.has_node_error) {
        return err_set(reterr, PYR_ERR_BUSY, "not acknowledged within %s: %s",
                       format_duration((uint64_t)cluster->options->timeout_ns).text,
                       done->error.message);
    }
    return convert_error(cluster, &done->error, reterr);
}

static enum pyr_err cluster_append(struct load_target *target,
                                   const struct target_batch *batch,
                                   struct target_append *ret_append,
                                   struct pyr_error *reterr)
{
    struct cluster_target *cluster = cluster_of(target);
    struct lane *lane = &cluster->lanes[batch->lane];
    struct lane_append *next = &lane->appends[lane->started % cluster->appends_max];
    struct client_producer **producer = &lane->producers[batch->partition];
    struct client_batch made;
    ASSERT(batch->lane < cluster->lane_count);

    if (!*producer) {
        const struct client_producer_options options = {
            .partition =
                client_topic_partition(cluster->api->client, cluster->topic, batch->partition),
            .acks = (enum pyr_acks)cluster->options->acks,
            .lane = batch->lane};
        TRY(client_producer_open(cluster->api->client, &options, producer, reterr));
    }
    TRY(batch_make(cluster, batch, &made, reterr));
    if (lane->compresses) {
        client_batch_compress(cluster->api->client, &made, &lane->adaptive);
    }
    next->append = (struct client_append){.done = lane_append_done, .ctx = next};
    *ret_append = (struct target_append){.lane = batch->lane,
                                         .partition = batch->partition,
                                         .offset = -1,
                                         .state = next};
    TRY(client_produce_start(*producer, &made, &next->append, reterr));
    lane->started++;
    return batch->is_async ? PYR_OK : cluster_wait(target, ret_append, -1, reterr);
}

/* -- Reading -- */

static enum pyr_err cluster_bounds(struct load_target *target,
                                   uint32_t partition,
                                   struct target_bounds *ret_bounds,
                                   struct pyr_error *reterr)
{
    struct cluster_target *cluster = cluster_of(target);
    struct client *client = cluster->api->client;
    struct client_partition *asked = client_topic_partition(client, cluster->topic, partition);
    struct pyr_error error = {.code = PYR_OK};
    enum pyr_err err =
        client_find_offset(client, asked, CLIENT_POSITION_START, 0, &ret_bounds->first, &error);
    if (err == PYR_OK) {
        err = client_find_offset(client, asked, CLIENT_POSITION_END, 0, &ret_bounds->committed,
                                 &error);
    }
    ASSERT(err != PYR_OK || ret_bounds->first <= ret_bounds->committed);
    return err == PYR_OK ? PYR_OK : convert_error(cluster, &error, reterr);
}

static enum pyr_err cluster_reader_seek(struct target_reader *reader,
                                        int64_t offset,
                                        struct pyr_error *reterr)
{
    struct cluster_target *cluster = reader->cluster;
    struct client *client = cluster->api->client;
    /* A random read takes one request, so it neither asks for the bounds nor fetches ahead. */
    bool is_random = cluster->options->order == LOAD_ORDER_RANDOM &&
                     cluster->options->mode == LOAD_MODE_READ && offset >= 0 &&
                     offset < reader->offset_end;
    struct target_bounds bounds = {.committed = reader->offset_end};
    if (!is_random) {
        TRY(cluster_bounds(&cluster->target, reader->partition, &bounds, reterr));
    }
    struct client_reader_options options = {
        .partition = client_topic_partition(client, cluster->topic, reader->partition),
        .level = (enum pyr_level)cluster->options->level,
        .lane = reader->lane,
        /* A random read needs only one batch. */
        .bytes_max = cluster->options->order == LOAD_ORDER_RANDOM ? 1 : 0,
        .offset = offset == PYR_READ_FIRST ? bounds.first
                  : offset == PYR_READ_END ? bounds.committed
                                           : offset,
        .offset_end = reader->is_following ? 0 : bounds.committed};
    if (is_random) {
        options.offset_end = MIN(offset + cluster->options->batch, bounds.committed);
    }
    client_reader_close(reader->reader);
    reader->reader = nullptr;
    reader->offset_end = bounds.committed;
    if (options.offset >= bounds.committed && !reader->is_following) {
        return PYR_OK;
    }
    return client_reader_open(client, &options, &reader->reader, reterr);
}

static enum pyr_err cluster_reader_open(struct load_target *target,
                                        uint32_t partition,
                                        int64_t place,
                                        struct target_reader **ret_reader,
                                        struct pyr_error *reterr)
{
    struct target_reader *reader = calloc(1, sizeof *reader);
    if (!reader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a partition reader");
    }
    reader->cluster = cluster_of(target);
    reader->partition = partition;
    reader->lane =
        cluster_of(target)->lane_count + atomic_fetch_add(&cluster_of(target)->reader_count, 1);
    reader->is_following = place == PYR_READ_END;
    if (reader->is_following && reader->cluster->options->tune) {
        place = PYR_READ_FIRST; /* The topic is new, and the writers may have started. */
    }
    enum pyr_err err = cluster_reader_seek(reader, place, reterr);
    if (err != PYR_OK) {
        free(reader);
        return err;
    }
    *ret_reader = reader;
    return PYR_OK;
}

static enum pyr_err cluster_reader_next(struct target_reader *reader,
                                        int64_t timeout_ms,
                                        struct pyr_record *ret_record,
                                        struct pyr_error *reterr)
{
    struct record_view view;
    ASSERT(timeout_ms >= 0);
    if (!reader->reader) {
        return err_set(reterr, PYR_ERR_TIMEOUT,
                       "no committed records at or after the start offset");
    }
    enum pyr_err err = client_reader_next(
        reader->reader, reader->is_following ? (uint32_t)timeout_ms : reader->cluster->timeout_ms,
        &view, reterr);
    if (err == PYR_OK) {
        *ret_record = public_record_from_view(&view, nullptr, 0);
    }
    if (err == PYR_ERR_TIMEOUT && !reader->is_following) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "timed out fetching records that the partition should have");
    }
    return err == PYR_ERR_NOT_FOUND ? PYR_ERR_TIMEOUT : err;
}

static int64_t cluster_reader_offset(const struct target_reader *reader)
{
    return reader->reader ? client_reader_offset(reader->reader) : reader->offset_end;
}

static void cluster_reader_close(struct target_reader *reader)
{
    if (reader) {
        client_reader_close(reader->reader);
        free(reader);
    }
}

static void cluster_memory(struct load_target *target, int32_t *nodes, uint64_t *bytes)
{
    struct client *client = cluster_of(target)->api->client;
    struct view *view = nullptr;
    struct pyr_error error;
    bool has_view = view_open(client, cluster_of(target)->options->topic, &view, &error) == PYR_OK;
    uint32_t new_count = has_view && nodes[0] == 0 ? view->response->node_count : 0;
    for (uint32_t index = 0; index < MIN(new_count, TARGET_WATCHED_MAX); index++) {
        nodes[index] = view->nodes[index].row->node.value;
    }
    for (uint32_t index = 0; index < TARGET_WATCHED_MAX && nodes[index]; index++) {
        const struct view_node *node =
            has_view ? view_find_node(view, (struct node_id){nodes[index]}) : nullptr;
        if (node && node->status.anonymous_bytes > 0 && node->shards_unresponsive == 0) {
            uint64_t cached = node->counters.storage.cache_bytes;
            bytes[index] = MAX(node->status.anonymous_bytes, cached + 1) - cached;
        }
    }
    view_close(client, view);
}

/* -- Opening and closing -- */

static void lane_close(struct cluster_target *cluster, struct lane *lane)
{
    int64_t partitions = cluster->options->partitions;
    /* After a failure, appends may still be in flight. */
    for (; lane->completed < lane->started; lane->completed++) {
        struct lane_append *append = &lane->appends[lane->completed % cluster->appends_max];
        if (!lane_append_wait(append, 0)) {
            lane_append_cancel(cluster, append);
        }
    }
    for (int64_t index = 0; lane->producers && index < partitions; index++) {
        client_producer_close(lane->producers[index]);
    }
    free(lane->producers);
    free(lane->appends);
}

static void cluster_close(struct load_target *target)
{
    struct cluster_target *cluster = cluster_of(target);
    for (uint32_t index = 0; cluster->lanes && index < cluster->lane_count; index++) {
        lane_close(cluster, &cluster->lanes[index]);
    }
    if (cluster->api) {
        client_topic_close(cluster->api->client, cluster->topic);
    }
    api_client_close(cluster->api);
    free(cluster->lanes);
    free(cluster);
}

static enum pyr_err lanes_make(struct cluster_target *cluster, struct pyr_error *reterr)
{
    const struct load_options *options = cluster->options;
    cluster->lane_count = load_writer_count(options);
    cluster->appends_max = options->async_max > 0 ? (uint32_t)options->async_max : 1;
    cluster->lanes = calloc(cluster->lane_count + 1, sizeof *cluster->lanes);
    bool has_memory = cluster->lanes != nullptr;
    for (uint32_t index = 0; has_memory && index < cluster->lane_count; index++) {
        struct lane *lane = &cluster->lanes[index];
        lane->producers = calloc((size_t)options->partitions, sizeof(struct client_producer *));
        lane->appends = calloc(cluster->appends_max, sizeof *lane->appends);
        has_memory = lane->producers && lane->appends;
        lane->compresses = options->compression != PYR_COMPRESSION_NONE;
        lane->adaptive.is_auto = options->compression == PYR_COMPRESSION_AUTO;
        for (uint32_t append = 0; has_memory && append < cluster->appends_max; append++) {
            client_waiter_init(&lane->appends[append].ended, cluster->api->client);
        }
    }
    return has_memory ? PYR_OK
                      : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %" PRIu32 " writers",
                                cluster->lane_count);
}

/* Return how many connections to open to each node. Threads that share one also share system calls,
 * so more help only as far as there are cores, or partitions that other shards can serve. */
static uint32_t connection_count(const struct load_options *options)
{
    int64_t threads = load_writer_count(options) + load_reader_count(options);
    int64_t useful = MAX(sysconf(_SC_NPROCESSORS_ONLN) / 2, options->partitions);

    return (uint32_t)MIN(MIN(threads, MAX(useful, 1)), CONNECTIONS_PER_NODE_MAX);
}

/* Connect to the cluster, create the topic if needed, and prepare the writers. */
static enum pyr_err cluster_connect(struct cluster_target *cluster, struct pyr_error *reterr)
{
    struct load_options *options = cluster->options;
    cluster->timeout_ms = (uint32_t)(options->timeout_ns / NS_PER_MS);
    TRY(load_connect(options, connection_count(options), &cluster->api, reterr));
    TRY(load_topic_prepare(cluster->api, options, &cluster->target.description, reterr));
    TRY(client_topic_open(cluster->api->client, options->topic, 0, &cluster->topic, reterr));
    return lanes_make(cluster, reterr);
}

enum pyr_err target_cluster_open(struct load_options *options,
                                 struct load_target **ret_target,
                                 struct pyr_error *reterr)
{
    static const struct target_ops ops = {
        .close = cluster_close,
        .append = cluster_append,
        .wait = cluster_wait,
        .bounds = cluster_bounds,
        .reader_open = cluster_reader_open,
        .reader_next = cluster_reader_next,
        .reader_seek = cluster_reader_seek,
        .reader_offset = cluster_reader_offset,
        .reader_close = cluster_reader_close,
        .memory = cluster_memory,
    };
    struct cluster_target *cluster = calloc(1, sizeof *cluster);
    if (!cluster) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a client");
    }
    cluster->target.ops = &ops;
    cluster->options = options;
    enum pyr_err err = cluster_connect(cluster, reterr);

    if (err != PYR_OK) {
        cluster_close(&cluster->target);
        return err;
    }
    *ret_target = &cluster->target;
    return PYR_OK;
}
