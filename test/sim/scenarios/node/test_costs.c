/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts the work that clusters of several sizes do for a request and while they are idle, and
 * fails if a count has grown beyond its entry in costs.txt. That file explains the counts.
 *
 * To rewrite the file: PYRALOG_COSTS_WRITE=1 ./tools/test.sh --test costs --setup full
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "metadata/view_publisher.h"
#include "node/shard/metadata_view.h"
#include "sim/cluster/client.h"

enum {
    PARTITIONS = 32,
    REQUESTS = 64,
    /* Consecutive requests for one partition. They keep its WAL from going idle, which would cost a
     * write that a steady load does not need. */
    SERIES = 16,
    VALUE_BYTES = 1000,
    BULK_BYTES = 16000, /* Large enough to bypass the WAL. */
    IDLE_SECONDS = 2,
    LIGHT_PARTITIONS = 128,
    LIGHT_SECONDS = 60, /* About the time in which a segment fills. */
    TOLERANCE_PERCENT = 15,
    LINE_BYTES = 256,
};

/* The time allowed for a request, including the work of the slower follower. */
#define REQUEST_NS (5 * NS_PER_MS)

#define COUNTS(X)          \
    X(idle_messages)       \
    X(idle_wakeups)        \
    X(idle_writes)         \
    X(produce_messages)    \
    X(produce_sent_bytes)  \
    X(produce_handoffs)    \
    X(produce_wakeups)     \
    X(produce_writes)      \
    X(produce_write_bytes) \
    X(produce_syncs)       \
    X(produce_copies)      \
    X(produce_allocations) \
    X(fetch_messages)      \
    X(fetch_handoffs)      \
    X(fetch_wakeups)       \
    X(fetch_copies)        \
    X(fetch_allocations)   \
    X(fetch_file_ops)      \
    X(bulk_copies)         \
    X(bulk_allocations)    \
    X(stored_file_ops)     \
    X(stored_write_bytes)  \
    X(light_file_ops)      \
    X(light_syncs)

#define AS_ENUM(name) COUNT_##name,
#define AS_TEXT(name) #name,

enum count { COUNTS(AS_ENUM) COUNT_END };

static const char *const count_names[] = {COUNTS(AS_TEXT)};

static const struct shape {
    int32_t nodes;
    uint32_t shards;     /* The nodes take turns to have this many shards, one more, and so on, */
    uint32_t shards_max; /* up to this many. */
} shapes[] = {{3, 1, 1}, {3, 2, 2},  {3, 8, 8},  {3, 64, 64}, {3, 7, 9},
              {7, 4, 4}, {14, 1, 1}, {14, 8, 8}, {100, 1, 3}};

enum { SHAPE_COUNT = sizeof shapes / sizeof *shapes };

struct run {
    struct cluster_sim *cluster;
    struct cluster_sim_connection *connections[CLUSTER_SIM_NODES_MAX]; /* Each to shard 0. */
    int32_t partitions[REQUESTS / SERIES]; /* The partition of each series. */
    uint32_t success_count;
    uint32_t samples[COUNT_END][REQUESTS];
};

/* -- Counting copies -- */

/* Every record value has this text in its middle. The linker redirects all calls of memcpy to the
 * function below (meson.build), which counts those that copy the text. */
static const char marker[] = "<payload>";
static bool is_counting;
static uint32_t copy_count;

#if COUNTS_COPIES
void *real_memcpy(void *to, const void *from, size_t bytes) __asm__("__real_memcpy");
void *counting_memcpy(void *to, const void *from, size_t bytes) __asm__("__wrap_memcpy");

void *counting_memcpy(void *to, const void *from, size_t bytes)
{
    /* The simulated disk stores data by copying single blocks. */
    if (is_counting && bytes >= VALUE_BYTES / 2 && bytes != BLOCK_BYTES) {
        copy_count += memmem(from, bytes, marker, sizeof marker) != nullptr;
    }
    return real_memcpy(to, from, bytes);
}
#endif

/* -- Measuring -- */

