/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests tables through the public API: writes, reads, indexes, watches, snapshots and recovery from
 * the log.
 *
 * Covers embed/kv_open.c, embed/kv_write.c, embed/kv_read.c, embed/kv_snapshot.c,
 * kv/engine_write.c, embed/kv_watch.c, embed/kv_scan.c, kv/engine_scan.c and embed/kv_as_of.c.
 */
#include <inttypes.h>
#include <pyralog/kv.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

enum { TEXT_BYTES = 64 };

/* -- Fixture -- */

/* A store with one ordered table, and a reader of it. */
struct fixture {
    const char *dir;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    struct pyr_error error;
};

static void open_table(struct fixture *fixture, enum pyr_sync sync)
{
    struct pyr_kv_options options = {0};
    options.sync = sync;
    options.is_ordered = true;
    options.memory_bytes_max = 8 << 20;
    options.segment_bytes = 256 << 10;
    fixture->store = embed_open_store(fixture->dir);
    CHECK_OK(pyr_kv_open(fixture->store, "table", &options, &fixture->kv, &fixture->error),
             fixture->error);
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &fixture->reader, &fixture->error), fixture->error);
}

static void close_table(struct fixture *fixture)
{
    pyr_kv_reader_close(fixture->reader);
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

static struct fixture make_fixture(enum pyr_sync sync)
{
    struct fixture fixture = {.dir = embed_path(case_dir(), "data")};
    open_table(&fixture, sync);
    return fixture;
}

static void put(struct fixture *fixture, const char *key, const char *value)
{
    CHECK_OK(pyr_kv_put(fixture->kv, key, strlen(key), value, strlen(value), &fixture->error),
             fixture->error);
}

/* Check that @key has @value, or does not exist if @value is NULL. */
static void expect(struct fixture *fixture, const char *key, const char *value)
{
    struct pyr_kv_entry entry = {.version = -1};
    CHECK_INT(pyr_kv_get(fixture->reader, key, strlen(key), &entry, nullptr) == PYR_OK,
              value != nullptr);
    if (value) {
        CHECK_INT(entry.value_bytes, strlen(value));
        CHECK_BYTES(entry.value, value, entry.value_bytes);
    }
}

/* Check that a scan of @range returns @keys, each followed by a space. */
static void expect_scan(struct fixture *fixture, const struct pyr_kv_range *range, const char *keys)
{
    char seen[4 * TEXT_BYTES] = {0};
    size_t at = 0;
    struct pyr_kv_entry entry;
    CHECK_OK(pyr_kv_scan(fixture->reader, range, &fixture->error), fixture->error);
    while (pyr_kv_next(fixture->reader, &entry)) {
        CHECK(at + entry.key_bytes + 1 < sizeof seen);
        memcpy(seen + at, entry.key, entry.key_bytes);
        at += entry.key_bytes;
        seen[at++] = ' ';
    }
    CHECK_TEXT(seen, keys);
}

static struct pyr_kv_key key_of(const char *text)
{
    return (struct pyr_kv_key){.data = text, .bytes = strlen(text)};
}

static struct pyr_kv_change write_of(const char *key, const char *value)
{
    return (struct pyr_kv_change){.key = key,
                                  .key_bytes = strlen(key),
                                  .value = value,
                                  .value_bytes = value ? strlen(value) : 0,
                                  .kind = value ? PYR_KV_PUT : PYR_KV_DELETE};
}

/* -- Writes -- */

TEST(kv, persists_puts_and_deletes)
{
    struct fixture fixture = make_fixture(PYR_SYNC_ALWAYS);
    put(&fixture, "a", "1");
    put(&fixture, "b", "2");
    put(&fixture, "a", "3");
    put(&fixture, "", "");
    CHECK_OK(pyr_kv_delete(fixture.kv, "b", 1, &fixture.error), fixture.error);

    for (int start = 0; start < 2; start++) {
        expect(&fixture, "a", "3");
        expect(&fixture, "b", nullptr);
        expect(&fixture, "", "");
        CHECK_ERR(pyr_kv_delete(fixture.kv, "b", 1, &fixture.error), PYR_ERR_NOT_FOUND,
                  fixture.error);
        close_table(&fixture);
        open_table(&fixture, PYR_SYNC_ALWAYS);
    }
    struct pyr_log_stats stat;
    pyr_log_stat(pyr_kv_log(fixture.kv), &stat);
    CHECK_INT(stat.offset_end, 5); /* No-op deletes are not logged. */
    close_table(&fixture);
}

TEST(kv, writes_only_if_the_condition_holds)
{
    struct fixture fixture = make_fixture(PYR_SYNC_ALWAYS);
    struct pyr_receipt receipt;
    struct pyr_kv_change write = write_of("key", "first");
    write.condition = PYR_KV_IF_ABSENT;
    CHECK_OK(pyr_kv_write(fixture.kv, &write, 1, &receipt, &fixture.error), fixture.error);
    CHECK_INT(receipt.replicas_durable, 1);
    CHECK_ERR(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), PYR_ERR_CONDITION,
              fixture.error);
    CHECK_TEXT(fixture.error.message, "condition failed: key 'key' exists with version 0");

    write = write_of("key", "second");
    write.condition = PYR_KV_IF_VERSION;
    write.version = receipt.offset;
    CHECK_OK(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), fixture.error);
    CHECK_ERR(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), PYR_ERR_CONDITION,
              fixture.error);
    expect(&fixture, "key", "second");
    write = write_of("other", "value");
    write.condition = PYR_KV_IF_PRESENT;
    CHECK_ERR(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), PYR_ERR_CONDITION,
              fixture.error);
    close_table(&fixture);
}

