/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a service needs of a client and its producers: calls that do not wait, a bounded
 * shutdown, counters and log lines. All timeouts are so long that a call that waits for one hangs
 * the test.
 *
 * Covers client/connections.c, client/logger.c, client/producer/opening.c and
 * client/producer/producer.c.
 */
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"
#include "lib/slow_resolver.h"
#include "unit/client/fake_node.h"

enum { WAIT_MS = 60000, FOREVER_MS = 3600000, LOG_BYTES = 1 << 16 };

struct service {
    struct fake_cluster *cluster;
    struct pyr_client *client;
    struct pyr_producer *producer;
    pthread_t thread; /* The only thread on which callbacks may run, if the producer is polled. */
    bool is_polled;
    atomic_int acknowledged;
    atomic_int canceled;
    atomic_int unknown;

    pthread_mutex_t lock; /* Guards the log. */
    char log[LOG_BYTES];
};

static void service_on_log(void *ctx, enum pyr_severity severity, const char *line)
{
    struct service *service = ctx;
    struct pyr_client_stats stat;

    pyr_client_stat(service->client, &stat); /* The client's lock is free. */
    (void)pthread_mutex_lock(&service->lock);
    size_t used = strlen(service->log);
    (void)snprintf(service->log + used, LOG_BYTES - used, "%d %s\n", (int)severity, line);
    (void)pthread_mutex_unlock(&service->lock);
}

static bool service_has_logged(struct service *service, const char *text)
{
    (void)pthread_mutex_lock(&service->lock);
    bool is_found = strstr(service->log, text) != nullptr;
    (void)pthread_mutex_unlock(&service->lock);
    return is_found;
}

static void service_await_log(struct service *service, const char *text)
{
    for (int attempt = 0; attempt < WAIT_MS && !service_has_logged(service, text); attempt++) {
        (void)usleep(1000);
    }
    CHECK(service_has_logged(service, text));
}

static struct service *service_create(void)
{
    struct service *service = calloc(1, sizeof *service);
    CHECK(service != nullptr);
    service->cluster = calloc(1, sizeof *service->cluster);
    CHECK(service->cluster != nullptr);
    service->thread = pthread_self();
    (void)pthread_mutex_init(&service->lock, nullptr);
    fake_start(service->cluster);
    return service;
}

static void service_connect(struct service *service, const char *addresses)
{
    struct pyr_client_options options = {0};

    options.timeout_ms = FOREVER_MS;
    options.logger = service_on_log;
    options.logger_ctx = service;
    CHECK_INT(pyr_client_open(addresses, &options, &service->client, nullptr), PYR_OK);
}

static struct service *service_open(void)
{
    struct service *service = service_create();

    service_connect(service, service->cluster->nodes[0].address);
    return service;
}