static void on_frame(void *ctx, struct bytes frame)
{
    struct run *run = ctx;
    alignas(16) uint8_t memory[1024];
    struct wire_arena arena = {.data = memory, .bytes = sizeof memory};
    struct wire_message response;
    CHECK_INT(wire_decode(frame, &arena, &response, nullptr), PYR_OK);
    run->success_count += response.kind == WIRE_PRODUCE_RESPONSE
                              ? response.as.produce_response.error == PYR_OK
                              : response.payload.count > VALUE_BYTES;
}

static const struct view_partition *find_partition(const struct run *run, int32_t number)
{
    const struct metadata_view *view = service_metadata(cluster_sim_broker(run->cluster, 0, 0));
    const struct view_partition *partition =
        view_partition(view_topic_by_name(view, ask_text(ASK_TOPIC)), number);
    ASSERT(partition);
    CHECK(view_leader(partition).node.value > 0);
    return partition;
}

/* A request costs more if the leader has to hand it to another shard. If the nodes have different
 * numbers of @shards, that depends on the random placement, so use only partitions that need it. */
static void choose_partitions(struct run *run, const uint32_t *shards, bool is_mixed)
{
    int32_t count = 0;
    for (int32_t number = 0; number < PARTITIONS && count < REQUESTS / SERIES; number++) {
        const struct view_partition *partition = find_partition(run, number);
        uint32_t shard = partition->shard_key % shards[view_leader(partition).node.value - 1];
        if (!is_mixed || shard != 0) {
            run->partitions[count++] = number;
        }
    }
    CHECK_INT(count, REQUESTS / SERIES);
}

/* Start a cluster with @topic. A @cache_bytes of 0 selects the simulator's default. */
static void start_cluster(struct run *run,
                          struct shape shape,
                          struct wire_topic_create topic,
                          uint64_t cache_bytes)
{
    struct cluster_sim_options options = {.nodes = shape.nodes,
                                          .seed = 1,
                                          .link_ns = NS_PER_MS / 5,
                                          .cache_bytes = cache_bytes};
    topic.name = ask_text(ASK_TOPIC);
    topic.timeout_ms = 5000;
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE, .as.topic_create = topic};
    const struct cluster_sim_client client = {.protocol = &protocol_native,
                                              .on_frame = on_frame,
                                              .ctx = run};
    for (int32_t number = 0; number < shape.nodes; number++) {
        options.shards[number] =
            shape.shards + (uint32_t)number % (shape.shards_max - shape.shards + 1);
    }
    run->cluster = cluster_sim_create(&options);
    for (int32_t number = 0; number < shape.nodes; number++) {
        cluster_sim_start(run->cluster, number);
        run->connections[number] = cluster_sim_connect(run->cluster, number, &client);
    }
    CHECK_INT(ask_topic_change(run->cluster, shape.nodes, &create), PYR_OK);
    cluster_sim_run(run->cluster, 6 * NS_PER_S);
    choose_partitions(run, options.shards, shape.shards != shape.shards_max);
}

/* Run the simulation for @ns, and return the work done in that time. */
static struct cluster_sim_costs run_for(struct run *run, uint64_t ns)
{
    const struct cluster_sim_costs before = cluster_sim_costs(run->cluster);
    cluster_sim_run(run->cluster, ns);
    const struct cluster_sim_costs after = cluster_sim_costs(run->cluster);
    return (struct cluster_sim_costs){.messages = after.messages - before.messages,
                                      .message_bytes = after.message_bytes - before.message_bytes,
                                      .handoffs = after.handoffs - before.handoffs,
                                      .wakeups = after.wakeups - before.wakeups,
                                      .writes = after.writes - before.writes,
                                      .write_bytes = after.write_bytes - before.write_bytes,
                                      .syncs = after.syncs - before.syncs,
                                      .file_ops = after.file_ops - before.file_ops,
                                      .allocations = after.allocations - before.allocations};
}

/* Send the produce or fetch @request to the leader of partition @number. */
static void send_to_leader(struct run *run, int32_t number, struct wire_message request)
{
    const struct view_partition *partition = find_partition(run, number);
    int32_t leader = view_leader(partition).node.value;
    *(request.kind == WIRE_PRODUCE ? &request.as.produce.log : &request.as.fetch.log) =
        partition->log;
    request.version = WIRE_VERSION;
    request.shard = ASK_SHARD + (uint32_t)number;
    cluster_sim_send_native(run->connections[leader - 1], &request);
}

