/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a store remembers about its tables, and reading a store that is in use.
 *
 * Covers embed/kv_catalog.c, embed/kv_read_only.c and partition/offline/live_log.c.
 */
#include <pthread.h>
#include <pyralog/kv.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "embed_case.h"

static const struct pyr_kv_index known_indexes[] = {
    {.name = "city", .kind = PYR_KV_INDEX_TEXT, .field = "address.city"},
    {.name = "tag", .kind = PYR_KV_INDEX_BYTES, .first = 2, .bytes = 3},
};

static struct pyr_error error;

static struct pyr_kv *open_table(struct pyr_store *store,
                                 const char *name,
                                 const struct pyr_kv_index *indexes,
                                 size_t index_count)
{
    struct pyr_kv_options options = {0};
    struct pyr_kv *kv = nullptr;

    options.indexes = indexes;
    options.index_count = index_count;
    options.replace_options = indexes != nullptr;
    CHECK_OK(pyr_kv_open(store, name, &options, &kv, &error), error);
    return kv;
}

static struct pyr_kv *open_view(const char *dir)
{
    struct pyr_kv *view = nullptr;

    CHECK_OK(pyr_kv_open_read_only(dir, "users", nullptr, &view, &error), error);
    return view;
}

static void put_text(struct pyr_kv *kv, const char *key, const char *value)
{
    CHECK_OK(pyr_kv_put(kv, key, strlen(key), value, strlen(value), &error), error);
}

static bool has_key(struct pyr_kv *kv, const char *key)
{
    struct pyr_kv_reader *reader = nullptr;

    CHECK_OK(pyr_kv_reader_open(kv, &reader, &error), error);
    bool is_found = pyr_kv_get(reader, key, strlen(key), nullptr, nullptr) == PYR_OK;
    pyr_kv_reader_close(reader);
    return is_found;
}

/* Check that @kv has the first @count of the known indexes, and close it. */
static void expect_indexes(struct pyr_kv *kv, size_t count)
{
    struct pyr_kv_info info;

    pyr_kv_describe(kv, &info);
    CHECK_INT(info.index_count, count);
    for (size_t index = 0; index < count; index++) {
        CHECK_TEXT(info.indexes[index].name, known_indexes[index].name);
        CHECK_TEXT(info.indexes[index].field,
                   known_indexes[index].field ? known_indexes[index].field : "");
        CHECK_INT(info.indexes[index].kind, known_indexes[index].kind);
        CHECK_INT(info.indexes[index].first, known_indexes[index].first);
        CHECK_INT(info.indexes[index].bytes, known_indexes[index].bytes);
    }
    CHECK_CLOSE(kv);
}

/* Invert the byte at @position of the file @path. */
static void damage_byte(const char *path, long position)
{
    FILE *file = fopen(path, "r+");

    CHECK(file && fseek(file, position, SEEK_SET) == 0);
    int byte = fgetc(file);
    CHECK(byte != EOF && fseek(file, position, SEEK_SET) == 0);
    CHECK(fputc(~byte, file) != EOF && fclose(file) == 0);
}

/* -- Definitions -- */

TEST(kv_catalog, remembers_indexes_until_they_are_replaced)
{
    const char *dir = embed_path(case_dir(), "store");
    const char *backup = embed_path(case_dir(), "backup");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = open_table(store, "users", known_indexes, 2);
    put_text(kv, "ada", "{\"address\":{\"city\":\"London\"}}");
    CHECK_OK(pyr_log_backup(pyr_kv_log(kv), backup, &error), error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);

    store = embed_open_store(dir);
    kv = open_table(store, "users", nullptr, 0);
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    const struct pyr_kv_range london = {.index = "city", .prefix = {"Lon", 3}};
    CHECK_OK(pyr_kv_reader_open(kv, &reader, &error), error);
    CHECK_OK(pyr_kv_scan(reader, &london, &error), error);
    CHECK(pyr_kv_next(reader, &entry));
    pyr_kv_reader_close(reader);
    expect_indexes(kv, 2);
    expect_indexes(open_view(dir), 2);
    expect_indexes(open_view(backup), 2);

    const struct pyr_kv_options others = {.indexes = known_indexes, .index_count = 1};
    CHECK_ERR(pyr_kv_open(store, "users", &others, &kv, &error), PYR_ERR_INVALID, error);
    expect_indexes(open_table(store, "users", known_indexes, 1), 1);
    expect_indexes(open_table(store, "users", nullptr, 0), 1);
    expect_indexes(open_table(store, "users", known_indexes, 0), 0);
    expect_indexes(open_table(store, "users", nullptr, 0), 0);
    CHECK_CLOSE(store);
}

