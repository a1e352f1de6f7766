/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the metadata image (metadata/image.c): replay, change tracking and error handling.
 */
#include <stdio.h>

#include "base/endian.h"
#include "io/testing.h"
#include "lib/case.h"
#include "metadata_case.h"

/* META-1: a node that applies the whole log in one call reaches the same state as the
 * controller. */
TEST(cluster_meta, is_the_same_for_all_who_fold_the_log)
{
    struct town *town = town_create(1, 5, 2);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 20, 1, &topic), PYR_OK);
    CHECK_INT(town_create_topic(town, "others", 5, 2, &topic), PYR_OK);
    struct cluster_meta *late = NULL;
    CHECK_INT(cluster_meta_create(town->io, 99, &late, NULL), PYR_OK);

    CHECK_INT(cluster_meta_fold(late, (struct bytes){town->log, town->log_bytes}, NULL), PYR_OK);

    CHECK_INT(cluster_meta_end(late), cluster_meta_end(town->meta));
    CHECK_INT(cluster_meta_time_ms(late), cluster_meta_time_ms(town->meta));
    CHECK_INT(cluster_meta_counts(late).partitions, 25);
    CHECK_INT(cluster_meta_check(late, NULL), PYR_OK); /* META-2 */
    for (int32_t id = 1; id <= 5; id++) {
        struct cluster_partition mine = {0};
        struct cluster_partition theirs = {0};
        uint32_t count = 0;
        while (cluster_meta_held_next(late, (struct node_id){id}, &mine)) {
            CHECK(cluster_meta_held_next(town->meta, (struct node_id){id}, &theirs));
            CHECK(log_id_equal(&mine.log, &theirs.log));
            count++;
        }
        CHECK_INT(count, cluster_meta_load(town->meta, (struct node_id){id}).replicas);
    }
    cluster_meta_destroy(late);
    town_destroy(town);
}

/* Nodes start and stop replicas based on these changes, so none may be missing. */
TEST(cluster_meta, tells_what_changed)
{
    struct town *town = town_create(1, 3, 0);
    uint64_t seen = cluster_meta_changes_end(town->meta);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 2, 1, &topic), PYR_OK);

    CHECK_INT(cluster_meta_changes_end(town->meta), seen + 3);
    struct cluster_change change = cluster_meta_change(town->meta, seen);
    CHECK_INT(change.kind, CLUSTER_KIND_TOPIC);
    CHECK(topic_id_equal(&change.topic, &topic.id));
    change = cluster_meta_change(town->meta, seen + 2);
    CHECK_INT(change.kind, CLUSTER_KIND_PARTITION);
    CHECK_INT(change.partition, 1);
    CHECK_INT(cluster_meta_changes_first(town->meta), 0);
    town_destroy(town);
}

/* Skipping a malformed record would leave the image inconsistent with the log. */
TEST(cluster_meta, takes_nothing_more_after_a_bad_record)
{
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = 1};
    struct io *io = NULL;
    CHECK_INT(io_create(&options, &io, NULL), PYR_OK);
    struct cluster_meta *meta = NULL;
    CHECK_INT(cluster_meta_create(io, 1, &meta, NULL), PYR_OK);
    static const uint8_t key[] = {CLUSTER_KIND_NODE, 0, 1};
    static const uint8_t value[] = {1, 2, 3};
    struct pyr_error error = {0};

    enum pyr_err bad = cluster_meta_apply(meta, (struct bytes){key, sizeof key},
                                          (struct bytes){value, sizeof value}, 5, 1, &error);
    enum pyr_err next =
        cluster_meta_apply(meta, (struct bytes){key, sizeof key}, (struct bytes){0}, 6, 1, NULL);

    CHECK_INT(bad, PYR_ERR_CORRUPT);
    CHECK_TEXT(error.message,
               "metadata at offset 5: malformed metadata record of kind 2 (3 bytes)");
    CHECK_INT(next, PYR_ERR_FAILED);
    CHECK_INT(cluster_meta_end(meta), 0);
    cluster_meta_destroy(meta);
    io_destroy(io);
}

/* Stored request results are limited in number. The excess needs tombstones, or compaction would
 * keep it forever. */