static void service_close(struct service *service)
{
    CHECK_INT(pyr_producer_close(service->producer, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(service->client, nullptr), PYR_OK);
    fake_stop(service->cluster);
    free(service->cluster);
    free(service);
}

/* Open a producer with space for only a few batches. */
static void service_produce(struct service *service, bool is_polled, uint32_t timeout_ms)
{
    struct pyr_producer_options options = {0};

    options.is_polled = is_polled;
    options.memory_bytes_max = 16 * KIB;
    options.batch_bytes = 1024;
    options.batch_records = 1;
    options.batches_max = 2;
    options.timeout_ms = timeout_ms;
    options.disables_idempotence =
        timeout_ms > 0; /* The request for an ID would have that timeout. */
    service->is_polled = is_polled;
    CHECK_INT(pyr_producer_open(service->client, "orders", &options, &service->producer, nullptr),
              PYR_OK);
}

static void service_on_delivered(void *ctx,
                                 const struct pyr_receipt *receipt,
                                 const struct pyr_error *error)
{
    struct service *service = ctx;

    CHECK(!service->is_polled || pthread_equal(service->thread, pthread_self()));
    CHECK(error->code != PYR_OK || receipt->offset == service->acknowledged);
    service->acknowledged += error->code == PYR_OK;
    service->canceled += error->code == PYR_ERR_CANCELED;
    service->unknown += error->code == PYR_ERR_OUTCOME_UNKNOWN;
}

static enum pyr_err service_start(struct service *service)
{
    const struct pyr_record record = {.value = "a", .value_bytes = 1};

    return pyr_producer_start(service->producer, 0, &record, service_on_delivered, service,
                              nullptr);
}

static bool service_is_readable(struct service *service, int timeout_ms)
{
    struct pollfd descriptor = {.events = POLLIN};

    CHECK_INT(pyr_producer_descriptor(service->producer, &descriptor.fd, nullptr), PYR_OK);
    return poll(&descriptor, 1, timeout_ms) == 1;
}

/* Run one iteration of an event loop. */
static enum pyr_err service_turn(struct service *service)
{
    CHECK(service_is_readable(service, WAIT_MS));
    return pyr_producer_poll(service->producer, 0, nullptr);
}

static void service_await_open(struct service *service)
{
    while (pyr_producer_partitions(service->producer) == 0) {
        CHECK_INT(service_turn(service), PYR_OK);
    }
}

static void service_freeze(struct service *service, bool is_frozen)
{
    (void)pthread_mutex_lock(&service->cluster->lock);
    service->cluster->nodes[0].is_frozen = is_frozen;
    service->cluster->nodes[1].is_frozen = is_frozen;
    (void)pthread_mutex_unlock(&service->cluster->lock);
}

TEST(event_loop, descriptor_drives_a_producer)
{
    enum { RECORDS = 200 };
    struct service *service = service_open();
    struct pyr_producer_stats stat;
    uint64_t refused = 0;
    service_produce(service, true, 0);
    service_await_open(service);

    for (int started = 0; service->acknowledged < RECORDS;) {
        enum pyr_err err = PYR_OK;
        while (started < RECORDS && (err = service_start(service)) == PYR_OK) {
            started++;
        }
        refused += err == PYR_ERR_BUSY;
        CHECK_INT(service_turn(service), PYR_OK);
    }

    CHECK_INT(pyr_producer_poll(service->producer, 0, nullptr), PYR_OK);
    CHECK(!service_is_readable(service, 0));
    pyr_producer_stat(service->producer, &stat);
    CHECK_INT(stat.records_acknowledged, RECORDS);
    CHECK_INT(stat.records_pending + stat.memory_bytes + stat.records_failed, 0);
    CHECK(refused > 0);
    CHECK_INT(stat.appends_refused, refused);
    CHECK_INT(pyr_producer_append(service->producer, 0, &(struct pyr_record){0}, nullptr, nullptr),
              PYR_ERR_INVALID);
    service_close(service);
}

TEST(event_loop, producer_opens_and_closes_without_a_cluster)
{
    struct service *service = service_open();
    service_freeze(service, true);

    service_produce(service, true, 0);

    CHECK_INT(service_start(service), PYR_ERR_BUSY);
    CHECK_INT(pyr_producer_poll(service->producer, 0, nullptr), PYR_OK);
    CHECK_INT(pyr_producer_partitions(service->producer), 0);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);
    service_close(service);
}

TEST(event_loop, producer_opens_once_its_topic_exists)
{
    struct service *service = service_open();
    enum pyr_err err = PYR_OK;
    service->cluster->is_deleted = true;
    service_produce(service, true, 0);

    while (err == PYR_OK) {
        err = service_turn(service);
    }
    CHECK_INT(err, PYR_ERR_NOT_FOUND);
    (void)pthread_mutex_lock(&service->cluster->lock);
    service->cluster->is_deleted = false;
    (void)pthread_mutex_unlock(&service->cluster->lock);
    while (service_start(service) == PYR_ERR_BUSY) {
        err = service_turn(service);
        CHECK(err == PYR_OK || err == PYR_ERR_NOT_FOUND);
    }

    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);
    CHECK_INT(service->acknowledged, 1);
    service_close(service);
}

/* Two batches are sent to a frozen leader, and two wait in the queue. */
TEST(event_loop, cancel_fails_what_a_flush_has_left)
{
    for (int is_polled = 0; is_polled < 2; is_polled++) {
        struct service *service = service_open();
        struct pyr_producer_stats stat;
        service_produce(service, is_polled, 0);
        service_await_open(service);
        CHECK_INT(service_start(service), PYR_OK);
        CHECK_INT(pyr_producer_flush(service->producer, WAIT_MS, nullptr), PYR_OK);
        service_freeze(service, true);
        for (int count = 0; count < 4; count++) {
            CHECK_INT(service_start(service), PYR_OK);
        }

        CHECK_INT(pyr_producer_flush(service->producer, 1, nullptr), PYR_ERR_TIMEOUT);
        pyr_producer_stat(service->producer, &stat);
        CHECK_INT(stat.records_pending, 4);
        pyr_producer_cancel(service->producer);
        CHECK_INT(service_start(service), PYR_ERR_CANCELED);
        CHECK_INT(pyr_producer_close(service->producer, nullptr), PYR_OK);

        service->producer = nullptr;
        CHECK_INT(service->unknown, 2);
        CHECK_INT(service->canceled, 2);
        service_close(service);
    }
}

