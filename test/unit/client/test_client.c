/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the client core against fake nodes: routing, retries, ordering and fetching.
 *
 * Covers client/client.c, client/request.c, client/response.c, client/route.c, client/pages.c,
 * client/connections.c, client/metadata.c, client/producer/partition_producer.c,
 * client/consumer/fetcher.c and client/admin/list_offsets.c.
 */
#include <semaphore.h>
#include <stdio.h>

#include "base/time_units.h"
#include "client/consumer/fetcher.h"
#include "client/internal.h"
#include "client/producer/partition_producer.h"
#include "lib/case.h"
#include "partition/datadir/datadir.h"
#include "unit/client/fake_node.h"

enum { WAIT_MS = 60000 };

/* -- Fixture -- */

struct fixture {
    struct fake_cluster *cluster;
    struct client *client;
    struct client_topic *topic;
    struct client_partition *partition;
};

/* Start two nodes and a client that bootstraps from node 2, and open the topic. */
static struct fixture fixture_open(void)
{
    struct fixture fixture = {.cluster = calloc(1, sizeof *fixture.cluster)};
    struct pyr_error error;
    CHECK(fixture.cluster != nullptr);
    fake_start(fixture.cluster);
    const struct client_options options = {.io = fixture.cluster->io,
                                           .addresses = fixture.cluster->nodes[1].address,
                                           .timeout_ms = WAIT_MS};
    CHECK_INT(client_open(&options, &fixture.client, &error), PYR_OK);
    CHECK_INT(client_topic_open(fixture.client, "orders", 0, &fixture.topic, &error), PYR_OK);
    fixture.partition = client_topic_partition(fixture.client, fixture.topic, 0);
    return fixture;
}

static void fixture_close(struct fixture *fixture)
{
    client_topic_close(fixture->client, fixture->topic);
    client_close(fixture->client);
    fake_stop(fixture->cluster);
    free(fixture->cluster);
}

/* A login reports this error to the user. */
TEST(client, explains_a_send_on_a_closed_connection)
{
    struct fixture fixture = fixture_open();
    const struct wire_message ping = {.kind = WIRE_PING, .version = WIRE_VERSION_MIN};
    struct pyr_error error = {.message = "not set"};

    client_lock(fixture.client);
    enum pyr_err err = link_send_urgent(
        fixture.client, (struct connection_id){UINT64_C(99) << 32 | 1}, &ping, &error);
    client_unlock(fixture.client);

    CHECK(err != PYR_OK);
    CHECK(strstr(error.message, "closed the connection"));
    fixture_close(&fixture);
}

static struct client_producer *producer_open(struct fixture *fixture, bool is_plain)
{
    const struct client_producer_options options = {.partition = fixture->partition,
                                                    .is_plain = is_plain};
    struct client_producer *producer = nullptr;
    CHECK_INT(client_producer_open(fixture->client, &options, &producer, nullptr), PYR_OK);
    return producer;
}

/* Return a batch with one record whose value is @number as text. */
static struct client_batch batch_of(struct fixture *fixture, int number)
{
    struct client_batch batch;
    char text[16];
    (void)snprintf(text, sizeof text, "%d", number);
    const struct record record = {.timestamp = 1, .value = bytes_of_text(text)};
    CHECK_INT(client_batch_begin(fixture->client, 200, &batch, nullptr), PYR_OK);
    CHECK_INT(builder_add(&batch.builder, &record, nullptr), PYR_OK);
    return batch;
}

static enum pyr_err produce(struct fixture *fixture, struct client_producer *producer, int number)
{
    struct client_batch batch = batch_of(fixture, number);
    struct pyr_receipt receipt;
    enum pyr_err err = client_produce(producer, &batch, &receipt, nullptr);
    CHECK(err != PYR_OK || receipt.replicas_durable == 2);
    return err;
}

/* Check that the log holds the numbers @first to @last, once each and in order. */
static void check_log(struct fixture *fixture, int first, int last)
{
    const struct client_reader_options options = {.partition = fixture->partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    CHECK_INT(client_reader_open(fixture->client, &options, &reader, nullptr), PYR_OK);
    for (int number = first; number <= last; number++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", number);
        CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
        CHECK_INT(record.offset, number - first);
        CHECK(bytes_equal(record.value, bytes_of_text(text)));
    }
    CHECK_INT(client_reader_next(reader, 0, &record, nullptr), PYR_ERR_TIMEOUT);
    CHECK_INT(client_reader_committed(reader), last - first + 1);
    client_reader_close(reader);
}

/* -- Routing -- */

TEST(client, follows_the_leader)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);

    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    fake_set_leader(fixture.cluster, 2, false);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    fake_set_leader(fixture.cluster, 1, true);
    CHECK_INT(produce(&fixture, producer, 2), PYR_OK);
    check_log(&fixture, 0, 2);

    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Nodes route a request by the frame's shard key, so the client must compute the same key. */