/* Each condition sees the earlier changes of the same write. */
TEST(kv, writes_multiple_changes_atomically)
{
    struct fixture fixture = make_fixture(PYR_SYNC_ALWAYS);
    put(&fixture, "from", "10");
    struct pyr_kv_change writes[4] = {write_of("from", nullptr), write_of("to", "10"),
                                      write_of("from", "0"), write_of("to", "11")};
    writes[2].condition = PYR_KV_IF_ABSENT;
    CHECK_OK(pyr_kv_write(fixture.kv, writes, 4, nullptr, &fixture.error), fixture.error);
    expect(&fixture, "from", "0");
    expect(&fixture, "to", "11");

    writes[0] = write_of("from", "9");
    CHECK_ERR(pyr_kv_write(fixture.kv, writes, 4, nullptr, &fixture.error), PYR_ERR_CONDITION,
              fixture.error);
    CHECK_TEXT(fixture.error.message,
               "condition failed: key 'from' was set by an earlier change in the same write");
    expect(&fixture, "from", "0");
    expect(&fixture, "to", "11");
    close_table(&fixture);
}

TEST(kv, rejects_invalid_writes)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_kv_change write = write_of("key", "value");
    CHECK_ERR(pyr_kv_write(fixture.kv, &write, 0, nullptr, &fixture.error), PYR_ERR_INVALID,
              fixture.error);
    write.ttl_ms = -1;
    CHECK_ERR(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), PYR_ERR_INVALID,
              fixture.error);
    CHECK_ERR(pyr_kv_put(fixture.kv, "key", (64 << 10) + 1, "", 0, &fixture.error),
              PYR_ERR_TOO_LARGE, fixture.error);
    expect(&fixture, "key", nullptr);
    close_table(&fixture);
}

TEST(kv, adds_to_counters)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    int64_t sum = 0;
    CHECK_OK(pyr_kv_add(fixture.kv, "n", 1, 40, &sum, &fixture.error), fixture.error);
    CHECK_OK(pyr_kv_add(fixture.kv, "n", 1, -42, &sum, &fixture.error), fixture.error);
    CHECK_INT(sum, -2);
    CHECK_ERR(pyr_kv_add(fixture.kv, "n", 1, INT64_MIN, &sum, &fixture.error), PYR_ERR_OUT_OF_RANGE,
              fixture.error);
    put(&fixture, "text", "one");
    CHECK_ERR(pyr_kv_add(fixture.kv, "text", 4, 1, &sum, &fixture.error), PYR_ERR_INVALID,
              fixture.error);
    close_table(&fixture);
}

/* A rate limiter increments a counter that expires. The expiry time must neither vanish nor move,
 * in memory or in the log. */
TEST(kv, keeps_the_expiry_time_of_a_counter)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    const int64_t zero = 0;
    const struct pyr_kv_change write = {.key = "n",
                                        .key_bytes = 1,
                                        .value = &zero,
                                        .value_bytes = sizeof zero,
                                        .ttl_ms = 3600000};
    CHECK_OK(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), fixture.error);
    int64_t expiry_ms = kv_entry_expiry_ms(kv_table_newest(fixture.kv->table, bytes_of_text("n")));
    for (int start = 0; start < 2; start++) {
        (void)usleep(2000);
        CHECK_OK(pyr_kv_add(fixture.kv, "n", 1, 1, nullptr, &fixture.error), fixture.error);
        const struct kv_entry *entry = kv_table_newest(fixture.kv->table, bytes_of_text("n"));
        CHECK(entry->has_expiry);
        CHECK_INT(kv_entry_expiry_ms(entry), expiry_ms);
        close_table(&fixture);
        open_table(&fixture, PYR_SYNC_OS);
    }
    close_table(&fixture);
}

/* Also across a restart. */
TEST(kv, hides_expired_values)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_kv_change writes[2] = {write_of("short", "1"), write_of("long", "2")};
    writes[0].ttl_ms = 1;
    writes[1].ttl_ms = 3600000;
    CHECK_OK(pyr_kv_write(fixture.kv, writes, 2, nullptr, &fixture.error), fixture.error);
    while (pyr_kv_get(fixture.reader, "short", 5, nullptr, nullptr) == PYR_OK) {
        (void)usleep(1000);
    }
    for (int start = 0; start < 2; start++) {
        expect(&fixture, "short", nullptr);
        expect(&fixture, "long", "2");
        close_table(&fixture);
        open_table(&fixture, PYR_SYNC_OS);
    }
    writes[0].condition = PYR_KV_IF_ABSENT;
    CHECK_OK(pyr_kv_write(fixture.kv, writes, 1, nullptr, &fixture.error), fixture.error);
    close_table(&fixture);
}

/* Writes to other keys gradually delete the expired keys, and only those. */
TEST(kv, deletes_expired_keys)
{
    enum { KEYS = 3000, TURNS_MAX = 1000000 };

    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    for (int number = 0; number < KEYS; number++) {
        char key[TEXT_BYTES];
        (void)snprintf(key, sizeof key, "key %d", number);
        struct pyr_kv_change write = write_of(key, "value");
        write.ttl_ms = number % 100 == 0 ? 3600000 : 1;
        CHECK_OK(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), fixture.error);
    }
    struct pyr_kv_stats stat = {.keys = KEYS};
    for (int turn = 0; turn < TURNS_MAX && stat.keys > KEYS / 100 + 1; turn++) {
        put(&fixture, "other", "1");
        CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
    }
    for (int start = 0; start < 2; start++) {
        CHECK_INT(stat.keys, KEYS / 100 + 1);
        expect(&fixture, "key 100", "value");
        close_table(&fixture);
        open_table(&fixture, PYR_SYNC_OS);
        CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
    }
    close_table(&fixture);
}

