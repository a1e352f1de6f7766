/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Uses every struct that can grow, and checks that the library writes nothing beyond any of them.
 * test_growth.py runs it with two libraries.
 *
 *     old_program DIRECTORY ADDRESS
 *
 * For each struct that the library fills, it prints whether the reserved space is in use.
 */
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define POISON      0xa5
#define GUARD_BYTES 64

/* Declare @name as a struct @type that is followed by guard bytes. Poison both. */
#define GUARDED(type, name)               \
    struct guarded_##name {               \
        struct type value;                \
        unsigned char guard[GUARD_BYTES]; \
    };                                    \
    struct guarded_##name name;           \
    memset(&(name), POISON, sizeof(name))
#define REPORT(name)     report(#name, (name).value.reserved, (name).guard)
#define CHECK(condition) check(condition, #condition)

static void check(bool holds, const char *condition)
{
    if (!holds) {
        printf("failed: %s\n", condition);
        abort();
    }
}

static void report(const char *name, const uint64_t *reserved, const unsigned char *guard)
{
    for (size_t index = 0; index < GUARD_BYTES; index++) {
        check(guard[index] == POISON, name);
    }
    printf("%s: %s\n", name, reserved[0] == 0 ? "unused" : "used");
}

static void use_log(struct pyr_store *store)
{
    const struct pyr_record record = {.value = "hello", .value_bytes = 5};
    const struct pyr_repair_options repair_options = {.accept_loss = true};
    struct pyr_log *log = NULL;
    const struct pyr_log_options log_options = {.segment_bytes = 1 << 20};
    GUARDED(pyr_log_stats, log_stats);
    GUARDED(pyr_repair, repair);

    CHECK(pyr_store_open_log(store, "events", 0, &log_options, &log, NULL) == PYR_OK);
    CHECK(pyr_log_append(log, &record, NULL, NULL) == PYR_OK);
    pyr_log_stat(log, &log_stats.value);
    CHECK(log_stats.value.offset_end == 1);
    REPORT(log_stats);
    CHECK(pyr_log_repair(log, &repair_options, &repair.value, NULL) == PYR_OK);
    CHECK(repair.value.records_lost == 0);
    REPORT(repair);
    CHECK(pyr_log_close(log, NULL) == PYR_OK);
}

static void use_table(struct pyr_store *store)
{
    const struct pyr_kv_range range = {.is_backward = true};
    const struct pyr_kv_read_options read_options = {.label = "old"};
    struct pyr_kv *kv = NULL;
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    const struct pyr_kv_options kv_options = {.is_ordered = true};
    const struct pyr_kv_change change = {.key = "b", .key_bytes = 1};
    GUARDED(pyr_kv_info, kv_info);
    GUARDED(pyr_kv_stats, kv_stats);

    CHECK(pyr_kv_open(store, "users", &kv_options, &kv, NULL) == PYR_OK);
    CHECK(pyr_kv_put(kv, "a", 1, "1", 1, NULL) == PYR_OK);
    CHECK(pyr_kv_write(kv, &change, 1, NULL, NULL) == PYR_OK);
    CHECK(pyr_kv_reader_open(kv, &reader, NULL) == PYR_OK);
    pyr_kv_reader_set_options(reader, &read_options);
    CHECK(pyr_kv_scan(reader, &range, NULL) == PYR_OK);
    CHECK(pyr_kv_next(reader, &entry) && memcmp(entry.key, "b", 1) == 0);
    pyr_kv_reader_close(reader);
    pyr_kv_describe(kv, &kv_info.value);
    CHECK(kv_info.value.is_ordered);
    REPORT(kv_info);
    CHECK(pyr_kv_stat(kv, 0, &kv_stats.value, NULL) == PYR_OK);
    CHECK(kv_stats.value.keys == 2);
    REPORT(kv_stats);
    CHECK(pyr_kv_close(kv, NULL) == PYR_OK);
}