TEST(client, computes_same_shard_key_as_nodes)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);

    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(fixture.cluster->shard, dir_shard_key("orders-0"));

    client_producer_close(producer);
    fixture_close(&fixture);
}

TEST(client, fails_over_from_dead_leader)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);

    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    fake_kill(fixture.cluster, 1);
    fake_set_leader(fixture.cluster, 2, false);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    check_log(&fixture, 0, 1);

    client_producer_close(producer);
    fixture_close(&fixture);
}

TEST(client, retries_after_the_leaders_disk_has_failed)
{
    static const enum fake_outcome outcomes[] = {FAKE_DISK_FAILED};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);

    check_log(&fixture, 0, 0);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Freeze the leader during an append, and return how long it takes until a producer that is plain
 * if @is_plain and a waiting reader have both moved to the new leader. */
static uint64_t frozen_failover_ns(bool is_plain)
{
    static const enum fake_outcome outcomes[] = {FAKE_DONE, FAKE_FROZEN};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, is_plain);
    const struct client_reader_options options = {.partition = fixture.partition, .offset = 1};
    struct client_reader *reader = nullptr;
    struct record_view record;
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, 10, &record, nullptr), PYR_ERR_TIMEOUT);

    uint64_t begin_ns = io_now_mono_ns(fixture.cluster->io);
    CHECK_INT(produce(&fixture, producer, 1), is_plain ? PYR_ERR_OUTCOME_UNKNOWN : PYR_OK);
    CHECK_INT(produce(&fixture, producer, 2), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    uint64_t took_ns = io_now_mono_ns(fixture.cluster->io) - begin_ns;

    client_reader_close(reader);
    check_log(&fixture, 0, 2);
    client_producer_close(producer);
    fixture_close(&fixture);
    return took_ns;
}

/* A frozen node keeps its connections open. */
TEST(client, fails_over_from_frozen_leader)
{
    (void)frozen_failover_ns(false);
    (void)frozen_failover_ns(true);
}

/* The client must find the new leader long before its connections time out. Only one attempt must
 * be fast, because a busy machine can delay any of them. */
SLOW_TEST(client, fails_over_quickly_from_frozen_leader)
{
    for (int is_plain = 0; is_plain < 2; is_plain++) {
        int tries = 0;
        while (frozen_failover_ns(is_plain) >= 800 * NS_PER_MS) {
            CHECK(++tries < 10);
        }
    }
}

/* A leader that responds to pings, or that the other nodes still name, gets a batch only once. */
TEST(client, waits_for_slow_leader)
{
    static const enum fake_outcome outcomes[] = {FAKE_SLOW, FAKE_STALLED};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, true);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    uint64_t begin_ns = io_now_mono_ns(fixture.cluster->io);
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK(io_now_mono_ns(fixture.cluster->io) - begin_ns >= FAKE_CHECKS * CLIENT_PING_NS);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);

    CHECK_INT(fixture.cluster->append_count, 2);
    CHECK_INT(fixture.cluster->not_leader_count, 0);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* A lost connection makes the client forget the leader. If the partition has only one replica, that
 * is no reason to resend batches to it quickly when it is slow. */