TEST(kv, reclaims_expired_values_when_full)
{
    enum { VALUE_BYTES = 60000 };

    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    char *value = calloc(1, VALUE_BYTES);
    CHECK(value);
    enum pyr_err err = PYR_OK;
    int count = 0;
    for (; err == PYR_OK; count++) {
        const struct pyr_kv_change write = {.key = &count,
                                            .key_bytes = sizeof count,
                                            .value = value,
                                            .value_bytes = VALUE_BYTES,
                                            .ttl_ms = 1200000};
        err = pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error);
    }
    CHECK_INT(err, PYR_ERR_TABLE_FULL);
    embed_skip_half_an_hour(fixture.store);
    for (int number = 0; number < count / 2; number++) {
        CHECK_OK(pyr_kv_put(fixture.kv, &number, sizeof number, value, VALUE_BYTES, &fixture.error),
                 fixture.error);
    }
    free(value);
    close_table(&fixture);
}

/* A huge TTL must not overflow and expire early, before or after a restart. */
TEST(kv, accepts_the_maximum_ttl)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_kv_change write = write_of("long", "1");
    write.ttl_ms = INT64_MAX;
    CHECK_OK(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), fixture.error);
    expect(&fixture, "long", "1");
    close_table(&fixture);
    open_table(&fixture, PYR_SYNC_OS);
    expect(&fixture, "long", "1");
    close_table(&fixture);
}

/* Replay must free overwritten values as it goes, even if they compress into one small run of
 * batches. */
TEST(kv, reopens_within_the_same_memory_limit)
{
    enum { ROUNDS = 40, VALUE_BYTES = 512 << 10 };

    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.memory_bytes_max = 8 << 20;
    options.compression = PYR_COMPRESSION_LZ4;
    struct pyr_kv *kv = nullptr;
    CHECK_OK(pyr_kv_open(fixture.store, "packed", &options, &kv, &fixture.error), fixture.error);
    char *value = calloc(1, VALUE_BYTES);
    for (int round = 0; round < ROUNDS; round++) {
        CHECK_OK(pyr_kv_put(kv, "large", 5, value, VALUE_BYTES, &fixture.error), fixture.error);
    }
    free(value);
    CHECK_CLOSE(kv);
    CHECK_OK(pyr_kv_open(fixture.store, "packed", &options, &kv, &fixture.error), fixture.error);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(kv, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.keys, 1);
    CHECK_INT(stat.version_end, ROUNDS);
    CHECK_CLOSE(kv);
    close_table(&fixture);
}

/* -- Reads -- */

TEST(kv, scans_ranges_in_both_directions)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    static const char *const keys[] = {"b", "ab", "a", "ac", "abc", "c", "a\xff", "a\xff\xff"};
    for (size_t index = 0; index < sizeof keys / sizeof keys[0]; index++) {
        put(&fixture, keys[index], "");
    }
    struct pyr_kv_range range = {.is_backward = false};
    expect_scan(&fixture, nullptr, "a ab abc ac a\xff a\xff\xff b c ");
    range.prefix = key_of("a\xff");
    expect_scan(&fixture, &range, "a\xff a\xff\xff ");
    range.is_backward = true;
    expect_scan(&fixture, &range, "a\xff\xff a\xff ");
    range.prefix = key_of("a");
    range.first = key_of("ab");
    range.end = key_of("a\xff");
    expect_scan(&fixture, &range, "ac abc ab ");
    range.after = key_of("abc");
    expect_scan(&fixture, &range, "ab ");
    range.is_backward = false;
    expect_scan(&fixture, &range, "ac ");
    range.after = key_of("a");
    expect_scan(&fixture, &range, "ab abc ac ");
    close_table(&fixture);
}

TEST(kv, gives_a_pinned_reader_a_stable_view)
{
    struct fixture fixture = make_fixture(PYR_SYNC_ALWAYS);
    put(&fixture, "a", "1");
    put(&fixture, "b", "1");
    CHECK_INT(pyr_kv_pin(fixture.reader), 2);
    put(&fixture, "a", "2");
    put(&fixture, "c", "2");
    CHECK_OK(pyr_kv_delete(fixture.kv, "b", 1, &fixture.error), fixture.error);
    put(&fixture, "a", "3");

    expect(&fixture, "a", "1");
    expect(&fixture, "b", "1");
    expect(&fixture, "c", nullptr);
    expect_scan(&fixture, nullptr, "a b ");
    pyr_kv_unpin(fixture.reader);
    expect(&fixture, "a", "3");
    expect_scan(&fixture, nullptr, "a c ");
    close_table(&fixture);
}

