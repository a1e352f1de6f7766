/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a table keeps on disk: what survives a kill, and how much space it takes.
 */
#include <dirent.h>
#include <pyralog/kv.h>
#include <signal.h>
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
    pyr_kv_options_init(&fixture.options);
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
    pyr_kv_close(fixture->kv);
    pyr_store_close(fixture->store);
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
    struct pyr_kv_stat stat;
    struct pyr_kv_reader *reader = NULL;
    uint8_t value[VALUE_BYTES];
    memset(value, fill, sizeof value);
    pyr_kv_stat(fixture->kv, &stat);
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
        struct pyr_kv_stat stat;
        pyr_kv_stat(fixture.kv, &stat);
        CHECK_INT(stat.snapshot_version, round < 2 ? LOADED_KEYS : 0);
        put_keys(&fixture, 0, LOADED_KEYS / 6, 1);
    }
    close_table(&fixture);
}

/* Nothing may be removed here, and closing must not wait for that. */
SLOW_TEST(kv_disk, keeps_events_in_an_oversized_log)
{
    static const uint8_t value[VALUE_BYTES];
    const struct pyr_kv_write event = {.value = value,
                                       .value_bytes = sizeof value,
                                       .is_event = true};
    struct fixture fixture = make_fixture();
    open_table(&fixture);
    for (int count = 0; count < LOADED_KEYS; count++) {
        CHECK_OK(pyr_kv_write(fixture.kv, &event, 1, NULL, &fixture.error), fixture.error);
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
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    uint8_t previous[128];
    size_t previous_bytes = 0;
    int seen = 0;
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &reader, &fixture->error), fixture->error);
    CHECK_OK(pyr_kv_scan(reader, NULL, &fixture->error), fixture->error);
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
        pyr_kv_close(fixture.kv);
        CHECK_OK(pyr_kv_open(fixture.store, "table", &fixture.options, &fixture.kv, &fixture.error),
                 fixture.error);
        expect_ascending_keys(&fixture, counts[round]);
    }
    close_table(&fixture);
}