TEST(client, waits_for_the_only_replica)
{
    static const enum fake_outcome outcomes[] = {FAKE_LOST_BEFORE, FAKE_STALLED};
    struct fixture fixture = fixture_open();
    struct fake_cluster *cluster = fixture.cluster;
    struct client_producer_id id; /* The short timeout must not apply to this request. */
    CHECK_INT(client_producer_id_request(fixture.client, WAIT_MS, &id, nullptr), PYR_OK);
    const struct client_producer_options options = {.partition = fixture.partition,
                                                    .number = &id,
                                                    .timeout_ms = 900};
    struct client_producer *producer = nullptr;
    struct client_topic *none = nullptr;
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->has_one_replica = true;
    (void)pthread_mutex_unlock(&cluster->lock);
    /* Opening an unknown topic refreshes all open topics. */
    CHECK_INT(client_topic_open(fixture.client, "nothing", 0, &none, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(client_producer_open(fixture.client, &options, &producer, nullptr), PYR_OK);
    fake_set_outcomes(cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    CHECK(produce(&fixture, producer, 0) != PYR_OK);

    (void)pthread_mutex_lock(&cluster->lock);
    uint32_t resent = cluster->ignored_append_count;
    (void)pthread_mutex_unlock(&cluster->lock);
    CHECK_INT(resent, 0);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Nodes give the same response for a log that they have not opened yet and for a deleted one. The
 * client waits for the former, and reports the latter long before its timeout. */
TEST(client, reports_deletion_only_if_the_controller_confirms_it)
{
    struct fixture fixture = fixture_open();
    struct fake_cluster *cluster = fixture.cluster;
    struct client_producer *producer = producer_open(&fixture, false);
    const struct client_producer_options options = {.partition = fixture.partition,
                                                    .is_plain = true,
                                                    .timeout_ms = 500};
    struct client_producer *hurried = nullptr;
    CHECK_INT(client_producer_open(fixture.client, &options, &hurried, nullptr), PYR_OK);
    fake_set_leader(cluster, 0, true);

    (void)pthread_mutex_lock(&cluster->lock);
    cluster->is_deleted = true;
    (void)pthread_mutex_unlock(&cluster->lock);
    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_NOT_FOUND);

    /* The topic is restored, and its replicas are not open yet. */
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->is_deleted = false;
    (void)pthread_mutex_unlock(&cluster->lock);
    CHECK(err_can_retry(produce(&fixture, hurried, 0)));

    /* Another topic takes its name. */
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->topic_id++;
    (void)pthread_mutex_unlock(&cluster->lock);
    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_NOT_FOUND);

    client_producer_close(hurried);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Without a controller, nobody knows whether a topic exists. */
TEST(client, does_not_report_missing_topic_without_controller)
{
    struct fixture fixture = fixture_open();
    struct wire_topic_name name = {.name = bytes_of_text("orders")};
    struct wire_message message = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &name, .topic_count = 1}};
    struct client_call call = {.target = CLIENT_CONTROLLER,
                               .is_idempotent = true,
                               .deadline_ns = client_deadline_ns(fixture.client, 100)};
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->stale_metadata_count = UINT32_MAX;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);

    CHECK(err_can_retry(client_call_sync(fixture.client, &call, &message, nullptr, nullptr)));

    client_call_release(fixture.client, &call);
    fixture_close(&fixture);
}

/* Return which node lists the topics for a new client that knows only node 2. */
static int listing_node(const struct fake_cluster *cluster)
{
    const struct client_options options = {.io = cluster->io,
                                           .addresses = cluster->nodes[1].address,
                                           .timeout_ms = WAIT_MS};
    struct client *client = nullptr;
    struct client_call call = {.target = CLIENT_CONTROLLER};
    CHECK_INT(client_open(&options, &client, nullptr), PYR_OK);
    CHECK_INT(client_get_metadata(client, nullptr, &call, nullptr), PYR_OK);
    int node = call.response.as.metadata_response.cluster.value[0];
    client_call_release(client, &call);
    client_close(client);
    return node;
}

TEST(client, lists_topics_from_the_controller_while_it_is_reachable)
{
    struct fixture fixture = fixture_open();

    /* On a stalled machine, the controller can miss a ping and count as unreachable. */
    for (int tries = 0; listing_node(fixture.cluster) != 1; tries++) {
        CHECK(tries < 10);
    }
    fake_kill(fixture.cluster, 1);
    CHECK_INT(listing_node(fixture.cluster), 2);
    fixture_close(&fixture);
}

/* Check that a client that bootstraps from @addresses, starting with node 2, can delete a topic. */
static void check_controller(struct fixture *fixture, const char *addresses)
{
    struct client *client = nullptr;
    const struct client_options options = {.io = fixture->cluster->io,
                                           .addresses = addresses,
                                           .timeout_ms = WAIT_MS};
    struct wire_message handshake = {.kind = WIRE_PRODUCER_ID};
    struct wire_message message = {.kind = WIRE_TOPIC_DELETE};
    struct client_call any = {.target = CLIENT_ANY};
    struct client_call call = {.target = CLIENT_CONTROLLER};
    CHECK_INT(client_open(&options, &client, nullptr), PYR_OK);
    CHECK_INT(client_call_sync(client, &any, &handshake, nullptr, nullptr), PYR_OK);
    CHECK_INT(client_call_sync(client, &call, &message, nullptr, nullptr), PYR_OK);
    client_call_release(client, &any);
    client_call_release(client, &call);
    client_close(client);
}