/* The returned entries stay valid when the keys are overwritten. */
TEST(kv, gets_many_keys_at_once)
{
    enum { MANY = 50 };

    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    char names[MANY][TEXT_BYTES];
    struct pyr_kv_key keys[MANY];
    struct pyr_kv_entry entries[MANY];
    for (int index = 0; index < MANY; index++) {
        (void)snprintf(names[index], TEXT_BYTES, "key %d", index);
        keys[index] = key_of(names[index]);
        if (index % 3 != 0) {
            put(&fixture, names[index], names[index]);
        }
    }
    CHECK_INT(pyr_kv_get_many(fixture.reader, keys, MANY, entries, nullptr), PYR_OK);
    for (int index = 0; index < MANY; index++) {
        put(&fixture, names[index], "new");
        CHECK_INT(entries[index].value != nullptr, index % 3 != 0);
        if (index % 3 != 0) {
            CHECK_BYTES(entries[index].value, names[index], strlen(names[index]));
        }
    }
    close_table(&fixture);
}

/* -- Indexes -- */

static const struct pyr_kv_index indexes[] = {
    {.name = "city", .kind = PYR_KV_INDEX_TEXT, .field = "address.city"},
    {.name = "age", .kind = PYR_KV_INDEX_NUMBER, .field = "age"},
    {.name = "head", .kind = PYR_KV_INDEX_BYTES, .bytes = 2},
};

/* Open a second table with the indexes above, and point the fixture's reader at it. */
static struct pyr_kv *open_indexed(struct fixture *fixture)
{
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.memory_bytes_max = 8 << 20;
    options.indexes = indexes;
    options.index_count = sizeof indexes / sizeof indexes[0];
    struct pyr_kv *kv = nullptr;
    CHECK_OK(pyr_kv_open(fixture->store, "people", &options, &kv, &fixture->error), fixture->error);
    pyr_kv_reader_close(fixture->reader);
    CHECK_OK(pyr_kv_reader_open(kv, &fixture->reader, &fixture->error), fixture->error);
    return kv;
}

static void put_person(struct fixture *fixture,
                       struct pyr_kv *kv,
                       const char *key,
                       const char *json)
{
    CHECK_OK(pyr_kv_put(kv, key, strlen(key), json, strlen(json), &fixture->error), fixture->error);
}

/* Indexes follow updates and deletes, skip values without the field, and are rebuilt on open. */
TEST(kv, scans_secondary_indexes)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_kv *kv = open_indexed(&fixture);
    put_person(&fixture, kv, "ann", "{\"age\": 41, \"address\": {\"city\": \"Rome\"}}");
    put_person(&fixture, kv, "bob", "{\"age\": 9, \"address\": {\"city\": \"Oslo\"}}");
    put_person(&fixture, kv, "cat", "{\"age\": -3.5, \"address\": {\"city\": \"Rome\"}}");
    put_person(&fixture, kv, "dan", "{\"age\": 100, \"address\": {\"city\": \"Riga\"}}");
    put_person(&fixture, kv, "eva", "{\"age\": \"old\", \"address\": 7}");
    put_person(&fixture, kv, "fay", "no JSON");
    put_person(&fixture, kv, "bob", "{\"age\": 10, \"address\": {\"city\": \"Turin\"}}");
    CHECK_OK(pyr_kv_delete(kv, "dan", 3, &fixture.error), fixture.error);
    put_person(&fixture, kv, "dan", "{\"address\": {\"city\": \"Rome\"}}");

    for (int start = 0; start < 2; start++) {
        struct pyr_kv_range range = {.index = "city"};
        expect_scan(&fixture, &range, "ann cat dan bob ");
        range.is_backward = true;
        expect_scan(&fixture, &range, "bob dan cat ann ");
        range.prefix = key_of("Ro");
        expect_scan(&fixture, &range, "dan cat ann ");
        range =
            (struct pyr_kv_range){.index = "city", .first = key_of("Rome"), .end = key_of("Rome ")};
        expect_scan(&fixture, &range, "ann cat dan ");
        range = (struct pyr_kv_range){.index = "age"};
        expect_scan(&fixture, &range, "cat bob ann ");
        range.first = key_of("10");
        expect_scan(&fixture, &range, "bob ann ");
        range.end = key_of("4.1e1");
        expect_scan(&fixture, &range, "bob ");
        range = (struct pyr_kv_range){.index = "head", .prefix = key_of("n")};
        expect_scan(&fixture, &range, "fay ");
        pyr_kv_reader_close(fixture.reader);
        fixture.reader = nullptr;
        CHECK_CLOSE(kv);
        kv = open_indexed(&fixture);
    }
    pyr_kv_reader_close(fixture.reader);
    fixture.reader = nullptr;
    CHECK_CLOSE(kv);
    close_table(&fixture);
}

TEST(kv, rejects_invalid_indexes_and_bounds)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    static const struct pyr_kv_index invalid[][2] = {
        {{.name = ""}},
        {{.name = "a"}},
        {{.name = "a", .kind = PYR_KV_INDEX_BYTES}},
        {{.name = "a", .kind = PYR_KV_INDEX_BYTES, .bytes = 1025}},
        {{.name = "a", .field = "b"}, {.name = "a", .field = "c"}},
    };
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_options options = {0};
    for (size_t index = 0; index < sizeof invalid / sizeof invalid[0]; index++) {
        options.indexes = invalid[index];
        options.index_count = invalid[index][1].name ? 2 : 1;
        CHECK_ERR(pyr_kv_open(fixture.store, "odd", &options, &kv, &fixture.error), PYR_ERR_INVALID,
                  fixture.error);
    }
    options.index_count = 9;
    CHECK_ERR(pyr_kv_open(fixture.store, "odd", &options, &kv, &fixture.error), PYR_ERR_INVALID,
              fixture.error);

    kv = open_indexed(&fixture);
    struct pyr_kv_range range = {.index = "size"};
    CHECK_ERR(pyr_kv_scan(fixture.reader, &range, &fixture.error), PYR_ERR_NOT_FOUND,
              fixture.error);
    range = (struct pyr_kv_range){.index = "age", .first = key_of("old")};
    CHECK_ERR(pyr_kv_scan(fixture.reader, &range, &fixture.error), PYR_ERR_INVALID, fixture.error);
    CHECK(!pyr_kv_next(fixture.reader, nullptr));
    pyr_kv_reader_close(fixture.reader);
    fixture.reader = nullptr;
    CHECK_CLOSE(kv);
    close_table(&fixture);
}

