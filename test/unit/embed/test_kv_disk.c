/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a table keeps on disk: what survives a kill, and how much space it takes.
 */
#include <dirent.h>
#include <pyralog/kv.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "wal/wal_limits.h"

enum { KEY_BYTES = 16, VALUE_BYTES = 1000 };

/* A store with one table. */
struct fixture {
    const char *dir;
    struct pyr_kv_options options;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_error error;
};

static struct fixture make_fixture(void)
{
    struct fixture fixture = {.dir = embed_path(case_dir(), "data")};
    fixture.options = (struct pyr_kv_options){0};
    fixture.options.sync = PYR_SYNC_OS;
    return fixture;
}

/* Unlike in the other tests, the store has WAL files of the default size. */
static void open_table(struct fixture *fixture)
{
    struct pyr_store_options options;
    embed_store_options(&options);
    options.wal_file_bytes = 0;
    options.wal_files_max = 0;
    CHECK_OK(pyr_store_open(fixture->dir, &options, &fixture->store, &fixture->error),
             fixture->error);
    CHECK_OK(pyr_kv_open(fixture->store, "table", &fixture->options, &fixture->kv, &fixture->error),
             fixture->error);
}

static void close_table(struct fixture *fixture)
{
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

/* Set the keys from @first to @end to a value that is filled with @fill, one write at a time. */
static void put_keys(struct fixture *fixture, int first, int end, uint8_t fill)
{
    uint8_t value[VALUE_BYTES];
    memset(value, fill, sizeof value);
    for (int number = first; number < end; number++) {
        char key[KEY_BYTES + 1];
        (void)snprintf(key, sizeof key, "%016d", number);
        CHECK_OK(pyr_kv_put(fixture->kv, key, KEY_BYTES, value, sizeof value, &fixture->error),
                 fixture->error);
    }
}

static void delete_keys(struct fixture *fixture, int first, int end)
{
    for (int number = first; number < end; number++) {
        char key[KEY_BYTES + 1];
        (void)snprintf(key, sizeof key, "%016d", number);
        CHECK_OK(pyr_kv_delete(fixture->kv, key, KEY_BYTES, &fixture->error), fixture->error);
    }
}

/* Check that the table has exactly the keys from @first to @end, with values that are filled with
 * @fill. */
static void expect_keys(struct fixture *fixture, int first, int end, uint8_t fill)
{
    struct pyr_kv_stats stat;
    struct pyr_kv_reader *reader = nullptr;
    uint8_t value[VALUE_BYTES];
    memset(value, fill, sizeof value);
    CHECK_INT(pyr_kv_stat(fixture->kv, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.keys, end - first);
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &reader, &fixture->error), fixture->error);
    for (int number = first; number < end; number++) {
        char key[KEY_BYTES + 1];
        struct pyr_kv_entry entry;
        (void)snprintf(key, sizeof key, "%016d", number);
        CHECK_OK(pyr_kv_get(reader, key, KEY_BYTES, &entry, &fixture->error), fixture->error);
        CHECK_INT(entry.value_bytes, VALUE_BYTES);
        CHECK(memcmp(entry.value, value, VALUE_BYTES) == 0);
    }
    pyr_kv_reader_close(reader);
}

/* -- Kills -- */

enum { KILLED_KEYS = 300 };

static void put_and_die(void *ctx)
{
    open_table(ctx);
    put_keys(ctx, 0, KILLED_KEYS, 1);
    (void)raise(SIGKILL);
}

TEST(kv_disk, keeps_every_write_through_a_kill_without_fsync)
{
    struct fixture fixture = make_fixture();
    fixture.options.write_through = true;
    pid_t child = 0;
    FILE *stream = embed_child(put_and_die, &fixture, &child);
    CHECK_INT(embed_reap(child), SIGKILL);
    (void)fclose(stream);

    open_table(&fixture);
    expect_keys(&fixture, 0, KILLED_KEYS, 1);
    close_table(&fixture);
}

