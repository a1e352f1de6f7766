/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Drives a polled table by its descriptor alone, so that a lost wakeup fails the test.
 *
 * Covers embed/kv_polled.c.
 */
#include <poll.h>
#include <stdio.h>

#include "pyralog.h"

#include "base/bytes.h"
#include "lib/case.h"
#include "server/dev_cluster.h"

/* More partitions than a reader asks at a time, and more writes than can be in progress. */
enum { PARTITIONS = 17, KEYS = 100, KEY_BYTES = 8, WAIT_MS = 60000 };

/* The results that the callbacks of writes have received. */
struct results {
    int count;
    int failures;
    enum pyr_err last;
};

static void on_written(void *ctx, const struct pyr_receipt *, const struct pyr_error *error)
{
    struct results *results = ctx;

    results->count++;
    results->failures += error->code != PYR_OK;
    results->last = error->code;
}

/* Run one iteration of an event loop. */
static void turn(struct pyr_kv *kv)
{
    struct pollfd descriptor = {.events = POLLIN};

    CHECK_INT(pyr_kv_descriptor(kv, &descriptor.fd, nullptr), PYR_OK);
    CHECK_INT(poll(&descriptor, 1, WAIT_MS), 1);
    CHECK_INT(pyr_kv_poll(kv, 0, nullptr), PYR_OK);
}

/* Return whether a call that has returned @err must be repeated, and then wait until it can be. */
static bool must_repeat(struct pyr_kv *kv, enum pyr_err err, enum pyr_err expected)
{
    if (err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY) {
        turn(kv);
        return true;
    }
    CHECK_INT(err, expected);
    return false;
}

#define EXPECT(kv, call, expected) \
    do {                           \
    } while (must_repeat(kv, call, expected))

static void await_results(struct pyr_kv *kv, const struct results *results, int count)
{
    while (results->count < count) {
        turn(kv);
    }
}

static void put(struct pyr_kv *kv, const char *key, struct results *results)
{
    const struct pyr_kv_change change = {.key = key,
                                         .key_bytes = strlen(key),
                                         .value = key,
                                         .value_bytes = strlen(key)};

    EXPECT(kv, pyr_kv_write_start(kv, &change, 1, on_written, results, nullptr), PYR_OK);
}