/* -- Historical views -- */

/* Check that the table had @keys (each followed by a space) at @version. */
static void expect_as_of(struct fixture *fixture, int64_t version, const char *keys)
{
    struct pyr_kv_options options = {0};
    options.is_ordered = true;
    struct fixture view = *fixture;
    CHECK_OK(pyr_kv_open_as_of(fixture->kv, 0, version, &options, &view.kv, &view.error),
             view.error);
    CHECK_OK(pyr_kv_reader_open(view.kv, &view.reader, &view.error), view.error);
    expect_scan(&view, nullptr, keys);
    CHECK_ERR(pyr_kv_put(view.kv, "x", 1, "", 0, &view.error), PYR_ERR_UNSUPPORTED, view.error);
    CHECK_ERR(pyr_kv_snapshot(view.kv, &view.error), PYR_ERR_UNSUPPORTED, view.error);
    pyr_kv_reader_close(view.reader);
    CHECK_CLOSE(view.kv);
}

TEST(kv, opens_as_of_each_version)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    put(&fixture, "a", "1");
    const struct pyr_kv_change both[2] = {write_of("b", "2"), write_of("c", "2")};
    CHECK_OK(pyr_kv_write(fixture.kv, both, 2, nullptr, &fixture.error), fixture.error);
    CHECK_OK(pyr_kv_delete(fixture.kv, "a", 1, &fixture.error), fixture.error);
    expect_as_of(&fixture, 0, "");
    expect_as_of(&fixture, 1, "a ");
    expect_as_of(&fixture, 2, "a b ");
    expect_as_of(&fixture, 3, "a b c ");
    expect_as_of(&fixture, 4, "b c ");
    struct pyr_kv *view = nullptr;
    CHECK_ERR(pyr_kv_open_as_of(fixture.kv, 0, 5, nullptr, &view, &fixture.error),
              PYR_ERR_OUT_OF_RANGE, fixture.error);
    expect(&fixture, "b", "2");
    CHECK_OK(pyr_log_delete_before(pyr_kv_log(fixture.kv), 1, &fixture.error), fixture.error);
    CHECK_ERR(pyr_kv_open_as_of(fixture.kv, 0, 4, nullptr, &view, &fixture.error),
              PYR_ERR_OUT_OF_RANGE, fixture.error);
    close_table(&fixture);
}

/* -- Watching -- */

/* Check that the next change from @watch sets @key to @value. */
static void expect_change(struct fixture *fixture,
                          struct pyr_kv_watch *watch,
                          const char *key,
                          const char *value)
{
    struct pyr_record change;
    CHECK_OK(pyr_kv_watch_next(watch, 0, &change, &fixture->error), fixture->error);
    CHECK_INT(change.key_bytes, strlen(key));
    CHECK_BYTES(change.key, key, change.key_bytes);
    CHECK_INT(change.value != nullptr, value != nullptr);
    if (value) {
        CHECK_INT(change.value_bytes, strlen(value));
        CHECK_BYTES(change.value, value, change.value_bytes);
    }
}

TEST(kv, delivers_changes_in_the_watched_range)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    put(&fixture, "a", "1");
    int64_t version = pyr_kv_pin(fixture.reader);
    put(&fixture, "b1", "2");
    put(&fixture, "a", "3");
    CHECK_OK(pyr_kv_delete(fixture.kv, "b1", 2, &fixture.error), fixture.error);
    put(&fixture, "c", "4");

    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    CHECK_OK(pyr_kv_watch_open(fixture.kv, nullptr, version, &watch, &fixture.error),
             fixture.error);
    expect_change(&fixture, watch, "b1", "2");
    expect_change(&fixture, watch, "a", "3");
    expect_change(&fixture, watch, "b1", nullptr);
    expect_change(&fixture, watch, "c", "4");
    CHECK_ERR(pyr_kv_watch_next(watch, 1, &change, &fixture.error), PYR_ERR_TIMEOUT, fixture.error);
    pyr_kv_watch_close(watch);

    struct pyr_kv_range range = {.prefix = key_of("b")};
    CHECK_OK(pyr_kv_watch_open(fixture.kv, &range, 0, &watch, &fixture.error), fixture.error);
    expect_change(&fixture, watch, "b1", "2");
    expect_change(&fixture, watch, "b1", nullptr);
    CHECK_ERR(pyr_kv_watch_next(watch, 1, &change, &fixture.error), PYR_ERR_TIMEOUT, fixture.error);
    pyr_kv_watch_close(watch);

    range = (struct pyr_kv_range){.first = key_of("b"), .end = key_of("c")};
    CHECK_OK(pyr_kv_watch_open(fixture.kv, &range, PYR_READ_END, &watch, &fixture.error),
             fixture.error);
    put(&fixture, "c", "5");
    put(&fixture, "b", "6");
    expect_change(&fixture, watch, "b", "6");
    pyr_kv_watch_close(watch);
    pyr_kv_watch_close(nullptr);
    close_table(&fixture);
}