/* Open a polled producer with the default options for a topic of @partitions, and freeze the
 * cluster. */
static struct service *service_open_frozen(uint32_t partitions)
{
    struct service *service = service_create();
    const struct pyr_producer_options options = {.is_polled = true};

    service->cluster->partition_count = partitions;
    service_connect(service, service->cluster->nodes[0].address);
    CHECK_INT(pyr_producer_open(service->client, "orders", &options, &service->producer, nullptr),
              PYR_OK);
    service_await_open(service);
    service_freeze(service, true);
    return service;
}

/* The flushes have the effect of the linger at a low rate: many batches hold a single record. */
TEST(event_loop, producer_memory_follows_its_records)
{
    enum { PARTITIONS = 200, FLUSHES = 5, VALUE_BYTES = 300 };

    static const char value[VALUE_BYTES];
    const struct pyr_record record = {.value = value, .value_bytes = sizeof value};
    struct service *service = service_open_frozen(PARTITIONS);
    struct pyr_client_stats stat;
    int count = 0;

    while (pyr_producer_start(service->producer, count % PARTITIONS, &record, nullptr, nullptr,
                              nullptr) == PYR_OK) {
        count++;
        if (count % PARTITIONS == 0 && count <= FLUSHES * PARTITIONS) {
            CHECK_INT(pyr_producer_flush(service->producer, 0, nullptr), PYR_ERR_TIMEOUT);
        }
    }

    CHECK(count > 27 * MIB / VALUE_BYTES && count < 32 * MIB / VALUE_BYTES);
    pyr_client_stat(service->client, &stat);
    CHECK(stat.memory_bytes < 48 * MIB);
    pyr_producer_cancel(service->producer);
    CHECK_INT(pyr_producer_close(service->producer, nullptr), PYR_ERR_OUTCOME_UNKNOWN);
    service->producer = nullptr;
    service_close(service);
}

/* A batch for each partition would be more than the client can have in flight. */
TEST(event_loop, producer_holds_back_the_batches_of_many_partitions)
{
    const struct pyr_record record = {.value = "a", .value_bytes = 1};
    struct service *service = service_open_frozen(FAKE_PARTITIONS_MAX);
    struct pyr_client_stats stat;

    for (int number = 0; number < FAKE_PARTITIONS_MAX; number++) {
        CHECK_INT(pyr_producer_start(service->producer, number, &record, service_on_delivered,
                                     service, nullptr),
                  PYR_OK);
    }
    CHECK_INT(pyr_producer_flush(service->producer, 0, nullptr), PYR_ERR_TIMEOUT);
    pyr_client_stat(service->client, &stat);
    CHECK(stat.requests_pending < CLIENT_CALLS_MAX);

    pyr_client_cancel(service->client);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);
    CHECK_INT(service->unknown + service->canceled, FAKE_PARTITIONS_MAX);
    service_close(service);
}

/* -- Canceling and closing -- */

static void *cancel_when_waiting(void *arg)
{
    struct service *service = arg;
    bool is_waiting = false;

    while (!is_waiting) {
        (void)usleep(1000);
        (void)pthread_mutex_lock(&service->cluster->lock);
        is_waiting = service->cluster->ignored_count > 0;
        (void)pthread_mutex_unlock(&service->cluster->lock);
    }
    pyr_client_cancel(service->client);
    return nullptr;
}

enum blocking_call { CALL_READ, CALL_CHANGE, CALL_APPEND, CALL_ASSIGN, CALL_POLL, CALL_COUNT };

static enum pyr_err call_blocking(struct service *service,
                                  struct pyr_consumer *consumer,
                                  enum blocking_call call)
{
    switch ((uint32_t)call) {
    case CALL_READ:
        return pyr_cluster_read(service->client, "orders", &(struct pyr_cluster *){0}, nullptr);
    case CALL_CHANGE:
        return pyr_topic_create(service->client, "fruit", nullptr, nullptr);
    case CALL_APPEND:
        return pyr_producer_append(service->producer, 0, &(struct pyr_record){0}, nullptr, nullptr);
    case CALL_ASSIGN:
        return pyr_consumer_assign(consumer, "fruit", 0, 0, -1, nullptr);
    default: /* The consumer has no partitions, so the poll does not wait for a request. */
        (void)pthread_mutex_lock(&service->cluster->lock);
        service->cluster->ignored_count++;
        (void)pthread_mutex_unlock(&service->cluster->lock);
        return pyr_consumer_poll(consumer, -1, &(struct pyr_batch){0}, nullptr);
    }
}