/* -- Watches -- */

/* Do at once what the table does at rest: release the tombstones, and compact the whole log. */
static void compact_now(struct fixture *fixture)
{
    struct partition *partition = fixture->kv->log->partition;

    kv_remove_snapshot(fixture->kv);
    store_lock(fixture->store);
    int64_t offset_end = partition->offset_committed;
    while (!partition_poll_compaction(partition, offset_end)) {
        store_wait_for_space(fixture->store, partition->shard);
    }
    store_unlock(fixture->store);
}

TEST(kv_disk, keeps_the_deletions_that_a_watch_has_yet_to_return)
{
    struct fixture fixture = make_fixture();
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    open_table(&fixture);
    put_keys(&fixture, 0, 20, 1);
    CHECK_INT(pyr_kv_watch_open(fixture.kv, nullptr, PYR_READ_END, &watch, nullptr), PYR_OK);
    delete_keys(&fixture, 0, 10);

    compact_now(&fixture);
    for (int number = 0; number < 10; number++) {
        CHECK_OK(pyr_kv_watch_next(watch, 0, &change, &fixture.error), fixture.error);
        CHECK(change.offset == 20 + number && !change.value);
    }

    /* The watch falls too far behind. Events are the cheapest changes. */
    delete_keys(&fixture, 10, 20);
    static struct pyr_kv_change events[KV_WATCH_LAG_MAX / 100];
    for (size_t index = 0; index < COUNT_OF(events); index++) {
        events[index].kind = PYR_KV_EVENT;
    }
    for (int round = 0; round < 100; round++) {
        CHECK_INT(pyr_kv_write(fixture.kv, events, COUNT_OF(events), nullptr, nullptr), PYR_OK);
    }
    compact_now(&fixture);
    CHECK_ERR(pyr_kv_watch_next(watch, 0, &change, &fixture.error), PYR_ERR_OUT_OF_RANGE,
              fixture.error);
    pyr_kv_watch_close(watch);
    close_table(&fixture);
}

/* -- Disk space -- */

enum { LOADED_KEYS = 12000 };

#define LIVE_BYTES ((uint64_t)LOADED_KEYS * (KEY_BYTES + VALUE_BYTES))

/* Return the disk space of the files in the directory @name of the store. */
static uint64_t disk_bytes(const struct fixture *fixture, const char *name)
{
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", fixture->dir, name);
    DIR *dir = opendir(path);
    CHECK(dir);
    uint64_t bytes = 0;
    for (const struct dirent *file = readdir(dir); file; file = readdir(dir)) {
        struct stat status;
        if (fstatat(dirfd(dir), file->d_name, &status, 0) == 0 && S_ISREG(status.st_mode)) {
            bytes += (uint64_t)status.st_blocks * 512;
        }
    }
    (void)closedir(dir);
    return bytes;
}

/* Return the size of the largest WAL file. */
static int64_t wal_file_bytes_max(const struct fixture *fixture)
{
    int64_t bytes = 0;
    for (int slot = 0; slot < WAL_FILES_DEFAULT + WAL_FILES_RESERVED; slot++) {
        char path[PATH_BYTES_MAX];
        struct stat status;
        (void)snprintf(path, sizeof path, "%s/wal/1.0/%08d.wal", fixture->dir, slot);
        if (stat(path, &status) == 0) {
            bytes = MAX(bytes, status.st_size);
        }
    }
    CHECK(bytes > 0);
    return bytes;
}