/* The controller may be unknown to the client, or not named by any hint. */
TEST(client, finds_the_controller)
{
    struct fixture fixture = fixture_open();
    char both[2 * TRANSPORT_ADDRESS_BYTES_MAX];
    (void)snprintf(both, sizeof both, "%s,%s", fixture.cluster->nodes[1].address,
                   fixture.cluster->nodes[0].address);

    check_controller(&fixture, fixture.cluster->nodes[1].address);
    fake_set_leader(fixture.cluster, 1, true);
    check_controller(&fixture, both);

    fixture_close(&fixture);
}

/* With no reachable node, a call fails by its deadline and gives the reason (CLI-1). */
TEST(client, gives_up_in_time)
{
    struct io *io = nullptr;
    struct client *client = nullptr;
    struct client_topic *topic = nullptr;
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), PYR_OK);
    const struct client_options options = {.io = io, .addresses = "127.0.0.1:1"};
    CHECK_INT(client_open(&options, &client, &error), PYR_OK);

    enum pyr_err err = client_topic_open(client, "orders", 100, &topic, &error);

    CHECK_INT(err, PYR_ERR_UNREACHABLE);
    CHECK(strstr(error.message, "127.0.0.1:1") != nullptr);
    client_close(client);
    io_destroy(io);
}

TEST(client, a_timeout_gives_the_last_error_of_the_leader)
{
    static const enum fake_outcome outcomes[] = {FAKE_BUSY, FAKE_SLOW};
    struct fixture fixture = fixture_open();
    /* The slow response takes FAKE_CHECKS pings, which is longer than this timeout. */
    const struct client_producer_options options = {.partition = fixture.partition,
                                                    .timeout_ms = 600};
    struct client_producer *producer = nullptr;
    struct client_batch batch = batch_of(&fixture, 0);
    struct pyr_receipt receipt;
    struct pyr_error error;
    CHECK_INT(client_producer_open(fixture.client, &options, &producer, nullptr), PYR_OK);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    CHECK_INT(client_produce(producer, &batch, &receipt, &error), PYR_ERR_OUTCOME_UNKNOWN);

    CHECK(strstr(error.message, "planned rejection") != nullptr);
    client_producer_close(producer);
    fixture_close(&fixture);
}

TEST(client, refuses_bad_addresses)
{
    struct io *io = nullptr;
    struct client *client = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);

    const struct client_options none = {.io = io, .addresses = ","};
    const struct client_options bad = {.io = io, .addresses = "127.0.0.1:9192,no where"};

    CHECK_INT(client_open(&none, &client, nullptr), PYR_ERR_INVALID);
    CHECK_INT(client_open(&bad, &client, nullptr), PYR_ERR_INVALID);
    io_destroy(io);
}

/* Give the fake topic @count partitions and the ID @topic_id. Return the client's partition count
 * after a refresh. */
static uint32_t partitions_change(struct fixture *fixture, uint32_t count, uint8_t topic_id)
{
    struct client_topic *none = nullptr;
    (void)pthread_mutex_lock(&fixture->cluster->lock);
    fixture->cluster->partition_count = count;
    fixture->cluster->topic_id = topic_id;
    (void)pthread_mutex_unlock(&fixture->cluster->lock);
    /* Opening an unknown topic refreshes all open topics. */
    CHECK_INT(client_topic_open(fixture->client, "nothing", 0, &none, nullptr), PYR_ERR_NOT_FOUND);
    return client_topic_partitions(fixture->client, fixture->topic);
}

/* A lower partition count is stale unless the topic was recreated. In that case the old count would
 * send records to partitions that do not exist. */
TEST(client, partition_count_shrinks_only_for_recreated_topic)
{
    struct fixture fixture = fixture_open();
    uint8_t topic_id = fixture.cluster->topic_id;

    CHECK_INT(partitions_change(&fixture, 4, topic_id), 4);
    CHECK_INT(partitions_change(&fixture, 3, topic_id), 4);
    CHECK_INT(partitions_change(&fixture, 2, topic_id + 1), 2);

    /* A lagging node that is not the controller cannot bring the deleted topic back. */
    struct client_topic *none = nullptr;
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->has_no_controller = true;
    fixture.cluster->partition_count = 4;
    fixture.cluster->topic_id = topic_id;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK(client_topic_open(fixture.client, "nothing", 200, &none, nullptr) != PYR_OK);
    CHECK_INT(client_topic_partitions(fixture.client, fixture.topic), 2);

    fixture_close(&fixture);
}

/* Make the fake topic a table with the partitioner @name, or a plain topic if that is NULL. Return
 * the client's partitioner after a refresh. */
static enum table_partitioner partitioner_change(struct fixture *fixture, const char *name)
{
    struct client_topic *none = nullptr;
    (void)pthread_mutex_lock(&fixture->cluster->lock);
    fixture->cluster->partitioner = name;
    (void)pthread_mutex_unlock(&fixture->cluster->lock);
    CHECK_INT(client_topic_open(fixture->client, "nothing", 0, &none, nullptr), PYR_ERR_NOT_FOUND);
    return client_topic_partitioner(fixture->topic);
}