TEST(event_loop, cancel_ends_every_wait_and_says_whether_a_change_was_sent)
{
    for (enum blocking_call call = 0; call < CALL_COUNT; call++) {
        struct service *service = service_open();
        struct pyr_consumer *consumer = nullptr;
        pthread_t thread;
        service_produce(service, false, 0);
        CHECK_INT(pyr_consumer_open(service->client, nullptr, &consumer, nullptr), PYR_OK);
        service_freeze(service, true);

        CHECK_INT(pthread_create(&thread, nullptr, cancel_when_waiting, service), 0);
        bool is_change = call == CALL_CHANGE || call == CALL_APPEND;
        CHECK_INT(call_blocking(service, consumer, call),
                  is_change ? PYR_ERR_OUTCOME_UNKNOWN : PYR_ERR_CANCELED);
        CHECK_INT(pthread_join(thread, nullptr), 0);
        CHECK_INT(call_blocking(service, consumer, call), PYR_ERR_CANCELED);

        CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
        service_close(service);
    }
}

TEST(event_loop, client_stays_open_while_a_handle_is)
{
    struct service *service = service_open();
    struct pyr_consumer *consumer = nullptr;
    struct pyr_error error;
    CHECK_INT(pyr_consumer_open(service->client, nullptr, &consumer, nullptr), PYR_OK);
    service_produce(service, false, 0);

    CHECK_INT(pyr_client_close(service->client, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "cannot close the client: first close its consumer");
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(service->client, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message,
               "cannot close the client: first close its producer for topic 'orders'");

    CHECK_INT(service_start(service), PYR_OK);
    service_close(service);
}

/* A program that repeated the flush would take its success to mean that no record was lost. */
TEST(event_loop, failed_flush_is_not_retryable)
{
    struct service *service = service_open();
    service_produce(service, false, 1);
    fake_set_leader(service->cluster, 0, true);

    CHECK_INT(pyr_producer_start(service->producer, 0, &(struct pyr_record){0}, nullptr, nullptr,
                                 nullptr),
              PYR_OK);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_ERR_OUTCOME_UNKNOWN);
    service_close(service);
}

TEST(event_loop, assign_continues_in_the_background)
{
    struct service *service = service_open();
    struct pyr_consumer *consumer = nullptr;
    struct pollfd descriptor = {.events = POLLIN};
    struct pyr_progress progress;
    struct pyr_batch batch;
    service_produce(service, false, 0);
    CHECK_INT(service_start(service), PYR_OK);
    CHECK_INT(pyr_producer_close(service->producer, nullptr), PYR_OK);
    service->producer = nullptr;
    CHECK_INT(pyr_consumer_open(service->client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_wait_descriptor(consumer, &descriptor.fd, nullptr), PYR_OK);

    enum pyr_err err = pyr_consumer_assign(consumer, "orders", 0, PYR_READ_END, 0, nullptr);
    while (err == PYR_ERR_TIMEOUT) {
        CHECK_INT(poll(&descriptor, 1, WAIT_MS), 1);
        err = pyr_consumer_wait(consumer, 0, nullptr);
    }
    CHECK_INT(err, PYR_OK);
    CHECK_INT(pyr_consumer_progress(consumer, &progress, 1), 1);
    CHECK_INT(progress.position, 1);

    /* Without that wait, a poll reports the error. */
    pyr_consumer_unassign(consumer, "orders", 0);
    err = pyr_consumer_assign(consumer, "fruit", 0, 0, 0, nullptr);
    if (err == PYR_ERR_TIMEOUT) {
        err = pyr_consumer_poll(consumer, -1, &batch, nullptr);
    }
    CHECK_INT(err, PYR_ERR_NOT_FOUND);

    service_freeze(service, true);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, PYR_READ_END, 1, nullptr),
              PYR_ERR_TIMEOUT);
    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    service_close(service);
}

/* -- Statistics and the log -- */