TEST(kv_catalog, refuses_a_damaged_definition_until_the_indexes_are_given)
{
    const char *dir = case_dir();
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = nullptr;
    expect_indexes(open_table(store, "users", known_indexes, 2), 2);

    damage_byte(embed_path(dir, "users-0/definition"), 29);

    CHECK_ERR(pyr_kv_open(store, "users", nullptr, &kv, &error), PYR_ERR_CORRUPT, error);
    CHECK(strstr(error.message, "with replace_options"));
    expect_indexes(open_table(store, "users", known_indexes, 2), 2);
    expect_indexes(open_table(store, "users", nullptr, 0), 2);
    CHECK_CLOSE(store);
}

TEST(kv_catalog, lists_tables_but_no_logs_or_deleted_tables)
{
    const char *dir = embed_path(case_dir(), "store");
    struct pyr_kv_names *list = nullptr;
    struct pyr_log *log = nullptr;
    CHECK_ERR(pyr_kv_list(case_dir(), &list, &error), PYR_ERR_NOT_FOUND, error);
    struct pyr_store *store = embed_open_store(dir);
    CHECK_CLOSE(open_table(store, "users--old", nullptr, 0));
    CHECK_CLOSE(open_table(store, "users", nullptr, 0));
    CHECK_CLOSE(open_table(store, "gone", nullptr, 0));
    CHECK_OK(pyr_store_delete_log(store, "gone", 0, &error), error);
    CHECK_OK(pyr_store_open_log(store, "events", 0, nullptr, &log, &error), error);

    CHECK_OK(pyr_kv_list(dir, &list, &error), error);

    CHECK_INT(list->count, 2);
    CHECK_TEXT(list->names[0], "users");
    CHECK_TEXT(list->names[1], "users--old");
    pyr_kv_list_free(list);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
}

/* -- Reading a store that is in use -- */

TEST(kv_read_only, sees_the_writes_before_it_and_cannot_write)
{
    const char *dir = case_dir();
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = open_table(store, "users", nullptr, 0);
    struct pyr_kv *view = nullptr;
    struct pyr_kv_watch *watch = nullptr;
    const struct pyr_kv_change leases[] = {
        {.key = "short", .key_bytes = 5, .value = "", .ttl_ms = 1},
        {.key = "long", .key_bytes = 4, .value = "", .ttl_ms = HANG_TIMEOUT_MS}};
    put_text(kv, "ada", "1815");
    CHECK_OK(pyr_kv_write(kv, leases, 2, nullptr, &error), error);
    while (has_key(kv, "short")) {
        (void)usleep(1000);
    }
    (void)usleep(20000); /* The two expiry clocks may be rounded differently. */

    CHECK_ERR(pyr_kv_open_read_only(dir, "other", nullptr, &view, &error), PYR_ERR_NOT_FOUND,
              error);
    view = open_view(dir);
    put_text(kv, "alan", "1912");

    CHECK(has_key(view, "ada") && has_key(view, "long"));
    CHECK(!has_key(view, "alan") && !has_key(view, "short"));
    CHECK_ERR(pyr_kv_put(view, "a", 1, "b", 1, &error), PYR_ERR_UNSUPPORTED, error);
    CHECK_ERR(pyr_kv_watch_open(view, nullptr, 0, &watch, &error), PYR_ERR_UNSUPPORTED, error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    CHECK(has_key(view, "ada"));
    CHECK_CLOSE(view);
}

TEST(kv_read_only, reports_a_damaged_segment)
{
    const char *dir = case_dir();
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv *kv = open_table(store, "users", nullptr, 0);
    put_text(kv, "ada", "1815");
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);

    damage_byte(embed_path(dir, "users-0/00000000000000000000.log"), 66);

    CHECK_ERR(pyr_kv_open_read_only(dir, "users", nullptr, &kv, &error), PYR_ERR_CORRUPT, error);
}