TEST(cluster_meta, forgets_old_requests)
{
    struct town *town = town_create(1, 1, 0);
    struct cluster_topic topic;
    char name[16];
    for (uint32_t number = 1; number <= CLUSTER_REQUESTS_MAX + 10; number++) {
        (void)snprintf(name, sizeof name, "t%u", (unsigned)number);
        town->now_ms++;
        CHECK_INT(town_create_topic(town, name, 1, number, &topic), PYR_OK);
    }
    struct cluster_request request;
    struct request_id tenth = town_request(10);
    struct request_id eleventh = town_request(11);
    CHECK_INT(cluster_meta_counts(town->meta).requests, CLUSTER_REQUESTS_MAX);
    CHECK(!cluster_meta_request(town->meta, &tenth, &request));
    CHECK(cluster_meta_request(town->meta, &eleventh, &request));
    town_destroy(town);
}

/* TOP-2: a retry is recognized even if the controller's clock has jumped in the meantime. */
TEST(cluster_meta, knows_requests_whatever_the_clock_says)
{
    struct town *town = town_create(1, 1, 0);
    struct cluster_topic topic;
    struct cluster_topic again;
    CHECK_INT(town_create_topic(town, "orders", 1, 1, &topic), PYR_OK);

    town->now_ms += INT64_C(315360000000); /* Ten years. */
    CHECK_INT(town_create_topic(town, "bills", 1, 2, &again), PYR_OK);

    CHECK_INT(town_create_topic(town, "orders", 1, 1, &again), PYR_OK);
    CHECK(topic_id_equal(&again.id, &topic.id));
    town_destroy(town);
}

/* Replaying a compacted log from its new start produces the same image. */
TEST(cluster_meta, begins_anew_where_the_log_begins)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_meta *late = NULL;
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 2, 1, &topic), PYR_OK);
    CHECK_INT(cluster_meta_create(town->io, 99, &late, NULL), PYR_OK);
    CHECK_INT(cluster_meta_fold(late, (struct bytes){town->log, town->log_bytes}, NULL), PYR_OK);
    uint64_t seen = cluster_meta_changes_end(late);
    size_t start = town->log_bytes;
    int64_t offset = town->log_end;
    uint64_t changes = cluster_meta_changes_end(town->meta);
    town_carry(town);
    struct bytes carried = {town->log + start, town->log_bytes - start};

    cluster_meta_restart(late, offset);
    CHECK_INT(cluster_meta_fold(late, carried, NULL), PYR_OK);

    CHECK(seen < cluster_meta_changes_first(late)); /* Readers are forced to do a full scan. */
    /* An up-to-date image sees no changes. */
    CHECK_INT(cluster_meta_changes_end(town->meta), changes);
    CHECK_INT(cluster_meta_end(late), cluster_meta_end(town->meta));
    CHECK_INT(cluster_meta_counts(late).partitions, 2);
    CHECK_INT(cluster_meta_counts(late).nodes, 3);
    CHECK_INT(cluster_meta_counts(late).requests, 1);
    CHECK_INT(cluster_meta_load(late, (struct node_id){1}).replicas, 2);
    CHECK_INT(cluster_meta_check(late, NULL), PYR_OK);
    cluster_meta_destroy(late);
    town_destroy(town);
}

/* After any failed allocation, the image reports the error, rejects further records, and leaks
 * nothing. */
TEST(cluster_meta, fails_whole_when_memory_runs_out)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 2, 1, &topic), PYR_OK);
    struct bytes log = {town->log, town->log_bytes};
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    uint64_t nth = 1;
    for (; err != PYR_OK; nth++) {
        struct cluster_meta *meta = NULL;
        io_testing_fail_allocation(town->io, nth);
        err = cluster_meta_create(town->io, 1, &meta, NULL);
        if (err == PYR_OK) {
            err = cluster_meta_fold(meta, log, NULL);
            io_testing_fail_allocation(town->io, 0);
            CHECK_INT(cluster_meta_fold(meta, log, NULL), err == PYR_OK ? PYR_OK : PYR_ERR_FAILED);
        }
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
        cluster_meta_destroy(meta);
    }
    CHECK(nth > 10);
    town_destroy(town);
}