TEST(event_loop, client_reports_a_failover)
{
    struct service *service = service_open();
    struct pyr_client_stats stat;
    service_produce(service, false, 0);
    CHECK_INT(service_start(service), PYR_OK);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);

    fake_kill(service->cluster, 1);
    fake_set_leader(service->cluster, 2, false);
    CHECK_INT(service_start(service), PYR_OK);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);

    service_await_log(service, "0 connected to node 1 at '");
    service_await_log(service, "1 lost a connection to '");
    service_await_log(service, "0 the leader of orders-0 changed from node 1 to node 2\n");
    pyr_client_stat(service->client, &stat);
    CHECK_INT(stat.leader_changes, 1);
    CHECK(stat.connections > 0 && stat.connections_lost > 0);
    CHECK(stat.requests_sent >= 4 && stat.bytes_sent > 0 && stat.bytes_received > 0);
    service_close(service);
}

TEST(event_loop, client_reports_an_expired_request)
{
    struct service *service = service_open();
    struct pyr_client_stats stat;
    service_produce(service, false, 20);
    fake_set_leader(service->cluster, 0, true);

    /* On a slow machine, a record can time out before it becomes a request. */
    do {
        CHECK_INT(service_start(service), PYR_OK);
        CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);
        pyr_client_stat(service->client, &stat);
    } while (stat.requests_expired == 0);

    service_await_log(service, "2 gave up a PRODUCE request after ");
    service_close(service);
}

/* The fetch of an idle consumer is pinged later than other requests, but it is pinged. */
SLOW_TEST(event_loop, idle_consumer_leaves_a_frozen_leader)
{
    struct service *service = service_open();
    struct pyr_consumer *consumer = nullptr;
    struct pyr_batch batch = {0};
    CHECK_INT(pyr_consumer_open(service->client, nullptr, &consumer, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_assign(consumer, "orders", 0, 0, -1, nullptr), PYR_OK);
    CHECK_INT(pyr_consumer_poll(consumer, WAIT_MS, &batch, nullptr), PYR_OK);
    CHECK(batch.is_end);

    (void)pthread_mutex_lock(&service->cluster->lock);
    service->cluster->nodes[0].is_frozen = true;
    service->cluster->leader = 2;
    (void)pthread_mutex_unlock(&service->cluster->lock);
    for (int polls = 0; !service_has_logged(service, "changed from node 1 to node 2"); polls++) {
        CHECK(polls < 800); /* After 10 s, the client would resend the fetch even without a ping. */
        CHECK_INT(pyr_consumer_poll(consumer, 10, &batch, nullptr), PYR_ERR_TIMEOUT);
    }

    CHECK_INT(pyr_consumer_close(consumer, nullptr), PYR_OK);
    service_close(service);
}

/* -- Slow name resolution -- */

/* Open a service whose first bootstrap address is node 1 by the name "localhost". */
static struct service *service_open_by_name(bool has_second_node)
{
    struct service *service = service_create();
    char addresses[2 * TRANSPORT_ADDRESS_BYTES_MAX];

    (void)snprintf(addresses, sizeof addresses, "localhost%s,%s",
                   strrchr(service->cluster->nodes[0].address, ':'),
                   has_second_node ? service->cluster->nodes[1].address : "");
    service_connect(service, addresses);
    return service;
}

static void resolver_release(void)
{
    slow_resolver_set(nullptr, 0);
    while (slow_resolver_waiting() > 0) {
        (void)usleep(1000);
    }
}

TEST(event_loop, client_waits_for_a_slow_resolver)
{
    slow_resolver_set("localhost", FOREVER_MS);
    struct service *service = service_open_by_name(false);
    struct pyr_client_stats stat;
    service_produce(service, true, 0);

    service_await_log(service, "still waiting; is name resolution slow?");
    pyr_client_stat(service->client, &stat);
    CHECK_INT(stat.connections_failed, 0);
    resolver_release();

    service_await_open(service);
    service_close(service);
}

/* The lookup hangs from before the producer opens until after the client is closed. */
TEST(event_loop, hung_resolver_delays_no_other_node)
{
    slow_resolver_set("localhost", FOREVER_MS);
    struct service *service = service_open_by_name(true);

    service_produce(service, false, 0);
    CHECK_INT(service_start(service), PYR_OK);
    CHECK_INT(pyr_producer_flush(service->producer, -1, nullptr), PYR_OK);
    while (slow_resolver_waiting() == 0) {
        (void)usleep(1000);
    }
    service_close(service);

    resolver_release();
}