TEST(kv_disk, follows_the_live_data_when_closed)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_keys(&fixture, 0, LOADED_KEYS, 1);
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    put_keys(&fixture, 0, LOADED_KEYS, 2);
    close_table(&fixture);
    CHECK(wal_file_bytes_max(&fixture) <= MIB);
    CHECK(disk_bytes(&fixture, "table-0") <= LIVE_BYTES * 8 / 5); /* This includes the indexes. */

    open_table(&fixture);
    expect_keys(&fixture, 0, LOADED_KEYS, 2);
    delete_keys(&fixture, 1, LOADED_KEYS);
    close_table(&fixture);
    CHECK(disk_bytes(&fixture, "table-0") <= 256 * KIB); /* The tombstones alone are larger. */

    open_table(&fixture);
    expect_keys(&fixture, 0, 1, 2);
    close_table(&fixture);
}

/* The snapshot is as large as the log, but the application has asked for it. */
SLOW_TEST(kv_disk, keeps_a_requested_snapshot_until_it_is_stale)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_keys(&fixture, 0, LOADED_KEYS, 1);
    CHECK_OK(pyr_kv_snapshot(fixture.kv, &fixture.error), fixture.error);
    for (int round = 0; round < 3; round++) {
        close_table(&fixture);
        open_table(&fixture);
        struct pyr_kv_stats stat;
        CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
        CHECK_INT(stat.snapshot_version, round < 2 ? LOADED_KEYS : 0);
        put_keys(&fixture, 0, LOADED_KEYS / 6, 1);
    }
    close_table(&fixture);
}

/* Nothing may be removed here, and closing must not wait for that. */
SLOW_TEST(kv_disk, keeps_events_in_an_oversized_log)
{
    static const uint8_t value[VALUE_BYTES];
    const struct pyr_kv_change event = {.value = value,
                                        .value_bytes = sizeof value,
                                        .kind = PYR_KV_EVENT};
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    for (int count = 0; count < LOADED_KEYS; count++) {
        CHECK_OK(pyr_kv_write(fixture.kv, &event, 1, nullptr, &fixture.error), fixture.error);
    }
    close_table(&fixture);
    CHECK(disk_bytes(&fixture, "table-0") >= (uint64_t)LOADED_KEYS * VALUE_BYTES);
}

SLOW_TEST(kv_disk, shrinks_the_wal_and_the_log_when_idle)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_keys(&fixture, 0, LOADED_KEYS, 1);
    delete_keys(&fixture, 0, LOADED_KEYS);
    for (int64_t waited_ms = 0;
         wal_file_bytes_max(&fixture) > MIB || disk_bytes(&fixture, "table-0") > MIB;
         waited_ms += 50) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(50000);
    }
    close_table(&fixture);
}

/* Write twice as much as a table ignores, and let it expire. */
static void put_and_expire(struct fixture *fixture)
{
    static const uint8_t value[4 * VALUE_BYTES];
    for (int number = 0; number < (int)(2 * KV_DISK_BYTES_IGNORED / sizeof value); number++) {
        const struct pyr_kv_change write = {&number, sizeof number, value,
                                            .value_bytes = sizeof value, .ttl_ms = 1200000};
        CHECK_OK(pyr_kv_write(fixture->kv, &write, 1, nullptr, &fixture->error), fixture->error);
    }
    embed_skip_half_an_hour(fixture->store);
}

TEST(kv_disk, drops_expired_keys_when_closed)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_and_expire(&fixture);
    close_table(&fixture);
    CHECK(disk_bytes(&fixture, "table-0") <= MIB);
}

SLOW_TEST(kv_disk, drops_expired_keys_when_idle)
{
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    put_and_expire(&fixture);
    for (int64_t waited_ms = 0; disk_bytes(&fixture, "table-0") > MIB; waited_ms += 50) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(50000);
    }
    close_table(&fixture);
}

/* -- Loading -- */

/* Write key @number to @key, and return its size. Keys have long common prefixes, and many differ
 * only in their number of trailing zeros. */
static size_t awkward_key(int number, uint8_t key[128])
{
    size_t shared_bytes = (size_t)(number % 3) * 9;
    memset(key, 0, 128);
    memset(key, 0xff, shared_bytes);
    key[shared_bytes] = (uint8_t)(number / 150);
    return shared_bytes + 1 + (size_t)(number / 3 % 50);
}