/* Send @request for the partition of @series, and return its costs. */
static struct cluster_sim_costs send_request(struct run *run,
                                             int32_t series,
                                             struct wire_message request)
{
    run->success_count = 0;
    send_to_leader(run, run->partitions[series], request);
    copy_count = 0;
    is_counting = true;
    const struct cluster_sim_costs costs = run_for(run, REQUEST_NS);
    is_counting = false;
    CHECK_INT(run->success_count, 1);
    return costs;
}

/* Return a request to produce one record of @bytes. It is valid until the next call. */
static struct wire_message produce_request(size_t bytes)
{
    static uint8_t memory[2 * BULK_BYTES];
    static uint8_t value[BULK_BYTES];
    memset(value, 0, bytes);
    memcpy(value + bytes / 2, marker, sizeof marker);
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.timestamp = 1, .value = {value, bytes}};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    return (struct wire_message){
        .kind = WIRE_PRODUCE,
        .payload = {batch.data, batch.count},
        .as.produce = {.acks = 2, .timeout_ms = 5000, .token = -1, .expected_end = -1}};
}

static struct cluster_sim_costs send_produce(struct run *run, int32_t index, size_t bytes)
{
    return send_request(run, index / SERIES, produce_request(bytes));
}

static void sample_produce(struct run *run, int32_t index)
{
    struct cluster_sim_costs costs = send_produce(run, index, VALUE_BYTES);
    run->samples[COUNT_produce_copies][index] = copy_count;
    run->samples[COUNT_produce_messages][index] = (uint32_t)costs.messages;
    run->samples[COUNT_produce_sent_bytes][index] = (uint32_t)costs.message_bytes;
    run->samples[COUNT_produce_handoffs][index] = (uint32_t)costs.handoffs;
    run->samples[COUNT_produce_wakeups][index] = (uint32_t)costs.wakeups;
    run->samples[COUNT_produce_writes][index] = (uint32_t)costs.writes;
    run->samples[COUNT_produce_write_bytes][index] = (uint32_t)costs.write_bytes;
    run->samples[COUNT_produce_syncs][index] = (uint32_t)costs.syncs;
    run->samples[COUNT_produce_allocations][index] = (uint32_t)costs.allocations;
}

static void sample_fetch(struct run *run, int32_t index)
{
    const struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .as.fetch = {.offset = index % SERIES, .bytes_max = 3 * VALUE_BYTES / 2}};

    struct cluster_sim_costs costs = send_request(run, index / SERIES, fetch);
    run->samples[COUNT_fetch_copies][index] = copy_count;
    run->samples[COUNT_fetch_allocations][index] = (uint32_t)costs.allocations;
    run->samples[COUNT_fetch_file_ops][index] = (uint32_t)costs.file_ops;
    run->samples[COUNT_fetch_messages][index] = (uint32_t)costs.messages;
    run->samples[COUNT_fetch_handoffs][index] = (uint32_t)costs.handoffs;
    run->samples[COUNT_fetch_wakeups][index] = (uint32_t)costs.wakeups;
}

static int compare_samples(const void *left, const void *right)
{
    int64_t difference = (int64_t)*(const uint32_t *)left - *(const uint32_t *)right;
    return (difference > 0) - (difference < 0);
}

/* Return the mean of the middle half of @samples. This leaves out the requests that happened to
 * coincide with heartbeats or other periodic work. */
static double interquartile_mean(uint32_t *samples)
{
    double sum = 0;
    qsort(samples, REQUESTS, sizeof *samples, compare_samples);
    for (int32_t index = REQUESTS / 4; index < 3 * REQUESTS / 4; index++) {
        sum += samples[index];
    }
    return 2 * sum / (double)REQUESTS;
}

/* The partitions get their first records one after the other, so that their segments roll and
 * expire at different times. The second half of the run is measured. */
