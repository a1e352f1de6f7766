/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests embedded tables that are larger than memory (embed/kv_values.c).
 */
#include <pthread.h>
#include <unistd.h>

#include "base/prng.h"
#include "embed/kv.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

enum { LIMIT = 4 << 20, KEYS = 3000, KEY_BYTES = 8, VALUE_BYTES = 4000, GROUPS = 10 };

struct fixture {
    const char *dir;
    const char *field;
    enum pyr_compression compression;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    atomic_bool is_stopping;
    struct pyr_error error;
};

static void open_table(struct fixture *fixture)
{
    const struct pyr_kv_index index = {.name = "by",
                                       .kind = PYR_KV_INDEX_NUMBER,
                                       .field = fixture->field ? fixture->field : "group"};
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.is_larger_than_memory = true;
    options.memory_bytes_max = LIMIT;
    options.segment_bytes = 1 << 20;
    options.compression = fixture->compression;
    options.indexes = &index;
    options.index_count = 1;
    options.replace_options = true;
    fixture->store = embed_open_store(fixture->dir);
    CHECK_OK(pyr_kv_open(fixture->store, "big", &options, &fixture->kv, &fixture->error),
             fixture->error);
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &fixture->reader, &fixture->error), fixture->error);
}

static void close_table(struct fixture *fixture)
{
    pyr_kv_reader_close(fixture->reader);
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

static void key_of(int number, char key[KEY_BYTES + 1])
{
    (void)snprintf(key, KEY_BYTES + 1, "%08u", (unsigned)number % KEYS);
}

/* Each round writes every key once, so a version determines its key and its value. */
static void value_of(int64_t version, char value[VALUE_BYTES])
{
    int bytes = snprintf(value, VALUE_BYTES, "{\"group\":%d,\"version\":%d}",
                         (int)(version / KEYS + version) % GROUPS, (int)version);
    memset(value + bytes, ' ', (size_t)(VALUE_BYTES - bytes));
}

static void write_round(struct fixture *fixture, int round)
{
    char key[KEY_BYTES + 1];
    char value[VALUE_BYTES];
    for (int number = 0; number < KEYS; number++) {
        key_of(number, key);
        value_of(round * KEYS + number, value);
        CHECK_OK(pyr_kv_put(fixture->kv, key, KEY_BYTES, value, VALUE_BYTES, &fixture->error),
                 fixture->error);
    }
}

static bool is_intact(const struct pyr_kv_entry *entry)
{
    char key[KEY_BYTES + 1];
    char value[VALUE_BYTES];
    key_of((int)entry->version, key);
    value_of(entry->version, value);
    return memcmp(entry->key, key, KEY_BYTES) == 0 && entry->value_bytes == VALUE_BYTES &&
           memcmp(entry->value, value, VALUE_BYTES) == 0;
}

/* Look up the keys [@first, @end), which must be from @round. */
static void expect_round(struct fixture *fixture, int first, int end, int round)
{
    for (int number = first; number < end; number++) {
        char key[KEY_BYTES + 1];
        struct pyr_kv_entry entry;
        key_of(number, key);
        CHECK_OK(pyr_kv_get(fixture->reader, key, KEY_BYTES, &entry, &fixture->error),
                 fixture->error);
        CHECK_INT(entry.version, round * KEYS + number);
        CHECK(is_intact(&entry));
    }
    pyr_kv_release(fixture->reader);
}

static int count_scan(struct fixture *fixture, const struct pyr_kv_range *range)
{
    struct pyr_kv_entry entry;
    int count = 0;
    CHECK_OK(pyr_kv_scan(fixture->reader, range, &fixture->error), fixture->error);
    for (; pyr_kv_next(fixture->reader, &entry); count++) {
        CHECK(is_intact(&entry));
    }
    return count;
}

static struct pyr_kv_stats stat_of(struct fixture *fixture)
{
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(fixture->kv, 0, &stat, nullptr), PYR_OK);
    return stat;
}

TEST(kv_values, reads_values_from_the_log)
{
    struct fixture fixture = {.dir = case_dir(), .compression = PYR_COMPRESSION_LZ4};
    const struct pyr_kv_range group = {.index = "by", .first = {"3", 1}, .end = {"4", 1}};
    open_table(&fixture);
    write_round(&fixture, 0);
    write_round(&fixture, 1);
    expect_round(&fixture, KEYS - 1, KEYS, 1); /* This record is still in the open batch. */
    expect_round(&fixture, 0, KEYS, 1);
    CHECK_INT(count_scan(&fixture, nullptr), KEYS);
    CHECK_INT(count_scan(&fixture, &group), KEYS / GROUPS);
    struct pyr_kv_stats stat = stat_of(&fixture);
    CHECK(stat.values_on_disk > KEYS / 2 && stat.values_evicted > 0 && stat.bytes <= LIMIT);
    CHECK(stat.misses > KEYS / 2);

    const struct pyr_kv_key keys[] = {{"00002000", 8}, {"missing", 7}, {"00001000", 8}};
    struct pyr_kv_entry entries[3];
    CHECK_OK(pyr_kv_get_many(fixture.reader, keys, 3, entries, &fixture.error), fixture.error);
    CHECK(is_intact(&entries[0]) && !entries[1].value && is_intact(&entries[2]));
    CHECK_ERR(pyr_kv_add(fixture.kv, "00002500", 8, 1, nullptr, &fixture.error), PYR_ERR_INVALID,
              fixture.error);
    CHECK(strstr(fixture.error.message, "4000 bytes"));
    close_table(&fixture);
}

