/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/api_fixture.h"

#include <stdio.h>

#include "lib/case.h"

static void failed(void *)
{
    (void)fputs("a node has failed\n", stderr);
    abort();
}

void fixture_open(struct fixture *fixture, int64_t nodes)
{
    static const char *const assignments[] = {"storage.wal.file_bytes=1MiB",
                                              "storage.wal.files_max=2", "log.file=/dev/null"};
    const struct dev_cluster_options options = {.dir = case_dir(),
                                                .nodes = nodes,
                                                .assignments = assignments,
                                                .assignment_count = 3,
                                                .failed = failed};
    struct pyr_topic_options topic = {0};
    struct pyr_error error = {0};
    *fixture = (struct fixture){.begin = PYR_READ_FIRST};
    CHECK_INT(dev_cluster_start(&options, &fixture->dev_cluster, &error), PYR_OK);
    CHECK_INT(pyr_client_open(dev_cluster_client_address(fixture->dev_cluster, 0), nullptr,
                              &fixture->client, &error),
              PYR_OK);
    topic.partitions = PARTITIONS;
    CHECK_INT(pyr_topic_create(fixture->client, "orders", &topic, &error), PYR_OK);
    CHECK_INT(pyr_producer_open(fixture->client, "orders", nullptr, &fixture->producer, &error),
              PYR_OK);
}

void fixture_close(struct fixture *fixture)
{
    CHECK_INT(pyr_producer_close(fixture->producer, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(fixture->client, nullptr), PYR_OK);
    CHECK(dev_cluster_stop(fixture->dev_cluster));
}

void check_leader(struct fixture *fixture, const char *topic, uint32_t partition)
{
    struct pyr_replicas *replicas = nullptr;
    CHECK_INT(pyr_replicas_read(fixture->client, topic, partition, &replicas, nullptr), PYR_OK);
    CHECK(replicas->leader > 0);
    pyr_replicas_free(replicas);
}

void append(struct fixture *fixture)
{
    for (int count = 0; count < RECORDS; count++, fixture->appended++) {
        const struct pyr_record record = {.value = &fixture->appended,
                                          .value_bytes = sizeof fixture->appended};
        CHECK_INT(pyr_producer_start(fixture->producer, count % PARTITIONS, &record, nullptr,
                                     nullptr, nullptr),
                  PYR_OK);
    }
    CHECK_INT(pyr_producer_flush(fixture->producer, -1, nullptr), PYR_OK);
}

static void assigned(void *ctx, const struct pyr_progress *partitions, size_t count)
{
    struct reader *reader = ctx;

    reader->partitions = 0;
    for (size_t index = 0; index < count; index++) {
        CHECK_TEXT(partitions[index].topic, "orders");
        CHECK(partitions[index].partition < 2 * PARTITIONS);
        CHECK(partitions[index].committed >= -1);
        reader->partitions |= 1U << partitions[index].partition;
    }
    reader->assigned = (int)count;
}

static void revoked(void *ctx, const struct pyr_progress *partitions, size_t count, bool is_lost)
{
    struct reader *reader = ctx;
    CHECK_INT(pyr_consumer_leave(reader->consumer, 0, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_consumer_close(reader->consumer, nullptr), PYR_ERR_INVALID);

    CHECK(!is_lost);
    for (size_t index = 0; index < count; index++) {
        CHECK_TEXT(partitions[index].topic, "orders");
        reader->partitions ^= 1U << partitions[index].partition;
    }
    CHECK_INT(reader->partitions, 0);
    reader->assigned = 0;
    reader->revocations++;
}

void reader_open(struct reader *reader, struct fixture *fixture)
{
    static const char *const topics[] = {"orders"};
    struct pyr_group_options options = {0};
    struct pyr_error error = {0};
    options.topics = topics;
    options.topic_count = 1;
    options.session_ms = SESSION_MS;
    options.poll_ms_max = SESSION_MS;
    options.on_assigned = assigned;
    options.on_revoked = revoked;
    options.ctx = reader;
    options.starts_at_end = fixture->begin == PYR_READ_END;
    options.commit_ms = fixture->is_manual ? PYR_OFF : 0;
    *reader = (struct reader){0};
    CHECK_INT(pyr_consumer_open(fixture->client, nullptr, &reader->consumer, &error), PYR_OK);
    CHECK_INT(pyr_consumer_join(reader->consumer, "billing", &options, &error), PYR_OK);
}

void reader_poll(struct reader *reader, struct fixture *fixture)
{
    struct pyr_batch batch;
    struct pyr_error error;
    enum pyr_err err = pyr_consumer_poll(reader->consumer, POLL_MS, &batch, &error);
    if (err != PYR_OK) {
        CHECK_INT(err, PYR_ERR_TIMEOUT);
        return;
    }
    for (size_t index = 0; index < batch.record_count; index++) {
        int number = 0;
        memcpy(&number, batch.records[index].value, sizeof number);
        fixture->seen[number]++;
    }
}

void commit_in_background(struct reader *reader)
{
    enum pyr_err err = pyr_consumer_commit(reader->consumer, 0, nullptr);
    CHECK(err == PYR_OK || err == PYR_ERR_TIMEOUT);
}

bool is_read(const struct fixture *fixture)
{
    bool is_read = true;
    for (int number = 0; number < fixture->appended; number++) {
        is_read &= fixture->seen[number] > 0;
    }
    return is_read;
}