static void measure_light_load(struct shape shape, double *ret_counts)
{
    static struct run run;
    const struct wire_config_change config[] = {
        {.name = ask_text("segment.bytes"), .value = ask_text("65536")},
        {.name = ask_text("retention.ms"), .value = ask_text("604800000")},
        {.name = ask_text("retention.bytes"), .value = ask_text("1")}};
    start_cluster(&run, shape,
                  (struct wire_topic_create){.partition_count = LIGHT_PARTITIONS,
                                             .configs = config,
                                             .config_count = 3},
                  64 * MIB);
    struct cluster_sim_costs start = {0};
    for (int32_t second = 0; second < 2 * LIGHT_SECONDS; second++) {
        int32_t count = MIN(LIGHT_PARTITIONS, (second + 1) * LIGHT_PARTITIONS / LIGHT_SECONDS);
        start = second == LIGHT_SECONDS ? cluster_sim_costs(run.cluster) : start;
        run.success_count = 0;
        for (int32_t number = 0; number < count; number++) {
            send_to_leader(&run, number, produce_request(VALUE_BYTES));
        }
        cluster_sim_run(run.cluster, 1001 * NS_PER_MS); /* Each record gets a clock record. */
        CHECK_INT(run.success_count, count);
    }
    const struct cluster_sim_costs end = cluster_sim_costs(run.cluster);
    cluster_sim_destroy(run.cluster);
    double replica_seconds = 3 * LIGHT_PARTITIONS * LIGHT_SECONDS;
    ret_counts[COUNT_light_file_ops] = (double)(end.file_ops - start.file_ops) / replica_seconds;
    ret_counts[COUNT_light_syncs] = (double)(end.syncs - start.syncs) / replica_seconds;
}

static void measure(struct shape shape, double *ret_counts)
{
    static struct run run;
    memset(&run, 0, sizeof run);
    start_cluster(&run, shape, (struct wire_topic_create){.partition_count = PARTITIONS}, 0);
    const struct cluster_sim_costs idle = run_for(&run, IDLE_SECONDS * NS_PER_S);
    const struct cluster_sim_costs start = cluster_sim_costs(run.cluster);
    for (int32_t index = 0; index < REQUESTS; index++) {
        sample_produce(&run, index);
    }
    for (int32_t index = 0; index < REQUESTS; index++) {
        sample_fetch(&run, index);
    }
    for (int32_t index = 0; index < REQUESTS; index++) {
        run.samples[COUNT_bulk_allocations][index] =
            (uint32_t)send_produce(&run, index, BULK_BYTES).allocations;
        run.samples[COUNT_bulk_copies][index] = copy_count;
    }
    cluster_sim_run(run.cluster, IDLE_SECONDS * NS_PER_S);
    const struct cluster_sim_costs end = cluster_sim_costs(run.cluster);
    cluster_sim_destroy(run.cluster);
    CHECK_INT(run.samples[COUNT_produce_copies][0] > 0, COUNTS_COPIES);
    for (int32_t count = 0; count < COUNT_stored_file_ops; count++) {
        ret_counts[count] = interquartile_mean(run.samples[count]);
    }
    ret_counts[COUNT_stored_file_ops] = (double)(end.file_ops - start.file_ops) / (2 * REQUESTS);
    ret_counts[COUNT_stored_write_bytes] =
        (double)(end.write_bytes - start.write_bytes) / (2 * REQUESTS);
    ret_counts[COUNT_idle_messages] = (double)idle.messages / (IDLE_SECONDS * shape.nodes);
    ret_counts[COUNT_idle_wakeups] = (double)idle.wakeups / (IDLE_SECONDS * shape.nodes);
    ret_counts[COUNT_idle_writes] = (double)idle.writes / (IDLE_SECONDS * shape.nodes);
}

/* -- The table -- */

struct table {
    char comment[40 * LINE_BYTES];
    double counts[SHAPE_COUNT][COUNT_END]; /* 0 if the file has no entry. */
};