TEST(kv_values, reopens_with_a_warm_cache)
{
    enum { HOT = 200 };

    struct fixture fixture = {.dir = case_dir()};
    open_table(&fixture);
    write_round(&fixture, 0);
    for (int round = 0; round < 5; round++) {
        expect_round(&fixture, KEYS - HOT, KEYS, 0);
    }
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    close_table(&fixture);

    open_table(&fixture);
    expect_round(&fixture, KEYS - HOT, KEYS, 0);
    CHECK_INT(stat_of(&fixture).snapshot_version, KEYS);
    CHECK_INT(stat_of(&fixture).misses, 0);
    expect_round(&fixture, 0, KEYS, 0);
    close_table(&fixture);

    fixture.field = "version"; /* The snapshot lacks this field, so the log is replayed. */
    open_table(&fixture);
    CHECK_INT(stat_of(&fixture).snapshot_version, 0);
    CHECK_INT(count_scan(&fixture, &(struct pyr_kv_range){.index = "by", .first = {"100", 3}}),
              KEYS - 100);
    close_table(&fixture);
}

/* Wait until compaction has processed the log up to @offset. */
static void await_compaction(struct fixture *fixture, int64_t offset)
{
    struct partition *partition = fixture->kv->log->partition;
    for (int64_t waited_ms = 0, cleaned_to = 0; cleaned_to < offset; waited_ms++) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        store_lock(fixture->store);
        partition->options.compaction.min_cleanable_dirty_ratio = 0.01;
        partition->shard->check_due_ns = 0;
        shard_checkpoint_request(partition->shard);
        shard_kick(partition->shard);
        cleaned_to = partition->cleaned.end;
        store_unlock(fixture->store);
        (void)usleep(1000);
    }
}

TEST(kv_values, keeps_the_values_of_a_pinned_reader)
{
    struct fixture fixture = {.dir = case_dir()};
    open_table(&fixture);
    write_round(&fixture, 0);
    CHECK_INT(pyr_kv_pin(fixture.reader), KEYS);
    write_round(&fixture, 1);
    await_compaction(&fixture, KEYS / 2);
    expect_round(&fixture, 0, KEYS, 0);
    CHECK(fixture.kv->log->partition->cleaned.thinned_to <= KEYS);
    pyr_kv_unpin(fixture.reader);
    close_table(&fixture);
}

/* A reader looks up two keys, and stalls until their values have been compacted away. */
TEST(kv_values, reads_the_newer_value_after_compaction)
{
    struct fixture fixture = {.dir = case_dir()};
    struct pyr_kv_entry entries[2];
    open_table(&fixture);
    write_round(&fixture, 0);
    struct pyr_kv_reader *reader = fixture.reader;
    for (int index = 0; index < 2; index++) {
        struct bytes key = bytes_of_text(index == 0 ? "00001000" : "00001001");
        const struct kv_entry *entry = kv_table_get(reader->table, reader->slot, key);
        CHECK(entry->is_on_disk);
        kv_entry_export(entry, &entries[index]);
    }
    CHECK_OK(pyr_kv_delete(fixture.kv, "00001000", 8, &fixture.error), fixture.error);
    CHECK_OK(pyr_kv_put(fixture.kv, "00001001", 8, "new", 3, &fixture.error), fixture.error);
    static const char filler[VALUE_BYTES];
    for (int count = 0; count < 1000; count++) {
        CHECK_OK(pyr_kv_put(fixture.kv, "filler", 6, filler, VALUE_BYTES, &fixture.error),
                 fixture.error);
    }
    await_compaction(&fixture, KEYS + 2);
    for (int index = 0; index < 2; index++) {
        CHECK_OK(
            kv_load_value(reader, reader->slot, &reader->loaded, &entries[index], &fixture.error),
            fixture.error);
    }
    CHECK(!entries[0].value);
    CHECK_INT(entries[1].version, KEYS + 1);
    CHECK(entries[1].value_bytes == 3 && memcmp(entries[1].value, "new", 3) == 0);
    close_table(&fixture);
}

/* Read random keys until told to stop. Returns NULL on success. */
static void *read_randomly(void *arg)
{
    struct fixture *fixture = arg;
    struct pyr_kv_reader *reader = nullptr;
    struct prng prng = prng_of((uintptr_t)&reader, 0);
    bool is_ok = pyr_kv_reader_open(fixture->kv, &reader, nullptr) == PYR_OK;
    while (is_ok && !atomic_load(&fixture->is_stopping)) {
        char key[KEY_BYTES + 1];
        struct pyr_kv_entry entry;
        key_of((int)prng_below(&prng, 1 + prng_below(&prng, KEYS)), key);
        struct pyr_error error = {.message = "the value is wrong"};
        is_ok = pyr_kv_get(reader, key, KEY_BYTES, &entry, &error) == PYR_OK && is_intact(&entry);
        if (!is_ok) {
            (void)printf("# key %s: %s\n", key, error.message);
        }
    }
    pyr_kv_reader_close(reader);
    return is_ok ? nullptr : arg;
}

SLOW_TEST(kv_values, serves_readers_during_writes_and_snapshots)
{
    struct fixture fixture = {.dir = case_dir()};
    pthread_t threads[2];
    open_table(&fixture);
    write_round(&fixture, 0);
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, read_randomly, &fixture), 0);
    }
    for (int round = 1; round < 4; round++) {
        write_round(&fixture, round);
        CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    }
    await_compaction(&fixture, 2 * (int64_t)KEYS);
    atomic_store(&fixture.is_stopping, true);
    for (int index = 0; index < 2; index++) {
        void *result = nullptr;
        CHECK_INT(pthread_join(threads[index], &result), 0);
        CHECK(!result);
    }
    close_table(&fixture);
    open_table(&fixture);
    expect_round(&fixture, 0, KEYS, 3);
    close_table(&fixture);
}
