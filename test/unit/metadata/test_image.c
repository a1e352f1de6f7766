/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the metadata image (metadata/image.c): replay, change tracking and error handling.
 */
#include <stdio.h>

#include "base/endian.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "metadata_case.h"

/* META-1: a node that applies the whole log in one call reaches the same state as the
 * controller. */
TEST(metadata_image, is_identical_on_every_node)
{
    struct fixture *fixture = fixture_create(1, 5, 2);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 20, 1, &topic), PYR_OK);
    CHECK_INT(fixture_create_topic(fixture, "others", 5, 2, &topic), PYR_OK);
    struct metadata_image *late = nullptr;
    CHECK_INT(metadata_image_create(fixture->io, (struct node_id){1}, 99, &late, nullptr), PYR_OK);

    CHECK_INT(metadata_image_apply_batches(late, (struct bytes){fixture->log, fixture->log_bytes},
                                           nullptr),
              PYR_OK);

    CHECK_INT(metadata_image_end(late), metadata_image_end(fixture->meta));
    CHECK_INT(metadata_image_time_ms(late), metadata_image_time_ms(fixture->meta));
    CHECK_INT(metadata_image_counts(late).partitions, 25);
    CHECK_INT(metadata_image_check(late, nullptr), PYR_OK); /* META-2 */
    for (int32_t id = 1; id <= 5; id++) {
        struct cluster_partition mine = {0};
        struct cluster_partition theirs = {0};
        uint32_t count = 0;
        while (metadata_image_next_hosted(late, (struct node_id){id}, &mine)) {
            CHECK(metadata_image_next_hosted(fixture->meta, (struct node_id){id}, &theirs));
            CHECK(log_id_equal(&mine.log, &theirs.log));
            count++;
        }
        CHECK_INT(count, metadata_image_node_load(fixture->meta, (struct node_id){id}).replicas);
    }
    metadata_image_destroy(late);
    fixture_destroy(fixture);
}

/* Nodes start and stop replicas based on these changes, so none may be missing. */
TEST(metadata_image, reports_changes)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    uint64_t seen = metadata_image_changes_end(fixture->meta);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 2, 1, &topic), PYR_OK);

    CHECK_INT(metadata_image_changes_end(fixture->meta), seen + 3);
    struct cluster_change change = metadata_image_change(fixture->meta, seen);
    CHECK_INT(change.kind, METADATA_RECORD_TOPIC);
    CHECK(topic_id_equal(&change.topic, &topic.id));
    change = metadata_image_change(fixture->meta, seen + 2);
    CHECK_INT(change.kind, METADATA_RECORD_PARTITION);
    CHECK_INT(change.partition, 1);
    CHECK_INT(metadata_image_changes_first(fixture->meta), 0);
    fixture_destroy(fixture);
}

/* Skipping a malformed record would leave the image inconsistent with the log. */
TEST(metadata_image, fails_permanently_after_a_bad_record)
{
    struct io *io = case_io();
    struct metadata_image *meta = nullptr;
    CHECK_INT(metadata_image_create(io, (struct node_id){1}, 1, &meta, nullptr), PYR_OK);
    static const uint8_t key[] = {METADATA_RECORD_NODE, 0, 1};
    static const uint8_t value[] = {1, 2, 3};
    struct pyr_error error = {0};

    enum pyr_err bad = metadata_image_apply(meta, (struct bytes){key, sizeof key},
                                            (struct bytes){value, sizeof value}, 5, 1, &error);
    enum pyr_err next = metadata_image_apply(meta, (struct bytes){key, sizeof key},
                                             (struct bytes){0}, 6, 1, nullptr);

    CHECK_INT(bad, PYR_ERR_CORRUPT);
    CHECK_TEXT(error.message,
               "metadata at offset 5: malformed metadata record of kind 2 (3 bytes)");
    CHECK_INT(next, PYR_ERR_FAILED);
    CHECK_INT(metadata_image_end(meta), 0);
    metadata_image_destroy(meta);
    io_destroy(io);
}

/* Stored request results are limited in number. The excess needs tombstones, or compaction would
 * keep it forever. */