static void read_row(struct table *table, char *line)
{
    char *rest = line + strcspn(line, " ");
    for (int32_t count = 0; count < COUNT_END; count++) {
        size_t bytes = strlen(count_names[count]);
        if (line + bytes != rest || memcmp(line, count_names[count], bytes) != 0) {
            continue;
        }
        for (int32_t shape = 0; shape < SHAPE_COUNT; shape++) {
            table->counts[shape][count] = strtod(rest, &rest);
        }
        return;
    }
}

static void read_table(struct table *table)
{
    char line[LINE_BYTES];
    size_t used = 0;
    FILE *file = fopen(COSTS_TABLE, "r");
    CHECK(file);
    while (fgets(line, sizeof line, file)) {
        if (line[0] == '#') {
            used +=
                (size_t)snprintf(table->comment + used, sizeof table->comment - used, "%s", line);
            CHECK(used < sizeof table->comment);
        } else {
            read_row(table, line);
        }
    }
    CHECK_INT(fclose(file), 0);
}

static void write_table(const struct table *table)
{
    FILE *file = fopen(COSTS_TABLE, "w");
    CHECK(file);
    (void)fprintf(file, "%s\n%-20s", table->comment, "nodes x shards");
    for (int32_t shape = 0; shape < SHAPE_COUNT; shape++) {
        char name[32];
        const struct shape *at = &shapes[shape];
        (void)snprintf(name, sizeof name, "%d x %u-%u", at->nodes, at->shards, at->shards_max);
        if (at->shards == at->shards_max) {
            *strchr(name, '-') = '\0';
        }
        (void)fprintf(file, " %9s", name);
    }
    for (int32_t count = 0; count < COUNT_END; count++) {
        (void)fprintf(file, "\n%-20s", count_names[count]);
        for (int32_t shape = 0; shape < SHAPE_COUNT; shape++) {
            (void)fprintf(file, " %9.1f", table->counts[shape][count]);
        }
    }
    (void)fprintf(file, "\n");
    CHECK_INT(fclose(file), 0);
}

/* Print the counts that differ from @expected, and return how many of them have grown. */
static int32_t count_regressions(struct shape shape, const double *actual, const double *expected)
{
    int32_t regressions = 0;
    for (int32_t count = 0; count < COUNT_END; count++) {
        bool is_exact = strstr(count_names[count], "_copies") != nullptr;
        double tolerance = (is_exact ? 0 : expected[count] * (double)TOLERANCE_PERCENT / 100) + 0.3;
        bool has_grown = actual[count] > expected[count] + tolerance;
        if (has_grown || actual[count] < expected[count] - tolerance) {
            (void)printf("# %d nodes with %u shards: %s has %s from %.1f to %.1f; see costs.txt\n",
                         shape.nodes, shape.shards, count_names[count],
                         has_grown ? "grown" : "fallen", expected[count], actual[count]);
        }
        regressions += has_grown;
    }
    return regressions;
}

TEST(costs, have_not_grown)
{
    static struct table table;
    bool is_writing = getenv("PYRALOG_COSTS_WRITE") != nullptr;
    int32_t regressions = 0;
    read_table(&table);

    for (int32_t index = 0; index < SHAPE_COUNT; index++) {
        const struct shape shape = shapes[index];
        double counts[COUNT_END];
        memcpy(counts, table.counts[index], sizeof counts);
        if (is_writing) {
            measure(shape, table.counts[index]);
        } else if ((uint64_t)shape.nodes * shape.shards_max <= case_scale(512)) {
            /* A shortened run leaves out the clusters with the most shards. */
            measure(shape, counts);
            regressions += count_regressions(shape, counts, table.counts[index]);
        }
    }

    if (is_writing) {
        write_table(&table);
    }
    CHECK_INT(regressions, 0);
}

SLOW_TEST(costs, of_a_light_load_have_not_grown)
{
    static struct table table;
    double counts[COUNT_END];
    read_table(&table);
    memcpy(counts, table.counts[0], sizeof counts);

    measure_light_load(shapes[0], counts);

    if (getenv("PYRALOG_COSTS_WRITE")) {
        memcpy(table.counts[0], counts, sizeof counts);
        write_table(&table);
    }
    CHECK_INT(count_regressions(shapes[0], counts, table.counts[0]), 0);
}
