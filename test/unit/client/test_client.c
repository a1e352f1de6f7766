/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the client core against fake nodes: routing, retries, ordering and fetching.
 *
 * Covers client/client.c, client/request.c, client/response.c, client/route.c,
 * client/connections.c, client/metadata.c, client/producer/partition_producer.c,
 * client/consumer/fetcher.c and client/admin/list_offsets.c.
 */
#include <semaphore.h>
#include <stdio.h>

#include "base/time_units.h"
#include "client/consumer/fetcher.h"
#include "client/producer/partition_producer.h"
#include "lib/case.h"
#include "partition/datadir/datadir.h"
#include "unit/client/fake_node.h"

enum { WAIT_MS = 60000 };

/* -- Fixture -- */

struct desk {
    struct fake_town *town;
    struct client *client;
    struct client_topic *topic;
    struct client_partition *partition;
};

/* Start two nodes and a client that bootstraps from node 2, and open the topic. */
static struct desk desk_open(void)
{
    struct desk desk = {.town = calloc(1, sizeof *desk.town)};
    struct pyr_error error;
    CHECK(desk.town != NULL);
    fake_start(desk.town);
    const struct client_options options = {.io = desk.town->io,
                                           .addresses = desk.town->nodes[1].address,
                                           .timeout_ms = WAIT_MS};
    CHECK_INT(client_open(&options, &desk.client, &error), PYR_OK);
    CHECK_INT(client_topic_open(desk.client, "orders", 0, &desk.topic, &error), PYR_OK);
    desk.partition = client_topic_partition(desk.client, desk.topic, 0);
    return desk;
}

static void desk_close(struct desk *desk)
{
    client_topic_close(desk->client, desk->topic);
    client_close(desk->client);
    fake_stop(desk->town);
    free(desk->town);
}

static struct client_producer *producer_open(struct desk *desk, bool is_plain)
{
    const struct client_producer_options options = {.partition = desk->partition,
                                                    .is_plain = is_plain};
    struct client_producer *producer = NULL;
    CHECK_INT(client_producer_open(desk->client, &options, &producer, NULL), PYR_OK);
    return producer;
}

/* Return a batch with one record whose value is @number as text. */
static struct client_batch batch_of(struct desk *desk, int number)
{
    struct client_batch batch;
    char text[16];
    (void)snprintf(text, sizeof text, "%d", number);
    const struct record record = {.timestamp = 1, .value = bytes_of_text(text)};
    CHECK_INT(client_batch_begin(desk->client, 200, &batch, NULL), PYR_OK);
    CHECK_INT(builder_add(&batch.builder, &record, NULL), PYR_OK);
    return batch;
}

static enum pyr_err produce(struct desk *desk, struct client_producer *producer, int number)
{
    struct client_batch batch = batch_of(desk, number);
    struct client_receipt receipt;
    enum pyr_err err = client_produce(producer, &batch, &receipt, NULL);
    CHECK(err != PYR_OK || receipt.copies_durable == 2);
    return err;
}

/* Check that the log holds the numbers @first to @last, once each and in order. */
static void check_log(struct desk *desk, int first, int last)
{
    const struct client_reader_options options = {.partition = desk->partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    CHECK_INT(client_reader_open(desk->client, &options, &reader, NULL), PYR_OK);
    for (int number = first; number <= last; number++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", number);
        CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
        CHECK_INT(record.offset, number - first);
        CHECK(bytes_equal(record.value, bytes_of_text(text)));
    }
    CHECK_INT(client_reader_next(reader, 0, &record, NULL), PYR_ERR_TIMEOUT);
    CHECK_INT(client_reader_committed(reader), last - first + 1);
    client_reader_close(reader);
}

/* -- Routing -- */

TEST(client, follows_the_leader)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);

    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    fake_lead(desk.town, 2, false);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    fake_lead(desk.town, 1, true);
    CHECK_INT(produce(&desk, producer, 2), PYR_OK);
    check_log(&desk, 0, 2);

    client_producer_close(producer);
    desk_close(&desk);
}

/* Nodes route a request by the frame's shard key, so the client must compute the same key. */
TEST(client, names_the_shard_as_nodes_do)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);

    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    CHECK_INT(desk.town->shard, folder_shard_key("orders-0"));

    client_producer_close(producer);
    desk_close(&desk);
}

TEST(client, passes_by_a_fallen_leader)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);

    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    fake_kill(desk.town, 1);
    fake_lead(desk.town, 2, false);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    check_log(&desk, 0, 1);

    client_producer_close(producer);
    desk_close(&desk);
}