TEST(client, follows_the_partitioner_of_an_open_topic)
{
    struct fixture fixture = fixture_open();

    CHECK_INT(partitioner_change(&fixture, "crc32"), PARTITIONER_CRC32);
    CHECK_INT(partitioner_change(&fixture, nullptr), PARTITIONER_MURMUR2);
    CHECK_INT(partitioner_change(&fixture, "tagged"), PARTITIONER_TAGGED);

    /* A lagging node that is not the controller cannot bring an old partitioner back. */
    struct client_topic *none = nullptr;
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->has_no_controller = true;
    fixture.cluster->partitioner = "crc32";
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK(client_topic_open(fixture.client, "nothing", 200, &none, nullptr) != PYR_OK);
    CHECK_INT(client_topic_partitioner(fixture.topic), PARTITIONER_TAGGED);

    fixture_close(&fixture);
}

/* Each call to a group's coordinator opens a topic, so a pause would slow all of them down. */
TEST(client, does_not_pause_between_opening_topics)
{
    struct fixture fixture = fixture_open();

    client_lock(fixture.client);
    uint64_t next_refresh_ns = fixture.client->refresh_ns;
    uint64_t last_refresh_ns = fixture.client->last_refresh_ns;
    client_unlock(fixture.client);

    CHECK(next_refresh_ns <= last_refresh_ns);
    fixture_close(&fixture);
}

TEST(client, reports_missing_topic_without_waiting)
{
    struct fixture fixture = fixture_open();
    struct client_topic *topic = nullptr;

    CHECK_INT(client_topic_open(fixture.client, "nothing", WAIT_MS, &topic, nullptr),
              PYR_ERR_NOT_FOUND);

    fixture_close(&fixture);
}

/* -- Outcomes -- */

/* A retried append must be stored only once (PDC-1). */
TEST(produce, retries_do_not_duplicate)
{
    static const enum fake_outcome outcomes[] = {FAKE_LOST_AFTER, FAKE_LOST_BEFORE, FAKE_TIMED_OUT,
                                                 FAKE_BUSY, FAKE_LOST_AFTER};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);

    CHECK_INT(fixture.cluster->append_count, 7);
    check_log(&fixture, 0, 1);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Without sequence numbers, a lost response must not be retried and is reported as unknown (CLI-2).
 * BUSY is still retried. */
TEST(produce, reports_unknown_outcome_without_idempotence)
{
    static const enum fake_outcome outcomes[] = {FAKE_LOST_AFTER, FAKE_BUSY, FAKE_DONE,
                                                 FAKE_REFUSED};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, true);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_OUTCOME_UNKNOWN);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    CHECK_INT(produce(&fixture, producer, 2), PYR_ERR_TOO_LARGE);

    CHECK_INT(fixture.cluster->append_count, 4);
    check_log(&fixture, 0, 1);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* -- Pipelining -- */

enum { APPENDS = 200 };

struct pipeline {
    struct client_append appends[APPENDS];
    sem_t ended;
};

static void pipeline_done(struct client_append *append)
{
    struct pipeline *pipeline = append->ctx;
    (void)sem_post(&pipeline->ended);
}

/* Start all appends of @pipeline, then wait for them. */
static void pipeline_run(struct fixture *fixture,
                         struct client_producer *producer,
                         struct pipeline *pipeline)
{
    (void)sem_init(&pipeline->ended, 0, 0);
    for (int number = 0; number < APPENDS; number++) {
        struct client_batch batch = batch_of(fixture, number);
        pipeline->appends[number].done = pipeline_done;
        pipeline->appends[number].ctx = pipeline;
        CHECK_INT(client_produce_start(producer, &batch, &pipeline->appends[number], nullptr),
                  PYR_OK);
    }
    for (int number = 0; number < APPENDS; number++) {
        (void)sem_wait(&pipeline->ended);
    }
    (void)sem_destroy(&pipeline->ended);
}