static void expect_ascending_keys(struct fixture *fixture, int count)
{
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    uint8_t previous[128];
    size_t previous_bytes = 0;
    int seen = 0;
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &reader, &fixture->error), fixture->error);
    CHECK_OK(pyr_kv_scan(reader, nullptr, &fixture->error), fixture->error);
    for (; pyr_kv_next(reader, &entry); seen++) {
        CHECK(kv_compare((struct bytes){previous, previous_bytes},
                         (struct bytes){entry.key, entry.key_bytes}) < 0);
        previous_bytes = entry.key_bytes;
        memcpy(previous, entry.key, previous_bytes);
    }
    CHECK_INT(seen, count);
    pyr_kv_reader_close(reader);
}

/* The counts fill the nodes of the ordered index exactly, or start a new level. Each round inserts
 * into the index that the last open has built. */
TEST(kv_disk, sorts_the_keys_of_a_log)
{
    static const int counts[] = {1, 62, 63, 62 * 62, 62 * 62 + 1, 9000};
    struct fixture fixture = make_fixture();
    fixture.options.is_ordered = true;
    open_table(&fixture);
    for (size_t round = 0; round < COUNT_OF(counts); round++) {
        for (int number = 0; number < counts[round]; number++) {
            uint8_t key[128];
            size_t bytes = awkward_key(number, key);
            CHECK_OK(pyr_kv_put(fixture.kv, key, bytes, "1", 1, &fixture.error), fixture.error);
        }
        expect_ascending_keys(&fixture, counts[round]);
        CHECK_CLOSE(fixture.kv);
        CHECK_OK(pyr_kv_open(fixture.store, "table", &fixture.options, &fixture.kv, &fixture.error),
                 fixture.error);
        expect_ascending_keys(&fixture, counts[round]);
    }
    close_table(&fixture);
}

/* -- Large writes of a table that is larger than memory -- */

static struct fixture make_large_fixture(enum pyr_sync sync)
{
    struct fixture fixture = make_fixture();
    fixture.options.sync = sync;
    fixture.options.is_larger_than_memory = true;
    fixture.options.memory_bytes_max = 4 * MIB;
    fixture.options.segment_bytes = 512 * KIB;
    return fixture;
}

/* Set the first @count keys to a value that is filled with @fill, in one write. */
static void write_keys(struct fixture *fixture, int count, uint8_t fill)
{
    uint8_t value[VALUE_BYTES];
    char (*keys)[KEY_BYTES + 1] = calloc((size_t)count, sizeof *keys);
    struct pyr_kv_change *writes = calloc((size_t)count, sizeof *writes);
    CHECK(keys && writes);
    memset(value, fill, sizeof value);
    for (int number = 0; number < count; number++) {
        (void)snprintf(keys[number], sizeof *keys, "%016d", number);
        writes[number] =
            (struct pyr_kv_change){keys[number], KEY_BYTES, value, .value_bytes = sizeof value};
    }
    struct pyr_receipt receipt;
    CHECK_OK(pyr_kv_write(fixture->kv, writes, (size_t)count, &receipt, &fixture->error),
             fixture->error);
    CHECK_INT(receipt.offset_end - receipt.offset, count);
    free(writes);
    free(keys);
}

/* Check that the log, which has only writes of @count keys, consists of small batches, and that no
 * segment starts within a write (PAR-14). */
static void expect_divided_writes(struct fixture *fixture, int count)
{
    struct pyr_reader *reader = embed_reader(pyr_kv_log(fixture->kv), PYR_READ_FIRST);
    const void *data = nullptr;
    size_t bytes = 0;
    while (pyr_reader_next_bytes(reader, 0, &data, &bytes, nullptr) == PYR_OK) {
        CHECK_INT(pyr_reader_position(reader).segment % count, 0);
        for (struct batch_iter iter = {.rest = {data, bytes}}; batch_iter_next(&iter);) {
            CHECK(iter.data.count <= KV_BATCH_BYTES_TARGET + VALUE_BYTES);
        }
    }
    pyr_reader_close(reader);
}