/* A frozen node keeps its connections open. The client must find the new leader long before they
 * time out. */
TEST(client, leaves_a_frozen_leader)
{
    static const enum fake_fate fates[] = {FAKE_DONE, FAKE_FROZEN};
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    fake_plan(desk.town, fates, sizeof fates / sizeof *fates);
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);

    uint64_t begin_ns = io_now_mono_ns(desk.town->io);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);

    CHECK(io_now_mono_ns(desk.town->io) - begin_ns < CLIENT_PATIENCE_NS);
    check_log(&desk, 0, 1);
    client_producer_close(producer);
    desk_close(&desk);
}

/* Check that a client that bootstraps from @addresses, starting with node 2, can delete a topic. */
static void check_controller(struct desk *desk, const char *addresses)
{
    struct client *client = NULL;
    const struct client_options options = {.io = desk->town->io,
                                           .addresses = addresses,
                                           .timeout_ms = WAIT_MS};
    struct wire_message greeting = {.kind = WIRE_PRODUCER_ID};
    struct wire_message message = {.kind = WIRE_TOPIC_DELETE};
    struct client_call any = {.target = CLIENT_ANY};
    struct client_call call = {.target = CLIENT_CONTROLLER};
    CHECK_INT(client_open(&options, &client, NULL), PYR_OK);
    CHECK_INT(client_ask(client, &any, &greeting, NULL, NULL), PYR_OK);
    CHECK_INT(client_ask(client, &call, &message, NULL, NULL), PYR_OK);
    client_call_release(client, &any);
    client_call_release(client, &call);
    client_close(client);
}

/* The controller may be unknown to the client, or not named by any hint. */
TEST(client, finds_the_controller)
{
    struct desk desk = desk_open();
    char both[2 * TRANSPORT_ADDRESS_BYTES_MAX];
    (void)snprintf(both, sizeof both, "%s,%s", desk.town->nodes[1].address,
                   desk.town->nodes[0].address);

    check_controller(&desk, desk.town->nodes[1].address);
    fake_lead(desk.town, 1, true);
    check_controller(&desk, both);

    desk_close(&desk);
}

/* With no reachable node, a call fails by its deadline and gives the reason (CLI-1). */
TEST(client, gives_up_in_time)
{
    struct io *io = NULL;
    struct client *client = NULL;
    struct client_topic *topic = NULL;
    struct pyr_error error;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, &error), PYR_OK);
    const struct client_options options = {.io = io, .addresses = "127.0.0.1:1"};
    CHECK_INT(client_open(&options, &client, &error), PYR_OK);

    enum pyr_err err = client_topic_open(client, "orders", 100, &topic, &error);

    CHECK_INT(err, PYR_ERR_IO);
    CHECK(strstr(error.message, "127.0.0.1:1") != NULL);
    client_close(client);
    io_destroy(io);
}

TEST(client, refuses_bad_addresses)
{
    struct io *io = NULL;
    struct client *client = NULL;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, NULL), PYR_OK);

    const struct client_options none = {.io = io, .addresses = ","};
    const struct client_options bad = {.io = io, .addresses = "127.0.0.1:9192,no where"};

    CHECK_INT(client_open(&none, &client, NULL), PYR_ERR_INVALID);
    CHECK_INT(client_open(&bad, &client, NULL), PYR_ERR_INVALID);
    io_destroy(io);
}

/* Give the fake topic @count partitions and the ID @topic_id. Return the client's partition count
 * after a refresh. */
static uint32_t partitions_change(struct desk *desk, uint32_t count, uint8_t topic_id)
{
    struct client_topic *none = NULL;
    (void)pthread_mutex_lock(&desk->town->lock);
    desk->town->partition_count = count;
    desk->town->topic_id = topic_id;
    (void)pthread_mutex_unlock(&desk->town->lock);
    /* Opening an unknown topic refreshes all open topics. */
    CHECK_INT(client_topic_open(desk->client, "nothing", 0, &none, NULL), PYR_ERR_NOT_FOUND);
    return client_topic_partitions(desk->client, desk->topic);
}

/* A lower partition count is stale unless the topic was recreated. In that case the old count would
 * send records to partitions that do not exist. */
TEST(client, counts_partitions_anew_with_a_new_topic)
{
    struct desk desk = desk_open();
    uint8_t topic_id = desk.town->topic_id;

    CHECK_INT(partitions_change(&desk, 4, topic_id), 4);
    CHECK_INT(partitions_change(&desk, 3, topic_id), 4);
    CHECK_INT(partitions_change(&desk, 2, topic_id + 1), 2);

    desk_close(&desk);
}