/* Pipelined batches are stored in order and once each, despite faults (CLI-3, PDC-1). */
TEST(produce, keeps_pipelined_batches_in_order)
{
    enum fake_outcome outcomes[FAKE_OUTCOMES_MAX];
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    struct pipeline *pipeline = calloc(1, sizeof *pipeline);
    CHECK(pipeline != nullptr);
    for (int index = 0; index < FAKE_OUTCOMES_MAX; index++) {
        outcomes[index] = index % 17 == 3    ? FAKE_BUSY
                          : index % 41 == 11 ? FAKE_LOST_AFTER
                          : index % 53 == 20 ? FAKE_LOST_BEFORE
                          : index % 29 == 8  ? FAKE_TIMED_OUT
                                             : FAKE_DONE;
    }
    fake_set_outcomes(fixture.cluster, outcomes, FAKE_OUTCOMES_MAX);

    pipeline_run(&fixture, producer, pipeline);

    for (int number = 0; number < APPENDS; number++) {
        CHECK_INT(pipeline->appends[number].error.code, PYR_OK);
    }
    check_log(&fixture, 0, APPENDS - 1);
    free(pipeline);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* A producer that the log has forgotten continues in order, even if its first batch is rejected. A
 * batch that may already be in the log is not sent as a new one (PRD-5, PRD-6). */
TEST(produce, resumes_after_eviction_without_duplicates)
{
    static const enum fake_outcome busy[] = {FAKE_BUSY};

    static const enum fake_outcome lost[] = {FAKE_LOST_AND_EVICTED};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    struct pipeline *pipeline = calloc(1, sizeof *pipeline);
    CHECK(pipeline != nullptr);
    CHECK_INT(produce(&fixture, producer, -1), PYR_OK);
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->is_producer_evicted = true;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    fake_set_outcomes(fixture.cluster, busy, 1);

    pipeline_run(&fixture, producer, pipeline);
    fake_set_outcomes(fixture.cluster, lost, 1);
    CHECK_INT(produce(&fixture, producer, APPENDS), PYR_ERR_OUTCOME_UNKNOWN);
    CHECK_INT(produce(&fixture, producer, APPENDS + 1), PYR_OK);

    check_log(&fixture, -1, APPENDS + 1);
    free(pipeline);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Batches after a failed one must fail too, to preserve order. The producer stays usable. */
TEST(produce, fails_batches_after_a_failure)
{
    static const enum fake_outcome outcomes[] = {FAKE_DONE, FAKE_DONE, FAKE_REFUSED};
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    struct pipeline *pipeline = calloc(1, sizeof *pipeline);
    CHECK(pipeline != nullptr);
    fake_set_outcomes(fixture.cluster, outcomes, sizeof outcomes / sizeof *outcomes);

    struct client_batch batches[5];
    (void)sem_init(&pipeline->ended, 0, 0);
    (void)pthread_mutex_lock(
        &fixture.cluster->lock); /* Hold back responses until all are in flight. */
    for (int number = 0; number < 5; number++) {
        batches[number] = batch_of(&fixture, number);
        pipeline->appends[number].done = pipeline_done;
        pipeline->appends[number].ctx = pipeline;
        CHECK_INT(
            client_produce_start(producer, &batches[number], &pipeline->appends[number], nullptr),
            PYR_OK);
    }
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    for (int number = 0; number < 5; number++) {
        (void)sem_wait(&pipeline->ended);
    }

    CHECK_INT(pipeline->appends[1].error.code, PYR_OK);
    CHECK_INT(pipeline->appends[2].error.code, PYR_ERR_TOO_LARGE);
    CHECK_INT(pipeline->appends[3].error.code, PYR_ERR_CONDITION);
    CHECK_INT(pipeline->appends[4].error.code, PYR_ERR_CONDITION);
    CHECK_INT(produce(&fixture, producer, 2), PYR_OK);
    check_log(&fixture, 0, 2);
    (void)sem_destroy(&pipeline->ended);
    free(pipeline);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* The producer cannot increment the highest epoch, nor replace an ID that it was given. */
TEST(produce, sends_nothing_after_a_failure_in_the_last_epoch)
{
    static const enum fake_outcome outcomes[] = {FAKE_REFUSED};
    struct fixture fixture = fixture_open();
    const struct client_producer_id number = {.producer = 7, .epoch = INT16_MAX};
    const struct client_producer_options options = {.partition = fixture.partition,
                                                    .number = &number};
    struct client_producer *producer = nullptr;
    CHECK_INT(client_producer_open(fixture.client, &options, &producer, nullptr), PYR_OK);
    fake_set_outcomes(fixture.cluster, outcomes, COUNT_OF(outcomes));

    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_TOO_LARGE);
    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_FAILED);
    CHECK_INT(produce(&fixture, producer, 0), PYR_ERR_FAILED);

    (void)pthread_mutex_lock(&fixture.cluster->lock);
    uint32_t append_count = fixture.cluster->append_count;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK_INT(append_count, 1);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* -- Reading -- */

/* A reader at the log end receives new records; a reader past it gets an error with the valid
 * range. */
TEST(reader, waits_at_the_end)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    const struct client_reader_options options = {.partition = fixture.partition, .offset = 1};
    const struct client_reader_options beyond = {.partition = fixture.partition, .offset = 9};
    struct client_reader *reader = nullptr;
    struct record_view record;
    struct pyr_error error;
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);

    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, 1, &record, nullptr), PYR_ERR_TIMEOUT);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    CHECK_INT(record.offset, 1);
    CHECK_INT(client_reader_offset(reader), 2);
    client_reader_close(reader);

    CHECK_INT(client_reader_open(fixture.client, &beyond, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, &error), PYR_ERR_OUT_OF_RANGE);
    CHECK(strstr(error.message, "0 to 1") != nullptr);
    client_reader_close(reader);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* Append four records with node 2 as the leader, and return a reader that has read the first. */