TEST(kv, fails_a_watch_of_unavailable_versions)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    put(&fixture, "a", "1");
    put(&fixture, "a", "2");
    struct pyr_kv_watch *watch = nullptr;
    CHECK_ERR(pyr_kv_watch_open(fixture.kv, nullptr, 3, &watch, &fixture.error),
              PYR_ERR_OUT_OF_RANGE, fixture.error);
    const struct pyr_kv_range ranges[] = {{.is_backward = true}, {.index = "city"}};
    for (size_t index = 0; index < sizeof ranges / sizeof *ranges; index++) {
        CHECK_ERR(pyr_kv_watch_open(fixture.kv, &ranges[index], 0, &watch, &fixture.error),
                  PYR_ERR_INVALID, fixture.error);
    }
    CHECK_OK(pyr_kv_watch_open(fixture.kv, nullptr, 0, &watch, &fixture.error), fixture.error);
    CHECK_OK(pyr_log_delete_before(pyr_kv_log(fixture.kv), 1, &fixture.error), fixture.error);
    struct pyr_record change;
    CHECK_ERR(pyr_kv_watch_next(watch, 0, &change, &fixture.error), PYR_ERR_OUT_OF_RANGE,
              fixture.error);
    pyr_kv_watch_close(watch);
    CHECK_ERR(pyr_kv_watch_open(fixture.kv, nullptr, 0, &watch, &fixture.error),
              PYR_ERR_OUT_OF_RANGE, fixture.error);
    close_table(&fixture);
}

/* -- Crashes -- */

/* A bank workload: transfers between accounts preserve the total. */
enum { ACCOUNTS = 10, START_SUM = 1000, MOVES_MAX = 300 };

static void account_key(int account, char key[TEXT_BYTES])
{
    (void)snprintf(key, TEXT_BYTES, "account %d", account);
}

/* Make transfers forever, each in one atomic write, and print "from to" after each. */
static void transfer_forever(void *ctx)
{
    struct fixture fixture = {.dir = ctx};
    open_table(&fixture, PYR_SYNC_ALWAYS);
    for (int move = 0;; move++) {
        int accounts[2] = {move % ACCOUNTS, (move * 7 + 3) % ACCOUNTS};
        char keys[2][TEXT_BYTES];
        char values[2][TEXT_BYTES];
        struct pyr_kv_change writes[2];
        for (int side = 0; side < 2; side++) {
            struct pyr_kv_entry entry = {.value = nullptr};
            account_key(accounts[side], keys[side]);
            IGNORE_ERROR(
                pyr_kv_get(fixture.reader, keys[side], strlen(keys[side]), &entry, nullptr),
                "a new account has no entry");
            char text[TEXT_BYTES] = {0};
            memcpy(text, entry.value ? entry.value : "100", entry.value ? entry.value_bytes : 3);
            long amount = strtol(text, nullptr, 10) + (side == 0 ? -1 : 1);
            (void)snprintf(values[side], TEXT_BYTES, "%ld", amount);
            writes[side] = write_of(keys[side], values[side]);
        }
        bool is_same = accounts[0] == accounts[1];
        if (!is_same && pyr_kv_write(fixture.kv, writes, 2, nullptr, nullptr) == PYR_OK) {
            (void)printf("%d %d\n", accounts[0], accounts[1]);
            (void)fflush(stdout);
        }
    }
}

static long amount_of(struct fixture *fixture, int account)
{
    char key[TEXT_BYTES];
    char text[TEXT_BYTES] = {0};
    struct pyr_kv_entry entry;
    account_key(account, key);
    if (pyr_kv_get(fixture->reader, key, strlen(key), &entry, nullptr) == PYR_ERR_NOT_FOUND) {
        return START_SUM / ACCOUNTS;
    }
    memcpy(text, entry.value, entry.value_bytes);
    return strtol(text, nullptr, 10);
}

/* Check that the table matches a plain replay of its log. */
static void check_matches_log(struct fixture *fixture)
{
    struct pyr_reader *log = nullptr;
    CHECK_OK(pyr_reader_open(pyr_kv_log(fixture->kv), PYR_READ_FIRST, &log, &fixture->error),
             fixture->error);
    long amounts[ACCOUNTS];
    for (int account = 0; account < ACCOUNTS; account++) {
        amounts[account] = START_SUM / ACCOUNTS;
    }
    struct pyr_record record;
    while (pyr_reader_next(log, 0, &record, &fixture->error) == PYR_OK) {
        char text[TEXT_BYTES] = {0};
        memcpy(text, record.value, record.value_bytes);
        int account = ((const char *)record.key)[record.key_bytes - 1] - '0';
        amounts[account] = strtol(text, nullptr, 10);
    }
    pyr_reader_close(log);
    for (int account = 0; account < ACCOUNTS; account++) {
        CHECK_INT(amount_of(fixture, account), amounts[account]);
    }
}