TEST(client, knows_that_a_topic_is_missing)
{
    struct desk desk = desk_open();
    struct client_topic *topic = NULL;

    CHECK_INT(client_topic_open(desk.client, "nothing", WAIT_MS, &topic, NULL), PYR_ERR_NOT_FOUND);

    desk_close(&desk);
}

/* -- Outcomes -- */

/* A retried append must be stored only once (PDC-1). */
TEST(produce, appends_once_whatever_is_lost)
{
    static const enum fake_fate fates[] = {FAKE_LOST_AFTER, FAKE_LOST_BEFORE, FAKE_UNSURE,
                                           FAKE_BUSY, FAKE_LOST_AFTER};
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    fake_plan(desk.town, fates, sizeof fates / sizeof *fates);

    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);

    CHECK_INT(desk.town->asked, 7);
    check_log(&desk, 0, 1);
    client_producer_close(producer);
    desk_close(&desk);
}

/* Without sequence numbers, a lost response must not be retried and is reported as unknown (CLI-2).
 * BUSY is still retried. */
TEST(produce, says_that_it_does_not_know)
{
    static const enum fake_fate fates[] = {FAKE_LOST_AFTER, FAKE_BUSY, FAKE_DONE, FAKE_REFUSED};
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, true);
    fake_plan(desk.town, fates, sizeof fates / sizeof *fates);

    CHECK_INT(produce(&desk, producer, 0), PYR_ERR_TIMEOUT);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    CHECK_INT(produce(&desk, producer, 2), PYR_ERR_TOO_LARGE);

    CHECK_INT(desk.town->asked, 4);
    check_log(&desk, 0, 1);
    client_producer_close(producer);
    desk_close(&desk);
}

/* -- Pipelining -- */

enum { APPENDS = 200 };

struct crowd {
    struct client_append appends[APPENDS];
    sem_t ended;
};

static void crowd_done(struct client_append *append)
{
    struct crowd *crowd = append->ctx;
    (void)sem_post(&crowd->ended);
}

/* Start all appends of @crowd, then wait for them. */
static void crowd_run(struct desk *desk, struct client_producer *producer, struct crowd *crowd)
{
    (void)sem_init(&crowd->ended, 0, 0);
    for (int number = 0; number < APPENDS; number++) {
        struct client_batch batch = batch_of(desk, number);
        crowd->appends[number].done = crowd_done;
        crowd->appends[number].ctx = crowd;
        CHECK_INT(client_produce_start(producer, &batch, &crowd->appends[number], NULL), PYR_OK);
    }
    for (int number = 0; number < APPENDS; number++) {
        (void)sem_wait(&crowd->ended);
    }
    (void)sem_destroy(&crowd->ended);
}

/* Pipelined batches are stored in order and once each, despite faults (CLI-3, PDC-1). */
TEST(produce, keeps_the_order_of_many)
{
    enum fake_fate fates[FAKE_FATES_MAX];
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    struct crowd *crowd = calloc(1, sizeof *crowd);
    CHECK(crowd != NULL);
    for (int index = 0; index < FAKE_FATES_MAX; index++) {
        fates[index] = index % 17 == 3    ? FAKE_BUSY
                       : index % 41 == 11 ? FAKE_LOST_AFTER
                       : index % 53 == 20 ? FAKE_LOST_BEFORE
                       : index % 29 == 8  ? FAKE_UNSURE
                                          : FAKE_DONE;
    }
    fake_plan(desk.town, fates, FAKE_FATES_MAX);

    crowd_run(&desk, producer, crowd);

    for (int number = 0; number < APPENDS; number++) {
        CHECK_INT(crowd->appends[number].error.code, PYR_OK);
    }
    check_log(&desk, 0, APPENDS - 1);
    free(crowd);
    client_producer_close(producer);
    desk_close(&desk);
}