static struct client_reader *reader_after_first_record(struct fixture *fixture)
{
    const struct client_reader_options options = {.partition = fixture->partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    fake_set_leader(fixture->cluster, 2, false);
    CHECK_INT(partitions_change(fixture, 1, fixture->cluster->topic_id), 1);
    struct client_producer *producer = producer_open(fixture, false);
    for (int number = 0; number < 4; number++) {
        CHECK_INT(produce(fixture, producer, number), PYR_OK);
    }
    client_producer_close(producer);
    CHECK_INT(client_reader_open(fixture->client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    return reader;
}

/* Check that @reader gets the other three records well within the client's timeout. */
static void check_rest(struct fixture *fixture, struct client_reader *reader)
{
    struct record_view record = {.offset = 0};
    uint64_t end_ns = io_now_mono_ns(fixture->cluster->io) + (WAIT_MS / 2 * NS_PER_MS);
    while (record.offset < 3) {
        enum pyr_err err = client_reader_next(reader, 100, &record, nullptr);
        CHECK(err == PYR_OK || err == PYR_ERR_TIMEOUT);
        CHECK(io_now_mono_ns(fixture->cluster->io) < end_ns);
    }
    client_reader_close(reader);
}

/* Epochs from the old log must not be sent for a new log with the same name. */
TEST(reader, clears_epoch_history_for_recreated_topic)
{
    struct fixture fixture = fixture_open();
    struct client_reader *reader = reader_after_first_record(&fixture);
    uint8_t topic_id = fixture.cluster->topic_id + 1;
    CHECK_INT(partitions_change(&fixture, 1, topic_id), 1);
    check_rest(&fixture, reader);

    (void)pthread_mutex_lock(&fixture.cluster->lock);
    const struct wire_fetch first = fixture.cluster->fetch_first;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK_INT(first.log.value[0], topic_id);
    CHECK(first.offset > 0);
    CHECK_INT(first.epoch, 0);
    fixture_close(&fixture);
}

/* Otherwise a client with a short timeout would give up before each long poll returns. */
TEST(reader, caps_long_poll_at_half_the_timeout)
{
    struct fixture fixture = fixture_open();
    struct client *client = nullptr;
    struct client_topic *topic = nullptr;
    struct client_reader *reader = nullptr;
    struct record_view record;
    const struct client_options hurried = {.io = fixture.cluster->io,
                                           .addresses = fixture.cluster->nodes[0].address,
                                           .timeout_ms = CLIENT_FETCH_WAIT_MS};
    CHECK_INT(client_open(&hurried, &client, nullptr), PYR_OK);
    CHECK_INT(client_topic_open(client, "orders", WAIT_MS, &topic, nullptr), PYR_OK);
    const struct client_reader_options options = {.partition =
                                                      client_topic_partition(client, topic, 0)};
    CHECK_INT(client_reader_open(client, &options, &reader, nullptr), PYR_OK);

    uint32_t wait_ms = 0;
    for (int attempt = 0; wait_ms == 0 && attempt < WAIT_MS / 100; attempt++) {
        CHECK_INT(client_reader_next(reader, 100, &record, nullptr), PYR_ERR_TIMEOUT);
        (void)pthread_mutex_lock(&fixture.cluster->lock);
        wait_ms = fixture.cluster->wait_ms;
        (void)pthread_mutex_unlock(&fixture.cluster->lock);
    }

    client_reader_close(reader);
    CHECK_INT(wait_ms, CLIENT_FETCH_WAIT_MS / 2);
    client_topic_close(client, topic);
    client_close(client);
    fixture_close(&fixture);
}

/* Only the leader knows the log end. While there is none, the lookup must not block a consumer that
 * also reads other partitions. */
TEST(reader, resolves_position_without_blocking)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    const struct client_reader_options options = {.partition = fixture.partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);

    fake_set_leader(fixture.cluster, 0, true);
    uint64_t begin_ns = io_now_mono_ns(fixture.cluster->io);
    client_reader_seek_position(reader, CLIENT_POSITION_END, 0);
    CHECK_INT(client_reader_resolve(reader, 0, nullptr), PYR_ERR_TIMEOUT);
    CHECK_INT(client_reader_next(reader, 0, &record, nullptr), PYR_ERR_TIMEOUT);
    CHECK(io_now_mono_ns(fixture.cluster->io) - begin_ns < WAIT_MS / 4 * NS_PER_MS);

    fake_set_leader(fixture.cluster, 2, false);
    CHECK_INT(client_reader_resolve(reader, WAIT_MS, nullptr), PYR_OK);
    CHECK_INT(client_reader_offset(reader), 1);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    CHECK_INT(record.offset, 1);

    client_reader_close(reader);
    client_producer_close(producer);
    fixture_close(&fixture);
}

TEST(reader, stops_at_end_offset)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    struct client_reader_options options = {.partition = fixture.partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    CHECK_INT(client_find_offset(fixture.client, fixture.partition, CLIENT_POSITION_END, 0,
                                 &options.offset_end, nullptr),
              PYR_OK);
    CHECK_INT(options.offset_end, 2);
    CHECK_INT(produce(&fixture, producer, 2), PYR_OK);

    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    CHECK_INT(record.offset, 1);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_ERR_NOT_FOUND);

    client_reader_close(reader);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* A corrupt batch is never returned, and the reader does not advance past it (RDR-1). */
TEST(reader, rejects_corrupt_batch)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    const struct client_reader_options options = {.partition = fixture.partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    CHECK_INT(produce(&fixture, producer, 1), PYR_OK);
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->log[fixture.cluster->log_bytes - 2] ^= 1;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);

    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_ERR_CORRUPT);
    CHECK_INT(client_reader_offset(reader), 1);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, nullptr), PYR_ERR_CORRUPT);

    client_reader_close(reader);
    client_producer_close(producer);
    fixture_close(&fixture);
}