/* Make all file writes fail, and then try the same conditional put twice. */
static void fail_twice(void *ctx)
{
    struct fixture fixture = {.dir = ctx};
    open_table(&fixture, PYR_SYNC_ALWAYS);
    put(&fixture, "before", "1");
    (void)signal(SIGXFSZ, SIG_IGN);
    const struct rlimit limit = {.rlim_cur = 0, .rlim_max = 0};
    CHECK_INT(setrlimit(RLIMIT_FSIZE, &limit), 0);
    struct pyr_kv_change write = write_of("key", "1");
    write.condition = PYR_KV_IF_ABSENT;
    for (int turn = 0; turn < 2; turn++) {
        CHECK_ERR(pyr_kv_write(fixture.kv, &write, 1, nullptr, &fixture.error), PYR_ERR_FAILED,
                  fixture.error);
    }
    expect(&fixture, "before", "1");
    expect(&fixture, "key", nullptr);
    (void)printf("done\n");
    (void)fflush(stdout);
    _exit(0);
}

/* The second put must not report that the key exists, because the first put may not be durable. */
TEST(kv, does_not_fail_a_condition_on_a_failed_write)
{
    char dir[TEXT_BYTES * 8];
    (void)snprintf(dir, sizeof dir, "%s/data", case_dir());
    pid_t child = 0;
    FILE *stream = embed_child(fail_twice, dir, &child);
    char line[TEXT_BYTES * 4] = "";
    while (fgets(line, sizeof line, stream) && strcmp(line, "done\n") != 0) {
        print_message("%s", line);
    }
    (void)fclose(stream);
    CHECK_INT(embed_reap(child), 0);
    CHECK_TEXT(line, "done\n");
}

/* Every acknowledged transfer survives, and none is half applied (EMB-7). */
TEST(kv, recovers_atomic_writes_after_kill_9)
{
    char dir[TEXT_BYTES * 8];
    (void)snprintf(dir, sizeof dir, "%s/data", case_dir());
    long acknowledged[ACCOUNTS] = {0};
    for (int kill_number = 0; kill_number < 4; kill_number++) {
        pid_t child = 0;
        FILE *stream = embed_child(transfer_forever, dir, &child);
        char line[TEXT_BYTES];
        for (int move = 0; move < 20 + 60 * kill_number; move++) {
            CHECK(fgets(line, sizeof line, stream));
            acknowledged[line[0] - '0']--;
            acknowledged[line[2] - '0']++;
        }
        CHECK_INT(kill(child, SIGKILL), 0);
        while (fgets(line, sizeof line, stream) && strchr(line, '\n')) {
            acknowledged[line[0] - '0']--;
            acknowledged[line[2] - '0']++;
        }
        (void)fclose(stream);
        (void)embed_reap(child);

        struct fixture fixture = {.dir = dir};
        open_table(&fixture, PYR_SYNC_ALWAYS);
        long sum = 0;
        long difference = 0;
        for (int account = 0; account < ACCOUNTS; account++) {
            long amount = amount_of(&fixture, account);
            sum += amount;
            difference += labs(amount - START_SUM / ACCOUNTS - acknowledged[account]);
            /* One unreported transfer may have committed. */
            acknowledged[account] = amount - START_SUM / ACCOUNTS;
        }
        CHECK_INT(sum, START_SUM);
        CHECK(difference == 0 || difference == 2);
        check_matches_log(&fixture);
        close_table(&fixture);
    }
}

/* -- Snapshots -- */

/* Reopen the table, and check that it loaded the snapshot at @version and has the values of
 * @round. */
static void expect_reopened(struct fixture *fixture, int64_t version, int round)
{
    close_table(fixture);
    open_table(fixture, PYR_SYNC_OS);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(fixture->kv, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.snapshot_version, version);
    for (int number = 0; number < 1000; number++) {
        char key[TEXT_BYTES];
        char value[TEXT_BYTES];
        (void)snprintf(key, sizeof key, "key %d", number);
        (void)snprintf(value, sizeof value, "%d of %d", number, round);
        expect(fixture, key, number % 10 == round ? nullptr : value);
    }
}

/* Put keys 0 to 999 with the values of @round, and delete every tenth. */
static void put_round(struct fixture *fixture, int round)
{
    for (int number = 0; number < 1000; number++) {
        char key[TEXT_BYTES];
        char value[TEXT_BYTES];
        (void)snprintf(key, sizeof key, "key %d", number);
        (void)snprintf(value, sizeof value, "%d of %d", number, round);
        put(fixture, key, value);
        if (number % 10 == round) {
            CHECK_OK(pyr_kv_delete(fixture->kv, key, strlen(key), &fixture->error), fixture->error);
        }
    }
}

/* No snapshot is written after a direct append to the log, and a corrupt snapshot is ignored. */
TEST(kv, opens_from_a_snapshot)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    put_round(&fixture, 1);
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    expect_reopened(&fixture, 1100, 1);
    put_round(&fixture, 2);
    expect_reopened(&fixture, 1100, 2);
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    expect_reopened(&fixture, 2200, 2);

    /* Bypass the table, so that it no longer matches the log. */
    const struct pyr_record record = {.key = "key 2",
                                      .key_bytes = 5,
                                      .value = "x",
                                      .value_bytes = 1};
    CHECK_OK(pyr_log_append(pyr_kv_log(fixture.kv), &record, nullptr, &fixture.error),
             fixture.error);
    put(&fixture, "other", "1");
    CHECK_ERR(pyr_kv_snapshot(fixture.kv, &fixture.error), PYR_ERR_UNSUPPORTED, fixture.error);
    close_table(&fixture);
    open_table(&fixture, PYR_SYNC_OS);
    expect(&fixture, "key 2", "x");
    put_round(&fixture, 3);
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    expect_reopened(&fixture, 3302, 3);

    char path[4 * TEXT_BYTES];
    (void)snprintf(path, sizeof path, "%s/table-0/table", fixture.dir);
    FILE *file = fopen(path, "r+");
    CHECK(file);
    CHECK_INT(fseek(file, 5000, SEEK_SET), 0);
    CHECK_INT(fputs("damage", file) >= 0, 1);
    CHECK_INT(fclose(file), 0);
    expect_reopened(&fixture, 0, 3);
    close_table(&fixture);
}