/* The first write is larger than the table's memory, a segment and a flush. */
TEST(kv_disk, divides_large_writes)
{
    static const int counts[] = {9000, 200};
    for (size_t round = 0; round < COUNT_OF(counts); round++) {
        struct fixture fixture = make_large_fixture(PYR_SYNC_OS);
        fixture.dir = embed_path(case_dir(), round == 0 ? "plain" : "compressed");
        fixture.options.compression = round == 0 ? PYR_COMPRESSION_NONE : PYR_COMPRESSION_LZ4;
        open_table(&fixture);
        write_keys(&fixture, counts[round], 1);
        expect_keys(&fixture, 0, counts[round], 1);
        close_table(&fixture);

        open_table(&fixture);
        expect_divided_writes(&fixture, counts[round]);
        expect_keys(&fixture, 0, counts[round], 1);
        close_table(&fixture);
    }
}

enum { ATOMIC_KEYS = 150 };

static void write_until_killed(void *ctx)
{
    open_table(ctx);
    for (uint8_t fill = 1; fill < UINT8_MAX; fill++) {
        write_keys(ctx, ATOMIC_KEYS, fill);
        (void)printf("%d\n", fill);
        (void)fflush(stdout);
    }
    (void)pause();
}

/* Return the byte with which all values of @kv are filled. */
static uint8_t expect_one_write(struct pyr_kv *kv)
{
    struct fixture view = {.kv = kv};
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry entry;
    CHECK_OK(pyr_kv_reader_open(kv, &reader, &view.error), view.error);
    CHECK_OK(pyr_kv_get(reader, "0000000000000000", KEY_BYTES, &entry, &view.error), view.error);
    uint8_t fill = *(const uint8_t *)entry.value;
    pyr_kv_reader_close(reader);
    expect_keys(&view, 0, ATOMIC_KEYS, fill);
    return fill;
}

/* Neither another process nor a recovery sees a part of a write, or misses an acknowledged one. */
TEST(kv_disk, keeps_divided_writes_atomic)
{
    for (uint64_t round = 0; round < MAX(case_scale(12), 2); round++) {
        char name[32];
        (void)snprintf(name, sizeof name, "data%d", (int)round);
        struct fixture fixture = make_large_fixture(round % 2 ? PYR_SYNC_ALWAYS : PYR_SYNC_OS);
        fixture.dir = embed_path(case_dir(), name);
        fixture.options.write_through = fixture.options.sync == PYR_SYNC_OS;
        fixture.options.segment_bytes = round % 4 < 2 ? 512 * KIB : 16 * MIB;
        pid_t child = 0;
        FILE *stream = embed_child(write_until_killed, &fixture, &child);
        char line[16];
        int acknowledged = 0;
        for (; acknowledged < 10 + 10 * (int)round; acknowledged++) {
            CHECK(fgets(line, sizeof line, stream));
        }
        struct pyr_kv *view = nullptr;
        enum pyr_err err =
            pyr_kv_open_read_only(fixture.dir, "table", nullptr, &view, &fixture.error);
        CHECK_INT(kill(child, SIGKILL), 0);
        CHECK_OK(err, fixture.error);
        CHECK(expect_one_write(view) >= acknowledged);
        CHECK_CLOSE(view);
        while (fgets(line, sizeof line, stream)) {
            acknowledged++;
        }
        (void)embed_reap(child);
        (void)fclose(stream);

        open_table(&fixture);
        CHECK(expect_one_write(fixture.kv) >= acknowledged);
        expect_divided_writes(&fixture, ATOMIC_KEYS);
        close_table(&fixture);
    }
}