static void use_store(const char *path)
{
    struct pyr_store *store = NULL;
    const struct pyr_store_options store_options = {.shards = 2};
    GUARDED(pyr_recovery, recovery);
    GUARDED(pyr_store_stats, store_stats);

    struct pyr_store_options unknown = store_options;
    unknown.reserved[1] = 1;
    CHECK(pyr_store_open(path, &unknown, &store, NULL) == PYR_ERR_INVALID);
    CHECK(pyr_store_open(path, &store_options, &store, NULL) == PYR_OK);
    pyr_store_recovery(store, &recovery.value);
    REPORT(recovery);
    use_log(store);
    use_table(store);
    pyr_store_stat(store, &store_stats.value);
    CHECK(store_stats.value.shards == 2);
    REPORT(store_stats);
    CHECK(pyr_store_close(store, NULL) == PYR_OK);
}

static void use_producer(struct pyr_client *client)
{
    const struct pyr_record record = {.value = "hello", .value_bytes = 5};
    const struct pyr_append append = {.records = &record, .record_count = 1};
    const struct pyr_config config = {.name = "retention.ms", .value = "3600000"};
    const struct pyr_topic_options topic_options = {.configs = &config, .config_count = 1};
    struct pyr_producer *producer = NULL;
    const struct pyr_producer_options producer_options = {.linger_ms = PYR_OFF};
    GUARDED(pyr_receipt, receipt);
    GUARDED(pyr_producer_stats, producer_stats);

    CHECK(pyr_topic_create(client, "orders", &topic_options, NULL) == PYR_ERR_EXISTS);
    CHECK(pyr_producer_open(client, "orders", &producer_options, &producer, NULL) == PYR_OK);
    CHECK(pyr_producer_append_batch(producer, 0, &append, &receipt.value, NULL) == PYR_OK);
    REPORT(receipt);
    pyr_producer_stat(producer, &producer_stats.value);
    CHECK(producer_stats.value.records_started == 1);
    REPORT(producer_stats);
    CHECK(pyr_producer_close(producer, NULL) == PYR_OK);
}

static void use_consumer(struct pyr_client *client)
{
    const char *const topics[] = {"orders"};
    struct pyr_consumer *consumer = NULL;
    const struct pyr_consumer_options consumer_options = {.records_max = 1};
    const struct pyr_group_options group_options = {.topics = topics,
                                                    .topic_count = 1,
                                                    .commit_ms = PYR_OFF};
    GUARDED(pyr_batch, batch);
    GUARDED(pyr_progress, progress);
    GUARDED(pyr_consumer_stats, consumer_stats);

    CHECK(pyr_consumer_open(client, &consumer_options, &consumer, NULL) == PYR_OK);
    CHECK(pyr_consumer_join(consumer, "billing", &group_options, NULL) == PYR_OK);
    do {
        CHECK(pyr_consumer_poll(consumer, -1, &batch.value, NULL) == PYR_OK);
    } while (batch.value.record_count == 0);
    CHECK(memcmp(batch.value.records[0].value, "hello", 5) == 0);
    REPORT(batch);
    CHECK(pyr_consumer_progress(consumer, &progress.value, 1) == 1 && progress.value.position > 0);
    REPORT(progress);
    pyr_consumer_stat(consumer, &consumer_stats.value);
    CHECK(consumer_stats.value.records > 0);
    REPORT(consumer_stats);
    CHECK(pyr_consumer_close(consumer, NULL) == PYR_OK);
}

int main(int argc, char **argv)
{
    struct pyr_client *client = NULL;
    const struct pyr_client_options client_options = {.name = "old"};
    GUARDED(pyr_client_stats, client_stats);

    CHECK(setvbuf(stdout, NULL, _IOLBF, 0) == 0);
    CHECK(argc == 3);
    use_store(argv[1]);
    CHECK(pyr_client_open(argv[2], &client_options, &client, NULL) == PYR_OK);
    use_producer(client);
    use_consumer(client);
    pyr_client_stat(client, &client_stats.value);
    CHECK(client_stats.value.requests_sent > 0);
    REPORT(client_stats);
    CHECK(pyr_client_close(client, NULL) == PYR_OK);
    return 0;
}