/* -- Tombstones -- */

/* Write new keys starting at @number, and then delete all but every hundredth. */
static void write_and_delete_keys(struct fixture *fixture, int number)
{
    enum { COUNT = 500 };

    static char keys[COUNT][TEXT_BYTES];
    static struct pyr_kv_change writes[COUNT];
    static const char value[1000];
    for (int index = 0; index < COUNT; index++) {
        (void)snprintf(keys[index], sizeof keys[index], "job %d", number + index);
        writes[index] = write_of(keys[index], "x");
        writes[index].value = value;
        writes[index].value_bytes = sizeof value;
    }
    CHECK_OK(pyr_kv_write(fixture->kv, writes, COUNT, nullptr, &fixture->error), fixture->error);
    for (int index = 0; index < COUNT; index++) {
        writes[index] = write_of(keys[index], index % 100 == 0 ? "kept" : nullptr);
    }
    CHECK_OK(pyr_kv_write(fixture->kv, writes, COUNT, nullptr, &fixture->error), fixture->error);
}

/* Tombstones are compacted away after a snapshot, so a table with ever-new keys does not grow on
 * disk. A reader that would miss a tombstone gets an error and can start over (mutants
 * reader_ignores_purge and seek_reuses_stale_batches). */
SLOW_TEST(kv, purges_tombstones_after_a_snapshot)
{
    struct fixture fixture = make_fixture(PYR_SYNC_OS);
    struct pyr_reader *slow = nullptr;
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record record;
    int number = 0;
    CHECK_OK(pyr_kv_put(fixture.kv, "job 1", 5, "1", 1, &fixture.error), fixture.error);
    CHECK_OK(pyr_kv_put(fixture.kv, "first", 5, "1", 1, &fixture.error), fixture.error);
    struct pyr_reader *restarted = nullptr;
    CHECK_OK(pyr_reader_open(fixture.kv->log, PYR_READ_FIRST, &restarted, &fixture.error),
             fixture.error);
    CHECK_OK(pyr_reader_next(restarted, 0, &record, &fixture.error), fixture.error);
    CHECK_OK(pyr_reader_open(fixture.kv->log, PYR_READ_FIRST, &slow, &fixture.error),
             fixture.error);
    CHECK_OK(pyr_reader_next(slow, 0, &record, &fixture.error), fixture.error);
    CHECK_OK(pyr_kv_watch_open(fixture.kv, nullptr, 1, &watch, &fixture.error), fixture.error);

    const struct partition *partition = fixture.kv->log->partition;
    int64_t purged_to = 0;
    bool is_compaction_done = false;
    for (int round = 0; purged_to < 20000 || !is_compaction_done; round++) {
        CHECK(round < 2000);
        /* While writes go on, one compaction may follow the other without a pause. */
        if (purged_to < 20000) {
            write_and_delete_keys(&fixture, number);
            number += 500;
            CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
        }
        embed_trigger_cleanup(fixture.kv);
        (void)usleep(10000);
        store_lock(fixture.kv->log->store);
        purged_to = partition->cleaned.purged_to;
        is_compaction_done = !partition->compaction.job;
        store_unlock(fixture.kv->log->store);
    }

    CHECK_OK(pyr_reader_seek(restarted, PYR_READ_FIRST, &fixture.error), fixture.error);
    CHECK_OK(pyr_reader_next(restarted, 0, &record, &fixture.error), fixture.error);
    CHECK_INT(record.offset, 1); /* The key at offset 0 was deleted, and its tombstone is gone. */
    pyr_reader_close(restarted);
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK) {
        err = pyr_reader_next(slow, 0, &record, &fixture.error);
    }
    CHECK_ERR(err, PYR_ERR_OUT_OF_RANGE, fixture.error); /* CMP-1 */
    CHECK_ERR(pyr_reader_seek(slow, purged_to - 1, &fixture.error), PYR_ERR_OUT_OF_RANGE,
              fixture.error);
    CHECK_ERR(pyr_kv_watch_next(watch, 0, &record, &fixture.error), PYR_ERR_OUT_OF_RANGE,
              fixture.error);
    pyr_kv_watch_close(watch);
    CHECK_OK(pyr_reader_seek(slow, PYR_READ_FIRST, &fixture.error), fixture.error);
    CHECK_OK(pyr_reader_next(slow, 0, &record, &fixture.error), fixture.error);
    pyr_reader_close(slow);
    close_table(&fixture);

    open_table(&fixture, PYR_SYNC_OS); /* Empty the cache, so that reads come from the files. */
    int64_t deletions = 0;
    CHECK_OK(pyr_reader_open(pyr_kv_log(fixture.kv), PYR_READ_FIRST, &slow, &fixture.error),
             fixture.error);
    while (pyr_reader_next(slow, 0, &record, &fixture.error) == PYR_OK) {
        deletions += !record.value && record.key_bytes > 0;
    }
    pyr_reader_close(slow);
    CHECK(deletions < number - purged_to / 3);
    expect(&fixture, "first", "1");
    expect(&fixture, "job 1", nullptr);
    expect(&fixture, "job 100", "kept");
    close_table(&fixture);
}