/* Batches after a failed one must fail too, to preserve order. The producer stays usable. */
TEST(produce, fails_what_is_behind_a_failure)
{
    static const enum fake_fate fates[] = {FAKE_DONE, FAKE_DONE, FAKE_REFUSED};
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    struct crowd *crowd = calloc(1, sizeof *crowd);
    CHECK(crowd != NULL);
    fake_plan(desk.town, fates, sizeof fates / sizeof *fates);

    struct client_batch batches[5];
    (void)sem_init(&crowd->ended, 0, 0);
    (void)pthread_mutex_lock(&desk.town->lock); /* Hold back responses until all are in flight. */
    for (int number = 0; number < 5; number++) {
        batches[number] = batch_of(&desk, number);
        crowd->appends[number].done = crowd_done;
        crowd->appends[number].ctx = crowd;
        CHECK_INT(client_produce_start(producer, &batches[number], &crowd->appends[number], NULL),
                  PYR_OK);
    }
    (void)pthread_mutex_unlock(&desk.town->lock);
    for (int number = 0; number < 5; number++) {
        (void)sem_wait(&crowd->ended);
    }

    CHECK_INT(crowd->appends[1].error.code, PYR_OK);
    CHECK_INT(crowd->appends[2].error.code, PYR_ERR_TOO_LARGE);
    CHECK_INT(crowd->appends[3].error.code, PYR_ERR_CONDITION);
    CHECK_INT(crowd->appends[4].error.code, PYR_ERR_CONDITION);
    CHECK_INT(produce(&desk, producer, 2), PYR_OK);
    check_log(&desk, 0, 2);
    (void)sem_destroy(&crowd->ended);
    free(crowd);
    client_producer_close(producer);
    desk_close(&desk);
}

/* -- Reading -- */

/* A reader at the log end receives new records; a reader past it gets an error with the valid
 * range. */
TEST(reader, waits_at_the_end)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    const struct client_reader_options options = {.partition = desk.partition, .offset = 1};
    const struct client_reader_options beyond = {.partition = desk.partition, .offset = 9};
    struct client_reader *reader = NULL;
    struct record_view record;
    struct pyr_error error;
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);

    CHECK_INT(client_reader_open(desk.client, &options, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, 1, &record, NULL), PYR_ERR_TIMEOUT);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    CHECK_INT(record.offset, 1);
    CHECK_INT(client_reader_offset(reader), 2);
    client_reader_close(reader);

    CHECK_INT(client_reader_open(desk.client, &beyond, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, &error), PYR_ERR_OUT_OF_RANGE);
    CHECK(strstr(error.message, "0 to 1") != NULL);
    client_reader_close(reader);
    client_producer_close(producer);
    desk_close(&desk);
}