TEST(metadata_image, expires_old_requests)
{
    struct fixture *fixture = fixture_create(1, 1, 0);
    struct cluster_topic topic;
    char name[16];
    for (uint32_t number = 1; number <= CLUSTER_REQUESTS_MAX + 10; number++) {
        (void)snprintf(name, sizeof name, "t%u", (unsigned)number);
        fixture->now_ms++;
        CHECK_INT(fixture_create_topic(fixture, name, 1, number, &topic), PYR_OK);
    }
    struct cluster_request request;
    struct request_id tenth = fixture_request_id(10);
    struct request_id eleventh = fixture_request_id(11);
    CHECK_INT(metadata_image_counts(fixture->meta).requests, CLUSTER_REQUESTS_MAX);
    CHECK(!metadata_image_request(fixture->meta, &tenth, &request));
    CHECK(metadata_image_request(fixture->meta, &eleventh, &request));
    fixture_destroy(fixture);
}

/* TOP-2: a retry is recognized even if the controller's clock has jumped in the meantime. */
TEST(metadata_image, recognizes_retries_after_a_clock_jump)
{
    struct fixture *fixture = fixture_create(1, 1, 0);
    struct cluster_topic topic;
    struct cluster_topic again;
    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 1, &topic), PYR_OK);

    fixture->now_ms += INT64_C(315360000000); /* Ten years. */
    CHECK_INT(fixture_create_topic(fixture, "bills", 1, 2, &again), PYR_OK);

    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 1, &again), PYR_OK);
    CHECK(topic_id_equal(&again.id, &topic.id));
    fixture_destroy(fixture);
}

/* Replaying a compacted log from its new start produces the same image. */
TEST(metadata_image, is_rebuilt_from_a_compacted_log)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct metadata_image *late = nullptr;
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 2, 1, &topic), PYR_OK);
    CHECK_INT(metadata_image_create(fixture->io, (struct node_id){1}, 99, &late, nullptr), PYR_OK);
    CHECK_INT(metadata_image_apply_batches(late, (struct bytes){fixture->log, fixture->log_bytes},
                                           nullptr),
              PYR_OK);
    uint64_t seen = metadata_image_changes_end(late);
    size_t start = fixture->log_bytes;
    int64_t offset = fixture->log_end;
    uint64_t changes = metadata_image_changes_end(fixture->meta);
    fixture_compact(fixture);
    struct bytes compacted = {fixture->log + start, fixture->log_bytes - start};

    metadata_image_reset(late, offset);
    CHECK_INT(metadata_image_apply_batches(late, compacted, nullptr), PYR_OK);

    CHECK(seen < metadata_image_changes_first(late)); /* Readers are forced to do a full scan. */
    /* An up-to-date image sees only that the topic has a new version. */
    CHECK_INT(metadata_image_changes_end(fixture->meta), changes + 1);
    CHECK_INT(metadata_image_change(fixture->meta, changes).kind, METADATA_RECORD_TOPIC);
    CHECK_INT(metadata_image_end(late), metadata_image_end(fixture->meta));
    CHECK_INT(metadata_image_counts(late).partitions, 2);
    CHECK_INT(metadata_image_counts(late).nodes, 3);
    CHECK_INT(metadata_image_counts(late).requests, 1);
    CHECK_INT(metadata_image_node_load(late, (struct node_id){1}).replicas, 2);
    CHECK_INT(metadata_image_check(late, nullptr), PYR_OK);
    metadata_image_destroy(late);
    fixture_destroy(fixture);
}

/* After any failed allocation, the image reports the error, rejects further records, and leaks
 * nothing. */
TEST(metadata_image, fails_cleanly_when_out_of_memory)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 2, 1, &topic), PYR_OK);
    struct bytes log = {fixture->log, fixture->log_bytes};
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    uint64_t nth = 1;
    for (; err != PYR_OK; nth++) {
        struct metadata_image *meta = nullptr;
        io_testing_fail_allocation(fixture->io, nth);
        err = metadata_image_create(fixture->io, (struct node_id){1}, 1, &meta, nullptr);
        if (err == PYR_OK) {
            err = metadata_image_apply_batches(meta, log, nullptr);
            io_testing_fail_allocation(fixture->io, 0);
            CHECK_INT(metadata_image_apply_batches(meta, log, nullptr),
                      err == PYR_OK ? PYR_OK : PYR_ERR_FAILED);
        }
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        metadata_image_destroy(meta);
    }
    CHECK(nth > 10);
    fixture_destroy(fixture);
}