/* The base offset is not checksummed, so a bit flip in it could make a reader skip records
 * (RDR-1). */
TEST(reader, rejects_unexpected_base_offset)
{
    struct fixture fixture = fixture_open();
    struct client_producer *producer = producer_open(&fixture, false);
    const struct client_reader_options options = {.partition = fixture.partition};
    struct client_reader *reader = nullptr;
    struct record_view record;
    struct pyr_error error;
    CHECK_INT(produce(&fixture, producer, 0), PYR_OK);
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->log[7] ^= 4;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);

    CHECK_INT(client_reader_open(fixture.client, &options, &reader, nullptr), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, &error), PYR_ERR_CORRUPT);
    CHECK(strstr(error.message, "offset 0 was expected, but a batch starting at 4 arrived"));
    CHECK_INT(client_reader_offset(reader), 0);

    client_reader_close(reader);
    client_producer_close(producer);
    fixture_close(&fixture);
}

TEST(client, joins_the_pages_of_a_list_that_exceeds_one_response)
{
    struct fixture fixture = fixture_open();
    struct client_call offsets = {.target = CLIENT_LEADER, .partition = fixture.partition};
    struct client_call topics = {.target = CLIENT_ANY};
    CHECK_INT(client_call_list(fixture.client, &offsets,
                               &(struct wire_message){.kind = WIRE_OFFSETS_FETCH}, nullptr),
              PYR_OK);
    (void)pthread_mutex_lock(&fixture.cluster->lock);
    fixture.cluster->has_long_lists = true;
    (void)pthread_mutex_unlock(&fixture.cluster->lock);
    CHECK_INT(client_call_list(fixture.client, &topics,
                               &(struct wire_message){.kind = WIRE_METADATA}, nullptr),
              PYR_OK);

    CHECK(!offsets.pages->response_frame); /* It would count against the receive window. */
    CHECK_INT(offsets.response.as.offsets_response.offset_count, 3);
    CHECK_INT(topics.response.as.metadata_response.topic_count, 3);
    for (uint32_t index = 0; index < 3; index++) {
        const struct wire_group_offset *row = &offsets.response.as.offsets_response.offsets[index];
        CHECK(row->partition == (int32_t)index &&
              bytes_equal(row->metadata, bytes_of_text("text")));
        CHECK_INT(topics.response.as.metadata_response.topics[index].name.data[0], 'a' + index);
    }
    client_call_release(fixture.client, &offsets);
    client_call_release(fixture.client, &topics);
    fixture_close(&fixture);
}