/* Append four records with node 2 as the leader, and return a reader that has read the first. */
static struct client_reader *reader_under_way(struct desk *desk)
{
    const struct client_reader_options options = {.partition = desk->partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    fake_lead(desk->town, 2, false);
    CHECK_INT(partitions_change(desk, 1, desk->town->topic_id), 1);
    struct client_producer *producer = producer_open(desk, false);
    for (int number = 0; number < 4; number++) {
        CHECK_INT(produce(desk, producer, number), PYR_OK);
    }
    client_producer_close(producer);
    CHECK_INT(client_reader_open(desk->client, &options, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    return reader;
}

/* Check that @reader gets the other three records well within the client's timeout. */
static void check_rest(struct desk *desk, struct client_reader *reader)
{
    struct record_view record = {.offset = 0};
    uint64_t end_ns = io_now_mono_ns(desk->town->io) + (WAIT_MS / 2 * NS_PER_MS);
    while (record.offset < 3) {
        enum pyr_err err = client_reader_next(reader, 100, &record, NULL);
        CHECK(err == PYR_OK || err == PYR_ERR_TIMEOUT);
        CHECK(io_now_mono_ns(desk->town->io) < end_ns);
    }
    client_reader_close(reader);
}

/* Epochs from the old log must not be sent for a new log with the same name. */
TEST(reader, takes_no_trail_to_a_topic_that_was_made_anew)
{
    struct desk desk = desk_open();
    struct client_reader *reader = reader_under_way(&desk);
    uint8_t topic_id = desk.town->topic_id + 1;
    CHECK_INT(partitions_change(&desk, 1, topic_id), 1);
    check_rest(&desk, reader);

    (void)pthread_mutex_lock(&desk.town->lock);
    const struct wire_fetch first = desk.town->fetch_first;
    (void)pthread_mutex_unlock(&desk.town->lock);
    CHECK_INT(first.log.value[0], topic_id);
    CHECK(first.offset > 0);
    CHECK_INT(first.epoch, 0);
    desk_close(&desk);
}

/* Otherwise a client with a short timeout would give up before each long poll returns. */
TEST(reader, lets_nobody_wait_longer_than_itself)
{
    struct desk desk = desk_open();
    struct client *client = NULL;
    struct client_topic *topic = NULL;
    struct client_reader *reader = NULL;
    struct record_view record;
    const struct client_options hurried = {.io = desk.town->io,
                                           .addresses = desk.town->nodes[0].address,
                                           .timeout_ms = CLIENT_FETCH_WAIT_MS};
    CHECK_INT(client_open(&hurried, &client, NULL), PYR_OK);
    CHECK_INT(client_topic_open(client, "orders", WAIT_MS, &topic, NULL), PYR_OK);
    const struct client_reader_options options = {.partition =
                                                      client_topic_partition(client, topic, 0)};
    CHECK_INT(client_reader_open(client, &options, &reader, NULL), PYR_OK);

    CHECK_INT(client_reader_next(reader, 100, &record, NULL), PYR_ERR_TIMEOUT);

    client_reader_close(reader);
    (void)pthread_mutex_lock(&desk.town->lock);
    uint32_t wait_ms = desk.town->wait_ms;
    (void)pthread_mutex_unlock(&desk.town->lock);
    CHECK_INT(wait_ms, CLIENT_FETCH_WAIT_MS / 2);
    client_topic_close(client, topic);
    client_close(client);
    desk_close(&desk);
}

/* Only the leader knows the log end. While there is none, the lookup must not block a consumer that
 * also reads other partitions. */
TEST(reader, finds_its_place_without_holding_up)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    const struct client_reader_options options = {.partition = desk.partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    CHECK_INT(client_reader_open(desk.client, &options, &reader, NULL), PYR_OK);

    fake_lead(desk.town, 0, true);
    uint64_t begin_ns = io_now_mono_ns(desk.town->io);
    client_reader_seek_place(reader, CLIENT_PLACE_END, 0);
    CHECK_INT(client_reader_find(reader, 0, NULL), PYR_ERR_TIMEOUT);
    CHECK_INT(client_reader_next(reader, 0, &record, NULL), PYR_ERR_TIMEOUT);
    CHECK(io_now_mono_ns(desk.town->io) - begin_ns < WAIT_MS / 4 * NS_PER_MS);

    fake_lead(desk.town, 2, false);
    CHECK_INT(client_reader_find(reader, WAIT_MS, NULL), PYR_OK);
    CHECK_INT(client_reader_offset(reader), 1);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    CHECK_INT(record.offset, 1);

    client_reader_close(reader);
    client_producer_close(producer);
    desk_close(&desk);
}

TEST(reader, stops_at_its_end)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    struct client_reader_options options = {.partition = desk.partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    CHECK_INT(
        client_find(desk.client, desk.partition, CLIENT_PLACE_END, 0, &options.offset_end, NULL),
        PYR_OK);
    CHECK_INT(options.offset_end, 2);
    CHECK_INT(produce(&desk, producer, 2), PYR_OK);

    CHECK_INT(client_reader_open(desk.client, &options, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    CHECK_INT(record.offset, 1);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_ERR_NOT_FOUND);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_ERR_NOT_FOUND);

    client_reader_close(reader);
    client_producer_close(producer);
    desk_close(&desk);
}

/* A corrupt batch is never returned, and the reader does not advance past it (RDR-1). */
TEST(reader, refuses_damage)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    const struct client_reader_options options = {.partition = desk.partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    CHECK_INT(produce(&desk, producer, 1), PYR_OK);
    (void)pthread_mutex_lock(&desk.town->lock);
    desk.town->log[desk.town->log_bytes - 2] ^= 1;
    (void)pthread_mutex_unlock(&desk.town->lock);

    CHECK_INT(client_reader_open(desk.client, &options, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_ERR_CORRUPT);
    CHECK_INT(client_reader_offset(reader), 1);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, NULL), PYR_ERR_CORRUPT);

    client_reader_close(reader);
    client_producer_close(producer);
    desk_close(&desk);
}

/* The base offset is not checksummed, so a bit flip in it could make a reader skip records
 * (RDR-1). */
TEST(reader, refuses_a_batch_at_another_offset)
{
    struct desk desk = desk_open();
    struct client_producer *producer = producer_open(&desk, false);
    const struct client_reader_options options = {.partition = desk.partition};
    struct client_reader *reader = NULL;
    struct record_view record;
    struct pyr_error error;
    CHECK_INT(produce(&desk, producer, 0), PYR_OK);
    (void)pthread_mutex_lock(&desk.town->lock);
    desk.town->log[7] ^= 4;
    (void)pthread_mutex_unlock(&desk.town->lock);

    CHECK_INT(client_reader_open(desk.client, &options, &reader, NULL), PYR_OK);
    CHECK_INT(client_reader_next(reader, WAIT_MS, &record, &error), PYR_ERR_CORRUPT);
    CHECK(strstr(error.message, "offset 0 was expected, but a batch starting at 4 arrived"));
    CHECK_INT(client_reader_offset(reader), 0);

    client_reader_close(reader);
    client_producer_close(producer);
    desk_close(&desk);
}