static void check_writes(struct pyr_kv *kv)
{
    struct results results = {0};
    char key[KEY_BYTES];

    for (int number = 0; number < KEYS; number++) {
        (void)snprintf(key, sizeof key, "%03d", number);
        put(kv, key, &results);
    }
    await_results(kv, &results, KEYS);
    CHECK_INT(results.failures, 0);
    CHECK_INT(pyr_kv_put(kv, "a", 1, "", 0, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_delete_range(kv, nullptr, nullptr, nullptr), PYR_ERR_INVALID);
}

static void check_lookups(struct pyr_kv *kv, struct pyr_kv_reader *reader)
{
    char texts[KEYS][KEY_BYTES];
    struct pyr_kv_key keys[KEYS];
    struct pyr_kv_entry entries[KEYS];

    /* A lookup of another key gives up the first one, and does not get its result. */
    enum pyr_err err = pyr_kv_get(reader, "001", 3, entries, nullptr);
    CHECK(err == PYR_OK || err == PYR_ERR_TIMEOUT);
    EXPECT(kv, pyr_kv_get(reader, "none", 4, entries, nullptr), PYR_ERR_NOT_FOUND);

    for (int number = 0; number < KEYS; number++) {
        (void)snprintf(texts[number], sizeof texts[number], "%03d", number);
        keys[number] = (struct pyr_kv_key){texts[number], 3};
    }
    EXPECT(kv, pyr_kv_get_many(reader, keys, KEYS, entries, nullptr), PYR_OK);
    for (int number = 0; number < KEYS; number++) {
        CHECK(entries[number].value && memcmp(entries[number].value, texts[number], 3) == 0);
    }
}

static void check_scan(struct pyr_kv *kv, struct pyr_kv_reader *reader)
{
    struct pyr_kv_entry entry;
    char key[KEY_BYTES];
    int count = 0;

    CHECK_INT(pyr_kv_scan(reader, nullptr, nullptr), PYR_OK);
    do {
        while (pyr_kv_next(reader, &entry)) {
            (void)snprintf(key, sizeof key, "%03d", count++);
            CHECK(bytes_equal((struct bytes){entry.key, entry.key_bytes}, bytes_of_text(key)));
        }
    } while (must_repeat(kv, pyr_kv_scan_error(reader, nullptr), PYR_OK));
    CHECK_INT(count, KEYS);
}

/* Begin a transaction that finds the key "{t}0" missing, counts the keys with that tag, and adds
 * @key. */
static struct pyr_kv_txn *begin_count(struct pyr_kv *kv, const char *key, int expected)
{
    const struct pyr_kv_range range = {.prefix = {"{t}", 3}};
    struct pyr_kv_txn *txn = nullptr;
    int count = 0;

    CHECK_INT(pyr_kv_txn_begin(kv, &txn, nullptr), PYR_OK);
    pyr_kv_txn_scan(txn, &range);
    do {
        while (pyr_kv_txn_next(txn, nullptr)) {
            count++;
        }
    } while (must_repeat(kv, pyr_kv_txn_error(txn, nullptr), PYR_OK));
    CHECK_INT(count, expected);
    do {
        CHECK(!pyr_kv_txn_get(txn, "{t}0", 4, nullptr));
    } while (must_repeat(kv, pyr_kv_txn_error(txn, nullptr), PYR_OK));
    if (key) {
        pyr_kv_txn_put(txn, key, strlen(key), "", 0);
        pyr_kv_txn_delete(txn, "{t}0", 4);
        pyr_kv_txn_event(txn, "added", 5);
    }
    return txn;
}

static enum pyr_err commit(struct pyr_kv *kv, struct pyr_kv_txn *txn)
{
    struct results results = {0};

    CHECK_INT(pyr_kv_txn_commit_start(txn, on_written, &results, nullptr), PYR_OK);
    CHECK_INT(results.count, 0);
    await_results(kv, &results, 1);
    return results.last;
}

static void check_transactions(struct pyr_kv *kv)
{
    struct results results = {0};
    put(kv, "{t}1", &results);
    await_results(kv, &results, 1);

    struct pyr_kv_txn *first = begin_count(kv, "{t}2", 1);
    struct pyr_kv_txn *second = begin_count(kv, "{t}3", 1);
    CHECK_INT(commit(kv, first), PYR_OK);
    CHECK_INT(commit(kv, second), PYR_ERR_CONDITION);
    CHECK_INT(commit(kv, begin_count(kv, nullptr, 2)), PYR_OK);
}

static void check_abandoned_reads(struct pyr_kv *kv, struct pyr_kv_reader *reader)
{
    struct results results = {0};
    struct pyr_kv_txn *txn = nullptr;

    /* The first get is never repeated, so the second one is new, and must see the write. */
    enum pyr_err err = pyr_kv_get(reader, "late", 4, nullptr, nullptr);
    if (err == PYR_ERR_TIMEOUT) {
        turn(kv);
    }
    put(kv, "late", &results);
    await_results(kv, &results, 1);
    EXPECT(kv, pyr_kv_get(reader, "late", 4, nullptr, nullptr), PYR_OK);

    /* A transaction must not take an unfinished read for a missing key. */
    do {
        pyr_kv_txn_abort(txn);
        CHECK_INT(pyr_kv_txn_begin(kv, &txn, nullptr), PYR_OK);
    } while (pyr_kv_txn_get(txn, "{t}1", 4, nullptr));
    CHECK(!pyr_kv_txn_get(txn, "{t}0", 4, nullptr));
    CHECK_INT(pyr_kv_txn_error(txn, nullptr), PYR_ERR_INVALID);
    pyr_kv_txn_abort(txn);
}

static void on_written_misuse(void *ctx, const struct pyr_receipt *, const struct pyr_error *)
{
    struct pyr_kv **kv = ctx;

    CHECK_INT(pyr_kv_poll(*kv, 0, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_close(*kv, nullptr), PYR_ERR_INVALID);
    *kv = nullptr;
}

/* A commit frees its transaction, so it must start even when other writes are refused. */
static void check_commit_among_many_writes(struct pyr_kv *kv)
{
    const struct pyr_kv_change change = {.key = "many", .key_bytes = 4};
    struct results results = {0};
    struct pyr_kv *pending = kv;
    struct pyr_kv_txn *txn = nullptr;
    int count = 0;

    while (pyr_kv_write_start(kv, &change, 1, on_written, &results, nullptr) == PYR_OK) {
        count++;
    }
    CHECK_INT(pyr_kv_txn_begin(kv, &txn, nullptr), PYR_OK);
    pyr_kv_txn_delete(txn, "many", 4);
    CHECK_INT(pyr_kv_txn_commit_start(txn, on_written_misuse, &pending, nullptr), PYR_OK);
    while (pending) {
        turn(kv);
    }
    await_results(kv, &results, count);
}

static enum pyr_err watch_turn(struct pyr_kv_watch *watch, struct pyr_record *ret_change)
{
    struct pollfd descriptor = {.events = POLLIN};

    CHECK_INT(pyr_kv_watch_descriptor(watch, &descriptor.fd, nullptr), PYR_OK);
    CHECK_INT(poll(&descriptor, 1, WAIT_MS), 1);
    return pyr_kv_watch_next(watch, 0, ret_change, nullptr);
}

static void check_watch(struct pyr_kv *kv)
{
    struct results results = {0};
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    enum pyr_err err = PYR_ERR_TIMEOUT;

    CHECK_INT(pyr_kv_watch_open(kv, nullptr, PYR_READ_END, &watch, nullptr), PYR_OK);
    while (pyr_kv_watch_position(watch)[PARTITIONS - 1] == PYR_READ_END) {
        CHECK_INT(watch_turn(watch, &change), PYR_ERR_TIMEOUT);
    }
    put(kv, "new", &results);
    await_results(kv, &results, 1);
    while (err == PYR_ERR_TIMEOUT) {
        err = watch_turn(watch, &change);
    }
    CHECK_INT(err, PYR_OK);
    CHECK(bytes_equal((struct bytes){change.key, change.key_bytes}, bytes_of_text("new")));
    pyr_kv_watch_close(watch);
}

static void on_node_failure(void *)
{
    abort();
}

TEST(table_api, polled_table_needs_only_its_descriptor)
{
    static const char *const assignments[] = {"storage.wal.file_bytes=1MiB",
                                              "storage.wal.files_max=2", "log.file=/dev/null"};
    const struct dev_cluster_options nodes = {.dir = case_dir(),
                                              .nodes = 1,
                                              .assignments = assignments,
                                              .assignment_count = COUNT_OF(assignments),
                                              .failed = on_node_failure};
    const struct pyr_topic_options topic = {.partitions = PARTITIONS, .is_table = true};
    const struct pyr_kv_options options = {.is_polled = true};
    struct dev_cluster *cluster = nullptr;
    struct pyr_client *client = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    struct results results = {0};
    struct pyr_error error;
    CHECK_INT(dev_cluster_start(&nodes, &cluster, nullptr), PYR_OK);
    CHECK_INT(pyr_client_open(dev_cluster_client_address(cluster, 0), nullptr, &client, nullptr),
              PYR_OK);

    CHECK_INT(pyr_kv_connect(client, "users", &options, &kv, nullptr), PYR_OK);
    EXPECT(kv, pyr_kv_reader_open(kv, &reader, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(pyr_topic_create(client, "users", &topic, nullptr), PYR_OK);
    EXPECT(kv, pyr_kv_reader_open(kv, &reader, nullptr), PYR_OK);
    check_writes(kv);
    check_lookups(kv, reader);
    check_scan(kv, reader);
    check_transactions(kv);
    check_abandoned_reads(kv, reader);
    check_watch(kv);
    CHECK_INT(pyr_kv_get(reader, nullptr, 9, nullptr, nullptr), PYR_ERR_INVALID);

    CHECK_INT(pyr_client_close(client, &error), PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "cannot close the client: first close its table 'users'");
    pyr_kv_reader_close(reader);
    check_commit_among_many_writes(kv);
    put(kv, "last", &results);
    CHECK_INT(pyr_kv_close(kv, nullptr), PYR_OK);
    CHECK_INT(results.count, 1);
    CHECK_INT(pyr_client_close(client, nullptr), PYR_OK);
    CHECK(dev_cluster_stop(cluster));
}