/* Create a table with three segments or more. Return the path of the first. */
static const char *make_segments(const char *dir)
{
    static const char value[3000];
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_kv_options options = {0};
    struct pyr_kv *kv = nullptr;

    options.segment_bytes = 4096;
    CHECK_OK(pyr_kv_open(store, "users", &options, &kv, &error), error);
    for (int key = 0; key < 4; key++) {
        CHECK_OK(pyr_kv_put(kv, &key, sizeof key, value, sizeof value, &error), error);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    return embed_path(dir, "users-0/00000000000000000000.log");
}

/* The later segments are intact, but a view of them alone would lack keys. */
SLOW_TEST(kv_read_only, reports_an_older_segment_that_is_damaged_empty_or_missing)
{
    const char *dir = case_dir();
    const char *path = make_segments(dir);
    struct pyr_kv *view = nullptr;
    CHECK_CLOSE(open_view(dir));

    damage_byte(path, 66);
    CHECK_ERR(pyr_kv_open_read_only(dir, "users", nullptr, &view, &error), PYR_ERR_CORRUPT, error);
    CHECK_INT(truncate(path, 0), 0);
    CHECK_ERR(pyr_kv_open_read_only(dir, "users", nullptr, &view, &error), PYR_ERR_CORRUPT, error);
    CHECK_INT(unlink(path), 0);
    CHECK_ERR(pyr_kv_open_read_only(dir, "users", nullptr, &view, &error), PYR_ERR_CORRUPT, error);
    CHECK(strstr(error.message, "cannot be read from offset 0 on"));
}

/* Segments are read in pieces of 1 MiB. */
SLOW_TEST(kv_read_only, reads_a_batch_that_is_larger_than_one_read)
{
    static const char value[1500000];
    const char *dir = case_dir();
    struct pyr_store_options options;
    struct pyr_store *store = nullptr;
    embed_store_options(&options);
    options.wal_file_bytes = 2 << 20;
    CHECK_OK(pyr_store_open(dir, &options, &store, &error), error);
    struct pyr_kv *kv = open_table(store, "users", nullptr, 0);
    CHECK_OK(pyr_kv_put(kv, "large", 5, value, sizeof value, &error), error);
    put_text(kv, "ada", "1815");
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);

    struct pyr_kv *view = open_view(dir);

    CHECK(has_key(view, "large") && has_key(view, "ada"));
    CHECK_CLOSE(view);
}

enum { WINDOW = 50, PADDING_BYTES = 3000, LARGE_BYTES = 300000, LARGE_EVERY = 64 };

/* Step n atomically sets "last" and the key n to n, and deletes the key n - WINDOW. */
struct window_writer {
    struct pyr_kv *kv;
    _Atomic int64_t acknowledged;
    atomic_bool is_stopping;
};

static void *write_window(void *ctx)
{
    static int64_t value[LARGE_BYTES / sizeof(int64_t)];
    struct window_writer *writer = ctx;

    for (int64_t step = 1; !writer->is_stopping; step++) {
        int64_t old = step - WINDOW;
        size_t bytes = step % LARGE_EVERY == 0 ? LARGE_BYTES : PADDING_BYTES;
        const struct pyr_kv_change writes[] = {
            {.key = &step, .key_bytes = sizeof step, .value = value, .value_bytes = bytes},
            {.key = &old, .key_bytes = sizeof old, .kind = PYR_KV_DELETE},
            {.key = "last", .key_bytes = 4, .value = &step, .value_bytes = sizeof step}};
        CHECK_INT(pyr_kv_write(writer->kv, writes, 3, nullptr, nullptr), PYR_OK);
        writer->acknowledged = step;
        if (step % (INT64_C(4) * WINDOW) == 0) { /* Lets compaction drop the tombstones. */
            CHECK_INT(pyr_kv_snapshot(writer->kv, nullptr), PYR_OK);
            embed_trigger_cleanup(writer->kv);
        }
    }
    return nullptr;
}

/* Check that @view has exactly the keys of one step, which is at least @step_min. */
static void expect_window(struct pyr_kv *view, int64_t step_min)
{
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    int64_t last = 0;

    CHECK_OK(pyr_kv_reader_open(view, &reader, &error), error);
    if (pyr_kv_get(reader, "last", 4, &entry, nullptr) == PYR_OK) {
        memcpy(&last, entry.value, sizeof last);
    }
    CHECK(last >= step_min);
    for (int64_t key = 1; key <= last + WINDOW; key++) {
        bool is_found = pyr_kv_get(reader, &key, sizeof key, nullptr, nullptr) == PYR_OK;
        CHECK_INT(is_found, key > last - WINDOW && key <= last);
    }
    pyr_kv_reader_close(reader);
}

/* Open views until the writer has made @steps steps. The WAL is recycled meanwhile, large batches
 * bypass it, and segments are rolled and compacted (OFF-2). */
static void read_beside_writer(int64_t steps)
{
    const char *dir = case_dir();
    struct pyr_store *store = embed_open_store(dir);
    struct window_writer writer = {0};
    struct pyr_kv_options options = {0};
    pthread_t thread;
    options.segment_bytes = 1 << 20;
    CHECK_OK(pyr_kv_open(store, "users", &options, &writer.kv, &error), error);
    CHECK_INT(pthread_create(&thread, nullptr, write_window, &writer), 0);

    for (int64_t step = 0; step < steps;) {
        step = writer.acknowledged;
        struct pyr_kv *view = open_view(dir);
        expect_window(view, step);
        CHECK_CLOSE(view);
    }

    writer.is_stopping = true;
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_CLOSE(writer.kv);
    CHECK_CLOSE(store);
}

TEST(kv_read_only, is_one_moment_of_a_table_that_is_being_written)
{
    read_beside_writer(450);
}

SLOW_TEST(kv_read_only, is_one_moment_of_a_table_that_is_written_for_long)
{
    read_beside_writer(10000);
}
